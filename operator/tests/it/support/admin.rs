//! An in-memory group with the membership rules of a real one: preconditions, one change at a time,
//! no leader without a quorum, catch-up, and one member id per data directory. Tests inject faults
//! by setting fields, and every mutating call is logged.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{
    admin::{AdminError, Done, Preconditions, code},
    backup::{Archive, BackupStatus, Job},
    capacity::{Capacity, SNAPSHOT_BANDWIDTH_BYTES},
    ids::{ClusterId, GroupId, MemberId, Revision},
    integrity::{Damage, Integrity},
    partitions::Partitioning,
    report::{
        ConfigVersion, Configuration, CopiedData, DeploymentInfo, FollowerLag, Footprint, Identity,
        Lifecycle, Positions, Report, Role, SnapshotProgress, StoredOwner,
    },
    tls::TlsStatus,
    wire::Problem,
};
use sha2::{Digest, Sha256};

/// One data directory and the process that serves it.
#[derive(Debug, Clone)]
pub struct Node {
    /// The member id of the data directory.
    pub member: MemberId,
    /// The cluster that the directory belongs to.
    pub cluster: Option<ClusterId>,
    /// Its latest known configuration.
    pub configuration: Option<Configuration>,
    /// Last entry in its log.
    pub log: u64,
    /// The release of the process.
    pub version: String,
    /// The process is running.
    pub up: bool,
    /// The operator can reach it.
    pub reachable: bool,
    /// Its data cannot be read.
    pub broken: bool,
    /// The deployed bundle.
    pub bundle: Option<String>,
    /// The ConfigMap that manages the bundle.
    pub managed_by: Option<String>,
    /// The group has been marked as formed.
    pub formed: bool,
    /// Number of snapshots received.
    pub images: u64,
    /// Set, along with `broken`, on a copied volume.
    pub copy: Option<CopiedData>,
    /// Free space on its volume.
    pub free_bytes: u64,
    pub capacity: Capacity,
    pub footprint: Footprint,
    /// The disk space of its state file, if that has holes.
    pub state_disk_bytes: Option<u64>,
    pub resources: Option<flower_api::capacity::Resources>,
    /// Requests to lower the memory that it has yet to answer with "retry".
    pub busy_resizes: u32,
    /// It responds, but receives no entries.
    pub stalled: bool,
    /// Its state differs from that of the other members.
    pub diverged: bool,
    /// Its disk is too busy for it to report a checksum.
    pub uncounted: bool,
    /// Its state file is damaged, and all others have passed a scrub.
    pub damaged: bool,
    /// The TLS files that it has loaded.
    pub tls: Option<TlsStatus>,
    /// A snapshot in transit.
    pub receiving: Option<SnapshotProgress>,
    /// The capacity of its claim.
    pub volume_bytes: u64,
    pub retained_log_bytes: u64,
    /// For how long it has refused snapshots.
    pub refused_seconds: Option<u64>,
}

impl Node {
    /// The node after a process restart.
    pub(super) fn restarted(mut self) -> Self {
        (self.up, self.reachable) = (true, true);
        self.tls = None;
        self.refused_seconds = None;
        self.capacity.workers = self.capacity.target_workers;
        self.capacity.snapshot_bandwidth_bytes = SNAPSHOT_BANDWIDTH_BYTES;
        if std::mem::take(&mut self.capacity.compaction.pending) {
            self.footprint = footprint();
            self.resources
                .iter_mut()
                .for_each(|one| one.conversion_pending = false);
        }
        self
    }
}

/// The nodes of one group.
#[derive(Debug, Default)]
pub struct Group {
    /// By pod address.
    pub nodes: BTreeMap<String, Node>,
    pub term: u64,
    /// The leader's address.
    pub leader: Option<String>,
    /// The leader's estimate for replays, if it has measured one.
    pub replay_ms_per_mib: Option<u64>,
    /// Last committed entry.
    pub committed: u64,
    /// Last purged entry.
    pub purged: u64,
    /// Mutating calls that were executed, in order.
    pub log: Vec<String>,
    /// The next mutating call is executed, but its response is lost.
    pub lose_next_response: bool,
    /// Addresses of nodes that reject the operator's tokens.
    pub locked: BTreeSet<String>,
    /// Learners receive nothing while this is set.
    pub stall_learners: bool,
    /// An import is in progress, which blocks deployments.
    pub importing: bool,
    /// Whether the reports include the capacity, on which the operator resizes and compacts.
    pub reports_capacity: bool,
    /// The size of the state. If set, free space follows from it, and nodes report catch-ups.
    pub data_bytes: Option<u64>,
    /// The feature levels that all nodes report.
    pub feature_levels: Option<flower_api::report::FeatureLevels>,
    /// The variables that all nodes report.
    pub variables: Option<flower_api::report::VariableStatus>,
    /// Registered groups and partition counts.
    pub partitioning: Partitioning,
    /// Groups 1 and up, at the addresses `10.0.GROUP.ORDINAL`.
    pub(super) others: Vec<super::fake::Fake>,
    /// The state of the archive.
    pub backup: BackupStatus,
    /// The state of the file store.
    pub files: Option<flower_api::files::FileStoreStatus>,
    /// The response to backup and restore calls.
    pub job: Job,
    /// The promotion in the latest request to the follower.
    pub promotion: Option<flower_api::backup::standby::PromotionKind>,
    /// The source in that request.
    pub followed: Option<ClusterId>,
    /// The archives in the store.
    pub archives: Vec<Archive>,
    pub store_is_down: bool,
    pub scraped: Option<bool>,
    next_member: u64,
    /// The uid and generation of the FlowerCluster that made the latest call.
    pub(super) owner: Option<(String, i64)>,
}

impl Group {
    /// Starts a node with an empty directory at this address.
    pub fn start_fresh(&mut self, address: &str) -> MemberId {
        self.next_member += 1;
        let member = MemberId(0xa000 + self.next_member);
        self.nodes.insert(
            address.to_owned(),
            Node {
                member,
                cluster: None,
                configuration: None,
                log: 0,
                state_disk_bytes: None,
                version: env!("CARGO_PKG_VERSION").to_owned(),
                up: true,
                reachable: true,
                broken: false,
                bundle: None,
                managed_by: None,
                formed: false,
                images: 0,
                copy: None,
                free_bytes: 1 << 29,
                capacity: Capacity::default(),
                footprint: footprint(),
                resources: None,
                busy_resizes: 0,
                stalled: false,
                diverged: false,
                uncounted: false,
                damaged: false,
                receiving: None,
                volume_bytes: 1 << 30,
                retained_log_bytes: 0,
                refused_seconds: None,
                tls: None,
            }
            .restarted(),
        );
        member
    }

    /// Adds committed entries, as clients' writes do.
    pub fn write(&mut self, entries: u64) {
        if self.leader.is_some() {
            self.committed += entries;
            self.replicate();
        }
    }

    pub(super) fn at(&self, address: &str) -> Option<&Node> {
        self.nodes.get(address).filter(|node| node.up)
    }

    /// The configuration of the most advanced node.
    pub fn configuration(&self) -> Option<Configuration> {
        self.nodes
            .values()
            .filter(|node| !node.broken)
            .filter_map(|node| node.configuration.clone())
            .max_by_key(|known| known.version)
    }

    pub(super) fn address_of(&self, member: MemberId) -> Option<&String> {
        self.nodes
            .iter()
            .find(|(_, node)| node.member == member)
            .map(|(address, _)| address)
    }

    fn voter_alive(&self, member: MemberId) -> bool {
        self.nodes
            .values()
            .any(|node| node.member == member && node.up && !node.broken && node.cluster.is_some())
    }

    /// Deposes a leader without a quorum, elects one if there is none, and replicates the log.
    pub fn tick(&mut self) {
        let Some(configuration) = self.configuration() else {
            self.leader = None;
            return;
        };
        let voters: Vec<MemberId> = configuration.voters.concat();
        let alive = voters.iter().filter(|id| self.voter_alive(**id)).count();
        let quorum = alive > voters.len() / 2;
        let leads = self
            .leader
            .clone()
            .and_then(|address| self.at(&address).map(|node| node.member));
        if !quorum {
            self.leader = None;
            return;
        }
        let hands_over = self
            .nodes
            .values()
            .any(|node| node.damaged && Some(node.member) == leads);
        if hands_over || leads.is_none_or(|id| !voters.contains(&id) || !self.voter_alive(id)) {
            let best = voters
                .iter()
                .filter(|id| self.voter_alive(**id))
                .filter_map(|id| self.address_of(*id).cloned())
                .max_by_key(|address| (!self.nodes[address].damaged, self.nodes[address].log));
            self.leader = best;
            self.term += 1;
            self.committed += 1;
        }
        self.replicate();
    }

    pub(super) fn replicate(&mut self) {
        let Some(leader) = self.leader.clone() else {
            return;
        };
        let Some(source) = self.nodes.get(&leader).cloned() else {
            return;
        };
        let Some(configuration) = source.configuration.clone() else {
            return;
        };
        for node in self.nodes.values_mut() {
            let member = configuration.members.contains_key(&node.member);
            if !node.up || node.broken || !member || node.stalled {
                continue;
            }
            if self.stall_learners && !configuration.is_voter(node.member) {
                node.cluster.clone_from(&source.cluster);
                continue;
            }
            if node.log < self.purged {
                if !node.accepts_snapshot(self.data_bytes) {
                    continue;
                }
                node.images += 1;
            }
            node.cluster.clone_from(&source.cluster);
            node.configuration = Some(configuration.clone());
            node.log = self.committed;
            node.bundle.clone_from(&source.bundle);
            node.managed_by.clone_from(&source.managed_by);
            node.formed = source.formed;
        }
    }

    pub fn report(&self, address: &str) -> Option<Report> {
        let node = self.at(address).filter(|node| node.reachable)?;
        let leads = self.leader.as_deref() == Some(address);
        let known = node.configuration.as_ref();
        let member = known.is_some_and(|known| known.members.contains_key(&node.member));
        let leader = self.leader.as_ref().and_then(|at| self.at(at));
        let role = match known {
            _ if leads => Role::Leader,
            Some(known) if known.is_voter(node.member) => Role::Follower,
            Some(_) if member => Role::Learner,
            _ => Role::None,
        };
        Some(Report {
            identity: identity(node, address, member),
            role,
            term: self.term,
            leader: leader.map(|node| node.member).filter(|_| member),
            quorum_lease: leads,
            followers: known.filter(|_| leads).map_or_else(Vec::new, |known| {
                let others = known.members.keys().filter(|id| **id != node.member);
                others.map(|id| self.lag(*id)).collect()
            }),
            configuration: node.configuration.clone(),
            positions: Positions {
                last_log: node.log,
                committed: node.log,
                applied: node.log,
                checkpoint: node.log,
                purged: self.purged,
                revision: Revision(node.log),
            },
            formed: node.formed,
            recovery: None,
            owner: self
                .owner
                .clone()
                .filter(|_| member)
                .map(|(uid, generation)| StoredOwner { uid, generation }),
            deployment: deployment(node),
            ready: member && node.refused_seconds.is_none(),
            not_ready: None,
            images_received: node.images,
            replayed_entries: 0,
            full_repairs: 0,
            partitioning: Some(self.partitioning.clone()),
            backup: Some(self.backup.clone()),
            tls: node.tls.clone(),
            resources: node.resources,
            integrity: node.damaged.then(|| self.damage()),
            feature_levels: self.feature_levels,
            variables: self.variables.clone(),
            files: self.files.clone(),
            capacity: self.reports_capacity.then(|| node.capacity.clone()),
            state_checksum: match node.uncounted {
                true => String::new(),
                false => format!("{:x}", node.log + u64::from(node.diverged)),
            },
            footprint: node.footprint(self.data_bytes),
            disk: node.disk(self.data_bytes),
            catch_up: self.catch_up(node, leads),
            storage: node.state_disk_bytes.map(|state_disk_bytes| {
                flower_api::report::parts::StorageUse {
                    state_disk_bytes,
                    ..Default::default()
                }
            }),
            health: None,
            scraped: self.scraped,
        })
    }

    fn damage(&self) -> Integrity {
        let damage = Damage {
            why: "a page does not match its checksum".to_owned(),
            serving: false,
            verified_members: self.nodes.values().map(|node| node.member).collect(),
        };
        Integrity {
            damage: Some(damage),
            ..Integrity::default()
        }
    }

    /// A member's lag, as the leader sees it.
    fn lag(&self, member: MemberId) -> FollowerLag {
        let to = self
            .address_of(member)
            .and_then(|at| self.at(at))
            .filter(|node| !node.broken);
        FollowerLag {
            member,
            matched: to
                .filter(|node| node.configuration.is_some())
                .map(|node| node.log),
            lag_entries: self.committed - to.map_or(0, |node| node.log),
            contact_ms: to.map(|_| 10),
            image: to.and_then(|node| node.receiving),
        }
    }

    pub(super) fn check_preconditions(
        &mut self,
        at: &str,
        fence: &Preconditions,
    ) -> Result<Configuration, AdminError> {
        if self.leader.as_deref() != Some(at) {
            return Err(refuse(code::NOT_LEADER, "another node leads"));
        }
        let configuration = self
            .nodes
            .get(at)
            .and_then(|node| node.configuration.clone())
            .ok_or_else(|| refuse(code::NOT_LEADER, "no configuration"))?;
        if fence
            .configuration
            .is_some_and(|seen| seen != configuration.version)
        {
            return Err(refuse(
                code::STALE_CONFIGURATION,
                "planned against another configuration",
            ));
        }
        if let Some((uid, generation)) = &self.owner
            && *uid == fence.uid
            && *generation > fence.generation
        {
            return Err(refuse(code::STALE_SPEC, "a newer generation was seen"));
        }
        self.owner = Some((fence.uid.clone(), fence.generation));
        Ok(configuration)
    }

    /// Commits a configuration, if both the old and the new voters have a quorum.
    pub(super) fn commit(&mut self, at: &str, mut next: Configuration) -> Result<Done, AdminError> {
        let old = self.nodes[at]
            .configuration
            .clone()
            .expect("a leader has one");
        for set in [&old.voters[0], &next.voters[0]] {
            let good = set.iter().filter(|id| self.voter_alive(**id)).count();
            assert!(
                good > set.len() / 2,
                "a change of the configuration that the voters cannot carry: {set:?}"
            );
        }
        self.committed += 1;
        next.version = ConfigVersion {
            term: self.term,
            index: self.committed,
        };
        next.committed = true;
        let version = next.version;
        let node = self.nodes.get_mut(at).expect("the leader");
        // Removed members learn of their removal, because a real leader sends them the last entry.
        let left: BTreeSet<MemberId> = old
            .members
            .keys()
            .filter(|id| !next.members.contains_key(id))
            .copied()
            .collect();
        node.configuration = Some(next.clone());
        for other in self
            .nodes
            .values_mut()
            .filter(|other| left.contains(&other.member))
        {
            if other.up {
                other.configuration = Some(next.clone());
            }
        }
        self.replicate();
        Ok(Done {
            configuration: Some(version),
        })
    }
}

fn identity(node: &Node, address: &str, member: bool) -> Identity {
    let lifecycle = match (&node.cluster, node.broken) {
        (_, true) => Lifecycle::Broken,
        (None, _) => Lifecycle::Uninitialized,
        (Some(_), _) if member => Lifecycle::Member,
        (Some(_), _) if node.configuration.is_some() => Lifecycle::Removed,
        (Some(_), _) => Lifecycle::Joining,
    };
    let (group, ordinal) = locate(address);
    Identity {
        cluster: node.cluster.clone(),
        group: GroupId(group),
        member: (!node.broken || node.copy.is_some()).then_some(node.member),
        lifecycle,
        copy: node.copy.clone(),
        broken: node
            .broken
            .then(|| "a page has a wrong checksum".to_owned()),
        version: node.version.clone(),
        name: format!("orders-g{group}-{ordinal}"),
    }
}

/// The group and ordinal in a pod's address.
pub(super) fn locate(address: &str) -> (u32, u32) {
    let [.., group, ordinal] = address
        .parse::<std::net::Ipv4Addr>()
        .expect("an address")
        .octets();
    (group.into(), ordinal.into())
}

fn footprint() -> Footprint {
    Footprint {
        resident_bytes: Some(64 << 20),
        stored_bytes: 1 << 20,
        state_file_bytes: 3 << 20,
        ..Footprint::default()
    }
}

pub fn hash(bundle: &str) -> String {
    hex::encode(Sha256::digest(bundle.as_bytes()))
}

pub(super) fn refuse(code: &str, detail: &str) -> AdminError {
    AdminError::Refused(Box::new(Problem::new(409, code, "refused", detail)))
}

fn deployment(node: &Node) -> Option<DeploymentInfo> {
    node.bundle.as_ref().map(|bundle| DeploymentInfo {
        hash: hash(bundle),
        revision: Revision(1),
        managed_by: node.managed_by.clone(),
        functions: Vec::new(),
        build: None,
        failed_build: None,
    })
}

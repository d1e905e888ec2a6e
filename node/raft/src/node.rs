//! Opens or creates the data directory and starts consensus.
//!
//! An uninitialized node waits to be bootstrapped or contacted by a leader. A node with a broken
//! directory responds to requests but does not join its group.

mod check;
pub(crate) mod copy;
pub(crate) mod revive;

use std::sync::Arc;

use flower_api::{
    MemberId,
    report::{Identity, Lifecycle},
};
use flower_runtime::env::{Env, Fatal, ThreadId};
use flower_store::{
    DataDir, DirReport, DirSettings, OpenDir, Opened,
    sabotage::{Bug, has_bug},
};
use rand::Rng;

use crate::{
    consensus::Consensus,
    identity::{LocalMember, Note, Persist},
    settings::ConsensusSettings,
};
use copy::{Copied, Placement};

/// A node's startup settings.
#[derive(Clone)]
pub struct NodeSettings {
    /// The node's name, which is the pod's name in Kubernetes.
    pub name: String,
    /// `host:port` of its client API, as other members reach it.
    pub client_address: String,
    /// Cache sizes and the group id.
    pub directory: DirSettings,
    /// Consensus settings.
    pub consensus: ConsensusSettings,
}

/// A node that has opened its data directory.
pub struct Node {
    name: String,
    stage: Stage,
}

/// The outcome of opening the directory. The lifecycle states Uninitialized, Joining, Member and
/// Removed all count as running. Consensus accepts no peer until the node has a cluster.
enum Stage {
    Running(Consensus),
    Copied(Arc<Copied>),
    Broken {
        why: String,
        identity: Option<Box<flower_store::Identity>>,
        group: flower_api::GroupId,
    },
}

impl Node {
    /// Opens the data directory and starts consensus. An unreadable directory yields a node that
    /// reports the reason and does not join its group.
    ///
    /// # Errors
    /// When the disk fails, the directory belongs to another group or version, or the peer
    /// port is taken.
    pub async fn open(env: &Env, settings: NodeSettings) -> Result<Self, Fatal> {
        let group = settings.directory.group;
        let mint = match has_bug(Bug::MemberIdReused) {
            false => MemberId(env.seeds.child("member id").rng().next_u64()),
            true => named(&settings.name),
        };
        let broken = |why: String, identity: Option<flower_store::Identity>| {
            error!(%why, "the data directory is unusable; this node stays out of the group");
            let identity = identity.map(Box::new);
            Stage::Broken {
                why,
                identity,
                group,
            }
        };
        let stage = match open_directory(env, settings.directory, mint).await? {
            Opened::Fresh(open) | Opened::Member(open) => {
                let (log, identity) = (open.log.reader(), open.dir.identity().clone());
                // openraft also reads some applied records, to find where each term began.
                match (join(env, &settings, open).await, log.damage()) {
                    (Err(_), Some(damage)) => broken(damage.to_string(), Some(identity)),
                    (joined, _) => joined?,
                }
            }
            Opened::Broken { why, identity } => broken(why, identity),
        };
        Ok(Self {
            name: settings.name,
            stage,
        })
    }

    /// The node's consensus; `None` unless it is running.
    pub fn consensus(&self) -> Option<&Consensus> {
        match &self.stage {
            Stage::Running(consensus) => Some(consensus),
            Stage::Broken { .. } | Stage::Copied(_) => None,
        }
    }

    /// Why the directory is broken, if it is.
    pub fn broken(&self) -> Option<&str> {
        match &self.stage {
            Stage::Running(_) => None,
            Stage::Copied(copied) => Some(&copied.why),
            Stage::Broken { why, .. } => Some(why),
        }
    }

    /// The data directory, if it is a copy that waits to be forked.
    pub fn copied(&self) -> Option<&Arc<Copied>> {
        match &self.stage {
            Stage::Copied(copied) => Some(copied),
            _ => None,
        }
    }

    /// The node's identity.
    pub fn identity(&self) -> Identity {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        let name = self.name.clone();
        match &self.stage {
            Stage::Running(consensus) => Identity {
                cluster: consensus.me().cluster(),
                group: consensus.me().group,
                member: Some(consensus.me().member),
                lifecycle: consensus.lifecycle(),
                broken: None,
                copy: None,
                version,
                name,
            },
            Stage::Copied(copied) => Identity {
                cluster: copied.identity.cluster.clone(),
                group: copied.identity.group,
                member: Some(copied.identity.member),
                lifecycle: Lifecycle::Broken,
                broken: Some(copied.why.clone()),
                copy: Some(copied.data.clone()),
                version,
                name,
            },
            Stage::Broken {
                why,
                identity,
                group,
            } => Identity {
                cluster: identity.as_ref().and_then(|i| i.cluster.clone()),
                group: identity.as_ref().map_or(*group, |i| i.group),
                member: identity.as_ref().map(|i| i.member),
                lifecycle: Lifecycle::Broken,
                broken: Some(why.clone()),
                copy: None,
                version,
                name,
            },
        }
    }
}

/// A member id derived from the name instead of the volume, for [`Bug::MemberIdReused`].
fn named(name: &str) -> MemberId {
    let bytes = name.bytes().map(u64::from);
    MemberId(bytes.fold(7, |id, byte| id.wrapping_mul(31).wrapping_add(byte)))
}

async fn open_directory(env: &Env, settings: DirSettings, mint: MemberId) -> Result<Opened, Fatal> {
    let disk = env.disk.clone();
    let open = move || {
        let opened = DataDir::open(disk, &settings, mint).map_err(|e| Fatal::new(e.to_string()))?;
        if let Opened::Fresh(open) | Opened::Member(open) = &opened
            && let Some(damage) = check::damage(open)
        {
            let (why, identity) = (damage.to_string(), Some(open.dir.identity().clone()));
            return Ok(Opened::Broken { why, identity });
        }
        Ok(opened)
    };
    env.run_on(ThreadId::State, open)
        .await
        .map_err(|e| Fatal::new(e.to_string()))?
}

/// Starts consensus unless the directory is a copy. That check comes first, because even a
/// pending recovery contacts the stored peer addresses.
async fn join(env: &Env, settings: &NodeSettings, open: OpenDir) -> Result<Stage, Fatal> {
    let mut open = match copy::locate(env, &settings.consensus, open).await? {
        Placement::Original(open) => *open,
        Placement::Copied(copied) => {
            error!(why = %copied.why, "the data directory is a copy");
            return Ok(Stage::Copied(copied));
        }
    };
    if open.dir.identity().cluster.is_some() {
        open = revive::carry_out(env, &*settings.consensus.secrets, open).await?;
    }
    if open.is_compaction_due() {
        let converting = open.needs_conversion();
        info!(converting, "rewriting the state file");
        let now_ms = env.clock.wall_ms();
        let compact = move || open.compact_if_pending(now_ms).map(|()| open);
        let done = env.run_on(ThreadId::State, compact).await;
        let done = done.map_err(|gone| Fatal::new(gone.to_string()))?;
        open = done.map_err(|error| Fatal::new(error.to_string()))?;
    }
    if open.needs_conversion() {
        let last = open.dir.compaction().last.and_then(|last| last.error);
        let why = last.unwrap_or_else(|| "the volume has no room for a second copy".into());
        warn!(
            why,
            "the state file is not converted as FLOWER_STORAGE_FORMAT asks; \
             to try again, run `flower compact` and restart the node"
        );
    }
    Ok(Stage::Running(start(env, settings, open).await?))
}

async fn start(env: &Env, settings: &NodeSettings, open: OpenDir) -> Result<Consensus, Fatal> {
    let OpenDir {
        dir,
        log,
        state,
        report,
    } = open;
    let identity = dir.identity().clone();
    let DirReport {
        full_repairs,
        replayable,
        ..
    } = report;
    info!(
        member = %identity.member,
        cluster = identity.cluster.as_ref().map(|c| c.0.as_str()),
        full_repairs,
        replayable,
        "the data directory is open"
    );
    let level = identity.feature_level();
    let me = LocalMember::new(
        identity.member,
        identity.group,
        identity.cluster,
        identity.recovery,
        identity.admitted,
        settings.client_address.clone(),
        persist(env, dir),
    );
    me.load_feature_level(level);
    me.load_compaction(identity.compaction.unwrap_or_default());
    let settings = settings.consensus.clone();
    let consensus = Consensus::open(env, settings, me, log, state, full_repairs).await?;
    revive::notify_abandoned(env, &consensus, identity.given_up);
    Ok(consensus)
}

fn persist(env: &Env, dir: DataDir) -> Persist {
    let env = env.clone();
    let dir = Arc::new(parking_lot::Mutex::new(dir));
    Box::new(move |note| {
        let (env, dir) = (env.clone(), dir.clone());
        Box::pin(async move {
            let write = move || match note {
                Note::Adopted(cluster, recovery) => dir.lock().adopt(&cluster, recovery),
                Note::Admitted => Ok(dir.lock().admit()?),
                Note::Outlived(by) => Ok(dir.lock().outlived(by)?),
                Note::FeatureLevel(level) => Ok(dir.lock().raise_feature_level(level)?),
                Note::Compact => Ok(dir.lock().schedule_compaction()?),
                Note::WentBack(index) => Ok(dir.lock().went_back(index)?),
            };
            match env.run_on(ThreadId::Files, write).await {
                Ok(Ok(())) => Ok(()),
                Ok(Err(error)) => Err(std::io::Error::other(error)),
                Err(gone) => Err(std::io::Error::other(gone)),
            }
        })
    })
}

//! The life cycle of a data directory: creating its identity, opening the log and the state, and
//! checking that they are consistent.
//!
//! Nothing is repaired. Inconsistent data is reported as `Broken`, and data of another version or
//! group is rejected and left untouched.

use std::{
    cell::Cell,
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Arc,
};

use flower_api::{
    ClusterId, GroupId, MemberId, capacity::Compaction, features::FeatureLevel, report::Recovery,
};
use serde::{Deserialize, Serialize};

use crate::{
    damage::{self, panic_text},
    disk::{Disk, FileName},
    error::{Fatal, OpenError},
    log::Log,
    record::LogPosition,
    snapshot::Receiving,
    state::State,
};

const FILE: FileName = FileName::Identity;
/// Format of `identity.json` at feature level 0. Each level adds one, so that a release without
/// that level refuses to open the directory.
const FORMAT: u64 = 1;
const NEWEST_FORMAT: u64 = FORMAT + FeatureLevel::SUPPORTED.0 as u64;

/// The contents of `identity.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Format of this file.
    pub format: u64,
    /// The member id, which belongs to this directory alone.
    pub member: MemberId,
    /// Its cluster; `None` until it is bootstrapped or first contacted by a leader.
    pub cluster: Option<ClusterId>,
    /// The group.
    pub group: GroupId,
    /// Whether it has ever been in the group's configuration. If so, being absent means that it was
    /// removed.
    #[serde(default)]
    pub admitted: bool,
    /// The group's last recovery that includes this data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// The members that this member's own recovery abandoned, with their addresses.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub given_up: BTreeMap<MemberId, String>,
    /// A recovery that excluded this data. The member no longer participates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outlived_by: Option<Recovery>,
    /// Set if the log lost entries that it had acknowledged up to this index. The member no longer
    /// participates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub went_back: Option<u64>,
    /// The peer address that the node advertised when it last ran on this directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advertised: Option<String>,
    /// The source's cluster id, from the start of a fork until the new address is recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forked_from: Option<ClusterId>,
    /// The scheduled and the latest compaction.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction: Option<Compaction>,
}

impl Identity {
    /// The feature level that a release must support to open the directory.
    pub fn feature_level(&self) -> FeatureLevel {
        FeatureLevel(self.format.saturating_sub(FORMAT) as u16)
    }
}

/// The error message for a member whose log lost acknowledged entries.
pub fn went_back(acknowledged: u64) -> String {
    format!(
        "this member acknowledged the log up to entry {acknowledged} and no longer has it: \
         the disk lost synced writes, or the volume was restored to an earlier state. Check \
         the disk, then replace the member by giving the node an empty volume"
    )
}

/// Cache sizes in bytes, and the group that the node was started for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DirSettings {
    /// Page cache of `raft.redb`.
    pub log_cache_bytes: u64,
    /// Flushed records of the log kept in memory.
    pub log_tail_bytes: u64,
    /// Page cache of `state.redb`.
    pub page_cache_bytes: u64,
    /// Value cache.
    pub value_cache_bytes: u64,
    /// The group.
    pub group: GroupId,
}

/// The identity and its disk.
pub struct DataDir {
    disk: Arc<dyn Disk>,
    identity: Identity,
}

/// The result of opening a directory.
pub enum Opened {
    /// It belongs to no cluster yet. Its identity was created now or at an earlier start.
    Fresh(OpenDir),
    /// A member of a cluster.
    Member(OpenDir),
    /// The data is unusable. The node does not participate, and the member must be replaced.
    Broken {
        /// A human-readable reason.
        why: String,
        /// The identity, if that could be read.
        identity: Option<Identity>,
    },
}

/// An open directory.
pub struct OpenDir {
    /// The identity.
    pub dir: DataDir,
    /// The log.
    pub log: Log,
    /// The state.
    pub state: State,
    /// The recovery work done while opening.
    pub report: DirReport,
}

/// The recovery work done while opening a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DirReport {
    /// Full scans of `state.redb`, whose cost grows with the data. It should always be 0.
    pub full_repairs: u64,
    /// Whether `raft.redb` was scanned after a crash. The log's size bounds that cost.
    pub log_walked: bool,
    /// The number of log records after the applied position, which bounds the replay.
    pub replayable: u64,
}

/// Why the directory could not join a cluster.
#[derive(Debug, Clone, thiserror::Error)]
pub enum AdoptError {
    /// It belongs to another one.
    #[error(
        "this volume belongs to cluster {ours}, not to {theirs}. Give the node an empty \
         volume, or return the volume to its own cluster"
    )]
    OtherCluster {
        /// The cluster on the volume.
        ours: ClusterId,
        /// The other one.
        theirs: ClusterId,
    },
    /// The disk failed.
    #[error(transparent)]
    Fatal(#[from] Fatal),
}

thread_local! {
    static OPENING: Cell<bool> = const { Cell::new(false) };
}

/// Whether this thread is opening a directory or is within redb. A panic there is caught and
/// reported as damage, so a panic hook must not exit the process while this is true.
pub fn is_opening() -> bool {
    OPENING.get() || damage::is_contained()
}

impl DataDir {
    /// Opens the directory. A new one gets the member id `mint`, which must be random and unused.
    ///
    /// # Errors
    /// `Io` if the disk fails; `UnknownFormat` or `Refused` for data of another version or group,
    /// which is left untouched.
    pub fn open(
        disk: Arc<dyn Disk>,
        settings: &DirSettings,
        mint: MemberId,
    ) -> Result<Opened, OpenError> {
        OPENING.set(true);
        let opened = catch_unwind(AssertUnwindSafe(|| Self::try_open(&disk, settings, mint)));
        OPENING.set(false);
        let identity = || read_identity(&*disk).ok().flatten();
        match opened {
            Ok(Err(damaged @ OpenError::Damaged { .. })) => Ok(Opened::Broken {
                why: damaged.to_string(),
                identity: identity(),
            }),
            Ok(result) => result,
            Err(panic) => Ok(Opened::Broken {
                why: format!(
                    "cannot open the data files ({}). Treat their data as lost and replace \
                     the member",
                    panic_text(&*panic)
                ),
                identity: identity(),
            }),
        }
    }

    fn try_open(
        disk: &Arc<dyn Disk>,
        settings: &DirSettings,
        mint: MemberId,
    ) -> Result<Opened, OpenError> {
        Receiving::remove_stray(&**disk).map_err(|e| OpenError::Io {
            file: FileName::Incoming,
            why: e.to_string(),
        })?;
        match read_identity(&**disk)? {
            None => Self::mint(disk, settings, mint),
            Some(identity) => Self::reopen(disk, settings, identity),
        }
    }

    /// Initializes a new directory. The identity is written last; files without one hold no
    /// acknowledged data.
    fn mint(
        disk: &Arc<dyn Disk>,
        settings: &DirSettings,
        member: MemberId,
    ) -> Result<Opened, OpenError> {
        let files = match open_files(disk, settings) {
            Err(OpenError::Damaged { .. }) => {
                for file in [FileName::Log, FileName::State] {
                    disk.remove(file).map_err(|e| OpenError::io(file, &e))?;
                }
                open_files(disk, settings)?
            }
            other => other?,
        };
        let bounds = files.log.reader().bounds();
        let voted = files.log.reader().vote().is_some();
        if voted || bounds.last.is_some() || files.state.applied().is_some() {
            return Ok(Opened::Broken {
                why: format!(
                    "{FILE} is missing, so the owner of the data in this directory is \
                     unknown. Restore the file or replace the member"
                ),
                identity: None,
            });
        }
        let dir = Self {
            disk: disk.clone(),
            identity: Identity {
                format: FORMAT,
                member,
                cluster: None,
                group: settings.group,
                admitted: false,
                recovery: None,
                given_up: BTreeMap::new(),
                outlived_by: None,
                went_back: None,
                advertised: None,
                forked_from: None,
                compaction: None,
            },
        };
        dir.save(&dir.identity).map_err(|e| OpenError::Io {
            file: FILE,
            why: e.to_string(),
        })?;
        Ok(Opened::Fresh(files.with(dir)))
    }

    fn reopen(
        disk: &Arc<dyn Disk>,
        settings: &DirSettings,
        identity: Identity,
    ) -> Result<Opened, OpenError> {
        if identity.group != settings.group {
            return Err(OpenError::Refused(format!(
                "this volume belongs to group {}, but the node was started for group {} \
                 (setting FLOWER_GROUP)",
                identity.group, settings.group
            )));
        }
        if let Some(recovery) = identity.outlived_by {
            return Ok(Opened::Broken {
                why: format!(
                    "the group was recovered without this member ({recovery}), so its data \
                     can no longer be used. Give the node an empty volume"
                ),
                identity: Some(identity),
            });
        }
        if let Some(index) = identity.went_back {
            return Ok(Opened::Broken {
                why: went_back(index),
                identity: Some(identity),
            });
        }
        for file in [FileName::Log, FileName::State] {
            if disk
                .len(file)
                .map_err(|e| OpenError::io(file, &e))?
                .is_none()
            {
                return Err(OpenError::damaged(
                    file,
                    format_args!(
                        "it is missing from the directory of member {}",
                        identity.member
                    ),
                ));
            }
        }
        let mut files = open_files(disk, settings)?;
        if let Some(why) = inconsistency(&files) {
            return Ok(Opened::Broken {
                why,
                identity: Some(identity),
            });
        }
        files.purge_behind_snapshot().map_err(|e| OpenError::Io {
            file: FileName::Log,
            why: e.to_string(),
        })?;
        let fresh = identity.cluster.is_none();
        let opened = files.with(Self {
            disk: disk.clone(),
            identity,
        });
        Ok(if fresh {
            Opened::Fresh(opened)
        } else {
            Opened::Member(opened)
        })
    }

    /// The directory's identity.
    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// The disk.
    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// Durably joins the directory to `cluster` as of `recovery`. Does nothing if it is already a
    /// member.
    ///
    /// # Errors
    /// `OtherCluster` when it belongs to another one, `Fatal` when the disk fails.
    pub fn adopt(
        &mut self,
        cluster: &ClusterId,
        recovery: Option<Recovery>,
    ) -> Result<(), AdoptError> {
        match &self.identity.cluster {
            Some(ours) if ours == cluster => Ok(()),
            Some(ours) => Err(AdoptError::OtherCluster {
                ours: ours.clone(),
                theirs: cluster.clone(),
            }),
            None => {
                let identity = Identity {
                    cluster: Some(cluster.clone()),
                    recovery,
                    ..self.identity.clone()
                };
                Ok(self.replace(identity)?)
            }
        }
    }

    /// Durably records that the member has been in a configuration.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn admit(&mut self) -> Result<(), Fatal> {
        if self.identity.admitted {
            return Ok(());
        }
        self.replace(Identity {
            admitted: true,
            ..self.identity.clone()
        })
    }

    /// Durably records that a recovery excluded this data. The directory is `Broken` when next
    /// opened.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn outlived(&mut self, by: Recovery) -> Result<(), Fatal> {
        self.replace(Identity {
            outlived_by: Some(by),
            ..self.identity.clone()
        })
    }

    /// Durably records that the log lost acknowledged entries. The directory is `Broken` when next
    /// opened.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn went_back(&mut self, acknowledged: u64) -> Result<(), Fatal> {
        self.replace(Identity {
            went_back: Some(acknowledged),
            ..self.identity.clone()
        })
    }

    /// Durably records that the group recovered from this data and abandoned the given members.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn recovered(
        &mut self,
        recovery: Recovery,
        given_up: BTreeMap<MemberId, String>,
    ) -> Result<(), Fatal> {
        self.replace(Identity {
            recovery: Some(recovery),
            given_up,
            ..self.identity.clone()
        })
    }

    /// Durably locks out releases that do not support `level`. Never lowers the level.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn raise_feature_level(&mut self, level: FeatureLevel) -> Result<(), Fatal> {
        self.replace(Identity {
            format: self.identity.format.max(FORMAT + u64::from(level.0)),
            ..self.identity.clone()
        })
    }

    /// Durably records the peer address at which the directory is in use.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn set_advertised(&mut self, address: &str) -> Result<(), Fatal> {
        let identity = Identity {
            advertised: Some(address.to_owned()),
            forked_from: None,
            ..self.identity.clone()
        };
        if identity == self.identity {
            return Ok(());
        }
        self.replace(identity)
    }

    /// Durably moves the directory to a new cluster and drops the old one's recovery history.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn fork(&mut self, cluster: &ClusterId) -> Result<(), Fatal> {
        let Identity {
            forked_from,
            cluster: old,
            ..
        } = self.identity.clone();
        self.replace(Identity {
            forked_from: forked_from.or(old),
            cluster: Some(cluster.clone()),
            recovery: None,
            given_up: BTreeMap::new(),
            ..self.identity.clone()
        })
    }

    /// The scheduled and the latest compaction.
    pub fn compaction(&self) -> Compaction {
        self.identity.compaction.clone().unwrap_or_default()
    }

    /// Durably schedules a compaction; see [`OpenDir::compact_if_pending`].
    ///
    /// # Errors
    /// When the disk fails.
    pub fn schedule_compaction(&mut self) -> Result<(), Fatal> {
        self.set_compaction(Compaction {
            pending: true,
            ..self.compaction()
        })
    }

    pub(crate) fn set_compaction(&mut self, compaction: Compaction) -> Result<(), Fatal> {
        self.replace(Identity {
            compaction: Some(compaction),
            ..self.identity.clone()
        })
    }

    fn replace(&mut self, identity: Identity) -> Result<(), Fatal> {
        self.save(&identity)?;
        self.identity = identity;
        Ok(())
    }

    fn save(&self, identity: &Identity) -> Result<(), Fatal> {
        let bytes = serde_json::to_vec_pretty(identity)
            .map_err(|e| Fatal::with(FILE, "encoding the identity", e))?;
        self.disk
            .write_small_atomically(FILE, &bytes)
            .map_err(|e| Fatal::with(FILE, "saving the identity", e))
    }
}

struct Files {
    log: Log,
    state: State,
    report: DirReport,
}

impl Files {
    /// Completes an interrupted snapshot installation by purging the log up to the snapshot.
    fn purge_behind_snapshot(&mut self) -> Result<(), Fatal> {
        let bounds = self.log.reader().bounds();
        let Some(snapshot) = self.state.applied().filter(|at| bounds.last < Some(*at)) else {
            return Ok(());
        };
        // The log is an earlier leader's and was never committed, so drop the entries after the
        // snapshot too.
        if bounds.last.map(|last| last.index) > Some(snapshot.index) {
            let purged = bounds.purged.map(|purged| purged.index);
            self.log.truncate_after(purged)?;
        }
        self.log.purge(snapshot, &self.state.checkpointed())
    }

    fn with(self, dir: DataDir) -> OpenDir {
        OpenDir {
            dir,
            log: self.log,
            state: self.state,
            report: self.report,
        }
    }
}

fn open_files(disk: &Arc<dyn Disk>, settings: &DirSettings) -> Result<Files, OpenError> {
    let log = Log::open(&**disk, settings.log_cache_bytes, settings.log_tail_bytes)?;
    let (state, opened) = State::open(
        disk.clone(),
        settings.page_cache_bytes,
        settings.value_cache_bytes,
    )?;
    let last = log.reader().bounds().last.map_or(0, |p| p.index + 1);
    let applied = state.applied().map_or(0, |p| p.index + 1);
    let report = DirReport {
        full_repairs: u64::from(opened.full_repair),
        log_walked: log.walked(),
        replayable: last.saturating_sub(applied),
    };
    Ok(Files { log, state, report })
}

/// Why the log and the state are inconsistent, if they are. The state may be ahead of the log only
/// after a snapshot was installed and before the log was purged.
fn inconsistency(files: &Files) -> Option<String> {
    let bounds = files.log.reader().bounds();
    let applied = files.state.applied();
    let installed = files.state.view().installed();
    let text = |p: Option<LogPosition>| p.map_or_else(|| "nothing".to_owned(), |p| p.to_string());
    if bounds.last < applied && applied != installed {
        return Some(format!(
            "{} has applied {}, but {} ends at {}: synced writes were lost. Replace the \
             member",
            FileName::State,
            text(applied),
            FileName::Log,
            text(bounds.last)
        ));
    }
    if bounds.purged.map(|p| p.index) > applied.map(|p| p.index) {
        return Some(format!(
            "{} has applied {}, but {} starts after {}: the entries in between are lost. \
             Replace the member",
            FileName::State,
            text(applied),
            FileName::Log,
            text(bounds.purged)
        ));
    }
    None
}

fn read_identity(disk: &dyn Disk) -> Result<Option<Identity>, OpenError> {
    let Some(bytes) = disk.read_small(FILE).map_err(|e| OpenError::io(FILE, &e))? else {
        return Ok(None);
    };
    let json: serde_json::Value =
        serde_json::from_slice(&bytes).map_err(|e| OpenError::damaged(FILE, e))?;
    let format = json.get("format").and_then(serde_json::Value::as_u64);
    match format {
        Some(FORMAT..=NEWEST_FORMAT) => serde_json::from_value(json)
            .map(Some)
            .map_err(|e| OpenError::damaged(FILE, e)),
        Some(found) => Err(OpenError::UnknownFormat {
            file: FILE,
            found,
            known: NEWEST_FORMAT,
        }),
        None => Err(OpenError::damaged(FILE, "it has no format version")),
    }
}

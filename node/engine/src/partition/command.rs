//! Commands that change a group's partitions or its own records. Each is idempotent and is evaluated alone.

use std::collections::BTreeSet;

use bytes::Bytes;
use flower_api::{
    ClusterId, GroupId, Revision, errors, features::FeatureLevel, partitions::GroupAddresses,
};
use serde::{Deserialize, Serialize};

use super::{
    Records, Successor, canary,
    catalog::{self, Config, Reservation, Tenancy},
    names::Provision,
    quota, restore,
    restored::Pending,
};
use crate::{
    CallError, PatchBuilder, Space, View, ViewError,
    data::{key::meta, partition::Partition},
    deploy::{MigrationHistory, migrations},
    limits::CommandStamp,
};

/// A command for the sequencer. Groups exchange these as postcard, so only append variants.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Command {
    /// Group 0: register the groups of this cluster.
    SetGroups(ClusterId, Vec<GroupAddresses>),
    /// Group 0: roll out the bundle of `_` if it is new.
    RollOut {
        /// Roll it out in any case, so that partitions that rejected it try again.
        again: bool,
    },
    /// Group 0: reserve a name, unless it is reserved at this epoch or a later one.
    Reserve(Partition, Reservation),
    /// Other groups: adopt group 0's settings, with the records of their bundles.
    Configure(Config, Vec<Bytes>),
    /// Deploy to, purge or sweep up to this many partitions.
    Maintain(usize),
    /// Change a partition. The number is the epoch that the change applies to.
    Change(Partition, u64, Change),
    /// Give the group's history a random id, unless it has one.
    Identify,
    /// Group 0: record or forget the id of another group's history.
    Enroll(GroupId, Option<String>),
    /// Move the commit timestamps back to the leader's clock.
    ResetClock,
    /// Replace a partition's quota.
    SetQuota(Partition, quota::Record),
    /// Like [`Self::EnableWorkflows`]. Only release 0.6.0 sends it.
    EnableTenantOperations,
    /// Advance the partition's restore with this id.
    Restore(Partition, String, restore::Change),
    /// Deploy a bundle to one partition.
    StartCanary(Partition, canary::Bundle),
    /// Return all canaries to the cluster's bundle.
    StopCanaries,
    /// Refuse new partitions, or accept them again.
    SetClosed(bool),
    /// Adopt tombstones.
    Inherit(Vec<(Partition, Tenancy)>),
    /// Group 0: keep only this many groups registered.
    Shrink(u32),
    /// Accept partitions, and continue the archive of any removed group with the same number. The
    /// text is the id of group 0's history.
    Succeed(String),
    /// Start the group's archive at this timeline.
    SetFirstTimeline(u32),
    /// Keeps the numbers of the variants below.
    Unused(Never),
    /// Reach [`FeatureLevel::BASELINE`].
    EnableWorkflows,
    /// Other groups: adopt group 0's encoded [`MigrationHistory`].
    SetMigrationHistory(Bytes),
    /// Other groups: store the record of a bundle that the history keeps, by its hash.
    KeepBundle(String, Bytes),
    /// Keeps the numbers of the variants below.
    AlsoUnused(Never),
    /// Group 0: keep the restores of deleted partitions for a group that is being removed.
    InheritHistories(Vec<(Partition, restore::History)>),
    /// Replace the limit on the bytes of a partition's files.
    SetFileQuota(Partition, Option<u64>),
    /// Refuse all writes in favour of a promoted standby, or accept them again.
    SetSuccessor(Option<Successor>),
    /// Create a partition with its settings.
    Provision(Partition, Provision),
    /// Group 0: replace the names that FlowerPartitions declare.
    SetDeclared(BTreeSet<Partition>),
    /// Reach this feature level.
    RaiseLevel(u16),
    /// Forget a record of the group's restore or fork.
    Settle(Pending),
    /// Make the hold on the group's jobs last until it is settled.
    KeepJobsHeld,
}

/// A step in the life of a partition; see [`State`](super::catalog::State).
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Change {
    /// Create it.
    Create {
        /// Its revisions start above this one.
        above: Revision,
        /// Whether it gets the cluster's application now.
        deploy: bool,
    },
    /// Delete it.
    Delete,
    /// Source: request a move to this group.
    Move(GroupId),
    /// Source: start copying from the beginning, under the next epoch.
    Restart,
    /// Source: commit an entry, so that all earlier proposals are applied.
    Barrier,
    /// Source: stop serving.
    Freeze,
    /// Source: commit the move, after sending this many batches.
    Commit(u64),
    /// Source: serve again, because the destination has lost part of its copy.
    Reopen,
    /// Source: drop the local copy.
    Finish,
    /// Source: give up the move for this reason.
    Abort(String),
    /// Source: this group has discarded its partial copy.
    Discarded(GroupId),
    /// Destination: prepare for a copy.
    Offer,
    /// Destination: store the batch with this sequence number, counted from 0.
    Receive(u64, Records),
    /// Destination: start serving.
    Activate(Floor),
    /// Destination: drop a partial copy.
    Discard,
}

/// The source's counters. The destination must not fall below them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floor {
    /// Keeps ids, fencing tokens and session revisions valid.
    pub revision: Revision,
    /// Keeps `tx.now` monotonic.
    pub stamp_ms: u64,
    /// Keeps expired idempotency keys from running again.
    pub trimmed_ms: Option<u64>,
    /// Keeps a destination with outdated settings from reverting a deployment.
    pub rollout: u64,
    /// Detects a destination that was restored or recovered to before the end of the copy.
    pub batches: u64,
}

impl Command {
    /// The command that brings a group to `level`, in a form that the releases with that level read.
    pub fn raising(level: FeatureLevel) -> Self {
        match level > FeatureLevel::BASELINE {
            true => Self::RaiseLevel(level.0),
            false => Self::EnableWorkflows,
        }
    }

    /// Whether it does nothing but make the group reach its feature level.
    pub fn only_raises(&self) -> bool {
        matches!(
            self,
            Self::EnableTenantOperations | Self::EnableWorkflows | Self::RaiseLevel(_)
        )
    }

    /// The feature level that the group must reach before this command commits.
    pub(crate) fn feature_level(&self) -> FeatureLevel {
        match self {
            Self::Identify
            | Self::ResetClock
            | Self::SetSuccessor(_)
            | Self::SetDeclared(_)
            | Self::Settle(_)
            | Self::KeepJobsHeld => FeatureLevel::BASE,
            Self::RaiseLevel(level) => FeatureLevel(*level),
            _ => FeatureLevel::BASELINE,
        }
    }

    /// The counters that the sequencer must reach before it runs this command.
    pub(crate) fn floor(&self) -> Floor {
        match self {
            Self::Change(.., Change::Activate(floor)) => *floor,
            Self::Change(
                ..,
                Change::Create {
                    above: revision, ..
                },
            )
            | Self::Restore(.., restore::Change::Seal { revision, .. }) => Floor {
                revision: *revision,
                ..Floor::default()
            },
            Self::Provision(_, provision) => Floor {
                revision: provision.creation.above,
                ..Floor::default()
            },
            _ => Floor::default(),
        }
    }
}

/// A command in progress. Its reads do not see its own writes.
pub(super) struct Execution<'a> {
    pub view: &'a dyn View,
    pub assigned: CommandStamp,
    pub patch: PatchBuilder,
}

impl Execution<'_> {
    fn identify(&mut self) -> Result<(), ViewError> {
        if self.view.get(Space::Meta, meta::HISTORY)?.is_none() {
            let id = self.assigned.seed.to_be_bytes().to_vec();
            self.patch.put(Space::Meta, meta::HISTORY, id);
        }
        Ok(())
    }

    pub(crate) fn create_migrated(
        &mut self,
        partition: &Partition,
        epoch: u64,
        above: Revision,
        names: &[String],
    ) -> Result<(), CallError> {
        let is_new = partition
            .tenancy(self.view)?
            .is_none_or(|old| old.epoch < epoch);
        self.change(
            partition,
            epoch,
            &Change::Create {
                above,
                deploy: true,
            },
        )?;
        for name in names.iter().filter(|_| is_new) {
            let key = partition.prefixed(Space::Meta, &migrations::key(name));
            self.patch
                .put(Space::Meta, key, migrations::encode(&Default::default()));
        }
        Ok(())
    }

    pub(crate) fn enroll(&mut self, group: GroupId, history: Option<&String>) {
        let key = catalog::enrollment_key(group);
        match history {
            Some(history) => self.patch.put(Space::Meta, key, catalog::encode(history)),
            None => self.patch.delete(Space::Meta, key),
        }
    }
}

/// Evaluates a command over the state of the whole group.
///
/// # Errors
/// If the command does not apply to the state, or the state cannot be read.
pub fn execute(
    view: &dyn View,
    command: &Command,
    assigned: CommandStamp,
) -> Result<PatchBuilder, CallError> {
    let mut step = Execution {
        view,
        assigned,
        patch: PatchBuilder::new(),
    };
    check_named(command)?;
    match command {
        Command::SetQuota(partition, record) => step.set_quota(partition, *record)?,
        Command::SetFileQuota(partition, bytes) => step.set_file_quota(partition, *bytes)?,
        Command::EnableTenantOperations | Command::EnableWorkflows | Command::RaiseLevel(_) => {}
        Command::Restore(partition, id, change) => step.restore(partition, id, change)?,
        Command::StartCanary(partition, bundle) => step.start_canary(partition, bundle)?,
        Command::SetSuccessor(successor) => step.set_successor(successor.as_ref()),
        Command::StopCanaries => step.stop_canaries()?,
        Command::SetClosed(closed) => step.set_closed(*closed)?,
        Command::Inherit(tombstones) => step.inherit(tombstones)?,
        Command::Shrink(count) => step.shrink(*count)?,
        Command::Succeed(sponsor) => step.succeed(sponsor)?,
        Command::SetFirstTimeline(number) => step.set_first_timeline(*number),
        Command::SetGroups(cluster, groups) => step.set_groups(cluster, groups)?,
        Command::RollOut { again } => step.roll_out(step.config()?, *again)?,
        Command::Reserve(partition, reservation) => step.reserve(partition, reservation)?,
        Command::Configure(config, bundles) => {
            step.identify()?;
            step.configure(config, bundles)?;
        }
        Command::SetMigrationHistory(json) => {
            let history: MigrationHistory = serde_json::from_slice(json)
                .map_err(|why| conflict(format!("cannot read the history of migrations: {why}")))?;
            history.adopt(view, &mut step.patch)?;
        }
        Command::KeepBundle(hash, record) => {
            MigrationHistory::adopt_bundle(view, &mut step.patch, hash, record)?;
        }
        Command::Identify => step.identify()?,
        Command::Settle(pending) => step.settle(*pending)?,
        Command::KeepJobsHeld => step.keep_jobs_held()?,
        Command::Enroll(group, history) => step.enroll(*group, history.as_ref()),
        Command::ResetClock => {
            let now_ms = assigned.now_ms.to_be_bytes().to_vec();
            step.patch.put(Space::Meta, meta::STAMP, now_ms);
        }
        Command::Unused(never) | Command::AlsoUnused(never) => match *never {},
        Command::Provision(partition, provision) => step.provision(partition, provision)?,
        Command::SetDeclared(names) => step.set_declared(names)?,
        Command::InheritHistories(histories) => {
            for (partition, history) in histories {
                step.extend_history(partition, history)?;
            }
        }
        Command::Maintain(limit) => step.maintain(*limit)?,
        Command::Change(partition, epoch, change) => step.change(partition, *epoch, change)?,
    }
    Ok(step.patch)
}

/// A type without values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Never {}

/// Refuses a command that names `_` but applies only to named partitions.
fn check_named(command: &Command) -> Result<(), CallError> {
    let (partition, why) = match command {
        Command::Reserve(partition, _)
        | Command::Change(partition, ..)
        | Command::Provision(partition, _) => (
            partition,
            "partition '_' cannot be created, deleted or moved",
        ),
        Command::SetQuota(partition, _) | Command::SetFileQuota(partition, _) => {
            (partition, "partition '_' cannot have a quota")
        }
        Command::Restore(partition, ..) | Command::StartCanary(partition, _) => (
            partition,
            "this works only with a named partition, not with '_'",
        ),
        _ => return Ok(()),
    };
    match partition.is_root() {
        true => Err(conflict(why.into())),
        false => Ok(()),
    }
}

pub(super) fn conflict(detail: String) -> CallError {
    CallError::Refused(errors::PARTITION_CONFLICT.problem(detail))
}

//! Maintenance that interrupts no member. Tasks run alongside the plan's step, so a hold does not
//! delay them and their failure does not delay a repair. Each is safe to repeat. Pure.

use flower_api::{
    backup::Schedules, ids::MemberId, partitions::GroupAddresses, report::health::Withdraw,
};

use super::{
    Facts, Plan, Step, catch_up, compaction, expansion, hibernation, resize, schedules, storage,
    withdrawal,
};
use crate::{
    controller::observe::{expansions::Failures, raft_view::RaftView},
    names::Ordinal,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Task {
    /// Add the shape hash to an up-to-date pod that an older operator created.
    RecordShape(Ordinal),
    Resize(Ordinal),
    /// Record that a resized pod matches the template.
    FinishResize(Ordinal),
    /// Label a pod that was changed in place with the revision of its StatefulSet.
    RecordRevision(Ordinal, String),
    Tune {
        ordinal: Ordinal,
        member: MemberId,
        bandwidth: u64,
    },
    CatchUp {
        ordinal: Ordinal,
        member: MemberId,
        /// The costs of both methods, if the leader reports them.
        costs: Option<String>,
    },
    Compact {
        ordinal: Ordinal,
        member: MemberId,
    },
    /// Remove a request annotation that cannot be honored.
    Decline {
        ordinal: Ordinal,
        request: &'static str,
        why: &'static str,
    },
    /// `required` means that a spec change is waiting for it.
    Expand {
        ordinal: Ordinal,
        bytes: u64,
        required: bool,
    },
    /// Set or clear the storage changes that a claim has yet to undergo.
    RecordChanges {
        ordinal: Ordinal,
        changes: Option<String>,
    },
    /// Delete the StatefulSet but not its pods. The next reconciliation creates it with a new claim
    /// template.
    RecreateStatefulSet,
    /// Send the addresses of all groups to group 0.
    SetGroups(Vec<GroupAddresses>),
    /// Send the leader the backup schedules that differ from the pods' variables.
    SetSchedules(Ordinal, Schedules),
    /// Transfer leadership to a pod on another Kubernetes node.
    Spread(Ordinal),
    /// Tell a pod to report that it is not ready, for a short time.
    Withdraw(Ordinal, Withdraw),
}

/// The tasks that are due, apart from those that depend on other groups.
pub(crate) fn due(
    facts: Facts<'_>,
    view: Option<&RaftView>,
    plan: &Plan,
    failures: &Failures,
) -> Vec<Task> {
    let mut tasks = Vec::new();
    if !plan.apply || hibernation::is_active(facts.cluster, facts.observed) {
        return tasks;
    }
    tasks.extend(storage::tasks(facts));
    tasks.extend(expansion::tasks(facts, failures));
    tasks.extend(catch_up::tune(facts));
    if plan.step != Step::NoteGeneration {
        tasks.extend(resize::tasks(facts));
    }
    if let Some(view) = view {
        let withdrawals = withdrawal::due(facts, view).into_iter();
        tasks.extend(withdrawals.map(|(ordinal, request)| Task::Withdraw(ordinal, request)));
        tasks.extend(schedules::task(facts, view));
        tasks.extend(catch_up::task(facts, view));
        if plan.step == Step::None {
            tasks.extend(compaction::task(facts, view));
        }
    }
    tasks
}

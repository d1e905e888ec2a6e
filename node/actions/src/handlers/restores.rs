//! Keeps the mutations of a job exactly once across restores of its partition.

use flower_api::{Revision, wire::Problem};
use flower_engine::{
    js::action::Failed,
    partition::{Partition, restore::Rollbacks},
};
use flower_group::group::Group;
use flower_store::sabotage::{Fix, is_reverted};
use serde_json::Value;

use crate::{actions::Actions, context::Context};

impl Context {
    /// The revision of a job's lease, for its mutations in `target`. If the partition moves, this node
    /// does not notice a restore, so the new group compares the two.
    pub(crate) fn leased_at(&self, target: &Partition) -> Option<u64> {
        let is_own = *target == self.call.partition && !target.is_root();
        let job = (self.call.job.as_ref()).filter(|_| is_own)?;
        (job.lease["token"].as_u64()).filter(|_| !is_reverted(Fix::MovedAttemptsConfirmLease))
    }

    /// Fails if this is a job whose lease is no longer valid.
    pub(crate) async fn confirm_lease(&self) -> Result<(), Failed> {
        let call = &self.call;
        let Some(job) = &call.job else { return Ok(()) };
        let queue = (&call.partition, &*call.name);
        let extend = self
            .actions
            .on_queue(queue, "extend", &job.lease, Value::Null);
        let extended = extend.await.map(drop);
        extended.map_err(|problem| self.failure(&problem.code, &problem.detail))
    }

    /// The number, `first` or higher, that completes the idempotency key of a mutation in `target`.
    /// A job passes over the calls that a restore of its own partition has rolled back.
    pub(crate) fn key_number(
        &self,
        target: &Partition,
        key: &str,
        first: usize,
    ) -> Result<usize, Box<Problem>> {
        if self.call.job.is_none() || *target != self.call.partition || target.is_root() {
            return Ok(first);
        }
        if is_reverted(Fix::RestoreRollsBackJobReceipts) {
            return Ok(first);
        }
        let group = &self.actions.node.group;
        let view = target.view(group.consensus.view());
        let rollbacks = group.stored(Rollbacks::of(&*view))?;
        let prefix = format!("{key}.").parse()?;
        group.stored(rollbacks.job_key_number(&*view, &prefix, first))
    }
}

impl Actions {
    /// The restores of a partition of this group. If they cannot be read, there are none here, but
    /// [`Context::key_number`] fails.
    pub(crate) fn rollbacks(&self, partition: &Partition) -> Rollbacks {
        let group = &self.node.group;
        let rollbacks = Rollbacks::of(&partition.within(&*group.consensus.view()));
        group.stored(rollbacks).unwrap_or_default()
    }

    /// Returns once an attempt must stop, because its partition was restored after the revision of
    /// its lease. A job that `is_restored` itself also stops if the partition leaves the group, because
    /// [`Context::key_number`] reads this node's state.
    pub(crate) async fn interrupted_by_restore(
        &self,
        partition: &Partition,
        leased_at: Option<u64>,
        is_restored: bool,
    ) {
        let group = &self.node.group;
        let mut changes = group.consensus.deployments();
        let mut applied = group.consensus.applied();
        while !partition.is_root() {
            let index = *changes.borrow_and_update();
            let is_applied = applied
                .wait_for(|at| at.position.map_or(0, |position| position.index) >= index)
                .await
                .is_ok();
            let has_left = is_restored && !is_served(group, partition);
            if has_left || self.rollbacks(partition).latest() > leased_at.map(Revision) {
                return;
            }
            if !is_applied || changes.changed().await.is_err() {
                break;
            }
        }
        std::future::pending().await
    }
}

fn is_served(group: &Group, partition: &Partition) -> bool {
    let refusal = partition.refusal(&*group.consensus.view());
    matches!(group.stored(refusal), Ok(None))
}

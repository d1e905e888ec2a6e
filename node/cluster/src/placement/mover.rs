//! Moves partitions out of the group that this node leads, one at a time.
//!
//! The partition keeps serving while it is copied, and keys that change meanwhile are copied again.
//! It is frozen only for the last of those, so the pause depends on its write rate, not its size.
//! A new leader starts an uncommitted copy from the beginning. Until the freeze, the destination
//! [admits](crate::coordinator::admission) each batch.

use std::{sync::Arc, time::Duration};

use flower_api::{
    GroupId, errors,
    partitions::{CopySize, SPACE_SETTING, code},
    wire::{self, Problem},
};
use flower_engine::{
    Space,
    partition::{
        Change, Command, Partition, Records,
        catalog::{List, State, Tenancy},
        quota::COUNTED,
        restore,
    },
};
use flower_group::write::tracker::{Keys, Tracking};
use flower_runtime::env::Mono;

use crate::{
    coordinator::{Coordinator, admission},
    protocol::messages::Claim,
    protocol::{Result, conflict},
};

/// How long either group may take over a step before the move is aborted.
const STEP_LIMIT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(100);
/// The backlog of changed keys that interrupts the bulk copy.
const BACKLOG_KEYS: usize = 2_048;
/// The partition is frozen once the backlog is this small, or after this many rounds.
const FINAL_KEYS: usize = 512;
const CATCH_UP_ROUNDS: usize = 8;
/// The start of the stored reason of a move that did not fit.
const NO_SPACE: &str = "not enough disk space";

struct Move<'a> {
    cluster: &'a Coordinator,
    partition: Partition,
    to: GroupId,
    epoch: u64,
    batches: u64,
    /// Present while batches need admission.
    claim: Option<Claim>,
}

/// The error for a move that was aborted for this reason.
pub(crate) fn failure(partition: &Partition, from: GroupId, why: &str) -> Box<Problem> {
    let detail =
        format!("the move was undone, and partition '{partition}' remains in group {from}: {why}");
    let problem = errors::MOVE_FAILED.problem(detail);
    Box::new(match why.starts_with(NO_SPACE) {
        true => problem.setting(SPACE_SETTING),
        false => problem,
    })
}

pub(crate) async fn run_moves(cluster: &Coordinator) -> Result<()> {
    let leaving = cluster
        .group
        .stored(List::Leaving.first(&*cluster.group.consensus.view(), usize::MAX))?;
    let mut result = Ok(());
    for partition in leaving {
        result = result.and(run_move(cluster, partition).await);
    }
    result
}

async fn run_move(cluster: &Coordinator, partition: Partition) -> Result<()> {
    loop {
        let tenancy = cluster
            .group
            .stored(partition.tenancy(&*cluster.group.consensus.view()))?;
        let Some(Tenancy { epoch, state, .. }) = tenancy else {
            return Ok(());
        };
        let Some(to) = state.destination() else {
            return Ok(());
        };
        let mut this = Move {
            cluster,
            partition: partition.clone(),
            to,
            epoch,
            batches: 0,
            claim: None,
        };
        if let State::Committed(_, floor) = state {
            match this.at_destination(epoch, Change::Activate(floor)).await {
                Err(problem) if problem.code == code::MOVE_FAILED => {
                    this.at_source(Change::Reopen).await?;
                    continue;
                }
                result => result?,
            }
            this.at_source(Change::Finish).await?;
            info!(%partition, group = %to, "partition moved");
            return Ok(());
        }
        if let Err(problem) = this.copy().await {
            let why = match problem.code == wire::code::STORAGE_FULL {
                true => format!("{NO_SPACE} in group {to}: {}", problem.detail),
                false => problem.detail.clone(),
            };
            // The sequencer rejects this if the move was committed after all.
            this.at_source(Change::Abort(why)).await?;
            warn!(%partition, %problem, "partition move aborted");
        }
    }
}

/// Has the destinations of aborted moves drop what they received.
pub(crate) async fn discard_copies(cluster: &Coordinator) -> Result<()> {
    let mut result = Ok(());
    for to in (0..cluster.groups.addresses()?.len() as u32).map(GroupId) {
        let abandoned = cluster.group.stored(List::Abandoned(to).page(
            &*cluster.group.consensus.view(),
            "",
            1,
        ))?;
        for (partition, epoch) in abandoned {
            let this = Move {
                cluster,
                partition,
                to,
                epoch,
                batches: 0,
                claim: None,
            };
            match this.at_destination(epoch, Change::Discard).await {
                Ok(()) => this.at_source(Change::Discarded(to)).await?,
                failed => result = failed,
            }
        }
    }
    result
}

impl Move<'_> {
    /// Copies the partition and commits the move.
    async fn copy(&mut self) -> Result<()> {
        let cluster = self.cluster;
        self.check_source()?;
        self.at_source(Change::Restart).await?;
        self.epoch += 1;
        self.offer().await?;
        self.claim = Some(Claim::new(&self.partition, self.size().await?));
        let changes = cluster.group.router.writer().track(&self.partition);
        self.at_source(Change::Barrier).await?;
        let mut cursor = None;
        loop {
            let page = Records::page(
                &*cluster.group.consensus.view(),
                &self.partition,
                cursor.as_ref(),
            );
            let page = cluster.group.stored(page)?;
            cursor = page.cursor();
            match page.is_empty() {
                true => tokio::task::yield_now().await,
                false => self.send(page).await?,
            }
            if cursor.is_none() {
                break;
            }
            if changes.backlog() > BACKLOG_KEYS {
                self.catch_up(&changes).await?;
            }
        }
        for _ in 0..CATCH_UP_ROUNDS {
            if changes.backlog() > FINAL_KEYS {
                self.catch_up(&changes).await?;
            }
        }
        if let Some(mut claim) = self.claim.take() {
            // The claim is used up, even if the size was overestimated.
            claim.copied_bytes = claim.copied_bytes.max(claim.size.plain_bytes);
            self.request_admission(claim).await?;
        }
        self.at_source(Change::Freeze).await?;
        self.send_keys(take(&changes)?).await?;
        self.check_source()?;
        self.at_source(Change::Commit(self.batches)).await
    }

    /// Estimates the size of the copy, once this node has measured its partitions.
    async fn size(&self) -> Result<CopySize> {
        let group = &self.cluster.group;
        let is_known = || {
            let view = group.consensus.view();
            view.is_measured() || view.damage().is_some()
        };
        while !is_known() {
            group.env.sleep(RETRY).await;
        }
        let view = group.consensus.view();
        let bytes = group.stored(view.bytes_of(&self.partition, &[]))?;
        let bytes = bytes.unwrap_or(0);
        let totals = view.committed_totals();
        let total = |spaces: &[Space]| {
            spaces
                .iter()
                .map(|space| totals.bytes_in(*space))
                .sum::<u64>()
        };
        // Receipts are not measured by partition, so it counts for its share of the group's.
        let share = bytes as f64 / total(&COUNTED).max(bytes).max(1) as f64;
        let receipts = (total(&[Space::Receipts, Space::ReceiptsByAge]) as f64 * share) as u64;
        let undo = group.stored(restore::Record::of(&*view, &self.partition))?;
        // Even an empty partition has metadata.
        let unencoded = CopySize::plain(undo.spare_bytes().max(1));
        Ok(group.consensus.volume().latest().size_of(bytes + receipts) + unencoded)
    }

    async fn request_admission(&self, claim: Claim) -> Result<()> {
        admission::request_admission(self.cluster, self.to, claim, self.deadline()).await
    }

    /// Fails if a damaged value could have been read unnoticed. The destination would accept it.
    fn check_source(&self) -> Result<()> {
        let view = self.cluster.group.consensus.view();
        match view.damage().filter(|_| !view.has_checksums()) {
            Some(why) => Err(conflict(format!(
                "the source's state file is damaged and has no page checksums ({why}); replace \
                 that member or restore a backup, then move the partition"
            ))),
            None => Ok(()),
        }
    }

    /// Waits until the destination has removed any earlier copy and accepts a new one.
    async fn offer(&self) -> Result<()> {
        self.cluster.share_level(self.to, self.deadline()).await?;
        self.at_destination(self.epoch - 1, Change::Discard).await?;
        loop {
            match self.at_destination(self.epoch, Change::Offer).await {
                Err(problem) if problem.code == code::BUSY => {
                    self.cluster.group.env.sleep(RETRY).await
                }
                result => return result,
            }
        }
    }

    async fn catch_up(&mut self, changes: &Tracking) -> Result<()> {
        let keys = take(changes)?;
        // Keys are tracked when they are proposed, and must be read after they are applied.
        self.at_source(Change::Barrier).await?;
        self.send_keys(keys).await
    }

    async fn send_keys(&mut self, mut keys: Keys) -> Result<()> {
        while !keys.is_empty() {
            let batch = Records::of_keys(&*self.cluster.group.consensus.view(), &mut keys);
            self.send(self.cluster.group.stored(batch)?).await?;
        }
        Ok(())
    }

    async fn send(&mut self, batch: Records) -> Result<()> {
        if let Some(claim) = self.claim.clone() {
            self.request_admission(claim).await?;
        }
        if let Some(claim) = &mut self.claim {
            claim.copied_bytes += batch.size();
        }
        self.at_destination(self.epoch, Change::Receive(self.batches, batch))
            .await?;
        self.batches += 1;
        Ok(())
    }

    async fn at_source(&self, change: Change) -> Result<()> {
        let command = Command::Change(self.partition.clone(), self.epoch, change);
        self.cluster
            .run_here(Arc::new(command), self.deadline())
            .await
    }

    async fn at_destination(&self, epoch: u64, change: Change) -> Result<()> {
        let command = Command::Change(self.partition.clone(), epoch, change);
        self.cluster.run_in(self.to, command, self.deadline()).await
    }

    fn deadline(&self) -> Mono {
        self.cluster.group.now() + STEP_LIMIT
    }
}

fn take(changes: &Tracking) -> Result<Keys> {
    changes.take().map_err(|why| conflict(why.into()))
}

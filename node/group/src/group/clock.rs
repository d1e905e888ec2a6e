//! Reports the group's time, and moves it back on request.

use flower_api::{
    clock::{ClockRequest, ClockStatus},
    errors,
    jobs::Kind,
    wire::{Problem, ReadClass},
};
use flower_engine::{
    View, ViewError,
    data::key::meta,
    jobs::{Declarations, Due},
    partition::{
        Command, Partition,
        catalog::{List, Tenancy},
    },
    sequencer,
};
use flower_raft::MAX_SKEW_MS;
use flower_runtime::env::Mono;
use futures::{StreamExt, stream};

use super::Group;
use crate::write::prepare;

/// Cron schedules that are rescheduled at once.
const CONCURRENT_SCHEDULES: usize = 16;

/// Reports the time, after a reset if the call asks for one. Leader only.
pub async fn status(
    group: &Group,
    call: ClockRequest,
    deadline: Mono,
) -> Result<ClockStatus, Box<Problem>> {
    let view = group.reader.view(ReadClass::Fresh, deadline).await?;
    let before_ms = group.stored(prepare::number(&*view, meta::STAMP))?;
    drop(view);
    if call.reset {
        // After the clocks were corrected, the last comparison still has the wrong time.
        group.consensus.clocks().refresh().await;
    }
    let skew_ms = group.consensus.clocks().skew_ms();
    if call.reset {
        if let Some(skew_ms) = skew_ms.filter(|skew_ms| *skew_ms > MAX_SKEW_MS) {
            let why = format!(
                "the leader's clock is {} s from those of a majority; correct the clocks, and \
                 retry",
                skew_ms / 1_000
            );
            return Err(Box::new(
                errors::UNSAFE.titled("Reset refused").problem(why),
            ));
        }
        reset(group, deadline).await?;
    }
    let last_commit_ms = group.stored(prepare::number(&*group.consensus.view(), meta::STAMP))?;
    let moved_back_ms = before_ms.saturating_sub(last_commit_ms);
    if moved_back_ms > 0 {
        warn!(moved_back_ms, "moved the commit timestamps back");
    }
    Ok(ClockStatus {
        now_ms: group.env.clock.wall_ms(),
        last_commit_ms,
        skew_ms,
        moved_back_ms,
    })
}

async fn reset(group: &Group, deadline: Mono) -> Result<(), Box<Problem>> {
    let reset = sequencer::Command::Partitions(Command::ResetClock.into());
    group.router.lead(reset, deadline).await?;
    let schedules = group.stored(rescheduling(&*group.consensus.view()))?;
    let mut results = stream::iter(schedules)
        .map(|work| group.router.lead(work, deadline))
        .buffer_unordered(CONCURRENT_SCHEDULES);
    while let Some(result) = results.next().await {
        result?;
    }
    Ok(())
}

/// How far the latest commit timestamp is ahead of this node's clock.
pub fn commit_lead_ms(group: &Group, view: &dyn View) -> Option<u64> {
    let stamp_ms = prepare::number(view, meta::STAMP).ok()?;
    Some(stamp_ms.saturating_sub(group.env.clock.wall_ms()))
}

/// For each cron schedule of the group, the command that recomputes its next run if that was
/// computed in the future.
fn rescheduling(view: &dyn View) -> Result<Vec<sequencer::Command>, ViewError> {
    let mut named = List::Tenancies.page::<Tenancy>(view, "", usize::MAX)?;
    named.retain(|(_, tenancy)| tenancy.state.serves());
    let named = named.into_iter().map(|(partition, _)| partition);
    let (mut declarations, mut commands) = (Declarations::default(), Vec::new());
    for partition in named.chain([Partition::ROOT]) {
        let Some(deployment) = declarations.get(&partition.within(view))? else {
            continue;
        };
        for (name, job) in &deployment.manifest.jobs {
            if job.kind == Kind::Cron {
                let due = Due {
                    at: 0,
                    id: String::new(),
                    name: name.clone(),
                };
                commands.push(sequencer::Command::Fire(due).within(&partition));
            }
        }
    }
    Ok(commands)
}

//! Raises feature levels without a request.
//!
//! Each group takes [`FeatureLevel::BASELINE`] once all its members confirm it. The newest level
//! rules out a rollback, so group 0 raises all groups together, a day after it last saw an older
//! member in any of them. Each of its members counts that day in memory: a rollback restarts them,
//! whereas a stored time would outlive it.

use std::{sync::Arc, time::Duration};

use flower_api::{
    GroupId,
    features::{FeatureLevel, LevelPolicy},
    wire::code,
};
use flower_engine::partition::Command;
use flower_runtime::env::{Fatal, Mono};
use flower_store::sabotage;
use futures::future::join_all;

use crate::{
    coordinator::{Coordinator, locate::SURVEY},
    protocol::{Result, requests::SUPPORTED_LEVEL},
};

const BASELINE_RETRY: Duration = Duration::from_secs(1);
/// Ten minutes apart in a day.
const SURVEYS_PER_PERIOD: u32 = 144;
const RAISE_LIMIT: Duration = Duration::from_secs(30);

/// The result of asking all members whether they support the newest level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Support {
    OlderMember,
    SilentMember,
    All,
}

/// The time since which all members have supported the newest level.
#[derive(Default)]
struct Upgraded(Option<Mono>);

impl Upgraded {
    /// Records a survey, and returns whether the level is due. A silent member only delays it.
    fn is_due(&mut self, support: Support, now: Mono, period: Duration) -> bool {
        match support {
            Support::OlderMember => self.0 = None,
            Support::SilentMember => {}
            Support::All => return now - *self.0.get_or_insert(now) >= period,
        }
        false
    }
}

/// Runs until the node stops.
pub async fn keep_raising(cluster: Arc<Coordinator>) -> std::result::Result<(), Fatal> {
    let raise = async {
        reach_baseline(&cluster).await;
        if cluster.group.id() == GroupId(0) {
            reach_newest(&cluster).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        () = cluster.group.env.tasks.stopping() => Ok(()),
        never = raise => never,
    }
}

fn is_at(cluster: &Coordinator, level: FeatureLevel) -> bool {
    cluster.group.level().is_ok_and(|own| own >= level)
}

async fn reach_baseline(cluster: &Coordinator) {
    let (group, level) = (&cluster.group, FeatureLevel::BASELINE);
    while !is_at(cluster, level) {
        if group.is_formed()
            && group.router.leads()
            && group.consensus.members().supported_level().await >= Some(level)
            && let Err(problem) = group.raise_level(level, group.now() + RAISE_LIMIT).await
        {
            debug!(%problem, "cannot raise the feature level; retrying");
        }
        group.env.tick(BASELINE_RETRY).await;
    }
}

async fn reach_newest(cluster: &Coordinator) {
    let group = &cluster.group;
    let policy = sabotage::substitute::<LevelPolicy>().unwrap_or_default();
    let (period, mut upgraded) = (policy.rollback_period, Upgraded::default());
    while !is_at(cluster, FeatureLevel::SUPPORTED) {
        let support = survey(cluster).await.unwrap_or(Support::SilentMember);
        if upgraded.is_due(support, group.now(), period)
            && group.router.leads()
            && let Err(problem) = raise_all(cluster).await
        {
            warn!(%problem, "cannot raise the feature level; retrying");
        }
        group.env.tick(period / SURVEYS_PER_PERIOD).await;
    }
}

fn groups(cluster: &Coordinator) -> Result<impl DoubleEndedIterator<Item = GroupId>> {
    Ok((0..cluster.groups.addresses()?.len().max(1) as u32).map(GroupId))
}

async fn survey(cluster: &Coordinator) -> Result<Support> {
    // The replacement of a lost group does not know the other groups yet.
    if cluster.groups.is_rejoining() {
        return Ok(Support::SilentMember);
    }
    let (request, deadline) = (SUPPORTED_LEVEL.of(()), cluster.group.now() + SURVEY * 2);
    let asked = groups(cluster)?.map(|group| cluster.ask(group, &request, deadline));
    let responses = join_all(Vec::from_iter(asked)).await.into_iter();
    let supports = responses.map(|response| match response {
        Ok(Some(level)) if level >= FeatureLevel::SUPPORTED.0 => Support::All,
        Ok(Some(_)) => Support::OlderMember,
        // Release 0.6.0 does not know the request.
        Err(problem) if problem.code == code::MALFORMED => Support::OlderMember,
        Ok(None) | Err(_) => Support::SilentMember,
    });
    Ok(supports.min().unwrap_or(Support::SilentMember))
}

/// Group 0 comes last, so that its level says whether any is left.
async fn raise_all(cluster: &Coordinator) -> Result<()> {
    for group in groups(cluster)?.rev() {
        let raise = Command::raising(FeatureLevel::SUPPORTED);
        let deadline = cluster.group.now() + RAISE_LIMIT;
        cluster.run_in(group, raise, deadline).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{Support::*, *};

    #[test]
    fn the_day_starts_with_the_last_member_and_again_after_a_rollback() {
        let mut upgraded = Upgraded::default();
        for (hour, support, is_due) in [
            (0, OlderMember, false),
            (1, SilentMember, false),
            (30, All, false),
            (53, All, false),
            (54, OlderMember, false),
            (55, All, false),
            (60, SilentMember, false),
            (78, All, false),
            (79, SilentMember, false),
            (80, All, true),
        ] {
            let now = Mono(Duration::from_hours(hour));
            let period = LevelPolicy::default().rollback_period;
            assert_eq!(upgraded.is_due(support, now, period), is_due, "hour {hour}");
        }
    }
}

//! Assesses a bundle by the error rates of its canaries. Pure.

use flower_api::partitions::CanaryInfo;
use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

use crate::crd::rollout::{AppPolicy, AppRolloutStatus, CanaryStatus};

/// Fewer errors in a minute may be chance. They delay the rollout, but do not end it.
const LEAST_ERRORS: f64 = 3.0;

/// The state of a canary phase.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CanaryState {
    /// A partition has not been given the bundle.
    Unstarted,
    Waiting(String),
    Passed,
    Failed(String),
}

/// Some of a partition's calls in the last minute.
struct Sample {
    /// Their name in a message.
    unit: &'static str,
    calls: f64,
    errors: f64,
}

impl Sample {
    /// Actions are also assessed by themselves, because their own queries would hide their errors.
    fn all_and_actions(info: &CanaryInfo) -> [Self; 2] {
        let sample = |unit, calls, errors| Self {
            unit,
            calls,
            errors,
        };
        [
            sample("calls", info.calls, info.errors),
            sample("actions and endpoints", info.actions, info.action_errors),
        ]
    }

    fn permille(&self) -> i32 {
        (1_000.0 * (self.errors / self.calls.max(1.0)).min(1.0)).round() as i32
    }
}

/// The error rates to compare with, taken before the partitions get the bundle.
pub(crate) fn baseline(partitions: &[CanaryInfo]) -> Vec<CanaryStatus> {
    let status = |info: &CanaryInfo| {
        let [all, actions] = Sample::all_and_actions(info);
        CanaryStatus {
            name: info.name.0.clone(),
            baseline_errors_per_thousand: all.permille(),
            baseline_action_errors_per_thousand: Some(actions.permille()),
        }
    };
    partitions.iter().map(status).collect()
}

/// Each partition is assessed alone, so that a busy one cannot hide the errors of a quiet one.
pub(crate) fn assess(
    rollout: &mut AppRolloutStatus,
    policy: &AppPolicy,
    partitions: &[CanaryInfo],
    now: Timestamp,
) -> CanaryState {
    let hash = Some(&rollout.hash);
    let mut doubtful = None;
    for known in &rollout.partitions {
        let Some(info) = partitions.iter().find(|info| info.name.0 == known.name) else {
            continue;
        };
        let name = &known.name;
        let is_canary = info.canary.as_ref() == hash;
        if let Some(failed) = info
            .failed_build
            .as_ref()
            .filter(|one| is_canary && one.hash == rollout.hash)
        {
            return CanaryState::Failed(format!("partition '{name}' rejected it: {}", failed.why));
        }
        let baselines = [
            known.baseline_errors_per_thousand,
            known.baseline_action_errors_per_thousand.unwrap_or(0),
        ];
        for (sample, before) in Sample::all_and_actions(info).into_iter().zip(baselines) {
            let rate = sample.permille();
            if info.deployment.as_ref() != hash
                || rate <= before + 10 * policy.max_error_increase_percent
            {
                continue;
            }
            if sample.errors >= LEAST_ERRORS {
                let [before, rate] = [before, rate].map(|rate| f64::from(rate) / 10.0);
                return CanaryState::Failed(format!(
                    "the error rate of partition '{name}' rose from {before}% to {rate}% (about {:.0} of {:.0} {} in a minute)",
                    sample.errors, sample.calls, sample.unit
                ));
            }
            doubtful = Some(name);
        }
    }
    if let Some(info) = partitions
        .iter()
        .find(|info| info.canary.as_ref() != hash || info.deployment.as_ref() != hash)
    {
        rollout.since = None;
        return match partitions.iter().all(|info| info.canary.as_ref() == hash) {
            true => CanaryState::Waiting(format!("partition '{}' is switching to it", info.name.0)),
            false => CanaryState::Unstarted,
        };
    }
    let since = rollout.since.get_or_insert(Time(now)).0;
    let calls: f64 = partitions.iter().map(|info| info.calls).sum();
    CanaryState::Waiting(match doubtful {
        _ if now.as_second() - since.as_second() < policy.duration_seconds.into() => {
            format!(
                "watching their error rates for {} seconds",
                policy.duration_seconds
            )
        }
        Some(name) => {
            format!("partition '{name}' has a few errors, and too few calls to judge them")
        }
        None if calls < policy.min_calls_per_minute.into() => format!(
            "they have fewer than {} calls a minute; use them, or lower spec.rollout.app.minCallsPerMinute",
            policy.min_calls_per_minute
        ),
        None => return CanaryState::Passed,
    })
}

#[cfg(test)]
mod tests {
    use flower_api::{
        ids::{PartitionId, Revision},
        report::FailedBuildInfo,
    };
    use serde_json::{from_value, json};

    use super::*;
    use crate::crd::rollout::AppPhase;

    fn info(name: &str, calls: f64, errors: f64) -> CanaryInfo {
        CanaryInfo {
            name: PartitionId(name.into()),
            canary: Some("new".into()),
            deployment: Some("new".into()),
            build: None,
            failed_build: None,
            calls,
            errors,
            actions: 0.0,
            action_errors: 0.0,
        }
    }

    #[test]
    fn a_bundle_passes_only_after_enough_time_and_calls_without_more_errors() {
        type Change = fn(&mut [CanaryInfo; 2]);
        let cases: [(i64, Change, &str); 12] = [
            (
                0,
                |all| (all[0].actions, all[0].action_errors) = (20.0, 20.0),
                "'busy' rose from 0% to 100% (about 20 of 20 actions",
            ),
            (300, |_| {}, "Passed"),
            (299, |_| {}, "for 300 seconds"),
            (300, |all| all[0].errors = 1_500.0, "Passed"),
            (
                0,
                |all| all[0].errors = 1_510.0,
                "'busy' rose from 10% to 15.1%",
            ),
            (0, |all| all[1].errors = 3.0, "'quiet' rose from 0% to 30%"),
            (300, |all| all[1].errors = 2.0, "too few calls to judge"),
            (
                300,
                |all| *all = [info("busy", 4.0, 0.0), info("quiet", 5.0, 0.0)],
                "fewer than 10 calls",
            ),
            (300, |all| all[1].canary = None, "Unstarted"),
            (
                300,
                |all| (all[1].deployment, all[1].errors) = (Some("old".into()), 9.0),
                "is switching",
            ),
            (
                0,
                |all| (all[0].canary, all[1].errors) = (None, 9.0),
                "'quiet' rose",
            ),
            (
                0,
                |all| {
                    let (hash, why) = ("new".into(), "row 7 lacks a title".into());
                    all[1].failed_build = Some(FailedBuildInfo {
                        hash,
                        revision: Revision(1),
                        why,
                    });
                },
                "'quiet' rejected it: row 7",
            ),
        ];
        let policy = from_value(json!({ "partitions": ["busy", "quiet"] })).unwrap();
        let at = |second| Timestamp::from_second(second).unwrap();
        for (elapsed, change, expected) in cases {
            let mut partitions = [info("busy", 10_000.0, 1_000.0), info("quiet", 10.0, 0.0)];
            let mut rollout = AppRolloutStatus {
                phase: AppPhase::Canary,
                hash: "new".into(),
                partitions: baseline(&partitions),
                since: Some(Time(at(0))),
                failure: None,
            };
            change(&mut partitions);
            let verdict = format!(
                "{:?}",
                assess(&mut rollout, &policy, &partitions, at(elapsed))
            );
            assert!(verdict.contains(expected), "{verdict} lacks {expected}");
        }
    }
}

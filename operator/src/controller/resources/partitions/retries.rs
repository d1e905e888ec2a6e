//! Spaces out repeated actions on a partition. Losing this state only causes earlier retries. Pure.

use std::{collections::HashMap, time::Duration};

use tokio::time::Instant;

use super::plan::{Action, PartitionStep};
use crate::conditions::kstatus::Progress;

const FIRST: Duration = Duration::from_secs(2);
const LONGEST: Duration = Duration::from_secs(300);

/// The latest action for each FlowerPartition that has not reached its spec, by uid.
#[derive(Default)]
pub(super) struct Retries(HashMap<String, Attempt>);

struct Attempt {
    action: Action,
    delay: Duration,
    /// Absent while a move outlasts its request.
    ended: Option<Instant>,
    /// The status to report if the action turns out to be needed again.
    failure: Option<Progress>,
}

impl Retries {
    pub fn record(&mut self, uid: &str, action: Action, failure: Option<Progress>, now: Instant) {
        let before = self.0.get(uid).filter(|before| before.action == action);
        let attempt = Attempt {
            action,
            delay: before.map_or(FIRST, |before| (before.delay * 2).min(LONGEST)),
            ended: Some(now),
            failure,
        };
        self.0.insert(uid.to_owned(), attempt);
    }

    /// Makes the delay count from when the move is found to have ended.
    pub fn still_moving(&mut self, uid: &str) {
        if let Some(attempt) = self.0.get_mut(uid)
            && matches!(attempt.action, Action::Move { .. })
        {
            attempt.ended = None;
        }
    }

    /// The step to take instead of an action that was tried too recently.
    pub fn postponed(&mut self, uid: &str, action: Action, now: Instant) -> Option<PartitionStep> {
        let attempt = self.0.get_mut(uid)?;
        (attempt.action == action && now < *attempt.ended.get_or_insert(now) + attempt.delay).then(
            || {
                attempt
                    .failure
                    .clone()
                    .map_or(PartitionStep::Skip, PartitionStep::Report)
            },
        )
    }

    /// Forgets the FlowerPartitions for which `unfinished` is false.
    pub fn retain(&mut self, unfinished: impl Fn(&str) -> bool) {
        self.0.retain(|uid, _| unfinished(uid));
        self.0.shrink_to_fit();
    }
}

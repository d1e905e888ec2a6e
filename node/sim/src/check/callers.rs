//! Checks end users' calls. A call runs as the user whose token it carries, at most once, and not
//! at all if it was refused. Exactly the missing and expired tokens are refused.

use flower_api::{
    access::TOKEN_EXPIRED,
    wire::{Outcome, code},
};
use flower_load::target::{AttemptResult, NoAnswer};
use flower_store::sabotage::reach;
use serde::Deserialize;

use super::rows::Logged;
use crate::{
    clocks::Clocks,
    users::{Attempt, Call},
};

/// Checks all calls against the committed writes.
pub(crate) fn check(calls: &[Call], actions: &[Logged], clocks: &Clocks) -> Result<(), String> {
    for call in calls {
        let responses = call
            .attempts
            .iter()
            .try_for_each(|attempt| check_response(call, attempt, clocks));
        let checked = responses.and_then(|()| check_effect(call, actions, clocks));
        checked.map_err(|why| format!("end users: {why}: {call:?}"))?;
    }
    Ok(())
}

/// Whether no node can have accepted the attempt's token.
fn is_unauthorized(attempt: &Attempt, clocks: &Clocks) -> bool {
    let error_ms = clocks.own_error_ms(attempt.ended_ms);
    attempt
        .expires_ms
        .is_none_or(|ms| ms + error_ms < attempt.sent_ms)
}

fn check_response(call: &Call, attempt: &Attempt, clocks: &Clocks) -> Result<(), &'static str> {
    let latest_ms = attempt.ended_ms + clocks.own_error_ms(attempt.ended_ms) + 1;
    match &attempt.ended {
        AttemptResult::Result { .. } if is_unauthorized(attempt, clocks) => {
            return Err("a missing or expired token was accepted");
        }
        AttemptResult::Result { value, .. } if value["user"] != call.user => {
            return Err("the call ran as another user");
        }
        AttemptResult::Result { replayed: true, .. } => reach("user's receipt replayed"),
        AttemptResult::Result { .. } => reach("user's call succeeded"),
        AttemptResult::Problem(problem) => match (&*problem.code, attempt.expires_ms) {
            (code::UNAUTHENTICATED, None) => reach("missing token refused"),
            (TOKEN_EXPIRED, Some(ms)) if ms <= latest_ms => reach("expired token refused"),
            (code::UNIQUE_VIOLATION, _)
                if !is_unauthorized(attempt, clocks)
                    && call.action.as_ref().is_some_and(|action| !action.catches) =>
            {
                reach("duplicate refused");
            }
            _ if problem.retryable || problem.status >= 500 => {}
            _ => return Err("the call was refused without cause"),
        },
        AttemptResult::None(_) => {}
    }
    Ok(())
}

fn check_effect(call: &Call, actions: &[Logged], clocks: &Clocks) -> Result<(), &'static str> {
    let Some(action) = &call.action else {
        return Ok(());
    };
    let mut rows = actions
        .iter()
        .filter(|row| row.action.serial == action.serial);
    let stored = rows.next();
    if rows.next().is_some() {
        return Err("the write was applied twice");
    }
    let mut may_be_applied = false;
    for attempt in &call.attempts {
        may_be_applied |= !is_unauthorized(attempt, clocks)
            && match &attempt.ended {
                AttemptResult::Result {
                    value, revision, ..
                } => {
                    let returned = Logged::deserialize(value).ok();
                    let revision = flower_api::Revision(*revision);
                    let returned = returned.map(|row| Logged { revision, ..row });
                    if returned.is_none() || returned.as_ref() != stored {
                        return Err("the acknowledged write is not the stored one");
                    }
                    true
                }
                AttemptResult::Problem(problem) => problem.outcome != Outcome::NotApplied,
                AttemptResult::None(why) => *why == NoAnswer::Lost,
            };
    }
    match stored {
        Some(_) if !may_be_applied => Err("a refused write was applied"),
        Some(row) if row.user != call.user => Err("the write was stored as another user's"),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use flower_api::wire::Problem;
    use serde_json::json;

    use super::*;
    use crate::users::Action;

    #[test]
    fn detects_wrong_users_wrong_refusals_and_effects_of_refused_calls() {
        let result = |user: &str| AttemptResult::Result {
            value: json!({ "user": user }),
            replayed: false,
            revision: 1,
        };
        let refusal = |code| AttemptResult::Problem(Box::new(Problem::new(401, code, "", "")));
        let lost = AttemptResult::None(NoAnswer::Lost);
        for (writes, expires_ms, ended, expected) in [
            (false, Some(900), result("ada"), ""),
            (false, Some(900), result("bob"), "ran as another user"),
            (false, None, result("ada"), "token was accepted"),
            (false, Some(900), refusal(TOKEN_EXPIRED), "without cause"),
            (
                true,
                Some(50),
                refusal(TOKEN_EXPIRED),
                "refused write was applied",
            ),
            (true, None, lost.clone(), "refused write was applied"),
            (true, Some(900), lost, "stored as another user's"),
        ] {
            let call = Call {
                user: "ada",
                action: writes.then(Action::default),
                attempts: vec![Attempt {
                    host: "a".into(),
                    expires_ms,
                    sent_ms: 100,
                    ended_ms: 200,
                    ended,
                }],
            };
            let checked = check(&[call], &[Logged::default()], &Clocks::default());
            let why = checked.err().unwrap_or_default();
            assert!(
                why.contains(expected) && why.is_empty() == expected.is_empty(),
                "{why}"
            );
        }
    }
}

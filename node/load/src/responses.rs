//! Converts responses to call outcomes. An unreadable response is never treated as empty: it fails
//! the run. Pure.

use flower_api::wire::{Problem, code};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{
    history::{Lists, Outcome, Snapshot, StoredReceipt},
    target::AttemptResult,
};

/// Characters of an unreadable response that are shown.
const SHOWN: usize = 200;

/// Serial and version of a register.
pub fn register(value: &Value, revision: u64) -> Outcome {
    match (value["serial"].as_u64(), value["version"].as_u64()) {
        (Some(serial), Some(version)) => Outcome::Read {
            found: (serial, version),
            revision,
        },
        _ => unreadable(value),
    }
}

/// All registers and accounts.
pub fn snapshot(value: &Value, revision: u64) -> Outcome {
    match (part(&value["registers"]), part(&value["accounts"])) {
        (Some(registers), Some(accounts)) => Outcome::Snapshot(Box::new(Snapshot {
            revision,
            registers,
            accounts,
        })),
        _ => unreadable(value),
    }
}

/// All lists.
pub fn lists(value: &Value, revision: u64) -> Outcome {
    match part(value) {
        Some(lists) => Outcome::Lists(Box::new(Lists { revision, lists })),
        None => unreadable(value),
    }
}

/// A mutation's result: a version or list position. Transfers return nothing.
pub fn written(name: &str, value: &Value, revision: u64) -> Outcome {
    let nothing = name == "transfer";
    match returned(value) {
        Some(version) if value.is_null() == nothing => Outcome::Written { version, revision },
        _ => unreadable(value),
    }
}

/// The result of a receipt lookup. A call that is still in flight gives no information.
pub fn receipt(ended: &AttemptResult) -> Outcome {
    let value = match ended {
        AttemptResult::Result { value, .. } => value,
        AttemptResult::Problem(problem) if problem.code == code::UNKNOWN_RECEIPT => {
            return Outcome::Receipt(StoredReceipt::Nothing);
        }
        AttemptResult::Problem(problem) => return refused(problem).unwrap_or(Outcome::None),
        AttemptResult::None(_) => return Outcome::None,
    };
    let fault = value["problem"]["code"].as_str();
    let reported = (returned(&value["result"]), value["revision"].as_u64());
    match (value["state"].as_str(), fault, reported) {
        (Some("in-flight"), _, _) => Outcome::None,
        (Some("stored"), Some(code), _) if code.starts_with("fault:") => {
            Outcome::Receipt(StoredReceipt::Fault)
        }
        (Some("stored"), None, (Some(version), Some(revision))) => {
            Outcome::Receipt(StoredReceipt::Written { version, revision })
        }
        _ => unreadable(value),
    }
}

/// Treats a permanent rejection as a violation, because these clients send no invalid calls.
pub fn refused(problem: &Problem) -> Option<Outcome> {
    let reported = || Outcome::Forked(format!("permanently rejected: {problem}"));
    (!problem.retryable && problem.status < 500).then(reported)
}

fn returned(value: &Value) -> Option<u64> {
    match value {
        Value::Null => Some(0),
        value => value.as_u64(),
    }
}

fn part<T: DeserializeOwned>(value: &Value) -> Option<T> {
    T::deserialize(value).ok()
}

fn unreadable(value: &Value) -> Outcome {
    let shown: String = value.to_string().chars().take(SHOWN).collect();
    Outcome::Forked(format!("invalid response: {shown}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn is_refused(outcome: &Outcome) -> bool {
        matches!(outcome, Outcome::Forked(_))
    }

    #[test]
    fn an_unreadable_response_is_not_treated_as_empty() {
        let empty = json!({ "registers": [], "accounts": [] });
        assert!(matches!(snapshot(&empty, 1), Outcome::Snapshot(_)));
        assert!(matches!(lists(&json!([]), 1), Outcome::Lists(_)));
        let read = json!({ "serial": 4, "version": 2 });
        assert!(matches!(
            register(&read, 1),
            Outcome::Read { found: (4, 2), .. }
        ));
        for (name, value, good) in [
            ("transfer", json!(null), true),
            ("put", json!(3), true),
            ("put", json!(null), false),
            ("append", json!("3"), false),
        ] {
            let reported = written(name, &value, 1);
            assert_eq!(matches!(reported, Outcome::Written { .. }), good, "{name}");
            assert_eq!(is_refused(&reported), !good, "{name}");
        }
        for bad in [
            json!(null),
            json!({}),
            json!({ "registers": [] }),
            json!({ "registers": [["k"]], "accounts": [] }),
        ] {
            assert!(is_refused(&snapshot(&bad, 1)), "{bad}");
            assert!(is_refused(&lists(&bad, 1)), "{bad}");
            assert!(is_refused(&register(&bad, 1)), "{bad}");
        }
    }

    #[test]
    fn parses_receipts() {
        let reported = |value| {
            receipt(&AttemptResult::Result {
                value,
                replayed: false,
                revision: 0,
            })
        };
        let stored = |result, problem| json!({ "state": "stored", "result": result, "problem": problem, "revision": 9 });
        let written = |version| {
            Outcome::Receipt(StoredReceipt::Written {
                version,
                revision: 9,
            })
        };
        let none = || json!(null);
        assert_eq!(reported(stored(json!(3), none())), written(3));
        assert_eq!(reported(stored(none(), none())), written(0));
        let fault = json!({ "code": "fault:too-little" });
        assert_eq!(
            reported(stored(none(), fault)),
            Outcome::Receipt(StoredReceipt::Fault)
        );
        assert_eq!(reported(json!({ "state": "in-flight" })), Outcome::None);
        assert!(is_refused(&reported(none())));
        let refuse = |status, code| {
            let problem = Problem::new(status, code, "", "");
            receipt(&AttemptResult::Problem(Box::new(problem)))
        };
        let nothing = Outcome::Receipt(StoredReceipt::Nothing);
        assert_eq!(refuse(404, code::UNKNOWN_RECEIPT), nothing);
        assert!(is_refused(&refuse(400, code::MALFORMED)));
        assert_eq!(refuse(503, code::NO_QUORUM), Outcome::None);
    }
}

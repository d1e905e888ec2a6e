//! Lookups of receipts, which the leader of the partition's group serves.

use flower_api::{
    GroupId, Revision,
    access::{Caller, unauthenticated},
    errors,
    wire::Problem,
};
use flower_engine::txn::receipt::{Ended, IdempotencyKey, Receipt};
use flower_group::group::KeyLookup;
use flower_runtime::net::{dial::BufferedResponse, peers::Outgoing};
use http::{Method, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{
    Attempt, Attempts, Call, Dispatcher, Operation, Routed,
    mutation::scope,
    remote::{invalid, problem_of},
};
use crate::protocol::Result;

/// The state of a mutation's key. An unknown key is the error `unknown-receipt`.
pub enum Lookup {
    /// The mutation has ended.
    Stored(Box<StoredReceipt>),
    /// It is still running.
    InFlight,
}

/// A receipt, as the client API shows it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StoredReceipt {
    key: String,
    state: String,
    mutation: String,
    status: u16,
    /// Kept verbatim, because not all JSON from JavaScript can be parsed into Rust values. `None`
    /// also stands for `null`.
    pub result: Option<Box<RawValue>>,
    /// Whether the receipt had room for the result.
    pub result_kept: bool,
    /// The declared fault.
    pub problem: Option<Box<Problem>>,
    /// The mutation's revision.
    pub revision: Revision,
    created: String,
    /// When it expires.
    pub expires: String,
}

impl StoredReceipt {
    fn of(key: &IdempotencyKey, receipt: Receipt) -> Result<Self> {
        let result_kept = receipt.ended != Ended::ResultNotKept;
        let (result, problem) = match receipt.ended {
            Ended::Result(json) => {
                let result = serde_json::from_str(&json).map_err(|why| {
                    let detail = format!("cannot encode the receipt for key '{key}': {why}");
                    Box::new(errors::INTERNAL.problem(detail))
                });
                (result?, None)
            }
            Ended::ResultNotKept => (None, None),
            Ended::Fault(problem) => (None, Some(problem)),
        };
        Ok(Self {
            key: key.to_string(),
            state: "stored".into(),
            mutation: receipt.mutation,
            status: problem.as_ref().map_or(200, |problem| problem.status),
            result,
            result_kept,
            problem,
            revision: receipt.revision,
            created: rfc3339(receipt.created_ms),
            expires: rfc3339(receipt.until_ms),
        })
    }
}

struct ReceiptOf<'a>(&'a IdempotencyKey);

impl ReceiptOf<'_> {
    fn request(&self, call: &Call<'_>) -> Outgoing {
        let key = utf8_percent_encode(self.0.as_str(), NON_ALPHANUMERIC).to_string();
        call.request(Method::GET, ("receipts", &key), "")
    }
}

fn decode(response: &BufferedResponse) -> Result<Lookup> {
    match response.status {
        StatusCode::ACCEPTED => Ok(Lookup::InFlight),
        StatusCode::OK => (serde_json::from_slice(&response.body).map(Lookup::Stored))
            .map_err(|_| invalid(response)),
        _ => Err(problem_of(response)),
    }
}

impl Operation for ReceiptOf<'_> {
    type Reply = Lookup;

    const WRITES: bool = false;

    async fn here(&mut self, attempts: &mut Attempts<'_>) -> Attempt<Lookup> {
        let (group, call, key) = (&attempts.dispatcher.group, attempts.call, self.0);
        attempts.check_token()?;
        if let Some(leader) = attempts.other_leader()? {
            return Ok(decode(
                &attempts.forward(&leader, self.request(call)).await?,
            )?);
        }
        match group.receipt(&scope(call), key, attempts.deadline).await? {
            KeyLookup::Stored(receipt) => {
                Ok(Lookup::Stored(Box::new(StoredReceipt::of(key, *receipt)?)))
            }
            KeyLookup::InFlight => Ok(Lookup::InFlight),
            KeyLookup::Nothing => {
                let why = format!(
                    "no receipt for key '{key}': the mutation never ran, or its receipt has expired"
                );
                Err(Box::new(errors::UNKNOWN_RECEIPT.problem(why)).into())
            }
        }
    }

    async fn there(&mut self, attempts: &mut Attempts<'_>, group: GroupId) -> Attempt<Lookup> {
        let response = attempts.cross(group, self.request(attempts.call), false);
        Ok(decode(&response.await?)?)
    }
}

impl Dispatcher {
    /// Looks up the caller's mutation with this key.
    pub async fn receipt(&self, call: &Call<'_>, key: &IdempotencyKey) -> Routed<Lookup> {
        match call.caller {
            Caller::Anonymous => Routed::here(Err(no_receipts())),
            _ => self.run(call, &mut ReceiptOf(key), Ok(None)).await,
        }
    }
}

/// The error for an anonymous caller's lookup.
fn no_receipts() -> Box<Problem> {
    Box::new(unauthenticated(
        "anonymous callers cannot read receipts; repeat the mutation with the same key",
    ))
}

/// A time in ms since 1970, as text.
pub fn rfc3339(ms: u64) -> String {
    i64::try_from(ms)
        .ok()
        .and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok())
        .map_or_else(String::new, |at| format!("{at:.3}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_times_as_rfc_3339() {
        assert_eq!(rfc3339(1_796_130_240_000), "2026-12-01T13:04:00.000Z");
    }
}

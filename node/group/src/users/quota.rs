//! Per-caller limits on request rate and open watches. Pure: time is an argument.

use std::{convert::Infallible, sync::Arc};

use flower_api::{errors, wire::Problem};
use flower_runtime::{config::UserSettings, net::token_bucket::TokenBucket};
use parking_lot::Mutex;
use quick_cache::sync::Cache;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Beyond this many callers, the least active start over with a full quota.
const TRACKED: usize = 10_000;

struct Quota {
    requests: Mutex<TokenBucket>,
    watches: Arc<Semaphore>,
}

/// The recent requests and the open watches of each caller.
pub struct CallerLimits {
    rate: u64,
    watches: u64,
    callers: Cache<String, Arc<Quota>>,
}

impl CallerLimits {
    /// The limits that these settings name.
    pub fn new(&UserSettings { rate, watches, .. }: &UserSettings) -> Self {
        Self {
            rate,
            watches,
            callers: Cache::new(TRACKED),
        }
    }

    /// Counts a request, or refuses it if the caller is beyond its rate.
    pub fn request(&self, caller: &str, now_ms: u64) -> Result<(), Box<Problem>> {
        self.of(caller).requests.lock().admit(now_ms).map_err(|_| {
            limited(
                format!("{} requests per second; retry shortly", self.rate),
                "FLOWER_LIMIT_CALLER_RATE",
            )
        })
    }

    /// Counts a watch until the permit is dropped.
    pub fn watch(&self, caller: &str) -> Result<OwnedSemaphorePermit, Box<Problem>> {
        self.of(caller)
            .watches
            .clone()
            .try_acquire_owned()
            .map_err(|_| {
                limited(
                    format!("{} open watches; close one first", self.watches),
                    "FLOWER_LIMIT_CALLER_WATCHES",
                )
            })
    }

    fn of(&self, caller: &str) -> Arc<Quota> {
        let Ok(quota) = self.callers.get_or_insert_with(caller, || {
            Ok::<_, Infallible>(Arc::new(Quota {
                requests: Mutex::new(TokenBucket::new(self.rate)),
                watches: Arc::new(Semaphore::new(self.watches as usize)),
            }))
        });
        quota
    }
}

fn limited(limit: String, setting: &str) -> Box<Problem> {
    let detail = format!("each caller is limited to {limit}");
    Box::new(
        errors::RATE_LIMITED
            .problem(detail)
            .retryable()
            .setting(setting),
    )
}

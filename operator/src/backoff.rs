//! Per-object exponential backoff with a cap and jitter, reset on success. kube only offers a fixed
//! retry delay.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use rand::RngExt;

const FIRST: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(120);

/// Failure counts by object uid.
#[derive(Debug, Default)]
pub struct Backoff {
    failures: Mutex<HashMap<String, u32>>,
}

impl Backoff {
    /// Records a failure and returns the delay before the next attempt.
    pub fn failed(&self, uid: &str) -> Duration {
        let mut failures = self.failures.lock();
        let count = failures.entry(uid.to_owned()).or_insert(0);
        let delay = delay(*count);
        *count = count.saturating_add(1);
        let jitter = rand::rng().random_range(0.8..1.2);
        delay.mul_f64(jitter)
    }
    /// Resets an object's failure count.
    pub fn succeeded(&self, uid: &str) {
        self.failures.lock().remove(uid);
    }
    /// Number of objects in backoff.
    pub fn len(&self) -> usize {
        self.failures.lock().len()
    }
    /// Whether no object is in backoff.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

fn delay(failures: u32) -> Duration {
    FIRST
        .saturating_mul(2u32.saturating_pow(failures.min(16)))
        .min(LIMIT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_a_cap_and_reset_on_success() {
        assert_eq!(
            [0, 1, 2, 6, 7, 99].map(|n| delay(n).as_secs()),
            [1, 2, 4, 64, 120, 120]
        );
        let backoff = Backoff::default();
        backoff.failed("a");
        assert!(backoff.failed("a") > Duration::from_millis(1_500));
        backoff.succeeded("a");
        assert!(backoff.is_empty());
    }
}

//! Rate-limits requests, such as new watches. When a node fails, all its clients reconnect at once,
//! so rejected clients get staggered retry delays.

use std::time::Duration;

/// The longest retry delay.
const LONGEST: Duration = Duration::from_secs(60);

/// A token bucket with a burst of one second's worth.
#[derive(Debug)]
pub struct TokenBucket {
    per_second: f64,
    /// Available tokens.
    tokens: f64,
    /// Rejected clients that are expected to retry.
    promised: f64,
    last_ms: u64,
}

impl TokenBucket {
    /// Admits `per_second` requests per second.
    pub fn new(per_second: u64) -> Self {
        let per_second = per_second.max(1) as f64;
        Self {
            per_second,
            tokens: per_second,
            promised: 0.0,
            last_ms: 0,
        }
    }

    /// Changes the rate, without granting a new burst.
    pub fn set_rate(&mut self, per_second: u64) {
        self.per_second = per_second.max(1) as f64;
    }

    /// Admits one request.
    ///
    /// # Errors
    /// The delay before the client should retry.
    pub fn admit(&mut self, now_ms: u64) -> Result<(), Duration> {
        let passed = now_ms.saturating_sub(self.last_ms) as f64 / 1_000.0;
        self.last_ms = now_ms.max(self.last_ms);
        let more = passed * self.per_second;
        self.tokens = (self.tokens + more).min(self.per_second);
        self.promised = (self.promised - more).max(0.0);
        if self.tokens >= 1.0 {
            self.tokens -= 1.0;
            return Ok(());
        }
        self.promised = (self.promised + 1.0).min(self.per_second * LONGEST.as_secs_f64());
        Err(Duration::from_secs_f64(self.promised / self.per_second))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn staggers_the_retries_of_a_burst() {
        let mut admission = TokenBucket::new(10);
        let responses: Vec<_> = (0..35).map(|_| admission.admit(5_000)).collect();
        assert!(responses[..10].iter().all(Result::is_ok));
        let waits: Vec<Duration> = responses[10..].iter().map(|a| a.unwrap_err()).collect();
        assert!(waits.is_sorted());
        assert_eq!(waits[0], Duration::from_millis(100));
        assert_eq!(waits[24], Duration::from_millis(2_500));
        // Tokens refill over time, and the expected retries drain.
        assert!(admission.admit(5_100).is_ok());
        assert!(admission.admit(5_100).is_err());
        let later: Vec<_> = (0..11).map(|_| admission.admit(60_000)).collect();
        assert_eq!(later.iter().filter(|a| a.is_ok()).count(), 10);
        assert_eq!(later[10], Err(Duration::from_millis(100)));
        // A stopped clock admits no more, but the delay stays bounded.
        let longest = (0..10_000)
            .map(|_| admission.admit(60_000).unwrap_err())
            .max();
        assert_eq!(longest, Some(LONGEST));
    }
}

//! Closed-loop calls on random rows, with the longest pause between their responses.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::host::{TIMEOUT, volume::Traffic};
use crate::load::Tally;
use crate::report::{Metric, Values};
use crate::systems::records::{Access, Client};

/// The clients of a full load.
pub const CLIENTS: usize = 64;

/// What a load achieved.
pub struct Outcome {
    tally: Tally,
    calls: u32,
    start: Instant,
    last_success: Instant,
    longest_pause: Duration,
}

impl Outcome {
    fn add(&mut self, sent: Instant, result: &Result<()>) {
        let now = Instant::now();
        self.longest_pause = self.longest_pause.max(now - self.last_success);
        match result {
            Ok(()) => {
                self.tally.latencies.record(now - sent);
                self.calls += 1;
                self.last_success = now;
            }
            Err(error) => self.tally.failed.add(error),
        }
    }

    fn elapsed(&self) -> Duration {
        self.last_success - self.start
    }

    /// The rate, latencies and failures, and the longest time without a successful call.
    pub fn values(&self) -> Values {
        let mut values = self.tally.values(self.elapsed());
        values.insert(Metric::PauseSeconds, self.longest_pause.as_secs_f64());
        values
    }

    /// Like [`Self::values`], with the I/O that the calls caused.
    pub fn values_with(&self, traffic: Traffic) -> Values {
        let calls = f64::from(self.calls);
        let mut values = self.values();
        values.extend([
            (Metric::ReadsPerCall, traffic.reads / calls),
            (Metric::WritesPerCall, traffic.writes / calls),
            (Metric::ReadBytesPerCall, traffic.read_bytes / calls),
            (Metric::DiskBytesPerCall, traffic.written_bytes / calls),
        ]);
        values
    }
}

/// Each client calls on a random key below `keys`, and again when that returns, for `duration`.
pub async fn drive(
    clients: &mut [Client],
    access: Access,
    keys: u32,
    duration: Duration,
) -> Result<Outcome> {
    let start = Instant::now();
    let outcome = RefCell::new(Outcome {
        tally: Tally::default(),
        calls: 0,
        start,
        last_success: start,
        longest_pause: Duration::ZERO,
    });
    let repeat = async |client: &mut Client| {
        while start.elapsed() < duration {
            let sent = Instant::now();
            let result = client.access(access, rand::random_range(0..keys)).await;
            outcome.borrow_mut().add(sent, &result);
            if result.is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    };
    let all = futures::future::join_all(clients.iter_mut().map(repeat));
    let finished = tokio::time::timeout(duration + TIMEOUT, all).await;
    finished.context("the server stopped responding")?;
    let outcome = outcome.into_inner();
    ensure!(outcome.calls > 0, "every call failed");
    Ok(outcome)
}

/// Like [`drive`], for calls that only fill the caches. Any failure is an error.
pub async fn warm_up(
    clients: &mut [Client],
    access: Access,
    keys: u32,
    duration: Duration,
) -> Result<()> {
    let failed = drive(clients, access, keys, duration).await?.tally.failed;
    ensure!(
        failed.count == 0,
        "{} calls of a warm-up failed",
        failed.count
    );
    Ok(())
}

//! Load as a reverse proxy sends it: to all nodes in turn, on a new HTTP/1.1 connection whenever
//! none is free. Nothing is queued or retried.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::arrivals::{Arrivals, random_call};
use super::{Failures, Latencies};
use crate::http::Rejected;
use crate::report::{Metric, Values};
use crate::systems::notes::{Editor, Entrance};
use crate::workload::Call;

/// Longer than Flower's own deadline for a request, so that its response is seen.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
const OVERLOADED: &str = "overloaded";

/// The outcomes of the calls that were due in one period.
#[derive(Default)]
pub struct Period {
    elapsed: Duration,
    sent: u32,
    unsent: u32,
    /// Successful responses that arrived in this period, whenever their calls were due. Counting
    /// later ones would credit a long queue as throughput.
    completed: u32,
    opened: u32,
    served: Latencies,
    refused: Latencies,
    failed: Failures,
    /// The number of errors with each code.
    pub errors: BTreeMap<String, u32>,
}

impl Period {
    fn add(&mut self, result: Result<()>, latency: Duration) {
        let Err(error) = result else {
            return self.served.record(latency);
        };
        let code = match error.downcast_ref::<Rejected>() {
            Some(rejected) => rejected.code(),
            None => "no valid response",
        };
        *self.errors.entry(code.into()).or_default() += 1;
        match code {
            OVERLOADED => self.refused.record(latency),
            _ => self.failed.add(&error),
        }
    }

    /// Its figures. A latency is missing if no call had that outcome.
    pub fn values(&self) -> Values {
        let rate = |count| f64::from(count) / self.elapsed.as_secs_f64();
        let mut values = Values::from([
            (Metric::CallsPerSecond, rate(self.completed)),
            (Metric::OfferedPerSecond, rate(self.sent)),
            (Metric::NewConnections, self.opened.into()),
            (Metric::Unsent, self.unsent.into()),
            (Metric::Refused, self.refused.0.len() as f64),
            (Metric::Failed, self.failed.count.into()),
        ]);
        if !self.served.0.is_empty() {
            values.extend(self.served.values());
        }
        if !self.refused.0.is_empty() {
            values.insert(Metric::RefusalP99Ms, self.refused.values()[&Metric::P99Ms]);
        }
        values
    }
}

/// The connections to one node.
struct Pool {
    entrance: Entrance,
    free: Vec<Editor>,
    busy: u32,
}

struct State {
    pools: Vec<Pool>,
    periods: Vec<Period>,
    /// The index of the period that is running; beyond the last one while none is.
    current: usize,
}

/// A proxy whose connections and calls carry over from one period to the next.
pub struct Proxy {
    state: Arc<Mutex<State>>,
    calls: JoinSet<()>,
    nodes: usize,
    keys: u32,
    max_connections: u32,
}

impl Proxy {
    /// A proxy that drops a call if its node has `max_connections` busy connections.
    pub fn new(entrances: Vec<Entrance>, keys: u32, max_connections: u32) -> Self {
        let nodes = entrances.len();
        let pool = |entrance| Pool {
            entrance,
            free: Vec::new(),
            busy: 0,
        };
        let state = State {
            pools: entrances.into_iter().map(pool).collect(),
            periods: Vec::new(),
            current: 0,
        };
        Self {
            state: Arc::new(Mutex::new(state)),
            calls: JoinSet::new(),
            nodes,
            keys,
            max_connections,
        }
    }

    /// Keeps `clients` calls in flight for a period, and returns the successful calls per second.
    /// The nodes get equal numbers of calls, as in [`Self::offer`].
    pub async fn saturate(
        &mut self,
        reads: f64,
        clients: usize,
        duration: Duration,
    ) -> Result<f64> {
        let start = self.begin_period();
        for node in (0..self.nodes).cycle() {
            if self.calls.len() >= clients {
                self.calls.join_next().await.transpose()?;
            }
            if start.elapsed() >= duration {
                break;
            }
            self.send(node, reads, Instant::now());
        }
        let rate = self.end_period(start);
        self.drain().await?;
        Ok(rate)
    }

    /// Sends calls at a fixed rate for a period. Those of one millisecond leave together, which
    /// spares the CPU that the driver shares with the servers.
    pub async fn offer(&mut self, arrivals: Arrivals, duration: Duration) -> Result<()> {
        let start = self.begin_period();
        for (offset, node) in arrivals.schedule(duration).zip((0..self.nodes).cycle()) {
            let due = start + offset;
            if due > Instant::now() {
                tokio::time::sleep_until(due.into()).await;
            }
            while self.calls.try_join_next().transpose()?.is_some() {}
            self.send(node, arrivals.reads, due);
        }
        self.end_period(start);
        Ok(())
    }

    /// Waits for the remaining calls, and returns all periods.
    pub async fn finish(mut self) -> Result<Vec<Period>> {
        self.drain().await?;
        Ok(std::mem::take(&mut self.state.lock().periods))
    }

    async fn drain(&mut self) -> Result<()> {
        while self.calls.join_next().await.transpose()?.is_some() {}
        Ok(())
    }

    fn begin_period(&self) -> Instant {
        self.state.lock().periods.push(Period::default());
        Instant::now()
    }

    /// Returns the successful calls per second.
    fn end_period(&self, start: Instant) -> f64 {
        let state = &mut *self.state.lock();
        let period = &mut state.periods[state.current];
        period.elapsed = start.elapsed();
        state.current += 1;
        period.values()[&Metric::CallsPerSecond]
    }

    fn send(&mut self, node: usize, reads: f64, due: Instant) {
        let state = &mut *self.state.lock();
        let index = state.current;
        let period = &mut state.periods[index];
        let pool = &mut state.pools[node];
        if pool.busy >= self.max_connections {
            period.unsent += 1;
            return;
        }
        let mut editor = std::iter::from_fn(|| pool.free.pop()).find(Editor::is_reusable);
        pool.busy += 1;
        period.sent += 1;
        period.opened += u32::from(editor.is_none());
        let entrance = pool.entrance.clone();
        let call = random_call(reads, self.keys);
        let shared = self.state.clone();
        self.calls.spawn(async move {
            let response =
                tokio::time::timeout(CALL_TIMEOUT, attempt(&entrance, &mut editor, &call));
            let result = response.await.context("a call did not return").flatten();
            let state = &mut *shared.lock();
            state.pools[node].busy -= 1;
            if result
                .as_ref()
                .err()
                .is_none_or(|error| error.is::<Rejected>())
            {
                state.pools[node].free.extend(editor);
            }
            if let Some(running) = state.periods.get_mut(state.current) {
                running.completed += u32::from(result.is_ok());
            }
            state.periods[index].add(result, due.elapsed());
        });
    }
}

async fn attempt(entrance: &Entrance, editor: &mut Option<Editor>, call: &Call) -> Result<()> {
    match editor {
        Some(editor) => editor.call(call).await,
        None => editor.insert(entrance.connect().await?).call(call).await,
    }
}

#[cfg(test)]
mod tests {
    use http::StatusCode;

    use super::*;

    /// Sends two waves of three writes through at most two connections.
    async fn waves(
        status: StatusCode,
        connection: &'static str,
        body: &'static str,
    ) -> Result<Period> {
        let respond = async move |_: bytes::Bytes| (status, [("connection", connection)], body);
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let entrance = Entrance::of_service(listener.local_addr()?.port());
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
        let mut proxy = Proxy::new(vec![entrance], 1, 2);
        let start = proxy.begin_period();
        (0..3).for_each(|_| proxy.send(0, 0.0, start));
        proxy.drain().await?;
        (0..3).for_each(|_| proxy.send(0, 0.0, start));
        proxy.end_period(start);
        Ok(proxy.finish().await?.remove(0))
    }

    #[tokio::test]
    async fn late_responses_and_dropped_calls_are_not_throughput() -> Result<()> {
        let period = waves(StatusCode::OK, "keep-alive", "null").await?;
        assert_eq!([period.sent, period.unsent, period.opened], [4, 2, 2]);
        assert_eq!((period.served.0.len(), period.completed), (4, 2));
        Ok(())
    }

    #[tokio::test]
    async fn only_overloaded_is_a_refusal() -> Result<()> {
        let status = StatusCode::TOO_MANY_REQUESTS;
        let period = waves(status, "keep-alive", r#"{"code":"overloaded"}"#).await?;
        assert_eq!(
            (period.refused.0.len(), period.failed.count, period.opened),
            (4, 0, 2)
        );
        assert!(!period.values().contains_key(&Metric::P50Ms));

        let period = waves(status, "close", r#"{"code":"rate-limited"}"#).await?;
        assert_eq!(
            (
                period.errors["rate-limited"],
                period.failed.count,
                period.opened
            ),
            (4, 4, 4)
        );
        Ok(())
    }
}

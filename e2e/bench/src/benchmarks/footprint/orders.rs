//! The calls of the footprint benchmark: loading orders, updating random ones and checking them.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use rand::seq::SliceRandom;
use serde_json::{Value, json};

use crate::http::{Http, Protocol};
use crate::load::Latencies;
use crate::report::{Metric, Values, number};
use crate::systems::Group;
use crate::systems::flower::{DEFAULT, Session};

/// The application.
pub const APPLICATION: &str = concat!(
    include_str!("../../../../../node/bench/src/workload.js"),
    include_str!("../../../apps/orders.js"),
);
const BATCH: usize = 500;
const TIMED_BATCHES: usize = 100;
const UPDATERS: usize = 16;
const MAX_UPDATES: usize = 50_000;
const LOOKUPS: usize = 1_000;

/// The orders in a database.
#[derive(Default)]
pub struct Orders {
    ids: Vec<Box<str>>,
    /// The orders of the last updates, with their new totals, in the order of acknowledgement.
    updated: Vec<(Box<str>, Value)>,
}

impl Orders {
    /// Adds orders until there are `size`, and returns the latencies of the last batches.
    pub async fn grow(&mut self, group: &Group, size: usize) -> Result<Values> {
        let mut session = Session::open(group).await?;
        let mut batches = Latencies::default();
        for from in (self.ids.len()..size).step_by(BATCH) {
            if from.is_multiple_of(250_000) {
                eprintln!("  loaded {} orders", number(from as f64));
            }
            let count = BATCH.min(size - from);
            let start = Instant::now();
            session
                .mutate("seed", json!({ "from": from, "count": count }))
                .await?;
            if from + TIMED_BATCHES * BATCH >= size {
                batches.record(start.elapsed());
            }
            let ids = session.query("latest", json!({ "count": count })).await?;
            self.ids.append(&mut serde_json::from_value(ids)?);
        }
        ensure!(self.ids.len() == size, "some orders are missing");
        Ok(batches.values())
    }

    /// Updates a uniform sample of the orders, each once.
    pub async fn update(&mut self, group: &Group) -> Result<Values> {
        let count = MAX_UPDATES.min(self.ids.len() / 10);
        let (sample, _) = self.ids.partial_shuffle(&mut rand::rng(), count);
        let mut shares = Vec::new();
        for share in sample.chunks(count.div_ceil(UPDATERS)) {
            shares.push((Session::open(group).await?, share));
        }
        let results = std::cell::RefCell::new(Vec::new());
        let update = async |(mut session, share): (Session, &[Box<str>])| {
            for order in share {
                let start = Instant::now();
                let total = session.mutate("addItem", json!({ "order": order })).await?;
                results
                    .borrow_mut()
                    .push((order.clone(), total, start.elapsed()));
            }
            anyhow::Ok(())
        };
        let start = Instant::now();
        futures::future::try_join_all(shares.into_iter().map(update)).await?;
        let rate = count as f64 / start.elapsed().as_secs_f64();
        let mut latencies = Latencies::default();
        self.updated.clear();
        for (order, total, latency) in results.take() {
            latencies.record(latency);
            self.updated.push((order, total));
        }
        let mut values = latencies.values();
        values.insert(Metric::CallsPerSecond, rate);
        Ok(values)
    }

    /// Makes one call per `interval`, which updates `size` random orders.
    pub async fn update_steadily(
        &mut self,
        session: &mut Session,
        calls: usize,
        size: usize,
        interval: Duration,
    ) -> Result<()> {
        let mut ticks = tokio::time::interval(interval);
        for _ in 0..calls {
            ticks.tick().await;
            let (orders, _) = self.ids.partial_shuffle(&mut rand::rng(), size);
            let totals = session
                .mutate("addItems", json!({ "orders": orders }))
                .await?;
            self.updated = vec![(orders[0].clone(), totals[0].clone())];
        }
        Ok(())
    }

    /// Checks the last update on a node.
    pub async fn check_last(&self, port: u16) -> Result<()> {
        check(port, self.updated.last()).await.map(drop)
    }

    /// Checks a sample of the updates on a node, and returns the latencies.
    pub async fn look_up(&self, port: u16) -> Result<Values> {
        let step = self.updated.len().div_ceil(LOOKUPS);
        check(port, self.updated.iter().step_by(step)).await
    }
}

/// Compares totals with linearizable reads.
async fn check(port: u16, totals: impl IntoIterator<Item = &(Box<str>, Value)>) -> Result<Values> {
    let mut http = Http::connect(port, Protocol::Http1).await?;
    let route = DEFAULT.query("totalOf", "fresh");
    let mut latencies = Latencies::default();
    for (order, expected) in totals {
        let args = json!({ "order": order }).to_string();
        let start = Instant::now();
        let total: Value = serde_json::from_slice(&http.send(&route, None, args.into()).await?)?;
        latencies.record(start.elapsed());
        ensure!(
            total == *expected,
            "order {order} has the total {total} instead of {expected}"
        );
    }
    Ok(latencies.values())
}

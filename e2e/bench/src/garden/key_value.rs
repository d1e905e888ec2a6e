//! The customers' mix as plain gets and puts, with one key for each shop.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::cluster::CUSTOMERS_PER_CONNECTION;
use super::results;
use super::servers::Meter;
use super::settings::{Consistency, QueryRouting, Settings};
use super::tally::Tally;
use super::workload::{Choices, Window};
use crate::host::{TIMEOUT, usage};
use crate::http::{Http, http2::Connection};
use crate::options::Options;
use crate::report::Values;
use crate::systems::{Client, Group, System};
use crate::workload::{Call, Operation};

struct Shared {
    settings: Settings,
    window: Window,
    leader: usize,
    tally: Mutex<Tally>,
}

/// Measures three nodes of Flower or etcd with the customers, connections and routing of one group.
pub async fn run(system: System, options: &Options, settings: Settings) -> Result<Values> {
    let mut group = Group::start(system, options).await?;
    group
        .fill((settings.groups * settings.tenants * settings.shops) as u32)
        .await?;
    usage::settle().await;
    let leader = group.leader().await?;
    let window = Window::after_warmup(&settings);
    let shared = Arc::new(Shared {
        settings,
        window,
        leader,
        tally: Mutex::default(),
    });
    let client = if system == System::Etcd {
        Client::Etcd
    } else {
        Client::Flower
    };
    let (mut customers, mut connections) = (JoinSet::new(), Vec::new());
    for index in 0..shared.settings.customers() {
        if index % CUSTOMERS_PER_CONNECTION == 0 {
            connections =
                futures::future::try_join_all(group.ports.iter().copied().map(Connection::open))
                    .await?;
        }
        let members = connections
            .iter()
            .cloned()
            .map(Http::H2c)
            .map(client)
            .collect();
        customers.spawn(customer(shared.clone(), index, members));
    }
    tokio::time::sleep_until(window.start.into()).await;
    let meter = Meter::start(&mut group)?;
    let finished = tokio::time::timeout_at((window.end + TIMEOUT).into(), customers.join_all());
    finished.await.context("the server stopped responding")?;
    let cpu_seconds = meter.finish()?.cpu_seconds;
    Ok(results::values(
        &shared.tally.lock().calls(),
        Some(cpu_seconds),
    ))
}

async fn customer(shared: Arc<Shared>, index: usize, mut members: Vec<Client>) {
    let Shared {
        settings,
        window,
        leader,
        tally,
    } = &*shared;
    let mut choices = Choices::new(settings, *window, index);
    let mut turn = index;
    while let Some(choice) = choices.next().await {
        turn += 1;
        let operation = match settings.read_consistency {
            _ if !choice.read => Operation::Write,
            Consistency::Local => Operation::CachedRead,
            Consistency::Fresh => Operation::FreshRead,
        };
        let spread = choice.read && settings.query_routing == QueryRouting::Replicas;
        let member = if spread {
            turn % members.len()
        } else {
            *leader
        };
        let call = Call::new(
            operation,
            (choice.tenant * settings.shops + choice.shop) as u32,
        );
        let result = members[member].call(&call).await;
        tally
            .lock()
            .record(*window, &choice, Instant::now(), &result, false);
    }
}

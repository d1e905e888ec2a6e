//! Runs the load clients against three real nodes on loopback, whose leader shuts down gracefully.
//! The checker must accept the history and reject tampered copies of it.

#[path = "../../tests/support.rs"]
mod support;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_load::{
    APP,
    check::{FinishedHistory, find_violation},
    history::{History, Op, Outcome, StoredReceipt},
    last,
    real::Real,
    target,
    watcher::{self, Watched},
    workload::{Clients, MONEY, Workload},
};
use rand::{SeedableRng, rngs::StdRng};
use support::{PATIENCE, group::group, quick, until};

const CLIENTS: u32 = 16;
const WATCHERS: u32 = 3;
/// Minimum number of acknowledged writes.
const WRITES: usize = 400;

fn written(ops: &[Op]) -> usize {
    let written = |op: &&Op| matches!(op.outcome, Outcome::Written { .. });
    ops.iter().filter(written).count()
}

fn clients(urls: &[String]) -> Clients {
    Clients {
        workload: Workload {
            clients: CLIENTS,
            watchers: WATCHERS,
            keys: 4,
            lists: 2,
            accounts: 4,
            think_ms: 5,
            tries: 400,
            writes: 50,
            append_until: 200,
        },
        hosts: urls.to_vec(),
        history: History::default(),
        serial: Arc::new(AtomicU64::new(0)),
        stop: Arc::new(AtomicBool::new(false)),
    }
}

fn verdict(ops: &[Op], traces: &[u64]) -> Option<String> {
    let each = MONEY;
    find_violation(&FinishedHistory { ops, traces, each })
}

fn lies_are_noticed(ops: &[Op], traces: &[u64]) {
    // A missing trace is a lost write, and a repeated trace is a duplicate write.
    assert!(verdict(ops, &traces[..traces.len() - 1]).is_some());
    let last = traces.last().copied().into_iter();
    let twice: Vec<u64> = traces.iter().copied().chain(last).collect();
    assert!(verdict(ops, &twice).is_some());
    // A read of a value that was never written.
    let mut lied = ops.to_vec();
    let read = lied.iter_mut().find_map(|op| match &mut op.outcome {
        Outcome::Read { found, .. } if found.0 > 0 => Some(found),
        _ => None,
    });
    read.expect("somebody has read a register").0 = u64::MAX / 2;
    assert!(verdict(&lied, traces).is_some());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_of_sixteen_clients_passes_and_a_tampered_one_fails() {
    let mut nodes = group(APP, quick()).await;
    let urls: Vec<String> = nodes
        .iter()
        .map(|node| format!("http://{}", node.running.client()))
        .collect();
    let target = Real::new(&urls, None, &Default::default()).unwrap();
    let clients = clients(&urls);
    clients.clone().open(&target).await;
    let running: Vec<_> = (1..=CLIENTS)
        .map(|number| {
            let rng = StdRng::seed_from_u64(u64::from(number));
            tokio::spawn(clients.clone().run(number, target.clone(), rng))
        })
        .collect();
    let watched = Watched::default();
    let watching: Vec<_> = (0..WATCHERS)
        .map(|number| {
            let rng = StdRng::seed_from_u64(1_000 + u64::from(number));
            let (clients, watched) = (clients.clone(), watched.clone());
            tokio::spawn(watcher::run(number, target.clone(), rng, clients, watched))
        })
        .collect();
    let some = WRITES / 4;
    until("some writes", async || {
        written(&clients.history.ops()) > some
    })
    .await;
    // The leader shuts down gracefully, and the group continues.
    nodes.remove(0).running.stop().await.unwrap();
    until("enough writes", async || {
        written(&clients.history.ops()) > WRITES
    })
    .await;
    until("watchers are told", async || watched.reached()[0].1 > 0).await;
    until("a watch is changed", async || watched.changed() > 0).await;
    clients.stop.store(true, Ordering::Relaxed);
    for client in running {
        client.await.unwrap();
    }
    let settled = last::settle(&target, &clients, &watched).await;
    assert_eq!(settled, Ok(()));
    watching.iter().for_each(|watcher| watcher.abort());
    assert_eq!(watched.wrong(), None);
    let traces = target::traces(&target, &urls[1..]).await;
    let ops = clients.history.ops();
    assert_eq!(verdict(&ops, &traces), None);
    let took = target.took(Duration::from_secs(1));
    for kind in [
        "put",
        "get bounded",
        "snapshot fresh",
        "GET receipts",
        "PATCH watch",
    ] {
        let answered = took
            .iter()
            .any(|took| took.kind == kind && took.answered > 0);
        assert!(answered, "{kind}: {took:?}");
    }
    let kept = |op: &Op| matches!(op.outcome, Outcome::Receipt(StoredReceipt::Written { .. }));
    assert!(ops.iter().any(kept), "a receipt was there");
    lies_are_noticed(&ops, &traces);
    for node in nodes {
        let stopped = tokio::time::timeout(PATIENCE, node.running.stop());
        stopped.await.expect("it stops").unwrap();
    }
}

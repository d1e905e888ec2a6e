//! Snapshot transfers to a receiver whose threads the test blocks.

use std::{
    sync::mpsc,
    time::{Duration, Instant},
};

use flower_runtime::env::ThreadId;

use super::{PATIENCE, Running, until};
use crate::{
    links::{CallError, transfer},
    types::WireVote,
};

/// Blocks a dedicated thread until the result is dropped.
pub(super) async fn occupy(node: &Running, thread: ThreadId) -> mpsc::Sender<()> {
    let (release, released) = mpsc::channel::<()>();
    let (begin, begun) = tokio::sync::oneshot::channel();
    let block = move || begin.send(()).is_ok() && released.recv().is_err();
    let env = node.env.clone();
    tokio::spawn(async move { env.run_on(thread, block).await });
    begun.await.unwrap();
    release
}

/// Sends a snapshot of the leader's current state.
async fn send(lead: &Running, other: &Running) -> Result<WireVote, CallError> {
    let inner = lead.consensus().local();
    let vote = WireVote {
        term: lead.consensus().report().term,
        candidate: lead.member().0,
        committed: true,
    };
    let (view, to) = (lead.consensus().view(), other.member());
    transfer::send(
        &inner.links,
        &inner.outgoing,
        to,
        &other.address,
        vote,
        view,
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refuses_a_snapshot_while_installing_one_whose_sender_disconnected() {
    let (lead, other) = (Running::fresh().await, Running::fresh().await);
    lead.bootstrap().await;
    for n in 1..=20 {
        lead.write(n).await;
    }
    let busy = occupy(&other, ThreadId::State).await;
    // The receiver adopts the sender's term when it starts to install.
    let term = lead.consensus().report().term;
    tokio::select! {
        first = send(&lead, &other) => panic!("it did not wait for the state thread: {first:?}"),
        () = until("it installs", || other.consensus().report().term == term) => {}
    }
    // The connection has closed. The receiver notices at its second keepalive, and still refuses.
    let (begun, mut explained) = (Instant::now(), false);
    while !explained || begun.elapsed() < Duration::from_secs(3) {
        assert!(begun.elapsed() < PATIENCE, "no refusal gave the reason");
        let again = tokio::time::timeout(PATIENCE, send(&lead, &other)).await;
        let why = again.expect("the second transfer ends").unwrap_err();
        // Data still in flight can reset the connection before the reason is read.
        explained |= why.to_string().contains("another snapshot");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    drop(busy);
    until("the first snapshot is installed", || {
        other.state() == lead.state()
    })
    .await;
    assert_eq!(other.consensus().report().images_received, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aborts_a_snapshot_when_the_retained_log_grows_too_large() {
    let (lead, other) = (Running::fresh().await, Running::fresh().await);
    lead.bootstrap().await;
    lead.write(1).await;
    let _busy = occupy(&other, ThreadId::Image).await;
    let writes = async {
        for n in 2..u64::MAX {
            lead.try_write(n, 256 << 10).await.unwrap();
        }
    };
    let sent = tokio::select! {
        sent = send(&lead, &other) => sent,
        () = writes => unreachable!("the write loop never ends"),
    };
    let why = sent.unwrap_err().to_string();
    assert!(why.contains("the log"), "{why}");
    until("the log is purged", || {
        lead.consensus().report().positions.purged > 0
    })
    .await;
}

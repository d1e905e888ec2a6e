//! The in-memory tail of the log.

use flower_runtime::env::ThreadId;
use futures::FutureExt;
use openraft::{EntryPayload, RaftLogReader, storage::RaftLogStorage};

use super::{leader, same_state, snapshots::occupy, three, until};
use crate::{
    storage::log::LogStore,
    types::{Contents, RaftEntry},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicated_entries_leave_memory_long_before_the_log_is_purged() {
    let nodes = three().await;
    let lead = leader(&nodes).await;
    // Entries of this size skip the journal, and eight of them are too few to be purged.
    const BYTES: usize = 70 << 10;
    for n in 1..=8 {
        lead.try_write(n, BYTES).await.unwrap();
        same_state(&nodes).await;
    }
    for node in &nodes {
        let log = || node.consensus().local().log.reader().stats();
        // The size can briefly lack the last entry, even after that is applied.
        until("the log has all entries, and the tail only some", || {
            let stats = log();
            stats.log_bytes > 8 * BYTES as u64 && stats.tail_bytes < stats.log_bytes * 3 / 4
        })
        .await;
    }
    // Reading the others must not stall Raft's own thread.
    let local = lead.consensus().local();
    let mut store = LogStore::new(local.log.clone(), local.state.clone());
    let mut reader = store.get_log_reader().await;
    let disk = occupy(lead, ThreadId::Archive).await;
    let mut read = std::pin::pin!(reader.try_get_log_entries(..));
    assert!(read.as_mut().now_or_never().is_none());
    lead.write(9).await;
    drop(disk);
    assert!(read.await.unwrap().len() > 8);
}

/// As openraft reads them when it is far behind, and at a start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_that_wait_to_be_applied_hold_no_more_memory_than_the_tail() {
    let nodes = three().await;
    let lead = leader(&nodes).await;
    let follower = nodes.iter().find(|node| !node.leads()).unwrap();
    let local = follower.consensus().local();
    same_state(&nodes).await;
    let first = follower.state().0 + 1;
    let applying = occupy(follower, ThreadId::State).await;
    let mut last = 0;
    for n in 1..=12 {
        last = lead.try_write(n, 300 << 10).await.unwrap();
    }
    let is_logged = || local.log.reader().bounds().last.map(|at| at.index) >= Some(last);
    until("the follower has logged them", is_logged).await;
    let mut store = LogStore::new(local.log.clone(), local.state.clone());
    let mut reader = store.get_log_reader().await;
    let waiting = reader.try_get_log_entries(first..).await.unwrap();
    let is_loaded = |entry: &&RaftEntry| matches!(&entry.payload, EntryPayload::Normal(it) if matches!(it.contents, Contents::Loaded(_)));
    assert!(waiting.len() >= 12 && waiting.iter().filter(is_loaded).count() <= 3);
    drop(applying);
    same_state(&nodes).await;
    assert!((1..=12).all(|n| follower.reads(n)));
}

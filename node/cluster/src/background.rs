//! A leader's background work. It is all recorded in the state, so the next leader resumes it.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use flower_api::GroupId;
use flower_engine::partition::{self, Command, Partition, catalog::List, flag::Flag};
use flower_runtime::env::Fatal;
use futures::future::join_all;
use parking_lot::Mutex;

use crate::{coordinator::Coordinator, placement::mover, protocol::Result};

const STEP_LIMIT: Duration = Duration::from_secs(30);
const RETRY: Duration = Duration::from_millis(500);
/// Partitions per maintenance step. After a slow or failed step, it starts again from one.
const MAX_BATCH: usize = 64;
const SLOW_STEP: Duration = Duration::from_millis(100);

/// Does that work whenever this node leads, until it stops.
pub async fn lead_partitions(cluster: Arc<Coordinator>) -> std::result::Result<(), Fatal> {
    let mut leadership = cluster.group.consensus.leadership();
    loop {
        let leads = leadership.borrow_and_update().is_some();
        let (batch, versions) = (AtomicUsize::new(1), Mutex::default());
        tokio::select! {
            biased;
            () = cluster.group.env.tasks.stopping() => return Ok(()),
            Ok(()) = leadership.changed() => {}
            () = repeat(&cluster, "maintain partitions", || maintain(&cluster, &batch)), if leads => {}
            () = repeat(&cluster, "update a group", || distribute(&cluster, &versions)), if leads => {}
            () = repeat(&cluster, "move a partition", || mover::run_moves(&cluster)), if leads => {}
            () = repeat(&cluster, "discard a partial copy", || mover::discard_copies(&cluster)), if leads => {}
        }
    }
}

/// Runs `step` after every change to deployments or partitions, including its own.
async fn repeat<F: Future<Output = Result<()>>>(
    cluster: &Coordinator,
    task: &str,
    step: impl Fn() -> F,
) {
    let (mut changes, mut failing) = (cluster.group.consensus.deployments(), false);
    loop {
        let index = *changes.borrow_and_update();
        if !cluster
            .group
            .consensus
            .wait_applied(index, cluster.group.now() + STEP_LIMIT)
            .await
        {
            cluster.group.env.sleep(RETRY).await;
            continue;
        }
        let result = step().await;
        if let (Err(problem), false) = (&result, failing) {
            warn!(%problem, "cannot {task}; retrying");
        }
        failing = result.is_err();
        if failing || changes.changed().await.is_err() {
            cluster.group.env.sleep(RETRY).await;
        }
    }
}

async fn maintain(cluster: &Coordinator, batch: &AtomicUsize) -> Result<()> {
    let Some(config) = cluster.config()? else {
        return Ok(());
    };
    let view = cluster.group.consensus.view();
    let any = |list: List| {
        cluster
            .group
            .stored(list.first(&*view, 1))
            .map(|found| !found.is_empty())
    };
    if any(List::Backfilling)? {
        cluster.group.builder.wake();
    }
    let size = batch.swap(1, Ordering::Relaxed);
    let command = if cluster
        .group
        .stored(partition::is_outdated(&*view, &config))?
    {
        Command::RollOut { again: false }
    } else if any(List::Outdated)? || any(List::Unpurged)? || any(List::Unswept)? {
        Command::Maintain(size)
    } else {
        return Ok(());
    };
    // These two write as much as a copy of the partition.
    let is_bulk = any(List::Unpurged)? || cluster.group.stored(Flag::Restoring.count(&*view))? > 0;
    drop(view);
    if is_bulk {
        cluster
            .group
            .consensus
            .retention()
            .wait_for_archiver()
            .await;
    }
    let started = cluster.group.now();
    cluster
        .run_here(Arc::new(command), started + STEP_LIMIT)
        .await?;
    if cluster.group.now() - started < SLOW_STEP {
        batch.store(MAX_BATCH.min(2 * size), Ordering::Relaxed);
    }
    Ok(())
}

/// Updates the other groups. `versions` holds the settings that each is known to have.
async fn distribute(cluster: &Coordinator, versions: &Mutex<BTreeMap<GroupId, u64>>) -> Result<()> {
    let (Some(config), true) = (cluster.config()?, cluster.serves(&Partition::ROOT)?) else {
        return Ok(());
    };
    let update = |group| async move {
        if versions.lock().get(&group) != Some(&config.version) {
            cluster
                .registrar()
                .configure(group, cluster.group.now() + STEP_LIMIT)
                .await?;
            versions.lock().insert(group, config.version);
        }
        Ok(())
    };
    let groups = cluster.groups.addresses()?.len() as u32;
    join_all((1..groups).map(GroupId).map(update))
        .await
        .into_iter()
        .collect()
}

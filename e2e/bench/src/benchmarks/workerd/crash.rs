//! Kills a single server under load, times its restart, and audits its notes.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;

use crate::host::TIMEOUT;
use crate::report::{Metric, Values};
use crate::systems::Client;
use crate::systems::notes::{Callers, Notes, TENANTS};
use crate::workload::{Call, Operation};

const CLIENTS: usize = 64;
/// Each tenant has a note beyond those of the load. It takes the first write after a restart, which
/// on another note could hide a loss.
pub const SPARE_NOTES: u32 = TENANTS;

/// Kills the server after `duration` of writes to `keys` notes. Returns the time from its start until
/// every tenant has taken a write, and the number of audited notes.
pub async fn measure(notes: &mut Notes, keys: u32, duration: Duration) -> Result<Values> {
    kill_under_load(notes, keys, duration).await?;
    let start = Instant::now();
    notes.group.processes[0].restart()?;
    // workerd opens an object's file at its first call, so one tenant would not be enough.
    let write_to_each_tenant = async || {
        let (_, mut clients) = notes.connect(Callers::Users, 1).await?;
        for key in keys..keys + SPARE_NOTES {
            clients[0].call(&Call::new(Operation::Write, key)).await?;
        }
        Ok(())
    };
    notes.group.wait("writes", write_to_each_tenant).await?;
    let seconds = start.elapsed().as_secs_f64();
    let audited = tokio::time::timeout(TIMEOUT, notes.audit(CLIENTS)).await??;
    Ok(Values::from([
        (Metric::Seconds, seconds),
        (Metric::Keys, audited as f64),
    ]))
}

async fn kill_under_load(notes: &Notes, keys: u32, duration: Duration) -> Result<()> {
    let (_, clients) = notes.connect(Callers::Users, CLIENTS).await?;
    let writers = clients.into_iter();
    let mut writers = JoinSet::from_iter(writers.map(|client| write_until_error(client, keys)));
    if let Ok(Some(error)) = tokio::time::timeout(duration, writers.join_next()).await {
        return Err(error?.context("a write failed before the kill"));
    }
    notes.group.processes[0].stop();
    writers.join_all().await;
    Ok(())
}

async fn write_until_error(mut client: Client, keys: u32) -> anyhow::Error {
    loop {
        let call = Call::new(Operation::Write, rand::random_range(0..keys));
        if let Err(error) = client.call(&call).await {
            return error;
        }
    }
}

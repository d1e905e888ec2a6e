//! Builds a node's [`Parts`] from its settings.

use std::{
    fs::DirBuilder,
    io,
    net::SocketAddr,
    os::unix::fs::DirBuilderExt,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use flower_group::{metrics::Metrics, users::tokens::Tokens};
use flower_raft::{ConsensusSettings, node::NodeSettings};
use flower_runtime::{
    config::ServeSettings,
    env::{Env, Fatal, tls::Tls},
    info, warn,
};
use flower_server::server::run::Parts;
use flower_store::{DirSettings, RealDisk};

use super::Prepared;

/// Polling interval for the token files.
const TOKENS_EVERY: Duration = Duration::from_secs(1);

/// Retry interval for a directory that another process has locked.
const LOCK_EVERY: Duration = Duration::from_millis(200);

/// Opens the directory, waiting up to `lock_timeout` for its lock, because the containers of a
/// restarting pod can overlap.
async fn open_disk(data: &Path, lock_timeout: Duration) -> io::Result<RealDisk> {
    // Keeps other users out of a new directory. `RealDisk::open` reports any failure.
    let _ = DirBuilder::new().recursive(true).mode(0o770).create(data);
    let start = Instant::now();
    let mut logged = false;
    loop {
        match RealDisk::open(data) {
            Err(held) if held.kind() == io::ErrorKind::WouldBlock => {
                if start.elapsed() >= lock_timeout {
                    return Err(held);
                }
                if !logged {
                    let (seconds, data) = (lock_timeout.as_secs(), data.display());
                    warn!(%data, seconds, "the data directory is locked by another process; waiting for it to exit");
                    logged = true;
                }
                tokio::time::sleep(LOCK_EVERY).await;
            }
            opened => return opened,
        }
    }
}

/// Opens the directory, waiting up to `lock_timeout` for its lock, assembles the parts and starts
/// reloading the tokens.
///
/// # Errors
/// When the directory cannot be used, or the system gives no randomness.
pub(crate) async fn parts(prepared: Prepared, lock_timeout: Duration) -> Result<Parts, Fatal> {
    let Prepared {
        config,
        plan,
        meter,
        tokens,
        ..
    } = prepared;
    let disk = open_disk(&config.data, lock_timeout).await.map_err(|e| {
        Fatal::new(format!(
            "cannot use data directory {}: {e} [setting: FLOWER_DATA]",
            config.data.display()
        ))
    })?;
    let disk = disk.with_dense(config.wants_dense);
    let mut env = Env::real(Arc::new(disk)).map_err(|e| {
        Fatal::new(format!(
            "cannot read the system's random number generator: {e}"
        ))
    })?;
    if let Some(dir) = &config.tls_dir
        && !config.dev
    {
        env.net = Arc::new(Tls::start(&env, dir.clone(), &config.advertise)?);
    }
    follow_tokens(&env, tokens.clone());
    let at = |port| SocketAddr::new(config.listen, port);
    let advertised = &*config.advertise;
    let (host, _) = advertised.rsplit_once(':').unwrap_or((advertised, ""));
    let node = NodeSettings {
        name: config.name.clone(),
        client_address: format!("{host}:{}", config.ports.client),
        directory: DirSettings {
            log_cache_bytes: plan.log_page_cache_bytes,
            // Half of what the plan gives to the log; the rest is for messages to peers.
            log_tail_bytes: plan.log_bytes / 2,
            page_cache_bytes: plan.page_cache_bytes,
            value_cache_bytes: plan.value_cache_bytes,
            group: config.group,
        },
        consensus: ConsensusSettings {
            advertise: Some(config.advertise.clone()),
            snapshot_after_log_bytes: config.snapshot_after_log_bytes,
            snapshot_bandwidth_bytes: config.snapshot_bandwidth_bytes,
            recent_bytes: plan.recent_bytes,
            ..ConsensusSettings::new(at(config.ports.peer), tokens.clone())
        },
    };
    Ok(Parts {
        env,
        node,
        serve: ServeSettings {
            query_cache_bytes: plan.query_cache_bytes,
            ..ServeSettings::from(&config)
        },
        client: at(config.ports.client),
        admin: at(config.ports.admin),
        tokens,
        metrics: Arc::new(Metrics::new()),
        meter,
        plan: Some(plan),
        revocations_dir: Some(config.data.clone()),
    })
}

/// Reloads the tokens when their files change.
fn follow_tokens(env: &Env, tokens: Arc<Tokens>) {
    let task_env = env.clone();
    env.tasks.spawn("tokens", async move {
        let mut logged = None;
        loop {
            tokio::select! {
                () = task_env.tasks.stopping() => return Ok(()),
                () = task_env.tick(TOKENS_EVERY) => {}
            }
            match tokens.reload() {
                Ok(true) => {
                    info!("tokens reloaded");
                    logged = None;
                }
                Ok(false) => logged = None,
                // Log once, since the error persists until the files are fixed.
                Err(why) if logged.as_ref() != Some(&why) => {
                    warn!(%why, "cannot reload tokens; keeping the current ones");
                    logged = Some(why);
                }
                Err(_) => {}
            }
        }
    });
}

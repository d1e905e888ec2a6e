//! Resource bounds, checked by the observer. Nodes that receive several times their memory budget
//! in writes stay within it and compact their logs, and a burst of calls never exceeds the queue
//! limits.

use std::{cell::Cell, time::Duration};

use flower_api::admin::Deploy;
use flower_api::request::Request;
use flower_api::requests;
use flower_sim::{
    APP,
    check::bounds,
    cluster::{Cluster, endpoint, preconditions},
    entropy,
    node::NodeLimits,
    stage::{HOSTS, Stage, hosts},
    whole::is_purged,
};
use serde_json::json;

/// A table of texts, added to the simulator's application.
const TEXTS: &str = r#"
table("texts", { text: t.text(8000), serial: t.int() }, { indexes: { bySerial: ["serial"] } });
export const keep = mutation({ args: { text: t.text(8000), serial: t.int() } }, (tx, row) => {
  tx.texts.insert(row);
  return null;
});
"#;

/// Bytes of one text. A batch of four must stay below the 16 KiB that [`bounds::log`] allows an entry.
const TEXT: usize = 3_500;

fn keeps_within_bounds(seed: u64) -> Result<(), String> {
    let limits = NodeLimits {
        page_cache_bytes: 1 << 20,
        ..NodeLimits::small_log()
    };
    let mut stage = Stage::with(seed, limits);
    stage.sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        let (leader, report) = cluster.leader(&hosts()).await;
        let call = Deploy {
            fence: preconditions(&report),
            source: format!("{APP}{TEXTS}"),
            managed_by: None,
        };
        let deployed = requests::Deploy
            .send(cluster.admin(), &endpoint(&leader), &call)
            .await;
        deployed.expect("an application with texts is deployed");
    });
    for writer in 0..4 {
        let serials = writer * 350 + 1..=writer * 350 + 350;
        stage.begin_calling("keep", serials, |serial| {
            let text = format!("{serial}{}", "x".repeat(TEXT));
            json!({ "text": text, "serial": serial })
        });
    }
    stage.written()?;
    if !stage.pass(Duration::from_secs(60), is_purged)? {
        return Err("logs are not purged".into());
    }
    stage.sim.same_state(&hosts());
    for host in HOSTS {
        let consensus = stage.sim.node(host).consensus.ok_or("no consensus")?;
        let (held, log) = (consensus.state_stats(), consensus.log_stats());
        let written = consensus.view().totals().stored_bytes();
        if written < 4 << 20 || held.page_cache.bytes < limits.page_cache_bytes / 2 {
            return Err(format!(
                "{host}: {written} bytes written, {} held: the load does not approach the bounds",
                held.page_cache.bytes
            ));
        }
        assert!(log.log_bytes <= bounds::log(&limits));
    }
    Ok(())
}

#[test]
fn memory_and_logs_stay_bounded_under_heavy_writes() {
    let result = entropy::with_seed(1, || keeps_within_bounds(1));
    assert_eq!(result, Ok(()));
}

/// Concurrent calls of each kind.
const CROWD: u64 = 60;
/// Maximum number of queued calls.
const QUEUE: usize = 8;

/// Returns the peak lengths of the sequencer's queue and of the workers' queue.
fn crowd(seed: u64) -> Result<[usize; 2], String> {
    let limits = NodeLimits {
        queue: QUEUE,
        ..NodeLimits::default()
    };
    let mut stage = Stage::with(seed, limits);
    for host in HOSTS {
        stage.sim.places[host].controls.set_slow(20);
    }
    for serial in 1..=CROWD {
        stage.begin_writing(serial..=serial);
    }
    let audit = stage.sim.audit.clone();
    stage.sim.spawn("readers", async move {
        let cluster = Cluster::new("readers", &audit);
        let reads = (1..=CROWD).map(|number| {
            let cluster = &cluster;
            async move {
                let key = json!({ "key": format!("nobody-{number}") });
                cluster.read(&hosts()[..1], "get", "local", &key).await
            }
        });
        futures::future::join_all(reads).await;
    });
    let most = Cell::new([0, 0]);
    stage.pass(Duration::from_secs(5), |sim| {
        for (_, live) in sim.registry.running() {
            let [queued, waiting] = most.get();
            if let Some(service) = live.service {
                let now = service.group.router.writer().queued();
                most.set([
                    queued.max(now),
                    waiting.max(service.group.workers.waiting()),
                ]);
            }
        }
        false
    })?;
    stage.written()?;
    stage.all_there(CROWD)?;
    Ok(most.get())
}

#[test]
fn a_burst_of_calls_stays_within_the_queue_limits() {
    let result = entropy::with_seed(1, || crowd(1));
    assert_eq!(
        result,
        Ok([QUEUE, QUEUE]),
        "the limits are reached but not exceeded"
    );
}

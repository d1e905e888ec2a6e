//! Calls whose pages are not in memory. They are parked and repeated, and still take effect once.

use flower_sim::{
    cluster::Cluster,
    entropy,
    node::{COLD_CACHE_BYTES, NodeLimits},
    stage::{Stage, hosts},
};
use serde_json::json;

const WRITERS: u64 = 20;
const WRITES: u64 = 20;

/// Returns the number of times that a call was parked.
fn parks(seed: u64) -> Result<usize, String> {
    let limits = NodeLimits {
        page_cache_bytes: COLD_CACHE_BYTES,
        ..NodeLimits::small_log()
    };
    let mut stage = Stage::with(seed, limits);
    stage.sim.audit.trace();
    for writer in 0..WRITERS {
        let serials = writer * WRITES + 1..=(writer + 1) * WRITES;
        let put = |serial| json!({ "key": format!("register-{}", serial % 200), "serial": serial });
        stage.begin_calling("put", serials, put);
    }
    stage.written()?;
    stage.all_there(WRITERS * WRITES)?;
    stage.sim.script(|name, audit| async move {
        let cluster = &Cluster::new(&name, &audit);
        let reads = (0..200).map(|register| async move {
            let key = json!({ "key": format!("register-{register}") });
            let found = cluster.read(&hosts(), "get", "fresh", &key).await;
            assert_eq!(found["version"], 2, "register {register}: {found}");
        });
        futures::future::join_all(reads).await;
    });
    stage.sim.same_state(&hosts());
    let trace = stage.sim.audit.take_trace();
    let waits = trace.iter().filter(|(_, line)| line.contains("worker-201"));
    Ok(waits.count())
}

#[test]
fn parked_calls_take_effect_once_and_read_the_right_rows() {
    let parks = entropy::with_seed(1, || parks(1)).unwrap();
    assert!(parks > 20, "{parks}");
}

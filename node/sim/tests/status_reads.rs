//! Reports and scrapes leave every read of the state to a dedicated thread.

use std::time::Duration;

use flower_runtime::env::ThreadId;
use flower_sim::{
    cluster::Cluster,
    entropy,
    node::NodeLimits,
    stage::{Stage, hosts},
};

/// The lookups so far in the caches through which every read of the state passes.
fn lookups(stage: &mut Stage, host: &str) -> f64 {
    let host = host.to_owned();
    stage.sim.script(|name, audit| async move {
        let (cluster, mut sum) = (Cluster::new(&name, &audit), 0.0);
        for metric in [
            "flower_page_cache_hits_total{file=\"state\"}",
            "flower_page_cache_misses_total{file=\"state\"}",
            "flower_value_cache_hits_total",
            "flower_value_cache_misses_total",
        ] {
            sum += cluster.metric(&host, metric).await.expect(metric);
        }
        sum
    })
}

#[test]
fn a_node_whose_threads_wait_for_the_disk_reports_without_reading_it() {
    entropy::with_seed(1, || {
        let limits = NodeLimits {
            checkpoint_ms: 600_000,
            ..NodeLimits::default()
        };
        let mut stage = Stage::with(1, limits);
        let host = stage.followers().remove(0);
        stage.write(&hosts(), 1..=3);
        stage.sim.same_state(&hosts());
        lookups(&mut stage, &host);
        let before = stage.report(&host);

        // These writes stay in the write buffer, where nothing has counted them.
        stage.write(&hosts(), 4..=6);
        let leader = stage.leader();
        let revision = stage.report(&leader).positions.revision;
        let consensus = stage.sim.registry.consensus(&host).unwrap();
        let is_applied = || (consensus.view().revision() == revision).then_some(());
        stage.sim.until("they are applied", |_| is_applied());
        let controls = stage.sim.places[&host].controls.clone();
        let recovery = stage.sim.elapsed() + Duration::from_secs(20);
        for thread in [ThreadId::State, ThreadId::Files] {
            controls.stall_thread_until(thread, recovery);
        }

        let first = lookups(&mut stage, &host);
        let stalled = stage.report(&host);
        assert_eq!(lookups(&mut stage, &host), first);
        assert!(stage.sim.elapsed() < recovery, "the node did not respond");
        assert_eq!(stalled.positions.revision, revision);
        assert_eq!(stalled.state_checksum, "");
        assert_eq!(stalled.deployment, before.deployment);
        assert!(stalled.formed);
        let committed = consensus.view().committed_totals().stored_bytes();
        assert_eq!(stalled.footprint.stored_bytes, committed);

        let is_over = |now| (now > recovery).then_some(());
        (stage.sim).until("the disk recovers", |sim| is_over(sim.elapsed()));
        let checksum = stage.report(&host).state_checksum;
        assert_eq!(checksum, format!("{:032x}", consensus.view().checksum()));
    });
}

//! Fast failover: it replaces a dead leader, spares a healthy one, and weakens no read class.
//! All durations are simulated.

use std::time::Duration;

use flower_sim::{
    cluster::Cluster,
    entropy,
    stage::{Stage, hosts},
};
use serde_json::json;

/// Without fast failover, no election starts within the lease.
const LEASE: Duration = Duration::from_secs(1);

fn each_seed(scenario: fn(&mut Stage) -> Result<(), String>) {
    for seed in 1..=5 {
        let result = entropy::with_seed(seed, move || {
            let mut stage = Stage::new(seed);
            stage.write(&hosts(), 1..=10);
            stage.pass(LEASE, |_| false)?;
            scenario(&mut stage)
        });
        assert_eq!(result, Ok(()), "seed {seed}");
    }
}

#[test]
fn a_killed_leader_is_replaced_before_its_lease_expires() {
    each_seed(|stage| {
        let (leader, followers, term) = (stage.leader(), stage.followers(), stage.sim.term());
        stage.sim.crash(&leader, false);
        assert!(stage.pass(LEASE, |sim| sim.leader().is_some() && sim.term() > term)?);
        stage.write(&followers, 11..=20);
        stage.sim.start(&leader);
        stage.all_there(20)
    });
}

#[test]
fn resets_and_refusals_of_a_minority_depose_nobody() {
    each_seed(|stage| {
        let (leader, term) = (stage.leader(), stage.sim.term());
        stage.begin_writing(11..=60);
        stage.sim.places[&leader].controls.reset_connections();
        stage.pass(3 * LEASE, |_| false)?;
        // One after the other: an old suspicion must not count toward a majority.
        for follower in stage.followers() {
            let controls = stage.sim.places[&follower].controls.clone();
            controls.set_refused_by(&leader, true);
            controls.reset_connections();
            stage.pass(3 * LEASE, |_| false)?;
            controls.set_refused_by(&leader, false);
        }
        assert_eq!((stage.leader(), stage.sim.term()), (leader, term));
        stage.written()?;
        stage.all_there(60)
    });
}

#[test]
fn a_live_leader_deposed_within_its_lease_serves_no_stale_read() {
    each_seed(|stage| {
        let (old, followers) = (stage.leader(), stage.followers());
        let places = &stage.sim.places;
        for follower in &followers {
            places[follower].controls.set_refused_by(&old, true);
            places[&old].controls.set_refused_by(follower, true);
        }
        for place in places.values() {
            place.controls.reset_connections();
        }
        let nodes: Vec<_> = followers
            .iter()
            .map(|host| stage.sim.node(host).consensus.unwrap())
            .collect();
        assert!(stage.pass(LEASE, |_| nodes.iter().any(|node| node.elected().is_some()))?);
        stage.sim.script(|name, audit| async move {
            let (cluster, args) = (Cluster::new(&name, &audit), json!({ "key": "k4" }));
            let put = json!({ "key": "k4", "serial": 11 });
            cluster.write(&followers, "put", "key-11", &put).await;
            let (new, revision) = cluster
                .query(&followers[0], "get", "fresh", &args)
                .await
                .unwrap();
            let session = format!("session;min={revision}");
            let read = |class| cluster.query(&old, "get", class, &args);
            let (local, fresh, session, bounded) = tokio::join!(
                read("local"),
                read("fresh"),
                read(&session),
                read("bounded;ms=1")
            );
            assert_ne!(local.unwrap().0, new, "the old leader is up, and stale");
            for result in [fresh, session, bounded] {
                assert!(
                    result
                        .unwrap_err()
                        .is_none_or(|problem| problem.status >= 500)
                );
            }
        });
        Ok(())
    });
}

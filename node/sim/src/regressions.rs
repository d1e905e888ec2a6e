//! Directed scenarios for the product bugs that campaigns have found. Each runs twice: on the
//! product as it is, and with the fix reverted, which must bring the bug back.

use std::{cell::Cell, rc::Rc, time::Duration};

use flower_api::{
    Revision,
    backup::Target,
    watch::{Step, frame},
    wire::{Outcome, Problem, code},
};
use flower_cli::client::Stream;
use flower_load::target::{AttemptResult, Target as _};
use flower_store::sabotage::{self, Fix};
use http::Method;
use rand::{SeedableRng, rngs::StdRng};
use serde_json::json;
use tokio::time::sleep;

use crate::{
    bucket::{Bucket, Service, tests::group_with_backups},
    clocks::true_ms,
    cluster::Cluster,
    entropy,
    http::Http,
    node::CLIENT,
    restore,
    simulation::{CLIENT_TOKEN, Simulation},
    stage::{Stage, hosts},
};

const SEED: u64 = 1;
const SECOND: Duration = Duration::from_secs(1);

/// A scenario's results with the fix and without it.
fn with_and_without<T: Send>(fix: Fix, scenario: impl Fn() -> T + Sync) -> [T; 2] {
    [None, Some(fix)].map(|reverted| {
        entropy::with_seed(SEED, || {
            sabotage::revert(reverted);
            scenario()
        })
    })
}

/// A follower forwards a call to a leader that commits it and dies without responding. It then
/// forwards the call to the next leader, which is out of disk space. Returns the client's error.
fn call_forwarded_twice() -> Box<Problem> {
    let mut stage = Stage::new(SEED);
    let first = stage.leader();
    let [follower, second]: [String; 2] = stage.followers().try_into().unwrap();
    stage.write(std::slice::from_ref(&follower), 1..=5);
    stage.sim.same_state(&hosts());
    let successor = stage.sim.node(&second).consensus.unwrap();
    let before = successor.view().revision();

    // The follower misses the entry as well as the response, so it cannot win the election.
    stage.sim.net().partition_oneway(&*first, &*follower);
    let controls = stage.sim.places[&follower].controls.clone();
    controls.set_refused_by(&second, true);
    let response = Rc::new(Cell::new(None));
    let (slot, audit) = (response.clone(), stage.sim.audit.clone());
    let authority = format!("{follower}:{CLIENT}");
    stage.sim.spawn("caller", async move {
        let http = Http::new("caller", &audit, CLIENT_TOKEN, true);
        // With an idempotency key, a full leader would replay the receipt.
        let args = json!({ "key": "k6", "serial": 6 }).to_string();
        let path = "/v1/p/_/m/put";
        let sent = http.send(&authority, Method::POST, path, &[], args, 60 * SECOND);
        slot.set(Some(AttemptResult::of(&sent.await.unwrap())));
    });
    stage.sim.until("the call is committed", |_| {
        (successor.view().revision() > before).then_some(())
    });
    stage.sim.crash(&first, false);
    let disk = &stage.sim.places[&second].disk;
    disk.set_capacity(disk.used() + (20 << 20));
    stage.sim.until("the next leader is full", |sim| {
        (sim.leader()? == second && !successor.without_room().is_empty()).then_some(())
    });
    controls.set_refused_by(&second, false);

    let ended = stage.sim.until("the call ends", |_| response.take());
    let AttemptResult::Problem(problem) = ended else {
        panic!("the next leader did not reject the call: {ended:?}");
    };
    assert_eq!(problem.code, code::STORAGE_FULL, "{problem}");
    stage.all_there(6).expect("the rejected call took effect");
    problem
}

#[test]
fn a_rejection_by_the_next_leader_leaves_the_outcome_unknown() {
    let [fixed, reverted] = with_and_without(Fix::OutcomeStaysUnknown, call_forwarded_twice);
    assert_eq!(fixed.outcome, Outcome::Unknown);
    assert_eq!(reverted.outcome, Outcome::NotApplied);
}

/// Writes on the host `a`, and returns the write's revision.
fn write(sim: &mut Simulation, serial: u64) -> Revision {
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        let args = json!({ "key": "k", "serial": serial });
        let ended = cluster
            .mutate("a", "put", &format!("key-{serial}"), &args)
            .await;
        match ended {
            AttemptResult::Result { revision, .. } => Revision(revision),
            other => panic!("write {serial} failed: {other:?}"),
        }
    })
}

/// Like [`write`], and then waits for a second.
fn write_and_wait(sim: &mut Simulation, serial: u64) -> Revision {
    let revision = write(sim, serial);
    sim.script(|_, _| async { sleep(SECOND).await });
    revision
}

/// The latest revision that the host `a` reports as restorable.
fn archived(sim: &mut Simulation) -> Option<Revision> {
    let report =
        sim.script(
            |name, audit| async move { Cluster::new(&name, &audit).report("a", |_| true).await },
        );
    Some(report.backup?.window?.latest_revision)
}

/// The clock is ten minutes slow for two writes, during an outage of the store. With `crash`, the
/// leader then dies. Restores to the true time between the writes, and returns whether the result
/// includes the later one. A time after the outage must restore exactly.
fn restore_into_an_outage(crash: bool) -> Result<bool, String> {
    let (mut sim, bucket) = group_with_backups(SEED, &["a"]);
    let clock = sim.places["a"].controls.clone();
    let before = write_and_wait(&mut sim, 1);
    sim.script(|_, _| async { sleep(5 * SECOND).await });
    assert!(archived(&mut sim) >= Some(before), "backups have begun");

    bucket.set_service(Service {
        failures: 100,
        ..Service::HEALTHY
    });
    let unarchived = write_and_wait(&mut sim, 2);
    clock.set_wall(-600_000);
    write_and_wait(&mut sim, 3);
    let target = Target::TimeMs(true_ms() - 500);
    let later = write_and_wait(&mut sim, 4);
    if crash {
        sim.crash("a", true);
    }
    clock.set_wall(0);
    if crash {
        sim.start("a");
        sim.until("the node leads again", Simulation::leader);
        sim.script(|_, _| async { sleep(5 * SECOND).await });
    }
    write_and_wait(&mut sim, 5);
    assert!(archived(&mut sim) < Some(unarchived), "no upload succeeded");

    bucket.set_service(Service::HEALTHY);
    sim.script(|_, _| async { sleep(5 * SECOND).await });
    let resumed = write_and_wait(&mut sim, 6);
    let late = Target::TimeMs(true_ms() - 500);
    let last = write_and_wait(&mut sim, 7);
    sim.script(|_, _| async { sleep(5 * SECOND).await });
    assert!(archived(&mut sim) >= Some(last), "backups have resumed");
    drop(sim);

    Bucket::new(bucket.copy(), StdRng::seed_from_u64(SEED), Service::HEALTHY).install();
    let restore = |target| {
        let restored = restore::restore(&mut restore::empty_node(SEED), target);
        restored.map(|restored| restored.revision)
    };
    assert!((resumed..last).contains(&restore(late).unwrap()));
    Ok(restore(target)? >= later)
}

#[test]
fn a_restore_notices_a_clock_that_was_slow_only_during_a_store_outage() {
    let scenarios: [(Fix, fn() -> _); 2] = [
        (Fix::SetbackRecorded, || restore_into_an_outage(false)),
        (Fix::SetbackLogged, || restore_into_an_outage(true)),
    ];
    for (fix, scenario) in scenarios {
        let [fixed, reverted] = with_and_without(fix, scenario);
        let refusal = fixed.unwrap_err();
        assert!(refusal.contains("a leader's clock went back"), "{refusal}");
        assert_eq!(
            reverted,
            Ok(true),
            "without {fix:?}, the restore overshoots"
        );
    }
}

/// The clock is ten minutes slow for two writes, and is corrected while the archiver waits for a
/// quorum. Restores to the true time between the writes, and returns whether the result includes
/// the later one.
fn restore_after_a_correction_during_a_quorum_check(pause: Duration) -> Result<bool, String> {
    // Two voters do not compare their clocks.
    let (mut sim, bucket) = group_with_backups(SEED, &["a", "b"]);
    let clock = sim.places["a"].controls.clone();
    let before = write_and_wait(&mut sim, 1);
    sim.script(|_, _| async { sleep(5 * SECOND).await });
    assert!(archived(&mut sim) >= Some(before), "backups have begun");

    // After some pauses, the timestamp that stands still is also the last reading of the right clock.
    sim.script(|_, _| async move { sleep(pause).await });
    write(&mut sim, 2);
    clock.set_wall(-600_000);
    write_and_wait(&mut sim, 3);
    let target = Target::TimeMs(true_ms() - 500);
    let later = write_and_wait(&mut sim, 4);
    // This write starts another round of archiving.
    write(&mut sim, 5);
    sim.net().hold("a", "b");
    sim.script(|_, _| async { sleep(SECOND / 4).await });
    clock.set_wall(0);
    sim.net().release("a", "b");
    sim.script(|_, _| async { sleep(SECOND / 4).await });
    let last = write_and_wait(&mut sim, 6);
    sim.script(|_, _| async { sleep(5 * SECOND).await });
    assert!(archived(&mut sim) >= Some(last), "backups go on");
    drop(sim);

    Bucket::new(bucket.copy(), StdRng::seed_from_u64(SEED), Service::HEALTHY).install();
    let restored = restore::restore(&mut restore::empty_node(SEED), target)?;
    Ok(restored.revision >= later)
}

#[test]
fn a_clock_that_is_corrected_during_a_quorum_check_leaves_its_period_ambiguous() {
    let overshoots = (0..10).any(|step| {
        let scenario = || restore_after_a_correction_during_a_quorum_check(SECOND * step / 13);
        let [fixed, reverted] = with_and_without(Fix::PeriodEndDated, scenario);
        let refusal = fixed.unwrap_err();
        assert!(refusal.contains("a leader's clock went back"), "{refusal}");
        reverted == Ok(true)
    });
    assert!(
        overshoots,
        "without the fix, a restore overshoots its target"
    );
}

/// The next frame of a watch, which must be an update.
async fn update(stream: &mut Stream) -> Step {
    let event = stream.next().await.expect("the watch stays open");
    assert_eq!(event.name, frame::STEP, "{}", event.data);
    serde_json::from_str(&event.data).unwrap()
}

/// Returns two consecutive updates of a watch. Between them, a write makes the node evaluate the
/// watched query again, with the same result.
fn updates_around_an_unchanged_result() -> [Step; 2] {
    let mut stage = Stage::new(SEED);
    let queries = stage.sim.node("a").service.unwrap().group.queries.clone();
    stage.sim.script(|name, audit| async move {
        let (cluster, at) = (Cluster::new(&name, &audit), ["a".to_owned()]);
        let write = async |mutation: &str, key: &str, args| {
            cluster.write(&at, mutation, key, &args).await;
            sleep(SECOND).await;
        };
        let account = json!({ "name": "x", "balance": 1, "serial": 1 });
        write("open", "key-1", account).await;
        let watch = json!({ "queries": [{ "name": "snapshot" }] }).to_string();
        let mut stream = cluster.watch("a", &[], watch.into()).await.unwrap();
        assert_eq!(stream.next().await.unwrap().name, frame::OPEN);
        let first = update(&mut stream).await;

        let evaluations = queries.evaluations();
        let nothing = json!({ "from": "x", "to": "x", "amount": 0, "serial": 2 });
        write("transfer", "key-2", nothing).await;
        assert!(queries.evaluations() > evaluations, "it is evaluated again");
        write("put", "key-3", json!({ "key": "k", "serial": 3 })).await;
        [first, update(&mut stream).await]
    })
}

#[test]
fn a_watch_update_starts_at_the_last_revision_that_its_client_received() {
    let [fixed, reverted] = with_and_without(
        Fix::UpdateStartsAtLastSent,
        updates_around_an_unchanged_result,
    );
    assert_eq!(fixed[1].from, fixed[0].to);
    assert!(reverted[1].from > reverted[0].to, "{reverted:?}");
}

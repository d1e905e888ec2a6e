//! Days of scheduled snapshots with a second store, unreliable stores and crashes.

use std::{collections::BTreeMap, time::Duration};

use flower_api::{
    ClusterId, Revision,
    backup::{BackupStatus, Store, Target},
};
use flower_backup::{
    archive::{catalog::format_time, store::Folder},
    copy::prune::{Rules, prune},
    kept,
};
use flower_runtime::config::{BackupSettings, Config, RawSettings};
use futures::{FutureExt, TryStreamExt};
use object_store::{ObjectStore, ObjectStoreExt, memory::InMemory, path::Path};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde_json::json;
use tokio::time::sleep;

use crate::{
    bucket::{Bucket, Service},
    clocks::true_ms,
    cluster::Cluster,
    entropy,
    node::NodeLimits,
    restore,
    simulation::{Shape, Simulation},
    users::DAY_MS,
};

const HOST: &str = "a";
const COPY: &str = "copy";
const RETENTION: Duration = Duration::from_secs(30);

fn second_store() -> Store {
    Store {
        url: format!("s3://backups/{COPY}"),
        ..Bucket::location()
    }
}

/// A node whose clock is some days behind, so that it can be moved past several midnights.
fn start(seed: u64, days_behind: u64) -> (Simulation, Bucket) {
    let mut sim = Simulation::new(&Shape {
        seed,
        hosts: vec![HOST.into()],
        limits: NodeLimits::default(),
        latency_ms: 1,
        disk_bytes: 1 << 30,
    });
    sim.configure(Some(BackupSettings {
        store: Bucket::location(),
        schedule: "0 2 * * *".parse().unwrap(),
        drill_schedule: Some("0 3 * * *".parse().unwrap()),
        retention_ms: RETENTION.as_millis() as u64,
        interval: Duration::from_millis(200),
    }));
    let controls = sim.places[HOST].controls.clone();
    let given = RawSettings::of([
        ("listen", "127.0.0.1".into()),
        ("backup-url", Bucket::location().url),
        ("backup-credentials-dir", "/nonexistent".into()),
        ("backup-keep-daily", "2".into()),
        ("backup-keep-monthly", "2".into()),
        ("backup-copy-url", second_store().url),
        ("backup-copy-credentials-dir", "/nonexistent".into()),
    ]);
    controls.serve().archive = Config::from_given(&given, "")
        .expect("valid settings")
        .archive;
    controls.set_wall(-((days_behind * DAY_MS) as i64));
    let bucket = Bucket::new(
        InMemory::new(),
        StdRng::seed_from_u64(seed),
        Service::HEALTHY,
    );
    bucket.install();
    sim.script(|name, audit| async move { Cluster::new(&name, &audit).form(&[HOST.into()]).await });
    (sim, bucket)
}

fn until(sim: &mut Simulation, fits: impl Fn(&BackupStatus) -> bool + 'static) -> BackupStatus {
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        let report = cluster.report(HOST, |report| report.backup.as_ref().is_some_and(&fits));
        report.await.backup.unwrap()
    })
}

fn is_copied(status: &BackupStatus) -> bool {
    let copy = status.copy.clone().unwrap_or_default();
    status.unarchived_ms == Some(0) && (copy.lag_ms, copy.pending_snapshots) == (0, Some(0))
}

/// Returns the revision of the write, once both stores have it.
fn write(sim: &mut Simulation, serial: u64) -> Revision {
    sim.script(|name, audit| async move {
        let (args, key) = (
            json!({ "key": "k", "serial": serial }),
            format!("key-{serial}"),
        );
        Cluster::new(&name, &audit)
            .write(&[HOST.into()], "put", &key, &args)
            .await
    });
    until(sim, is_copied).window.unwrap().latest_revision
}

fn pass(sim: &mut Simulation, time: Duration) {
    sim.script(|_, _| async move { sleep(time).await });
}

fn names(sim: &mut Simulation, store: Store) -> String {
    let kept = sim.script(|_, _| async move {
        kept::list(&Folder::open(&store)?, &ClusterId("simulated".into())).await
    });
    let kept = kept.unwrap();
    assert!(kept.iter().all(|one| one.damage.is_empty()), "{kept:?}");
    Vec::from_iter(kept.iter().map(|one| &one.name[5..])).join(" ")
}

/// The second store alone, at the location of the first.
fn only_the_copy(all: &InMemory) -> InMemory {
    let copy = InMemory::new();
    let work = async {
        let objects: Vec<_> = all.list(Some(&Path::from(COPY))).try_collect().await?;
        for object in objects {
            let bytes = all.get(&object.location).await?.bytes().await?;
            let path = object.location.as_ref().replacen(COPY, "simulated", 1);
            copy.put(&Path::from(path), bytes.into()).await?;
        }
        object_store::Result::<()>::Ok(())
    };
    work.now_or_never().unwrap().unwrap();
    copy
}

/// Moves the clock on by seven days, with a write on each. Returns the revision at each midnight.
fn pass_midnights(sim: &mut Simulation, rng: &mut StdRng) -> BTreeMap<u64, Revision> {
    let mut expected = BTreeMap::new();
    for days_behind in (10..17).rev() {
        let revision = write(sim, 100 - days_behind);
        let behind_ms = days_behind * DAY_MS;
        sim.places[HOST].controls.set_wall(-(behind_ms as i64));
        let midnight_ms = (true_ms() - behind_ms) / DAY_MS * DAY_MS;
        expected.insert(midnight_ms, revision);
        if rng.random() {
            pass(sim, Duration::from_millis(rng.random_range(0..2_500)));
            sim.crash(HOST, true);
            sim.start(HOST);
        }
        until(sim, move |status| {
            status.kept.as_ref().and_then(|kept| kept.newest_ms) == Some(midnight_ms)
        });
    }
    expected
}

fn week(seed: u64) {
    let rng = &mut StdRng::seed_from_u64(seed);
    // The simulation begins on 2023-11-14, so the node's clock shows October 28.
    let (mut sim, bucket) = start(seed, 17);
    bucket.set_service(Service {
        failures: 2,
        ..Service::HEALTHY
    });
    let expected = pass_midnights(&mut sim, rng);
    bucket.set_service(Service::HEALTHY);
    pass(&mut sim, RETENTION + Duration::from_secs(10));
    let status = until(&mut sim, is_copied);
    let last_ms = *expected.keys().last().unwrap();
    assert!(
        status.window.unwrap().earliest_ms > last_ms,
        "the log has expired"
    );
    assert_eq!(
        (status.gaps, status.warnings, status.error),
        (Some(0), vec![], None)
    );
    assert_eq!(
        names(&mut sim, Bucket::location()),
        "10-29 11-01 11-03 11-04"
    );
    assert_eq!(
        names(&mut sim, second_store()),
        "10-29 10-30 10-31 11-01 11-02 11-03 11-04"
    );
    let unpruned = bucket.copy();

    let rules = Rules {
        retention_ms: 5_000,
        counts: [Some(1), None, None],
        dry_run: false,
    };
    let pruned = sim.script(|_, _| async move {
        prune(&Folder::open(&second_store())?, None, rules, true_ms()).await
    });
    assert_eq!(pruned.unwrap()[0].kept_snapshots.len(), 4);
    sim.crash(HOST, false);
    sim.start(HOST);
    let latest = write(&mut sim, 200);
    assert_eq!(names(&mut sim, second_store()), "10-29 11-01 11-04");
    drop(sim);

    let mut sim = restore::empty_node(seed);
    let first_ms = *expected.keys().next().unwrap();
    let mut reached = |objects: InMemory, target| {
        Bucket::new(objects, StdRng::from_rng(rng), Service::HEALTHY).install();
        restore::restore(&mut sim, target).map(|restored| restored.revision)
    };
    for at_ms in [first_ms, last_ms] {
        for objects in [bucket.copy(), only_the_copy(&bucket.copy())] {
            assert_eq!(
                reached(objects, Target::TimeMs(at_ms)),
                Ok(expected[&at_ms])
            );
        }
    }
    let between = Target::TimeMs(first_ms + 1);
    let refusal = reached(bucket.copy(), between).unwrap_err();
    assert!(refusal.contains(&format_time(first_ms)), "{refusal}");
    assert_eq!(
        reached(only_the_copy(&unpruned), between),
        Ok(expected[&first_ms])
    );
    assert_eq!(
        reached(only_the_copy(&bucket.copy()), Target::Latest),
        Ok(latest)
    );
}

#[test]
fn midnights_are_kept_copied_pruned_and_restored_despite_failures() {
    for seed in 1..=2 {
        entropy::with_seed(seed, || week(seed));
    }
}

//! Restores copies of an archive on an empty node, through its admin API, in a simulation of its
//! own. The store still fails some requests.

use std::{sync::Arc, time::Duration};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    ClusterId, GroupId, Revision,
    admin::Bootstrap,
    backup::{ListArchives, Phase, Restore, Target, Window},
};
use flower_engine::View;
use flower_store::sabotage::reach;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{
    bucket::{Bucket, Service},
    check::{
        restores::{ArchiveCopy, Restored, Source},
        rows::Rows,
    },
    cluster::{Cluster, endpoint, peer, preconditions},
    node::NodeLimits,
    simulation::{Shape, Simulation},
    users::DAY_MS,
};

const HOST: &str = "restored";
const FLAKY: Service = Service {
    failures: 3,
    ..Service::HEALTHY
};

/// Restores each copy to its latest state, to a revision and to times, and checks the results.
pub(crate) fn check(
    copies: &[ArchiveCopy],
    source: &Source,
    mut rng: StdRng,
) -> Result<(), String> {
    let mut sim = empty_node(rng.random());
    for copy in copies {
        let store_rng = StdRng::from_rng(&mut rng);
        let bucket = Bucket::new(copy.objects.fork(), store_rng, Service::HEALTHY);
        bucket.install();
        let context = |why| format!("the archive as of {}: {why}", copy.at_ms);
        let window = window(&mut sim).map_err(context)?;
        source.check_window(copy, window).map_err(context)?;
        let Some(window) = window else { continue };
        bucket.set_service(FLAKY);
        for target in targets(copy, &window, source, &mut rng) {
            let result = restore(&mut sim, target);
            let summary = result.as_ref().map(|restored| restored.revision);
            source
                .audit
                .log(format!("restore of {window:?} to {target:?}: {summary:?}"));
            let checked = source.check(copy, &window, target, &result);
            checked.map_err(|why| context(format!("a restore to {target:?} {why}")))?;
            reach(match (result, target) {
                (Err(_), _) => "restore to a time refused",
                (_, Target::Latest) => "restored to the latest state",
                (_, Target::Revision(_)) => "restored to a revision",
                _ if source.clocks.own_error_ms(copy.at_ms) > 0 => {
                    "restored to a time despite a clock jump"
                }
                _ => "restored to a time",
            });
        }
    }
    Ok(())
}

/// A simulation of the node to restore on.
pub(crate) fn empty_node(seed: u64) -> Simulation {
    let sim = Simulation::new(&Shape {
        seed,
        hosts: vec![HOST.into()],
        limits: NodeLimits::default(),
        latency_ms: 1,
        disk_bytes: 1 << 30,
    });
    // A day later, the node does not wait for the source to extend its window.
    sim.places[HOST].controls.set_wall(DAY_MS as i64);
    sim
}

fn targets(copy: &ArchiveCopy, window: &Window, source: &Source, rng: &mut StdRng) -> Vec<Target> {
    let mut targets = vec![Target::Latest];
    let covered = window.earliest_revision..=window.latest_revision;
    let revisions: Vec<&Revision> = source.revisions.range(covered).collect();
    if !revisions.is_empty() {
        targets.push(Target::Revision(
            *revisions[rng.random_range(0..revisions.len())],
        ));
    }
    if !copy.has_clock_record {
        return targets;
    }
    // Targets are true times. A wrong clock may have dated the window elsewhere.
    let times = window.earliest_ms.max(source.began_ms)..=window.latest_ms.min(copy.at_ms);
    let times = if times.is_empty() {
        source.began_ms..=copy.at_ms
    } else {
        times
    };
    let count = if source.clocks.may_be_ambiguous(copy.at_ms) {
        3
    } else {
        1
    };
    targets.extend((0..count).map(|_| Target::TimeMs(rng.random_range(times.clone()))));
    targets.extend(copy.unambiguous_ms.map(Target::TimeMs));
    targets
}

/// The window that the archive claims.
fn window(sim: &mut Simulation) -> Result<Option<Window>, String> {
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        cluster
            .report(HOST, |report| report.identity.member.is_some())
            .await;
        let call = ListArchives {
            store: Bucket::location(),
        };
        let listed = requests::ListArchives
            .send(cluster.admin(), &endpoint(HOST), &call)
            .await;
        let mut archives = listed.map_err(|why| why.to_string())?.archives;
        Ok(archives.pop().and_then(|archive| archive.window))
    })
}

/// Restores on the node, and empties it again.
pub(crate) fn restore(sim: &mut Simulation, target: Target) -> Result<Restored, String> {
    let mut store = Bucket::location();
    store.keys_file = Some(sim.backup_keys_file());
    let restored = sim
        .script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let report = cluster
                .report(HOST, |report| report.identity.member.is_some())
                .await;
            let call = Restore {
                bootstrap: Bootstrap {
                    fence: preconditions(&report),
                    cluster: ClusterId("restored".into()),
                    group: GroupId(0),
                    member: report.identity.member.expect("the report has a member"),
                    address: peer(HOST),
                    size: 1,
                },
                store,
                source: None,
                target,
                kept_snapshot: None,
                groups: 1,
            };
            loop {
                match requests::Restore
                    .send(cluster.admin(), &endpoint(HOST), &call)
                    .await
                {
                    Ok(job) if job.phase != Phase::Running => {
                        return job.error.map_or(Ok(job.restored), Err);
                    }
                    Err(why) if !why.to_string().contains("opening") => return Err(why.to_string()),
                    _ => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            }
        })
        .and_then(|restored| {
            let restored = restored.ok_or("the job has no result")?;
            let view: Arc<dyn View> = sim.node(HOST).consensus.ok_or("the node is broken")?.view();
            Ok(Restored {
                revision: restored.revision,
                rows: Rows::of(&view)?,
                warnings: restored.warnings,
            })
        });
    sim.crash(HOST, false);
    sim.wipe(HOST);
    sim.start(HOST);
    restored
}

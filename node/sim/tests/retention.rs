//! A snapshot transfer to a slow receiver holds a read view for a long time. The cost to the leader
//! must be bounded, in disk space and in time.

use std::{cell::Cell, time::Duration};

use flower_sim::{
    entropy,
    node::{Live, NodeLimits},
    stage::{Stage, hosts},
};
use flower_store::FileName;
use serde_json::json;

const MIB: u64 = 1 << 20;
/// The disk reserve of a small volume.
const RESERVE: u64 = 64 * MIB;

/// Starts a snapshot transfer to a slow member. Returns the leader and that member.
fn slow_snapshot(stage: &mut Stage) -> Result<(String, String), String> {
    let away = stage.followers()[0].clone();
    stage.sim.crash(&away, true);
    stage.pass(Duration::from_secs(30), |_| false)?;
    let others: Vec<String> = hosts().into_iter().filter(|host| *host != away).collect();
    stage.write_large(&others, 1..=60);
    stage.sim.places[&away].controls.set_slow(100);
    stage.sim.start(&away);
    let begun = stage.pass(Duration::from_secs(20), |sim| {
        let disk = &sim.places[&away].disk;
        disk.contents(FileName::Incoming).is_some()
    })?;
    stage.sim.places[&away].controls.set_slow(6_000);
    match begun {
        true => Ok((stage.leader(), away)),
        false => Err(format!("{away} is sent no snapshot")),
    }
}

/// Four clients that overwrite rows all over the table.
fn overwrite(stage: &mut Stage) {
    for writer in 1..=4 {
        let first = writer * 1_000;
        stage.begin_calling(
            "put",
            first..=first + 200,
            |serial| json!({ "key": format!("k{}", serial * 37 % 101), "serial": serial }),
        );
    }
}

fn purged(live: &Live) -> Option<u64> {
    Some(live.consensus.as_ref()?.report().positions.purged)
}

/// The leader's volume has room for the log, but not for all the data that is overwritten while the
/// view is held.
fn outgrown(seed: u64) -> Result<(), String> {
    let mut stage = Stage::with(
        seed,
        NodeLimits {
            snapshot_after_log_bytes: 32 << 10,
            ..NodeLimits::small_log()
        },
    );
    let (leader, away) = slow_snapshot(&mut stage)?;
    let disk = stage.sim.places[&leader].disk.clone();
    disk.set_capacity(disk.used() + RESERVE + 6 * MIB);
    overwrite(&mut stage);
    stage.written()?;
    disk.set_capacity(1 << 30);
    stage.sim.places[&away].controls.set_slow(0);
    stage.catches_up(&away)?;
    stage.sim.same_state(&hosts());
    match stage.report(&away).images_received {
        0 => Err(format!("{away} came back without a snapshot")),
        _ => Ok(()),
    }
}

#[test]
fn a_view_held_for_a_snapshot_does_not_fill_the_leaders_volume() {
    let result = entropy::with_seed(1, || outgrown(1));
    assert_eq!(result, Ok(()));
}

/// The log retained during a snapshot transfer is purged incrementally.
fn parts(seed: u64) -> Result<(), String> {
    let mut stage = Stage::with(seed, NodeLimits::small_log());
    let (leader, _) = slow_snapshot(&mut stage)?;
    let live = stage.sim.node(&leader);
    let first = purged(&live).unwrap_or(0);
    let (last, most) = (Cell::new(first), Cell::new(0));
    overwrite(&mut stage);
    stage.pass(Duration::from_secs(60), |_| {
        let now = purged(&live).unwrap_or(0);
        most.set(most.get().max(now - last.replace(now)));
        false
    })?;
    let (all, most) = (last.get() - first, most.get());
    println!("{all} entries purged, {most} at once");
    match all > 200 && most * 4 < all {
        true => Ok(()),
        false => Err(format!("of {all} entries {most} were purged at once")),
    }
}

#[test]
fn the_log_retained_for_a_snapshot_is_purged_incrementally() {
    let result = entropy::with_seed(1, || parts(1));
    assert_eq!(result, Ok(()));
}

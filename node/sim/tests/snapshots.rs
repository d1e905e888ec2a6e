//! Snapshot transfers that are interrupted at any point by a crash of the receiver and then of the
//! sender. The next transfer completes, with nothing lost or partly installed.

use std::time::Duration;

use flower_sim::{
    entropy,
    node::NodeLimits,
    simulation::Simulation,
    stage::{Stage, hosts},
};
use flower_store::{FileName, sabotage};

/// Waits for a snapshot to start arriving. Returns false on timeout.
fn arrives(stage: &mut Stage, host: &str) -> Result<bool, String> {
    stage.pass(Duration::from_secs(20), |sim| {
        sim.places[host].disk.contents(FileName::Incoming).is_some()
    })
}

/// Waits for a snapshot transfer to `host`, and returns the sender.
fn sender(stage: &mut Stage, host: &str) -> Result<String, String> {
    let sender = |sim: &Simulation| {
        let (sender, receiver) = sim.snapshot_transfer()?;
        (receiver == host).then_some(sender)
    };
    stage.pass(Duration::from_secs(20), |sim| sender(sim).is_some())?;
    sender(&stage.sim).ok_or_else(|| format!("{host} is sent no snapshot"))
}

/// Keeps a member down for longer than its log is retained, while the others take writes.
fn fall_behind(stage: &mut Stage) -> Result<String, String> {
    let away = stage.followers()[0].clone();
    stage.sim.crash(&away, true);
    stage.pass(Duration::from_secs(30), |_| false)?;
    let others: Vec<String> = hosts().into_iter().filter(|host| *host != away).collect();
    stage.write_large(&others, 1..=60);
    Ok(away)
}

/// Crashes the receiver and then the sender, each at `after` into a transfer. Returns the numbers
/// of transfers that lost their receiver and their sender.
fn interrupt_transfer(seed: u64, after: Duration) -> Result<[u64; 2], String> {
    sabotage::take_reached();
    let mut stage = Stage::with(seed, NodeLimits::small_log());
    let away = fall_behind(&mut stage)?;
    stage.sim.places[&away].controls.set_slow(300);
    stage.sim.start(&away);
    sender(&mut stage, &away)?;
    stage.pass(after, |_| false)?;
    stage.sim.crash(&away, true);
    stage.sim.start(&away);
    let sender = sender(&mut stage, &away)?;
    stage.pass(after, |_| false)?;
    stage.sim.crash(&sender, true);
    stage.sim.start(&sender);
    stage.sim.places[&away].controls.set_slow(0);
    stage.catches_up(&away)?;
    stage.sim.same_state(&hosts());
    stage.all_there(60)?;
    if stage.report(&away).images_received == 0 {
        return Err(format!("{away} came back without a snapshot"));
    }
    let reached = sabotage::take_reached();
    let lost = ["image lost its receiver", "image lost its sender"];
    Ok(lost.map(|state| reached.get(state).copied().unwrap_or(0)))
}

#[test]
fn an_interrupted_snapshot_transfer_is_retried() {
    let mut cut = [0, 0];
    for (seed, after) in [0, 20, 60, 120, 250, 500].into_iter().enumerate() {
        let after = Duration::from_millis(after);
        let result =
            entropy::with_seed(seed as u64, move || interrupt_transfer(seed as u64, after));
        let result = result.unwrap_or_else(|why| panic!("seed {seed}, after {after:?}: {why}"));
        cut = [cut[0] + result[0], cut[1] + result[1]];
    }
    assert!(
        cut.iter().all(|times| *times >= 4),
        "{cut:?} snapshots lost their receiver and their sender"
    );
}

/// A member returns with a volume that has room for log entries but not for a snapshot.
fn does_not_fit(seed: u64) -> Result<(), String> {
    let mut stage = Stage::with(seed, NodeLimits::small_log());
    let away = fall_behind(&mut stage)?;
    let disk = stage.sim.places[&away].disk.clone();
    disk.set_capacity(disk.used() + (40 << 20));
    stage.sim.start(&away);
    if arrives(&mut stage, &away)? {
        return Err(format!("{away} uses its reserve for a snapshot"));
    }
    disk.set_capacity(1 << 30);
    stage.catches_up(&away)?;
    stage.sim.same_state(&hosts());
    stage.all_there(60)?;
    match stage.report(&away).images_received {
        0 => Err(format!("{away} came back without a snapshot")),
        _ => Ok(()),
    }
}

#[test]
fn a_snapshot_transfer_waits_for_enough_disk_space() {
    let result = entropy::with_seed(1, || does_not_fit(1));
    assert_eq!(result, Ok(()));
}

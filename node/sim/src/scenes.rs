//! Scenes: combinations of faults that random choice produces too rarely. Pure, like the plan that
//! uses them.

use rand::{RngExt, rngs::StdRng};

use crate::{
    fault::{Fault, FaultTarget},
    plan::pick,
};

/// Kinds of scenes.
pub const THEMES: u32 = 8;

/// A sequence of scenes of one kind.
pub fn themed(rng: &mut StdRng, theme: u32, replicas: u32, end_ms: u64) -> Vec<(u64, Fault)> {
    let (mut at, mut all) = (300, Vec::new());
    while at < end_ms {
        let short = *pick(rng, &[0, 20, 100, 300]);
        let long = *pick(rng, &[1_200, 3_000, 6_000]);
        let (scene, pause) = match theme {
            0 => brief_leader_outage(rng, short),
            1 => volume_loss_with_lag(rng, replicas, short),
            2 => deposed(rng, long),
            3 => churn(rng, replicas, short),
            4 => power(rng, short),
            5 => outage_after_election(rng, replicas, short),
            6 => behind(rng, replicas, short),
            _ => clocks(rng, replicas),
        };
        all.extend(scene.into_iter().map(|(later, fault)| (at + later, fault)));
        at += rng.random_range(pause / 2..=pause * 3 / 2);
    }
    all.sort_by_key(|(at, _)| *at);
    all
}

/// Faults with their times since the scene's start, and the approximate time until the next scene.
type Scene = (Vec<(u64, Fault)>, u64);

fn now(fault: Fault, pause: u64) -> Scene {
    (vec![(0, fault)], pause)
}

/// The leader loses power and returns before the others notice.
fn brief_leader_outage(rng: &mut StdRng, short: u64) -> Scene {
    match rng.random_range(0..4) {
        0 => now(slow(FaultTarget::Leader, 80, 3_000), 100),
        _ => now(crash(FaultTarget::Leader, true, short), 1_500),
    }
}

/// A volume is lost while another member lags, and the leader then goes down for a while.
fn volume_loss_with_lag(rng: &mut StdRng, replicas: u32, short: u64) -> Scene {
    let target = FaultTarget::Node(rng.random_range(0..replicas));
    let behind = Fault::Isolate {
        target,
        wholly: false,
        ms: 6_000,
    };
    let lost = rng.random_range(300..=2_000);
    (vec![(0, behind), (lost, wipe(short, true))], 8_000)
}

/// Deposed leaders that have not noticed it yet.
fn deposed(rng: &mut StdRng, ms: u64) -> Scene {
    let target = FaultTarget::Leader;
    match rng.random_range(0..3) {
        0 => now(Fault::Pause { target, ms }, 4_000),
        _ => {
            let wholly = false;
            now(Fault::Isolate { target, wholly, ms }, 3_000)
        }
    }
}

/// Membership changes and deployments, with replays of old admin calls.
fn churn(rng: &mut StdRng, replicas: u32, short: u64) -> Scene {
    match rng.random_range(0..6) {
        0 => {
            let replicas = if replicas == 5 { 3 } else { 5 };
            now(Fault::Scale { replicas }, 2_500)
        }
        1 => now(Fault::Scale { replicas }, 2_500),
        2 => now(wipe(short, false), 3_000),
        3 => {
            let number = rng.random_range(0..1_000);
            now(Fault::Deploy { number }, 1_000)
        }
        _ => now(Fault::StaleCall, 600),
    }
}

/// Power loss on single hosts and on all of them.
fn power(rng: &mut StdRng, short: u64) -> Scene {
    match rng.random_range(0..4) {
        0 => now(Fault::Blackout { ms: short }, 2_500),
        1 => now(slow(FaultTarget::Follower, 80, 2_000), 200),
        2 => now(crash(FaultTarget::Leader, true, short), 800),
        _ => now(crash(FaultTarget::Follower, true, short), 800),
    }
}

/// Logs are slow, and all hosts lose power as soon as a new leader is elected.
fn outage_after_election(rng: &mut StdRng, replicas: u32, short: u64) -> Scene {
    let by_ms = *pick(rng, &[80, 600, 2_000]);
    let slow = |ordinal| Fault::SlowLog {
        target: FaultTarget::Node(ordinal),
        by_ms,
        ms: 5_000,
    };
    let mut scene: Vec<_> = (0..replicas).map(|ordinal| (0, slow(ordinal))).collect();
    scene.push((40, Fault::Usurp { ms: short }));
    scene.push((50, crash(FaultTarget::Leader, true, 4_000)));
    (scene, 5_000)
}

/// A member whose log is slow loses power while its state runs ahead.
fn behind(rng: &mut StdRng, replicas: u32, short: u64) -> Scene {
    let target = FaultTarget::Node(rng.random_range(0..replicas));
    let slow = Fault::SlowLog {
        target,
        by_ms: *pick(rng, &[80, 600, 2_000]),
        ms: 3_000,
    };
    let cut = rng.random_range(100..=2_500);
    (vec![(0, slow), (cut, crash(target, true, short))], 2_500)
}

/// Clocks drift and jump while leaders are partitioned.
fn clocks(rng: &mut StdRng, replicas: u32) -> Scene {
    let target = FaultTarget::Node(rng.random_range(0..replicas));
    match rng.random_range(0..3) {
        0 => {
            let (wholly, ms) = (false, 3_000);
            let target = FaultTarget::Leader;
            now(Fault::Isolate { target, wholly, ms }, 2_500)
        }
        1 => {
            let by_ms = rng.random_range(-4_000_000..=4_000_000);
            now(Fault::Clock { target, by_ms }, 500)
        }
        _ => {
            let permille = *pick(rng, &[500, 900, 990, 1_010, 1_100, 2_000]);
            now(Fault::Drift { target, permille }, 500)
        }
    }
}

fn wipe(ms: u64, then_leader: bool) -> Fault {
    Fault::Wipe {
        target: FaultTarget::Near,
        ms,
        then_leader,
    }
}

fn crash(target: FaultTarget, power: bool, ms: u64) -> Fault {
    Fault::Crash { target, power, ms }
}

fn slow(target: FaultTarget, by_ms: u64, ms: u64) -> Fault {
    Fault::SlowDisk { target, by_ms, ms }
}

//! Simulated recovery from a permanent loss of quorum. The survivor loses power during the
//! recovery, at a different moment for each seed. It then forms the group alone, the abandoned
//! members return without participating, and the group grows again from empty volumes.

use std::time::Duration;

use flower_api::{
    admin::{AdminError, Recover, Survey, code, path},
    report::{Lifecycle, Report},
    transport::{AdminRequest, AdminTransport, Patience},
};
use flower_sim::{
    cluster::{Cluster, endpoint},
    entropy,
    node::{Exit, NodeLimits},
    world::{Shape, World},
};
use serde_json::json;

const HOSTS: [&str; 3] = ["a", "b", "c"];

fn hosts() -> Vec<String> {
    HOSTS.map(Into::into).to_vec()
}

fn world(seed: u64, hosts: Vec<String>) -> World {
    World::new(&Shape {
        seed,
        hosts,
        limits: NodeLimits {
            snapshot_after_log_bytes: 8 << 10,
            ..NodeLimits::default()
        },
        latency_ms: 5,
        disk_bytes: 1 << 30,
    })
}

fn write(world: &mut World, at: Vec<String>, serials: std::ops::RangeInclusive<u64>) {
    world.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        for serial in serials {
            let args = json!({ "key": format!("k{}", serial % 7), "serial": serial });
            let key = format!("key-{serial}");
            cluster.write(&at, "put", &key, &args).await;
        }
    });
}

fn traces(world: &mut World, at: &str) -> Vec<u64> {
    let at = vec![at.to_owned()];
    world.script(|name, audit| async move { Cluster::new(&name, &audit).traces(&at).await })
}

fn report(world: &mut World, host: &str) -> Report {
    let host = host.to_owned();
    world.script(
        |name, audit| async move { Cluster::new(&name, &audit).report(&host, |_| true).await },
    )
}

/// Polls the recovery survey until it `fits`, then accepts the reported loss and returns the node's
/// response.
fn try_to_recover(
    world: &mut World,
    host: &str,
    fits: impl Fn(&Survey) -> bool + 'static,
) -> Result<(), AdminError> {
    let at = endpoint(host);
    world.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        let survey = loop {
            let mut ask = AdminRequest::get(path::RECOVERY);
            ask.patience = Patience::Change;
            let told = cluster.admin().exchange(&at, ask).await;
            let survey = told.and_then(|answer| answer.decoded::<Survey>(&at));
            match survey {
                Ok(survey) if fits(&survey) => break survey,
                _ => tokio::time::sleep(Duration::from_millis(500)).await,
            }
        };
        let call = Recover {
            member: survey.identity.member.unwrap(),
            accept_loss_after: survey.last_log.unwrap().index,
        };
        let call = AdminRequest::with(&at, path::RECOVER, Patience::Change, &call).unwrap();
        let answer = cluster.admin().exchange(&at, call).await.unwrap();
        answer.accepted(&at).map(drop)
    })
}

/// Recovers a survivor as soon as the recovery is allowed.
fn recover(world: &mut World, host: &str) {
    try_to_recover(world, host, |survey| survey.refused.is_none()).unwrap();
}

/// Waits for the process on `host` to exit with an error.
fn ends(world: &mut World, host: &str) {
    let exit = world.until("a process exits", |world| world.registry.take_exit(host));
    assert!(matches!(exit, Exit::Fatal(_)), "{host}: {exit:?}");
    world.crash(host, false);
}

/// Like [`ends`], and then restarts the process.
fn exits_and_restarts(world: &mut World, host: &str) {
    ends(world, host);
    world.start(host);
}

/// Forms a group and cuts the power of all members but one. Returns the survivor and the others.
fn lost(world: &mut World, seed: u64) -> (&'static str, Vec<&'static str>) {
    world.script(|name, audit| async move { Cluster::new(&name, &audit).form(&hosts()).await });
    write(world, hosts(), 1..=40);
    world.same_state(&hosts());
    let survivor = HOSTS[seed as usize % 3];
    let others: Vec<&str> = HOSTS.into_iter().filter(|host| *host != survivor).collect();
    for host in &others {
        world.crash(host, true);
    }
    (survivor, others)
}

fn scenario(seed: u64) {
    let mut world = world(seed, hosts());
    let (survivor, others) = lost(&mut world, seed);
    recover(&mut world, survivor);
    exits_and_restarts(&mut world, survivor);
    // The power fails during the final check of the other members, or after the recovery. The
    // survivor resumes from there.
    for _ in 0..seed * 700 {
        world.step().unwrap();
    }
    world.crash(survivor, true);
    world.start(survivor);
    write(&mut world, vec![survivor.into()], 41..=60);
    let alone = report(&mut world, survivor);
    assert_eq!(alone.configuration.unwrap().voters.concat().len(), 1);
    assert_eq!(alone.recovery.map(|recovery| recovery.number), Some(1));

    for host in &others {
        world.start(host);
    }
    for host in &others {
        exits_and_restarts(&mut world, host);
        let given_up = report(&mut world, host);
        assert_eq!(given_up.identity.lifecycle, Lifecycle::Broken, "{host}");
    }
    write(&mut world, vec![survivor.into()], 61..=80);

    for host in &others {
        world.crash(host, true);
        world.wipe(host);
        world.start(host);
        let member = world.node(host).member.unwrap();
        let host = (*host).to_owned();
        world.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            cluster.add(&hosts(), &host, member).await;
            cluster.promote(&hosts(), member).await;
        });
    }
    write(&mut world, hosts(), 81..=100);
    world.same_state(&hosts());
    world.crash(survivor, true);
    let all: Vec<u64> = (1..=100).collect();
    assert_eq!(traces(&mut world, others[0]), all, "each exactly once");
}

#[test]
fn recovery_survives_a_power_cut_at_any_point() {
    for seed in 1..=8 {
        entropy::with_seed(seed, || scenario(seed));
    }
}

/// The other members return and take writes before the survivor restarts.
fn members_return(seed: u64) {
    let mut world = world(seed, hosts());
    let (survivor, others) = lost(&mut world, seed);
    recover(&mut world, survivor);
    ends(&mut world, survivor);
    for host in &others {
        world.start(host);
    }
    let back = others.iter().map(|host| (*host).to_owned()).collect();
    write(&mut world, back, 41..=60);
    world.start(survivor);
    write(&mut world, hosts(), 61..=80);
    world.same_state(&hosts());
    let all: Vec<u64> = (1..=80).collect();
    for host in HOSTS {
        assert_eq!(report(&mut world, host).recovery, None, "{host}");
        assert_eq!(traces(&mut world, host), all, "{host}: each exactly once");
    }
}

#[test]
fn recovery_is_cancelled_when_the_other_members_return() {
    for seed in 1..=3 {
        entropy::with_seed(seed, || members_return(seed));
    }
}

/// Disconnects `host` from `others`, or reconnects it.
fn reach(world: &World, host: &str, others: &[String], is_reached: bool) {
    for other in others {
        match is_reached {
            true => world.net().repair(host, &**other),
            false => world.net().partition(host, &**other),
        }
    }
}

/// Two of five members survive, and one lags the other. Entries that only the three lost members
/// had are lost.
fn two_survivors(seed: u64) {
    let mut all = ["a", "b", "c", "d", "e"].map(str::to_owned).to_vec();
    let mut world = world(seed, all.clone());
    let five = all.clone();
    world.script(|name, audit| async move { Cluster::new(&name, &audit).form(&five).await });
    write(&mut world, all.clone(), 1..=20);
    world.same_state(&all);
    // A surviving leader would replicate its log to the other survivor, even without a quorum.
    let leader = world.until("there is one leader", |world| world.leader());
    all.retain(|host| *host != leader);
    all.rotate_left(seed as usize % 4);
    all.push(leader);
    let (behind, further, lost) = (all[0].clone(), all[1].clone(), all[2..].to_vec());
    reach(&world, &behind, &all[1..], false);
    write(&mut world, all[1..].to_vec(), 21..=40);
    world.same_state(&all[1..]);
    reach(&world, &further, &lost, false);
    write(&mut world, lost.clone(), 41..=50);
    for host in &lost {
        world.crash(host, true);
    }
    reach(&world, &behind, &all[1..], true);
    reach(&world, &further, &lost, true);

    let is_further = |survey: &Survey| {
        let why = survey.refused.as_deref();
        assert!(
            why.is_some(),
            "the one that is behind would be recovered: {survey:?}"
        );
        why.is_some_and(|why| why.contains("is ahead"))
    };
    let refused = try_to_recover(&mut world, &behind, is_further).unwrap_err();
    assert_eq!(refused.code(), Some(code::UNSAFE), "{refused}");
    assert!(refused.to_string().contains("is ahead"), "{refused}");

    recover(&mut world, &further);
    exits_and_restarts(&mut world, &further);
    let kept: Vec<u64> = (1..=40).collect();
    assert_eq!(traces(&mut world, &further), kept, "exactly what it held");
    exits_and_restarts(&mut world, &behind);
    let given_up = report(&mut world, &behind);
    assert_eq!(given_up.identity.lifecycle, Lifecycle::Broken, "{behind}");
    write(&mut world, vec![further.clone()], 51..=60);
    let more: Vec<u64> = (1..=40).chain(51..=60).collect();
    assert_eq!(traces(&mut world, &further), more, "and the later writes");
}

#[test]
fn only_the_most_advanced_of_two_survivors_can_be_recovered() {
    for seed in 1..=4 {
        entropy::with_seed(seed, || two_survivors(seed));
    }
}

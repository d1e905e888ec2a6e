//! Simulated recovery from a permanent loss of quorum. The survivor loses power during the
//! recovery, at a different moment for each seed. It then forms the group alone, the abandoned
//! members return without participating, and the group grows again from empty volumes.

use std::time::Duration;

use flower_api::{
    admin::{AdminError, Recover, Survey, code, path},
    report::{Lifecycle, Report},
    transport::{AdminRequest, AdminTransport, TimeoutClass},
};
use flower_sim::{
    cluster::{Cluster, endpoint},
    entropy,
    node::{Exit, NodeLimits},
    simulation::{Shape, Simulation},
};
use serde_json::json;

const HOSTS: [&str; 3] = ["a", "b", "c"];

fn hosts() -> Vec<String> {
    HOSTS.map(Into::into).to_vec()
}

fn simulation(seed: u64, hosts: Vec<String>) -> Simulation {
    Simulation::new(&Shape {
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

fn write(sim: &mut Simulation, at: Vec<String>, serials: std::ops::RangeInclusive<u64>) {
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        for serial in serials {
            let args = json!({ "key": format!("k{}", serial % 7), "serial": serial });
            let key = format!("key-{serial}");
            cluster.write(&at, "put", &key, &args).await;
        }
    });
}

fn traces(sim: &mut Simulation, at: &str) -> Vec<u64> {
    let at = vec![at.to_owned()];
    sim.script(|name, audit| async move { Cluster::new(&name, &audit).traces(&at).await })
}

fn report(sim: &mut Simulation, host: &str) -> Report {
    let host = host.to_owned();
    sim.script(
        |name, audit| async move { Cluster::new(&name, &audit).report(&host, |_| true).await },
    )
}

/// Polls the recovery survey until it `fits`, then accepts the reported loss and returns the node's
/// response.
fn try_to_recover(
    sim: &mut Simulation,
    host: &str,
    fits: impl Fn(&Survey) -> bool + 'static,
) -> Result<(), AdminError> {
    let at = endpoint(host);
    sim.script(|name, audit| async move {
        let cluster = Cluster::new(&name, &audit);
        let survey = loop {
            let mut ask = AdminRequest::get(path::RECOVERY);
            ask.patience = TimeoutClass::Change;
            let response = cluster.admin().exchange(&at, ask).await;
            let survey = response.and_then(|reply| reply.decoded::<Survey>(&at));
            match survey {
                Ok(survey) if fits(&survey) => break survey,
                _ => tokio::time::sleep(Duration::from_millis(500)).await,
            }
        };
        let call = Recover {
            member: survey.identity.member.unwrap(),
            accept_loss_after: survey.last_log.unwrap().index,
        };
        let call = AdminRequest::with(&at, path::RECOVER, TimeoutClass::Change, &call).unwrap();
        let reply = cluster.admin().exchange(&at, call).await.unwrap();
        reply.accepted(&at).map(drop)
    })
}

/// Recovers a survivor as soon as the recovery is allowed.
fn recover(sim: &mut Simulation, host: &str) {
    try_to_recover(sim, host, |survey| survey.refused.is_none()).unwrap();
}

/// Waits for the process on `host` to exit with an error.
fn ends(sim: &mut Simulation, host: &str) {
    let exit = sim.until("a process exits", |sim| sim.registry.take_exit(host));
    assert!(matches!(exit, Exit::Fatal(_)), "{host}: {exit:?}");
    sim.crash(host, false);
}

/// Like [`ends`], and then restarts the process.
fn exits_and_restarts(sim: &mut Simulation, host: &str) {
    ends(sim, host);
    sim.start(host);
}

/// Forms a group and cuts the power of all members but one. Returns the survivor and the others.
fn lost(sim: &mut Simulation, seed: u64) -> (&'static str, Vec<&'static str>) {
    sim.script(|name, audit| async move { Cluster::new(&name, &audit).form(&hosts()).await });
    write(sim, hosts(), 1..=40);
    sim.same_state(&hosts());
    let survivor = HOSTS[seed as usize % 3];
    let others: Vec<&str> = HOSTS.into_iter().filter(|host| *host != survivor).collect();
    for host in &others {
        sim.crash(host, true);
    }
    (survivor, others)
}

fn scenario(seed: u64) {
    let mut sim = simulation(seed, hosts());
    let (survivor, others) = lost(&mut sim, seed);
    recover(&mut sim, survivor);
    exits_and_restarts(&mut sim, survivor);
    // The power fails during the final check of the other members, or after the recovery. The
    // survivor resumes from there.
    for _ in 0..seed * 700 {
        sim.step().unwrap();
    }
    sim.crash(survivor, true);
    sim.start(survivor);
    write(&mut sim, vec![survivor.into()], 41..=60);
    let alone = report(&mut sim, survivor);
    assert_eq!(alone.configuration.unwrap().voters.concat().len(), 1);
    assert_eq!(alone.recovery.map(|recovery| recovery.number), Some(1));

    for host in &others {
        sim.start(host);
    }
    for host in &others {
        exits_and_restarts(&mut sim, host);
        let given_up = report(&mut sim, host);
        assert_eq!(given_up.identity.lifecycle, Lifecycle::Broken, "{host}");
    }
    write(&mut sim, vec![survivor.into()], 61..=80);

    for host in &others {
        sim.crash(host, true);
        sim.wipe(host);
        sim.start(host);
        let member = sim.node(host).member.unwrap();
        let host = (*host).to_owned();
        sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            cluster.add(&hosts(), &host, member).await;
            cluster.promote(&hosts(), member).await;
        });
    }
    write(&mut sim, hosts(), 81..=100);
    sim.same_state(&hosts());
    sim.crash(survivor, true);
    let all: Vec<u64> = (1..=100).collect();
    assert_eq!(traces(&mut sim, others[0]), all, "each exactly once");
}

#[test]
fn recovery_survives_a_power_cut_at_any_point() {
    for seed in 1..=8 {
        entropy::with_seed(seed, || scenario(seed));
    }
}

/// The other members return and take writes before the survivor restarts.
fn members_return(seed: u64) {
    let mut sim = simulation(seed, hosts());
    let (survivor, others) = lost(&mut sim, seed);
    recover(&mut sim, survivor);
    ends(&mut sim, survivor);
    for host in &others {
        sim.start(host);
    }
    let back = others.iter().map(|host| (*host).to_owned()).collect();
    write(&mut sim, back, 41..=60);
    sim.start(survivor);
    write(&mut sim, hosts(), 61..=80);
    sim.same_state(&hosts());
    let all: Vec<u64> = (1..=80).collect();
    for host in HOSTS {
        assert_eq!(report(&mut sim, host).recovery, None, "{host}");
        assert_eq!(traces(&mut sim, host), all, "{host}: each exactly once");
    }
}

#[test]
fn recovery_is_cancelled_when_the_other_members_return() {
    for seed in 1..=3 {
        entropy::with_seed(seed, || members_return(seed));
    }
}

/// Disconnects `host` from `others`, or reconnects it.
fn reach(sim: &Simulation, host: &str, others: &[String], is_reached: bool) {
    for other in others {
        match is_reached {
            true => sim.net().repair(host, &**other),
            false => sim.net().partition(host, &**other),
        }
    }
}

/// Two of five members survive, and one lags the other. Entries that only the three lost members
/// had are lost.
fn two_survivors(seed: u64) {
    let mut all = ["a", "b", "c", "d", "e"].map(str::to_owned).to_vec();
    let mut sim = simulation(seed, all.clone());
    let five = all.clone();
    sim.script(|name, audit| async move { Cluster::new(&name, &audit).form(&five).await });
    write(&mut sim, all.clone(), 1..=20);
    sim.same_state(&all);
    // A surviving leader would replicate its log to the other survivor, even without a quorum.
    let leader = sim.until("there is one leader", |sim| sim.leader());
    all.retain(|host| *host != leader);
    all.rotate_left(seed as usize % 4);
    all.push(leader);
    let (behind, further, lost) = (all[0].clone(), all[1].clone(), all[2..].to_vec());
    reach(&sim, &behind, &all[1..], false);
    write(&mut sim, all[1..].to_vec(), 21..=40);
    sim.same_state(&all[1..]);
    reach(&sim, &further, &lost, false);
    write(&mut sim, lost.clone(), 41..=50);
    for host in &lost {
        sim.crash(host, true);
    }
    reach(&sim, &behind, &all[1..], true);
    reach(&sim, &further, &lost, true);

    let is_further = |survey: &Survey| {
        let why = survey.refused.as_deref();
        assert!(
            why.is_some(),
            "the one that is behind would be recovered: {survey:?}"
        );
        why.is_some_and(|why| why.contains("is ahead"))
    };
    let refused = try_to_recover(&mut sim, &behind, is_further).unwrap_err();
    assert_eq!(refused.code(), Some(code::UNSAFE), "{refused}");
    assert!(refused.to_string().contains("is ahead"), "{refused}");

    recover(&mut sim, &further);
    exits_and_restarts(&mut sim, &further);
    let kept: Vec<u64> = (1..=40).collect();
    assert_eq!(traces(&mut sim, &further), kept, "exactly what it held");
    exits_and_restarts(&mut sim, &behind);
    let given_up = report(&mut sim, &behind);
    assert_eq!(given_up.identity.lifecycle, Lifecycle::Broken, "{behind}");
    write(&mut sim, vec![further.clone()], 51..=60);
    let more: Vec<u64> = (1..=40).chain(51..=60).collect();
    assert_eq!(traces(&mut sim, &further), more, "and the later writes");
}

#[test]
fn only_the_most_advanced_of_two_survivors_can_be_recovered() {
    for seed in 1..=4 {
        entropy::with_seed(seed, || two_survivors(seed));
    }
}

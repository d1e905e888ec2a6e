//! Known bugs of replicated databases, each as a simulation that would expose it in this design.
//! The campaign's observer checks the invariants throughout.

use std::time::Duration;

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    admin::{Deploy, OfMember},
    report::Role,
};
use flower_sim::{
    bundle::bundle,
    cluster::{Cluster, endpoint, preconditions},
    entropy,
    node::NodeLimits,
    stage::{HOSTS, Stage, hosts},
};
use serde_json::json;

/// Maximum time without a leader after a fault has ended.
const BOUND: Duration = Duration::from_secs(20);

fn each_seed(scenario: impl Fn(u64) -> Result<(), String> + Copy + Send + Sync + 'static) {
    for seed in 1..=3 {
        let response = entropy::with_seed(seed, move || scenario(seed));
        assert_eq!(response, Ok(()), "seed {seed}");
    }
}

/// When a snapshot transfer outlasted the election timeout, the receiver started elections. Each
/// restarted the transfer, so it never caught up.
#[test]
fn a_snapshot_transfer_can_outlast_the_election_timeout() {
    each_seed(|seed| {
        let mut stage = Stage::with(seed, NodeLimits::small_log());
        let away = stage.followers()[0].clone();
        stage.sim.crash(&away, true);
        let others: Vec<String> = hosts().into_iter().filter(|host| *host != away).collect();
        stage.write_large(&others, 1..=60);
        let before = stage.sim.term();
        stage.sim.places[&away].controls.set_slow(2_500);
        stage.sim.start(&away);
        stage.catches_up(&away)?;
        stage.sim.places[&away].controls.set_slow(0);
        let snapshots = stage.report(&away).images_received;
        if (stage.sim.term(), snapshots) != (before, 1) {
            return Err(format!(
                "{snapshots} snapshots, terms {before:?} to {:?}",
                stage.sim.term()
            ));
        }
        Ok(())
    });
}

/// A restarted leader resumed its term with an older log than its followers had.
#[test]
fn a_restarted_leader_must_be_reelected() {
    each_seed(|seed| {
        let mut stage = Stage::new(seed);
        stage.write(&hosts(), 1..=10);
        let leader = stage.leader();
        let before = stage.sim.term();
        stage.sim.places[&leader].controls.set_slow_log(1_500);
        stage.begin_writing(11..=40);
        stage.pass(Duration::from_millis(600), |_| false)?;
        stage.sim.crash(&leader, true);
        stage.sim.places[&leader].controls.set_slow_log(0);
        stage.sim.start(&leader);
        if !stage.pass(BOUND, |sim| sim.leader().is_some() && sim.term() > before)? {
            return Err("nobody is elected in a later term".into());
        }
        stage.written()?;
        stage.all_there(40)
    });
}

/// openraft #2116: a queued apply ran after its entries had been purged.
#[test]
fn entries_queued_for_apply_are_not_purged() {
    each_seed(|seed| {
        let mut stage = Stage::with(seed, NodeLimits::small_log());
        for host in HOSTS {
            stage.sim.places[host].controls.set_slow(60);
        }
        stage.begin_writing(1..=60);
        stage.begin_writing(61..=120);
        stage.written()?;
        for host in HOSTS {
            stage.sim.places[host].controls.set_slow(0);
        }
        stage.all_there(120)?;
        let purged = stage.report("a").positions.purged;
        if purged == 0 {
            return Err("nothing was purged".into());
        }
        Ok(())
    });
}

/// openraft #1706: during a snapshot transfer, the leader purged the entries that the receiver
/// needed next.
#[test]
fn entries_after_a_snapshot_are_retained_during_its_transfer() {
    each_seed(|seed| {
        let mut stage = Stage::with(seed, NodeLimits::small_log());
        let away = stage.followers()[0].clone();
        stage.sim.crash(&away, true);
        let others: Vec<String> = hosts().into_iter().filter(|host| *host != away).collect();
        stage.write_large(&others, 1..=40);
        stage.sim.places[&away].controls.set_slow(800);
        stage.sim.start(&away);
        stage.begin_writing(1..=200);
        stage.catches_up(&away)?;
        stage.sim.places[&away].controls.set_slow(0);
        stage.catches_up(&away)?;
        let snapshots = stage.report(&away).images_received;
        if !(1..=2).contains(&snapshots) {
            return Err(format!("it took {snapshots} snapshots"));
        }
        Ok(())
    });
}

/// openraft #2080: a leader that could send but not receive kept its followers from electing
/// another.
#[test]
fn a_leader_that_cannot_receive_is_replaced() {
    each_seed(|seed| {
        let mut stage = Stage::new(seed);
        stage.write(&hosts(), 1..=5);
        let (leader, followers) = (stage.leader(), stage.followers());
        let before = stage.sim.term();
        for follower in &followers {
            stage.sim.net().partition_oneway(&**follower, &*leader);
        }
        stage.begin_writing(6..=10);
        if !stage.pass(BOUND, |sim| sim.term() > before)? {
            return Err(format!("nobody is elected in the place of {leader}"));
        }
        stage.written()?;
        for follower in &followers {
            stage.sim.net().repair_oneway(&**follower, &*leader);
        }
        stage.pass(Duration::from_secs(5), |_| false)?;
        stage.all_there(10)
    });
}

/// openraft #2088: a failed leadership transfer left the group without a leader.
#[test]
fn a_transfer_to_an_unreachable_member_leaves_a_leader() {
    each_seed(|seed| {
        let mut stage = Stage::new(seed);
        stage.write(&hosts(), 1..=5);
        let (leader, followers) = (stage.leader(), stage.followers());
        let member = stage.sim.node(&followers[0]).member.unwrap();
        stage.cut(&followers[0], &[&leader, &followers[1]]);
        let at = leader.clone();
        let refused = stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let report = cluster.report(&at, |_| true).await;
            let call = OfMember {
                fence: preconditions(&report),
                member,
            };
            requests::Transfer
                .send(cluster.admin(), &endpoint(&at), &call)
                .await
                .is_err()
        });
        stage.write(&[leader, followers[1].clone()], 6..=10);
        if !stage.pass(BOUND, |sim| sim.leader().is_some())? {
            return Err(format!("nobody leads; the transfer was refused: {refused}"));
        }
        for other in hosts() {
            stage.reach(&followers[0], &[&other]);
        }
        stage.all_there(10)
    });
}

/// openraft #1810: one unresponsive follower blocked the leader's core.
#[test]
fn a_hung_follower_does_not_block_the_group() {
    each_seed(|seed| {
        let mut stage = Stage::new(seed);
        let (leader, followers) = (stage.leader(), stage.followers());
        for other in [&leader, &followers[1]] {
            stage.sim.net().hold(&*followers[0], &**other);
        }
        let before = stage.sim.term();
        stage.write(&[leader.clone(), followers[1].clone()], 1..=40);
        if stage.sim.term() != before {
            return Err("another leader was needed".into());
        }
        for other in [&leader, &followers[1]] {
            stage.sim.net().release(&*followers[0], &**other);
        }
        stage.catches_up(&followers[0])?;
        stage.all_there(40)
    });
}

/// openraft #1808: an older configuration survived the installation of a snapshot.
#[test]
fn a_snapshot_installs_its_own_configuration() {
    each_seed(|seed| {
        let mut stage = Stage::with(seed, NodeLimits::small_log());
        let followers = stage.followers();
        let (away, changed) = (followers[0].clone(), followers[1].clone());
        stage.sim.crash(&away, true);
        // While it is down, another member's volume is replaced, which takes two configuration
        // changes.
        let old = stage.sim.node(&changed).member.unwrap();
        stage.sim.crash(&changed, true);
        stage.sim.wipe(&changed);
        stage.sim.start(&changed);
        let new = stage.sim.node(&changed).member.unwrap();
        stage.sim.start(&away);
        stage.pass(Duration::from_secs(3), |_| false)?;
        let at = changed.clone();
        stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            cluster.remove(&hosts(), old).await;
            cluster.add(&hosts(), &at, new).await;
            cluster.promote(&hosts(), new).await;
        });
        stage.sim.crash(&away, true);
        let others: Vec<String> = hosts().into_iter().filter(|host| *host != away).collect();
        stage.write_large(&others, 1..=40);
        // Long enough for its log retention to expire and for the incremental purge to finish.
        stage.pass(Duration::from_secs(30), |_| false)?;
        stage.sim.start(&away);
        stage.catches_up(&away)?;
        if stage.report(&away).images_received == 0 {
            return Err("it came back without a snapshot".into());
        }
        let leader = stage.leader();
        let of = |stage: &mut Stage, host: &str| stage.report(host).configuration;
        let (here, there) = (of(&mut stage, &away), of(&mut stage, &leader));
        if here.as_ref().map(|c| &c.members) != there.as_ref().map(|c| &c.members) {
            return Err(format!("{here:?} at {away}, {there:?} at {leader}"));
        }
        Ok(())
    });
}

/// openraft #1802 and databend #16175: entries were committed without a quorum, or with a vote that
/// was never granted.
#[test]
fn an_isolated_leader_commits_nothing() {
    each_seed(|seed| {
        let mut stage = Stage::new(seed);
        stage.write(&hosts(), 1..=5);
        let (leader, followers) = (stage.leader(), stage.followers());
        stage.cut(&leader, &[&followers[0], &followers[1]]);
        let committed = stage.report(&leader).positions.committed;
        let at = leader.clone();
        let response = stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let args = json!({ "key": "k1", "serial": 99 });
            // The others may have deployed an application that has this function.
            let nothing = json!({});
            let unknown = cluster.mutate(&at, "unheardOf", "key-98", &nothing);
            let put = async {
                tokio::time::sleep(Duration::from_millis(50)).await;
                cluster.mutate(&at, "put", "key-99", &args).await
            };
            let ended = tokio::join!(unknown, put);
            format!("{ended:?}")
        });
        stage.write(&followers, 6..=10);
        let after = stage.report(&leader).positions.committed;
        if after != committed
            || response.contains("Result")
            || response.contains("unknown-function")
        {
            return Err(format!(
                "committed {committed} to {after}; the client received {response}"
            ));
        }
        stage.reach(&leader, &[&followers[0], &followers[1]]);
        stage.pass(Duration::from_secs(5), |_| false)?;
        Ok(())
    });
}

/// Timestamps never decrease, so those from a fast clock persist. Key expiry was based on them.
#[test]
fn a_brief_forward_clock_jump_expires_no_keys() {
    each_seed(|seed| {
        let mut stage = Stage::new(seed);
        let leader = stage.leader();
        let controls = stage.sim.places[&leader].controls.clone();
        controls.set_wall(48 * 3_600_000);
        stage.write(&hosts(), 1..=5);
        controls.set_wall(0);
        let response = stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let args = json!({ "key": "k1", "serial": 6 });
            // A UUIDv7 from one minute after the start of the simulation.
            let at = (entropy::BEGINNING_S + 60) * 1_000;
            let key = format!(
                "{:08x}-{:04x}-7000-8000-000000000006",
                at >> 16,
                at & 0xffff
            );
            let ended = cluster.mutate(&leader, "put", &key, &args).await;
            format!("{ended:?}")
        });
        match response.contains("Result") {
            true => stage.all_there(6),
            false => Err(response),
        }
    });
}

/// A backfill continued after mutations were already refused for lack of space, until followers
/// accepted no entries at all, including the one that would have ended it.
#[test]
fn a_backfill_stops_while_there_is_still_space_for_mutations() {
    each_seed(|seed| {
        let mut stage = Stage::new(seed);
        stage.write(&hosts(), 1..=20);
        let leader = stage.leader();
        for (free_mib, expected) in [
            (100, "too little free space for the backfill"),
            (40, "storage-full"),
        ] {
            for host in HOSTS {
                let disk = &stage.sim.places[host].disk;
                disk.set_capacity(disk.used() + (free_mib << 20));
            }
            stage.pass(Duration::from_secs(3), |_| false)?;
            let at = leader.clone();
            let response = stage.sim.script(|name, audit| async move {
                let cluster = Cluster::new(&name, &audit);
                let call = Deploy {
                    fence: preconditions(&cluster.report(&at, |_| true).await),
                    source: bundle(3),
                    managed_by: None,
                };
                let ended = requests::Deploy
                    .send(cluster.admin(), &endpoint(&at), &call)
                    .await;
                format!("{ended:?}")
            });
            if !response.contains(expected) {
                return Err(format!("with {free_mib} MiB free: {response}"));
            }
            // The second time these are retries, which write nothing.
            stage.write(&hosts(), 21..=30);
        }
        stage.all_there(30)
    });
}

/// Followers without space for mutations also refused a new leader's first entry, which blocked all
/// fresh reads, including exports.
#[test]
fn followers_without_space_for_mutations_accept_a_new_leader() {
    each_seed(|seed| {
        let mut stage = Stage::new(seed);
        stage.write(&hosts(), 1..=20);
        for host in HOSTS {
            let disk = &stage.sim.places[host].disk;
            disk.set_capacity(disk.used() + (20 << 20));
        }
        stage.pass(Duration::from_secs(3), |_| false)?;
        let before = stage.leader();
        stage.sim.crash(&before, true);
        stage.all_there(20)?;
        for host in HOSTS {
            if host != before {
                stage.sim.crash(host, true);
            }
            stage.sim.start(host);
        }
        stage.all_there(20)?;
        let leader = stage.leader();
        let response = stage.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            let args = json!({ "key": "k1", "serial": 21 });
            let ended = cluster.mutate(&leader, "put", "key-21", &args).await;
            format!("{ended:?}")
        });
        match response.contains("storage-full") {
            true => Ok(()),
            false => Err(response),
        }
    });
}

/// openraft #1544: rapid configuration changes caused a panic.
#[test]
fn rapid_configuration_changes_succeed() {
    each_seed(|seed| {
        let mut stage = Stage::with(seed, NodeLimits::small_log());
        stage.begin_writing(1..=60);
        for _ in 0..6 {
            let follower = stage.followers()[0].clone();
            let old = stage.sim.node(&follower).member.unwrap();
            stage.sim.crash(&follower, true);
            stage.sim.wipe(&follower);
            stage.sim.start(&follower);
            let new = stage.sim.node(&follower).member.unwrap();
            stage.sim.script(|name, audit| async move {
                let cluster = Cluster::new(&name, &audit);
                let rest: Vec<String> = hosts().into_iter().filter(|h| *h != follower).collect();
                cluster.remove(&rest, old).await;
                cluster.add(&rest, &follower, new).await;
                cluster.promote(&rest, new).await;
            });
        }
        stage.pass(Duration::from_secs(10), |_| false)?;
        stage.written()?;
        stage.sim.same_state(&hosts());
        stage.all_there(60)
    });
}

/// Without pre-vote, a returning member raised the term and deposed a leader that all others
/// followed.
#[test]
fn a_returning_member_does_not_depose_the_leader() {
    each_seed(|seed| {
        let mut stage = Stage::new(seed);
        let (leader, followers) = (stage.leader(), stage.followers());
        stage.cut(&followers[0], &[&leader, &followers[1]]);
        let before = stage.sim.term();
        stage.pass(Duration::from_secs(20), |_| false)?;
        stage.reach(&followers[0], &[&leader, &followers[1]]);
        stage.pass(Duration::from_secs(10), |_| false)?;
        let role = stage.report(&leader).role;
        if stage.sim.term() != before || role != Role::Leader {
            return Err(format!(
                "terms {before:?} to {:?}, {role:?}",
                stage.sim.term()
            ));
        }
        Ok(())
    });
}

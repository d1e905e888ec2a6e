//! Absences of any length on volumes of any fullness, beside rollouts, scaling and refused
//! expansions. Once the faults stop, the group must regain all of its voters without a person.

use flower_api::limits::MIB;
use proptest::{prelude::*, sample::select};
use serde_json::{Value, json};

use super::NEXT;
use crate::support::{
    IMAGE,
    test_env::{TestEnv, address},
};

#[derive(Debug, Clone)]
enum Act {
    /// A member leaves, and the others write this many MiB.
    Leave(u32, u64),
    Return,
    /// The data takes this percentage of the smallest volume.
    Fill(u64),
    Replicas(u32),
    Image(&'static str),
    RejectPods(bool),
    RestartOperator,
    Reconciliations(usize),
}

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        6 => (0u32..5, 1u64..600).prop_map(|(ordinal, mib)| Act::Leave(ordinal, mib)),
        4 => Just(Act::Return),
        3 => (1u64..=90).prop_map(Act::Fill),
        1 => select(&[3u32, 5][..]).prop_map(Act::Replicas),
        1 => select(&[IMAGE, NEXT][..]).prop_map(Act::Image),
        1 => prop::bool::weighted(0.3).prop_map(Act::RejectPods),
        1 => Just(Act::RestartOperator),
        8 => (1usize..6).prop_map(Act::Reconciliations),
    ]
}

fn spec() -> impl Strategy<Value = Value> {
    let class = select(&["elastic", "elastic", "rigid"][..]);
    let max = prop::option::of(select(&["1200Mi", "100Gi"][..]));
    (select(&[3, 5][..]), class, max).prop_map(|(replicas, class, max)| {
        let auto_grow = max.map(|max| json!({ "maxSize": max }));
        json!({ "replicas": replicas, "storage": { "storageClassName": class, "autoGrow": auto_grow } })
    })
}

/// By how many the running voters that need no snapshot exceed a bare majority.
fn spare_voters(env: &TestEnv) -> Option<usize> {
    let (mut working, voters) = env.working_voters();
    let purged = env.nodes.0.lock().purged;
    working.retain(|ordinal| env.node(*ordinal, |node| node.log >= purged));
    working.len().checked_sub(voters / 2 + 1)
}

async fn reconcile(env: &mut TestEnv) {
    let had_quorum = spare_voters(env).is_some();
    env.reconcile().await;
    assert!(
        !had_quorum || spare_voters(env).is_some(),
        "{:#?}",
        env.status()
    );
    env.turn();
}

async fn perform(env: &mut TestEnv, act: &Act) {
    match *act {
        Act::Leave(ordinal, mib) => {
            if spare_voters(env) > Some(0)
                && let Some(node) = env.nodes.0.lock().nodes.get_mut(&address(ordinal))
            {
                node.up = false;
            }
            env.turn();
            env.nodes.0.lock().write_and_purge(mib);
        }
        Act::Return => {
            env.nodes
                .0
                .lock()
                .nodes
                .values_mut()
                .for_each(|node| node.up = true);
            env.turn();
        }
        Act::Fill(percent) => {
            let mut group = env.nodes.0.lock();
            let smallest = group.nodes.values().map(|node| node.volume_bytes).min();
            group.data_bytes = smallest.map(|bytes| bytes / 100 * percent);
        }
        Act::Replicas(count) => env.edit(|spec| spec["replicas"] = json!(count)),
        Act::Image(image) => env.edit(|spec| spec["image"] = json!(image)),
        Act::RejectPods(is_on) => env.reject_pods(is_on),
        Act::RestartOperator => env.restart_operator(),
        Act::Reconciliations(count) => {
            for _ in 0..count {
                reconcile(env).await;
            }
        }
    }
}

async fn converges(spec: Value, data_bytes: u64, has_quota: bool, acts: &[Act]) {
    let mut env = TestEnv::holding(data_bytes / MIB, spec).await;
    env.api.0.lock().storage_quota_exceeded = has_quota;
    for act in acts.iter().chain(&[Act::Return, Act::RejectPods(false)]) {
        perform(&mut env, act).await;
    }
    let replicas = env.object().spec.replicas.unsigned_abs() as usize;
    for _ in 0..300 {
        reconcile(&mut env).await;
        if env.is("Ready") {
            assert_eq!(spare_voters(&env), Some(replicas / 2));
            return;
        }
    }
    panic!("no convergence: {:#?}", env.status());
}

// `PROPTEST_CASES` makes the run longer.
proptest! {
    #![proptest_config(ProptestConfig {
        cases: std::env::var("PROPTEST_CASES").map_or(4, |cases| cases.parse().unwrap()),
        max_shrink_iters: 40,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_voter_returns_without_a_person(
        spec in spec(),
        data_bytes in MIB..920 * MIB,
        has_quota in prop::bool::weighted(0.2),
        acts in prop::collection::vec(act(), 5..30),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .expect("a runtime");
        runtime.block_on(Box::pin(converges(spec, data_bytes, has_quota, &acts)));
    }
}

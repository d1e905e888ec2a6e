//! Property test of membership changes under any order of edits, lost volumes, node outages and
//! operator crashes between a call and its response. No step may lose the quorum (the fake group
//! panics if one does) or delete the last lasting copy of the data, and the cluster must converge on
//! the spec and stay there.

use flower_operator::controller::reconciliation::End;
use proptest::{prelude::*, sample::select};
use serde_json::{Value, json};

use super::support::test_env::{TestEnv, address, claim, pod};

#[derive(Debug, Clone)]
enum Act {
    /// The number of replicas changes.
    Scale(u32),
    /// A volume and its pod are lost.
    LoseVolume(u32),
    /// A claim is deleted, and lasts as long as its pod.
    DeleteClaim(u32),
    /// A node's data becomes unreadable.
    Break(u32),
    /// A node's process stops for a while.
    Stop(u32),
    /// A stopped node starts again.
    Start(u32),
    /// The next admin call succeeds, but the operator crashes before the response.
    CrashAfterCall,
    /// The operator's process is replaced.
    Restart,
    /// The template changes.
    Template(u32),
    /// The StatefulSet is scaled manually.
    ScaleByHand(u32),
    /// The memory limit changes, in GiB.
    Memory(u32),
    /// The volumes' size in GiB and their class change.
    Storage(u32, &'static str),
    /// A pod is annotated with a request.
    Request(u32, &'static str),
    /// A state file grows, with or without room to compact it.
    Bloat(u32, bool),
    /// Clients write.
    Write(u64),
    /// Reconciliations alternate with steps of the fake cluster.
    Reconciliations(usize),
    /// One reconciliation, without advancing the fake cluster.
    Pass,
}

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        2 => prop_oneof![Just(1u32), Just(3), Just(5)].prop_map(Act::Scale),
        1 => (0u32..5).prop_map(Act::LoseVolume),
        1 => (0u32..5).prop_map(Act::DeleteClaim),
        1 => (0u32..5).prop_map(Act::Break),
        1 => (0u32..5).prop_map(Act::Stop),
        2 => (0u32..5).prop_map(Act::Start),
        3 => Just(Act::CrashAfterCall),
        2 => Just(Act::Restart),
        1 => (1u32..4).prop_map(Act::Template),
        1 => (0u32..6).prop_map(Act::ScaleByHand),
        2 => (1u64..10_000).prop_map(Act::Write),
        6 => (1usize..6).prop_map(Act::Reconciliations),
        3 => Just(Act::Pass),
        1 => (1u32..4).prop_map(Act::Memory),
        2 => (1u32..4, select(&["elastic", "rigid"][..])).prop_map(|(size, class)| Act::Storage(size, class)),
        1 => (0u32..5, select(&["compact", "catch-up"][..])).prop_map(|(at, what)| Act::Request(at, what)),
        1 => (0u32..5, any::<bool>()).prop_map(|(at, has_space)| Act::Bloat(at, has_space)),
    ]
}

/// Whether a majority of the voters stays intact without this member's data. The test must not
/// cause an unrecoverable loss.
fn may_lose(env: &TestEnv, ordinal: u32) -> bool {
    let group = env.nodes.0.lock();
    let Some(configuration) = group.configuration() else {
        return false;
    };
    let voters = configuration.voters.concat();
    let victim = group.nodes.get(&address(ordinal)).map(|node| node.member);
    let good = voters
        .iter()
        .filter(|id| {
            Some(**id) != victim
                && (0..7).any(|at| {
                    // A deleted pod may take its volume with it in the next step, and a deleted
                    // claim goes with its pod.
                    let lasts = |claim: Value| claim["metadata"]["deletionTimestamp"].is_null();
                    let node = env.api.get(&pod(at)).and(group.nodes.get(&address(at)));
                    node.is_some_and(|node| node.member == **id && node.up && !node.broken)
                        && env.api.get(&claim(at)).is_some_and(lasts)
                })
        })
        .count();
    good > voters.len() / 2
}

/// The uids of the claims that are not being deleted.
fn lasting_claims(env: &TestEnv) -> Vec<(u32, String)> {
    let lasting = (0..7).filter_map(|at| {
        let metadata = env.api.get(&claim(at))?["metadata"].take();
        let uid = metadata["uid"].as_str()?.to_owned();
        metadata["deletionTimestamp"].is_null().then_some((at, uid))
    });
    lasting.collect()
}

/// Reconciles once. No claim may be deleted unless a lasting one has the data.
async fn reconcile(env: &TestEnv) -> End {
    let before = lasting_claims(env);
    let end = env.reconcile().await;
    let after = lasting_claims(env);
    if before.iter().any(|one| !after.contains(one)) {
        let group = env.nodes.0.lock();
        let voters = group.configuration().expect("a group").voters.concat();
        let has_data = |(at, _): &(u32, String)| {
            let node = group.nodes.get(&address(*at));
            node.is_some_and(|node| voters.contains(&node.member) && !node.broken)
        };
        assert!(after.iter().any(has_data), "{before:?} became {after:?}");
    }
    end
}

async fn settle(env: &mut TestEnv) {
    for _ in 0..200 {
        env.turn();
        if reconcile(env).await == End::Settled {
            return;
        }
    }
    panic!("not settled: {:#?}", env.status());
}

async fn perform(env: &mut TestEnv, act: &Act) {
    match act {
        Act::Scale(replicas) => env.edit(|spec| spec["replicas"] = json!(replicas)),
        Act::LoseVolume(ordinal) if may_lose(env, *ordinal) => env.lose_volume(*ordinal),
        Act::DeleteClaim(ordinal)
            if may_lose(env, *ordinal) && env.api.contains(&claim(*ordinal)) =>
        {
            env.change(&claim(*ordinal), |claim| {
                claim["metadata"]["deletionTimestamp"] = json!("2026-01-02T03:04:07Z");
            });
        }
        Act::Break(ordinal) if may_lose(env, *ordinal) => {
            if let Some(node) = env.nodes.0.lock().nodes.get_mut(&address(*ordinal)) {
                node.broken = node.cluster.is_some();
            }
        }
        Act::Stop(ordinal) | Act::Start(ordinal) => {
            if let Some(node) = env.nodes.0.lock().nodes.get_mut(&address(*ordinal)) {
                node.up = matches!(act, Act::Start(_));
            }
        }
        Act::CrashAfterCall => {
            env.nodes.0.lock().lose_next_response = true;
            reconcile(env).await;
            env.restart_operator();
        }
        Act::Memory(gib) => {
            env.edit(|spec| spec["resources"]["limits"]["memory"] = json!(format!("{gib}Gi")))
        }
        Act::Storage(gib, class) => env.edit(|spec| {
            spec["storage"] = json!({ "size": format!("{gib}Gi"), "storageClassName": class });
        }),
        Act::Request(ordinal, request) => env.request(*ordinal, request),
        Act::Bloat(ordinal, has_space) => {
            if let Some(node) = env.nodes.0.lock().nodes.get_mut(&address(*ordinal)) {
                node.footprint.state_file_bytes = 4 << 30;
                node.capacity.compaction_needs_bytes = if *has_space { 0 } else { 1 << 30 };
            }
        }
        Act::Restart => env.restart_operator(),
        Act::Template(number) => {
            env.edit(|spec| spec["image"] = json!(format!("registry.example/flower:{number}")));
        }
        Act::ScaleByHand(replicas) => {
            if let Some(mut set) = env.api.get(super::support::test_env::SET) {
                set["spec"]["replicas"] = json!(replicas);
                env.api.put(super::support::test_env::SET, set);
            }
        }
        Act::Write(entries) => {
            let mut group = env.nodes.0.lock();
            group.write(*entries);
            group.purged = group.committed.saturating_sub(2_000);
        }
        Act::Reconciliations(count) => {
            for _ in 0..*count {
                reconcile(env).await;
                env.turn();
            }
        }
        Act::Pass => {
            reconcile(env).await;
        }
        Act::LoseVolume(_) | Act::DeleteClaim(_) | Act::Break(_) => {}
    }
}

async fn converges(first: u32, acts: &[Act]) {
    let mut env = TestEnv::sizable(json!({ "replicas": first })).await;
    for act in acts {
        perform(&mut env, act).await;
    }
    // A single member is never replaced.
    let replaces = acts
        .iter()
        .any(|act| matches!(act, Act::Storage(..) | Act::Bloat(_, false)));
    if replaces && env.object().spec.replicas == 1 {
        perform(&mut env, &Act::Scale(3)).await;
    }
    // Once the faults end, the cluster must converge on the spec.
    for node in env.nodes.0.lock().nodes.values_mut() {
        node.up = true;
    }
    env.nodes.0.lock().lose_next_response = false;
    settle(&mut env).await;
    settle(&mut env).await;
    let wanted = u32::try_from(env.object().spec.replicas).expect("few");
    assert_eq!(env.voters(), (0..wanted).collect::<Vec<_>>());
    let class = env
        .object()
        .spec
        .storage
        .storage_class_name
        .unwrap_or_default();
    assert!(
        env.volumes().iter().all(|volume| volume.ends_with(&class)),
        "{:?}",
        env.volumes()
    );
    assert!(env.is("Ready"), "{:#?}", env.status());
}

/// The last two reconciliations remove the second voter and restart the first, without a step of
/// the fake cluster in between.
#[tokio::test(start_paused = true)]
async fn a_removal_survives_an_immediate_restart_of_the_last_voter() {
    use Act::{LoseVolume, Pass, Reconciliations, Scale, Template};
    let acts = [
        Scale(5),
        Reconciliations(3),
        Reconciliations(2),
        Template(1),
        Reconciliations(1),
        Reconciliations(4),
        Pass,
        Scale(1),
        Reconciliations(2),
        Reconciliations(2),
        Pass,
        Pass,
        LoseVolume(1),
    ];
    converges(1, &acts).await;
}

#[tokio::test(start_paused = true)]
async fn any_two_edits_and_deletions_keep_a_lasting_copy() {
    use Act::{DeleteClaim, LoseVolume, Reconciliations, Scale, Storage, Template};
    let acts = [
        Scale(1),
        Scale(5),
        Template(1),
        Storage(2, "rigid"),
        DeleteClaim(0),
        DeleteClaim(2),
        LoseVolume(0),
    ];
    for (index, first) in acts.iter().enumerate() {
        for (_, second) in acts.iter().enumerate().filter(|(other, _)| *other != index) {
            converges(
                3,
                &[first.clone(), Reconciliations(index % 3), second.clone()],
            )
            .await;
        }
    }
}

// `PROPTEST_CASES` makes the run longer.
proptest! {
    #![proptest_config(ProptestConfig { cases: 16, max_shrink_iters: 200, ..ProptestConfig::default() })]

    #[test]
    fn no_step_loses_the_quorum_and_the_spec_is_reached(
        first in prop_oneof![Just(1u32), Just(3), Just(5)],
        acts in prop::collection::vec(act(), 1..40),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .expect("a runtime");
        runtime.block_on(converges(first, &acts));
    }
}

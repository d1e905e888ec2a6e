//! The whole planner under any order of edits, reverts, bad images and bundles, lost pods,
//! damaged members, rejected pods, hibernation and operator restarts. Each reconciliation must keep
//! every quorum, honor the policies and delete nothing that cannot be replaced, and the cluster must
//! reach its spec once that is sound.

mod absences;
mod promotion;

use std::sync::Arc;

use flower_operator::crd::rollout::RolloutPhase;
use proptest::{prelude::*, sample::select};
use serde_json::{Value, json};

use super::support::{
    IMAGE,
    tenants::{Fleet, wait},
    test_env::{CRASHES, HANGS, TestEnv},
};

const NEXT: &str = "registry.example/flower:next";

#[derive(Debug, Clone)]
enum Act {
    Image(&'static str),
    Bundle(&'static str),
    Groups(u32),
    Replicas(u32),
    Memory(u32),
    Hibernate(bool),
    ChecksImages(bool),
    RequiresApproval(bool),
    Approve,
    /// Returns to the spec before the last edit.
    Revert,
    LosePod(usize, u32),
    Damage(u32),
    RejectPods(bool),
    RestartOperator,
    Reconciliations(usize),
}

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        5 => select(&[IMAGE, NEXT, CRASHES, HANGS][..]).prop_map(Act::Image),
        2 => select(&["first", "second", "broken"][..]).prop_map(Act::Bundle),
        2 => (1u32..3).prop_map(Act::Groups),
        1 => select(&[3u32, 5][..]).prop_map(Act::Replicas),
        1 => (1u32..3).prop_map(Act::Memory),
        2 => prop::bool::weighted(0.4).prop_map(Act::Hibernate),
        1 => prop::bool::weighted(0.7).prop_map(Act::ChecksImages),
        3 => prop::bool::weighted(0.7).prop_map(Act::RequiresApproval),
        2 => (0u32..3).prop_map(Act::Damage),
        2 => any::<bool>().prop_map(Act::RejectPods),
        1 => Just(Act::Approve),
        2 => Just(Act::Revert),
        4 => (0usize..2, 0u32..3).prop_map(|(group, ordinal)| Act::LosePod(group, ordinal)),
        2 => Just(Act::RestartOperator),
        14 => (1usize..5).prop_map(Act::Reconciliations),
    ]
}

struct Run {
    fleet: Fleet,
    history: Vec<Value>,
}

impl Run {
    async fn start() -> Self {
        let spec = json!({
            "image": IMAGE,
            "app": { "bundle": { "configMapKeyRef": { "name": "app", "key": "app.js" } } },
            "volumeClaims": { "whenDeleted": "Delete" },
            "rollout": {
                "image": { "timeoutSeconds": 60 },
                "app": { "partitions": ["beta"], "durationSeconds": 120 },
            },
        });
        let fleet = Fleet::operated(2, spec).await;
        fleet.create("beta", 0, 1);
        fleet.create("other", 1, 1);
        fleet.env.edit(|spec| spec["replicas"] = json!(3));
        let history = Vec::new();
        let mut run = Self { fleet, history };
        run.converge().await;
        run
    }

    fn groups(&self) -> [&TestEnv; 2] {
        [&self.fleet.env, &self.fleet.env.others[0]]
    }

    fn set(&mut self, field: &str, value: Value) {
        self.fleet.env.edit(|spec| {
            self.history.push(spec.clone());
            spec[field] = value;
        });
    }

    async fn perform(&mut self, act: &Act) {
        match *act {
            Act::Image(image) => self.set("image", json!(image)),
            Act::Bundle(source) => self.fleet.env.bundle(source),
            Act::Groups(count) => self.set("groups", json!(count)),
            Act::Replicas(count) => self.set("replicas", json!(count)),
            Act::Memory(gib) => {
                self.set(
                    "resources",
                    json!({ "limits": { "memory": format!("{gib}Gi") } }),
                );
            }
            Act::Hibernate(is_on) => self.set("hibernated", json!(is_on)),
            Act::ChecksImages(is_on) => {
                let mut rollout = json!(self.fleet.env.object().spec.rollout);
                rollout["image"] = json!(is_on.then(|| json!({ "timeoutSeconds": 60 })));
                self.set("rollout", rollout);
            }
            Act::RequiresApproval(is_on) => {
                self.set(
                    "maintenance",
                    json!(is_on.then(|| json!({ "requireApproval": true }))),
                );
            }
            Act::Approve => self.fleet.env.approve(),
            Act::Revert => {
                if let Some(earlier) = self.history.pop() {
                    self.fleet.env.edit(|spec| *spec = earlier);
                }
            }
            Act::LosePod(group, ordinal) => {
                let key = self.groups()[group].pod_key(ordinal);
                self.fleet.env.delete(&key);
                self.fleet.env.turn();
            }
            Act::Damage(ordinal) => {
                let env = &self.fleet.env;
                let (working, voters) = env.working_voters();
                let is_sound = |ordinal: &u32| !env.node(*ordinal, |node| node.damaged);
                // Two damaged members of three need a person.
                if voters >= 3
                    && working.len() == voters
                    && working.contains(&ordinal)
                    && working.iter().all(is_sound)
                {
                    env.node(ordinal, |node| node.damaged = true);
                }
            }
            Act::RejectPods(is_on) => self.fleet.env.reject_pods(is_on),
            Act::RestartOperator => {
                let env = &mut self.fleet.env;
                let (connect, now) = (Arc::clone(&env.ctx.connect), env.ctx.now);
                env.restart_operator();
                let ctx = Arc::get_mut(&mut env.ctx).unwrap();
                (ctx.connect, ctx.now) = (connect, now);
                self.fleet.restart().await;
            }
            Act::Reconciliations(count) => {
                for _ in 0..count {
                    self.reconcile().await;
                }
            }
        }
    }

    /// Reconciles once, checks what that has done, and lets ten seconds pass.
    async fn reconcile(&mut self) {
        let before = self
            .groups()
            .map(|group| (group.working_voters(), pods(group)));
        let first = Before::of(&self.fleet.env);
        let scaling = self.fleet.env.status().scaling;
        self.fleet.run(2).await;
        let env = &self.fleet.env;
        let (spec, status) = (env.object().spec, env.status());
        let rollout = status.rollout.as_ref();
        let is_approved = status.maintenance.as_ref().is_some_and(|one| one.approved);
        let may_restart = spec.maintenance.is_none()
            || is_approved
            || rollout.is_some_and(|one| one.phase == RolloutPhase::RolledBack);
        first.check(env, may_restart);
        for (group, ((worked, voters), old_pods)) in self.groups().into_iter().zip(before) {
            let (works, remaining) = group.working_voters();
            if spec.hibernated || group.template().is_null() {
                continue;
            }
            assert!(
                worked.len() <= voters / 2 || works.len() > remaining / 2,
                "a quorum of {worked:?} became {works:?}: {status:#?}"
            );
            let new_pods = pods(group);
            for ordinal in worked.into_iter().map(|ordinal| ordinal as usize) {
                let is_restarted =
                    new_pods[ordinal] != old_pods[ordinal] && new_pods[ordinal].is_some();
                assert!(
                    may_restart || !is_restarted || first.damaged == Some(ordinal as u32),
                    "pod {ordinal} restarted: {status:#?}"
                );
            }
            // Once the operator has seen a pod on an untried image, no lost pod may get it.
            if let Some(rollout) =
                rollout.filter(|one| !one.irreversible && one.verified.is_empty())
                // A reconciliation that changes the set of groups does nothing else.
                && status.scaling == scaling
            {
                let was_seen = (0..5).any(|at| {
                    group.image(at).as_ref() == Some(&rollout.image)
                        && new_pods[at as usize] == old_pods[at as usize]
                });
                let template = group.template()["spec"]["containers"][0]["image"].take();
                assert!(!was_seen || template != rollout.image, "{status:#?}");
            }
        }
        if spec.rollout.is_some_and(|all| all.app.is_some()) {
            let nodes = env.nodes.0.lock();
            let mut bundles = nodes.nodes.values().map(|node| node.bundle.as_deref());
            assert!(bundles.all(|bundle| bundle != Some("broken")));
        }
        wait(8).await;
    }

    async fn converge(&mut self) {
        for _ in 0..150 {
            self.reconcile().await;
            let env = &self.fleet.env;
            env.approve();
            let (object, status) = (env.object(), env.status());
            let is_done = env.is("Ready")
                && env.is("AppDeployed")
                && status.observed_generation == object.metadata.generation
                && status.plan.is_none()
                && status.maintenance.is_none()
                && status.rollout.is_none()
                && status.app_rollout.is_none()
                && status.groups.len() == object.spec.groups as usize;
            if is_done {
                return;
            }
        }
        panic!("no convergence: {:#?}", self.fleet.env.status());
    }
}

/// Group 0 before a reconciliation.
struct Before {
    working: Vec<u32>,
    damaged: Option<u32>,
    pods: usize,
    image: Value,
}

impl Before {
    fn of(env: &TestEnv) -> Self {
        let (working, _) = env.working_voters();
        Self {
            damaged: working
                .iter()
                .copied()
                .find(|ordinal| env.node(*ordinal, |node| node.damaged)),
            working,
            pods: pods(env).iter().flatten().count(),
            image: template_image(env),
        }
    }

    fn check(&self, env: &TestEnv, may_restart: bool) {
        let spec = env.object().spec;
        let status = env.status();
        if spec.hibernated {
            return;
        }
        let image = template_image(env);
        let is_rejected = !env.uncreatable.is_empty();
        for ordinal in self
            .working
            .iter()
            .filter(|ordinal| **ordinal < spec.replicas.unsigned_abs())
        {
            let is_deleted = !env.api.contains(&env.pod_key(*ordinal));
            let is_removed = !env.voters().contains(ordinal);
            let cannot_start = is_rejected || image == CRASHES || image == HANGS;
            assert!(
                !(cannot_start && (is_deleted || is_removed)),
                "member {ordinal} went before its replacement could start: {status:#?}"
            );
        }
        let is_whole = self.pods > 0 && self.working.len() == self.pods && !is_rejected;
        let is_known = image == self.image
            || image == json!(status.image)
            || self
                .working
                .iter()
                .any(|ordinal| json!(env.image(*ordinal)) == image);
        assert!(
            may_restart || !is_whole || is_known,
            "{image} reached the template without approval: {status:#?}"
        );
    }
}

fn template_image(group: &TestEnv) -> Value {
    group.template()["spec"]["containers"][0]["image"].take()
}

fn pods(group: &TestEnv) -> [Option<String>; 7] {
    std::array::from_fn(|at| group.api.uid(&group.pod_key(at as u32)))
}

async fn converges(acts: &[Act], image: &'static str) {
    let mut run = Run::start().await;
    for act in acts {
        run.perform(act).await;
    }
    // An image that was rolled back is not tried again, however sound it is.
    let rollout = run.fleet.env.status().rollout;
    let has_failed = rollout.is_some_and(|one| one.image == image && one.failure.is_some());
    let image = if has_failed {
        "registry.example/flower:corrected"
    } else {
        image
    };
    for act in [
        Act::Image(image),
        Act::Bundle("third"),
        Act::Hibernate(false),
        Act::RejectPods(false),
    ] {
        run.perform(&act).await;
    }
    run.converge().await;
    let spec = run.fleet.env.object().spec;
    let replicas = spec.replicas.unsigned_abs();
    for group in run.groups().into_iter().take(spec.groups as usize) {
        assert_eq!(
            group.working_voters(),
            ((0..replicas).collect(), replicas as usize)
        );
        assert!((0..replicas).all(|at| group.image(at).as_deref() == Some(image)));
    }
    let env = &run.fleet.env;
    assert_eq!(env.uids("pods").len(), (spec.groups * replicas) as usize);
    assert_eq!(env.status().image.as_deref(), Some(image));
    assert!(
        env.nodes
            .0
            .lock()
            .nodes
            .values()
            .all(|node| node.bundle.as_deref() == Some("third"))
    );
    let pods = env.uids("pods");
    run.perform(&Act::Reconciliations(3)).await;
    assert_eq!(run.fleet.env.uids("pods"), pods);
}

// `PROPTEST_CASES` makes the run longer.
proptest! {
    #![proptest_config(ProptestConfig {
        cases: std::env::var("PROPTEST_CASES").map_or(6, |cases| cases.parse().unwrap()),
        max_shrink_iters: 40,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_operation_weakens_a_quorum_and_the_spec_is_reached(
        acts in prop::collection::vec(act(), 10..50),
        image in select(&[IMAGE, NEXT][..]),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .expect("a runtime");
        runtime.block_on(Box::pin(converges(&acts, image)));
    }
}

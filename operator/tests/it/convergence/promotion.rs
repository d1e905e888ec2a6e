//! A planned promotion under cancellations, lost and rejected pods, bad images, store outages and
//! operator restarts. There are never two writable clusters, and there is one in the end.

use flower_operator::crd::standby::StandbyPhase;
use proptest::{prelude::*, sample::select};
use serde_json::json;

use super::NEXT;
use crate::{
    standby::{following, groups, promotion, set_mode, stop_at},
    support::{
        IMAGE,
        test_env::{CRASHES, TestEnv},
    },
};

#[derive(Debug, Clone)]
enum Act {
    Mode(&'static str),
    Image(&'static str),
    LosePod(usize, u32),
    RejectPods(bool),
    StoreIsUp(bool),
    /// One group of the source looks for a promotion in its archive.
    SourcePolls(usize),
    RestartOperator,
    Reconciliations(usize),
}

fn act() -> impl Strategy<Value = Act> {
    prop_oneof![
        5 => select(&["Promote", "Promote", "Follow"][..]).prop_map(Act::Mode),
        1 => select(&[IMAGE, NEXT, CRASHES][..]).prop_map(Act::Image),
        2 => (0usize..2, 0u32..3).prop_map(|(group, ordinal)| Act::LosePod(group, ordinal)),
        2 => prop::bool::weighted(0.4).prop_map(Act::RejectPods),
        1 => any::<bool>().prop_map(Act::StoreIsUp),
        6 => (0usize..2).prop_map(Act::SourcePolls),
        1 => Just(Act::RestartOperator),
        10 => (1usize..4).prop_map(Act::Reconciliations),
    ]
}

struct Sites {
    standby: TestEnv,
    /// Whether each group of the source accepts writes.
    source: [bool; 2],
}

impl Sites {
    fn phase(&self) -> StandbyPhase {
        self.standby.status().standby.unwrap().phase
    }

    async fn perform(&mut self, act: &Act) {
        let env = &mut self.standby;
        match *act {
            Act::Mode(mode) => set_mode(env, mode),
            Act::Image(image) => env.edit(|spec| spec["image"] = json!(image)),
            Act::LosePod(group, ordinal) => {
                env.delete(&groups(env).nth(group).unwrap().pod_key(ordinal));
                env.turn();
            }
            Act::RejectPods(is_on) => env.reject_pods(is_on),
            Act::StoreIsUp(is_up) => env.nodes.0.lock().store_is_down = !is_up,
            Act::SourcePolls(group) => {
                self.source[group] = promotion(env).is_none();
                if !self.source[group] {
                    stop_at(groups(env).nth(group).unwrap(), 7);
                }
            }
            Act::RestartOperator => env.restart_operator(),
            Act::Reconciliations(count) => {
                for _ in 0..count {
                    self.reconcile().await;
                }
            }
        }
        let has_data = groups(&self.standby).any(|group| !group.calls("bootstrap").is_empty());
        assert!(
            !has_data || self.source == [false; 2],
            "two clusters are writable"
        );
    }

    async fn reconcile(&mut self) {
        let phase = self.phase();
        let running = |env: &TestEnv| -> usize {
            let works = |group: &TestEnv, ordinal| {
                group.image(ordinal).is_some_and(|image| image != CRASHES)
            };
            groups(env)
                .map(|group| (0..3).filter(|ordinal| works(group, *ordinal)).count())
                .sum()
        };
        let before = running(&self.standby);
        self.standby.run(1).await;
        let env = &self.standby;
        if phase == StandbyPhase::Following && self.phase() != phase {
            assert_eq!(
                before, 6,
                "the source was stopped for an incomplete standby"
            );
        }
        assert!(
            env.uncreatable.is_empty() || running(env) == before,
            "a pod went before its replacement could start"
        );
        if promotion(env).is_none() {
            for group in groups(env) {
                group.nodes.0.lock().backup.follower.as_mut().unwrap().cut = None;
            }
        }
    }
}

async fn switches(acts: &[Act]) {
    let mut sites = Sites {
        standby: following().await,
        source: [true; 2],
    };
    sites.standby.bundle("export {}");
    let repairs = [
        Act::Image(IMAGE),
        Act::RejectPods(false),
        Act::StoreIsUp(true),
        Act::Mode("Promote"),
    ];
    for act in acts.iter().chain(&repairs) {
        sites.perform(act).await;
    }
    for _ in 0..80 {
        for act in [
            Act::Reconciliations(1),
            Act::SourcePolls(0),
            Act::SourcePolls(1),
        ] {
            sites.perform(&act).await;
        }
        if sites.standby.is("Available") {
            return;
        }
    }
    panic!("no cluster is writable: {:#?}", sites.standby.status());
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: std::env::var("PROPTEST_CASES").map_or(6, |cases| cases.parse().unwrap()),
        max_shrink_iters: 40,
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_planned_promotion_ends_with_exactly_one_writable_cluster(
        acts in prop::collection::vec(act(), 10..40),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .expect("a runtime");
        runtime.block_on(Box::pin(switches(&acts)));
    }
}

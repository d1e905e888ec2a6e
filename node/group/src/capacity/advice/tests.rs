use flower_api::{limits::MIB, report::memory::Basis};
use flower_runtime::config::{Config, RawSettings};

use super::*;
use crate::capacity::limits::Policy;

/// A steady load.
#[derive(Clone, Copy)]
struct Scenario {
    /// Uniform reads, one for each call.
    reads_per_second: u64,
    data_mib: u64,
    work_mib: u64,
    refused_mib: u64,
    watches: u32,
}

const QUIET: Scenario = Scenario {
    reads_per_second: 20,
    data_mib: 100_000,
    work_mib: 20,
    refused_mib: 0,
    watches: 0,
};
const BUSY: Scenario = Scenario {
    reads_per_second: 10_000,
    data_mib: 700,
    ..QUIET
};

struct Node {
    adviser: Adviser,
    model: Model,
    totals: Totals,
}

impl Node {
    fn with_limit(mib: u64) -> Self {
        let flags = [("data", "/data"), ("listen", "127.0.0.1")];
        let given = RawSettings::of(flags.map(|(flag, value)| (flag, value.to_owned())));
        let config = Config::from_given(&given, "node").unwrap();
        let policy = Policy::of(&config).with_watches(&config, &given, 1 << 20);
        let model = Model {
            policy,
            plan: policy.plan_for(mib * MIB).unwrap(),
            hard_limit: None,
            heap_growth: 90 * MIB,
            value_cache_bytes: 0,
            query_cache_bytes: 0,
        };
        Self {
            adviser: Adviser::default(),
            model,
            totals: Totals::default(),
        }
    }

    /// Returns the recommendation in MiB, and the basis of the last estimate.
    fn run(&mut self, hours: u64, scenario: Scenario) -> (u64, Basis) {
        let reads = scenario.reads_per_second * 1_800;
        let mut observation = Observation {
            has_reached_horizon: true,
            refused_bytes: scenario.refused_mib * MIB,
            ..Observation::default()
        };
        for percent in 0..100 {
            let distance = scenario.data_mib * MIB * percent / 100;
            (observation.distances).add(Some(distance), reads as f64 / 100.0);
        }
        for _ in 0..2 * hours {
            self.totals.at = self.totals.at + Duration::from_secs(1_800);
            self.totals.calls += reads;
            observation.totals = self.totals;
            self.adviser.record_demand(Demand {
                bytes: (scenario.work_mib * MIB) as f64,
                watches: scenario.watches.into(),
                ..Demand::default()
            });
            self.adviser.observe(&observation, &self.model);
        }
        let advice = self.adviser.advice().unwrap();
        (advice.recommended_bytes() / MIB, advice.recent.basis)
    }
}

#[test]
fn a_load_needs_the_same_under_any_limit() {
    for mib in [256, 512, 736, 4_096] {
        assert_eq!(Node::with_limit(mib).run(80, BUSY), (736, Basis::Reads));
    }
    // The saving is too small.
    assert_eq!(Node::with_limit(800).run(80, BUSY).0, 800);
}

#[test]
fn large_cold_data_needs_no_cache_but_only_days_prove_that() {
    let mut node = Node::with_limit(2_048);
    assert_eq!(node.run(70, QUIET), (2_048, Basis::Settings));
    assert_eq!(node.adviser.autoscaling_bytes(0), None);
    assert_eq!(node.run(4, QUIET).0, 256);
    assert_eq!(node.adviser.autoscaling_bytes(0), Some(2_048 * MIB));
    assert_eq!(Node::with_limit(250).run(80, QUIET).0, 250);
}

#[test]
fn a_peak_is_remembered_for_a_week() {
    let mut node = Node::with_limit(512);
    assert_eq!(node.run(1, BUSY).0, 736);
    assert_eq!(node.adviser.autoscaling_bytes(0), Some(736 * MIB));
    assert_eq!(node.run(167, QUIET).0, 736);
    assert_eq!(node.run(2, QUIET).0, 256);
}

#[test]
fn a_load_that_memory_cannot_help_keeps_its_limit() {
    let scattered = Scenario {
        data_mib: 100_000,
        ..BUSY
    };
    let mut node = Node::with_limit(1_024);
    assert_eq!(node.run(80, scattered), (1_024, Basis::OutOfReach));
    assert_eq!(node.run(60, QUIET).0, 1_024);
}

#[test]
fn work_refusals_and_watches_raise_the_recommendation() {
    for (work_mib, refused_mib, watches, expected) in [
        (150, 0, 0, 320),
        (150, 30, 0, 352),
        (150, 9_000, 0, 416),
        (20, 0, 1_747, 288),
    ] {
        let scenario = Scenario {
            work_mib,
            refused_mib,
            watches,
            ..QUIET
        };
        let advice = Node::with_limit(256).run(1, scenario);
        assert_eq!(advice, (expected, Basis::Work));
    }
}

#[test]
fn advice_is_for_the_hard_limit() {
    let mut node = Node::with_limit(448);
    node.model.hard_limit = Some(512 * MIB);
    assert_eq!(node.run(1, QUIET).0, 512);
    assert_eq!(node.run(1, BUSY).0, 736 + 64);
}

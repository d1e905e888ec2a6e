//! The parts of the test suite. Each must take at most 40 minutes on two cores.

use crate::checks::{self, Check, fresh_seed};
use crate::rust_tests::{self, Selection};
use crate::tests::{self as t, Test, capacity};
use crate::{build, charts, version};

/// A named set of checks and cluster tests.
pub struct Part {
    /// The value of `--part`.
    pub name: &'static str,
    /// Whether it compiles the Rust tests first.
    pub builds_tests: bool,
    /// Checks that run in turn, before the cluster tests.
    pub checks: &'static [Check],
    /// Checks that run in turn beside the rest, and use the CPU while that waits.
    pub background: &'static [Check],
    /// Sequences of cluster tests that run side by side. The tests of a sequence share a namespace
    /// and its FlowerCluster. Each also passes alone, and leaves the cluster fit for the others.
    pub concurrent: &'static [&'static [Test]],
    /// Cluster tests that run alone, because they disturb the operator, the nodes or Kubernetes.
    pub exclusive: &'static [Test],
}

const EMPTY: Part = Part {
    name: "",
    builds_tests: false,
    checks: &[],
    background: &[],
    concurrent: &[],
    exclusive: &[],
};

const FORMAT: Check = Check::command("format", "cargo fmt --all --check");
const JAVASCRIPT: Check = Check::command("javascript", "e2e/javascript/check");
const TYPES: Check = Check::command("types", "node/tests/types/check");
const LINTS: Check = Check::command(
    "lints",
    "nice -n 19 cargo clippy --quiet --workspace --all-targets -- -D warnings",
);

/// The row of [`Part::builds_tests`].
pub const TEST_BUILD: Check = Check::function("test-build", |_| {
    Box::pin(async { build::tests().await.map(|()| String::new()) })
});

/// The checks of `--quick`.
pub const QUICK: Part = Part {
    name: "quick",
    builds_tests: true,
    checks: &[Check::function("unit-tests", |_| {
        Box::pin(rust_tests::execute(Selection::Quick))
    })],
    background: &[FORMAT, JAVASCRIPT, TYPES, LINTS],
    ..EMPTY
};

/// The part that runs without options. Long sequences of cluster tests come first.
pub const DEFAULT: Part = Part {
    name: "default",
    builds_tests: true,
    checks: &[
        Check::function("unit-tests", |_| {
            Box::pin(rust_tests::execute(Selection::Default))
        }),
        Check::function("browser", |_| Box::pin(checks::browser())),
        Check::function("crd-drift", |_| Box::pin(charts::crd_drift())),
        Check::function("versions", |_| Box::pin(version::check())),
        Check::function("helm-lint", |run| Box::pin(charts::lint(&run.paths))),
        Check::function("helm-templates", |run| {
            Box::pin(charts::templates(&run.paths))
        }),
        Check::function("alert-rules", |_| Box::pin(charts::alert_rules())),
        Check::command("dashboards", "e2e/dashboards/check"),
        Check::command("links", "node e2e/docs/check-links.mjs"),
        Check::command("sdk-reference", "node e2e/docs/sdk-reference.mjs"),
    ],
    // Clippy locks the build folder, so it comes after the Rust tests have started.
    background: &[
        FORMAT,
        JAVASCRIPT,
        TYPES,
        Check::function("kubernetes-programs", |run| {
            Box::pin(checks::kubernetes_programs(run))
        }),
        LINTS,
        // Nextest does not run these. The simulator needs flags that rustdoc does not get.
        Check::command(
            "doc-tests",
            "nice -n 19 cargo test --quiet {packages} --exclude=flower-sim --doc",
        ),
        Check::function("simulation", |_| {
            Box::pin(checks::simulate("--seed 1 --seeds 20"))
        }),
    ],
    concurrent: &[
        &[
            t::grows::TEST,
            t::refusals::TEST,
            t::restarts::TEST,
            t::leader_killed::TEST,
        ],
        &[t::storage_full::TEST],
        &[capacity::volumes::TEST],
        &[t::rbac::TEST],
        &[capacity::resize::TEST],
        &[t::groups::TEST],
        &[t::copied::TEST],
        &[t::watched::TEST],
        &[t::metrics::TEST],
        &[t::volume_lost::FOLLOWER],
        &[t::ownership::TEST],
        &[t::admission::QUOTA],
        &[t::helm_test::TEST],
        &[t::quarter_hour::TEST],
        &[t::cel::TEST, t::no_registry::TEST],
    ],
    exclusive: &[t::adoption::TEST],
};

/// All parts, in the order of `--all`. The first needs a host without a running cluster.
pub const ALL: &[Part] = &[
    Part {
        name: "tools",
        checks: &[
            Check::function("down-leaves-nothing", |run| {
                Box::pin(checks::leftovers(run))
            }),
            Check::command(
                "tool-tests",
                "cargo test --quiet --no-fail-fast -p flower-e2e -p flower-bench -p flower-compare \
                 -p flower-fuzz --lib --bins --tests",
            ),
            Check::command("budgets", "e2e/bench/check-budgets"),
        ],
        concurrent: &[&[t::garden::TEST]],
        ..EMPTY
    },
    DEFAULT,
    Part {
        name: "compatibility",
        checks: &[
            Check::command(
                "rust-paths",
                "cargo build --quiet --workspace --lib --features flower-released-paths/check",
            ),
            Check::command(
                "dependencies",
                "e2e/with-tool cargo-deny check licenses bans sources",
            ),
            Check::command("workflows", "e2e/with-tool actionlint"),
            Check::command("kstatus", "e2e/kstatus/run"),
            Check::command(
                "traces",
                "cargo test --quiet {packages} --test it project::traces -- --ignored",
            ),
            Check::command(
                "better-auth",
                "cargo test --quiet {packages} --test it project::every_better_auth -- --ignored",
            ),
        ],
        ..EMPTY
    },
    Part {
        name: "simulation",
        builds_tests: true,
        checks: &[
            Check::function("fresh-seeds", |_| {
                Box::pin(async {
                    checks::simulate(&format!("--seed {} --budget 1200", fresh_seed())).await
                })
            }),
            Check::search(
                "moves",
                5,
                "JOB_FIRST_SEED={seed} JOB_SEEDS=2 cargo test --quiet {packages} --test it jobs::tenants::",
            ),
            Check::search(
                "promotions",
                5,
                "STANDBY_FIRST_SEED={seed} STANDBY_SEEDS=2 cargo test --quiet {packages} --lib -- standby::a_ standby::only_",
            ),
            Check::search(
                "action-plans",
                5,
                "WORKFLOW_FIRST_SEED={seed} WORKFLOW_SEEDS=5 cargo test --quiet {packages} --lib workflows::tests::random_plans",
            ),
        ],
        ..EMPTY
    },
    Part {
        name: "injected-bugs",
        builds_tests: true,
        checks: &[Check::function("injected_bugs", |_| {
            Box::pin(rust_tests::execute(Selection::Searches))
        })],
        ..EMPTY
    },
    Part {
        name: "searches",
        builds_tests: true,
        checks: &[
            Check::function("properties", |_| {
                Box::pin(rust_tests::execute(Selection::Seeded(fresh_seed())))
            }),
            Check::search(
                "power_cut",
                5,
                "FLOWER_POWER_CUTS_FIRST_SEED={seed} FLOWER_POWER_CUTS=1000 \
                 cargo test --quiet {packages} --test it power_cut::",
            ),
        ],
        background: &[Check::search(
            "differential",
            15,
            "FLOWER_DIFFERENTIAL_FIRST_SEED={seed} FLOWER_DIFFERENTIAL_STEPS=2000 \
             cargo test --quiet {packages} --test it -- differential::the_engine_agrees \
             differential::a_backfill",
        )],
        ..EMPTY
    },
    Part {
        name: "sanitizer",
        checks: &[Check::command(
            "sanitizer",
            "e2e/fuzz/sanitized test --quiet --tests",
        )],
        ..EMPTY
    },
    Part {
        name: "fuzzing",
        checks: &[Check::command("fuzzing", "e2e/fuzz/run 60")],
        ..EMPTY
    },
    Part {
        name: "members",
        concurrent: &[
            &[t::faults::RESTART_LOOPS],
            &[t::faults::TWO_KILLED],
            &[t::faults::ALL_KILLED],
            &[t::faults::LEADER_STOPPED],
            &[t::volume_lost::LEADER],
            &[t::volume_wiped::TEST],
            &[t::damaged_file::TEST],
            &[t::set_deleted::TEST],
            &[t::scales::TEST],
            &[t::derived::REPLACED],
            &[t::derived::BUILT],
            &[t::loaded::TEST],
        ],
        exclusive: &[t::faults::SLOW_DISK],
        ..EMPTY
    },
    Part {
        name: "nodes",
        exclusive: &[
            t::cordon::TEST,
            t::drained::TEST,
            capacity::returning::TEST,
            t::node_lost::TEMPORARY,
            t::node_lost::PERMANENT,
            t::recover::VOLUMES,
            t::recover::NODES,
        ],
        ..EMPTY
    },
    Part {
        name: "control-plane",
        exclusive: &[
            t::dns_outage::TEST,
            t::faults::OPERATORS,
            t::faults::API_GONE,
            t::etcd_restored::TEST,
        ],
        ..EMPTY
    },
    Part {
        name: "operator",
        concurrent: &[
            &[t::operator_quiet::TEST],
            &[t::misconfigured::TEST],
            &[t::gitops::TEST],
            &[t::sidecars::TEST],
            &[t::object_alerts::TEST],
            &[t::hibernation::TEST],
            &[t::bad_image::TEST],
            &[t::image_trial::TRIAL],
            &[t::image_trial::HALTED],
            &[t::maintenance::TEST],
            &[t::large_bundle::TEST],
            &[t::admission::UID_RANGE],
        ],
        exclusive: &[
            t::deletion_protection::TEST,
            t::image_rollback::TEST,
            t::operator_killed::ONE,
            t::operator_killed::GROWING,
            t::operator_killed::CHANGING,
            t::operator_memory::TEST,
        ],
        ..EMPTY
    },
    Part {
        name: "tenants",
        concurrent: &[
            &[t::shrinks::AUTOSCALING],
            &[t::rebalancing::TEST],
            &[t::group_faults::TEST],
            &[t::action_canary::TEST],
            &[t::small_volumes::TEST],
        ],
        exclusive: &[
            t::tenants::TEST,
            t::shrinks::SHRINKS,
            t::tenant_restore::TEST,
            t::app_rollback::TEST,
        ],
        ..EMPTY
    },
    Part {
        name: "backups",
        concurrent: &[
            &[t::backup::S3S],
            &[t::backup::SEAWEEDFS],
            &[t::auto_restore::TEST],
            &[t::plugin::TEST],
            &[t::schedules::TEST],
        ],
        // Only one SeaweedFS can run at a time.
        exclusive: &[t::encryption::TEST, t::kept_backups::TEST, t::files::TEST],
        ..EMPTY
    },
    Part {
        name: "standby",
        exclusive: &[t::standby::TEST, t::standby::recovery_time::TEST],
        ..EMPTY
    },
    Part {
        name: "access",
        concurrent: &[
            &[t::tls::SWITCH],
            &[t::tls::ROTATION],
            &[t::tracker::TEST],
            &[t::end_users::TEST],
            &[t::expose::TEST],
        ],
        exclusive: &[t::network_policy::TEST, t::secrets::TEST],
        ..EMPTY
    },
    Part {
        name: "capacity",
        concurrent: &[
            &[t::memory::TEST],
            &[capacity::compaction::TEST],
            &[capacity::conversion::TEST],
            &[capacity::forecast::TEST],
        ],
        exclusive: &[capacity::catch_up::TEST, capacity::resize::SHRINK],
        ..EMPTY
    },
    Part {
        name: "docs",
        checks: &[Check::command("site", "node e2e/docs/check-site.mjs")],
        exclusive: &[t::tutorial::TEST],
        ..EMPTY
    },
    Part {
        name: "packaging",
        checks: &[
            Check::command("npm-pack", "node/tests/types/packed"),
            Check::command("cargo-install", "e2e/packaging/cargo-install"),
        ],
        ..EMPTY
    },
    Part {
        name: "platforms",
        checks: &[
            Check::function("dockerfile", |run| {
                Box::pin(checks::as_root(run, "e2e/packaging/dockerfile"))
            }),
            Check::function("arm64", |run| {
                Box::pin(checks::as_root(run, "e2e/packaging/arm64"))
            }),
        ],
        ..EMPTY
    },
    Part {
        name: "release",
        checks: &[
            Check::function("release-files", |run| Box::pin(checks::release_files(run))),
            Check::function("release-registries", |run| {
                Box::pin(checks::release_registries(run))
            }),
        ],
        exclusive: &[t::release::CHARTS, t::release::PLAIN],
        ..EMPTY
    },
    upgrade(&[t::upgrade::FROM_AE76E98]),
    upgrade(&[t::upgrade::FROM_26CF4D7]),
    upgrade(&[t::upgrade::FROM_DDBD74A]),
];

/// An upgrade test is a part of its own, because it first builds two versions.
const fn upgrade(test: &'static [Test; 1]) -> Part {
    Part {
        name: test[0].name,
        exclusive: test,
        ..EMPTY
    }
}

impl Part {
    /// Its checks.
    pub fn all_checks(&self) -> impl Iterator<Item = &'static Check> {
        self.checks.iter().chain(self.background)
    }

    /// Its cluster tests.
    pub fn tests(&self) -> impl Iterator<Item = &'static Test> {
        self.concurrent
            .iter()
            .copied()
            .flatten()
            .chain(self.exclusive)
    }
}

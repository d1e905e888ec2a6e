//! The parts of the test suite. CI runs `default` and `ci`.

use crate::checks::{self, Check, fresh_seed};
use crate::rust_tests::Selection;
use crate::tests::{self as t, Test, capacity};
use crate::{build, charts, inventory, version};

/// A named set of checks and cluster tests.
pub struct Part {
    /// The value of `--part`.
    pub name: &'static str,
    /// The build that precedes everything else.
    pub build: Option<Check>,
    /// Checks that run in turn, before the cluster starts.
    pub checks: &'static [Check],
    /// Checks that run in turn while the cluster starts.
    pub during_start: &'static [Check],
    /// Checks that run in turn, after the cluster tests.
    pub afterwards: &'static [Check],
    /// Checks that run in turn beside the rest, and use the CPU while that waits.
    pub background: &'static [Check],
    /// Sequences of cluster tests that run side by side. The tests of a sequence share a namespace
    /// and its FlowerCluster. Each also passes alone, and leaves the cluster fit for the others.
    pub concurrent: &'static [&'static [Test]],
    /// Cluster tests that run alone, because they disturb the operator, the nodes or Kubernetes.
    pub exclusive: &'static [Test],
    /// Whether it needs a cluster of the newest Kubernetes and Prometheus.
    pub newest: bool,
    /// Parts whose cluster tests it runs too.
    pub repeats: &'static [Part],
}

const EMPTY: Part = Part {
    name: "",
    build: None,
    checks: &[],
    during_start: &[],
    afterwards: &[],
    background: &[],
    concurrent: &[],
    exclusive: &[],
    newest: false,
    repeats: &[],
};

const FORMAT: Check = Check::command("format", "cargo fmt --all --check");
const JAVASCRIPT: Check = Check::command("javascript", "e2e/javascript/check");
const TYPES: Check = Check::command("types", "node/tests/types/check");
const LINTS: Check = Check::command(
    "lints",
    "nice -n 19 cargo clippy --quiet --workspace --all-targets -- -D warnings",
);

const INTEGRATION_TESTS: Check =
    Check::function("test-build", |_| Box::pin(build::integration_tests()));
const ALL_TESTS: Check = Check::function("test-build", |_| Box::pin(build::all_tests()));

/// The checks of `--quick`.
pub const QUICK: Part = Part {
    name: "quick",
    build: Some(ALL_TESTS),
    checks: &[Check::rust_tests("unit-tests", Selection::Quick)],
    background: &[FORMAT, JAVASCRIPT, TYPES, LINTS],
    ..EMPTY
};

/// The part that runs without options, and visits every layer once. Long sequences of cluster tests
/// come first.
pub const DEFAULT: Part = Part {
    name: "default",
    build: Some(INTEGRATION_TESTS),
    during_start: &[Check::rust_tests("integration-tests", Selection::Default)],
    background: &[Check::function("short-simulation", |_| {
        Box::pin(checks::simulate("--seed 1 --seeds 2"))
    })],
    concurrent: &[
        &[capacity::resize::TEST],
        &[t::backup::RESTORE],
        &[t::grows::TEST, t::leader_killed::TEST],
        &[t::volume_lost::FOLLOWER],
        &[t::quarter_hour::TEST],
    ],
    ..EMPTY
};

/// The part that CI runs after [`DEFAULT`]. Its cluster tests mostly wait, so they come first and
/// the compiler runs beside them.
const CI: Part = Part {
    name: "ci",
    build: Some(INTEGRATION_TESTS),
    background: &[
        Check::function("unit-test-build", |_| Box::pin(build::all_tests())),
        LINTS,
        Check::function("simulation", |_| {
            Box::pin(checks::simulate("--seed 3 --seeds 8"))
        }),
    ],
    concurrent: &[
        &[t::refusals::TEST, t::restarts::TEST],
        &[t::storage_full::TEST],
        &[t::rbac::TEST],
        &[t::groups::TEST],
        &[t::metrics::TEST],
        &[t::ownership::TEST],
        &[t::admission::QUOTA],
        &[t::helm_test::TEST],
        &[t::cel::TEST, t::no_registry::TEST],
    ],
    exclusive: &[t::adoption::TEST],
    afterwards: &[
        Check::function("browser", |_| Box::pin(checks::browser())),
        FORMAT,
        JAVASCRIPT,
        TYPES,
        Check::function("one-build", |_| Box::pin(build::check_features())),
        Check::function("crd-drift", |_| Box::pin(charts::crd_drift())),
        Check::function("versions", |_| Box::pin(version::check())),
        Check::function("helm-lint", |run| Box::pin(charts::lint(&run.paths))),
        Check::function("helm-templates", |run| {
            Box::pin(charts::templates(&run.paths))
        }),
        Check::function("helm-packaging", |run| {
            Box::pin(charts::packaging::check(&run.paths))
        }),
        Check::function("helm-monitoring", |_| Box::pin(charts::monitoring())),
        Check::function("alert-rules", |_| Box::pin(charts::alert_rules())),
        Check::command("dashboards", "e2e/checks/dashboards/check"),
        Check::command("links", "node e2e/checks/docs/check-links.mjs"),
        Check::command("sdk-reference", "node e2e/checks/docs/sdk-reference.mjs"),
        // These wait for the compiler's lock on the build folder.
        Check::rust_tests("unit-tests", Selection::Remainder),
        Check::function("inventory", |_| Box::pin(inventory::check())),
        Check::command("budgets", "e2e/bench/check-budgets"),
        Check::function("cgroup2-limits", |run| {
            Box::pin(checks::as_root(run, "e2e/suites/guest/cgroup2 limits"))
        }),
        Check::function("paused-device", |run| {
            Box::pin(checks::as_root(
                run,
                "e2e/suites/disks/run tests/paused.mjs",
            ))
        }),
        // Last, so that no build takes the CPU that its load needs.
        Check::function("memory-limits", |run| {
            Box::pin(checks::as_root(
                run,
                "e2e/suites/memory/run --seed 1701 --seconds 8",
            ))
        }),
    ],
    ..EMPTY
};

/// All parts, in the order of `--all`. The first compares the host before and after, so it runs
/// before the cluster starts.
pub const ALL: &[Part] = &[
    Part {
        name: "tools",
        checks: &[
            Check::function("down-leaves-nothing", |run| {
                Box::pin(checks::other_hosts(run))
            }),
            Check::command(
                "tool-tests",
                "cargo test --quiet --no-fail-fast -p flower-e2e -p flower-bench -p flower-compare \
                 -p flower-fuzz --lib --bins --tests",
            ),
        ],
        concurrent: &[&[t::garden::TEST]],
        ..EMPTY
    },
    DEFAULT,
    CI,
    Part {
        name: "newest",
        newest: true,
        repeats: &[DEFAULT, CI],
        ..EMPTY
    },
    Part {
        name: "compatibility",
        checks: &[
            Check::command(
                "dependencies",
                "e2e/harness/with-tool cargo-deny check licenses bans sources",
            ),
            Check::command("workflows", "e2e/harness/with-tool actionlint"),
            Check::command("kstatus", "e2e/checks/kstatus/run"),
            Check::rust_tests("traces", Selection::Ignored("project::traces")),
            Check::rust_tests("bulk-data", Selection::Ignored("project::bulk_")),
            Check::rust_tests(
                "better-auth",
                Selection::Ignored("project::every_better_auth"),
            ),
            Check::rust_tests(
                "old-logins",
                Selection::Ignored("project::users_sign_in_to_an_application"),
            ),
            Check::rust_tests(
                "tenant-model",
                Selection::Ignored("project::longer_histories_of_tenants"),
            ),
            Check::rust_tests(
                "large-tenants",
                Selection::Ignored("project::large_tenants"),
            ),
        ],
        ..EMPTY
    },
    Part {
        name: "simulation",
        build: Some(ALL_TESTS),
        checks: &[
            Check::function("fresh-seeds", |_| {
                Box::pin(async {
                    checks::simulate(&format!("--seed {} --budget 900", fresh_seed())).await
                })
            }),
            Check::function("lasting-faults", |_| {
                Box::pin(async {
                    let seed = fresh_seed();
                    checks::simulate(&format!("--liveness --seed {seed} --budget 300")).await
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
                "STANDBY_FIRST_SEED={seed} STANDBY_SEEDS=2 cargo test --quiet -p flower-e2e -p flower-sim --lib -- standby::a_ standby::only_",
            ),
            Check::search(
                "file-plans",
                3,
                "FILE_FIRST_SEED={seed} FILE_SEEDS=2 cargo test --quiet -p flower-e2e -p flower-sim --lib files::tests::searches::random_plans -- --ignored",
            ),
            Check::search(
                "action-plans",
                5,
                "WORKFLOW_FIRST_SEED={seed} WORKFLOW_SEEDS=5 cargo test --quiet -p flower-e2e -p flower-sim --lib workflows::tests::random_plans",
            ),
        ],
        ..EMPTY
    },
    Part {
        name: "injected-bugs",
        build: Some(ALL_TESTS),
        checks: &[Check::rust_tests("injected_bugs", Selection::Searches)],
        ..EMPTY
    },
    Part {
        name: "searches",
        build: Some(ALL_TESTS),
        checks: &[
            Check::rust_tests("properties", Selection::FreshSeed),
            Check::search(
                "power_cut",
                5,
                "FLOWER_POWER_CUTS_FIRST_SEED={seed} FLOWER_POWER_CUTS=1000 \
                 cargo test --quiet {packages} --test it power_cut::",
            ),
            Check::search(
                "language",
                3,
                "LANGUAGE_FIRST_SEED={seed} LANGUAGE_SECONDS=60 \
                 cargo test --quiet {packages} --test it project::javascript_gives",
            ),
            // Unlike that of `ci`, this seed has watched lists, writes of 15 MB and a replay.
            Check::function("memory-replay", |run| {
                Box::pin(checks::as_root(run, "e2e/suites/memory/run --seed 22"))
            }),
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
            "e2e/suites/fuzz/sanitized test --quiet --tests",
        )],
        ..EMPTY
    },
    Part {
        name: "fuzzing",
        checks: &[Check::command("fuzzing", "e2e/suites/fuzz/run 60")],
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
            &[t::watched::TEST],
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
            capacity::no_room::TEST,
            t::damaged_file::CORDONED,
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
            t::on_call::TEST,
            t::on_call::CUT_OFF,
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
            &[t::surprises::TEST],
            &[t::surprises::CRASH_LOOP],
            &[t::gitops::TEST],
            &[t::service_account::TEST],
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
            &[t::copied::TEST],
        ],
        // Only one SeaweedFS can run at a time.
        exclusive: &[t::encryption::TEST, t::kept_backups::TEST, t::files::TEST],
        ..EMPTY
    },
    Part {
        name: "standby",
        concurrent: &[
            &[t::standby::faults::SUCCESSOR],
            &[t::standby::faults::INCOMPLETE],
            &[t::standby::faults::MOVED],
            &[t::repairs::TEST],
        ],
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
            &[t::readers::TEST],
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
            &[capacity::deployment::TEST],
            &[capacity::forecast::TEST],
            &[capacity::volumes::TEST],
            &[capacity::outgrown::TEST],
            &[capacity::resize::OVERSIZED],
        ],
        exclusive: &[
            capacity::catch_up::TEST,
            capacity::catch_up::REPLAY,
            capacity::resize::SHRINK,
        ],
        ..EMPTY
    },
    Part {
        name: "cgroup-v2",
        build: Some(INTEGRATION_TESTS),
        checks: &[
            Check::function("cgroup2-loads", |run| {
                let script = "e2e/suites/guest/cgroup2 sockets beyond snapshot";
                Box::pin(checks::as_root(run, script))
            }),
            Check::function("cgroup2-seed", |run| {
                Box::pin(checks::as_root(run, "e2e/suites/guest/cgroup2 memory"))
            }),
        ],
        ..EMPTY
    },
    Part {
        name: "docs",
        checks: &[Check::command(
            "site",
            "node e2e/checks/docs/check-site.mjs",
        )],
        concurrent: &[&[t::quickstart::TEST]],
        exclusive: &[
            t::tutorial::TEST,
            t::dashboards::TEST,
            capacity::picture::TEST,
        ],
        ..EMPTY
    },
    Part {
        name: "recipes",
        build: Some(INTEGRATION_TESTS),
        checks: &[
            Check::command(
                "recipe-staging",
                "e2e/checks/docs/recipes/run tests/staging.mjs",
            ),
            Check::command("recipe-vite", "e2e/checks/docs/recipes/run tests/vite.mjs"),
            Check::command(
                "recipe-python",
                "e2e/checks/docs/recipes/run tests/python.mjs",
            ),
        ],
        ..EMPTY
    },
    Part {
        name: "packaging",
        checks: &[
            Check::command("npm-pack", "node/tests/types/packed"),
            Check::command("cargo-install", "e2e/suites/packaging/cargo-install"),
        ],
        ..EMPTY
    },
    Part {
        name: "platforms",
        checks: &[
            Check::function("dockerfile", |run| {
                Box::pin(checks::as_root(run, "e2e/suites/packaging/dockerfile"))
            }),
            Check::function("arm64", |run| {
                Box::pin(checks::as_root(run, "e2e/suites/packaging/arm64"))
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
    Part {
        name: "upgrade-c5342e0",
        exclusive: &[t::upgrade::DENSE, t::upgrade::PLAIN],
        ..EMPTY
    },
];

impl Part {
    /// Its checks.
    pub fn all_checks(&self) -> impl Iterator<Item = &'static Check> {
        [
            self.checks,
            self.during_start,
            self.afterwards,
            self.background,
        ]
        .into_iter()
        .flatten()
    }

    /// Its sequences of concurrent tests, with those that it repeats.
    pub fn sequences(&self) -> impl Iterator<Item = &'static [Test]> {
        let repeated = self.repeats.iter().flat_map(|part| part.concurrent);
        self.concurrent.iter().chain(repeated).copied()
    }

    /// Its exclusive tests, with those that it repeats.
    pub fn exclusive_tests(&self) -> impl Iterator<Item = &'static Test> {
        let repeated = self.repeats.iter().flat_map(|part| part.exclusive);
        self.exclusive.iter().chain(repeated)
    }

    /// Its cluster tests.
    pub fn tests(&self) -> impl Iterator<Item = &'static Test> {
        self.sequences().flatten().chain(self.exclusive_tests())
    }
}

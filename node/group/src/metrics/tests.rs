//! Checks the exposition against `promtool` and the metrics table, and checks omitted values.

use std::{
    io::Write,
    process::{Command, Stdio},
};

use flower_api::{
    GroupId, MemberId, Revision,
    report::{
        BuildInfo, ConfigVersion, Configuration, DeploymentInfo, Disk, FollowerLag, Footprint,
        Identity, Lifecycle, Positions, Role,
        parts::{Part, PartKind, Parts, StorageUse},
    },
    sizing,
};

use super::*;

fn deployment() -> DeploymentInfo {
    DeploymentInfo {
        hash: "aa".into(),
        revision: Revision(1),
        managed_by: None,
        functions: Vec::new(),
        build: Some(BuildInfo {
            stage: None,
            hash: "bb".into(),
            since: Revision(2),
            done: 3,
            total: 4,
        }),
        failed_build: None,
    }
}

const DISK: Disk = Disk {
    capacity_bytes: 10,
    free_bytes: 5,
    reserve_bytes: 1,
};

const FOLLOWER: FollowerLag = FollowerLag {
    member: MemberId(2),
    matched: Some(4),
    lag_entries: 5,
    contact_ms: None,
    image: None,
};

fn report() -> Report {
    let plan =
        sizing::Profile::Standard.split(1 << 30, Default::default(), Default::default(), false);
    Report {
        identity: Identity {
            cluster: None,
            group: GroupId(0),
            member: Some(MemberId(1)),
            lifecycle: Lifecycle::Member,
            broken: None,
            copy: None,
            version: "0.1.0".into(),
            name: "n".into(),
        },
        role: Role::Leader,
        term: 3,
        leader: Some(MemberId(1)),
        quorum_lease: true,
        configuration: Some(Configuration {
            version: ConfigVersion::default(),
            committed: true,
            voters: vec![vec![MemberId(1), MemberId(2)]],
            members: [
                (MemberId(1), "a:1".into()),
                (MemberId(2), "b:1".into()),
                (MemberId(3), "c:1".into()),
            ]
            .into(),
        }),
        positions: Positions {
            last_log: 9,
            ..Positions::default()
        },
        followers: vec![FOLLOWER],
        formed: true,
        recovery: None,
        owner: None,
        deployment: Some(deployment()),
        ready: true,
        not_ready: None,
        images_received: 0,
        replayed_entries: 0,
        full_repairs: 0,
        backup: Some(backup()),
        tls: Some(tls()),
        partitioning: Some(Default::default()),
        resources: Some(resources()),
        integrity: Some(integrity()),
        feature_levels: None,
        variables: None,
        files: None,
        catch_up: Some(catch_up()),
        storage: Some(storage()),
        health: Some(Default::default()),
        scraped: None,
        capacity: Some(capacity()),
        state_checksum: String::new(),
        footprint: Footprint {
            resident_bytes: Some(100),
            limit_bytes: Some(200),
            cgroup_usage_bytes: Some(150),
            stored_bytes: 50,
            state_file_bytes: 75,
            plan: Some(plan.unwrap()),
            ..Footprint::default()
        },
        disk: DISK,
    }
}

fn storage() -> StorageUse {
    StorageUse {
        state_disk_bytes: 60,
        log_disk_bytes: 20,
        parts: Some(Parts(vec![Part {
            kind: PartKind::Index,
            name: "orders.byDay".into(),
            rows: 3,
            bytes: 50,
        }])),
    }
}

fn integrity() -> flower_api::integrity::Integrity {
    flower_api::integrity::Integrity {
        scrub_passed_ms: Some(1),
        ..Default::default()
    }
}

fn resources() -> flower_api::capacity::Resources {
    let mut advice = flower_api::report::memory::MemoryAdvice::default();
    advice.recent.basis = flower_api::report::memory::Basis::Reads;
    advice.recent.curve[3].reads_per_second = Some(7);
    flower_api::capacity::Resources {
        memory_advice: Some(advice),
        storage_format: Some(flower_api::capacity::StorageFormat::Dense),
        ..Default::default()
    }
}

fn catch_up() -> flower_api::report::catch_up::CatchUpReport {
    let report = serde_json::json!({ "rebuild": { "ms": 2_500, "measured": true } });
    serde_json::from_value(report).unwrap()
}

fn capacity() -> flower_api::capacity::Capacity {
    flower_api::capacity::Capacity {
        forecast: Some(flower_api::capacity::Forecast {
            growth_bytes_per_day: 43_200,
            seconds_until_full: Some(8),
            measured_seconds: 60,
        }),
        ..Default::default()
    }
}

fn backup() -> flower_api::backup::BackupStatus {
    let status = serde_json::json!({
        "enabled": true, "unarchivedMs": 1_500,
        "kept": { "snapshots": 1 }, "copy": {},
        "gaps": 0, "encryption": {},
        "window": { "earliestMs": 1, "latestMs": 2, "earliestRevision": 1, "latestRevision": 2 },
        "lastSnapshot": { "atMs": 1, "revision": 1, "bytes": 1 },
        "follower": { "lagMs": 1 },
        "lastDrill": { "atMs": 2, "revision": 2 },
    });
    serde_json::from_value(status).unwrap()
}

fn tls() -> flower_api::tls::TlsStatus {
    let status = serde_json::json!({
        "mode": "dial", "certificateSha256": "", "caSha256": "",
        "expiresAtMs": 1, "caExpiresAtMs": 2, "handshakeFailures": 0,
    });
    serde_json::from_value(status).unwrap()
}

fn observed() -> Observed {
    let cache = CacheUse {
        bytes: 1,
        hits: Some(2),
        misses: Some(3),
        evictions: Some(4),
    };
    let file = FileUse {
        bytes: 10,
        allocated: Some(8),
        fragmented: Some(1),
    };
    Observed {
        page_caches: vec![("state", cache), ("raft", cache)],
        value_cache: Some(cache),
        recent_bytes: Some(1),
        query_cache: Some(cache),
        query_evaluations: Some(5),
        watches: Some(super::WatchStats {
            open: 1,
            queries: 2,
            steps: 3,
            bytes: 4,
        }),
        files: vec![("state", file), ("raft", file)],
        records: vec![("data", 7)],
        receipt_bytes: Some(1),
        workers_stuck: Some(0),
        apply_lag_seconds: Some(0.5),
        view_oldest_age_seconds: Some(0.25),
        oom_kills: Some(0),
        proxied_requests: Some(3),
        feature_level: Some(1),
        jobs: ["timer", "queue"].map(job_summary).into(),
    }
}

fn job_summary(kind: &str) -> flower_api::jobs::Summary {
    let summary = serde_json::json!({
        "name": "n", "kind": kind, "attempts": 1, "backoffMs": 1,
        "pending": 2, "failed": 1, "overdueMs": 500,
    });
    serde_json::from_value(summary).unwrap()
}

fn full() -> String {
    let metrics = Metrics::new();
    metrics.image(Direction::Sent, 5, 1.0);
    let account = flower_runtime::memory::Account::default();
    let limits = flower_runtime::memory::Limits {
        budget: 9,
        ..Default::default()
    };
    account.record(limits, 1, 1);
    metrics.memory.observe_account(&account);
    metrics.memory.observe_bundles(1, 1);
    metrics.memory.observe_extra_workers(1);
    metrics.memory.observe_read_sets(1, 2);
    metrics.memory.observe_working_set(3);
    let stalls = flower_runtime::host::stalls::Stalls {
        throttling: Some(Default::default()),
        pressure: Some(Default::default()),
    };
    (metrics.waits).observe(Some(1), Some(&Default::default()), stalls);
    metrics
        .memory
        .observe_process(flower_runtime::host::footprint::OwnMemory {
            total_bytes: 4,
            arena_bytes: 3,
            allocated_bytes: Some(2),
            stack_bytes: 1,
        });
    let clocks = super::Clocks {
        skew_ms: Some(2),
        commit_lead_ms: Some(0),
    };
    let tenants = Tenants {
        samples: vec![TenantSample {
            name: "_".into(),
            stored_bytes: Some(1),
            ..TenantSample::default()
        }],
        refusals: [0; 3],
    };
    metrics.exposition(&report(), &observed(), clocks, &tenants)
}

#[test]
fn the_exposition_passes_promtool() {
    if !std::env::var("FLOWER_TEST_TOOLS").is_ok_and(|value| value == "1") {
        // Written directly, because the test harness hides `eprintln!` output.
        let note = b"skipped the promtool check: set FLOWER_TEST_TOOLS=1 to run it\n";
        return std::io::stderr().write_all(note).unwrap();
    }
    let mut promtool = Command::new("promtool")
        .args(["check", "metrics"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("promtool is on PATH (Debian package prometheus)");
    promtool
        .stdin
        .take()
        .unwrap()
        .write_all(full().as_bytes())
        .unwrap();
    let output = promtool.wait_with_output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success() && printed.is_empty(),
        "{}",
        String::from_utf8_lossy(&printed)
    );
}

#[test]
fn the_exposition_has_every_metric_of_the_table_and_no_other() {
    let text = full();
    for metric in METRICS {
        let kind = format!("{:?}", metric.kind).to_lowercase();
        let head = format!("# TYPE {} {kind}\n", metric.name);
        assert!(text.contains(&head), "{head} is missing in:\n{text}");
    }
    let heads = text
        .lines()
        .filter(|line| line.starts_with("# TYPE"))
        .count();
    assert_eq!(heads, METRICS.len());
}

#[test]
fn unknown_values_are_omitted_and_counters_start_at_0() {
    let bare = Report {
        configuration: None,
        followers: Vec::new(),
        footprint: Footprint::default(),
        disk: Disk::default(),
        ..report()
    };
    let text = Metrics::new().exposition(
        &bare,
        &Observed::default(),
        Clocks::default(),
        &Tenants::default(),
    );
    for absent in [
        "flower_resident_bytes",
        "flower_cgroup_limit_bytes",
        "flower_oom_kills_total",
        "flower_page_cache_hits_total",
        "flower_file_bytes",
        "flower_disk_free_bytes",
        "flower_resident_per_stored_ratio",
        "flower_voters",
        "flower_apply_lag_seconds",
        "flower_image_bytes",
    ] {
        assert!(!text.contains(absent), "{absent} in:\n{text}");
    }
    for line in [
        "flower_client_calls_total{kind=\"mutation\",outcome=\"unknown\"} 0",
        "flower_client_call_duration_seconds_count{kind=\"query\"} 0",
        "flower_images_received_total 0",
        "flower_leader_changes_total 0",
        "flower_role{role=\"leader\"} 1",
        "flower_role{role=\"none\"} 0",
    ] {
        assert!(text.lines().any(|l| l == line), "{line} in:\n{text}");
    }
}

#[test]
fn a_leader_that_lost_its_quorum_does_not_count_as_one() {
    for (quorum_lease, line) in [(true, "flower_is_leader 1"), (false, "flower_is_leader 0")] {
        let report = Report {
            quorum_lease,
            ..report()
        };
        let text = Metrics::new().exposition(
            &report,
            &Observed::default(),
            Clocks::default(),
            &Tenants::default(),
        );
        assert!(text.lines().any(|l| l == line), "{line} in:\n{text}");
    }
}

#[test]
fn values_match_the_report() {
    let text = full();
    for line in [
        "flower_follower_lag_entries{member=\"0000000000000002\"} 5",
        "flower_voters 2",
        "flower_rebuild_seconds{speed=\"measured\"} 2.5",
        "flower_disk_growth_bytes_per_second 0.5",
        "flower_disk_until_full_seconds 8",
        "flower_resident_per_stored_ratio 2",
        "flower_page_cache_evictions_total{file=\"raft\"} 4",
        "flower_image_bytes{direction=\"sent\"} 5",
    ] {
        assert!(text.lines().any(|l| l == line), "{line} in:\n{text}");
    }
}

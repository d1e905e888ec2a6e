//! The data that a new cluster starts with, and the restore of one lost group.

use flower_api::{
    backup::{Archive, Job, Phase, Source, Window, hold::JobHold},
    ids::{ClusterId, Revision},
};
use flower_operator::controller::{
    preview::{self, EffectKind},
    validate::validate,
};
use serde_json::{Value, json};

use super::support::{
    IMAGE, flower_cluster,
    test_env::{SET, TestEnv, claim},
};

fn store() -> Value {
    json!({ "url": "s3://bucket/shop", "workloadIdentity": true })
}

fn automatic() -> Value {
    json!({ "backup": { "store": store(), "autoRestore": true } })
}

/// The archive of a stopped cluster that was restored from `parent`.
pub fn archive(name: &str, parent: Option<&str>) -> Archive {
    Archive {
        cluster: ClusterId(name.into()),
        groups: 1,
        writer: None,
        restored_from: parent.map(|parent| Source {
            cluster: ClusterId(parent.into()),
            revision: Revision(1),
            time_ms: 1,
            restored_at_ms: 20,
        }),
        window: Some(Window {
            earliest_ms: 0,
            latest_ms: 10,
            earliest_revision: Revision(0),
            latest_revision: Revision(116),
        }),
        last_activity_ms: Some(10),
        active: false,
        superseded_by: None,
        moved: None,
    }
}

fn generations() -> Vec<Archive> {
    vec![
        archive("first", None),
        archive("second", Some("first")),
        archive("third", Some("second")),
    ]
}

fn setup(spec: Value, archives: Option<Vec<Archive>>) -> TestEnv {
    let env = TestEnv::new(spec);
    env.nodes.0.lock().store_is_down = archives.is_none();
    env.nodes.0.lock().archives = archives.unwrap_or_default();
    env.nodes.0.lock().job.phase = Phase::Completed;
    env
}

fn template(env: &TestEnv) -> Value {
    env.api.get(SET).expect("the StatefulSet")["spec"]["template"].take()
}

fn events(env: &TestEnv, reason: &str) -> String {
    let state = env.api.0.lock();
    let matching = state.objects.values().filter(|one| one["reason"] == reason);
    matching.map(|one| one["note"].to_string()).collect()
}

#[tokio::test(start_paused = true)]
async fn one_manifest_installs_and_recovers_the_newest_generation() {
    let mut installed = setup(automatic(), Some(Vec::new()));
    installed.settle().await;
    assert!(installed.is("Ready") && installed.calls("restore").is_empty());
    assert_eq!(installed.status().restore, None);

    let mut recovered = setup(automatic(), Some(generations()));
    for _ in 0..20 {
        recovered.restart_operator();
        recovered.run(1).await;
    }
    assert!(recovered.is("Ready"));
    assert_eq!(
        json!(recovered.status().restore),
        json!({ "source": "third", "groups": [{ "group": 0, "time": "1970-01-01T00:00:05.000Z", "revision": 116 }] })
    );
    let note = "from cluster third to revision 116, committed at 1970-01-01T00:00:05.000Z";
    assert!(events(&recovered, "Restored").contains(note));

    let plain = TestEnv::formed(json!({ "backup": { "store": store() } })).await;
    assert_eq!(template(&recovered), template(&plain));
}

#[tokio::test(start_paused = true)]
async fn doubt_about_the_source_holds_until_it_is_resolved() {
    let changed = |change: fn(&mut Archive)| {
        let mut only = archive("first", None);
        change(&mut only);
        Some(vec![only])
    };
    for (archives, reason, says) in [
        (None, "SourceUnknown", "503 Slow Down"),
        (
            Some(vec![archive("a", None), archive("b", None)]),
            "SourceUnknown",
            "unrelated archives (a, b)",
        ),
        (
            changed(|one| one.active = true),
            "SourceActive",
            "cluster first",
        ),
        (
            changed(|one| one.window = None),
            "SourceUnknown",
            "no complete snapshot",
        ),
        (
            changed(|one| one.groups = 2),
            "SourceUnknown",
            "had 2 groups",
        ),
    ] {
        let mut env = setup(automatic(), archives);
        env.run(10).await;
        env.assert_holds(reason);
        env.assert_holds(says);
        assert!(env.published(reason) && !env.is("Available"));
        assert_eq!(env.calls(""), [""; 0], "{says}");
        env.nodes.0.lock().store_is_down = false;
        env.nodes.0.lock().archives = generations();
        env.settle().await;
        assert_eq!(env.status().restore.unwrap().source.unwrap().0, "third");
    }
}

#[tokio::test(start_paused = true)]
async fn all_groups_restore_the_source_that_group_0_chose() {
    let two = Archive {
        groups: 2,
        ..archive("first", None)
    };
    let mut env = setup(automatic(), Some(vec![two]));
    env.add_group();
    env.run(10).await;
    assert!(!env.is("Available"), "group 1 is still restoring");
    env.nodes.0.lock().store_is_down = true;
    env.others[0].nodes.0.lock().job.phase = Phase::Completed;
    env.settle().await;
    let source = env.others[0].nodes.0.lock().backup.restored_from.clone();
    assert_eq!(source.unwrap().cluster.0, "first");
    assert_eq!(env.status().restore.unwrap().groups.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_restores_the_archive_of_its_own_name_and_no_other() {
    let by = |pod_domain: &str, name, parent| Archive {
        writer: Some(format!("{pod_domain}.svc:7701")),
        ..archive(name, parent)
    };
    let own = |name, parent| by("orders-g0-1.orders-g0-peers.shop", name, parent);
    let elsewhere = |name, parent| by("orders-g0-1.orders-g0-peers.staging", name, parent);
    let similar = by("my-orders-g0-0.my-orders-g0-peers.shop", "b", None);
    let rehearsal = Archive {
        restored_from: archive("b", Some("a")).restored_from.map(|from| Source {
            restored_at_ms: 5,
            ..from
        }),
        ..elsewhere("b", None)
    };
    for (archives, expected) in [
        (Some(vec![]), Ok(None)),
        (Some(vec![elsewhere("a", None), similar]), Ok(None)),
        (
            Some(vec![own("a", None), own("b", Some("a"))]),
            Ok(Some("b")),
        ),
        (Some(vec![own("a", None), rehearsal]), Ok(Some("a"))),
        (
            Some(vec![own("a", None), elsewhere("b", Some("a"))]),
            Err("under another name, as cluster b"),
        ),
        (
            Some(vec![own("a", None), own("b", None)]),
            Err("unrelated archives (a, b)"),
        ),
        (
            Some(vec![archive("a", None)]),
            Err("does not say which FlowerCluster"),
        ),
        (None, Err("cannot be listed")),
    ] {
        let mut env = setup(json!({ "backup": { "store": store() } }), archives);
        env.run(20).await;
        let source = env.status().restore.and_then(|restore| restore.source);
        assert_eq!(source.map(|id| id.0).as_deref(), expected.unwrap_or(None));
        assert_eq!(env.is("Ready"), expected.is_ok(), "{expected:?}");
        expected.err().inspect(|says| env.assert_holds(says));
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_cluster_is_ready_once_it_has_its_files_and_says_that_it_holds_its_jobs() {
    let mut env = setup(restore_to("2026-01-01T00:00:00Z"), None);
    env.nodes.0.lock().backup.restoring_files = true;
    env.nodes.0.lock().backup.jobs_held = Some(JobHold::EarlierState);
    env.run(20).await;
    env.assert_holds("copying the uploaded files");
    assert!(env.is("Available") && !env.is("Ready"));
    env.nodes.0.lock().backup.restoring_files = false;
    env.settle().await;
    assert!(env.is("Ready") && env.is("JobsHeld"));
    assert!(events(&env, "JobsHeld").contains("kubectl flower jobs orders release"));
    env.nodes.0.lock().backup.jobs_held = None;
    env.settle().await;
    assert!(!env.is("JobsHeld"));
}

/// Why the cluster is stalled, if it is.
fn stall(env: &TestEnv) -> String {
    assert_ne!(env.is("Ready"), env.is("Stalled"));
    let hold = env.status().plan.and_then(|plan| plan.message);
    hold.filter(|_| env.is("Stalled")).unwrap_or_default()
}

fn restore_to(time: &str) -> Value {
    json!({ "restore": { "store": store(), "clusterId": "first", "time": time } })
}

#[tokio::test(start_paused = true)]
async fn a_restore_target_that_changes_too_late_stalls_the_cluster() {
    let [first, second] = ["2026-01-01T00:00:00Z", "2026-01-01T01:00:00Z"];
    let mut env = setup(restore_to(first), None);
    env.settle().await;
    assert_eq!(stall(&env), "");
    for (field, value) in [
        ("time", "2025-12-31T00:00:00Z"),
        ("time", second),
        ("clusterId", "second"),
    ] {
        let live = env.object();
        env.edit(|spec| spec["restore"][field] = json!(value));
        let effects = preview::cluster(Some(&live), &env.object());
        assert_eq!(effects[0].kind, EffectKind::Refused, "{effects:?}");
        env.run(3).await;
        let cause = "changed after the restore of the state at 2026-01-01T00:00:00Z of cluster first in s3://bucket/shop began";
        assert!(stall(&env).contains(cause), "{}", stall(&env));
        assert!(events(&env, "RestoreIgnored").contains(cause));

        // The same time in another zone.
        let live = env.object();
        env.edit(|spec| {
            spec["restore"] = restore_to("2026-01-01T01:00:00+01:00")["restore"].take()
        });
        assert_eq!(preview::cluster(Some(&live), &env.object()), []);
        env.settle().await;
        assert_eq!(stall(&env), "");
    }

    for (phase, is_too_late) in [(Phase::Failed, false), (Phase::Running, true)] {
        let mut env = setup(restore_to(first), None);
        let job = Job {
            phase,
            ..Job::default()
        };
        env.nodes.0.lock().job = job.clone();
        env.run(10).await;
        env.nodes.0.lock().backup.restore = Some(job);
        env.edit(|spec| spec["restore"]["time"] = json!(second));
        env.run(2).await;
        env.nodes.0.lock().job.phase = Phase::Completed;
        env.run(20).await;
        assert_eq!(stall(&env).contains("no effect"), is_too_late);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_onto_retained_volumes_stalls_the_cluster() {
    for earlier in [json!({}), restore_to("2026-01-01T00:00:00Z")] {
        let mut env = setup(earlier, None);
        env.settle().await;
        env.edit_all(|object| {
            object["status"] = Value::Null;
            object["spec"]["restore"] = restore_to("2026-01-01T01:00:00Z")["restore"].take();
        });
        for _ in 0..10 {
            env.run(1).await;
            assert!(!env.is("Ready"));
        }
        let claims = [env.api.get(&claim(0)).unwrap()];
        let planned =
            preview::observed_cluster(None, &env.object(), Some(&claims), (env.ctx.now)());
        let planned = json!(planned).to_string();
        let expected = "while the claims data-orders-g0-0 hold data";
        assert!(planned.contains(expected), "{planned}");
        assert!(stall(&env).contains("the volumes already held data"));
        assert!(events(&env, "RestoreIgnored").contains("the volumes already held data"));

        env.edit(|spec| spec["restore"] = Value::Null);
        env.settle().await;
        assert_eq!(stall(&env), "");
    }
}

#[tokio::test(start_paused = true)]
async fn the_plan_accepts_the_removal_of_standby_but_no_new_restore() {
    let env = TestEnv::formed(json!({})).await;
    env.edit(|spec| spec["restore"] = json!({ "store": store(), "standby": "Promote" }));
    let live = env.object();
    let refusal = |restore: Value| {
        env.edit(|spec| spec["restore"] = restore);
        let mut effects = preview::cluster(Some(&live), &env.object()).into_iter();
        effects.find_map(|one| (one.kind == EffectKind::Refused).then_some(one.message))
    };
    assert_eq!(refusal(json!({ "store": store() })), None);
    for restore in [
        json!({ "store": store(), "time": "2026-01-01T00:00:00Z" }),
        json!({ "store": store(), "revision": 7 }),
        json!({ "store": store(), "keptSnapshot": "monthly" }),
    ] {
        let message = refusal(restore).unwrap();
        assert!(message.contains("spec.restore has no effect"), "{message}");
    }
}

#[test]
fn it_excludes_an_explicit_restore() {
    let mut spec = automatic();
    spec["restore"] = json!({ "store": store() });
    let refusal = validate(&flower_cluster("orders", spec), IMAGE).unwrap_err();
    assert!(refusal.message.contains("only one of"));
}

#[tokio::test(start_paused = true)]
async fn a_lost_group_is_restored_on_request_and_gets_the_addresses() {
    let mut env = setup(
        json!({ "replicas": 1, "backup": { "store": store() } }),
        Some(Vec::new()),
    );
    env.add_group();
    env.settle().await;
    let pod = "v1/namespaces/shop/pods/orders-g1-0";
    env.delete("v1/namespaces/shop/persistentvolumeclaims/data-orders-g1-0");
    env.delete(pod);
    env.turn();
    let lost = env.others[0].nodes.clone();
    lost.0.lock().partitioning.groups.clear();
    lost.0.lock().job.phase = Phase::Completed;
    env.run(5).await;
    env.assert_holds("kubectl annotate pod orders-g1-0 flowerdb.dev/restore=true");
    assert!(env.others[0].calls("restore").is_empty());

    env.change(pod, |pod| {
        pod["metadata"]["annotations"]["flowerdb.dev/restore"] = json!("true")
    });
    env.settle().await;
    assert!(env.is("Ready"));
    assert_eq!(env.others[0].calls("restore").len(), 1);
    assert_eq!(lost.0.lock().partitioning.groups.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn an_automatic_restore_follows_promotions_back_into_its_store() {
    let left = |name, parent, standby: &str| Archive {
        superseded_by: Some(ClusterId(standby.into())),
        ..archive(name, parent)
    };
    for (parent, expected) in [("west2", Some("east3")), ("stranger", None)] {
        let archives = vec![
            left("east1", None, "west1"),
            left("east2", Some("west1"), "west2"),
            archive("east3", Some(parent)),
        ];
        let mut env = setup(automatic(), Some(archives));
        env.run(15).await;
        let source = env.status().restore.and_then(|restore| restore.source);
        assert_eq!(source.map(|id| id.0).as_deref(), expected);
        assert_eq!(env.is("Available"), expected.is_some());
    }
}

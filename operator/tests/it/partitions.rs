//! The FlowerPartition controller against the in-memory API server and nodes, in simulated time.

use std::sync::Arc;

use flower_api::partitions::Quota;
use flower_operator::crd::partition::FlowerPartition;
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::support::{
    apiserver::NEVER,
    tenants::{Fleet, key, wait},
    test_env::{ROOT, TestEnv},
};

const READY: &str = "Active AsDesired";

/// Two groups and the ready partition `acme`, in group 0 and with the policy `Delete`.
async fn with_acme() -> Fleet {
    let fleet = Fleet::with_groups(2).await;
    fleet.declare("acme", json!({ "group": 0, "deletionPolicy": "Delete" }));
    wait(3).await;
    assert_eq!(fleet.summary("acme"), READY);
    fleet.catalog.lock().log.clear();
    fleet
}

#[tokio::test(start_paused = true)]
async fn a_partition_follows_its_spec_and_outlives_its_object() {
    let fleet = Fleet::with_groups(2).await;
    let quota =
        json!({ "storedBytes": "1.5Mi", "fileBytes": "2Gi", "callsPerSecond": 200, "watches": 0 });
    let spec = json!({ "partitionName": "acme_eu", "group": 1, "quota": quota });
    fleet.declare("acme", spec);
    wait(3).await;
    let created = fleet.partition("acme_eu").expect("the partition");
    let quota = Quota {
        stored_bytes: Some(3 << 19),
        file_bytes: Some(2 << 30),
        calls_per_second: Some(200),
        watches: Some(0),
    };
    assert_eq!((created.group, created.quota), (1, quota));
    assert_eq!(fleet.summary("acme"), READY);

    // Changes by hand are undone.
    fleet.alter("acme_eu", |one| (one.group, one.quota.watches) = (0, None));
    wait(25).await;
    assert_eq!(fleet.partition("acme_eu"), Some(created));

    fleet.edit("acme", "group", json!(0));
    fleet.edit("acme", "quota", json!({}));
    wait(3).await;
    let moved = fleet.partition("acme_eu").expect("the partition");
    assert!(moved.group == 0 && moved.quota.is_unlimited(), "{moved:?}");
    assert_eq!(fleet.object("acme")["status"]["group"], 0);

    assert!(!fleet.is_held("acme"));
    assert_eq!(fleet.catalog.lock().declared, ["acme_eu"]);
    fleet.delete("acme");
    wait(25).await;
    assert!(fleet.catalog.lock().declared.is_empty());
    assert_eq!(fleet.partition("acme_eu"), Some(moved));
}

#[tokio::test(start_paused = true)]
async fn an_existing_partition_is_adopted_and_only_large_changes_of_size_are_written() {
    let fleet = Fleet::with_groups(2).await;
    fleet.create("acme", 1, 10 << 20);
    fleet.declare("acme", json!({}));
    wait(3).await;
    assert_eq!(fleet.summary("acme"), READY);
    assert_eq!(fleet.object("acme")["status"]["group"], 1);
    for (mebibytes, shown) in [(11, "10 MiB"), (12, "12 MiB"), (5, "5.0 MiB")] {
        fleet.create("acme", 1, mebibytes << 20);
        wait(25).await;
        assert_eq!(fleet.object("acme")["status"]["size"], shown);
    }
    assert_eq!(fleet.calls(), [""; 0]);

    fleet.catalog.lock().partitions.clear();
    wait(25).await;
    assert_eq!(fleet.calls(), ["create acme"]);
    assert!(fleet.events()[0].starts_with("PartitionRecreated"));
}

#[tokio::test(start_paused = true)]
async fn moves_out_of_a_group_take_turns_and_an_undone_one_is_retried() {
    let fleet = Fleet::with_groups(2).await;
    fleet.catalog.lock().slow_moves = true;
    for name in ["a", "b"] {
        fleet.create(name, 0, 1);
        fleet.declare(name, json!({ "group": 1 }));
    }
    wait(60).await;
    assert_eq!(fleet.calls(), ["move a"]);
    assert_eq!(fleet.summary("a"), "Moving Moving");
    assert_eq!(fleet.summary("b"), "Active Moving");

    fleet.alter("a", |one| one.moving_to = None);
    fleet.edit("b", "quota", json!({}));
    wait(1).await;
    assert_eq!(fleet.summary("a"), "Active MoveFailed");
    for name in ["b", "a"] {
        fleet.alter(name, |one| {
            one.group = one.moving_to.take().expect("a move");
        });
        wait(25).await;
        assert_eq!(fleet.summary(name), READY);
    }
    assert_eq!(fleet.calls(), ["move a", "move b", "move a"]);
}

#[tokio::test(start_paused = true)]
async fn bad_input_gets_a_condition_and_changes_nothing() {
    let fleet = Fleet::with_groups(2).await;
    let huge = json!({ "quota": { "storedBytes": "9Pi" } });
    let cases = [
        ("a.b", json!({}), "NameInvalid"),
        ("huge", huge, "QuantityInvalid"),
        ("far", json!({ "group": 2 }), "UnknownGroup"),
        ("lost", json!({ "clusterName": "other" }), "ClusterMissing"),
    ];
    for (name, mut spec, reason) in cases {
        spec["deletionPolicy"] = json!("Delete");
        fleet.declare(name, spec);
        wait(2).await;
        assert_eq!(fleet.summary(name), format!("Pending {reason}"));
        assert!(!fleet.is_held(name));
    }
    assert_eq!(fleet.calls(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_waits_for_a_group_that_is_being_added() {
    for spec in [json!({ "group": 1 }), json!({})] {
        let mut fleet = Fleet::with_groups(1).await;
        fleet.env.add_group();
        fleet.declare("acme", spec);
        wait(2).await;
        assert_eq!(fleet.summary("acme"), "Pending WaitingForGroups");
        fleet.env.settle().await;
        wait(2).await;
        assert_eq!(fleet.summary("acme"), READY);
    }
}

#[tokio::test(start_paused = true)]
async fn a_second_object_for_a_partition_changes_nothing_until_it_is_the_only_one() {
    let fleet = with_acme().await;
    // Both sort before the first object, and have the same creation time.
    let spec = json!({ "partitionName": "acme", "group": 1, "deletionPolicy": "Delete" });
    for name in ["a", "ab"] {
        fleet.declare(name, spec.clone());
    }
    wait(3).await;
    assert_eq!(fleet.summary("a"), "Pending DuplicatePartition");
    assert_eq!(fleet.summary("acme"), READY);
    fleet.delete("a");
    wait(3).await;
    assert_eq!(fleet.calls(), [""; 0]);

    fleet.delete("acme");
    wait(3).await;
    assert!(!fleet.is_held("acme") && fleet.is_held("ab"));
    assert_eq!(fleet.summary("ab"), READY);
    assert_eq!(fleet.calls(), ["move acme"]);
}

#[tokio::test(start_paused = true)]
async fn a_paused_or_hibernated_cluster_defers_changes_and_deletions() {
    for (field, summary) in [
        ("paused", "Active Paused"),
        ("hibernated", "Unavailable Hibernated"),
    ] {
        let fleet = with_acme().await;
        fleet.env.edit(|spec| spec[field] = json!(true));
        fleet.edit("acme", "group", json!(1));
        wait(3).await;
        assert_eq!(fleet.summary("acme"), summary);
        fleet.delete("acme");
        fleet.env.api.take_log();
        wait(120).await;
        assert!(fleet.summary("acme").starts_with("Deleting"));
        assert_eq!(fleet.env.api.take_log().len(), 1, "one status write");
        assert!(fleet.is_held("acme") && fleet.calls().is_empty());

        fleet.env.edit(|spec| spec[field] = json!(false));
        wait(3).await;
        assert!(!fleet.is_held("acme"));
        assert_eq!(fleet.calls(), ["delete acme"]);
        assert!(fleet.events()[0].starts_with("PartitionDeleted"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_ends_without_the_data_when_the_cluster_or_the_policy_goes() {
    let changes: [fn(&Fleet); 4] = [
        |fleet| fleet.env.delete(ROOT),
        |fleet| {
            let time = json!("2026-01-03T00:00:00Z");
            let env = &fleet.env;
            env.edit_all(|all| all["metadata"]["deletionTimestamp"] = time);
        },
        |fleet| {
            let env = &fleet.env;
            env.edit_all(|all| all["status"]["clusterId"] = json!("a replacement"));
        },
        |fleet| fleet.edit("acme", "deletionPolicy", json!("Retain")),
    ];
    for change in changes {
        let fleet = with_acme().await;
        fleet.env.edit(|spec| spec["hibernated"] = json!(true));
        fleet.delete("acme");
        wait(3).await;
        assert!(fleet.is_held("acme"));
        change(&fleet);
        wait(3).await;
        assert!(!fleet.is_held("acme") && fleet.calls().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn data_is_deleted_only_if_the_live_objects_agree_with_the_cache() {
    type Objects = std::collections::BTreeMap<String, Value>;
    fn spec<'a>(objects: &'a mut Objects, key: &str) -> &'a mut Value {
        &mut objects.get_mut(key).expect("the object")["spec"]
    }
    let unseen: [fn(&mut Objects); 3] = [
        |all| spec(all, &key("acme"))["deletionPolicy"] = json!("Retain"),
        |all| spec(all, ROOT)["paused"] = json!(true),
        |all| {
            let mut heir = all[&key("acme")].clone();
            heir["metadata"] = json!({ "name": "heir", "namespace": "shop", "uid": "heir" });
            heir["spec"]["partitionName"] = json!("acme");
            all.insert(key("heir"), heir);
        },
    ];
    for change in unseen {
        let fleet = with_acme().await;
        fleet.delete("acme");
        // This bypasses the watches.
        change(&mut fleet.env.api.0.lock().objects);
        wait(30).await;
        assert_eq!(fleet.calls(), [""; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_lasting_outage_is_reported_and_nothing_is_created_meanwhile() {
    let whole: fn(&Fleet, bool) = |fleet, down| {
        for env in [&fleet.env, &fleet.env.others[0]] {
            let mut group = env.nodes.0.lock();
            group.nodes.values_mut().for_each(|node| node.up = !down);
        }
    };
    let group: fn(&Fleet, bool) =
        |fleet, down| fleet.catalog.lock().down = Vec::from_iter(down.then_some(0));
    for (fail, reason) in [(whole, "ClusterUnavailable"), (group, "GroupUnavailable")] {
        let fleet = with_acme().await;
        let before = fleet.object("acme");
        fail(&fleet, true);
        fleet.declare("new", json!({}));
        wait(40).await;
        assert_eq!(fleet.object("acme"), before);
        assert_eq!(fleet.summary("new"), format!("Pending {reason}"));
        wait(50).await;
        assert_eq!(fleet.summary("acme"), format!("Unavailable {reason}"));
        assert_eq!(fleet.calls(), [""; 0]);
        fail(&fleet, false);
        wait(25).await;
        assert_eq!([fleet.summary("acme"), fleet.summary("new")], [READY; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_call_is_reported_and_retried_less_and_less_often() {
    let fleet = with_acme().await;
    fleet.catalog.lock().down = vec![0];
    fleet.delete("acme");
    wait(600).await;
    assert_eq!(fleet.summary("acme"), "Deleting RequestRefused");
    assert!(
        (3..12).contains(&fleet.calls().len()),
        "{:?}",
        fleet.calls()
    );
    fleet.catalog.lock().down.clear();
    wait(330).await;
    assert!(!fleet.is_held("acme") && fleet.partition("acme").is_none());
}

#[tokio::test(start_paused = true)]
async fn an_address_that_passes_to_another_cluster_is_not_used() {
    let fleet = with_acme().await;
    for env in [&fleet.env, &fleet.env.others[0]] {
        for node in env.nodes.0.lock().nodes.values_mut() {
            node.cluster = Some(flower_api::ids::ClusterId("another".to_owned()));
        }
    }
    fleet.delete("acme");
    wait(3).await;
    assert_eq!(fleet.summary("acme"), "Deleting ClusterUnavailable");
    assert_eq!(fleet.calls(), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_successor_finishes_after_a_kill_at_any_step() {
    // The controller stops after each of its four calls to the nodes, or at a write.
    let calls = (1..=4).map(|call| (Some(call), None));
    for (call, write) in calls.chain([(None, Some("PATCH")), (None, Some("PUT"))]) {
        let mut fleet = Fleet::with_groups(2).await;
        fleet.catalog.lock().hang_at = call;
        let spec = json!({ "group": 0, "quota": { "watches": 5 }, "deletionPolicy": "Delete" });
        for stage in 0..3 {
            let hang = write.map(|method| (key("acme"), method.to_owned(), NEVER));
            fleet.env.api.0.lock().failures.extend(hang);
            match stage {
                0 => fleet.declare("acme", spec.clone()),
                1 => fleet.edit("acme", "group", json!(1)),
                _ => fleet.delete("acme"),
            }
            wait(3).await;
            fleet.kill();
            fleet.env.api.0.lock().failures.clear();
            fleet.restart().await;
            wait(3).await;
            let found = fleet.partition("acme");
            let found = found.map(|one| (one.group, one.quota.watches));
            assert_eq!(found, (stage < 2).then_some((stage, Some(5))));
            assert_eq!(fleet.is_held("acme"), stage < 2);
            assert!(stage == 2 || fleet.summary("acme") == READY);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_partitions_at_rest_cause_no_api_request() {
    let mut fleet = with_acme().await;
    fleet.create("acme", 0, 4_000);
    wait(25).await;
    fleet.kill();
    let mut object = fleet.object("acme");
    for number in 1..10_000 {
        let name = format!("tenant-{number}");
        object["metadata"]["name"] = json!(name);
        object["metadata"]["uid"] = json!(name);
        let mut api = fleet.env.api.0.lock();
        api.objects.insert(key(&name), object.clone());
        fleet.create(&name, 0, 4_000 + number % 100);
    }
    fleet.env.api.take_log();
    fleet.restart().await;
    wait(5).await;
    let start = fleet.env.api.take_log();
    let reads = ["GET", "WATCH"];
    assert!(start.iter().all(|seen| reads.contains(&&*seen.method)));
    fleet.catalog.lock().lists = 0;
    wait(40).await;
    assert_eq!(fleet.env.api.take_log(), []);
    assert_eq!(fleet.catalog.lock().lists, 2);

    fleet.edit("tenant-9999", "group", json!(1));
    wait(1).await;
    assert_eq!(fleet.summary("tenant-9999"), READY);
    assert_eq!(fleet.calls(), ["move tenant-9999"]);
}

/// Collects log lines.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().write(bytes)
    }
    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_crd_is_logged_once_and_used_when_it_appears() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone());
    let _guard = tracing::subscriber::set_default(subscriber.finish());
    let env = TestEnv::formed(json!({ "replicas": 1 })).await;
    let missing = ("flowerpartitions".to_owned(), "GET".to_owned(), 404);
    env.api.0.lock().failures.extend(vec![missing; 5]);
    let fleet = Fleet::start(env).await;
    fleet.declare("acme", json!({}));
    wait(110).await;
    assert_eq!(fleet.summary("acme"), READY);
    let text = String::from_utf8(log.0.lock().clone()).expect("text");
    assert_eq!(text.matches("CRD is not installed").count(), 1, "{text}");
}

#[test]
fn the_api_server_refuses_bad_names_and_a_change_of_identity() {
    let object = |name: &str, cluster: &str, partition: Option<&str>| -> FlowerPartition {
        let spec = json!({ "clusterName": cluster, "partitionName": partition });
        let object = json!({ "metadata": { "name": name }, "spec": spec });
        serde_json::from_value(object).expect("a FlowerPartition")
    };
    let (plain, named) = (object("a", "db", None), object("a.b", "db", Some("a_b")));
    for valid in [&plain, &named] {
        assert!(valid.validate_cel().is_ok() && valid.validate_cel_update(valid).is_ok());
    }
    assert!(object("a.b", "db", None).validate_cel().is_err());
    for (old, new) in [
        (&plain, object("a", "other", None)),
        (&plain, object("a", "db", Some("b"))),
        (&named, object("a.b", "db", Some("b"))),
        (&named, object("a", "db", None)),
    ] {
        assert!(new.validate_cel_update(old).is_err(), "{new:?}");
    }
}

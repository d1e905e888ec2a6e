//! The conditions that GitOps tools read, through the life of each kind. With `KSTATUS_STATES` set,
//! the objects are also written to that folder, for `e2e/checks/kstatus` to run the real tools over them.

use std::path::Path;

use flower_api::backup::Phase;
use flower_operator::crd::generate;
use serde_json::{Value, json};

use super::{
    backup, restores,
    support::{
        tenants::{Fleet, wait},
        test_env::{ROOT, TestEnv},
    },
};

/// The conditions that an object should have, and the verdicts of kstatus and Argo CD.
type Expected = (&'static [&'static str], &'static str, &'static str);

const UNSEEN: Expected = (&[], "InProgress", "Progressing");
const WORKING: Expected = (&["Reconciling"], "InProgress", "Progressing");
const STALLED: Expected = (&["Stalled"], "Failed", "Degraded");
const DONE: Expected = (&[], "Current", "Healthy");

/// The recorded states of one kind.
struct States {
    kind: &'static str,
    all: Vec<Value>,
}

impl States {
    fn of(kind: &'static str) -> Self {
        let all = Vec::new();
        Self { kind, all }
    }

    /// Records an object as the API server returns it, with the schema's default for its status.
    fn expect(&mut self, name: &str, mut object: Value, (conditions, kstatus, argo): Expected) {
        if object["status"].is_null() {
            object["status"] = self.schema()["properties"]["status"]["default"].take();
            assert_eq!(object["status"]["observedGeneration"], -1, "{name}");
        }
        let all = object["status"]["conditions"].as_array().into_iter();
        let found: Vec<&str> = all
            .flatten()
            .filter_map(|one| one["type"].as_str())
            .filter(|type_| ["Reconciling", "Stalled"].contains(type_))
            .collect();
        assert_eq!(found, conditions, "{name}: {:#}", object["status"]);
        let state = json!({ "name": name, "kstatus": kstatus, "argo": argo, "object": object });
        self.all.push(state);
    }

    fn schema(&self) -> Value {
        let yaml = generate::yaml().expect("YAML");
        let mut crd = serde_saphyr::from_multiple::<Value>(&yaml)
            .expect("CRDs")
            .into_iter()
            .find(|crd| crd["spec"]["names"]["kind"] == self.kind)
            .expect("the kind");
        crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"].take()
    }

    fn export(self) {
        if let Some(folder) = std::env::var_os("KSTATUS_STATES") {
            let path = Path::new(&folder).join(format!("{}.json", self.kind));
            std::fs::write(path, json!(self.all).to_string()).expect("the file");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_is_current_only_when_it_runs_its_spec() {
    let mut states = States::of("FlowerCluster");
    let mut expect = |name: &str, env: &TestEnv, expected| {
        states.expect(name, env.api.get(ROOT).expect("the object"), expected);
    };
    let bundle = json!({ "configMapKeyRef": { "name": "app", "key": "app.js" } });
    let mut env = TestEnv::new(json!({ "app": { "bundle": bundle } }));
    expect("created", &env, UNSEEN);
    while !env.is("Ready") {
        env.run(1).await;
        expect("forming", &env, WORKING);
    }
    expect("ready, but without its ConfigMap", &env, WORKING);
    env.bundle("first");
    env.settle().await;
    expect("ready", &env, DONE);
    env.bundle("a syntax error");
    env.run(3).await;
    expect("bundle rejected", &env, STALLED);
    env.bundle("second");
    env.settle().await;

    env.edit(|spec| spec["image"] = json!("registry.example/flower:2"));
    expect("edited", &env, UNSEEN);
    env.run(3).await;
    expect("rolling out", &env, WORKING);
    env.settle().await;
    env.edit(|spec| spec["replicas"] = json!(4));
    env.run(1).await;
    expect("spec refused", &env, STALLED);
    env.edit(|spec| spec["replicas"] = json!(3));
    env.settle().await;
    expect("corrected", &env, DONE);

    for (field, kstatus) in [("paused", "Current"), ("hibernated", "InProgress")] {
        env.edit(|spec| spec[field] = json!(true));
        env.run(6).await;
        expect(field, &env, (&[], kstatus, "Suspended"));
        env.edit(|spec| spec[field] = json!(false));
        env.settle().await;
    }
    (0..3).for_each(|ordinal| env.node(ordinal, |node| node.up = false));
    env.run(2).await;
    expect("no leader", &env, WORKING);

    let env = TestEnv::new(json!({ "resources": { "limits": { "memory": "1Mi" } } }));
    env.reconcile().await;
    expect("refused from the start", &env, STALLED);
    states.export();
}

#[tokio::test(start_paused = true)]
async fn a_partition_is_current_only_in_its_group() {
    let mut states = States::of("FlowerPartition");
    let fleet = Fleet::with_groups(2).await;
    fleet.catalog.lock().slow_moves = true;
    fleet.declare("acme", json!({ "group": 0 }));
    states.expect("created", fleet.object("acme"), UNSEEN);
    fleet.declare("lost", json!({ "clusterName": "other" }));
    fleet.declare("twin", json!({ "partitionName": "acme" }));
    wait(3).await;
    states.expect("ready", fleet.object("acme"), DONE);
    states.expect("no cluster", fleet.object("lost"), WORKING);
    states.expect("duplicate", fleet.object("twin"), STALLED);
    fleet.edit("acme", "group", json!(7));
    states.expect("edited", fleet.object("acme"), UNSEEN);
    wait(3).await;
    states.expect("unknown group", fleet.object("acme"), STALLED);
    fleet.edit("acme", "group", json!(1));
    wait(3).await;
    states.expect("moving", fleet.object("acme"), WORKING);
    fleet.env.edit(|spec| spec["hibernated"] = json!(true));
    wait(3).await;
    let suspended = (WORKING.0, "InProgress", "Suspended");
    states.expect("hibernated", fleet.object("acme"), suspended);
    states.export();
}

#[tokio::test(start_paused = true)]
async fn a_backup_is_current_once_complete_even_if_an_older_operator_ended_it() {
    let mut states = States::of("FlowerBackup");
    let store = json!({ "url": "s3://bucket/shop", "workloadIdentity": true });
    let mut env = TestEnv::new(json!({ "replicas": 1, "backup": { "store": store } }));
    let key = |name: &str| format!("flowerdb.dev/v1alpha1/namespaces/shop/flowerbackups/{name}");
    let object = |env: &TestEnv, name: &str| env.api.get(&key(name)).expect("the object");
    backup::request(&env, "good").await;
    states.expect("pending", object(&env, "good"), WORKING);
    let mut created = object(&env, "good");
    created["status"].take();
    states.expect("created", created, UNSEEN);
    env.settle().await;
    backup::request(&env, "good").await;
    states.expect("running", object(&env, "good"), WORKING);
    for (name, phase, expected) in [
        ("good", Phase::Completed, DONE),
        ("bad", Phase::Failed, STALLED),
    ] {
        backup::respond(&env, phase);
        backup::request(&env, name).await;
        states.expect(name, object(&env, name), expected);
        env.change(&key(name), |object| {
            let status = object["status"].as_object_mut().expect("a status");
            status.retain(|field, _| !["conditions", "observedGeneration"].contains(&&**field));
        });
        let requests = env.calls("backup").len();
        backup::request(&env, name).await;
        states.expect(&format!("{name}, older"), object(&env, name), expected);
        assert_eq!(env.calls("backup").len(), requests);
    }
    states.export();
}

#[tokio::test(start_paused = true)]
async fn a_restore_is_current_once_it_has_run_or_is_undone() {
    let (mut states, fleet) = (States::of("FlowerRestore"), restores::with_tenant().await);
    let object = || fleet.env.api.get(restores::KEY).expect("the object");
    restores::declare(&fleet, json!({}));
    states.expect("created", object(), UNSEEN);
    wait(10).await;
    states.expect("completed", object(), DONE);
    fleet
        .env
        .change(restores::KEY, |object| object["spec"]["undo"] = json!(true));
    states.expect("edited", object(), UNSEEN);
    wait(10).await;
    states.expect("undone", object(), DONE);
    for (name, changes, expected) in [
        ("waiting", json!({ "partitionName": "other" }), WORKING),
        ("failed", json!({ "time": "1970-01-01T00:00:00Z" }), STALLED),
    ] {
        fleet.env.delete(restores::KEY);
        restores::declare(&fleet, changes);
        wait(10).await;
        states.expect(name, object(), expected);
    }
    states.export();
}

#[tokio::test(start_paused = true)]
async fn the_scale_subresource_counts_replicas_per_group() {
    let crd = generate::flower_clusters();
    let path = &crd["spec"]["versions"][0]["subresources"]["scale"]["statusReplicasPath"];
    let pointer = path.as_str().expect("a path").replace('.', "/");
    let scale = |env: &TestEnv| {
        let object = env.api.get(ROOT).expect("the object");
        object.pointer(&pointer).and_then(Value::as_i64)
    };
    let mut env = TestEnv::new(json!({}));
    env.add_group();
    env.settle().await;
    assert_eq!((scale(&env), env.status().replicas), (Some(3), 6));

    // It reaches the spec only when the last group does.
    env.others[0].nodes.0.lock().leader = None;
    for node in env.others[0].nodes.0.lock().nodes.values_mut() {
        node.up = false;
    }
    env.edit(|spec| spec["replicas"] = json!(1));
    env.run(30).await;
    assert_eq!((scale(&env), env.status().replicas), (Some(3), 4));
}

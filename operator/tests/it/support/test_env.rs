//! An in-memory Kubernetes cluster: the API server, a StatefulSet controller and kubelet that
//! create pods, and the nodes in those pods. Time advances in discrete steps.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::tls::TlsStatus;
use flower_operator::pki::Pki;
use flower_operator::{
    backoff::Backoff,
    context::{Ctx, Settings},
    controller::reconciliation::{self, End},
    crd::{FlowerCluster, FlowerClusterStatus},
    events::Events,
    metrics::Metrics,
};
use k8s_openapi::jiff::Timestamp;
use kube::api::ObjectMeta;
use serde_json::{Value, json};

use super::{IMAGE, apiserver::ApiServer, fake::Fake, flower_cluster};

/// The name of the only FlowerCluster.
pub const NAME: &str = "orders";
/// The key of the FlowerCluster.
pub const ROOT: &str = "flowerdb.dev/v1alpha1/namespaces/shop/flowerclusters/orders";
/// The key of its StatefulSet.
pub const SET: &str = "apps/v1/namespaces/shop/statefulsets/orders-g0";

/// An image whose container keeps exiting.
pub const CRASHES: &str = "registry.example/flower:crashes";
/// An image whose container runs, but never responds.
pub const HANGS: &str = "registry.example/flower:hangs";

/// The fake cluster and the operator under test.
pub struct TestEnv {
    pub api: ApiServer,
    /// The Flower nodes.
    pub nodes: Fake,
    /// The operator's process.
    pub ctx: Arc<Ctx>,
    /// The data directory on each volume, by claim uid.
    volumes: BTreeMap<String, super::admin::Node>,
    /// Claim uid mounted by each running process, by pod address.
    mounts: BTreeMap<String, String>,
    /// Ordinals that cannot be scheduled.
    pub unschedulable: Vec<u32>,
    /// Ordinals whose pods cannot be created.
    pub uncreatable: Vec<u32>,
    /// Pods load their TLS files only when the test says so.
    pub secrets_stall: bool,
    /// Resizes of pods and volumes stay pending.
    pub resizes_stall: bool,
    /// The group whose pods and nodes this environment runs.
    number: u32,
    /// Groups 1 and up, on the same API server.
    pub others: Vec<TestEnv>,
}

impl TestEnv {
    /// An environment with one FlowerCluster.
    pub fn new(spec: Value) -> Self {
        let api = ApiServer::default();
        let mut object = serde_json::to_value(flower_cluster(NAME, spec)).expect("JSON");
        object["metadata"]["creationTimestamp"] = json!("2026-01-02T03:04:05Z");
        api.put(ROOT, object);
        let nodes = Fake::default();
        let ctx = Arc::new(context(&api, &nodes));
        Self {
            api,
            nodes,
            ctx,
            volumes: BTreeMap::new(),
            mounts: BTreeMap::new(),
            unschedulable: Vec::new(),
            uncreatable: Vec::new(),
            secrets_stall: false,
            resizes_stall: false,
            number: 0,
            others: Vec::new(),
        }
    }

    /// Raises `spec.groups` by one.
    pub fn add_group(&mut self) {
        let number = self.others.len() as u32 + 1;
        let other = Self {
            api: self.api.clone(),
            number,
            resizes_stall: true,
            ..Self::new(json!({}))
        };
        self.nodes.0.lock().others.push(other.nodes.clone());
        self.others.push(other);
        self.edit(|spec| spec["groups"] = json!(number + 1));
    }

    /// Simulates a restart of the operator.
    pub fn restart_operator(&mut self) {
        self.ctx = Arc::new(context(&self.api, &self.nodes));
    }

    /// The FlowerCluster.
    pub fn object(&self) -> FlowerCluster {
        let object = self.api.get(ROOT).expect("the FlowerCluster");
        serde_json::from_value(object).expect("a FlowerCluster")
    }
    /// Its metadata.
    pub fn metadata(&self) -> ObjectMeta {
        let metadata = self.api.read(ROOT, |object| object["metadata"].clone());
        serde_json::from_value(metadata.expect("the FlowerCluster")).expect("metadata")
    }
    /// Its status.
    pub fn status(&self) -> FlowerClusterStatus {
        self.object().status.unwrap_or_default()
    }
    /// Whether a condition is True.
    pub fn is(&self, type_: &str) -> bool {
        let status = self.status();
        status
            .conditions
            .iter()
            .any(|one| one.type_ == type_ && one.status == "True")
    }
    /// An environment whose cluster is ready.
    pub async fn formed(spec: Value) -> Self {
        let mut env = Self::new(spec);
        env.settle().await;
        env
    }

    /// Alternates reconciliations and steps of the fake cluster.
    pub async fn run(&mut self, passes: usize) {
        for _ in 0..passes {
            self.reconcile().await;
            self.turn();
        }
    }

    /// A condition as `STATUS REASON: MESSAGE`.
    pub fn condition(&self, type_: &str) -> String {
        let found = self
            .status()
            .conditions
            .into_iter()
            .find(|one| one.type_ == type_)
            .expect("the condition");
        format!("{} {}: {}", found.status, found.reason, found.message)
    }

    /// The uids of all objects of a resource, such as `pods`.
    pub fn uids(&self, resource: &str) -> Vec<Value> {
        let part = format!("/{resource}/");
        let state = self.api.0.lock();
        state
            .objects
            .iter()
            .filter(|(key, _)| key.contains(&part))
            .map(|(_, object)| object["metadata"]["uid"].clone())
            .collect()
    }

    /// Changes any object.
    pub fn change(&self, key: &str, change: impl FnOnce(&mut Value)) {
        let mut object = self.api.get(key).expect("the object");
        change(&mut object);
        self.api.put(key, object);
    }

    /// Changes the spec, as kubectl would.
    pub fn edit(&self, change: impl FnOnce(&mut Value)) {
        let mut object = self.api.get(ROOT).expect("the FlowerCluster");
        change(&mut object["spec"]);
        self.api.put(ROOT, object);
    }
    /// Changes the whole object, status included.
    pub fn edit_all(&self, change: impl FnOnce(&mut Value)) {
        let mut object = self.api.get(ROOT).expect("the FlowerCluster");
        change(&mut object);
        self.api.put(ROOT, object);
    }

    /// Reconciles once.
    pub async fn reconcile(&self) -> End {
        reconciliation::run(&self.ctx, &self.metadata())
            .await
            .unwrap_or_else(|error| panic!("a pass failed: {error}"))
    }

    /// Alternates reconciliations and steps until the cluster has settled.
    pub async fn settle(&mut self) -> usize {
        for count in 0..200 {
            let end = self.reconcile().await;
            self.turn();
            if end == End::Settled {
                return count;
            }
        }
        panic!(
            "not settled after 200 passes; status: {:#?}; calls: {:?}",
            self.status(),
            self.nodes.0.lock().log
        );
    }

    /// Advances everything but the operator by one step: pods follow the StatefulSet, and nodes
    /// hold elections.
    pub fn turn(&mut self) {
        self.others.iter_mut().for_each(Self::turn);
        self.pods();
        let mut group = self.nodes.0.lock();
        group.tick();
        drop(group);
        self.readiness();
        if !self.secrets_stall {
            self.load_certificates();
        }
        if !self.resizes_stall {
            self.ordinals()
                .into_iter()
                .for_each(|ordinal| self.resize(ordinal));
        }
    }

    fn address(&self, ordinal: u32) -> String {
        format!("10.0.{}.{ordinal}", self.number)
    }

    fn pods(&mut self) {
        let number = self.number;
        let set = format!("apps/v1/namespaces/shop/statefulsets/orders-g{number}");
        let has_set = self.api.contains(&set);
        let replicas = self.api.read(&set, |set| set["spec"]["replicas"].as_u64());
        let replicas = replicas.flatten().unwrap_or(0);
        let present = self.ordinals();
        let mut state = self.api.0.lock();
        for ordinal in present {
            let key = self.pod_key(ordinal);
            let orphaned =
                !has_set && state.objects[&key]["metadata"]["ownerReferences"] == json!([]);
            if !orphaned && u64::from(ordinal) >= replicas {
                state.remove(&key);
            }
        }
        let claims: Vec<String> = state
            .below("v1/namespaces/")
            .filter(|(key, claim)| {
                key.contains("/persistentvolumeclaims/")
                    && claim["metadata"].get("deletionTimestamp").is_some()
            })
            .map(|(key, _)| key.clone())
            .collect();
        for key in claims {
            let pod = key.replace("/persistentvolumeclaims/data-", "/pods/");
            if !state.objects.contains_key(&pod) {
                state.remove(&key);
            }
        }
        drop(state);
        self.processes();
        if !has_set {
            return;
        }
        for ordinal in 0..u32::try_from(replicas).expect("few") {
            self.pod(&set, ordinal);
        }
        self.processes();
    }

    fn pod(&mut self, set_key: &str, ordinal: u32) {
        let number = self.number;
        let pod = format!("v1/namespaces/shop/pods/orders-g{number}-{ordinal}");
        let claim =
            format!("v1/namespaces/shop/persistentvolumeclaims/data-orders-g{number}-{ordinal}");
        if self.api.contains(&pod) || self.uncreatable.contains(&ordinal) {
            return;
        }
        let set = self.api.get(set_key).expect("the StatefulSet");
        let labels = set["spec"]["template"]["metadata"]["labels"].clone();
        if !self.api.contains(&claim) {
            let mut spec = set["spec"]["volumeClaimTemplates"][0]["spec"].clone();
            if spec["storageClassName"].is_null() {
                spec["storageClassName"] = json!("elastic");
            }
            self.api.put(
                &claim,
                json!({
                    "apiVersion": "v1", "kind": "PersistentVolumeClaim",
                    "metadata": { "name": format!("data-orders-g{number}-{ordinal}"), "namespace": "shop", "labels": labels },
                    "spec": spec,
                    "status": { "phase": "Bound" },
                }),
            );
        }
        let mut metadata = set["spec"]["template"]["metadata"].clone();
        metadata["name"] = json!(format!("orders-g{number}-{ordinal}"));
        metadata["namespace"] = json!("shop");
        let uid = &set["metadata"]["uid"];
        metadata["ownerReferences"] = json!([{
            "apiVersion": "apps/v1", "kind": "StatefulSet", "name": set["metadata"]["name"], "uid": uid, "controller": true,
        }]);
        let state = match set["spec"]["template"]["spec"]["containers"][0]["image"] == CRASHES {
            true => json!({ "waiting": { "reason": "CrashLoopBackOff" } }),
            false => json!({ "running": {} }),
        };
        let status = if self.unschedulable.contains(&ordinal) {
            json!({ "phase": "Pending" })
        } else {
            json!({
                "phase": "Running", "podIP": self.address(ordinal),
                "containerStatuses": [{
                    "name": "flower", "ready": false, "image": "", "imageID": "",
                    "restartCount": u32::from(state["running"].is_null()), "state": state,
                }],
            })
        };
        self.api.put(
            &pod,
            json!({ "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": set["spec"]["template"]["spec"], "status": status }),
        );
    }

    /// Processes follow pods, and directories follow claims.
    fn processes(&mut self) {
        let number = self.number;
        let running: BTreeMap<String, String> = self
            .ordinals()
            .into_iter()
            .filter_map(|ordinal| {
                let ip = |pod: &Value| pod["status"]["podIP"].as_str().map(str::to_owned);
                let ip = self.api.read(&self.pod_key(ordinal), ip)??;
                let claim = self.api.uid(&format!(
                    "v1/namespaces/shop/persistentvolumeclaims/data-orders-g{number}-{ordinal}"
                ))?;
                Some((ip, claim))
            })
            .collect();
        let mut group = self.nodes.0.lock();
        let gone: Vec<String> = group
            .nodes
            .keys()
            .filter(|address| !running.contains_key(*address))
            .cloned()
            .collect();
        for address in gone {
            // Whatever a node committed is durable, even if its pod ends in the same turn.
            if let (Some(node), Some(claim)) =
                (group.nodes.remove(&address), self.mounts.remove(&address))
            {
                self.volumes.insert(claim, node);
            }
        }
        for (address, claim) in running {
            let known = self.volumes.get(&claim).cloned();
            match (group.nodes.contains_key(&address), known) {
                (true, _) => {}
                (false, Some(node)) => {
                    group.nodes.insert(address.clone(), node.restarted());
                }
                (false, None) => {
                    group.start_fresh(&address);
                }
            }
            let ordinal = super::admin::locate(&address).1;
            if let Some(version) = self.image(ordinal).as_deref().and_then(version_of) {
                let node = group.nodes.get_mut(&address).expect("just started");
                node.version = version.to_owned();
            }
            if matches!(self.image(ordinal).as_deref(), Some(CRASHES | HANGS)) {
                group.nodes.get_mut(&address).expect("just started").up = false;
            }
            let node = group.nodes[&address].clone();
            self.mounts.insert(address, claim.clone());
            self.volumes.insert(claim, node);
        }
    }

    /// Every node with TLS loads the Secret as it is now.
    fn load_certificates(&self) {
        let secret = self.api.get("v1/namespaces/shop/secrets/orders-pki");
        let pki = secret.and_then(|secret| Pki::read(&serde_json::from_value(secret).ok()?));
        let Some(pki) = pki else { return };
        for ordinal in self.ordinals() {
            let has_tls = |pod: &Value| pod["spec"].to_string().contains("FLOWER_TLS_DIR");
            if self.api.read(&self.pod_key(ordinal), has_tls) == Some(true)
                && let Some(node) = self.nodes.0.lock().nodes.get_mut(&self.address(ordinal))
            {
                node.tls = Some(loaded(&pki));
            }
        }
    }

    /// Saves each node's state to its volume, and marks pods ready once their member has joined.
    fn readiness(&mut self) {
        let number = self.number;
        for ordinal in self.ordinals() {
            let key = format!("v1/namespaces/shop/pods/orders-g{number}-{ordinal}");
            let claim = format!(
                "v1/namespaces/shop/persistentvolumeclaims/data-orders-g{number}-{ordinal}"
            );
            let node = self
                .nodes
                .0
                .lock()
                .nodes
                .get(&self.address(ordinal))
                .cloned();
            if let (Some(node), Some(uid)) = (&node, self.api.uid(&claim)) {
                self.volumes.insert(uid, node.clone());
            }
            let ready = node.is_some_and(|node| {
                let member = node
                    .configuration
                    .as_ref()
                    .is_some_and(|known| known.members.contains_key(&node.member));
                node.up && !node.broken && member && node.refused_seconds.is_none()
            });
            let is_stale = |pod: &Value| {
                let containers = &pod["status"]["containerStatuses"];
                containers.is_array() && containers[0]["ready"] != ready
            };
            if self.api.read(&key, is_stale) == Some(true) {
                self.change(&key, |pod| {
                    pod["status"]["containerStatuses"][0]["ready"] = json!(ready);
                });
            }
        }
    }

    fn ordinals(&self) -> Vec<u32> {
        let prefix = format!("v1/namespaces/shop/pods/orders-g{}-", self.number);
        let state = self.api.0.lock();
        state
            .below(&prefix)
            .filter_map(|(key, _)| key[prefix.len()..].parse().ok())
            .collect()
    }

    /// The key of one of this group's pods.
    pub fn pod_key(&self, ordinal: u32) -> String {
        format!("v1/namespaces/shop/pods/orders-g{}-{ordinal}", self.number)
    }

    /// The image of one of this group's pods.
    pub fn image(&self, ordinal: u32) -> Option<String> {
        self.api.read(&self.pod_key(ordinal), |pod| {
            Some(pod["spec"]["containers"][0]["image"].as_str()?.to_owned())
        })?
    }

    /// This group's pod template.
    pub fn template(&self) -> Value {
        let key = format!(
            "apps/v1/namespaces/shop/statefulsets/orders-g{}",
            self.number
        );
        self.api.get(&key).unwrap_or_default()["spec"]["template"].take()
    }

    /// The ordinals of this group's voters whose pods exist and work, and the number of all voters.
    pub fn working_voters(&self) -> (Vec<u32>, usize) {
        let group = self.nodes.0.lock();
        let voters = group
            .configuration()
            .map_or(Vec::new(), |one| one.voters.concat());
        let works = |ordinal: &u32| {
            let node = group.nodes.get(&self.address(*ordinal));
            self.api.contains(&self.pod_key(*ordinal))
                && node.is_some_and(|node| node.up && voters.contains(&node.member))
        };
        ((0..7).filter(works).collect(), voters.len())
    }

    /// Makes admission reject every new pod of this cluster, or none.
    pub fn reject_pods(&mut self, is_on: bool) {
        self.api.0.lock().rejection = is_on.then(|| "a webhook denies it".to_owned());
        self.uncreatable = (0..7).filter(|_| is_on).collect();
        self.others
            .iter_mut()
            .for_each(|group| group.reject_pods(is_on));
    }

    /// Approves the restarts that are waiting, if there are any.
    pub fn approve(&self) {
        if let Some(pending) = self.status().maintenance {
            self.edit_all(|object| {
                object["metadata"]["annotations"]["flowerdb.dev/approve-restart"] =
                    json!(pending.id);
            });
        }
    }

    /// Stores this application in the ConfigMap `app`.
    pub fn bundle(&self, source: &str) {
        self.api.put(
            "v1/namespaces/shop/configmaps/app",
            json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": { "name": "app", "namespace": "shop" },
                "data": { "app.js": source },
            }),
        );
    }

    /// Removes an object, as `kubectl delete` would.
    pub fn delete(&self, key: &str) {
        self.api.0.lock().remove(key);
    }
    /// Deletes a volume and its pod.
    pub fn lose_volume(&mut self, ordinal: u32) {
        self.delete(&format!(
            "v1/namespaces/shop/persistentvolumeclaims/data-orders-g0-{ordinal}"
        ));
        self.delete(&format!("v1/namespaces/shop/pods/orders-g0-{ordinal}"));
        self.nodes.0.lock().nodes.remove(&address(ordinal));
    }
    /// Simulates a manual restore of a lost volume with the same data. The new claim has the name
    /// that the pod expects, and no labels.
    pub fn restore_volume(&mut self, ordinal: u32) {
        let name = format!("data-orders-g0-{ordinal}");
        let key = format!("v1/namespaces/shop/persistentvolumeclaims/{name}");
        let uid = |env: &Self| {
            let claim = env.api.get(&key).expect("the claim");
            claim["metadata"]["uid"]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        };
        let data = self.volumes[&uid(self)].clone();
        self.lose_volume(ordinal);
        let claim = json!({
            "apiVersion": "v1", "kind": "PersistentVolumeClaim",
            "metadata": { "name": name, "namespace": "shop" },
            "status": { "phase": "Bound" },
        });
        self.api.put(&key, claim);
        self.volumes.insert(uid(self), data);
    }
    /// Voters, by ordinal of their address.
    pub fn voters(&self) -> Vec<u32> {
        let group = self.nodes.0.lock();
        let Some(configuration) = group.configuration() else {
            return Vec::new();
        };
        let mut ordinals: Vec<u32> = configuration
            .voters
            .concat()
            .iter()
            .filter_map(|id| {
                let address = configuration.members.get(id)?;
                let pod = address.split('.').next()?;
                pod.strip_prefix("orders-g0-")?.parse().ok()
            })
            .collect();
        ordinals.sort_unstable();
        ordinals
    }
    /// The leader's ordinal.
    pub fn leader(&self) -> Option<u32> {
        let group = self.nodes.0.lock();
        group.leader.as_ref()?.strip_prefix("10.0.0.")?.parse().ok()
    }
}

/// The release in an image: `flower:0.6.0` names it in its tag, and `flower-0.6.0:custom` hides it
/// from the operator.
fn version_of(image: &str) -> Option<&str> {
    let name = image.strip_suffix(":custom").unwrap_or(image);
    let version = name
        .strip_prefix("flower:")
        .or(name.strip_prefix("flower-"));
    version.filter(|version| version.contains('.'))
}

/// Key of a pod.
pub fn pod(ordinal: u32) -> String {
    format!("v1/namespaces/shop/pods/orders-g0-{ordinal}")
}

/// Key of a claim.
pub fn claim(ordinal: u32) -> String {
    format!("v1/namespaces/shop/persistentvolumeclaims/data-orders-g0-{ordinal}")
}

/// Address of a pod.
pub fn address(ordinal: u32) -> String {
    format!("10.0.0.{ordinal}")
}

fn context(api: &ApiServer, nodes: &Fake) -> Ctx {
    Ctx {
        client: api.client(),
        connect: Arc::new(nodes.clone()),
        events: Events::new(api.client(), Some("test".to_owned())),
        metrics: Metrics::new().expect("metrics"),
        settings: Settings {
            default_image: IMAGE.to_owned(),
            report_timeout: Duration::from_millis(200),
            ..Settings::default()
        },
        backoff: Backoff::default(),
        refused: parking_lot::Mutex::default(),
        put_off: parking_lot::Mutex::default(),
        pod_monitors: parking_lot::Mutex::default(),
        now: || Timestamp::from_second(1_800_000_000).expect("a time"),
    }
}

/// What a node reports once it has loaded these files.
pub fn loaded(pki: &Pki) -> TlsStatus {
    let (mode, certificate_sha256, ca_sha256) = pki.fingerprint();
    TlsStatus {
        mode,
        certificate_sha256,
        ca_sha256,
        expires_at_ms: u64::MAX >> 20,
        ca_expires_at_ms: u64::MAX >> 20,
        handshake_failures: 0,
        error: None,
    }
}

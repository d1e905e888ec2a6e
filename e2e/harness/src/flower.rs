//! A Flower cluster under test, with helpers to apply it, wait for it, inspect it and inject
//! faults.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use flower_api::ids::MemberId;
use flower_api::report::{Report, Role};
use flower_api::{admin::Endpoint, request::Request, requests, transport::AdminTransport};
use flower_operator::{
    admin::HttpConnect,
    context::{Connect, Trust},
};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::cluster::{Fixture, ensure_condition};
use crate::kube::{cgroups, namespaces};
use crate::progress::{WAIT_LIMIT, wait_for, wait_within};

/// The application that the tests deploy.
pub const LEDGER: &str = include_str!("../../kubernetes/apps/ledger.js");

/// The ledger with derived values and an index over them.
pub const BOARD: &str = include_str!("../../kubernetes/apps/board.js");

/// A timer, a cron schedule and a queue, to append to another application.
pub const JOBS: &str = include_str!("../../kubernetes/apps/jobs.js");

/// One FlowerCluster in a test's namespace.
#[derive(Clone)]
pub struct Flower {
    /// Its namespace.
    pub fixture: Fixture,
    /// Its name.
    pub name: String,
}

impl Flower {
    /// A handle of a cluster in a test's namespace.
    pub fn new(fixture: &Fixture, name: &str) -> Self {
        Self {
            fixture: fixture.clone(),
            name: name.to_owned(),
        }
    }

    /// Applies it with the ledger application, small volumes, and changes to its spec.
    pub async fn apply(&self, spec: Value) -> Result<()> {
        self.apply_app(LEDGER, spec).await
    }

    /// Like [`Flower::apply`], with another application.
    pub async fn apply_app(&self, source: &str, spec: Value) -> Result<()> {
        self.bundle(source).await?;
        let mut merged = json!({
            "storage": {"size": "400Mi"},
            "app": {"bundle": {"configMapKeyRef": {"name": "ledger", "key": "app.js"}}},
            "volumeClaims": {"whenDeleted": "Delete"},
            // On a busy host, the default of one second would fail correct calls.
            "pod": {"env": [{"name": "FLOWER_LIMIT_WALL_MS", "value": "10000"}]},
        });
        merge(&mut merged, spec);
        self.fixture
            .apply(&json!({
                "apiVersion": "flowerdb.dev/v1alpha1",
                "kind": "FlowerCluster",
                "metadata": {"name": self.name},
                "spec": merged,
            }))
            .await?;
        Ok(())
    }

    /// Applies the ConfigMap that its application comes from.
    pub async fn bundle(&self, source: &str) -> Result<()> {
        self.fixture
            .apply(&json!({
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"name": "ledger"},
                "data": {"app.js": source},
            }))
            .await
            .map(drop)
    }

    /// Merges a change into its spec.
    pub async fn change(&self, spec: Value) -> Result<()> {
        self.fixture
            .merge("FlowerCluster", &self.name, &json!({"spec": spec}))
            .await?;
        Ok(())
    }

    /// The object.
    pub async fn object(&self) -> Result<Value> {
        self.fixture.get("FlowerCluster", &self.name).await
    }

    /// Waits until it is Ready at its latest generation and runs the application in its spec.
    pub async fn ready(&self) -> Result<Value> {
        self.ready_within(WAIT_LIMIT).await
    }

    /// Like [`Self::ready`], with another limit.
    pub async fn ready_within(&self, limit: Duration) -> Result<Value> {
        wait_within(&format!("{} is Ready", self.name), limit, || async {
            let object = self.object().await?;
            ensure!(
                object["status"]["observedGeneration"] == object["metadata"]["generation"],
                "generation {} is not yet observed",
                object["metadata"]["generation"]
            );
            ensure_condition(&object, "Ready")?;
            if !object["spec"]["app"].is_null() {
                ensure_condition(&object, "AppDeployed")?;
            }
            Ok(object)
        })
        .await
    }

    /// Waits until the status has a value at a JSON pointer that contains `text`, and returns it.
    pub async fn shows(&self, pointer: &str, text: &str) -> Result<String> {
        wait_for(&format!("status{pointer} contains '{text}'"), || async {
            let object = self.object().await?;
            let found = object["status"].pointer(pointer).context("it is absent")?;
            let found = found.as_str().map_or_else(|| found.to_string(), Into::into);
            ensure!(found.contains(text), "it is {found}");
            Ok(found)
        })
        .await
    }

    /// A pod's IP address.
    pub async fn address(&self, pod: &str) -> Result<String> {
        let pod = self.fixture.get("Pod", pod).await?;
        Ok(pod["status"]["podIP"]
            .as_str()
            .context("the pod has no address")?
            .to_owned())
    }

    /// The StatefulSet's name.
    pub fn set(&self) -> String {
        format!("{}-g0", self.name)
    }

    /// A pod's name.
    pub fn pod(&self, ordinal: usize) -> String {
        format!("{}-{ordinal}", self.set())
    }

    /// A pod's claim.
    pub async fn claim_of(&self, pod: &str) -> Result<String> {
        let pod = self.fixture.get("Pod", pod).await?;
        let volumes = pod["spec"]["volumes"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        let claim = volumes
            .iter()
            .find_map(|volume| volume["persistentVolumeClaim"]["claimName"].as_str());
        Ok(claim.context("the pod has no claim")?.to_owned())
    }

    /// The host path of a pod's volume.
    pub async fn volume_folder(&self, pod: &str) -> Result<PathBuf> {
        let claim = self.claim_of(pod).await?;
        let claim = self.fixture.get("PersistentVolumeClaim", &claim).await?;
        let volume = claim["spec"]["volumeName"]
            .as_str()
            .context("the claim has no volume")?;
        let paths = &self.fixture.cluster.paths;
        namespaces::path(paths, &paths.state().join("mounts").join(volume))
    }

    /// The pods of the group, by name.
    pub async fn pods(&self) -> Result<Vec<Value>> {
        let all = self.fixture.list("Pod", "").await?;
        let prefix = format!("{}-", self.set());
        Ok(all
            .into_iter()
            .filter(|pod| {
                pod["metadata"]["name"]
                    .as_str()
                    .is_some_and(|n| n.starts_with(&prefix))
            })
            .collect())
    }

    /// Identifies each pod's container; changes when one restarts or is being deleted.
    pub async fn incarnations(&self) -> Result<Vec<Value>> {
        let id = |pod: &Value| {
            let (meta, container) = (&pod["metadata"], &pod["status"]["containerStatuses"][0]);
            json!([
                meta["uid"],
                meta["deletionTimestamp"],
                container["restartCount"]
            ])
        };
        Ok(self.pods().await?.iter().map(id).collect())
    }

    /// The first token of a kind: `client`, `admin` or `peer`.
    pub async fn token(&self, kind: &str) -> Result<String> {
        let secret = self
            .fixture
            .get("Secret", &format!("{}-auth", self.name))
            .await?;
        let text = secret["data"][kind]
            .as_str()
            .with_context(|| format!("no key {kind} in the Secret"))?;
        let bytes = base64::engine::general_purpose::STANDARD.decode(text)?;
        let text = String::from_utf8(bytes)?;
        Ok(text
            .lines()
            .next()
            .context("an empty list of tokens")?
            .trim()
            .to_owned())
    }

    /// The address of the client Service.
    pub async fn service(&self) -> Result<Ipv4Addr> {
        let service = self.fixture.get("Service", &self.name).await?;
        Ok(service["spec"]["clusterIP"]
            .as_str()
            .context("the Service has no address")?
            .parse()?)
    }

    /// The reports of all pods that respond, by pod name.
    pub async fn reports(&self) -> Result<BTreeMap<String, Report>> {
        self.reports_of(self.pods().await?).await
    }

    /// Like [`Self::reports`], for the pods of every group.
    pub async fn all_reports(&self) -> Result<BTreeMap<String, Report>> {
        let label = format!("flowerdb.dev/cluster={}", self.name);
        self.reports_of(self.fixture.list("Pod", &label).await?)
            .await
    }

    /// The CA bundle and the server name of the pods' certificate, if the cluster has one.
    pub async fn trust(&self) -> Option<Trust> {
        let name = format!("{}-pki", self.name);
        let secret = self.fixture.get("Secret", &name).await.ok()?;
        let bundle = secret["data"]["ca.crt"].as_str()?;
        let bundle = base64::engine::general_purpose::STANDARD
            .decode(bundle)
            .ok()?;
        Some(Trust {
            ca_bundle: String::from_utf8(bundle).ok()?,
            server_name: format!("{}.{}.svc", self.name, self.fixture.namespace),
        })
    }

    /// The operator's client of the admin ports, with this token.
    pub async fn admin(&self, token: &str) -> Result<Arc<dyn AdminTransport>> {
        Ok(HttpConnect::new()?.connect(&[token.to_owned()], self.trust().await))
    }

    async fn reports_of(&self, pods: Vec<Value>) -> Result<BTreeMap<String, Report>> {
        let admin = self.admin(&self.token("admin").await?).await?;
        let mut reports = BTreeMap::new();
        for pod in pods {
            let name = pod["metadata"]["name"].as_str().unwrap_or_default();
            if let Ok(at) = admin_endpoint(&pod)
                && let Ok(report) = requests::GetReport.send(&*admin, &at, &()).await
            {
                reports.insert(name.to_owned(), report);
            }
        }
        Ok(reports)
    }

    /// The pod that reports being the leader with the highest term, and its report.
    pub async fn leader(&self) -> Result<(String, Report)> {
        let leaders = self
            .reports()
            .await?
            .into_iter()
            .filter(|(_, report)| report.role == Role::Leader);
        leaders
            .max_by_key(|(_, report)| report.term)
            .context("no pod reports that it is the leader")
    }

    /// Waits for a leader.
    pub async fn wait_leader(&self) -> Result<(String, Report)> {
        wait_for("there is a leader", || self.leader()).await
    }

    /// A follower's pod, in a group of three.
    pub async fn follower(&self) -> Result<String> {
        let (leader, _) = self.wait_leader().await?;
        let mut pods = (0..3).map(|ordinal| self.pod(ordinal));
        pods.find(|pod| *pod != leader).context("no follower")
    }

    /// The restart count of a pod's container.
    pub async fn restarts(&self, pod: &str) -> Result<u64> {
        let pod = self.fixture.get("Pod", pod).await?;
        let count = &pod["status"]["containerStatuses"][0]["restartCount"];
        count.as_u64().context("no count of restarts")
    }

    /// The member id of a pod, once it responds.
    pub async fn member(&self, pod: &str) -> Result<MemberId> {
        let reports = self.reports().await?;
        let report = reports
            .get(pod)
            .with_context(|| format!("{pod} does not respond"))?;
        report
            .identity
            .member
            .with_context(|| format!("{pod} has no member id"))
    }

    /// Deletes a pod with its claim; returns the member id that is lost with them.
    pub async fn lose_volume(&self, pod: &str) -> Result<MemberId> {
        let lost = self.member(pod).await?;
        let claim = self.claim_of(pod).await?;
        self.fixture.delete("PersistentVolumeClaim", &claim).await?;
        self.fixture.delete("Pod", pod).await?;
        Ok(lost)
    }

    /// Waits until a new member has replaced the lost one as a pod's voter, and returns its report.
    pub async fn replaced(&self, pod: &str, lost: MemberId) -> Result<Report> {
        wait_for(&format!("a new member votes in {pod}"), || async {
            let (_, leads) = self.leader().await?;
            let configuration = leads
                .configuration
                .context("the leader knows no configuration")?;
            ensure!(
                !configuration.members.contains_key(&lost),
                "{lost} is still in the configuration"
            );
            let report = self
                .reports()
                .await?
                .remove(pod)
                .context("the pod does not respond")?;
            let id = report.identity.member.context("the pod has no member id")?;
            ensure!(id != lost, "the pod still has the id {lost}");
            ensure!(
                !configuration.is_joint() && configuration.is_voter(id),
                "{id} does not vote yet"
            );
            Ok(report)
        })
        .await
    }

    /// Kills a pod's processes from the host, and returns their ids.
    pub async fn kill(&self, pod: &str) -> Result<Vec<i32>> {
        self.signal(pod, Signal::SIGKILL).await
    }

    /// Signals a pod's processes from the host, and returns their ids.
    pub async fn signal(&self, pod: &str, signal: Signal) -> Result<Vec<i32>> {
        let processes = self.processes(pod).await?;
        for pid in &processes {
            kill(Pid::from_raw(*pid), signal)?;
        }
        if processes.is_empty() {
            bail!("{pod} has no process to signal");
        }
        Ok(processes)
    }

    /// Kills the running sidecars of the group's pods.
    pub async fn kill_sidecars(&self) -> Result<()> {
        for pod in self.pods().await? {
            let statuses = pod["status"]["initContainerStatuses"].as_array();
            let ids = statuses
                .into_iter()
                .flatten()
                .filter_map(|status| status["containerID"].as_str()?.split_once("://"));
            for pid in
                ids.flat_map(|(_, id)| cgroups::of_container(&self.fixture.cluster.paths, id))
            {
                // It may have ended since.
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
        }
        Ok(())
    }

    /// The processes of a pod's containers on this machine.
    pub async fn processes(&self, pod: &str) -> Result<Vec<i32>> {
        let object = self.fixture.get("Pod", pod).await?;
        let statuses = object["status"]["containerStatuses"].as_array();
        let ids = statuses.into_iter().flatten().filter_map(|status| {
            let (_, id) = status["containerID"].as_str()?.split_once("://")?;
            Some(id)
        });
        let mut all = Vec::new();
        for id in ids {
            all.extend(cgroups::of_container(&self.fixture.cluster.paths, id));
        }
        Ok(all)
    }
}

/// The URL of a pod's admin port.
pub fn admin_endpoint(pod: &Value) -> Result<Endpoint> {
    let address = pod["status"]["podIP"]
        .as_str()
        .context("the pod has no address")?;
    let mut variables = pod["spec"]["containers"][0]["env"]
        .as_array()
        .into_iter()
        .flatten();
    let scheme = match variables.any(|one| one["name"] == "FLOWER_TLS_DIR") {
        true => "https",
        false => "http",
    };
    Ok(Endpoint(format!(
        "{scheme}://{address}:{}",
        flower_api::ports::ADMIN
    )))
}

/// Merges one JSON object into another. A null removes the key.
fn merge(under: &mut Value, over: Value) {
    match (under, over) {
        (Value::Object(under), Value::Object(over)) => {
            for (key, value) in over {
                if value.is_null() {
                    under.remove(&key);
                } else {
                    merge(under.entry(key).or_insert(Value::Null), value);
                }
            }
        }
        (under, over) => *under = over,
    }
}

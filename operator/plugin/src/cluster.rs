//! A FlowerCluster with its pods and tokens. Objects stay untyped, so that the plugin works with
//! older and newer operators.

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::Value;

use crate::kubectl::{Kubectl, is_deleted, items, name, text};

/// A database pod.
pub struct Pod {
    pub name: String,
    pub uid: String,
    pub group: u32,
    pub node: String,
    pub running: bool,
    pub ready: bool,
    pub restarts: u64,
    pub object: Value,
}

impl Pod {
    pub fn parse(pod: &Value) -> Option<Self> {
        let (metadata, status) = (&pod["metadata"], &pod["status"]);
        let is_ready =
            |condition: &Value| condition["type"] == "Ready" && condition["status"] == "True";
        let running = status["phase"] == "Running" && !is_deleted(pod);
        Some(Self {
            name: name(pod).into(),
            uid: text(&metadata["uid"]).into(),
            group: text(&metadata["labels"]["flowerdb.dev/group"])
                .parse()
                .ok()?,
            node: text(&pod["spec"]["nodeName"]).into(),
            running,
            ready: running && items(&status["conditions"]).iter().any(is_ready),
            restarts: items(&status["containerStatuses"])
                .iter()
                .filter_map(|one| one["restartCount"].as_u64())
                .sum(),
            object: pod.clone(),
        })
    }
}

/// The contents of the token Secret.
pub struct Tokens {
    pub client: String,
    pub admin: String,
    /// Every token, including those of a rotation in progress.
    pub all: Vec<String>,
}

/// A FlowerCluster at one point in time.
pub struct Cluster {
    pub kubectl: Kubectl,
    pub name: String,
    pub object: Value,
    pub pods: Vec<Pod>,
    /// Its StatefulSets; empty until they are read.
    pub sets: Vec<Value>,
}

impl Cluster {
    /// Reads the FlowerCluster and its pods.
    pub async fn find(kubectl: &Kubectl, name: &str) -> Result<Self> {
        let object = kubectl
            .get(&[&format!("flowerclusters.flowerdb.dev/{name}")])
            .await?;
        let mut cluster = Self {
            kubectl: kubectl.clone(),
            name: name.into(),
            object,
            pods: Vec::new(),
            sets: Vec::new(),
        };
        let pods = kubectl.get(&["pods", &cluster.selector(None)]).await?;
        cluster.pods = items(&pods["items"])
            .iter()
            .filter_map(Pod::parse)
            .collect();
        cluster.pods.sort_by_key(|pod| pod.group);
        Ok(cluster)
    }

    /// The flag that selects the objects of the cluster, or of one group.
    pub fn selector(&self, group: Option<u32>) -> String {
        let group = group.map(|group| format!(",flowerdb.dev/group={group}"));
        format!(
            "--selector=flowerdb.dev/cluster={}{}",
            self.name,
            group.unwrap_or_default()
        )
    }

    /// The status that the operator wrote.
    pub fn status(&self) -> &Value {
        &self.object["status"]
    }

    /// A pod's entry in the status, or null.
    pub fn member(&self, pod: &str) -> &Value {
        let mut members = items(&self.status()["groups"])
            .iter()
            .flat_map(|group| items(&group["members"]));
        members
            .find(|member| member["pod"] == pod)
            .unwrap_or(&Value::Null)
    }

    /// The pod with this name.
    pub fn pod(&self, name: &str) -> Result<&Pod> {
        self.pods
            .iter()
            .find(|pod| pod.name == name)
            .with_context(|| {
                format!(
                    "{0} has no pod {name}; `kubectl flower status {0}` lists them",
                    self.name
                )
            })
    }

    /// The running pods: ready ones first, then by group, then leaders before followers.
    pub fn running_pods(&self) -> Vec<&Pod> {
        let mut pods: Vec<_> = self.pods.iter().filter(|pod| pod.running).collect();
        pods.sort_by_key(|pod| {
            (
                !pod.ready,
                pod.group,
                self.member(&pod.name)["role"] != "Leader",
            )
        });
        pods
    }

    /// The pod to connect to: the named one, or else the first of [`Self::running_pods`].
    pub fn choose_pod(&self, name: Option<&str>) -> Result<&Pod> {
        self.ensure_not(&["hibernated"])?;
        match name {
            Some(name) => self.pod(name),
            None => self.running_pods().into_iter().next().with_context(|| {
                format!(
                    "no pod is running; see `kubectl flower status {}`",
                    self.name
                )
            }),
        }
    }

    /// Fails if one of these Boolean fields of the spec is set.
    pub fn ensure_not(&self, states: &[&str]) -> Result<()> {
        for state in states {
            ensure!(
                self.object["spec"][state] != true,
                "{} is {state}; set spec.{state} to false first",
                self.name
            );
        }
        Ok(())
    }

    /// The CA bundle and server name, once every pod accepts TLS.
    pub fn tls(&self) -> Option<(&str, &str)> {
        let tls = &self.status()["tls"];
        (tls["mode"].as_str()? != "Off").then(|| (text(&tls["caBundle"]), text(&tls["serverName"])))
    }

    /// Reads the cluster's token Secret, or the one that `--token-secret` names.
    pub async fn tokens(&self) -> Result<Tokens> {
        let generated = format!("{}-auth", self.name);
        let name = self.object["spec"]["auth"]["secretName"]
            .as_str()
            .unwrap_or(&generated);
        let own = self.kubectl.token_secret.as_deref();
        let name = own.unwrap_or(name);
        let secret = self.kubectl.get(&["secret", name]).await;
        let secret = secret.context(match own {
            Some(_) => "cannot read the Secret that --token-secret names",
            None => "cannot read the shared tokens (for a named token, pass --token-secret)",
        })?;
        let lines = |key: &str| {
            let contents = String::from_utf8(BASE64_STANDARD.decode(text(&secret["data"][key]))?)?;
            let tokens: Vec<_> = contents.split_whitespace().map(String::from).collect();
            ensure!(
                !tokens.is_empty(),
                "Secret {name} has no token under the key {key}"
            );
            Ok(tokens)
        };
        if own.is_some() {
            let all = lines("token")?;
            return Ok(Tokens {
                client: all[0].clone(),
                admin: all[0].clone(),
                all,
            });
        }
        let client = lines("client")?;
        let admin = lines("admin")?;
        // A rotation appends the new token, so the first is the one that every pod has loaded.
        Ok(Tokens {
            client: client[0].clone(),
            admin: admin[0].clone(),
            all: [client, admin, lines("peer")?].concat(),
        })
    }
}

//! `report`: a support bundle. A part that cannot be read is listed in `errors.txt`.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use flate2::{Compression, write::GzEncoder};
use flower_api::admin::path;
use serde_json::Value;
use tempfile::NamedTempFile;

use crate::{
    cluster::{Cluster, Pod, Tokens},
    kubectl::{items, name, text},
    redact, staleness, status,
    tunnel::Admin,
};

const KINDS: [&str; 6] = [
    "pods",
    "statefulsets",
    "services",
    "persistentvolumeclaims",
    "poddisruptionbudgets",
    "networkpolicies",
];
const LOG_LINES: &str = "--tail=10000";
/// `spec.pod.annotations` can make a sidecar the default container.
const DATABASE: &str = "--container=flower";

struct Bundle<'a> {
    cluster: &'a Cluster,
    tokens: Option<Tokens>,
    archive: tar::Builder<GzEncoder<NamedTempFile>>,
    errors: String,
}

/// Writes the bundle. The file appears only when it is complete, and never replaces another.
pub async fn run(cluster: &Cluster, file: Option<PathBuf>, logs: bool) -> Result<String> {
    let time = k8s_openapi::jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ");
    let file = file.unwrap_or_else(|| format!("{}-report-{time}.tar.gz", cluster.name).into());
    ensure!(
        !file.exists(),
        "{} already exists; choose another --file",
        file.display()
    );
    let unwritable = || format!("cannot write {}", file.display());
    let temporary =
        NamedTempFile::new_in(file.parent().with_context(unwritable)?).with_context(unwritable)?;
    let mut bundle = Bundle {
        cluster,
        tokens: None,
        archive: tar::Builder::new(GzEncoder::new(temporary, Compression::default())),
        errors: String::new(),
    };
    bundle.tokens = bundle.optional("node reports and metrics", cluster.tokens().await);
    bundle.add_objects().await?;
    for pod in &cluster.pods {
        bundle.add_pod(pod, logs).await?;
    }
    if logs {
        bundle.add("operator.log", operator_log(cluster).await)?;
    }
    bundle.add("errors.txt", Ok(bundle.errors.clone()))?;
    bundle
        .archive
        .into_inner()?
        .finish()?
        .persist_noclobber(&file)
        .with_context(unwritable)?;
    Ok(format!("wrote {}", file.display()))
}

impl Bundle<'_> {
    fn optional<T>(&mut self, part: &str, result: Result<T>) -> Option<T> {
        if let Err(error) = &result {
            eprintln!("warning: skipped {part}: {error:#}");
            self.errors += &format!("{part}: {error:#}\n");
        }
        result.ok()
    }

    fn add(&mut self, file: &str, contents: Result<String>) -> Result<()> {
        let Some(contents) = self.optional(file, contents) else {
            return Ok(());
        };
        let contents = redact::tokens(
            contents,
            self.tokens.as_ref().map_or(&[], |tokens| &tokens.all),
        );
        let mut header = tar::Header::new_gnu();
        header.set_size(contents.len() as u64);
        header.set_mode(0o644);
        header.set_mtime(
            k8s_openapi::jiff::Timestamp::now()
                .as_second()
                .unsigned_abs(),
        );
        let path = format!("{}-report/{file}", self.cluster.name);
        Ok(self
            .archive
            .append_data(&mut header, path, contents.as_bytes())?)
    }

    fn add_json(&mut self, kind: &str, mut object: Result<Value>) -> Result<()> {
        object.iter_mut().for_each(redact::object);
        self.add(
            &format!("{kind}.json"),
            object.map(|object| format!("{object:#}\n")),
        )
    }

    async fn add_objects(&mut self) -> Result<()> {
        let (cluster, kubectl) = (self.cluster, &self.cluster.kubectl);
        let stale = staleness::find(cluster, &[]).await;
        self.add(
            "status.txt",
            Ok(status::render(cluster, &[], &stale) + "\n"),
        )?;
        self.add("kubernetes-version.txt", kubectl.run(&["version"]).await)?;
        self.add_json("flowercluster", Ok(cluster.object.clone()))?;
        let mut names = vec![cluster.name.clone()];
        for kind in KINDS {
            let list = kubectl.get(&[kind, &cluster.selector(None)]).await;
            names.extend(
                list.iter()
                    .flat_map(|list| items(&list["items"]))
                    .map(|object| name(object).to_owned()),
            );
            self.add_json(kind, list)?;
        }
        for (kind, subject, names) in [
            ("flowerbackups", "/spec/clusterName", &names[..1]),
            ("events", "/involvedObject/name", &names),
        ] {
            let related = |object: &&Value| {
                names
                    .iter()
                    .any(|name| object.pointer(subject).is_some_and(|found| found == name))
            };
            let list = kubectl.get(&[kind]).await;
            self.add_json(
                kind,
                list.map(|list| {
                    items(&list["items"])
                        .iter()
                        .filter(related)
                        .cloned()
                        .collect()
                }),
            )?;
        }
        Ok(())
    }

    async fn add_pod(&mut self, Pod { name, restarts, .. }: &Pod, logs: bool) -> Result<()> {
        let kubectl = &self.cluster.kubectl;
        if logs {
            self.add(
                &format!("{name}/current.log"),
                kubectl.run(&["logs", name, DATABASE, LOG_LINES]).await,
            )?;
        }
        if logs && *restarts > 0 {
            self.add(
                &format!("{name}/previous.log"),
                kubectl
                    .run(&["logs", name, DATABASE, LOG_LINES, "--previous"])
                    .await,
            )?;
        }
        let Some(tokens) = &self.tokens else {
            return Ok(());
        };
        let admin = Admin::open(self.cluster, tokens, name).await;
        if let Some(admin) = self.optional(&format!("the report and metrics of {name}"), admin) {
            self.add(
                &format!("{name}/report.json"),
                admin.read(path::REPORT).await,
            )?;
            self.add(&format!("{name}/metrics.txt"), admin.read("/metrics").await)?;
        }
        Ok(())
    }
}

/// The operator's log lines that mention this cluster and its namespace.
async fn operator_log(cluster: &Cluster) -> Result<String> {
    let selector = "--selector=app.kubernetes.io/name=flower-operator";
    let pods = cluster
        .kubectl
        .get(&[
            "pods",
            "--all-namespaces",
            selector,
            "--field-selector=status.phase=Running",
        ])
        .await?;
    ensure!(
        !items(&pods["items"]).is_empty(),
        "no operator pod is running"
    );
    let namespace = text(&cluster.object["metadata"]["namespace"]);
    let mut log = String::new();
    for pod in items(&pods["items"]) {
        let args = [
            "logs",
            name(pod),
            LOG_LINES,
            "--namespace",
            text(&pod["metadata"]["namespace"]),
        ];
        let all = cluster.kubectl.run(&args).await?;
        log.extend(
            all.split_inclusive('\n')
                .filter(|line| line.contains(&cluster.name) && line.contains(namespace)),
        );
    }
    Ok(log)
}

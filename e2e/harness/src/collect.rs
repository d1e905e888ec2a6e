//! Collects the diagnostics of a failed test in one folder: all logs, objects, events and reports.

use std::path::PathBuf;

use anyhow::Result;
use flower_api::{request::Request, requests};
use futures::future::join_all;

use crate::cluster::Fixture;
use crate::deploy::OPERATOR_NAMESPACE;
use crate::flower::{Flower, admin_endpoint};
use crate::paths::target;

/// Removes the folder of a test's earlier failure, which could pass for the result of this run.
pub fn clear(test: &str) {
    let _ = std::fs::remove_dir_all(folder(test));
}

fn folder(test: &str) -> PathBuf {
    target().join("e2e-failures").join(test)
}

/// Writes the folder. An item that cannot be fetched is replaced by its error.
pub async fn collect(fixture: &Fixture, test: &str, error: &anyhow::Error) -> Result<PathBuf> {
    let folder = folder(test);
    std::fs::create_dir_all(&folder)?;
    std::fs::write(folder.join("error.txt"), format!("{error:#}\n"))?;
    let save = |name: String, args: Vec<String>| {
        let (fixture, folder) = (fixture.clone(), folder.clone());
        async move {
            let args: Vec<_> = args.iter().map(String::as_str).collect();
            let text = fixture
                .cluster
                .kubectl(&args)
                .await
                .unwrap_or_else(|error| format!("not to be had: {error:#}\n"));
            std::fs::write(folder.join(name), text)
        }
    };
    let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
    let kinds = "flowerclusters,statefulsets,pods,services,endpointslices,configmaps,persistentvolumeclaims,poddisruptionbudgets,leases,events";
    let mut jobs = Vec::new();
    for namespace in [fixture.namespace.as_str(), OPERATOR_NAMESPACE] {
        jobs.push(save(
            format!("{namespace}.objects.yaml"),
            words(&format!("-n {namespace} get {kinds} -o yaml")),
        ));
        jobs.push(save(
            format!("{namespace}.events.txt"),
            words(&format!(
                "-n {namespace} get events --sort-by=.lastTimestamp"
            )),
        ));
        jobs.push(save(
            format!("{namespace}.pods.txt"),
            words(&format!("-n {namespace} get pods -o wide")),
        ));
        for pod in fixture
            .cluster
            .api(namespace, "Pod")
            .list(&Default::default())
            .await?
            .items
        {
            let pod = pod.metadata.name.unwrap_or_default();
            let logs = format!("-n {namespace} logs {pod} --all-containers --timestamps");
            jobs.push(save(format!("{namespace}.{pod}.log"), words(&logs)));
            jobs.push(save(
                format!("{namespace}.{pod}.previous.log"),
                words(&format!("{logs} --previous")),
            ));
        }
    }
    jobs.push(save("nodes.txt".to_owned(), words("describe nodes")));
    jobs.push(save(
        "volumes.yaml".to_owned(),
        words("get persistentvolumes -o yaml"),
    ));
    for result in join_all(jobs).await {
        result?;
    }
    reports(fixture, &folder).await?;
    for program in crate::status::programs() {
        let log = fixture.cluster.paths.log(&program);
        if let Ok(text) = std::fs::read(&log) {
            let from = text.len().saturating_sub(1 << 20);
            std::fs::write(folder.join(format!("harness.{program}.log")), &text[from..])?;
        }
    }
    Ok(folder)
}

/// The admin report of every pod of every FlowerCluster in the namespace.
async fn reports(fixture: &Fixture, folder: &std::path::Path) -> Result<()> {
    for cluster in fixture.list("FlowerCluster", "").await.unwrap_or_default() {
        let flower = Flower::new(
            fixture,
            cluster["metadata"]["name"].as_str().unwrap_or_default(),
        );
        let token = flower.token("admin").await.unwrap_or_default();
        for pod in flower.pods().await.unwrap_or_default() {
            let name = pod["metadata"]["name"].as_str().unwrap_or_default();
            let report = async {
                let (admin, at) = (flower.admin(&token).await?, admin_endpoint(&pod)?);
                anyhow::Ok(requests::GetReport.send(&*admin, &at, &()).await?)
            };
            let text = match report.await {
                Ok(report) => serde_json::to_string_pretty(&report)?,
                Err(error) => format!("not to be had: {error:#}"),
            };
            std::fs::write(folder.join(format!("report.{name}.json")), text)?;
        }
    }
    Ok(())
}

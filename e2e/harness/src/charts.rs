//! Checks of the charts and the generated files without a cluster: drift, versions, lint, goldens
//! and alert rules.

pub mod packaging;

use anyhow::{Context, Result, ensure};
use flower_e2e_setup::debian::PROMETHEUS;

use crate::deploy::helm;
use crate::golden::golden;
use crate::paths::{Paths, root, target};
use crate::programs;
use crate::programs::on_path;
use crate::report::Unavailable;
use crate::run::{run, run_in};

/// The charts in the repository.
fn charts() -> Vec<String> {
    let folders = std::fs::read_dir(root().join("charts"))
        .into_iter()
        .flatten()
        .flatten();
    let mut names: Vec<_> = folders
        .filter(|folder| folder.path().join("Chart.yaml").exists())
        .map(|folder| folder.file_name().to_string_lossy().into_owned())
        .collect();
    names.sort();
    names
}

/// Checks that the committed CRDs match the operator's output.
pub async fn crd_drift() -> Result<String> {
    crate::build::programs().await?;
    let operator = target().join("debug/flower-operator").display().to_string();
    let printed = run_in(&root(), &[], &operator, &["crds"]).await?;
    ensure!(
        printed.contains("FlowerCluster"),
        "`flower-operator crds` prints no FlowerCluster yet"
    );
    let files: Vec<_> = std::fs::read_dir(root().join("crds"))?
        .flatten()
        .map(|entry| entry.path())
        .collect();
    let committed: Vec<_> = files
        .iter()
        .filter(|file| file.extension().is_some_and(|ext| ext == "yaml"))
        .collect();
    ensure!(
        committed.len() == 1,
        "crds/ must hold one file, it holds {committed:?}"
    );
    golden(committed[0], &printed)?;
    Ok(String::new())
}

/// Lints each chart.
pub async fn lint(paths: &Paths) -> Result<String> {
    prepare().await?;
    let charts = charts();
    ensure!(!charts.is_empty(), "there are no charts yet");
    for chart in &charts {
        helm(
            paths,
            &[
                "lint",
                "--strict",
                &root().join("charts").join(chart).display().to_string(),
            ],
        )
        .await?;
    }
    Ok(charts.join(", "))
}

/// Checks each chart's rendered output, with its default values and with each
/// `e2e/checks/golden/CHART/CASE.values.yaml`.
pub async fn templates(paths: &Paths) -> Result<String> {
    prepare().await?;
    let charts = charts();
    ensure!(!charts.is_empty(), "there are no charts yet");
    let mut count = 0;
    for chart in &charts {
        let folder = root().join("e2e/checks/golden").join(chart);
        let files = std::fs::read_dir(&folder)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.file_name());
        let cases = files.filter_map(|name| {
            name.to_str()?
                .strip_suffix(".values.yaml")
                .map(str::to_owned)
        });
        let mut cases: Vec<_> = cases.collect();
        cases.sort();
        for case in [None].into_iter().chain(cases.iter().map(Some)) {
            let source = root().join("charts").join(chart).display().to_string();
            let mut args = vec![
                "template",
                chart,
                &source,
                "--namespace",
                "flower-system",
                "--api-versions",
                "monitoring.coreos.com/v1/PodMonitor,monitoring.coreos.com/v1/PrometheusRule",
            ];
            let values = case.map(|case| {
                folder
                    .join(format!("{case}.values.yaml"))
                    .display()
                    .to_string()
            });
            if let Some(values) = &values {
                args.extend(["--values", values]);
            }
            let text = abridged(helm(paths, &args).await?)?;
            golden(
                &folder.join(format!("{}.yaml", case.map_or("default", String::as_str))),
                &text,
            )?;
            count += 1;
        }
    }
    Ok(format!("{count} renderings"))
}

/// Replaces exact copies of the CRDs and the dashboards, which have checks of their own, with the
/// names of their files. It drops the empty lines between documents, which vary with Helm's version.
fn abridged(mut rendering: String) -> Result<String> {
    let mut sources = vec![(
        root().join("charts/flower-crds/templates/flowerclusters.yaml"),
        "",
    )];
    for entry in std::fs::read_dir(root().join("charts/flower-operator/dashboards"))? {
        sources.push((entry?.path(), "    "));
    }
    for (file, indent) in sources {
        let name = file.file_name().unwrap_or_default().display();
        for (index, document) in std::fs::read_to_string(&file)?.split("\n---\n").enumerate() {
            let copy = document.trim().replace('\n', &format!("\n{indent}"));
            rendering = rendering.replace(&copy, &format!("# {name}, document {}", index + 1));
        }
    }
    let documents = Vec::from_iter(rendering.split("\n---\n").map(str::trim_end));
    Ok(documents.join("\n---\n") + "\n")
}

/// Checks the labels that the chart copies from Prometheus objects, and its runbook links.
pub async fn monitoring() -> Result<String> {
    prepare().await?;
    let helm = programs::path("helm")?;
    let line = format!("node e2e/checks/charts/monitoring.mjs {}", helm.display());
    crate::checks::execute(&line).await?;
    Ok("the labels follow the selectors".to_owned())
}

/// Runs the alert rules' unit tests on the chart's rendered rules.
pub async fn alert_rules() -> Result<String> {
    let promtool = PROMETHEUS.program("promtool");
    let promtool = promtool.map_err(|why| Unavailable(why.to_string()))?;
    let folder = root().join("charts/flower-operator/tests");
    let files: Vec<_> = std::fs::read_dir(&folder)
        .with_context(|| format!("there are no rule tests in {}", folder.display()))?
        .flatten()
        .map(|entry| entry.path().display().to_string())
        .filter(|file| file.ends_with(".yaml"))
        .collect();
    ensure!(
        !files.is_empty(),
        "there are no rule tests in {}",
        folder.display()
    );
    let mut args = vec!["test".to_owned(), "rules".to_owned()];
    args.extend(files.iter().cloned());
    run(promtool, &args).await?;
    Ok(format!("{} files of rule tests", files.len()))
}

/// Installs Helm if it is missing.
async fn prepare() -> Result<()> {
    ensure!(
        programs::path("helm")?.exists() || on_path("micromamba") || on_path("go"),
        Unavailable("needs micromamba to install Helm, or Go to build it".into())
    );
    programs::install("helm").await
}

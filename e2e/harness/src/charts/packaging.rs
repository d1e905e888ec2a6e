//! The charts as others use them: with Flux's versions, as subcharts, and by pasting their notes.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::{
    deploy::helm,
    paths::{Paths, root},
    run::run,
};

/// Versions with their labels. The second is cut at a dot.
const VERSIONS: [(&str, &str); 2] = [
    ("1.2.3+4fda46fd8c4e", "flower-operator-1.2.3_4fda46fd8c4e"),
    (
        "1.2.3+0123456789012345678901234567890123456789.1",
        "flower-operator-1.2.3_0123456789012345678901234567890123456789",
    ),
];
/// Helm prints notes only when it installs a chart, so the parent renders them as a manifest.
const NOTES: &str = r#"notes: {{ include "platform/charts/flower-operator/templates/NOTES.txt" (index .Subcharts "flower-operator") | toJson }}"#;
/// Replaces the programs of the notes. It prints what they apply in the namespace `shop`.
const PROGRAMS: &str = r#"
helm() { :; }
kubectl() { if [ "$*" = "-n shop apply -f -" ]; then cat; fi; }
"#;

/// Runs the checks.
pub async fn check(paths: &Paths) -> Result<String> {
    super::prepare().await?;
    for (version, label) in VERSIONS {
        let folder = tempfile::tempdir()?;
        write_parent(paths, folder.path(), version).await?;
        let parent = folder.path().display().to_string();
        for enabled in [true, false] {
            let values = format!("flower-crds.enabled={enabled},flower-operator.enabled={enabled}");
            let text = helm(paths, &["template", "platform", &parent, "--set", &values]).await?;
            let label = format!("helm.sh/chart: {label}\n");
            for part in [label.as_str(), "kind: CustomResourceDefinition"] {
                ensure!(
                    text.contains(part) == enabled,
                    "with {values}, the rendering is wrong about {part}"
                );
            }
            ensure!(
                !text.contains(version),
                "the version {version} is rendered as it is"
            );
        }
        paste_notes(paths, folder.path()).await?;
    }
    Ok(String::new())
}

/// Writes a chart that depends on ours, each under the usual condition.
async fn write_parent(paths: &Paths, folder: &Path, version: &str) -> Result<()> {
    let packages = folder.join("charts").display().to_string();
    let mut dependencies = Vec::new();
    for name in super::charts() {
        let source = root().join("charts").join(&name).display().to_string();
        helm(
            paths,
            &["package", &source, "--version", version, "-d", &packages],
        )
        .await?;
        let condition = format!("{name}.enabled");
        dependencies.push(json!({"name": name, "version": version, "condition": condition}));
    }
    let chart = json!({"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": dependencies});
    Ok(std::fs::write(
        folder.join("Chart.yaml"),
        chart.to_string(),
    )?)
}

/// Runs the commands with their indentation. They must create a cluster where the operator watches.
async fn paste_notes(paths: &Paths, parent: &Path) -> Result<()> {
    std::fs::create_dir(parent.join("templates"))?;
    std::fs::write(parent.join("templates/notes.yaml"), NOTES)?;
    let parent = parent.display().to_string();
    let args = [
        "template",
        "platform",
        &parent,
        "--show-only=templates/notes.yaml",
        "--set=flower-operator.watchNamespaces={shop}",
    ];
    let manifest: Value = serde_saphyr::from_str(&helm(paths, &args).await?)?;
    let notes = manifest["notes"].as_str().context("no notes")?;
    let commands = Vec::from_iter(notes.lines().filter(|line| line.starts_with("     ")));
    let script = format!("{PROGRAMS}{}", commands.join("\n"));
    let applied = run("sh", &["-ec", script.as_str()]).await?;
    let object: Value = serde_saphyr::from_str(&applied)?;
    ensure!(
        object["kind"] == "FlowerCluster" && object["spec"]["replicas"] == 3,
        "the notes apply: {applied}"
    );
    Ok(())
}

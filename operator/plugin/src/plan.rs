//! `plan`: the consequences of applying a file, from a server-side dry run.

mod deployment;

use std::{collections::BTreeSet, io::Write, process::ExitCode};

use anyhow::{Context, Result, ensure};
use flower_operator::controller::preview::{self, Effect, EffectKind};
use serde_json::{Value, from_value, json};

use crate::{
    args::{Output, Plan},
    kubectl::{Kubectl, items, name, text},
};

/// The plan for one object.
struct Change {
    /// `KIND NAMESPACE/NAME`.
    object: String,
    exists: bool,
    /// The paths of the changed spec fields.
    fields: Vec<String>,
    effects: Vec<Effect>,
}

/// Returns the text to print, and failure if the operator would refuse a change.
pub async fn run(kubectl: &Kubectl, args: &Plan) -> Result<(String, ExitCode)> {
    // kubectl reads the input twice.
    let mut copy = tempfile::NamedTempFile::new()?;
    let file = if args.file == "-" {
        std::io::copy(&mut std::io::stdin(), &mut copy)?;
        copy.flush()?;
        format!("--filename={}", copy.path().display())
    } else {
        format!("--filename={}", args.file)
    };
    let manager = args
        .field_manager
        .as_ref()
        .map(|one| format!("--field-manager={one}"));
    let mut apply = vec!["apply", "--dry-run=server", "--output=json", &file];
    apply.extend(args.server_side.then_some("--server-side"));
    apply.extend(manager.as_deref());
    let wanted = objects(&kubectl.run(&apply).await?)?;
    let get = ["get", "--ignore-not-found", "--output=json", &file];
    let live = objects(&kubectl.run(&get).await?)?;
    let live: std::collections::BTreeMap<_, _> = live.iter().map(|one| (title(one), one)).collect();
    let (mut changes, mut others) = (Vec::new(), Vec::new());
    let affected = deployment::affected_clusters(kubectl, &wanted).await;
    let all = || wanted.iter().chain(&affected);
    for object in all() {
        let title = title(object);
        let live = (live.get(&title).copied()).or(affected.iter().find(|one| *one == object));
        let planned = plan_object(kubectl, live, object, &wanted).await;
        match planned.with_context(|| format!("cannot read {title}"))? {
            Some(change) => changes.push(change),
            None if all().any(|cluster| deployment::uses(cluster, object)) => {}
            None => others.push(title),
        }
    }
    ensure!(
        !changes.is_empty(),
        "{} has no FlowerCluster, FlowerPartition or FlowerRestore, and no cluster's bundle",
        args.file
    );
    let mut effects = changes.iter().flat_map(|change| &change.effects);
    let refused = effects.any(|effect| effect.kind == EffectKind::Refused);
    let printed = match args.output {
        Output::Text => render(&changes, &others),
        Output::Json => {
            let changes = changes.iter().map(|Change { object, exists, fields, effects }| {
                json!({ "object": object, "exists": exists, "fields": fields, "effects": effects })
            });
            format!(
                "{:#}",
                json!({ "objects": Vec::from_iter(changes), "notAnalyzed": others })
            )
        }
    };
    Ok((printed, ExitCode::from(u8::from(refused))))
}

async fn plan_object(
    kubectl: &Kubectl,
    live: Option<&Value>,
    object: &Value,
    wanted: &[Value],
) -> Result<Option<Change>> {
    let Some(cluster) = live.filter(|live| live["kind"] == "FlowerCluster") else {
        // Claims may be left from an earlier cluster of this name.
        let mut claims = None;
        if object["kind"] == "FlowerCluster" {
            claims = children(kubectl, object, wanted, false).await;
        }
        return change(live, object, claims.as_deref());
    };
    let moves = cluster["spec"]["pod"] != object["spec"]["pod"];
    let children = children(kubectl, cluster, wanted, moves).await;
    let mut change = change(live, object, children.as_deref())?;
    if let Some(Change { effects, .. }) = &mut change {
        effects.extend(
            deployment::effects(kubectl, (cluster, object), wanted, children.as_deref()).await?,
        );
        effects.sort_by_key(|effect| effect.kind);
    }
    Ok(change)
}

/// A cluster's StatefulSets, pods and claims, the StorageClasses, quotas and FlowerPartitions, as far
/// as the user may list them. The FlowerPartitions in `wanted` replace the live ones.
async fn children(
    kubectl: &Kubectl,
    cluster: &Value,
    wanted: &[Value],
    moves: bool,
) -> Option<Vec<Value>> {
    let mut kubectl = kubectl.clone();
    kubectl.namespace = Some(text(&cluster["metadata"]["namespace"]).to_owned());
    let selector = format!("--selector=flowerdb.dev/cluster={}", name(cluster));
    let own = kubectl
        .get(&["statefulsets,pods,persistentvolumeclaims", &selector])
        .await;
    let own = own.inspect_err(|error| {
        eprintln!(
            "warning: assuming that {} matches its live spec: {error:#}",
            name(cluster)
        );
    });
    let classes = kubectl.get(&["storageclasses"]).await.unwrap_or_default();
    let live = kubectl.get(&["flowerpartitions"]).await.unwrap_or_default();
    let tenants: std::collections::BTreeMap<_, _> = (items(&live["items"]).iter().chain(wanted))
        .filter(|one| one["kind"] == "FlowerPartition")
        .filter(|one| one["metadata"]["namespace"] == cluster["metadata"]["namespace"])
        .map(|one| (name(one), one))
        .collect();
    let mut all = [items(&own.ok()?["items"]), items(&classes["items"])].concat();
    all.extend(tenants.into_values().cloned());
    let quotas = kubectl.get(&["resourcequotas"]).await.unwrap_or_default();
    all.extend_from_slice(items(&quotas["items"]));
    all.extend(hosts(&kubectl, &all, moves).await);
    Some(all)
}

/// The Nodes and PersistentVolumes of these pods and claims, as far as the user may read them. Pods
/// that may move need all Nodes.
async fn hosts(kubectl: &Kubectl, children: &[Value], moves: bool) -> Vec<Value> {
    let mut all = Vec::new();
    for (resource, field) in [("nodes", "nodeName"), ("persistentvolumes", "volumeName")] {
        let names = children
            .iter()
            .filter_map(|child| child["spec"][field].as_str());
        let names = BTreeSet::from_iter(names);
        if names.is_empty() {
            continue;
        }
        let mut get = vec!["get", "--ignore-not-found", "--output=json", resource];
        get.extend(
            names
                .into_iter()
                .filter(|_| !(moves && resource == "nodes")),
        );
        match kubectl.run(&get).await.and_then(|output| objects(&output)) {
            Ok(found) => all.extend(found),
            Err(_) => eprintln!(
                "warning: cannot read {resource}, so it is unknown whether changed pods would fit"
            ),
        }
    }
    all
}

/// The objects in kubectl's output, which is empty, one object or a list.
fn objects(output: &str) -> Result<Vec<Value>> {
    let mut all = Vec::new();
    for document in serde_json::Deserializer::from_str(output).into_iter::<Value>() {
        let document = document.context("kubectl printed invalid JSON")?;
        match text(&document["kind"]) {
            "List" => all.extend_from_slice(items(&document["items"])),
            _ => all.push(document),
        }
    }
    Ok(all)
}

fn title(object: &Value) -> String {
    let namespace = text(&object["metadata"]["namespace"]);
    format!("{} {namespace}/{}", text(&object["kind"]), name(object))
}

/// `None` for other kinds.
fn change(
    live: Option<&Value>,
    wanted: &Value,
    children: Option<&[Value]>,
) -> Result<Option<Change>> {
    let (old, new) = (live.cloned().unwrap_or_default(), wanted.clone());
    let mut fields = Vec::new();
    if live.is_some() {
        differences("spec", &old["spec"], &new["spec"], &mut fields);
    }
    let effects = match text(&wanted["kind"]) {
        "FlowerCluster" => {
            let (live, now) = (
                from_value::<Option<_>>(old)?,
                k8s_openapi::jiff::Timestamp::now(),
            );
            preview::observed_cluster(live.as_ref(), &from_value(new)?, children, now)
        }
        "FlowerPartition" => {
            preview::partition(from_value::<Option<_>>(old)?.as_ref(), &from_value(new)?)
        }
        "FlowerRestore" => {
            preview::restore(from_value::<Option<_>>(old)?.as_ref(), &from_value(new)?)
        }
        _ => return Ok(None),
    };
    Ok(Some(Change {
        object: title(wanted),
        exists: live.is_some(),
        fields,
        effects,
    }))
}

/// Lists paths only, because values such as environment variables may be secret.
fn differences(path: &str, old: &Value, new: &Value, paths: &mut Vec<String>) {
    match (old, new) {
        _ if old == new => {}
        (Value::Object(before), Value::Object(after)) => {
            for key in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
                differences(&format!("{path}.{key}"), &old[key], &new[key], paths);
            }
        }
        _ => paths.push(path.to_owned()),
    }
}

fn render(changes: &[Change], others: &[String]) -> String {
    let mut lines = Vec::new();
    for change in changes {
        let summary = match (change.exists, change.fields.as_slice()) {
            (false, _) => "new".to_owned(),
            (true, []) => "unchanged".to_owned(),
            (true, fields) => format!("changes {}", fields.join(", ")),
        };
        lines.push(format!("{}: {summary}", change.object));
        let effects = change.effects.iter();
        lines.extend(effects.map(|one| format!("  {:?}: {}", one.kind, one.message)));
    }
    lines.extend(
        others
            .iter()
            .map(|object| format!("{object}: not analyzed")),
    );
    lines.join("\n")
}

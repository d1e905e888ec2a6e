//! Undoes the edits of a StatefulSet's pod template, which would otherwise surprise its next pod.

use std::collections::BTreeSet;

use kube::{
    Api,
    api::{DynamicObject, Patch, PatchParams},
};
use serde_json::{Value, json};

use super::act::Stage;
use crate::{
    conditions::Reason,
    controller::{
        build::{Kind, statefulset},
        observe::edits::Edits,
    },
    error::Error,
    labels,
};

/// A live StatefulSet without its new additions.
pub(super) struct Cleaned {
    pub live: Value,
    /// The additions that remain.
    pub kept: BTreeSet<String>,
}

/// `None` if there is no StatefulSet. Changed fields are restored when its manifest is applied.
pub(super) async fn undo(stage: &Stage<'_>) -> Result<Option<Cleaned>, Error> {
    let name = stage.cluster.name.group(stage.cluster.group);
    let live = stage.observed.live.get(&(Kind::StatefulSet, name.clone()));
    let Some(mut live) = live
        .cloned()
        .filter(|_| !stage.observed.statefulset_terminating())
    else {
        return Ok(None);
    };
    let wanted = statefulset::template(stage.cluster);
    let mut edits = Edits::of(&live, &wanted);
    let is_applied = |hash| {
        live["spec"]["template"]["metadata"]["annotations"][hash]
            == wanted["metadata"]["annotations"][hash]
    };
    // Otherwise the spec has changed, and the difference is no edit.
    edits.changed.retain(|_| is_applied(labels::VALUE_HASH));
    if !edits.added.is_empty() {
        live = replace_template(stage, &name, &live, &edits.template).await?;
        // A default or a webhook has put these back, and would do so again.
        let returned = Edits::of(&live, &wanted).added;
        edits.added.retain(|path| !returned.contains(path));
        edits.kept.extend(returned);
    }
    let (events, list) = (&stage.ctx.events, |paths: Vec<&String>| {
        Vec::from_iter(paths.into_iter().cloned()).join(", ")
    });
    if !edits.added.is_empty() || !edits.changed.is_empty() {
        let paths = list(edits.added.union(&edits.changed).collect());
        let note = format!(
            "undid an edit of StatefulSet {name} ({paths}); change the FlowerCluster instead, and use `kubectl rollout restart` for restarts"
        );
        events
            .warning(stage.object, Reason::EditUndone, &note)
            .await;
    }
    if edits.is_first && !edits.kept.is_empty() {
        let paths = list(edits.kept.iter().collect());
        let note = format!(
            "StatefulSet {name} has earlier edits, which stay and reach each new pod ({paths}); move them to the FlowerCluster, and remove them from the StatefulSet"
        );
        events.warning(stage.object, Reason::EditKept, &note).await;
    }
    let kept = edits.kept;
    Ok(Some(Cleaned { live, kept }))
}

async fn replace_template(
    stage: &Stage<'_>,
    name: &str,
    live: &Value,
    template: &Value,
) -> Result<Value, Error> {
    let patch = json!({
        "metadata": { "resourceVersion": live["metadata"]["resourceVersion"] },
        "spec": { "template": merge_patch(&live["spec"]["template"], template) },
    });
    let (client, resource) = (stage.ctx.client.clone(), Kind::StatefulSet.resource());
    let sets: Api<DynamicObject> =
        Api::namespaced_with(client, &stage.cluster.namespace, &resource);
    let params = PatchParams {
        field_manager: Some(labels::MANAGER.to_owned()),
        ..PatchParams::default()
    };
    let patched = sets.patch(name, &params, &Patch::Merge(&patch)).await;
    let failed = Error::kube("undoing an edit of", format!("StatefulSet {name}"));
    Ok(serde_json::to_value(patched.map_err(failed)?)?)
}

/// The JSON merge patch that turns `old` into `new`, which has no further fields.
fn merge_patch(old: &Value, new: &Value) -> Value {
    let (Value::Object(old), Value::Object(new)) = (old, new) else {
        return new.clone();
    };
    let differing = old
        .iter()
        .filter(|(key, value)| new.get(*key) != Some(value));
    let patch = |(key, value): (&String, &Value)| {
        let part = new.get(key).map(|new| merge_patch(value, new));
        (key.clone(), part.unwrap_or_default())
    };
    Value::Object(differing.map(patch).collect())
}

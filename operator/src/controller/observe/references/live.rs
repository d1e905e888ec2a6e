//! Checks the template in the StatefulSet, from which a lost pod is created while a change waits.

use serde_json::Value;

use super::{Kind, Reference, Unresolved, resolve_if_allowed};
use crate::{
    context::Ctx,
    controller::{
        build::statefulset,
        observe::{admission, groups::Group},
    },
    error::Error,
};

/// What is wrong with a group's live template.
#[derive(Debug, Clone, Default)]
pub(in crate::controller) struct LiveTemplate {
    /// The missing objects that it names.
    pub unresolved: Vec<Unresolved>,
    /// The admission error for the successor of a pod that is missing or needs a new volume.
    pub rejection: Option<String>,
}

/// Reads nothing unless restarts are waiting or a member may need a new volume.
pub(in crate::controller) async fn check(ctx: &Ctx, group: &Group) -> Result<LiveTemplate, Error> {
    let Group {
        cluster, observed, ..
    } = group;
    let mut found = LiveTemplate::default();
    let faulty = observed.faulty_members().next();
    let set = observed
        .statefulset
        .as_ref()
        .and_then(|set| set.spec.as_ref());
    let Some(set) = set.filter(|_| faulty.is_some() || observed.status.maintenance.is_some())
    else {
        return Ok(found);
    };
    let template = serde_json::to_value(&set.template)?;
    let wanted = statefulset::template(cluster);
    let current = references(&wanted["spec"]);
    for reference in references(&template["spec"]) {
        if !reference.blocks_pods && current.iter().any(|other| other.name == reference.name) {
            continue;
        }
        if let Some(missing) = resolve_if_allowed(ctx, group, &reference).await? {
            let message = format!(
                "{} {} is missing or unusable, but the pod template in effect still refers to it; restore it, or approve a change that drops it",
                reference.kind.name(),
                reference.name
            );
            found.unresolved.push(Unresolved { message, ..missing });
        }
    }
    let mut ordinals = 0..observed.statefulset_replicas().unwrap_or(0);
    if let Some(ordinal) = ordinals
        .find(|ordinal| !observed.pods.contains_key(ordinal))
        .or(faulty)
    {
        found.rejection =
            admission::rejection_of(ctx, cluster, observed, ordinal, template).await?;
    }
    Ok(found)
}

/// The objects that any part of a pod's spec names.
fn references(part: &Value) -> Vec<Reference<'_>> {
    let mut all = Vec::from_iter(part.as_array().into_iter().flatten().flat_map(references));
    for (field, value) in part.as_object().into_iter().flatten() {
        let kind = match field.as_str() {
            "secret" | "secretRef" | "secretKeyRef" | "nodePublishSecretRef" => Kind::Secret,
            "configMap" | "configMapRef" | "configMapKeyRef" => Kind::ConfigMapFiles,
            "persistentVolumeClaim" => Kind::Claim,
            _ => {
                all.extend(references(value));
                continue;
            }
        };
        let name = ["name", "secretName", "claimName"]
            .into_iter()
            .find_map(|key| value[key].as_str());
        all.extend(name.map(|name| Reference {
            kind,
            name,
            field: field.clone(),
            key: value["key"].as_str(),
            blocks_pods: value["optional"] != true,
        }));
    }
    all
}

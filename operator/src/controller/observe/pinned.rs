//! Detects volumes that are pinned to a deleted Kubernetes node. An unreachable node still exists;
//! only the deletion of its object counts as permanent loss.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Node, NodeSelectorTerm, PersistentVolume};
use kube::{Api, api::ListParams};

use super::observed::Observed;
use crate::{context::Ctx, error::Error};

/// The label by which a local volume selects its node.
const HOSTNAME: &str = "kubernetes.io/hostname";

/// Marks the claims of stopped pods whose volumes are pinned to a deleted node.
///
/// # Errors
/// If the API server does not respond. Without permission to read volumes and nodes, nothing is
/// marked.
pub async fn note_gone(ctx: &Ctx, observed: &mut Observed) -> Result<(), Error> {
    let (claims, pods) = (&mut observed.claims, &observed.pods);
    for (ordinal, claim) in claims {
        let runs = pods.get(ordinal).is_some_and(|pod| pod.ip.is_some());
        if let Some(volume) = claim.volume.as_deref().filter(|_| !runs) {
            claim.gone_with = match gone_node(ctx, volume).await {
                Err(Error::Kube { source, .. }) if is_forbidden(&source) => None,
                other => other?,
            };
        }
    }
    Ok(())
}

fn is_forbidden(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 403)
}

/// The nodes that a volume is pinned to, if none of them exists.
async fn gone_node(ctx: &Ctx, volume: &str) -> Result<Option<String>, Error> {
    let volumes: Api<PersistentVolume> = Api::all(ctx.client.clone());
    let found = volumes
        .get_opt(volume)
        .await
        .map_err(Error::kube("reading", format!("PersistentVolume {volume}")))?;
    let Some(names) = found.as_ref().and_then(pinned_to) else {
        return Ok(None);
    };
    let names: Vec<String> = names.into_iter().collect();
    let any = format!("{HOSTNAME} in ({})", names.join(","));
    let nodes: Api<Node> = Api::all(ctx.client.clone());
    let there = nodes
        .list_metadata(&ListParams::default().labels(&any).limit(1))
        .await
        .map_err(Error::kube("listing", "nodes"))?;
    Ok(there.items.is_empty().then(|| names.join(" or ")))
}

/// The host names that a volume is restricted to. `None` if its node affinity allows other nodes or
/// has another form, in which case it is never considered lost.
pub fn pinned_to(volume: &PersistentVolume) -> Option<BTreeSet<String>> {
    let affinity = volume.spec.as_ref()?.node_affinity.as_ref()?;
    let terms = &affinity.required.as_ref()?.node_selector_terms;
    let names: Option<Vec<BTreeSet<String>>> = terms.iter().map(hosts).collect();
    names
        .filter(|names| !names.is_empty())
        .map(|names| names.into_iter().flatten().collect())
}

/// Whether a volume that is in use on `host` cannot follow its pod to any other node. Drivers of
/// local storage select the node by labels of their own.
pub(super) fn is_tied(volume: &PersistentVolume, host: &str) -> bool {
    let names_host = |term: &NodeSelectorTerm| {
        let mut requirements = term
            .match_expressions
            .iter()
            .chain(&term.match_fields)
            .flatten();
        requirements.any(|requirement| {
            requirement.operator == "In"
                && requirement
                    .values
                    .as_ref()
                    .is_some_and(|values| *values == [host])
        })
    };
    let spec = volume.spec.as_ref();
    let required = spec.and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref());
    pinned_to(volume).is_some_and(|hosts| hosts.len() == 1)
        || required.is_some_and(|selector| selector.node_selector_terms.iter().all(names_host))
}

fn hosts(term: &NodeSelectorTerm) -> Option<BTreeSet<String>> {
    let expressions = term.match_expressions.as_ref()?;
    let host = expressions
        .iter()
        .find(|one| one.key == HOSTNAME && one.operator == "In")?;
    let values = host.values.clone()?;
    (!values.is_empty()).then(|| values.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_volume_is_pinned_only_if_every_affinity_term_names_a_host() {
        let on = |terms: serde_json::Value| {
            let volume = json!({
                "spec": {"nodeAffinity": {"required": {"nodeSelectorTerms": terms}}}
            });
            let volume = serde_json::from_value(volume).expect("a volume");
            pinned_to(&volume).map(|all| all.into_iter().collect::<Vec<_>>().join(" "))
        };
        let host = |name: &str| {
            json!({"matchExpressions": [
                {"key": "kubernetes.io/hostname", "operator": "In", "values": [name]}
            ]})
        };
        let zone = json!({"matchExpressions": [
            {"key": "topology.kubernetes.io/zone", "operator": "In", "values": ["z"]}
        ]});
        assert_eq!(on(json!([host("a")])).as_deref(), Some("a"));
        assert_eq!(on(json!([host("b"), host("a")])).as_deref(), Some("a b"));
        // The terms are alternatives: it can be used in the zone too.
        assert_eq!(on(json!([host("a"), zone])), None);
        assert_eq!(on(json!([zone])), None);
        assert_eq!(on(json!([])), None);
        assert_eq!(pinned_to(&PersistentVolume::default()), None);
    }
}

//! Reads why the expansion of a claim fails.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PersistentVolumeClaimStatus};
use kube::{Api, api::ListParams};

use super::groups::Group;
use crate::{context::Ctx, error::Error, names::Ordinal};

/// An expansion that the storage driver reports as failed.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    /// Kubernetes has stopped retrying at this size.
    pub infeasible: bool,
    pub message: String,
}

pub(crate) type Failures = BTreeMap<Ordinal, Failure>;

/// The failures among the claims that request more than they have.
pub(in crate::controller) async fn failures(ctx: &Ctx, group: &Group) -> Result<Failures, Error> {
    let claims: Api<PersistentVolumeClaim> =
        Api::namespaced(ctx.client.clone(), &group.cluster.namespace);
    let mut failures = BTreeMap::new();
    for (&ordinal, claim) in group
        .observed
        .claims
        .iter()
        .filter(|(_, claim)| claim.is_expanding())
    {
        let name = group.cluster.name.claim(group.cluster.group, ordinal);
        let params = ListParams::default().fields(&format!("metadata.name={name}"));
        let found = claims
            .list(&params)
            .await
            .map_err(Error::kube("reading", format!("claim {name}")))?;
        let same = found
            .into_iter()
            .find(|one| one.metadata.uid.as_ref() == Some(&claim.uid));
        failures.extend(
            same.and_then(|one| failure(&one.status?))
                .map(|why| (ordinal, why)),
        );
    }
    Ok(failures)
}

fn failure(status: &PersistentVolumeClaimStatus) -> Option<Failure> {
    let states = status.allocated_resource_statuses.as_ref();
    // Kubernetes 1.30 and earlier end these states with "Failed".
    let terminal = states
        .and_then(|states| states.get("storage"))
        .filter(|state| state.ends_with("Infeasible") || state.ends_with("Failed"));
    let error = status
        .conditions
        .iter()
        .flatten()
        .find(|one| one.type_.ends_with("ResizeError") && one.status == "True");
    let message = error
        .map(|one| one.message.as_ref().unwrap_or(&one.type_))
        .or(terminal)?;
    Some(Failure {
        infeasible: terminal.is_some(),
        message: message.chars().take(300).collect(),
    })
}

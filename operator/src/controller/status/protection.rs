//! The condition `DeletionProtected`. An admission policy enforces `spec.deletionProtection`, and
//! it may not be installed. It treats a dry run that adds [`PROBE`] like a deletion, so the operator
//! can test it on the object itself, without the permission to delete that or to read policies.

use std::{fmt::Debug, time::Duration};

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Condition, jiff::Timestamp};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::json;
use tokio::time::Instant;

use crate::{
    conditions::{self, DesiredCondition, Reason, Type},
    context::Ctx,
    crd::{FlowerCluster, FlowerClusterStatus},
    labels::MANAGER,
};

/// The annotation of a probe.
const PROBE: &str = "flowerdb.dev/deletion-probe";
/// Part of the policy's message.
const DENIAL: &str = "has spec.deletionProtection";
/// How long a result is used for the FlowerPartitions of a cluster.
const LIFETIME: Duration = Duration::from_secs(60);

/// The latest result for some objects of one kind and namespace.
#[derive(Default)]
pub(crate) struct Protection {
    result: Option<(DesiredCondition, Instant)>,
}

impl Protection {
    /// Probes with a protected object, if there is one and the last result is old.
    pub async fn refresh<K>(&mut self, api: Api<K>, protected: Option<&str>)
    where
        K: Clone + Debug + Serialize + DeserializeOwned,
    {
        let is_old = self
            .result
            .as_ref()
            .is_none_or(|(_, at)| at.elapsed() >= LIFETIME);
        let Some(name) = protected else {
            self.result = None;
            return;
        };
        if is_old && let Some(wanted) = probe(api, name).await {
            self.result = Some((wanted, Instant::now()));
        }
    }

    /// Writes one object's condition. It stays as it is while there is no result.
    pub fn write(
        &self,
        protected: bool,
        all: &mut Vec<Condition>,
        generation: i64,
        now: Timestamp,
    ) {
        match &self.result {
            _ if !protected => conditions::unset(all, Type::DeletionProtected),
            Some((wanted, _)) => conditions::set(all, wanted.clone(), generation, now),
            None => {}
        }
    }
}

/// Writes the condition of a FlowerCluster, also of one that is paused or has a refused spec.
pub(in crate::controller) async fn report(
    ctx: &Ctx,
    object: &FlowerCluster,
    status: &mut FlowerClusterStatus,
) {
    let protected = object.spec.deletion_protection;
    let api: Api<FlowerCluster> =
        Api::namespaced(ctx.client.clone(), &object.namespace().unwrap_or_default());
    let mut protection = Protection::default();
    let name = object.metadata.name.as_deref();
    protection.refresh(api, name.filter(|_| protected)).await;
    let generation = object.metadata.generation.unwrap_or_default();
    protection.write(protected, &mut status.conditions, generation, (ctx.now)());
}

/// `None` if the API server is unavailable, or the object is gone or no longer protected.
async fn probe<K>(api: Api<K>, name: &str) -> Option<DesiredCondition>
where
    K: Clone + Debug + Serialize + DeserializeOwned,
{
    let patch = Patch::Merge(json!({ "metadata": { "annotations": { PROBE: "true" } } }));
    let params = PatchParams::apply(MANAGER).dry_run();
    let (reason, message) = match api.patch(name, &params, &patch).await {
        Ok(object) if json!(object)["spec"]["deletionProtection"] == true => (
            Reason::NotEnforced,
            "nothing enforces spec.deletionProtection; install the chart flower-crds with deletionProtection.enabled".to_owned(),
        ),
        Err(kube::Error::Api(status)) if status.message.contains(DENIAL) => (
            Reason::Enforced,
            "the API server refuses to delete this object".to_owned(),
        ),
        Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => (
            Reason::NotEnforced,
            format!("spec.deletionProtection cannot be verified: {:.500}", status.message),
        ),
        _ => return None,
    };
    Some(DesiredCondition {
        type_: Type::DeletionProtected,
        status: reason == Reason::Enforced,
        reason,
        message,
    })
}

//! The last pod template that ran, which a StatefulSet keeps while another replaces it. Pure.

use k8s_openapi::api::core::v1::PodTemplateSpec;
use kube::ResourceExt;
use serde::{Deserialize, Serialize};

use super::observed::Observed;
use crate::labels;

/// The template to go back to.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(in crate::controller) struct Fallback {
    pub template: PodTemplateSpec,
    /// Set once the StatefulSet has gone back to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejected: Option<Rejected>,
}

/// A template whose pod the scheduler could not place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::controller) struct Rejected {
    pub hash: String,
    /// The last requested restart. Another one tries the template again.
    pub restarted_at: Option<String>,
    pub pod: String,
    /// The scheduler's message.
    pub why: String,
}

impl Fallback {
    /// The one on the live StatefulSet.
    pub fn of(observed: &Observed) -> Option<Self> {
        let annotations = observed.statefulset.as_ref()?.annotations();
        serde_json::from_str(annotations.get(labels::FALLBACK)?).ok()
    }

    pub fn hash(&self) -> Option<&str> {
        let annotations = self.template.metadata.as_ref()?.annotations.as_ref()?;
        annotations.get(labels::TEMPLATE_HASH).map(String::as_str)
    }
}

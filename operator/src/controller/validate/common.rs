//! The labels and annotations that every generated object gets. Pure.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Map, Value, json};

use super::ValidatedCluster;

type Pairs = BTreeMap<String, String>;

/// Annotations that list the keys last taken from the spec, separated by commas.
const LABEL_KEYS: &str = "flowerdb.dev/common-labels";
const ANNOTATION_KEYS: &str = "flowerdb.dev/common-annotations";

/// Annotations, with their options, that keep Argo CD from deleting an object or reporting it as
/// out of sync. With label tracking, it takes an object without an owner for one that was removed
/// from Git, if the Application has the name of the cluster.
const ARGO_CD: [(&str, &[&str]); 2] = [
    (
        "argocd.argoproj.io/sync-options",
        &["Prune=false", "Delete=false"],
    ),
    ("argocd.argoproj.io/compare-options", &["IgnoreExtraneous"]),
];

/// `spec.commonLabels` and `spec.commonAnnotations`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Common {
    /// Labels.
    pub labels: Pairs,
    /// Annotations.
    pub annotations: Pairs,
}

impl Common {
    /// The entries for pods, where `spec.pod` takes precedence.
    pub(in crate::controller) fn for_pods(cluster: &ValidatedCluster) -> Self {
        let (mut common, pod) = (cluster.common.clone(), &cluster.pod);
        common.labels.retain(|key, _| !pod.labels.contains_key(key));
        common
            .annotations
            .retain(|key, _| !pod.annotations.contains_key(key));
        common.tracked()
    }

    /// Adds the annotations that list the keys.
    pub(in crate::controller) fn tracked(&self) -> Self {
        let mut tracked = self.clone();
        for (list, pairs) in [
            (LABEL_KEYS, &self.labels),
            (ANNOTATION_KEYS, &self.annotations),
        ] {
            if !pairs.is_empty() {
                let keys: Vec<&str> = pairs.keys().map(String::as_str).collect();
                tracked.annotations.insert(list.to_owned(), keys.join(","));
            }
        }
        tracked
    }

    /// The entries for a claim or the token Secret, which can outlive the FlowerCluster. Options
    /// that the spec or someone else has set for Argo CD are kept.
    pub(in crate::controller) fn for_retained(&self, live: &ObjectMeta) -> Self {
        let mut all = self.tracked();
        let annotation = |key: &str| live.annotations.as_ref()?.get(key);
        for (key, options) in ARGO_CD {
            let was_common = annotation(ANNOTATION_KEYS)
                .is_some_and(|keys| keys.split(',').any(|one| one == key));
            let given = self
                .annotations
                .get(key)
                .or(annotation(key).filter(|_| !was_common));
            let mut list: Vec<&str> = given.iter().flat_map(|text| text.split(',')).collect();
            for option in options {
                if list
                    .iter()
                    .all(|one| option_name(one) != option_name(option))
                {
                    list.push(option);
                }
            }
            all.annotations.insert(key.to_owned(), list.join(","));
        }
        all
    }

    /// Adds the entries that `metadata` does not set itself.
    pub(in crate::controller) fn fill(&self, metadata: &mut Value) {
        for (field, pairs) in [("labels", &self.labels), ("annotations", &self.annotations)] {
            for (key, value) in pairs {
                if metadata[field][key].is_null() {
                    metadata[field][key] = json!(value);
                }
            }
        }
    }

    /// The merge patch that brings `live` up to date, if it needs one.
    pub(in crate::controller) fn changes(&self, live: &ObjectMeta) -> Option<Value> {
        let listed = |list: &str| {
            let keys = live.annotations.as_ref().and_then(|all| all.get(list));
            keys.into_iter().flat_map(|keys| keys.split(','))
        };
        let labels = difference(&self.labels, live.labels.as_ref(), listed(LABEL_KEYS));
        let managed = listed(ANNOTATION_KEYS).chain([LABEL_KEYS, ANNOTATION_KEYS]);
        let annotations = difference(&self.annotations, live.annotations.as_ref(), managed);
        (!labels.is_empty() || !annotations.is_empty())
            .then(|| json!({ "labels": labels, "annotations": annotations }))
    }
}

/// `Prune` of `Prune=false`.
fn option_name(option: &str) -> &str {
    option.split('=').next().unwrap_or_default().trim()
}

fn difference<'a>(
    wanted: &'a Pairs,
    live: Option<&Pairs>,
    managed: impl Iterator<Item = &'a str>,
) -> Map<String, Value> {
    managed
        .chain(wanted.keys().map(String::as_str))
        .filter(|key| wanted.get(*key) != live.and_then(|live| live.get(*key)))
        .map(|key| (key.to_owned(), json!(wanted.get(key))))
        .collect()
}

//! Explains why a pod is not running, with a remedy. Pure.

use crate::controller::observe::observed::{ClaimView, PodView};

/// Phrases of the scheduler that blame the provisioning of a volume.
const PROVISIONING: [&str; 4] = [
    "unbound immediate PersistentVolumeClaims",
    "available persistent volumes to bind",
    "enough free storage",
    "binding volumes",
];

/// Other phrases of the scheduler, and their remedies. The first match counts.
const REMEDIES: [(&[&str], &str); 6] = [
    (
        &["persistentvolumeclaim \""],
        "create that claim or correct its name in the spec",
    ),
    (
        &["Insufficient", "Too many pods"],
        "add capacity, or lower spec.resources.requests",
    ),
    (
        &["pod affinity rules"],
        "correct podAffinity in spec.pod, or start the pods that it selects",
    ),
    (
        &[
            "volume node affinity",
            "PersistentVolume's node affinity",
            "volume zone",
        ],
        "its volume is tied to a node or zone; bring back or uncordon a node there",
    ),
    (
        &[
            "affinity",
            "selector",
            "topology spread",
            "untolerated taint",
        ],
        "add a matching node, or change nodeSelector, affinity, topologySpreadConstraints or tolerations in spec.pod",
    ),
    (&["were unschedulable"], "uncordon a node"),
];

/// The reason that Kubernetes gives, and advice that fits it. A claim that waits for its first pod
/// stays unbound whatever keeps that pod from being scheduled, so it is blamed only if nothing else is.
pub(super) fn not_running(pod: &PodView, claim: Option<&ClaimView>, name: &str) -> String {
    if let Some(node) = claim.and_then(|claim| claim.gone_with.as_deref()) {
        return format!("its volume was on node {node}, which no longer exists");
    }
    let why = pod.waiting.as_deref().unwrap_or("it has not started");
    let mentions = |phrases: &[&str]| phrases.iter().any(|phrase| why.contains(phrase));
    let unbound = claim.is_some_and(|claim| claim.volume.is_none() && !claim.terminating);
    if unbound && (pod.waiting.is_none() || mentions(&PROVISIONING)) {
        return format!(
            "{why}; its claim {name} is not bound (see `kubectl describe pvc {name}`); if it cannot be provisioned, change the size or class in spec.storage"
        );
    }
    let remedy = REMEDIES
        .iter()
        .find(|(phrases, _)| why.starts_with("Unschedulable") && mentions(phrases));
    remedy.map_or_else(|| why.to_owned(), |(_, remedy)| format!("{why}; {remedy}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_fits_the_cause() {
        for (cause, bound, advice) in [
            (
                "pod has unbound immediate PersistentVolumeClaims",
                false,
                "describe pvc data-x-g0-1",
            ),
            (
                "3 node(s) did not have enough free storage",
                false,
                "describe pvc data-x-g0-1",
            ),
            ("3 Insufficient cpu", false, "lower spec.resources.requests"),
            (
                "3 node(s) didn't match Pod's node affinity/selector",
                false,
                "change nodeSelector",
            ),
            ("3 node(s) had untolerated taint(s)", false, "tolerations"),
            (
                "persistentvolumeclaim \"nfs\" not found",
                false,
                "correct its name",
            ),
            (
                "1 node(s) were unschedulable, 2 node(s) had volume node affinity conflict",
                true,
                "uncordon",
            ),
        ] {
            let pod = PodView {
                waiting: Some(format!("Unschedulable: 0/3 nodes are available: {cause}")),
                ..PodView::default()
            };
            let mut claim = ClaimView {
                volume: bound.then(|| "pv".to_owned()),
                ..ClaimView::default()
            };
            let message = not_running(&pod, Some(&claim), "data-x-g0-1");
            assert!(
                message.contains(cause) && message.contains(advice),
                "{message}"
            );
            assert_eq!(
                message.contains("spec.storage"),
                advice.contains("pvc"),
                "{message}"
            );
            assert!(!message.contains("delete"), "{message}");
            claim.gone_with = Some("node-2".to_owned());
            assert!(not_running(&pod, Some(&claim), "data-x-g0-1").contains("node-2"));
        }
    }
}

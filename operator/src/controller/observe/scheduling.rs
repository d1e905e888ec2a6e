//! The scheduler's rules that concern only a pod and a node, because Kubernetes has no dry run for
//! scheduling. A node that passes may still refuse the pod because of other pods. Pure.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Node, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, Pod, PodSpec, Taint,
    Toleration,
};
use kube::ResourceExt;

use super::{fallback::Fallback, observed::Observed};
use crate::amount::milli;

/// A pod that is yet to be created.
pub(super) struct Successor<'a> {
    pub template: &'a PodSpec,
    /// The tolerations that admission adds.
    pub added: Vec<Toleration>,
    /// The volume that it keeps, if any.
    pub volume: Option<&'a PersistentVolume>,
}

/// The tolerations of a pod that are in no template that it may have been made from.
pub(super) fn added_tolerations(observed: &Observed, pod: &Pod) -> Vec<Toleration> {
    let live = (observed.statefulset.iter()).filter_map(|set| Some(&set.spec.as_ref()?.template));
    let fallback = Fallback::of(observed);
    let templates = live.chain(fallback.iter().map(|it| &it.template));
    let specs = templates.filter_map(|template| template.spec.as_ref());
    let given = Vec::from_iter(specs.flat_map(|spec| &spec.tolerations).flatten());
    let all = pod.spec.iter().flat_map(|spec| &spec.tolerations).flatten();
    all.filter(|one| !given.contains(one)).cloned().collect()
}

/// Whether it depends on the other pods where a pod of this template can run.
pub(super) fn keeps_apart(template: &PodSpec) -> bool {
    let affinity = template.affinity.iter();
    let repelling = affinity.flat_map(|affinity| &affinity.pod_anti_affinity);
    let mut required =
        repelling.flat_map(|rules| &rules.required_during_scheduling_ignored_during_execution);
    let mut spread = template.topology_spread_constraints.iter().flatten();
    required.any(|terms| !terms.is_empty())
        || spread.any(|rule| rule.when_unsatisfiable == "DoNotSchedule")
}

/// A node's resources in thousandths.
pub(super) fn allocatable(node: &Node) -> BTreeMap<String, u128> {
    let resources = node.status.iter().flat_map(|status| &status.allocatable);
    resources
        .flatten()
        .filter_map(|(name, quantity)| Some((name.clone(), milli(&quantity.0)?)))
        .collect()
}

impl Successor<'_> {
    /// Why a node would not take the pod, as a phrase that follows the node's name.
    pub fn obstacle(&self, node: &Node) -> Option<&'static str> {
        let spec = node.spec.clone().unwrap_or_default();
        let cordon = Taint {
            key: "node.kubernetes.io/unschedulable".to_owned(),
            effect: "NoSchedule".to_owned(),
            ..Taint::default()
        };
        if spec.unschedulable == Some(true) && !self.tolerates(&cordon) {
            Some("is cordoned")
        } else if !spec
            .taints
            .iter()
            .flatten()
            .all(|taint| self.tolerates(taint))
        {
            Some("has a taint that the pod does not tolerate")
        } else if !self.selects_node(node) {
            Some("does not match the pod's node selector or affinity")
        } else if !self.reaches_volume(node) {
            Some("cannot mount the pod's volume")
        } else if self.exceeds(node) {
            Some("is smaller than the pod's requests")
        } else {
            None
        }
    }

    fn tolerates(&self, taint: &Taint) -> bool {
        let mut tolerations = (self.template.tolerations.iter().flatten()).chain(&self.added);
        let covers = |given: Option<&str>, actual: &str| {
            given.is_none_or(|given| given.is_empty() || given == actual)
        };
        taint.effect == "PreferNoSchedule"
            || tolerations.any(|toleration| {
                covers(toleration.key.as_deref(), &taint.key)
                    && covers(toleration.effect.as_deref(), &taint.effect)
                    && (toleration.operator.as_deref() == Some("Exists")
                        || toleration.value == taint.value)
            })
    }

    fn selects_node(&self, node: &Node) -> bool {
        let affinity = self.template.affinity.as_ref();
        let required = affinity
            .and_then(|affinity| affinity.node_affinity.as_ref())
            .and_then(|rules| {
                rules
                    .required_during_scheduling_ignored_during_execution
                    .as_ref()
            });
        let mut labels = self.template.node_selector.iter().flatten();
        labels.all(|(key, value)| node.labels().get(key) == Some(value))
            && required.is_none_or(|selector| {
                let mut terms = selector.node_selector_terms.iter();
                terms.any(|term| matches_term(node, term))
            })
    }

    fn reaches_volume(&self, node: &Node) -> bool {
        let spec = self.volume.and_then(|volume| volume.spec.as_ref());
        let required = spec.and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref());
        required.is_none_or(|selector| {
            let mut terms = selector.node_selector_terms.iter();
            terms.any(|term| matches_term(node, term))
        })
    }

    fn exceeds(&self, node: &Node) -> bool {
        allocatable(node).iter().any(|(name, available)| {
            let requests = self.template.containers.iter().filter_map(|container| {
                milli(
                    &container
                        .resources
                        .as_ref()?
                        .requests
                        .as_ref()?
                        .get(name)?
                        .0,
                )
            });
            requests.sum::<u128>() > *available
        })
    }
}

/// The only field that a term can name is `metadata.name`.
fn matches_term(node: &Node, term: &NodeSelectorTerm) -> bool {
    let mut labels = term.match_expressions.iter().flatten();
    let mut fields = term.match_fields.iter().flatten();
    labels.all(|rule| satisfies(node.labels().get(&rule.key), rule))
        && fields.all(|rule| satisfies(node.metadata.name.as_ref(), rule))
}

fn satisfies(value: Option<&String>, rule: &NodeSelectorRequirement) -> bool {
    let values = rule.values.as_deref().unwrap_or_default();
    let number = |text: Option<&String>| text?.parse::<i64>().ok();
    let numbers = number(value).zip(number(values.first()));
    match rule.operator.as_str() {
        "In" => value.is_some_and(|value| values.contains(value)),
        "NotIn" => value.is_none_or(|value| !values.contains(value)),
        "Exists" => value.is_some(),
        "DoesNotExist" => value.is_none(),
        "Gt" => numbers.is_some_and(|(value, bound)| value > bound),
        "Lt" => numbers.is_some_and(|(value, bound)| value < bound),
        _ => true,
    }
}

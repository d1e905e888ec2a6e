//! The scheduler's hard rules for the pod that replaces another, because Kubernetes has no dry run
//! for scheduling. Other workloads are unknown, so a node that passes may still be too full. Pure.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{
        Node, NodeSelectorRequirement, NodeSelectorTerm, PersistentVolume, Pod, PodAffinityTerm,
        PodSpec, Taint, TopologySpreadConstraint,
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use kube::{
    ResourceExt,
    core::{Selector, SelectorExt},
};

use crate::amount::milli;

/// A pod that is yet to be created.
pub(super) struct Successor<'a> {
    pub template: &'a PodSpec,
    pub predecessor: &'a Pod,
    /// The predecessor's node.
    pub home: &'a Node,
    pub neighbors: Vec<Neighbor<'a>>,
    /// The volume that it keeps, if any.
    pub volume: Option<&'a PersistentVolume>,
}

/// Another pod of the cluster.
pub(super) struct Neighbor<'a> {
    pub pod: &'a Pod,
    pub node_labels: BTreeMap<String, String>,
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
        } else if self.is_repelled(node) || self.is_skewed(node) {
            Some("is too close to the cluster's other pods")
        } else {
            None
        }
    }

    /// Whether the location of another pod matters.
    pub fn is_constrained_by(&self, other: &Pod) -> bool {
        let repelling = self.anti_affinity().map(|term| &term.label_selector);
        let mut selectors = repelling.chain(self.spread().map(|rule| &rule.label_selector));
        other.metadata.name != self.predecessor.metadata.name
            && selectors.any(|selector| selects_pod(selector.as_ref(), other))
    }

    /// The predecessor has the tolerations that admission adds.
    fn tolerates(&self, taint: &Taint) -> bool {
        let specs = self.predecessor.spec.iter().chain([self.template]);
        let mut tolerations = specs.flat_map(|spec| &spec.tolerations).flatten();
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

    fn anti_affinity(&self) -> impl Iterator<Item = &PodAffinityTerm> {
        let affinity = self.template.affinity.iter();
        affinity
            .flat_map(|affinity| &affinity.pod_anti_affinity)
            .flat_map(|rules| &rules.required_during_scheduling_ignored_during_execution)
            .flatten()
    }

    /// The constraints under which the predecessor's domain counts even while it is cordoned.
    fn spread(&self) -> impl Iterator<Item = &TopologySpreadConstraint> {
        let rules = self.template.topology_spread_constraints.iter().flatten();
        rules.filter(|rule| {
            rule.when_unsatisfiable == "DoNotSchedule"
                && rule.node_taints_policy.as_deref() != Some("Honor")
        })
    }

    fn is_repelled(&self, node: &Node) -> bool {
        self.anti_affinity().any(|term| {
            let selector = term.label_selector.as_ref();
            let mut near = self.near(node, &term.topology_key, selector);
            near.any(|pod| {
                let is_shared = |key: &String| self.shares_label(pod, key);
                term.match_label_keys.iter().flatten().all(is_shared)
                    && !term.mismatch_label_keys.iter().flatten().any(is_shared)
            })
        })
    }

    fn is_skewed(&self, node: &Node) -> bool {
        self.spread().any(|rule| {
            let count = |node| {
                let near = self.near(node, &rule.topology_key, rule.label_selector.as_ref());
                let keys = || rule.match_label_keys.iter().flatten();
                near.filter(|pod| keys().all(|key| self.shares_label(pod, key)))
                    .count()
            };
            !node.labels().contains_key(&rule.topology_key)
                || count(node) >= count(self.home) + rule.max_skew.unsigned_abs() as usize
        })
    }

    /// The selected neighbors in a node's domain.
    fn near(
        &self,
        node: &Node,
        topology_key: &str,
        selector: Option<&LabelSelector>,
    ) -> impl Iterator<Item = &Pod> {
        let domain = node.labels().get(topology_key);
        self.neighbors
            .iter()
            .filter(move |other| domain.is_some() && other.node_labels.get(topology_key) == domain)
            .map(|other| other.pod)
            .filter(move |pod| selects_pod(selector, pod))
    }

    fn shares_label(&self, other: &Pod, key: &str) -> bool {
        other.labels().get(key) == self.predecessor.labels().get(key)
    }
}

fn selects_pod(selector: Option<&LabelSelector>, pod: &Pod) -> bool {
    selector
        .and_then(|selector| Selector::try_from(selector.clone()).ok())
        .is_some_and(|selector| selector.matches(pod.labels()))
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

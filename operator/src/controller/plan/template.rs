//! The pod template of a group, compared with the live one. Pure.

use crate::{
    controller::{
        build::statefulset::{value_hash, with_schedules_of},
        observe::observed::Observed,
        validate::ValidatedCluster,
    },
    labels,
};

/// The hash of a live template or pod that equals the wanted template by value, apart from its
/// backup schedules. Reusing it avoids a restart when `0.5Gi` becomes `512Mi` or a schedule changes.
pub fn equivalent_template(cluster: &ValidatedCluster, observed: &Observed) -> Option<String> {
    let wanted = value_hash(cluster);
    let template = observed.statefulset.iter().filter_map(|set| {
        let template = &set.spec.as_ref()?.template;
        Some((template.metadata.as_ref()?, template.spec.as_ref()))
    });
    let pods = observed.pod_objects.values();
    template
        .chain(pods.map(|pod| (&pod.metadata, pod.spec.as_ref())))
        .find_map(|(metadata, pod)| {
            let annotations = metadata.annotations.as_ref()?;
            let live = annotations.get(labels::VALUE_HASH)?;
            let is_equivalent =
                *live == wanted || *live == value_hash(&with_schedules_of(cluster, pod?)?);
            annotations
                .get(labels::TEMPLATE_HASH)
                .filter(|_| is_equivalent)
                .cloned()
        })
}

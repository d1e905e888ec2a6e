//! Keeps a Secret or ConfigMap mounted after it has left `spec.app.envFrom`, for as long as an
//! active bundle takes a required value from it. Pure.

use std::collections::BTreeSet;

use flower_api::report::Lifecycle;

use super::cluster::{ClusterPlan, ClusterState};
use crate::{
    conditions::Reason,
    controller::{
        observe::{
            groups::Group,
            references::Unresolved,
            sources::{retired, retired_in, title},
        },
        validate::ValidatedCluster,
    },
    crd::{App, Bundle, ConfigMapKey, EnvSource},
};

/// The names in a message.
const LISTED: usize = 10;

/// The sources to mount, unless they are those of the spec. A retained one keeps its position, so
/// that the template and the precedence of keys stay as they are.
pub(super) fn with_retained(
    state: &ClusterState,
    plan: &mut ClusterPlan,
) -> Option<Vec<EnvSource>> {
    let mut retained = retired(&state.groups);
    retained.retain(|(_, source)| is_needed(state, source));
    let titles: Vec<_> = retained.iter().map(|(_, source)| title(source)).collect();
    let before = plan.status.app.clone().unwrap_or_default().retained_sources;
    for title in titles.iter().filter(|title| !before.contains(title)) {
        let note = format!(
            "{title} has left spec.app.envFrom, but stays mounted while an active bundle may need it"
        );
        plan.events.push((Reason::SourceRetained, note));
    }
    if titles != before {
        plan.status.app.get_or_insert_default().retained_sources = titles;
    }
    if retained.is_empty() {
        return None;
    }
    let mut sources = state.groups[0].cluster.env_from().to_vec();
    for (position, source) in retained {
        sources.insert(position.min(sources.len()), source);
    }
    Some(sources)
}

/// Sets the sources of a spec's template.
pub(super) fn mount(spec: &mut ValidatedCluster, sources: Vec<EnvSource>) {
    // Only the observed bundle is ever deployed, so this one needs no ConfigMap.
    let app = spec.app.get_or_insert_with(|| App {
        bundle: Bundle {
            config_map_key_ref: ConfigMapKey {
                name: String::new(),
                key: String::new(),
            },
        },
        allow_partial: false,
        accept_expiry: false,
        accept_unmigrated: false,
        ignore_disk_space: false,
        env_from: Vec::new(),
        egress: None,
    });
    app.env_from = sources;
}

fn is_needed(state: &ClusterState, source: &EnvSource) -> bool {
    let keys = |source: &EnvSource| state.source_keys.get(&title(source));
    let own = keys(source).cloned().unwrap_or(Some(BTreeSet::new()));
    if own.as_ref().is_some_and(BTreeSet::is_empty) {
        return false;
    }
    let mut required = BTreeSet::new();
    for group in &state.groups {
        let reports = group.observed.reports().map(|(_, report)| report);
        let members: Vec<_> = reports
            .filter(|report| report.identity.lifecycle == Lifecycle::Member)
            .collect();
        // Without reports the template decides: a stopping pod may have a source that was released.
        let set = group.observed.statefulset.iter().flat_map(|set| &set.spec);
        let template = set.flat_map(|spec| &spec.template.spec);
        let is_mounted = || {
            retired_in(&state.groups, template)
                .iter()
                .any(|(_, one)| one == source)
        };
        if members.is_empty() && (group.observed.statefulset.is_none() || is_mounted()) {
            return true;
        }
        let variables = members
            .iter()
            .filter_map(|report| report.variables.as_ref());
        required.extend(variables.flat_map(|variables| &variables.required));
    }
    let others = state.groups[0].cluster.env_from().iter().filter_map(keys);
    let supplied: BTreeSet<_> = others.flatten().flatten().collect();
    let mut lacking = required.difference(&supplied);
    lacking.any(|name| own.as_ref().is_none_or(|own| own.contains(*name)))
}

/// The values that an active bundle needs and some pod lacks.
pub(in crate::controller) fn missing(groups: &[Group]) -> Option<Unresolved> {
    let reports = groups.iter().flat_map(|group| group.observed.reports());
    let names: BTreeSet<_> = reports
        .filter_map(|(_, report)| report.variables.as_ref())
        .flat_map(|variables| variables.missing.iter().map(String::as_str))
        .collect();
    let listed = Vec::from_iter(names.iter().take(LISTED).copied()).join(", ");
    let more = match names.len().saturating_sub(LISTED) {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    (!names.is_empty()).then(|| Unresolved {
        reason: Reason::VariableMissing,
        message: format!(
            "an active bundle has no usable value for {listed}{more}, so the actions and endpoints that read it fail; add it to a Secret or ConfigMap in spec.app.envFrom"
        ),
        blocks_pods: false,
    })
}

//! What the operator would do about a bundle's predicted growth. Pure.

use flower_api::{growth::Growth, report::Report};
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, from_value};
use sha2::{Digest, Sha256};

use super::{
    Effect,
    EffectKind::{Info, Refused},
    Effects, planned,
};
use crate::{
    conditions::Reason,
    controller::{
        observe::{
            bundle,
            groups::Group,
            observed::{AppView, NodeView},
        },
        plan::{
            app_growth,
            cluster::{ClusterPlan, ClusterState},
            expansion,
            tasks::Task,
            work::WorkKind,
        },
    },
    crd::FlowerCluster,
    names::Ordinal,
};

/// The planner saves a prediction, and may then grow the volumes for the spec, and one at a time for
/// the bundle.
const ROUNDS: usize = 32;

/// What the nodes say about a new bundle.
pub struct Prediction<'a> {
    /// The bundle.
    pub source: &'a str,
    /// What it would add.
    pub growth: Growth,
    /// The reports of the pods that respond.
    pub reports: Vec<Report>,
}

/// The source in a cluster's ConfigMap, if the operator would deploy it in place of another.
///
/// # Errors
/// Why the ConfigMap holds no bundle.
pub fn new_bundle(cluster: &FlowerCluster, map: &Value) -> Result<Option<String>, String> {
    let status = cluster.status.as_ref();
    let active = status.and_then(|status| status.app.as_ref()?.hash.as_ref());
    let Some((app, active)) = cluster.spec.app.as_ref().zip(active) else {
        return Ok(None);
    };
    let source = bundle::source(from_value(map.clone()).ok(), &app.bundle.config_map_key_ref);
    let source = source.map_err(|(_, why)| why)?;
    Ok((hex::encode(Sha256::digest(&source)) != *active).then_some(source))
}

/// The consequences of deploying a bundle. The other arguments are those of
/// [`observed_cluster`](super::observed_cluster).
pub fn growth(
    live: &FlowerCluster,
    wanted: &FlowerCluster,
    children: Option<&[Value]>,
    prediction: Prediction<'_>,
    now: Timestamp,
) -> Vec<Effect> {
    let mut effects = Effects::default();
    effects.add(Info, "deploys a new bundle");
    for line in prediction.growth.lines() {
        // Whether it fits is for the planner to say, which knows the spec.
        effects.add(Info, line.split(". That ").next().unwrap_or_default());
    }
    let Ok((mut state, whole)) = planned(Some(live), wanted, children, now) else {
        return effects.sorted();
    };
    observe(&mut state, prediction);
    for group in &mut state.groups {
        let is_replaced = |ordinal: &Ordinal| {
            let (pod, mut work) = (group.facts().pod(*ordinal), whole.work.iter());
            work.any(|one| one.pod == pod && matches!(one.kind, WorkKind::Replacement(_)))
        };
        let replaced = Vec::from_iter(group.observed.claims.keys().copied().filter(is_replaced));
        let bytes = group.cluster.capacity.volume_bytes;
        (replaced.into_iter()).for_each(|ordinal| resize(group, ordinal, bytes));
    }
    let (mut plan, mut grows) = (ClusterPlan::default(), false);
    for _ in 0..ROUNDS {
        plan = ClusterPlan {
            status: plan.status,
            ..ClusterPlan::default()
        };
        app_growth::advance(&state, &mut plan);
        match plan.app.as_ref().map(|hold| hold.reason) {
            None | Some(Reason::NoRoomForApp) => break,
            Some(reason) => grows |= reason == Reason::GrowingVolumes,
        }
        for group in &mut state.groups {
            expand(group);
            (group.observed.status.app_growth).clone_from(&plan.status.app_growth);
        }
    }
    match plan.app {
        Some(hold) => effects.add(Refused, format!("holds the bundle: {}", hold.message)),
        None if grows => effects.add(Info, "enlarges the volumes first"),
        None => {}
    }
    for (_, warning) in plan.warnings {
        effects.add(Info, warning);
    }
    effects.sorted()
}

/// Gives the modelled members the volumes and the application of the real ones.
fn observe(state: &mut ClusterState, prediction: Prediction<'_>) {
    let hash = hex::encode(Sha256::digest(prediction.source));
    state.responses.growth = Some(Ok(prediction.growth));
    for group in &mut state.groups {
        let mut observed = std::mem::take(&mut group.observed);
        let (hash, refused) = (hash.clone(), None);
        observed.app = AppView::Bundle { hash, refused };
        observed.status.app_growth = None;
        for node in observed.nodes.values_mut() {
            let NodeView::Reported(report) = node else {
                continue;
            };
            let mut all = prediction.reports.iter();
            report.deployment = all.clone().find_map(|real| real.deployment.clone());
            if let Some(real) = all.find(|real| real.identity.name == report.identity.name) {
                (report.disk, report.resources) = (real.disk, real.resources);
                (report.footprint, report.positions) = (real.footprint.clone(), real.positions);
                report.catch_up.clone_from(&real.catch_up);
            }
        }
        *group = Group::new(group.cluster.clone(), observed);
    }
}

/// Carries out the expansions that the operator would request now.
fn expand(group: &mut Group) {
    for task in expansion::tasks(group.facts(), &Default::default()) {
        if let Task::Expand { ordinal, bytes, .. } = task {
            resize(group, ordinal, bytes);
        }
    }
}

fn resize(group: &mut Group, ordinal: Ordinal, bytes: u64) {
    let observed = &mut group.observed;
    let (Some(claim), Some(NodeView::Reported(report))) = (
        observed.claims.get_mut(&ordinal),
        observed.nodes.get_mut(&ordinal),
    ) else {
        return;
    };
    let factor = bytes as f64 / claim.capacity_bytes().unwrap_or(bytes) as f64;
    (claim.requested, claim.capacity) = (Some(bytes), Some(bytes.to_string()));
    let volume = (report.resources.iter_mut()).flat_map(|resources| &mut resources.volume);
    for disk in volume.map(|it| &mut it.disk).chain([&mut report.disk]) {
        let used = disk.capacity_bytes.saturating_sub(disk.free_bytes);
        disk.capacity_bytes = (disk.capacity_bytes as f64 * factor) as u64;
        disk.free_bytes = disk.capacity_bytes.saturating_sub(used);
        disk.reserve_bytes = flower_api::limits::reserve(disk.capacity_bytes);
    }
}

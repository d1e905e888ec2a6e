//! Predicts what the operator would do about a changed spec, for `kubectl flower plan`. For a
//! FlowerCluster it describes the planner's result, and adds the risks of the new settings.

use flower_api::capacity::StorageFormat;
use k8s_openapi::jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;

use super::{
    plan::{
        self,
        cluster::{ClusterPlan, ClusterState},
        exposure::Exposure,
        resize::oversized,
        standby::readiness::backup_risk,
        work::WorkKind,
    },
    validate::{self, Refusal, ValidatedCluster},
};
use crate::{
    amount::duration_ms,
    conditions::Reason,
    crd::{
        FlowerCluster, WhenDeleted,
        backup::Store,
        partition::{DeletionPolicy, FlowerPartition},
        restore::{FlowerRestore, RestoreStage},
        rollout::RolloutPhase,
    },
};

use EffectKind::{DataAtRisk, Disruption, Info, Move, Refused, Restart};

pub mod deployment;
mod model;
mod standby;
mod successors;

/// One consequence of a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Effect {
    /// Its category.
    pub kind: EffectKind,
    /// A description for the user.
    pub message: String,
}

/// The categories of consequences, from most to least serious.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[non_exhaustive]
pub enum EffectKind {
    /// The operator would not carry the change out.
    Refused,
    /// Data would be deleted, or be less protected.
    DataAtRisk,
    /// Some calls would fail.
    Disruption,
    /// Pods would restart.
    Restart,
    /// Data would be copied to other volumes or groups.
    Move,
    /// Anything else.
    Info,
}

#[derive(Default)]
struct Effects(Vec<Effect>);

impl Effects {
    fn add(&mut self, kind: EffectKind, message: impl Into<String>) {
        let message = message.into();
        self.0.push(Effect { kind, message });
    }

    fn sorted(mut self) -> Vec<Effect> {
        self.0.sort_by_key(|effect| effect.kind);
        self.0
    }
}

/// The consequences of changing a FlowerCluster from `live` to `wanted`, which has its status,
/// assuming that the cluster matches `live`.
pub fn cluster(live: Option<&FlowerCluster>, wanted: &FlowerCluster) -> Vec<Effect> {
    observed_cluster(live, wanted, None, Timestamp::now())
}

/// Like [`cluster`]. `children` are the cluster's StatefulSets, pods and claims, and optionally the
/// StorageClasses, FlowerPartitions, ResourceQuotas, Nodes and PersistentVolumes; with them,
/// the result includes earlier changes that are still pending.
pub fn observed_cluster(
    live: Option<&FlowerCluster>,
    wanted: &FlowerCluster,
    children: Option<&[Value]>,
    now: Timestamp,
) -> Vec<Effect> {
    let mut effects = Effects::default();
    let old = live.and_then(|live| model::validate(live).ok());
    match planned(live, wanted, children.filter(|_| live.is_some()), now) {
        Err(Refusal { message, .. }) => effects.add(Refused, message),
        Ok(_) if live.is_some() && old.is_none() && children.is_none() => effects.add(
            Restart,
            "the live spec is invalid, so there is nothing to compare with; pods may restart",
        ),
        Ok((state, mut plan)) => {
            let new = &state.groups[0].cluster;
            for why in plan.refusals(&state) {
                effects.add(Refused, why);
            }
            match (&plan.release, plan.is_withheld) {
                (Some(hold), true) => effects.add(Refused, &hold.message),
                (Some(hold), false) => effects.add(Info, &hold.message),
                (None, true) => effects.add(Restart, PINNED),
                (None, false) => {}
            }
            if let Some(risk) = backup_risk(&state.groups, &plan.status) {
                effects.add(DataAtRisk, risk.message);
            }
            if !new.paused {
                oversized_pods(&state, &mut plan, &mut effects);
                let children = children.unwrap_or_default();
                successors::describe(&state, &mut plan, children, &mut effects);
                pods(new, &plan, &mut effects);
                volumes(new, &plan, &mut effects);
                operations(&state, &plan, &mut effects);
                pinned(&state, children, &mut effects);
            }
            if let Some(old) = &old {
                settings(old, new, wanted, &mut effects);
                protection(old, new, wanted, &mut effects);
                standby::describe(old, new, wanted, &mut effects);
            }
        }
    }
    if live.is_some_and(|one| one.spec.deletion_protection) && !wanted.spec.deletion_protection {
        effects.add(DataAtRisk, UNPROTECTS);
    }
    if let Some(live) = live {
        files(live, wanted, &mut effects);
    }
    beginning(live, wanted, children.unwrap_or_default(), &mut effects);
    let routes = |object: &FlowerCluster| object.spec.expose.clone().unwrap_or_default();
    if live.map(routes).unwrap_or_default() != routes(wanted) {
        effects.add(Info, "changes the routes from outside Kubernetes");
    }
    if wanted.spec.rebalancing.is_some() && live.is_some_and(|one| one.spec.rebalancing.is_none()) {
        effects.add(Move, "rebalancing may move partitions that name no group");
    }
    autoscaling(live, wanted, &mut effects);
    if wanted.spec.paused {
        effects.add(
            Info,
            "the cluster is paused, so only volumeClaims.whenDeleted takes effect now",
        );
    } else if children.is_none() && live.is_some_and(|one| one.spec.paused) {
        effects.add(
            Restart,
            "changes made during the pause take effect too, and are not listed",
        );
    }
    effects.sorted()
}

/// What the operator withholds from a new cluster or a new route.
fn beginning(
    live: Option<&FlowerCluster>,
    wanted: &FlowerCluster,
    children: &[Value],
    effects: &mut Effects,
) {
    let before = live.map(Exposure::in_plaintext).unwrap_or_default();
    for route in Exposure::in_plaintext(wanted) {
        if !before.contains(&route) {
            effects.add(Refused, route.refusal());
        }
    }
    let claims = children
        .iter()
        .filter(|one| one["kind"] == "PersistentVolumeClaim");
    let claims = Vec::from_iter(claims.filter_map(|one| one["metadata"]["name"].as_str()));
    match (claims.join(", "), &wanted.spec.restore) {
        _ if live.is_some() || claims.is_empty() => {}
        (claims, Some(_)) => effects.add(
            Refused,
            format!(
                "spec.restore has no effect while the claims {claims} hold data; delete them first"
            ),
        ),
        (claims, None) => effects.add(
            Info,
            format!("continues with the data in the claims {claims}"),
        ),
    }
}

fn autoscaling(live: Option<&FlowerCluster>, wanted: &FlowerCluster, effects: &mut Effects) {
    if wanted.spec.autoscaling != live.and_then(|one| one.spec.autoscaling.clone()) {
        if wanted.group_scaling().is_some() {
            effects.add(
                Move,
                "autoscaling may add groups, and empty and remove them",
            );
        }
        if wanted.memory_scaling().is_some() {
            effects.add(
                Restart,
                "autoscaling may change the memory limit; lowering it restarts the pods",
            );
        }
    }
    let limit = wanted.spec.resources.limits.get("memory");
    if let Some((limit, policy)) = limit.zip(wanted.memory_scaling())
        && limit.bytes() > policy.max.bytes()
    {
        let max = &policy.max;
        effects.add(
            Info,
            format!("autoscaling allows at most {max} of memory, not {limit}"),
        );
    }
}

const PINNED: &str = "some pods run a release before 0.6.0, so the other changes of the pod template follow the image in a second rolling restart";
const UNPROTECTS: &str = "turns deletion protection off";
const ONE_COPY: &str = "one volume holds the only live copy of each group's data";

/// Runs the planner until it has seen all groups and their final memory limit.
fn planned(
    live: Option<&FlowerCluster>,
    wanted: &FlowerCluster,
    children: Option<&[Value]>,
    now: Timestamp,
) -> Result<(ClusterState, ClusterPlan), Refusal> {
    let mut state = model::state(live, wanted, children, now)?;
    let mut plan = plan::cluster::plan(&state);
    if plan.is_partial {
        let changed = FlowerCluster {
            status: Some(plan.status),
            ..wanted.clone()
        };
        state = model::state(live, &changed, children, now)?;
        plan = plan::cluster::plan(&state);
    }
    Ok((state, plan))
}

/// Describes the pods that outgrow their nodes, in place of their planned resize or restart.
fn oversized_pods(state: &ClusterState, plan: &mut ClusterPlan, effects: &mut Effects) {
    for (group, planned) in state.groups.iter().zip(&plan.groups) {
        let checks = group.checks.iter().filter(|_| !group.cluster.hibernated);
        for (&ordinal, host) in checks.flat_map(|checks| &checks.hosts) {
            let Some(shortage) = oversized::shortage(group.facts(), ordinal, host) else {
                continue;
            };
            let pod = group.facts().pod(ordinal);
            match planned.limits.oversized.get(&ordinal) {
                Some(why) => effects.add(Refused, why),
                None => effects.add(
                    Restart,
                    format!("restarts pod {pod}, because {shortage}; it stays Pending until another node can take it"),
                ),
            }
            plan.work.retain(|change| {
                change.pod != pod || !matches!(change.kind, WorkKind::Resize | WorkKind::Restart(_))
            });
        }
    }
}

/// The number of pods with work of some kind.
fn count(plan: &ClusterPlan, is_wanted: impl Fn(WorkKind) -> bool) -> usize {
    plan.work.iter().filter(|one| is_wanted(one.kind)).count()
}

/// A number with its noun, such as `1 pod` or `3 pods`.
fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn pods(new: &ValidatedCluster, plan: &ClusterPlan, effects: &mut Effects) {
    let mut add = |work: WorkKind, kind, message: &dyn Fn(usize) -> String| {
        let pods = count(plan, |one| match one {
            WorkKind::Restart(_) => work == WorkKind::Repair,
            _ => one == work,
        });
        if pods > 0 {
            effects.add(kind, message(pods));
        }
    };
    let size = &new.storage_size;
    add(WorkKind::Creation, Info, &|n| {
        let volumes = if n == 1 { "a volume" } else { "volumes" };
        format!("creates {} with {volumes} of {size}", counted(n, "pod"))
    });
    add(WorkKind::Hibernation, Disruption, &|_| {
        "stops all pods, with their timers and backups".to_owned()
    });
    add(WorkKind::Wake, Info, &|_| "starts all pods".to_owned());
    add(WorkKind::Resize, Info, &|n| {
        let pods = counted(n, "pod");
        format!(
            "resizes {pods} in place; a pod restarts if its worker count changes or it cannot give up that much memory. If its node lacks room, it moves or keeps its old resources"
        )
    });
    add(WorkKind::Repair, Restart, &|n| match n {
        1 => "restarts 1 pod".to_owned(),
        _ => format!("restarts {n} pods, one at a time in each group, the leader last"),
    });
    add(WorkKind::Addition, Move, &|n| match n {
        1 => "adds 1 member, which copies its group's data".to_owned(),
        _ => format!("adds {n} members, each of which copies its group's data"),
    });
    add(WorkKind::Removal, DataAtRisk, &|n| match n {
        1 => "removes 1 member and deletes its volume".to_owned(),
        _ => format!("removes {n} members and deletes their volumes"),
    });
    if new.replicas == 1 {
        add(WorkKind::Repair, Disruption, &|_| {
            "a group with one replica is unavailable while it restarts".to_owned()
        });
        add(WorkKind::Creation, DataAtRisk, &|_| ONE_COPY.to_owned());
        add(WorkKind::Removal, DataAtRisk, &|_| ONE_COPY.to_owned());
    }
}

fn volumes(new: &ValidatedCluster, plan: &ClusterPlan, effects: &mut Effects) {
    let size = &new.storage_size;
    if let count @ 1.. = count(plan, |kind| kind == WorkKind::Expansion) {
        let message = match count {
            1 => format!("expands 1 volume to {size}, or replaces it if its class cannot grow"),
            _ => format!(
                "expands {count} volumes to {size}, or replaces them if their class cannot grow"
            ),
        };
        effects.add(Info, message);
    }
    if let count @ 1.. = count(plan, |kind| matches!(kind, WorkKind::Replacement(_))) {
        let message = match count {
            1 => format!("replaces 1 volume if the data fits in {size}"),
            _ => format!(
                "replaces {count} volumes, one at a time in each group, if the data fits in {size}"
            ),
        };
        effects.add(Move, message);
    }
}

/// Describes the operations that span groups.
fn operations(state: &ClusterState, plan: &ClusterPlan, effects: &mut Effects) {
    let (new, after) = (&state.groups[0].cluster, state.object.wanted_groups());
    if let surplus @ [_, ..] = state.groups.get(after as usize..).unwrap_or_default() {
        let known = surplus
            .iter()
            .filter_map(|one| plan.status.group(one.cluster.group));
        let partitions: i32 = known.map(|group| group.partitions).sum();
        let pods: usize = surplus.iter().map(|one| one.observed.pods.len()).sum();
        let claims = match new.when_deleted {
            WhenDeleted::Retain => "keeps",
            WhenDeleted::Delete => "deletes",
        };
        let partitions = counted(partitions as usize, "partition");
        let groups = match after {
            1 => "group".to_owned(),
            _ => format!("{after} groups"),
        };
        let pods = counted(pods, "pod");
        let message = format!(
            "moves {partitions} to the first {groups} if they fit, then removes {pods} and {claims} the emptied volumes"
        );
        effects.add(Move, message);
    }
    if let Some(rollout) = &plan.status.rollout
        && matches!(rollout.phase, RolloutPhase::Backup | RolloutPhase::Canary)
    {
        let (image, group) = (&rollout.image, rollout.canary_group);
        effects.add(Info, format!("checks image {image} in group {group} first"));
    }
    for hold in &plan.holds {
        if hold.reason == Reason::WaitingForMaintenance {
            let pending = plan.status.maintenance.as_ref();
            let start = pending.and_then(|one| one.window_start.as_ref());
            let policy = state.object.spec.maintenance.as_ref();
            let is_approved = pending.is_some_and(|one| one.approved);
            let needs_approval = policy.is_some_and(|one| one.require_approval) && !is_approved;
            let awaited = match (needs_approval, start) {
                (false, Some(start)) => format!("the maintenance window at {}", start.0),
                (true, Some(_)) => "approval and the maintenance window".to_owned(),
                (_, None) => "approval".to_owned(),
            };
            effects.add(Info, format!("the restarts wait for {awaited}"));
        }
    }
}

/// Refuses the removal of a group that a FlowerPartition names.
fn pinned(state: &ClusterState, children: &[Value], effects: &mut Effects) {
    let cluster = state.groups[0].cluster.name.as_str();
    let mut tenants = children.iter().filter(|child| {
        child["kind"] == "FlowerPartition" && child["spec"]["clusterName"] == cluster
    });
    let refusal = tenants.find_map(|tenant| {
        let group = tenant["spec"]["group"]
            .as_u64()
            .filter(|group| *group < state.groups.len() as u64)?;
        plan::refusals::named_group(
            tenant["metadata"]["name"].as_str()?,
            group as u32,
            state.object.wanted_groups(),
        )
    });
    if let Some(why) = refusal {
        effects.add(Refused, format!("a group cannot be removed: {why}"));
    }
}

/// Describes the changes that the nodes carry out.
fn settings(
    old: &ValidatedCluster,
    new: &ValidatedCluster,
    wanted: &FlowerCluster,
    effects: &mut Effects,
) {
    if old.image != new.image {
        let name = &new.name;
        let message = format!(
            "upgrade the application before the nodes: with the new image's flower, `kubectl flower check {name} --deployed` names the lines that would break"
        );
        effects.add(Info, message);
    }
    let is_dense = |one: &ValidatedCluster| one.capacity.format == Some(StorageFormat::Dense);
    if is_dense(new) && !is_dense(old) {
        let message =
            "converts the state files that are not dense; each pod needs room for a second copy";
        effects.add(Info, message);
    }
    let bundle =
        |one: &ValidatedCluster| one.app.clone().map(|app| (app.bundle, app.allow_partial));
    if bundle(old) != bundle(new) && new.app.is_some() {
        let has_canaries = (wanted.spec.rollout.as_ref()).is_some_and(|all| all.app.is_some());
        let order = match has_canaries {
            true => ", to its canaries first if it is new",
            false => "",
        };
        effects.add(Info, format!("deploys the bundle in spec.app{order}"));
    }
    if let (Some(old), Some(new)) = (&old.backup, &new.backup) {
        if (&old.schedule, &old.drill_schedule) != (&new.schedule, &new.drill_schedule) {
            effects.add(Info, "changes the backup schedules, without a restart");
        }
        if new.suspended && !old.suspended {
            effects.add(DataAtRisk, "suspends scheduled snapshots and drills");
        }
    }
    if (old.env_from().iter()).any(|source| !new.env_from().contains(source)) {
        let message =
            "a source that leaves spec.app.envFrom stays mounted while an active bundle needs it";
        effects.add(Info, message);
    }
}

fn files(live: &FlowerCluster, wanted: &FlowerCluster, effects: &mut Effects) {
    let place = |store: &Store| {
        (
            store.url.clone(),
            store.endpoint.clone(),
            store.claim_name.clone(),
        )
    };
    match (&live.spec.files, &wanted.spec.files) {
        (Some(_), None) => effects.add(Disruption, "fails all uploads and downloads of files"),
        (Some(old), Some(new)) if place(&old.store) != place(&new.store) => effects.add(
            DataAtRisk,
            "changes the file store; files are missing unless their objects are copied there",
        ),
        (Some(old), Some(new)) if duration_ms(&new.grace) < duration_ms(&old.grace) => {
            effects.add(DataAtRisk, "deletes the bytes of deleted files sooner");
        }
        _ => {}
    }
}

fn protection(
    old: &ValidatedCluster,
    new: &ValidatedCluster,
    wanted: &FlowerCluster,
    effects: &mut Effects,
) {
    if (old.when_deleted, new.when_deleted) == (WhenDeleted::Retain, WhenDeleted::Delete) {
        effects.add(
            DataAtRisk,
            "deleting the FlowerCluster will delete its volumes",
        );
    }
    if let (Some(old), Some(new)) = (&old.backup, &new.backup)
        && old.location.keys.is_some()
        && new.location.keys.is_none()
    {
        let message = match old.location.store.url == new.location.store.url {
            true => "stops backups, because an encrypted archive takes no plaintext",
            false => "writes backups without encryption",
        };
        effects.add(DataAtRisk, message);
    }
    match (&old.backup, &new.backup) {
        (Some(_), None) => effects.add(DataAtRisk, "stops backups"),
        (Some(old), Some(new)) if new.retention_seconds < old.retention_seconds => {
            effects.add(
                DataAtRisk,
                "deletes backups that are older than the new retention",
            );
        }
        _ => {}
    }
    if new.receipt_retention_ms < old.receipt_retention_ms {
        effects.add(
            DataAtRisk,
            "expires receipts sooner, which shortens the time for safe retries",
        );
    }
    let plaintext = |cluster: &ValidatedCluster| {
        let mode = cluster.tls.as_ref().map(|tls| tls.mode);
        mode != Some(crate::crd::security::TlsMode::RequireAll)
    };
    if old.tls.is_some() && wanted.spec.disable_tls {
        effects.add(Disruption, "turns TLS off, which fails clients that use it");
    } else if !plaintext(old) && plaintext(new) {
        effects.add(DataAtRisk, "lets clients use plaintext");
    } else if plaintext(old) && !plaintext(new) {
        effects.add(Disruption, "refuses clients that do not use TLS");
    }
}

/// The consequences of changing a FlowerPartition from `live` to `wanted`, which has its status.
pub fn partition(live: Option<&FlowerPartition>, wanted: &FlowerPartition) -> Vec<Effect> {
    let (spec, status) = (&wanted.spec, wanted.status.clone().unwrap_or_default());
    let mut effects = Effects::default();
    match (live, status.group, spec.group) {
        (None, _, None) => effects.add(Info, "creates the partition, or adopts it if it exists"),
        (None, _, Some(to)) => effects.add(
            Move,
            format!("creates the partition in group {to}, or adopts it and moves it there"),
        ),
        (Some(_), Some(from), Some(to)) if from != to => {
            let size = status.size.as_deref().unwrap_or("the partition");
            effects.add(
                Move,
                format!("moves {size} from group {from} to group {to}"),
            );
        }
        _ => {}
    }
    if live.is_none() {
        effects.add(
            Info,
            "an adopted partition gets exactly the quotas in spec.quota, and loses any others",
        );
    }
    match validate::partition::quota(spec).map(|quota| quota.stored_bytes) {
        Err(why) => effects.add(Refused, why),
        Ok(Some(limit)) if status.stored_bytes.is_some_and(|stored| stored >= limit) => {
            effects.add(
                Disruption,
                "the partition exceeds the quota, so writes that grow it fail",
            );
        }
        _ => {}
    }
    if live.is_some_and(|one| one.spec.deletion_protection) && !spec.deletion_protection {
        effects.add(DataAtRisk, UNPROTECTS);
    }
    let deletes = |one: &FlowerPartition| one.spec.deletion_policy == DeletionPolicy::Delete;
    if deletes(wanted) && !live.is_some_and(deletes) {
        effects.add(
            DataAtRisk,
            "deleting the FlowerPartition will delete its data",
        );
    }
    effects.sorted()
}

/// The consequences of changing a FlowerRestore from `live` to `wanted`.
pub fn restore(live: Option<&FlowerRestore>, wanted: &FlowerRestore) -> Vec<Effect> {
    let (spec, mut effects) = (&wanted.spec, Effects::default());
    let (name, old) = (
        &spec.partition_name,
        live.map(|one| one.spec.clone()).unwrap_or_default(),
    );
    let status = live.and_then(|one| one.status.clone()).unwrap_or_default();
    let replaces = match (spec.undo, live) {
        (true, _) if status.phase == RestoreStage::Completed && !status.undoable => {
            effects.add(
                Refused,
                "the replaced data is gone, so the restore cannot be undone",
            );
            None
        }
        (true, _) if matches!(status.phase, RestoreStage::Failed | RestoreStage::Cancelled) => None,
        (true, _) if !old.undo => Some(format!(
            "drops the writes to partition '{name}' since the restore"
        )),
        (false, None) => Some(format!(
            "rolls partition '{name}' back to {}, unless this restore has run before",
            spec.time
        )),
        _ => None,
    };
    if let Some(message) = replaces {
        effects.add(DataAtRisk, message);
        effects.add(
            Disruption,
            "pauses the partition while its data is exchanged",
        );
    }
    if spec.discard_undo && !old.discard_undo {
        effects.add(
            DataAtRisk,
            "deletes the replaced data, so the restore cannot be undone",
        );
    }
    effects.sorted()
}

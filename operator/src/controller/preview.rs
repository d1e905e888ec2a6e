//! Predicts what the operator would do about a changed spec, for `kubectl flower plan`. Pure.

use serde::Serialize;

use super::{
    build::statefulset,
    plan::resize,
    validate::{self, Refusal, ValidatedCluster},
};
use crate::{
    amount::Amount,
    crd::restore::{FlowerRestore, RestoreStage},
    crd::{
        FlowerCluster, WhenDeleted,
        partition::{DeletionPolicy, FlowerPartition},
    },
};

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
use EffectKind::{DataAtRisk, Disruption, Info, Move, Refused, Restart};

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

/// The consequences of changing a FlowerCluster from `live` to `wanted`, which has its status.
pub fn cluster(live: Option<&FlowerCluster>, wanted: &FlowerCluster) -> Vec<Effect> {
    let validate = |object| validate::validate(object, "the operator's default image");
    let mut effects = Effects::default();
    match (live.map(validate), validate(wanted)) {
        (_, Err(Refusal { message, .. })) => effects.add(Refused, message),
        (None, Ok(new)) => {
            let pods = new.groups * new.replicas;
            effects.add(
                Info,
                format!("creates {pods} pods with volumes of {}", new.storage_size),
            );
            if new.replicas == 1 {
                effects.add(DataAtRisk, ONE_COPY);
            }
        }
        (Some(Err(_)), Ok(_)) => effects.add(
            Restart,
            "the live spec is invalid, so there is nothing to compare with; pods may restart",
        ),
        (Some(Ok(old)), Ok(new)) if old.auth_secret != new.auth_secret => effects.add(
            Refused,
            "spec.auth.secretName cannot change; edit the current Secret instead",
        ),
        (Some(Ok(old)), Ok(new)) => {
            pods(&old, &new, &mut effects);
            members(&old, &new, &mut effects);
            groups(
                live.map_or(0, FlowerCluster::wanted_groups),
                wanted,
                &new,
                &mut effects,
            );
            volumes(&old, &new, &mut effects);
            protection(&old, &new, &mut effects);
        }
    }
    let routes = |object: &FlowerCluster| object.spec.expose.clone().unwrap_or_default();
    if live.map(routes).unwrap_or_default() != routes(wanted) {
        effects.add(Info, "changes the routes from outside Kubernetes");
    }
    if wanted.spec.rebalancing.is_some() && live.is_some_and(|one| one.spec.rebalancing.is_none()) {
        effects.add(Move, "rebalancing may move partitions that name no group");
    }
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
    if wanted.spec.paused {
        effects.add(
            Info,
            "the cluster is paused, so only volumeClaims.whenDeleted takes effect now",
        );
    } else if live.is_some_and(|one| one.spec.paused) {
        effects.add(
            Restart,
            "changes made during the pause take effect too, and are not listed",
        );
    }
    effects.sorted()
}

const ONE_COPY: &str = "one volume holds the only live copy of each group's data";

fn pods(old: &ValidatedCluster, new: &ValidatedCluster, effects: &mut Effects) {
    let count = old.groups * old.replicas.min(new.replicas);
    match (old.hibernated, new.hibernated) {
        (false, true) => effects.add(Disruption, "stops all pods, with their timers and backups"),
        (true, false) => effects.add(Info, "starts all pods"),
        (true, true) => {}
        _ if statefulset::value_hash(old) == statefulset::value_hash(new) => {}
        _ if resize::is_possible(old, new) => effects.add(
            Info,
            format!("resizes {count} pods in place; a pod restarts if its node lacks room, its worker count changes or its version cannot shrink"),
        ),
        _ => {
            let message = format!("restarts {count} pods, one at a time in each group, the leader last");
            effects.add(Restart, message);
            if old.replicas.min(new.replicas) == 1 {
                effects.add(Disruption, "a group with one replica is unavailable while it restarts");
            }
        }
    }
    if let Some(format) = new
        .capacity
        .format
        .filter(|new| old.capacity.format != Some(*new))
    {
        let message = format!(
            "converts the state files that are not {}; each pod needs room for a second copy",
            format.name()
        );
        effects.add(Info, message);
    }
    let bundle =
        |one: &ValidatedCluster| one.app.clone().map(|app| (app.bundle, app.allow_partial));
    if bundle(old) != bundle(new) && new.app.is_some() {
        effects.add(Info, "deploys the bundle in spec.app");
    }
}

fn members(old: &ValidatedCluster, new: &ValidatedCluster, effects: &mut Effects) {
    let changed = old.groups * old.replicas.abs_diff(new.replicas);
    if new.replicas > old.replicas {
        effects.add(
            Move,
            format!("adds {changed} members, each of which copies its group's data"),
        );
    } else if new.replicas < old.replicas {
        effects.add(
            DataAtRisk,
            format!("removes {changed} members and deletes their volumes"),
        );
        if new.replicas == 1 {
            effects.add(DataAtRisk, ONE_COPY);
        }
    }
}

fn groups(before: u32, wanted: &FlowerCluster, new: &ValidatedCluster, effects: &mut Effects) {
    let bounds = wanted
        .group_scaling()
        .map_or((1, u32::MAX), |policy| (policy.min, policy.max));
    let after = wanted.wanted_groups().max(bounds.0).min(bounds.1);
    let pods = before.abs_diff(after) * new.replicas;
    if after > before {
        effects.add(Info, format!("creates {pods} pods for new groups"));
    } else if after < before {
        let surplus = wanted
            .status
            .iter()
            .flat_map(|status| &status.groups)
            .skip(after as usize);
        let partitions: i32 = surplus.map(|group| group.partitions).sum();
        let claims = match new.when_deleted {
            WhenDeleted::Retain => "keeps",
            WhenDeleted::Delete => "deletes",
        };
        let message = format!(
            "moves {partitions} partitions to the first {after} groups if they fit, then removes {pods} pods and {claims} their emptied volumes"
        );
        effects.add(Move, message);
    }
}

fn volumes(old: &ValidatedCluster, new: &ValidatedCluster, effects: &mut Effects) {
    let (before, after) = (old.capacity.volume_bytes, new.capacity.volume_bytes);
    let (count, size) = (
        old.groups * old.replicas.min(new.replicas),
        &new.storage_size,
    );
    if after >= before && old.storage_class == new.storage_class {
        if after > before {
            let message = format!(
                "expands {count} volumes to {size}, or replaces them if their class cannot grow"
            );
            effects.add(Info, message);
        }
    } else if new.replicas == 1 {
        effects.add(
            Refused,
            "the only volume of a group cannot be replaced; set spec.replicas to 3 first",
        );
    } else {
        let message = format!(
            "replaces {count} volumes, one at a time in each group, if the data fits in {size}"
        );
        effects.add(Move, message);
    }
}

fn protection(old: &ValidatedCluster, new: &ValidatedCluster, effects: &mut Effects) {
    if (old.when_deleted, new.when_deleted) == (WhenDeleted::Retain, WhenDeleted::Delete) {
        effects.add(
            DataAtRisk,
            "deleting the FlowerCluster will delete its volumes",
        );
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
    if old.tls.is_some() && new.tls.is_none() {
        effects.add(Disruption, "turns TLS off, which fails clients that use it");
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
    let limit = spec.quota.stored_bytes.as_ref();
    match limit.map(Amount::plausible_bytes) {
        Some(None) => effects.add(
            Refused,
            "spec.quota.storedBytes is not a size such as 500Mi",
        ),
        Some(Some(limit)) if status.stored_bytes.is_some_and(|stored| stored >= limit) => {
            effects.add(
                Disruption,
                "the partition exceeds the quota, so writes that grow it fail",
            );
        }
        _ => {}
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

//! Keeps a new bundle back until the volumes have room for its indexes and derived values. Pure.

use flower_api::{
    admin::AdminError,
    growth::{Fit, Growth, capacity_for},
    human::size_text,
    limits::GIB,
    partitions::{CopySize, Volume},
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::{
    Facts, Hold,
    cluster::{ClusterPlan, ClusterRequest, ClusterState},
    growth,
    space::SnapshotSpace,
};
use crate::{
    amount::Amount,
    conditions::Reason,
    controller::observe::groups::Group,
    crd::growth::{AppGrowthStatus, GroupGrowthStatus},
    names::Ordinal,
};

/// A prediction that holds a deployment is repeated after this time, because rows may be deleted.
const RENEW_SECONDS: i64 = 300;
/// The smallest step in which a size is advised.
const ADVICE_STEP: u64 = GIB / 8;

const OVERRIDE: &str = "set spec.app.ignoreDiskSpace to deploy it all the same";

/// Sets [`ClusterPlan::app`] while the wanted bundle lacks a prediction or room.
pub(in crate::controller) fn advance(state: &ClusterState, plan: &mut ClusterPlan) {
    let first = &state.groups[0];
    let saved = plan.status.app_growth.take();
    let Some(view) = first.view.as_ref().filter(|_| !first.is_frozen()) else {
        plan.status.app_growth = saved;
        return;
    };
    // The first bundle finds no rows, and one that is being built has passed.
    let Some(hash) = super::undeployed(first.facts(), view).filter(|hash| {
        view.deployment.as_ref().is_some_and(|old| old != *hash)
            && view.build.as_ref().is_none_or(|build| build.hash != **hash)
            && plan.app.is_none()
    }) else {
        return;
    };
    let saved = saved.filter(|saved| {
        let age = state.now.as_second() - saved.at.0.as_second();
        saved.hash == *hash && (saved.accepted || age < RENEW_SECONDS)
    });
    let mut status = match (saved, &state.responses.growth) {
        (Some(saved), _) => saved,
        (None, Some(response)) => record(state, hash, response, plan),
        (None, None) => {
            plan.ask(ClusterRequest::PredictGrowth);
            let message = format!("predicting the disk space that bundle {hash:.12} needs");
            plan.app = Some(Hold::new(Reason::CheckingApp, message));
            return;
        }
    };
    // The claims grow by the saved prediction, so `autoGrow` cannot be ruled out before it is saved.
    let known = first.observed.status.app_growth.as_ref();
    if known.is_none_or(|known| known.hash != *hash)
        && first.cluster.capacity.auto_grow.is_some()
        && members(&state.groups, &status).any(|member| member.fit() != Fit::Fits)
    {
        let message = format!("checking whether the volumes can grow for bundle {hash:.12}");
        plan.app = Some(Hold::new(Reason::CheckingApp, message));
    } else if !status.accepted {
        let members = || members(&state.groups, &status);
        let is_ignored = (first.cluster.app.as_ref()).is_some_and(|app| app.ignore_disk_space);
        let holds = members().filter_map(|member| member.hold(hash));
        match holds.max_by_key(|hold| !hold.reason.is_expected()) {
            Some(hold) if !is_ignored => {
                plan.holds.push(hold.clone());
                plan.app = Some(hold);
            }
            _ => {
                let warning = members().find_map(|member| member.warning(hash));
                plan.warnings
                    .extend(warning.map(|why| (Reason::SpaceLow, why)));
                status.accepted = true;
            }
        }
    }
    plan.status.app_growth = Some(status);
}

/// A bundle goes ahead without a prediction, because its backfill stops before a volume is full.
fn record(
    state: &ClusterState,
    hash: &str,
    response: &Result<Growth, AdminError>,
    plan: &mut ClusterPlan,
) -> AppGrowthStatus {
    let lines = match response {
        Ok(growth) => growth.lines(),
        Err(error) => vec![format!("not predicted: {error}")],
    };
    if !lines.is_empty() {
        let note = format!("bundle {hash:.12}: {}", lines.join("; "));
        plan.events.push((Reason::GrowthPredicted, note));
    }
    let groups = response.iter().flat_map(|growth| &growth.groups);
    let groups = groups.filter(|one| one.size.plain_bytes > 0);
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    AppGrowthStatus {
        hash: hash.to_owned(),
        at: Time(state.now),
        groups: Vec::from_iter(groups.map(|one| GroupGrowthStatus {
            group: one.group,
            stored_bytes: signed(one.size.plain_bytes),
            dense_bytes: signed(one.size.dense_bytes),
        })),
        accepted: false,
    }
}

/// A member that has responded, and what the deployment adds to its volume.
struct Member<'a> {
    facts: Facts<'a>,
    ordinal: Ordinal,
    volume: Volume,
    size: CopySize,
}

fn members<'a>(
    groups: &'a [Group],
    status: &'a AppGrowthStatus,
) -> impl Iterator<Item = Member<'a>> {
    groups.iter().flat_map(move |group| {
        let facts = group.facts();
        (facts.ordinals()).filter_map(move |ordinal| Member::of(facts, ordinal, status))
    })
}

/// The size to which `autoGrow` expands a claim for the bundle that is waiting, unless even `max`
/// would clearly be too small.
pub(super) fn claim_size(facts: Facts<'_>, ordinal: Ordinal, size: u64, max: u64) -> Option<u64> {
    facts.cluster.capacity.auto_grow?;
    let member = Member::of(facts, ordinal, facts.observed.status.app_growth.as_ref()?)?;
    let mut largest = member.volume;
    largest.disk.free_bytes += max.saturating_sub(size);
    (member.fit() != Fit::Fits && Fit::of(&largest, member.size) != Fit::TooSmall)
        .then(|| member.claim_bytes())
}

/// The size of a claim on which the deployment, a snapshot and the reserve fit.
fn advised_size(volume: &Volume, size: CopySize, claim: u64) -> u64 {
    // The file system keeps a part of its volume for itself.
    let overhead = claim as f64 / volume.disk.capacity_bytes.max(1) as f64;
    let bytes = capacity_for(volume, size) as f64 * overhead.clamp(1.0, 1.25);
    (bytes as u64).next_multiple_of(ADVICE_STEP)
}

impl<'a> Member<'a> {
    fn of(facts: Facts<'a>, ordinal: Ordinal, status: &AppGrowthStatus) -> Option<Self> {
        Some(Self {
            facts,
            ordinal,
            volume: Volume::of(facts.observed.report(ordinal)?),
            size: status.size(facts.cluster.group)?,
        })
    }

    fn fit(&self) -> Fit {
        Fit::of(&self.volume, self.size)
    }

    fn claim_bytes(&self) -> u64 {
        let claim = self.facts.observed.claims.get(&self.ordinal);
        let claim = claim.and_then(|claim| claim.capacity_bytes());
        advised_size(&self.volume, self.size, claim.unwrap_or(0))
    }

    fn shortage(&self, hash: &str) -> String {
        format!(
            "bundle {hash:.12} needs about {} of disk space, and pod {} has {} free, of which {} must stay free",
            size_text(self.volume.expected_use(self.size)),
            self.facts.pod(self.ordinal),
            size_text(self.volume.disk.free_bytes),
            size_text(self.volume.min_free_bytes()),
        )
    }

    fn remedy(&self) -> String {
        let field = match self.facts.cluster.capacity.auto_grow {
            Some(policy) if policy.max_bytes < self.claim_bytes() => "autoGrow.maxSize",
            _ => "size",
        };
        let size = Amount::of_bytes(self.claim_bytes());
        format!("for the bundle, the reserve and a snapshot, raise spec.storage.{field} to {size}")
    }

    fn hold(&self, hash: &str) -> Option<Hold> {
        let (reason, next) = match self.fit() {
            Fit::Fits => return None,
            _ if growth::is_expected(self.facts, self.ordinal) => (
                Reason::GrowingVolumes,
                "waiting for its volume to grow".to_owned(),
            ),
            Fit::Tight => return None,
            Fit::TooSmall => (Reason::NoRoomForApp, self.remedy()),
        };
        let message = format!("{}; {next}, or {OVERRIDE}", self.shortage(hash));
        Some(Hold::new(reason, message))
    }

    fn warning(&self, hash: &str) -> Option<String> {
        if self.fit() != Fit::Fits {
            let (shortage, remedy) = (self.shortage(hash), self.remedy());
            return Some(format!("{shortage}, so its backfill may fail; {remedy}"));
        }
        // The growth takes room twice: in the state file, and in a snapshot beside it.
        let space = SnapshotSpace::of(self.facts.observed, self.ordinal)?;
        let growth = 2 * (self.volume.min_use(self.size) / 2 * 3);
        let missing = (space.needed_bytes + growth).checked_sub(space.free_bytes)?;
        (self.facts.cluster.replicas > 1).then(|| {
            format!(
                "after bundle {hash:.12}, pod {} will lack about {} for a snapshot beside its state; {}",
                self.facts.pod(self.ordinal),
                size_text(missing),
                self.remedy()
            )
        })
    }
}

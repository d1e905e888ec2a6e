//! Applies the members' memory recommendation under `spec.autoscaling.memory`. The limit is saved in
//! the status, from where validation takes it. Pure.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::cluster::{ClusterPlan, ClusterState};
use crate::{
    amount::Amount,
    conditions::{self, Reason, Type},
};

pub(super) fn advance(state: &ClusterState, plan: &mut ClusterPlan) {
    let (object, status) = (&state.object, &mut plan.status);
    if object.group_scaling().is_none() {
        status.scaling.groups = None;
    }
    let Some(policy) = object.memory_scaling() else {
        let scaling = &mut status.scaling;
        (scaling.memory, scaling.memory_since, scaling.spec_memory) = (None, None, None);
        return;
    };
    if state.is_frozen() {
        return;
    }
    let since = status.scaling.memory_since.as_ref();
    let age = since.map(|since| state.now.as_second() - since.0.as_second());
    let is_due = conditions::is_true(&status.conditions, Type::Ready)
        && status.observed_generation == object.metadata.generation
        && age.is_none_or(|age| age >= policy.cooldown_seconds.into());
    let reports = state.groups.iter().flat_map(|group| {
        (0..group.cluster.replicas).map(|ordinal| {
            let capacity = group.observed.report(ordinal)?.capacity.as_ref()?;
            capacity.recommended_memory_bytes
        })
    });
    let advice: Vec<_> = reports.filter(|_| is_due).collect();
    let current = state.groups[0].cluster.memory.limit_bytes;
    let bounds = [&policy.min, &policy.max].map(|bound| bound.bytes().unwrap_or(current));
    // A limit above the maximum counts as raised again when the maximum follows it.
    let in_spec = object.spec.resources.limits.get("memory");
    let allowed = in_spec
        .and_then(Amount::bytes)
        .map(|bytes| bytes.min(bounds[1]));
    let before = std::mem::replace(
        &mut status.scaling.spec_memory,
        allowed.map(|bytes| Amount::of_bytes(bytes).0),
    );
    let edit = before
        .and_then(|before| Amount(before).bytes())
        .zip(allowed);
    let raised = edit.and_then(|(before, after)| raise(current, bounds, [before, after]));
    let Some((bytes, why)) = raised.or_else(|| decide(current, bounds, &advice)) else {
        return;
    };
    // Each change of the limit would void the approval of the restarts that are waiting.
    let is_lower = bytes < current && current <= bounds[1];
    if is_lower && status.maintenance.is_some() {
        return;
    }
    let [from, to] =
        [current, bytes].map(|bytes| Amount::of_bytes(bytes.next_multiple_of(1 << 20)));
    let note = format!("changing the memory limit from {from} to {to}, because {why}");
    status.scaling.memory = Some(Amount::of_bytes(bytes).0);
    status.scaling.memory_since = Some(Time(state.now));
    plan.events.push((Reason::Autoscaled, note));
    plan.is_partial = true;
}

/// The new limit, if an edit has raised the one in the spec above the chosen one.
fn raise(current: u64, [min, max]: [u64; 2], [before, after]: [u64; 2]) -> Option<(u64, String)> {
    let why = "spec.resources.limits.memory was raised".to_owned();
    (after > before && after.clamp(min, max) > current).then(|| (after.clamp(min, max), why))
}

/// The new limit and its reason. `advice` has each member's recommendation, if it makes one. One
/// member can raise the limit, but lowering it takes all.
fn decide(current: u64, [min, max]: [u64; 2], advice: &[Option<u64>]) -> Option<(u64, String)> {
    if !(min..=max).contains(&current) {
        let why = "it is outside the bounds of spec.autoscaling.memory";
        return Some((current.clamp(min, max), why.to_owned()));
    }
    let advised = advice.iter().map(|one| one.unwrap_or(current)).max()?;
    let cause = match advised > current {
        true => "a member needs more",
        false => "all members need less",
    };
    let why = format!("{cause} (recommended: {})", Amount::of_bytes(advised));
    Some((advised.clamp(min, max), why)).filter(|(bytes, _)| *bytes != current)
}

#[cfg(test)]
mod tests {
    use super::decide;

    #[test]
    fn one_member_raises_the_limit_and_only_all_lower_it() {
        for (current, advice, expected) in [
            (500, vec![], None),
            (500, vec![None, Some(500)], None),
            (500, vec![None, Some(800)], Some(800)),
            (500, vec![Some(300), Some(5_000)], Some(1_000)),
            (1_000, vec![Some(5_000)], None),
            (500, vec![Some(300), None], None),
            (500, vec![Some(300), Some(100)], Some(300)),
            (500, vec![Some(100)], Some(200)),
            (100, vec![], Some(200)),
            (2_000, vec![Some(300)], Some(1_000)),
        ] {
            let decided = decide(current, [200, 1_000], &advice);
            assert_eq!(
                decided.map(|(bytes, _)| bytes),
                expected,
                "{current} {advice:?}"
            );
        }
    }
}

//! Applies the members' memory recommendation under `spec.autoscaling.memory`. The limit is saved in
//! the status, from where validation takes it.

use k8s_openapi::{apimachinery::pkg::apis::meta::v1::Time, jiff::Timestamp};

use super::{groups::Group, pass::Next, status};
use crate::{
    amount::Amount,
    conditions::{self, Reason, Type},
    context::Ctx,
    crd::FlowerCluster,
    error::Error,
};

pub(super) async fn reconcile(
    ctx: &Ctx,
    object: &mut FlowerCluster,
    groups: &[Group],
) -> Result<Next, Error> {
    let (scales_groups, policy) = (
        object.group_scaling().is_some(),
        object.memory_scaling().cloned(),
    );
    status::update(ctx, object, |status| {
        status.scaling.groups.take_if(|_| !scales_groups);
        if policy.is_none() {
            (status.scaling.memory, status.scaling.memory_since) = (None, None);
        }
    })
    .await?;
    let Some(policy) = policy.filter(|_| !groups.iter().any(Group::is_frozen)) else {
        return Ok(Next::Go(None));
    };
    let (old, now) = (
        object.status.clone().unwrap_or_default(),
        (ctx.now)().as_second(),
    );
    let since = old.scaling.memory_since.as_ref();
    let is_due = conditions::is_true(&old.conditions, Type::Ready)
        && old.observed_generation == object.metadata.generation
        && since.is_none_or(|since| now - since.0.as_second() >= policy.cooldown_seconds.into());
    let reports = groups.iter().flat_map(|group| {
        let ordinals = 0..group.cluster.replicas;
        ordinals.map(|ordinal| {
            group
                .observed
                .report(ordinal)?
                .capacity
                .as_ref()?
                .recommended_memory_bytes
        })
    });
    let advice: Vec<_> = reports.filter(|_| is_due).collect();
    let current = groups[0].cluster.memory.limit_bytes;
    let bounds = [&policy.min, &policy.max].map(|bound| bound.bytes().unwrap_or(current));
    let Some((bytes, why)) = decide(current, bounds, &advice) else {
        return Ok(Next::Go(None));
    };
    let (from, to) = (Amount::of_bytes(current), Amount::of_bytes(bytes));
    let note = format!("changing the memory limit from {from} to {to}, because {why}");
    status::update(ctx, object, |status| {
        status.scaling.memory = Some(to.0);
        status.scaling.memory_since = Timestamp::from_second(now).ok().map(Time);
    })
    .await?;
    ctx.events.normal(object, Reason::Autoscaled, &note).await;
    Ok(Next::Again)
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
        true => "a member's caches miss too often",
        false => "the caches of all members stay mostly empty",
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

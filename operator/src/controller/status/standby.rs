//! The conditions of a standby, which is healthy without serving, and of its superseded source.
//! Pure.

use super::{Inputs, hold};
use crate::{
    conditions::{self, DesiredCondition, Reason, Type},
    controller::plan::standby,
    crd::{FlowerClusterStatus, standby::StandbyPhase},
};

fn is_standby(all: &[Inputs<'_>]) -> bool {
    let (cluster, observed) = (all[0].cluster, all[0].observed);
    // `FlowerNoLeader` stays silent until the last group has been promoted.
    let is_created = |one: &Inputs<'_>| {
        observed
            .group(one.cluster.group)
            .is_some_and(|group| group.bootstrapped)
    };
    match standby::promoted(observed) {
        Some(_) => !all
            .iter()
            .take(observed.status.restored_groups as usize)
            .all(is_created),
        None => {
            (standby::mode(cluster).is_some() || observed.status.standby.is_some())
                && !all.iter().any(is_created)
        }
    }
}

/// Corrects the conditions that assume a serving cluster, and adds `Following`.
pub(super) fn adjust(wanted: &mut Vec<DesiredCondition>, all: &[Inputs<'_>]) {
    let holds = Vec::from_iter(all.iter().map(hold));
    if let Some(hold) = holds
        .iter()
        .flatten()
        .find(|hold| hold.reason == Reason::Superseded)
    {
        for type_ in [Type::Ready, Type::Available] {
            replace(wanted, type_, (false, hold.reason, hold.message.clone()));
        }
    }
    if let Some(advice) = standby::reverted(all[0].cluster, all[0].observed)
        && let Some(ready) = wanted
            .iter_mut()
            .find(|condition| condition.reason == Reason::Healthy)
    {
        ready.message += &format!("; {advice}");
    }
    if !is_standby(all) {
        return;
    }
    let find = |type_| wanted.iter().find(|one| one.type_ == type_);
    let mut problems = [Type::Progressing, Type::Degraded]
        .into_iter()
        .filter_map(find);
    let problem = problems
        .find(|one| one.status)
        .map(|one| (one.reason, one.message.clone()));
    let other = holds
        .iter()
        .flatten()
        .find(|hold| hold.reason != Reason::Following);
    let cause = other
        .map(|hold| (hold.reason, hold.message.clone()))
        .or(problem);
    let following = match (cause, &holds[0]) {
        (Some((reason, message)), _) => (false, reason, message),
        (None, Some(hold)) => (true, hold.reason, hold.message.clone()),
        (None, None) => (
            false,
            Reason::WaitingForPods,
            "the standby is starting".to_owned(),
        ),
    };
    if find(Type::Accepted).is_none_or(|accepted| accepted.status) {
        replace(wanted, Type::Ready, following.clone());
    }
    if standby::promoted(all[0].observed).is_none() {
        let message = "a standby serves no requests until it is promoted".to_owned();
        // `FlowerUnavailable` applies as soon as the source is told to stop.
        let reason = match &all[0].observed.status.standby {
            Some(status) if status.phase == StandbyPhase::Promoting => Reason::Promoting,
            _ => Reason::Following,
        };
        replace(wanted, Type::Available, (false, reason, message));
    }
    replace(wanted, Type::Following, following);
}

fn replace(
    wanted: &mut Vec<DesiredCondition>,
    type_: Type,
    (status, reason, message): (bool, Reason, String),
) {
    wanted.retain(|one| one.type_ != type_);
    wanted.push(DesiredCondition {
        type_,
        status,
        reason,
        message,
    });
}

/// Removes the conditions that do not apply before, or after, a promotion.
pub(super) fn prune(status: &mut FlowerClusterStatus, all: &[Inputs<'_>]) {
    let types: &[Type] = match (is_standby(all), standby::promoted(all[0].observed)) {
        (true, None) => &[Type::AppDeployed, Type::Archiving, Type::BackupVerified],
        (true, Some(_)) => &[],
        (false, _) => &[Type::Following],
    };
    for type_ in types {
        conditions::unset(&mut status.conditions, *type_);
    }
}

//! Derives `Reconciling` and `Stalled` from the rest of a cluster's status. Pure.

use k8s_openapi::jiff::Timestamp;

use crate::{
    conditions::{Reason, Type, kstatus::Progress},
    crd::FlowerClusterStatus,
};

/// Holds and deployment errors that only a person can end. A missing or conflicting object is not
/// among them, because the same commit may be about to create or delete it.
const NEEDS_ACTION: [Reason; 19] = [
    Reason::RestoreIgnored,
    Reason::NoRoomForApp,
    Reason::PodUnschedulable,
    Reason::ResizeBlocked,
    Reason::StandbyFailed,
    Reason::Superseded,
    Reason::ForeignVolume,
    Reason::CopiedVolumes,
    Reason::MembersLost,
    Reason::OnlyMemberBroken,
    Reason::RestoreFailed,
    Reason::NewerSpecSeen,
    Reason::RolledBack,
    Reason::RollbackUnsafe,
    Reason::RemovalBlocked,
    Reason::BundleRefused,
    Reason::BundleTooLarge,
    Reason::PartitionsRejected,
    Reason::PartitionsFailed,
];

pub(super) fn update(status: &mut FlowerClusterStatus, generation: i64, now: Timestamp) {
    progress(status).write(&mut status.conditions, generation, now);
}

fn progress(status: &FlowerClusterStatus) -> Progress {
    let cause = |type_: Type, value: &str| {
        let mut conditions = status.conditions.iter();
        let found = conditions.find(|one| one.type_ == type_.as_str() && one.status == value)?;
        Some((Reason::parse(&found.reason)?, found.message.clone()))
    };
    let hold = status.plan.as_ref().and_then(|plan| {
        let reason = Reason::parse(plan.hold.as_deref()?)?;
        Some((reason, plan.message.clone().unwrap_or_default()))
    });
    let unready = cause(Type::Ready, "False");
    let hibernated = matches!(unready, Some((Reason::Hibernated, _)));
    let (unready, undeployed) = if hibernated {
        (None, None)
    } else {
        (unready, cause(Type::AppDeployed, "False"))
    };
    let mut causes = hold.into_iter().chain(undeployed.clone());
    if let Some((reason, message)) =
        causes.find(|(reason, _)| reason.is_refusal() || NEEDS_ACTION.contains(reason))
    {
        return Progress::Stalled(reason, message);
    }
    match cause(Type::Progressing, "True").or(unready).or(undeployed) {
        Some((reason, message)) => Progress::Reconciling(reason, message),
        None => Progress::Done,
    }
}

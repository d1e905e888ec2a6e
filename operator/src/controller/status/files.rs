//! The condition `FileStoreReady`. Pure.

use super::Inputs;
use crate::{
    conditions::{self, DesiredCondition, Reason, Type},
    controller::validate::files::are_enabled,
    crd::FlowerClusterStatus,
};

/// Reports the worst finding of any pod. Until one has a finding, the condition stays as it is.
pub(super) fn update(status: &mut FlowerClusterStatus, all: &[Inputs<'_>]) {
    let Inputs {
        cluster, plan, now, ..
    } = all[0];
    if plan.apply && !are_enabled(&cluster.pod) {
        return conditions::unset(&mut status.conditions, Type::FileStoreReady);
    }
    let findings = all.iter().flat_map(|Inputs { observed, .. }| {
        let ordinals = observed.pods.keys();
        ordinals.filter_map(|ordinal| observed.report(*ordinal)?.files.as_ref())
    });
    let Some(worst) = findings.max_by_key(|found| (found.folder_taken, found.error.is_some()))
    else {
        return;
    };
    let (reason, message) = match worst.error.as_deref() {
        Some(why) if worst.folder_taken => (Reason::FolderTaken, why),
        Some(why) => (Reason::FileStoreFailed, why),
        None => (
            Reason::FolderOwned,
            "the cluster owns its folder in the file store",
        ),
    };
    let wanted = DesiredCondition {
        type_: Type::FileStoreReady,
        status: reason == Reason::FolderOwned,
        reason,
        message: message.to_owned(),
    };
    conditions::set(&mut status.conditions, wanted, cluster.generation, now);
}

//! Settings that wait until the running version supports them. Pure.

use flower_api::report::Report;

use super::Hold;
use crate::{
    conditions::Reason,
    controller::{
        build::mounts,
        observe::groups::{Group, support},
    },
};

/// Whether each live pod and pod template sets a variable.
pub(in crate::controller) fn setting<'a>(
    groups: &'a [Group],
    variable: &'a str,
) -> impl Iterator<Item = bool> {
    groups
        .iter()
        .flat_map(|group| group.observed.pod_specs())
        .map(move |pod| mounts::sets(pod, variable))
}

/// Why the variable for `field` cannot be added yet. Older nodes refuse to start with it.
pub(in crate::controller) fn postponed(
    groups: &[Group],
    variable: &str,
    field: &str,
) -> Option<Hold> {
    let supported = support(groups, |report| report.backup.is_some());
    postponed_unless(groups, variable, field, supported)
}

/// Like [`postponed`], for encryption. Empty nodes count too, as they may need the keys to restore.
pub(in crate::controller) fn postponed_encryption(groups: &[Group]) -> Option<Hold> {
    let reports = groups.iter().flat_map(|group| group.observed.reports());
    let backups = reports.filter_map(|(_, report)| report.backup.as_ref());
    let supported = backups.map(|backup| backup.can_encrypt).min();
    let variable = mounts::KEYS_VARIABLE;
    postponed_unless(groups, variable, "backup.encryption", supported)
}

/// Like [`postponed`], for the other fields of `spec.backup` that came with encryption.
pub(in crate::controller) fn postponed_addition(
    groups: &[Group],
    variable: &str,
    field: &str,
) -> Option<Hold> {
    let is_new = |report: &Report| report.backup.as_ref().is_some_and(|one| one.can_encrypt);
    postponed_unless(groups, variable, field, support(groups, is_new))
}

fn postponed_unless(
    groups: &[Group],
    variable: &str,
    field: &str,
    supported: Option<bool>,
) -> Option<Hold> {
    if setting(groups, variable).max() != Some(false) {
        return None;
    }
    match supported {
        Some(true) => None,
        Some(false) => Some(Hold::new(
            Reason::UpgradeRequired,
            format!("the running version does not support spec.{field}; upgrade spec.image"),
        )),
        None => Some(Hold::new(
            Reason::WaitingForPods,
            format!("spec.{field} is applied once a member responds"),
        )),
    }
}

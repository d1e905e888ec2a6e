//! The conditions `JobsHeld` and `Scraped`. Neither affects `Ready`. Pure.

use flower_api::report::Report;

use super::Inputs;
use crate::{
    conditions::{self, DesiredCondition, Reason, Type},
    crd::FlowerClusterStatus,
};

/// While no pod reports, both stay as they are.
pub(super) fn update(status: &mut FlowerClusterStatus, all: &[Inputs<'_>]) {
    let Inputs {
        cluster,
        observed,
        now,
        ..
    } = all[0];
    let reports = all.iter().flat_map(|one| one.observed.reports());
    let reports = Vec::from_iter(reports.map(|(_, report)| report));
    if reports.is_empty() {
        return;
    }
    let mut write = |type_, finding: Option<(bool, Reason, String)>| match finding {
        Some((is, reason, message)) => {
            let wanted = DesiredCondition {
                type_,
                status: is,
                reason,
                message,
            };
            conditions::set(&mut status.conditions, wanted, cluster.generation, now);
        }
        None => conditions::unset(&mut status.conditions, type_),
    };
    let hold = reports
        .iter()
        .find_map(|one| one.backup.as_ref()?.jobs_held);
    let command = format!("`kubectl flower jobs {} release`", cluster.name);
    let message = hold.map(|hold| hold.to_string().replace("`flower jobs release`", &command));
    write(
        Type::JobsHeld,
        message.map(|why| (true, Reason::JobsHeld, why)),
    );
    if !(observed.pod_monitors && cluster.monitoring.pod_monitor) {
        write(Type::Scraped, None);
    } else if let Some(finding) = scraped(&reports) {
        write(Type::Scraped, Some(finding));
    }
}

/// `None` while the pods are too young to tell.
fn scraped(reports: &[&Report]) -> Option<(bool, Reason, String)> {
    let (is, reason, message) = match reports.iter().filter_map(|one| one.scraped).max()? {
        true => (true, Reason::Scraped, "the pods' metrics are being read"),
        false => (
            false,
            Reason::NotScraped,
            "nothing has read the pods' metrics for ten minutes, so no alert can fire; give the PodMonitor the labels that Prometheus selects, with `helm upgrade` of the operator's chart or spec.monitoring.labels",
        ),
    };
    Some((is, reason, message.to_owned()))
}

//! Finds the jobs that would run as soon as an archived partition serves again.

use flower_api::jobs::{Kind, Summary};

use crate::{View, ViewError, deploy, jobs};

/// A timer, cron schedule or action with a job that is due.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct OverdueJob {
    /// `timer`, `cron` or `action`.
    pub kind: &'static str,
    /// The declared name.
    pub name: String,
    /// Its pending jobs, overdue or not.
    pub pending: u64,
}

/// The overdue jobs of the partition in `view`, other than the `omitted` ones. The inner error is a
/// message about a name that cannot be omitted.
///
/// # Errors
/// If the state cannot be read.
pub fn overdue_jobs(
    view: &dyn View,
    omitted: &[String],
    now_ms: u64,
) -> Result<Result<Vec<OverdueJob>, String>, ViewError> {
    let mut unknown = Vec::from_iter(omitted);
    let mut overdue = Vec::new();
    if let Some(deployment) = deploy::current(view)? {
        for summary in jobs::summaries(view, &deployment, now_ms)? {
            let Summary { name, pending, .. } = summary;
            let kind = match summary.declaration.kind {
                Kind::Timer if jobs::expiry::table_of(&name).is_some() => continue,
                Kind::Timer => "timer",
                Kind::Cron => "cron",
                Kind::Queue if deployment.manifest.actions.contains_key(&name) => "action",
                Kind::Queue => continue,
            };
            unknown.retain(|other| **other != name);
            if summary.overdue_ms > 0 && !omitted.contains(&name) {
                overdue.push(OverdueJob {
                    kind,
                    name,
                    pending,
                });
            }
        }
    }
    Ok(match unknown.first() {
        None => Ok(overdue),
        Some(name) => Err(format!(
            "the application had no timer '{name:.128}' at that time, and no cron schedule or \
             action of that name"
        )),
    })
}

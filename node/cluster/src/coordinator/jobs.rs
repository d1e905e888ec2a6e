//! Ends the hold on the jobs of a restored or forked cluster.

use flower_api::{backup::hold::JobHold, errors};
use flower_engine::partition::{Command, restored::Pending};
use flower_runtime::env::Mono;

use super::Coordinator;
use crate::protocol::Result;

impl Coordinator {
    /// Starts the timers, jobs and expiry of every group. Repeating it is safe.
    pub async fn release_jobs(&self, deadline: Mono) -> Result<()> {
        if self.group.settings.hold_jobs {
            let problem = errors::UNSAFE.titled("Release refused");
            return Err(problem.problem(JobHold::Setting.to_string()).into());
        }
        for group in self.all_groups()? {
            let release = Command::Settle(Pending::JobHold);
            self.run_in(group, release, deadline).await?;
        }
        Ok(())
    }
}

//! Administration of timers and queues.

use flower_api::{
    jobs::{Changed, Page, Selection, Summary},
    wire::{Problem, ReadClass},
};
use flower_engine::{
    CallError, View, deploy,
    jobs::{self, Command},
    sequencer::{self, Reply},
};
use flower_runtime::env::Mono;

use super::{Group, Tenant};
use crate::{
    workers::problems::{no_application, unreadable},
    write::route::unexpected_reply,
};

/// The timers and queues of the partition in `view`.
pub fn summaries(group: &Group, view: &dyn View) -> Result<Vec<Summary>, Box<Problem>> {
    let read = || match deploy::current(view)? {
        Some(deployment) => jobs::summaries(view, &deployment, group.env.clock.wall_ms()),
        None => Ok(Vec::new()),
    };
    group.stored(read())
}

impl Tenant<'_> {
    /// Counts the jobs of each timer, schedule and queue.
    pub async fn job_summaries(&self, deadline: Mono) -> Result<Vec<Summary>, Box<Problem>> {
        let (view, _) = self.view(ReadClass::Fresh, deadline).await?;
        summaries(self.group, &*view)
    }

    /// A page of the selected jobs.
    pub async fn list_jobs(
        &self,
        selection: Selection,
        deadline: Mono,
    ) -> Result<Page, Box<Problem>> {
        let (view, _) = self.view(ReadClass::Fresh, deadline).await?;
        let list = || match deploy::current(&*view)? {
            Some(deployment) => jobs::list(view, deployment, &selection),
            None => Err(CallError::Refused(no_application())),
        };
        list().map_err(|error| match error {
            CallError::Storage(error) => unreadable(&self.group.env.tasks, &error),
            CallError::Refused(problem) | CallError::Fault(problem) => Box::new(problem),
        })
    }

    /// Cancels or retries jobs.
    pub async fn change_jobs(
        &self,
        command: Command,
        deadline: Mono,
    ) -> Result<Changed, Box<Problem>> {
        if let Some(problem) = self.group.storage_full() {
            return Err(Box::new(problem));
        }
        match self
            .group
            .router
            .lead(
                sequencer::Command::Jobs(command).within(&self.partition),
                deadline,
            )
            .await?
        {
            Reply::Jobs(changed) => Ok(changed),
            other => Err(unexpected_reply("a command on jobs", &other)),
        }
    }
}

//! Administration of timers and queues.

use flower_api::{
    jobs::{Changed, Page, Selection, Summary},
    wire::{Problem, ReadClass},
};
use flower_engine::{
    CallError, View, deploy,
    jobs::{self, Command},
    sequencer::{Reply, Work},
};

use super::service::Service;
use crate::{
    env::Mono,
    partition::{
        read::shared::evaluation::unreadable,
        write::{prepare::no_application, route::another_answer},
    },
};

impl Service {
    pub(crate) fn job_summaries(&self, view: &dyn View) -> Result<Vec<Summary>, Box<Problem>> {
        let read = || match deploy::current(view)? {
            Some(deployment) => jobs::summaries(view, &deployment, self.env.clock.wall_ms()),
            None => Ok(Vec::new()),
        };
        read().map_err(|error| unreadable(&self.env.tasks, &error))
    }

    pub(crate) async fn list_jobs(
        &self,
        selection: Selection,
        deadline: Mono,
    ) -> Result<Page, Box<Problem>> {
        let view = self.reader.view(ReadClass::Fresh, deadline).await?;
        let list = || match deploy::current(&*view)? {
            Some(deployment) => jobs::list(view, deployment, &selection),
            None => Err(CallError::Refused(no_application())),
        };
        list().map_err(|error| match error {
            CallError::Storage(error) => unreadable(&self.env.tasks, &error),
            CallError::Refused(problem) | CallError::Fault(problem) => Box::new(problem),
        })
    }

    pub(crate) async fn change_jobs(
        &self,
        command: Command,
        deadline: Mono,
    ) -> Result<Changed, Box<Problem>> {
        if let Some(problem) = self.storage_full() {
            return Err(Box::new(problem));
        }
        match self.router.lead(Work::Jobs(command), deadline).await? {
            Reply::Jobs(changed) => Ok(changed),
            other => Err(another_answer("a command on jobs", &other)),
        }
    }
}

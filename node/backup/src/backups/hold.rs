//! Watches the source of a restore, to start the jobs if it turns out to have stopped.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use flower_api::backup::hold::JobHold;
use flower_engine::{
    partition::{
        Command,
        restored::{self, Pending},
    },
    sequencer,
};
use flower_group::write::route::Router;
use flower_raft::Consensus;
use flower_runtime::env::{Env, Fatal, ThreadId};

use crate::archive::{health::Health, lineage, origin::restored_from, store::Folder};

const PAUSE: Duration = Duration::from_secs(5);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct SourceWatch {
    pub env: Env,
    pub consensus: Consensus,
    pub router: Router,
}

impl SourceWatch {
    pub async fn run(self) -> Result<(), Fatal> {
        let mut leadership = self.consensus.leadership();
        loop {
            let leads = leadership.borrow_and_update().is_some();
            let watch = async {
                let health = Health::new("reading the archive of the restore's source");
                loop {
                    match self.look().await {
                        Ok(true) => return std::future::pending().await,
                        result => health.set(result.err().map(|why| format!("{why:#}"))),
                    }
                    self.env.tick(PAUSE).await;
                }
            };
            tokio::select! {
                biased;
                () = self.env.tasks.stopping() => return Ok(()),
                Ok(()) = leadership.changed() => {}
                () = watch, if leads => {}
            }
        }
    }

    /// Returns whether nothing is left to decide.
    async fn look(&self) -> Result<bool> {
        let view = self.consensus.view();
        let Some(hold @ JobHold::SourceActive { .. }) = restored::job_hold(&*view)? else {
            return Ok(true);
        };
        let source = restored::source_store(&*view)?.zip(restored_from(&*view));
        let (store, source) = source.context("the group has no record of it")?;
        drop(view);
        let open = move || Folder::open(&store);
        let root = self.env.run_on(ThreadId::Backup, open).await??;
        let archive = lineage::describe(&root, source.cluster, self.env.clock.wall_ms()).await?;
        let next = hold.after(&archive);
        let command = match next {
            Some(same) if same == hold => return Ok(false),
            Some(_) => Command::KeepJobsHeld,
            None => Command::Settle(Pending::JobHold),
        };
        let work = sequencer::Command::Partitions(command.into());
        let deadline = self.env.clock.mono() + COMMIT_TIMEOUT;
        let done = self.router.lead(work, deadline).await;
        done.map_err(|problem| anyhow!("cannot record its state: {problem}"))?;
        match next {
            Some(hold) => warn!("{hold}"),
            None => {
                info!("the source of the restore has stopped, so timers, jobs and expiry start")
            }
        }
        Ok(true)
    }
}

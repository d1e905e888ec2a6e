//! A group's part of a validation: a dry run in each of its partitions, in the background.

pub(crate) mod dry_run;

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use flower_api::wire::ReadClass;
use flower_engine::{
    Deployment,
    partition::{
        Partition,
        catalog::{List, Tenancy},
    },
};
use flower_group::group::Group;
use flower_runtime::{env::Mono, net::problem::malformed};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::protocol::{
    Result,
    messages::{Report, Validate},
};

type Progress = watch::Sender<Result<Report>>;

/// Runs one validation at a time; a new one replaces the last.
pub(crate) struct Validator {
    pub(crate) group: Arc<Group>,
    /// The attempt and its progress.
    current: Mutex<Option<(u64, Arc<Progress>)>>,
}

impl Validator {
    pub fn new(group: Arc<Group>) -> Self {
        let current = Mutex::default();
        Self { group, current }
    }

    /// Starts this group's part unless it is running, and waits briefly for its end.
    pub async fn validate(self: &Arc<Self>, call: &Validate, deadline: Mono) -> Result<Report> {
        let view = self.group.reader.view(ReadClass::Fresh, deadline).await?;
        let mut progress = {
            let mut local = self.current.lock();
            let progress = match local.take() {
                Some((attempt, progress)) if attempt == call.attempt => progress,
                _ => {
                    let all = List::Tenancies.page::<Tenancy>(&*view, "", usize::MAX);
                    self.start(call, self.group.stored(all)?)?
                }
            };
            local.insert((call.attempt, progress)).1.subscribe()
        };
        drop(view);
        let is_over = |report: &Result<Report>| !report.as_ref().is_ok_and(|r| r.done < r.total);
        let ended = async { drop(progress.wait_for(is_over).await) };
        self.group.env.within(POLL, ended).await;
        progress.borrow().clone()
    }

    fn start(
        self: &Arc<Self>,
        call: &Validate,
        partitions: Vec<(Partition, Tenancy)>,
    ) -> Result<Arc<Progress>> {
        let manifest = serde_json::from_str(&call.manifest).map_err(|why| {
            let detail = format!(
                "cannot read the bundle's declarations ({why}); run the same release in all groups"
            );
            malformed(detail)
        })?;
        let target = Arc::new(Deployment::fresh(&call.source, manifest));
        let progress = Arc::new(Progress::new(Ok(Report {
            total: partitions.len(),
            ..Report::default()
        })));
        let names = partitions.into_iter().map(|(name, _)| name).collect();
        let run = self.clone().run(target, names, Arc::downgrade(&progress));
        self.group.env.tasks.spawn_brief("validation", run);
        Ok(progress)
    }

    /// Ends early when another validation replaces this one.
    async fn run(
        self: Arc<Self>,
        target: Arc<Deployment>,
        partitions: Vec<Partition>,
        progress: Weak<Progress>,
    ) {
        for partition in partitions {
            let is_wanted = || progress.strong_count() > 0;
            let outcome = self.dry_run(&partition, &target, is_wanted).await;
            let (Some(progress), failed) = (progress.upgrade(), outcome.is_err()) else {
                return;
            };
            progress.send_modify(|state| match (state, outcome) {
                (Ok(report), Ok(verdict)) => report.add(partition, verdict),
                (state, outcome) => *state = outcome.map(|_| Report::default()),
            });
            if failed {
                return;
            }
        }
    }
}

impl Report {
    fn add(&mut self, partition: Partition, verdict: dry_run::Validation<()>) {
        self.done += 1;
        if let Err(why) = verdict {
            self.rejected += 1;
            self.reasons.push((partition, why));
            self.reasons.truncate(LISTED);
        }
    }
}

/// The rejections that an error lists.
pub(crate) const LISTED: usize = 10;

/// How long a group waits for its own part before it reports its progress.
pub(crate) const POLL: Duration = Duration::from_secs(2);

//! Checks a bundle against the rows of all named partitions before any of them switches to it.
//!
//! The leader of group 0 polls one node of each group, which does a dry run of the deployment in
//! each of its partitions. Nothing is written, so no feature level is involved. Progress is kept
//! in memory, and a repeated request continues it.

mod dry_run;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use flower_api::{
    GroupId, admin,
    manifest::Manifest,
    partitions::{WARNING, code},
    wire::{self, Problem, ReadClass},
};
use flower_engine::{
    Deployment, deploy,
    partition::{
        Partition,
        catalog::{List, Tenancy},
    },
};
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::watch;

use super::{Result, locate::SURVEY, rpc::Request};
use crate::{env::Mono, group::service::Service, partition::write::prepare::bad_bundle};

/// How long a deployment request waits for the validation before it reports its progress.
const WAIT: Duration = Duration::from_secs(10);
/// How long a group waits for its own part before it reports its progress.
const POLL: Duration = Duration::from_secs(2);
/// A validation that nobody has asked about for this long starts again.
const FORGOTTEN: Duration = Duration::from_secs(120);
/// The rejections that an error lists.
const LISTED: usize = 10;

/// A request to start a group's part of a validation, or to report on it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Validate {
    attempt: u64,
    source: String,
    /// JSON.
    manifest: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Report {
    done: usize,
    total: usize,
    rejected: usize,
    /// The first rejections, with their reasons.
    reasons: Vec<(Partition, String)>,
}

/// A node's validations. A new one replaces the last.
#[derive(Default)]
pub(crate) struct Validations {
    /// As the coordinator: the bundle's hash, the attempt, and the time of the last request.
    coordinated: Mutex<Option<(String, u64, Mono)>>,
    /// For its own group: the attempt and its progress.
    local: Mutex<Option<(u64, Arc<Progress>)>>,
}

type Progress = watch::Sender<Result<Report>>;

impl Service {
    /// Fails unless every named partition would accept the bundle. Returns a warning for each
    /// group that could not be asked.
    pub(crate) async fn validate_partitions(
        &self,
        source: &Arc<str>,
        manifest: &Manifest,
        deadline: Mono,
    ) -> Result<Vec<String>> {
        let target = Arc::new(Deployment::fresh(source, manifest.clone()));
        if !self.needs_validation(&target).await? {
            return Ok(Vec::new());
        }
        let request = Request::Validate(Validate {
            attempt: self.attempt(&target.hash),
            source: source.to_string(),
            manifest: serde_json::to_string(manifest).unwrap_or_default(),
        });
        let until = deadline.min(self.env.clock.mono() + WAIT);
        let (mut groups, mut skipped) = (self.all_groups()?, BTreeMap::new());
        let report = loop {
            let report = self
                .poll_groups(&request, &mut groups, &mut skipped)
                .await?;
            if report.done == report.total {
                break report;
            }
            if self.env.clock.mono() >= until {
                return Err(in_progress(&target.hash, &report));
            }
        };
        self.validations.coordinated.lock().take();
        let warning = |(group, why)| {
            format!("{WARNING}the partitions of group {group} were not validated: {why}")
        };
        let warnings = skipped.into_iter().map(warning).collect();
        match report.rejected {
            0 => Ok(warnings),
            _ => Err(rejected(&target.hash, &report, warnings)),
        }
    }

    /// False if there are no named partitions, or if the deployment has already begun. Fails if
    /// `_` rejects the bundle outright, which is the simpler error.
    async fn needs_validation(&self, target: &Arc<Deployment>) -> Result<bool> {
        if self.config()?.is_none() {
            return Ok(false);
        }
        let view = self.consensus.view();
        let is_active = |(hash, ..): (String, _, _)| hash == target.hash;
        let is_started = |build: deploy::Build| build.hash == target.hash && build.stage.is_none();
        if self.stored(deploy::active(&*view))?.is_some_and(is_active)
            || self
                .stored(deploy::pending(&*view))?
                .is_some_and(is_started)
        {
            return Ok(false);
        }
        let revision = dry_run::next_revision(&view);
        match self
            .plan_dry_run(Partition::ROOT.view(view), target, revision)
            .await?
        {
            Ok(_) => Ok(true),
            Err(why) => Err(Box::new(bad_bundle(&why))),
        }
    }

    /// The number of the attempt that is in progress for this bundle, or a new one.
    fn attempt(&self, hash: &str) -> u64 {
        let (now, mut last) = (self.env.clock.mono(), self.validations.coordinated.lock());
        let attempt = match last.take() {
            Some((same, attempt, asked)) if same == hash && now - asked < FORGOTTEN => attempt,
            _ => {
                let seeds = self.env.seeds.child(&format!("validation {now:?} {hash}"));
                seeds.into_number()
            }
        };
        *last = Some((hash.to_owned(), attempt, now));
        attempt
    }

    /// Adds up the groups' reports. A group that cannot take part moves to `skipped`.
    async fn poll_groups(
        &self,
        request: &Request,
        groups: &mut Vec<GroupId>,
        skipped: &mut BTreeMap<GroupId, String>,
    ) -> Result<Report> {
        let deadline = self.env.clock.mono() + SURVEY + POLL;
        let ask = |group: &GroupId| self.ask::<Report>(*group, request, deadline);
        let mut sum = Report::default();
        for (group, report) in groups.iter().zip(join_all(groups.iter().map(ask)).await) {
            match report {
                Ok(report) => {
                    sum.done += report.done;
                    sum.total += report.total;
                    sum.rejected += report.rejected;
                    sum.reasons.extend(report.reasons);
                }
                // A release that predates validation cannot decode the request.
                Err(problem)
                    if [code::GROUP_UNAVAILABLE, wire::code::MALFORMED]
                        .contains(&&*problem.code) =>
                {
                    skipped.insert(*group, problem.detail);
                }
                Err(problem) => {
                    self.validations.coordinated.lock().take();
                    return Err(problem);
                }
            }
        }
        groups.retain(|group| !skipped.contains_key(group));
        sum.reasons.truncate(LISTED);
        Ok(sum)
    }

    /// Starts this group's part unless it is running, and waits briefly for its end.
    pub(super) async fn validate_group(&self, call: &Validate, deadline: Mono) -> Result<Report> {
        let view = self.reader.view(ReadClass::Fresh, deadline).await?;
        let mut progress = {
            let mut local = self.validations.local.lock();
            let progress = match local.take() {
                Some((attempt, progress)) if attempt == call.attempt => progress,
                _ => {
                    let all = List::Tenancies.page::<Tenancy>(&*view, "", usize::MAX);
                    self.start_validation(call, self.stored(all)?)?
                }
            };
            local.insert((call.attempt, progress)).1.subscribe()
        };
        drop(view);
        let is_over = |report: &Result<Report>| !report.as_ref().is_ok_and(|r| r.done < r.total);
        let ended = async { drop(progress.wait_for(is_over).await) };
        self.env.within(POLL, ended).await;
        progress.borrow().clone()
    }

    fn start_validation(
        &self,
        call: &Validate,
        partitions: Vec<(Partition, Tenancy)>,
    ) -> Result<Arc<Progress>> {
        let manifest = serde_json::from_str(&call.manifest).map_err(|why| {
            let detail = format!(
                "cannot read the bundle's declarations ({why}); run the same release in all groups"
            );
            Problem::new(400, wire::code::MALFORMED, "Malformed request", detail)
        })?;
        let target = Arc::new(Deployment::fresh(&call.source, manifest));
        let progress = Arc::new(Progress::new(Ok(Report {
            total: partitions.len(),
            ..Report::default()
        })));
        let names = partitions.into_iter().map(|(name, _)| name).collect();
        let run = self
            .clone()
            .run_validation(target, names, Arc::downgrade(&progress));
        self.env.tasks.spawn_brief("validation", run);
        Ok(progress)
    }

    /// Ends early when another validation replaces this one.
    async fn run_validation(
        self,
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
    fn add(&mut self, partition: Partition, verdict: dry_run::Verdict<()>) {
        self.done += 1;
        if let Err(why) = verdict {
            self.rejected += 1;
            self.reasons.push((partition, why));
            self.reasons.truncate(LISTED);
        }
    }
}

/// Unlike the error of a backfill, it has no `data`, because nothing has been deployed.
fn in_progress(hash: &str, Report { done, total, .. }: &Report) -> Box<Problem> {
    let detail = format!(
        "validating {hash:.12}: {done} of {total} partitions; deploy the same bundle again to continue"
    );
    Box::new(Problem::new(503, admin::code::BUILDING, "Validation in progress", detail).retryable())
}

fn rejected(hash: &str, report: &Report, warnings: Vec<String>) -> Box<Problem> {
    let reasons = report.reasons.iter();
    let lines = reasons.map(|(partition, why)| format!("partition '{partition}': {why}"));
    let detail = format!(
        "{hash:.12} was not deployed, because {} of the named partitions would reject it. Correct \
         their rows or the application, or leave them on their current version with \
         --allow-partial (spec.app.allowPartial).\n  {}",
        report.rejected,
        lines.chain(warnings).collect::<Vec<_>>().join("\n  ")
    );
    let mut problem = Problem::new(409, code::REJECTED, "Deployment rejected", detail);
    let reasons = report.reasons.iter();
    let listed: Vec<_> = reasons
        .map(|(name, why)| json!({ "name": name, "why": why }))
        .collect();
    problem.data =
        Some(json!({ "deployed": false, "rejected": report.rejected, "partitions": listed }));
    Box::new(problem)
}

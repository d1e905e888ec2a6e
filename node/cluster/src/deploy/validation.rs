//! Checks a bundle against the rows of all named partitions before any of them switches to it.
//!
//! The leader of group 0 polls one node of each group, which does a dry run of the deployment in
//! each of its partitions. Nothing is written. Progress is kept
//! in memory, and a repeated request continues it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::{
    GroupId, errors,
    manifest::Manifest,
    partitions::{WARNING, code},
    wire::Problem,
};
use flower_engine::{Deployment, deploy, partition::Partition};
use flower_group::write::prepare::bad_bundle;
use flower_runtime::env::Mono;
use futures::future::join_all;
use serde_json::json;

use crate::{
    coordinator::locate::SURVEY,
    deploy::Deployer,
    protocol::{
        Message, Result,
        messages::{Report, Validate},
        requests::VALIDATE,
    },
    validator::{LISTED, POLL, dry_run},
};

/// How long a deployment request waits for the validation before it reports its progress.
const WAIT: Duration = Duration::from_secs(10);
/// A validation that nobody has asked about for this long starts again.
const FORGOTTEN: Duration = Duration::from_secs(120);

impl Deployer {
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
        let request = VALIDATE.of(Validate {
            attempt: self.attempt(&target.hash),
            source: source.to_string(),
            manifest: serde_json::to_string(manifest).unwrap_or_default(),
        });
        let until = deadline.min(self.group.now() + WAIT);
        let (mut groups, mut skipped) = (self.cluster.all_groups()?, BTreeMap::new());
        let report = loop {
            let report = self
                .poll_groups(&request, &mut groups, &mut skipped)
                .await?;
            if report.done == report.total {
                break report;
            }
            if self.group.now() >= until {
                return Err(in_progress(&target.hash, &report));
            }
        };
        self.validation.lock().take();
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
        if self.cluster.config()?.is_none() {
            return Ok(false);
        }
        let view = self.group.consensus.view();
        let is_active = |(hash, ..): (String, _, _)| hash == target.hash;
        let is_started =
            |backfill: deploy::Backfill| backfill.hash == target.hash && backfill.stage.is_none();
        if self
            .group
            .stored(deploy::active(&*view))?
            .is_some_and(is_active)
            || self
                .group
                .stored(deploy::pending(&*view))?
                .is_some_and(is_started)
        {
            return Ok(false);
        }
        let revision = dry_run::next_revision(&view);
        match self
            .cluster
            .validator
            .plan_dry_run(Partition::ROOT.view(view), target, revision)
            .await?
        {
            Ok(_) => Ok(true),
            Err(why) => Err(Box::new(bad_bundle(&why))),
        }
    }

    /// The number of the attempt that is in progress for this bundle, or a new one.
    fn attempt(&self, hash: &str) -> u64 {
        let (now, mut last) = (self.group.now(), self.validation.lock());
        let attempt = match last.take() {
            Some((same, attempt, requested)) if same == hash && now - requested < FORGOTTEN => {
                attempt
            }
            _ => {
                let seeds = self
                    .group
                    .env
                    .seeds
                    .child(&format!("validation {now:?} {hash}"));
                seeds.into_number()
            }
        };
        *last = Some((hash.to_owned(), attempt, now));
        attempt
    }

    /// Adds up the groups' reports. A group that cannot take part moves to `skipped`.
    async fn poll_groups(
        &self,
        request: &Message<Report>,
        groups: &mut Vec<GroupId>,
        skipped: &mut BTreeMap<GroupId, String>,
    ) -> Result<Report> {
        let deadline = self.group.now() + SURVEY + POLL;
        let ask = |group: &GroupId| self.cluster.ask(*group, request, deadline);
        let mut sum = Report::default();
        for (group, report) in groups.iter().zip(join_all(groups.iter().map(ask)).await) {
            match report {
                Ok(report) => {
                    sum.done += report.done;
                    sum.total += report.total;
                    sum.rejected += report.rejected;
                    sum.reasons.extend(report.reasons);
                }
                Err(problem) if problem.code == code::GROUP_UNAVAILABLE => {
                    skipped.insert(*group, problem.detail);
                }
                Err(problem) => {
                    self.validation.lock().take();
                    return Err(problem);
                }
            }
        }
        groups.retain(|group| !skipped.contains_key(group));
        sum.reasons.truncate(LISTED);
        Ok(sum)
    }
}

/// Unlike the error of a backfill, it has no `data`, because nothing has been deployed.
fn in_progress(hash: &str, Report { done, total, .. }: &Report) -> Box<Problem> {
    let detail = format!(
        "validating {hash:.12}: {done} of {total} partitions; deploy the same bundle again to continue"
    );
    Box::new(
        errors::BUILDING
            .titled("Validation in progress")
            .problem(detail)
            .retryable(),
    )
}

pub(crate) fn rejected(hash: &str, report: &Report, warnings: Vec<String>) -> Box<Problem> {
    let reasons = report.reasons.iter();
    let lines = reasons.map(|(partition, why)| format!("partition '{partition}': {why}"));
    let detail = format!(
        "{hash:.12} was not deployed, because {} of the named partitions would reject it. Correct \
         their rows or the application, or leave them on their current version with \
         --allow-partial (spec.app.allowPartial).\n  {}",
        report.rejected,
        lines.chain(warnings).collect::<Vec<_>>().join("\n  ")
    );
    let mut problem = errors::PARTITIONS_REJECTED.problem(detail);
    let reasons = report.reasons.iter();
    let listed: Vec<_> = reasons
        .map(|(name, why)| json!({ "name": name, "why": why }))
        .collect();
    problem.data =
        Some(json!({ "deployed": false, "rejected": report.rejected, "partitions": listed }));
    Box::new(problem)
}

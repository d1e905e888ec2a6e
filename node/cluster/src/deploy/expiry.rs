//! Counts the rows of all partitions that a bundle would let expire at once.
//!
//! The leader of group 0 asks each group for one page after another. It keeps the progress in memory,
//! and a repeated request continues it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use flower_api::{
    GroupId, Revision, errors,
    expiry::ExpiredRows,
    manifest::Manifest,
    partitions::WARNING,
    staging::{ACCEPT_EXPIRY, not_accepted},
    wire::{Problem, ReadClass},
};
use flower_engine::{
    Deadline,
    admin::expired::{ExpiryPage, ExpiryPosition, ExpiryRules, count_newly_expired},
    deploy,
};
use flower_group::{group::Group, workers::Isolates};
use flower_runtime::env::Mono;
use futures::future::join_all;
use tokio::sync::Mutex;

use crate::{
    coordinator::Coordinator,
    protocol::{Result, requests::COUNT_EXPIRED},
};

/// How long a request counts before it reports its progress.
const WAIT: Duration = Duration::from_secs(2);
/// How long a group may take for one page. It covers an election.
const PAGE_LIMIT: Duration = Duration::from_secs(10);
/// A count that nobody has asked about for this long starts again.
const FORGOTTEN: Duration = Duration::from_secs(60);
/// The counts that are kept.
const MAX_COUNTS: usize = 8;

pub(crate) struct ExpiryCounter {
    cluster: Arc<Coordinator>,
    /// The most recently requested comes last.
    counts: Mutex<Vec<Count>>,
}

struct Count {
    /// `None` if a deployment has started it.
    id: Option<String>,
    rules: ExpiryRules,
    /// The revision of the latest deployment at its start.
    base: Option<Revision>,
    requested: Mono,
    remaining: BTreeMap<GroupId, ExpiryPosition>,
    read: usize,
    expired: ExpiredRows,
}

impl ExpiryCounter {
    pub fn new(cluster: &Arc<Coordinator>) -> Self {
        Self {
            cluster: cluster.clone(),
            counts: Mutex::default(),
        }
    }

    /// The count for a caller that has yet to decide on the deployment.
    pub async fn preview(&self, id: &str, manifest: &Manifest) -> Result<ExpiredRows> {
        let rules = ExpiryRules::of(manifest);
        if rules.0.is_empty() {
            return Ok(ExpiredRows::default());
        }
        let is_change = self.is_change(&rules)?;
        let mut expired = self.count(Some(id), rules).await?;
        // A group that is down gets unchanged rules anyway, so it must not hold up a deployment.
        expired.uncounted.retain(|_| is_change);
        expired.uncounted.extend(self.migrated(manifest)?);
        Ok(expired)
    }

    /// The warning among a deployment's changes, or its refusal. It reuses the count of a recent preview.
    pub async fn warning(&self, manifest: &Manifest, is_accepted: bool) -> Result<Option<String>> {
        let rules = ExpiryRules::of(manifest);
        if rules.0.is_empty() || !self.is_change(&rules)? || self.has_begun(&rules)? {
            return Ok(None);
        }
        let mut expired = self.count(None, rules.clone()).await?;
        expired.uncounted.extend(self.migrated(manifest)?);
        let Some(warning) = expired.deployment_warning() else {
            return Ok(None);
        };
        if !is_accepted {
            // The user may correct the rows before the next attempt.
            self.counts
                .lock()
                .await
                .retain(|count| count.rules != rules);
            return Err(not_accepted(&warning, ACCEPT_EXPIRY).into());
        }
        warn!("{warning}");
        Ok(Some(format!("{WARNING}{warning}")))
    }

    /// Why the count cannot cover the tables that get a rule together with a migration.
    fn migrated(&self, manifest: &Manifest) -> Result<Vec<String>> {
        let group = &self.cluster.group;
        let Some(active) = group.stored(deploy::current(&*group.consensus.view()))? else {
            return Ok(Vec::new());
        };
        let mut reasons = Vec::new();
        for migration in &manifest.migrations {
            let mut rules = ExpiryRules::of(manifest);
            rules.0.retain(|table, _| *table == migration.table);
            if rules.affect(&active.manifest) && !active.manifest.migrations.contains(migration) {
                reasons.push(format!(
                    "migration '{}' may set the times of {}. To count them, let it finish before \
                     you deploy the table's expires",
                    migration.name, migration.table
                ));
            }
        }
        Ok(reasons)
    }

    fn is_change(&self, rules: &ExpiryRules) -> Result<bool> {
        let group = &self.cluster.group;
        let active = group.stored(deploy::current(&*group.consensus.view()))?;
        Ok(active.is_some_and(|active| rules.affect(&active.manifest)))
    }

    /// Whether a backfill will put these rules into effect. Callers repeat their request meanwhile.
    fn has_begun(&self, rules: &ExpiryRules) -> Result<bool> {
        let group = &self.cluster.group;
        let view = group.consensus.view();
        let pending = group.stored(deploy::pending(&*view))?;
        let Some(backfill) = pending.filter(|backfill| backfill.stage.is_none()) else {
            return Ok(false);
        };
        let next = group.stored(deploy::load(&*view, &backfill.hash))?;
        Ok(next.is_some_and(|next| ExpiryRules::of(&next.manifest) == *rules))
    }

    async fn count(&self, id: Option<&str>, rules: ExpiryRules) -> Result<ExpiredRows> {
        let group = &self.cluster.group;
        let mut counts = self.counts.lock().await;
        let base = group.stored(deploy::newest(&*group.consensus.view()))?;
        let begun = group.now();
        counts.retain(|count| count.base == base && begun - count.requested < FORGOTTEN);
        let is_same =
            |count: &Count| count.rules == rules && (id.is_none() || count.id.as_deref() == id);
        let mut count = match counts.iter().rposition(is_same) {
            Some(at) => counts.remove(at),
            None => self.start(id, rules, base),
        };
        while !count.remaining.is_empty() && group.now() < begun + WAIT {
            self.advance(&mut count).await;
        }
        let result = match count.remaining.is_empty() {
            true => Ok(count.expired.clone()),
            false => Err(in_progress(count.read)),
        };
        count.requested = group.now();
        if counts.len() == MAX_COUNTS {
            counts.remove(0);
        }
        counts.push(count);
        result
    }

    fn start(&self, id: Option<&str>, rules: ExpiryRules, base: Option<Revision>) -> Count {
        let mut expired = ExpiredRows::default();
        let groups = self.cluster.all_groups().unwrap_or_else(|problem| {
            expired.uncounted.push(problem.detail);
            vec![self.cluster.group.id()]
        });
        let start = |group| (group, ExpiryPosition::default());
        Count {
            id: id.map(str::to_owned),
            rules,
            base,
            requested: self.cluster.group.now(),
            remaining: groups.into_iter().map(start).collect(),
            read: 0,
            expired,
        }
    }

    /// Adds the next page of every group that has one.
    async fn advance(&self, count: &mut Count) {
        let deadline = self.cluster.group.now() + PAGE_LIMIT;
        let mut pages = Vec::new();
        for (group, position) in std::mem::take(&mut count.remaining) {
            let request = COUNT_EXPIRED.of((count.rules.clone(), position));
            pages.push(async move {
                let page = self.cluster.ask(group, &request, deadline);
                (group, page.await)
            });
        }
        for (group, page) in join_all(pages).await {
            match page {
                Ok(page) => {
                    count.read += page.read;
                    count.expired.merge(page.expired);
                    count.remaining.extend(page.next.map(|next| (group, next)));
                }
                Err(problem) => {
                    let why = format!("group {group} failed ({})", problem.detail);
                    count.expired.uncounted.push(why);
                }
            }
        }
    }
}

/// One page of this node's group.
pub(crate) async fn own_page(
    group: &Group,
    rules: &ExpiryRules,
    position: &ExpiryPosition,
    deadline: Mono,
) -> Result<ExpiryPage> {
    let view = group.reader.view(ReadClass::Fresh, deadline).await?;
    let now_ms = group.agreed_time.clock.wall_ms();
    let rules = rules.clone();
    let position = position.clone();
    let count =
        move |_: &mut Isolates, _: &Deadline| count_newly_expired(&*view, &rules, position, now_ms);
    group.stored(group.workers.build(deadline, count).await?)
}

/// Like the error of a validation, it has no `data`, because nothing has been deployed.
fn in_progress(read: usize) -> Box<Problem> {
    let detail =
        format!("counting the rows that expire: {read} read; repeat the request to continue");
    Box::new(
        errors::BUILDING
            .titled("Count in progress")
            .problem(detail)
            .retryable(),
    )
}

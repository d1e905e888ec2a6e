//! The quotas and job counts of the partitions that this group serves, for the metrics and for
//! workers. Each use reads only the partitions that have changed since the previous one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use flower_api::{GroupId, errors, jobs::Summary, partitions::Quota};
use flower_engine::{
    View, ViewError,
    jobs::{self, Declarations},
    partition::{
        Partition,
        catalog::{List, Tenancy},
        quota,
    },
};
use flower_group::{
    metrics::{TOP_TENANTS, TenantSample, Tenants},
    read::query::index,
};
use flower_runtime::env::{Mono, ThreadGone, ThreadId};
use futures::future::join_all;
use parking_lot::Mutex;

use crate::{
    coordinator::Coordinator,
    protocol::{Result, requests::DUE},
};

/// Partitions that are read in one job.
const PAGE: usize = 64;
/// Partitions with due messages that one group lists.
const MAX_DUE: usize = 1_000;
/// How long a silent group may delay that list.
const DUE_WAIT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Roster {
    quotas: BTreeMap<Partition, Quota>,
    /// The partitions with a quota.
    limited: BTreeMap<Partition, Quota>,
    /// The jobs of each partition that declares any.
    jobs: BTreeMap<Partition, Box<[Jobs]>>,
    /// An empty summary for each name.
    declarations: Vec<Summary>,
    /// Whether the last update ran to its end.
    complete: bool,
}

/// One partition's jobs of one declaration.
struct Jobs {
    declaration: usize,
    pending: u64,
    failed: u64,
    next_due_at: Option<u64>,
}

/// What is stored of a partition that this group serves.
struct Served {
    jobs: Vec<Summary>,
    quota: Quota,
}

impl Served {
    fn read(
        group: &dyn View,
        partition: &Partition,
        declarations: &mut Declarations,
    ) -> std::result::Result<Option<Self>, ViewError> {
        let tenancy = partition.tenancy(group)?;
        if !tenancy.is_some_and(|tenancy| tenancy.state.serves()) {
            return Ok(None);
        }
        let view = partition.within(group);
        let jobs = match declarations.get(&view)? {
            Some(deployment) => jobs::summaries(&view, deployment, 0)?,
            None => Vec::new(),
        };
        let quota = quota::of(group, partition.name())?;
        Ok(Some(Self { jobs, quota }))
    }
}

impl Roster {
    fn replace(&mut self, partition: &Partition, served: Option<Served>) {
        self.quotas.remove(partition);
        self.limited.remove(partition);
        self.jobs.remove(partition);
        let Some(Served { jobs, quota }) = served else {
            return;
        };
        let jobs: Box<[_]> = jobs
            .into_iter()
            .map(|summary| self.counts(summary))
            .collect();
        if !jobs.is_empty() {
            self.jobs.insert(partition.clone(), jobs);
        }
        if !quota.is_unlimited() {
            self.limited.insert(partition.clone(), quota);
        }
        self.quotas.insert(partition.clone(), quota);
    }

    fn counts(&mut self, summary: Summary) -> Jobs {
        let known = self
            .declarations
            .iter()
            .position(|known| known.name == summary.name);
        let jobs = Jobs {
            declaration: known.unwrap_or(self.declarations.len()),
            pending: summary.pending,
            failed: summary.failed,
            next_due_at: summary.next_due_at,
        };
        let empty = Summary {
            pending: 0,
            failed: 0,
            next_due_at: None,
            ..summary
        };
        match known {
            Some(at) => self.declarations[at] = empty,
            None => self.declarations.push(empty),
        }
        jobs
    }

    /// Adds the jobs of all partitions to `totals`, by name.
    fn add_jobs(&self, totals: &mut Vec<Summary>, now_ms: u64) {
        let mut positions = vec![None; self.declarations.len()];
        for jobs in self.jobs.values().flatten() {
            let at = *positions[jobs.declaration].get_or_insert_with(|| {
                let empty = &self.declarations[jobs.declaration];
                let known = totals.iter().position(|total| total.name == empty.name);
                known.unwrap_or_else(|| {
                    totals.push(empty.clone());
                    totals.len() - 1
                })
            });
            let total = &mut totals[at];
            total.pending += jobs.pending;
            total.failed += jobs.failed;
            let overdue_ms = jobs.next_due_at.map_or(0, |at| now_ms.saturating_sub(at));
            total.overdue_ms = total.overdue_ms.max(overdue_ms);
        }
    }
}

/// The served partitions with the highest values above 0, the lowest first.
#[derive(Default)]
struct Top(Vec<(f64, Partition)>);

impl Top {
    fn offer(&mut self, roster: &Roster, name: &str, value: f64) {
        let lowest = self.0.first().filter(|_| self.0.len() == TOP_TENANTS);
        if value > lowest.map_or(0.0, |(value, _)| *value)
            && let Ok(partition) = Partition::new(name)
            && roster.quotas.contains_key(&partition)
        {
            let at = self.0.partition_point(|(other, _)| *other < value);
            self.0.insert(at, (value, partition));
            self.0.drain(..self.0.len().saturating_sub(TOP_TENANTS));
        }
    }
}

/// Reads the newest view on a dedicated thread, because that may wait for the disk.
async fn read_state<T: Send + 'static>(
    cluster: &Coordinator,
    read: impl FnOnce(&dyn View) -> std::result::Result<T, ViewError> + Send + 'static,
) -> Result<T> {
    let group = &cluster.group;
    let view = group.consensus.view();
    let done = group.env.run_on(ThreadId::Files, move || read(&*view));
    let stopped = |gone: ThreadGone| errors::INTERNAL.problem(gone.to_string());
    group.stored(done.await.map_err(stopped)?)
}

async fn update(cluster: &Coordinator, roster: &mut Roster) -> Result<()> {
    let consensus = &cluster.group.consensus;
    let applied = index(&consensus.view());
    let changed = consensus.recent().with(|ring| ring.take_changed(applied));
    // A scrape can be cancelled at any await.
    let resumes = std::mem::take(&mut roster.complete);
    let partitions: Vec<Partition> = match changed.filter(|_| resumes) {
        Some(names) => {
            let names = names.iter().filter_map(|name| str::from_utf8(name).ok());
            names
                .flat_map(Partition::new)
                .filter(|partition| !partition.is_root())
                .collect()
        }
        None => {
            *roster = Roster::default();
            let list = |view: &dyn View| List::Tenancies.page::<Tenancy>(view, "", usize::MAX);
            let all = read_state(cluster, list).await?;
            all.into_iter().map(|(partition, _)| partition).collect()
        }
    };
    let declarations = Arc::new(Mutex::new(Declarations::default()));
    for page in partitions.chunks(PAGE) {
        let (names, declarations) = (page.to_vec(), declarations.clone());
        let read = move |view: &dyn View| {
            let read_one = |partition| Served::read(view, partition, &mut declarations.lock());
            names.iter().map(read_one).collect()
        };
        let found: Vec<_> = read_state(cluster, read).await?;
        for (partition, served) in page.iter().zip(found) {
            roster.replace(partition, served);
        }
    }
    roster.complete = true;
    Ok(())
}

/// This group's partitions in which a queue has a due message, with its due time.
pub(crate) async fn own_due(
    cluster: &Coordinator,
    queue: &str,
) -> Result<Option<Vec<(u64, String)>>> {
    let group = &cluster.group;
    let mut roster = cluster.roster.lock().await;
    update(cluster, &mut roster).await?;
    let mut declared = roster
        .declarations
        .iter()
        .any(|declaration| declaration.name == queue);
    let mut due = Vec::new();
    for (partition, all) in &roster.jobs {
        let jobs = all
            .iter()
            .find(|jobs| roster.declarations[jobs.declaration].name == queue);
        due.extend(jobs.and_then(|jobs| Some((jobs.next_due_at?, partition))));
    }
    let root = Partition::ROOT;
    if cluster.serves(&root)? {
        let all = flower_group::group::jobs::summaries(group, &*group.consensus.view())?;
        let summary = all.iter().find(|summary| summary.name == queue);
        declared |= summary.is_some();
        due.extend(summary.and_then(|summary| Some((summary.next_due_at?, &root))));
    }
    let now_ms = group.agreed_time.clock.wall_ms();
    due.retain(|(at, _)| *at <= now_ms);
    due.sort();
    let named = due
        .iter()
        .map(|(at, partition)| (*at, partition.to_string()));
    Ok(declared.then(|| named.take(MAX_DUE).collect()))
}

/// The partitions in which a queue has a due message, the longest overdue first, and the groups
/// that did not respond.
pub async fn due(
    cluster: &Coordinator,
    queue: &str,
    deadline: Mono,
) -> Result<(Vec<String>, Vec<GroupId>)> {
    let (request, deadline) = (
        &DUE.of(queue.to_owned()),
        deadline.min(cluster.group.now() + DUE_WAIT),
    );
    let ask = |group| async move {
        cluster
            .ask(group, request, deadline)
            .await
            .map_err(|_| group)
    };
    let (mut due, mut silent, mut declared) = (Vec::new(), Vec::new(), false);
    for response in join_all(
        cluster
            .all_groups()?
            .into_iter()
            .map(ask)
            .collect::<Vec<_>>(),
    )
    .await
    {
        match response {
            Ok(found) => {
                declared |= found.is_some();
                due.extend(found.into_iter().flatten());
            }
            Err(group) => silent.push(group),
        }
    }
    if !declared && silent.is_empty() {
        let detail = format!(
            "the application declares no queue '{queue:.64}'; export the queue under the name that it is declared with"
        );
        return Err(Box::new(
            errors::UNKNOWN_FUNCTION
                .titled("Unknown queue")
                .problem(detail),
        ));
    }
    due.sort();
    Ok((due.into_iter().map(|(_, name)| name).collect(), silent))
}

/// This node's figures for the partitions that can appear in the metrics. Also adds the jobs of
/// all named partitions to `jobs`.
pub async fn tenants(cluster: &Coordinator, jobs: &mut Vec<Summary>) -> Result<Tenants> {
    let (group, meters) = (&cluster.group, cluster.group.workers.meters());
    let mut roster = cluster.roster.lock().await;
    update(cluster, &mut roster).await?;
    roster.add_jobs(jobs, group.env.clock.wall_ms());
    let view = group.consensus.view();
    let sample = |partition: &Partition, quota: Quota| TenantSample {
        quota,
        stored_bytes: view.committed_bytes_of(partition),
        activity: meters.activity_of(partition.name()),
        name: partition.to_string(),
    };
    let (mut largest, mut busiest, mut fullest) = <(Top, [Top; 6], [Top; 3])>::default();
    for (partition, bytes) in view.committed_sizes() {
        largest.offer(&roster, partition.name(), bytes as f64);
    }
    meters.visit(|name, activity| {
        for (top, value) in busiest.iter_mut().zip(activity.values()) {
            top.offer(&roster, name, value);
        }
    });
    for (partition, quota) in &roster.limited {
        for (top, ratio) in fullest
            .iter_mut()
            .zip(sample(partition, *quota).used_ratios())
        {
            top.offer(&roster, partition.name(), ratio);
        }
    }
    let tops = busiest.into_iter().chain(fullest).chain([largest]);
    let named: BTreeSet<_> = tops
        .flat_map(|top| top.0)
        .map(|(_, partition)| partition)
        .collect();
    let root = cluster.serves(&Partition::ROOT)?.then_some(Partition::ROOT);
    let quota = |partition| roster.quotas.get(partition).copied().unwrap_or_default();
    let samples = root
        .iter()
        .chain(&named)
        .map(|partition| sample(partition, quota(partition)));
    Ok(Tenants {
        samples: samples.collect(),
        refusals: meters.refusals(),
    })
}

//! The earliest due time of each partition that has pending timers, or else scheduled actions.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{PartitionId, jobs::Kind, manifest::Manifest};
use flower_engine::{
    Space, View, ViewError,
    data::key::meta,
    deploy,
    jobs::{self, Declarations, Due, expiry, migration},
    partition::{
        Partition,
        catalog::{List, Tenancy},
        owner_of,
        restored::Pending,
    },
};
use flower_raft::storage::recent::Recent;
use flower_store::sabotage::{Fix, is_reverted};

/// Partitions examined before the scheduler yields.
const VISITS: usize = 128;

/// A due job and its partition.
pub type Run = (Partition, Due);

/// Decides which jobs to start next.
#[derive(Default)]
pub struct Agenda {
    /// Whether it lists scheduled actions instead of timers, migrations and expiry.
    of_actions: bool,
    /// Whether the group's jobs are held, so that only migrations run.
    is_held: bool,
    declarations: Declarations,
    /// The log index up to which changes have been noted.
    seen: Option<u64>,
    now: u64,
    /// When to examine each partition next.
    times: BTreeMap<Partition, u64>,
    by_time: BTreeSet<(u64, Partition)>,
    running: BTreeSet<Run>,
    /// The number of jobs that have been claimed and have not ended, by partition and action.
    jobs: BTreeMap<(Partition, String), usize>,
    /// Whether any deployment has declared jobs of its kind.
    pub has_timers: bool,
}

impl Agenda {
    /// An agenda for scheduled actions instead of timers.
    pub fn of_actions() -> Self {
        Self {
            of_actions: true,
            ..Self::default()
        }
    }

    /// Schedules a visit to each partition whose timers may have changed up to `index`.
    pub fn follow(
        &mut self,
        view: &dyn View,
        index: u64,
        recent: &Recent,
        now: u64,
    ) -> Result<(), ViewError> {
        // After the clock has stepped back, pending visits would wait for it to catch up.
        let steady = std::mem::replace(&mut self.now, now) <= now;
        let seen = self.seen.replace(index).filter(|_| steady);
        // A hold begins before the group serves, so only its end has to be noticed.
        let was_held = self.is_held;
        if was_held || seen.is_none() {
            self.is_held = Pending::JobHold.is_in(view)?;
        }
        let seen = seen.filter(|_| self.is_held == was_held);
        let Some(entries) = seen.and_then(|seen| recent.with(|ring| ring.since(seen))) else {
            self.visit_by(&Partition::ROOT, now);
            for (partition, tenancy) in List::Tenancies.page::<Tenancy>(view, "", usize::MAX)? {
                if tenancy.state.serves() {
                    self.visit_by(&partition, now);
                }
            }
            return Ok(());
        };
        let keys = entries.iter().flat_map(|entry| entry.keys.iter());
        let names: BTreeSet<_> = keys
            .filter_map(|(space, key)| affected(self.of_actions, *space, key))
            .collect();
        for partition in names.into_iter().flat_map(Partition::new) {
            self.visit_by(&partition, now);
        }
        Ok(())
    }

    fn visit_by(&mut self, partition: &Partition, at: u64) {
        let time = self.times.entry(partition.clone()).or_insert(at);
        self.by_time.remove(&(*time, partition.clone()));
        *time = at.min(*time);
        self.by_time.insert((*time, partition.clone()));
    }

    /// The time of the next visit.
    pub fn next(&self) -> Option<u64> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Lets a run be started again.
    pub fn finish(&mut self, run: &Run) {
        self.running.remove(run);
        self.visit_by(&run.0, self.now);
    }

    /// Counts a job toward its concurrency limit.
    pub fn job_started(&mut self, (partition, due): &Run) {
        *(self.jobs.entry((partition.clone(), due.name.clone()))).or_default() += 1;
    }

    /// Stops counting a job.
    pub fn job_ended(&mut self, (partition, due): &Run) {
        let key = (partition.clone(), due.name.clone());
        if let Some(count) = self.jobs.remove(&key).filter(|count| *count > 1) {
            self.jobs.insert(key, count - 1);
        }
        self.visit_by(partition, self.now);
    }

    /// Marks up to `capacity` due timers as running and returns them. Partitions take turns.
    pub fn take_due(
        &mut self,
        view: &dyn View,
        now: u64,
        capacity: usize,
    ) -> Result<Vec<Run>, ViewError> {
        let mut runs = Vec::new();
        for _ in 0..VISITS {
            let due = runs.len() < capacity && self.next().is_some_and(|at| at <= now);
            let Some((_, partition)) = due.then(|| self.by_time.pop_first()).flatten() else {
                break;
            };
            self.times.remove(&partition);
            if partition.refusal(view)?.is_none() {
                runs.extend(self.visit(
                    &partition.within(view),
                    &partition,
                    now,
                    capacity - runs.len(),
                )?);
            }
        }
        Ok(runs)
    }

    fn visit(
        &mut self,
        view: &dyn View,
        partition: &Partition,
        now: u64,
        capacity: usize,
    ) -> Result<Vec<Run>, ViewError> {
        let (mut found, mut later) = (Vec::new(), Vec::new());
        if let Some(deployment) = self.declarations.get(view)?
            && view.get(Space::Meta, meta::IMPORTING)?.is_none()
        {
            let manifest = &deployment.manifest;
            if !self.of_actions && !manifest.migrations.is_empty() {
                self.has_timers = true;
                match migration::next(view, deployment)? {
                    Some(due) if due.at > now => later.push(due.at),
                    due => {
                        let run = due.map(|due| (partition.clone(), due));
                        found.extend(run.filter(|run| !self.running.contains(run)));
                    }
                }
            }
            let is_held = self.is_held
                || deploy::is_catching_up(view)? && !is_reverted(Fix::RestoredJobsWait);
            for table in expiry::tables(manifest).filter(|_| !self.of_actions) {
                self.has_timers = true;
                if is_held || is_expiring(&self.running, partition, table) {
                    continue;
                }
                match expiry::next(view, deployment, table)? {
                    Some(due) if due.at > now => later.push(due.at),
                    due => found.extend(due.map(|due| (partition.clone(), due))),
                }
            }
            for name in listed(manifest, self.of_actions) {
                self.has_timers = true;
                if is_held {
                    break;
                }
                let declared = manifest
                    .actions
                    .get(name)
                    .and_then(|action| action.concurrency);
                let free_slots = declared.map_or(capacity, |limit| {
                    let claims = self.running.iter();
                    let claims = claims.filter(|run| run.0 == *partition && run.1.name == *name);
                    let jobs = self.jobs.get(&(partition.clone(), name.clone()));
                    (limit as usize).saturating_sub(claims.count() + jobs.unwrap_or(&0))
                });
                if free_slots == 0 {
                    continue;
                }
                let limit = found.len() + free_slots.min(capacity);
                jobs::upcoming(view, deployment, name, |due| {
                    if due.at > now {
                        later.push(due.at);
                        return false;
                    }
                    found.extend(
                        Some((partition.clone(), due)).filter(|run| !self.running.contains(run)),
                    );
                    found.len() < limit
                })?;
            }
        }
        let next = later.into_iter().min();
        if let Some(at) = (found.len() >= capacity).then_some(now).or(next) {
            self.visit_by(partition, at);
        }
        Ok(self.start(found, capacity))
    }

    /// Marks the earliest runs as running. Expiry goes first, because timers that wait for disk
    /// space must not keep it from freeing some.
    fn start(&mut self, mut found: Vec<Run>, capacity: usize) -> Vec<Run> {
        found.sort();
        found.sort_by_key(|(_, due)| expiry::table_of(&due.name).is_none());
        found.truncate(capacity);
        self.running.extend(found.iter().cloned());
        found
    }
}

/// The names of the scheduled actions, or else of the timers and cron schedules.
fn listed(manifest: &Manifest, of_actions: bool) -> impl Iterator<Item = &String> {
    let jobs = manifest.jobs.iter();
    let listed = jobs.filter(move |(name, job)| match of_actions {
        true => manifest.actions.contains_key(*name),
        false => job.kind != Kind::Queue,
    });
    listed.map(|(name, _)| name)
}

/// Whether a batch of a table's expired rows is running.
fn is_expiring(running: &BTreeSet<Run>, partition: &Partition, table: &str) -> bool {
    let mut runs = running.iter();
    runs.any(|(of, due)| of == partition && expiry::table_of(&due.name) == Some(table))
}

/// The partition whose timers a write to this stored key may change.
fn affected(of_actions: bool, space: Space, key: &[u8]) -> Option<&str> {
    let (name, key) = owner_of(space, key).unwrap_or((PartitionId::ROOT, key));
    let relevant = match space {
        Space::Index if of_actions => key.starts_with(b"__queue_"),
        Space::Index => key.starts_with(b"__timer_") || expiry::is_entry(key),
        Space::Meta => {
            [meta::ACTIVE, meta::IMPORTING, meta::CATCHING_UP].contains(&key)
                || [meta::CRON, meta::MIGRATION, meta::EXPIRY]
                    .iter()
                    .any(|prefix| key.starts_with(prefix))
        }
        _ => false,
    };
    relevant.then_some(name)
}

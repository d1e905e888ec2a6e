//! The work of group 0's leader on kept snapshots: it makes those that are due or requested, looks
//! for damage and deletes the expired. One loop does it all, so no pin races with a deletion.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, bail};
use flower_api::{
    GroupId,
    backup::{
        Job,
        kept::{KeepPolicy, KeptSnapshot, KeptStatus, PinSnapshot},
    },
    wire::Problem,
};
use flower_runtime::env::Mono;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    builder::{Builder, Purpose},
    ledger::KeptLedger,
    lists,
    pins::Pins,
    policy,
};
use crate::{
    archive::{
        Archive,
        archiver::Archiver,
        base::Base,
        chunk::Damaged,
        dates::{self, DAY_MS},
        format::Pair,
        health::Health,
        inventory::Inventory,
        job::Tracker,
        kept_index::{Entry, Index, KeptFolder},
        origin::Ownership,
        term::Term,
    },
    objects::ErrorKind,
};

/// The time between two looks at the store while nothing changes.
const RECHECK: Duration = Duration::from_secs(3_600);
/// Without a policy there is rarely anything to find, so a new leader is in no hurry.
const FIRST_LOOK: Duration = Duration::from_secs(60);
const MAX_BACKOFF: Duration = Duration::from_secs(6 * 3_600);
/// The age at which an interrupted snapshot is deleted.
const ABANDONED_MS: u64 = 3_600_000;

#[derive(Default)]
struct State {
    version: u64,
    status: Option<KeptStatus>,
    /// The snapshots whose file lists a sweep could not read.
    suspects: BTreeSet<Pair>,
}

/// The state of the loop within a term.
#[derive(Default)]
struct History {
    /// The midnights whose snapshot could not be made.
    failures: BTreeMap<u64, Failure>,
    /// The day of the last audit, if it found nothing.
    audited: Option<u64>,
}

struct Failure {
    why: String,
    pause: Duration,
    retry_at: Mono,
}

pub(crate) struct Keeper {
    archive: Arc<Archive>,
    term: Arc<Term>,
    ownership: Arc<Ownership>,
    inventory: Arc<Inventory>,
    archiver: Arc<Archiver>,
    builder: Builder,
    pins: Pins,
    pub ledger: Arc<KeptLedger>,
    wake: Notify,
    state: Mutex<State>,
    health: Health,
}

impl Keeper {
    pub fn new(base: &Base) -> Self {
        let ledger = Arc::new(KeptLedger::new(&base.archive));
        Self {
            archive: base.archive.clone(),
            term: base.term.clone(),
            ownership: base.ownership.clone(),
            inventory: base.inventory.clone(),
            archiver: base.archiver.clone(),
            builder: Builder::new(base),
            pins: Pins::new(base, &ledger),
            ledger,
            wake: Notify::new(),
            state: Mutex::default(),
            health: Health::new("keeping snapshots"),
        }
    }

    pub fn status(&self) -> Option<KeptStatus> {
        self.state.lock().status.clone()
    }

    /// Counts the changes to the store.
    pub fn version(&self) -> u64 {
        self.state.lock().version
    }

    fn changed(&self) {
        self.state.lock().version += 1;
        self.wake.notify_one();
    }

    /// Has a snapshot examined now, so that the status names what a sweep has run into.
    pub fn suspect(&self, id: Pair) {
        if self.state.lock().suspects.insert(id) {
            self.changed();
        }
    }

    pub fn request(&self, call: PinSnapshot) -> Result<Job, Problem> {
        self.pins.request(call).inspect(|_| self.wake.notify_one())
    }

    pub async fn release(&self, name: &str) -> Result<Option<KeptSnapshot>> {
        self.pins.release(name).await.inspect(|_| self.changed())
    }

    pub async fn run(&self) {
        let archive = &self.archive;
        if archive.consensus.me().group != GroupId(0) {
            return;
        }
        let (clock, poll) = (&archive.env.clock, archive.settings.probe_interval());
        if archive.options.keep == KeepPolicy::default() {
            let woken = self.wake.notified();
            archive.env.within(FIRST_LOOK, woken).await;
        }
        let (mut history, mut seen, mut due) = (History::default(), None, Mono::default());
        loop {
            while self.pins.serve_next().await {
                self.changed();
            }
            let start_ms = self.window_start_ms();
            let inputs = (start_ms, self.archive.now_ms() / DAY_MS, self.version());
            if let Some(start_ms) = start_ms
                && (seen != Some(inputs) || clock.mono() >= due)
            {
                let result = self.tend(start_ms, &mut history).await;
                let pause = if result.is_ok() { RECHECK } else { 5 * poll };
                let result = result.and_then(|index| first_problem(&index, &history));
                self.health.record(archive, &result);
                self.state.lock().status.get_or_insert_default().error = self.health.error();
                let retries = history.failures.values().map(|failure| failure.retry_at);
                due = retries.fold(clock.mono() + pause, Mono::min);
                due = due.max(clock.mono() + poll);
                seen = Some(inputs);
            }
            let pause = start_ms.map_or(archive.settings.interval, |_| poll);
            archive.env.within(pause, self.wake.notified()).await;
        }
    }

    /// The time of the oldest snapshot of the timeline, once the archive is known to be sound.
    fn window_start_ms(&self) -> Option<u64> {
        let catalog = self.inventory.catalog();
        let times = catalog
            .manifests
            .iter()
            .map(|manifest| manifest.point.time_ms());
        times
            .min()
            .filter(|_| self.inventory.is_audited() && self.archiver.health.error().is_none())
    }

    async fn tend(&self, start_ms: u64, history: &mut History) -> Result<Index> {
        let folder = self.archive.kept().await?;
        let mut index = self.ledger.index().await?;
        self.ledger.refresh().await?;
        let today = Some(self.archive.now_ms() / DAY_MS);
        if history.audited != today || !self.state.lock().suspects.is_empty() {
            folder.audit(&mut index).await?;
            self.audit_lists(&folder, &mut index).await?;
            history.audited = today.filter(|_| index.entries.iter().all(Entry::is_sound));
        }
        self.make_due(&mut index, start_ms, history).await;
        self.publish(&index);
        self.delete_expired(&mut index, start_ms).await?;
        self.publish(&index);
        Ok(index)
    }

    /// Gives every file list its duplicate, and reads those of the suspects.
    async fn audit_lists(&self, folder: &KeptFolder, index: &mut Index) -> Result<()> {
        let suspects = self.state.lock().suspects.clone();
        for entry in index.entries.iter_mut().filter(|entry| entry.is_sound()) {
            let mut result = lists::duplicate(folder, entry).await;
            if result.is_ok() && suspects.contains(&entry.id) {
                result = lists::read_all(folder, entry, drop).await;
            }
            match result {
                Err(error) if error.is::<Damaged>() => entry.damage.push(error.to_string()),
                Err(error) if ErrorKind::Cold.caused(&error) => entry.damage.push(format!(
                    "its file lists are in cold storage, so no older file is deleted; {error}"
                )),
                result => result?,
            }
        }
        let is_confirmed = |id: &Pair| index.get(*id).is_some_and(|entry| !entry.is_sound());
        self.state
            .lock()
            .suspects
            .retain(|id| is_confirmed(id) || !suspects.contains(id));
        Ok(())
    }

    fn publish(&self, index: &Index) {
        let times = index.entries.iter().map(Entry::time_ms);
        let state = &mut *self.state.lock();
        let status = state.status.get_or_insert_default();
        status.snapshots = Some(index.entries.len() as u64);
        (status.oldest_ms, status.newest_ms) = (times.clone().min(), times.max());
    }

    /// Makes the scheduled snapshots that are due, and notes those that fail.
    async fn make_due(&self, index: &mut Index, start_ms: u64, history: &mut History) {
        let (clock, keep) = (&self.archive.env.clock, self.archive.options.keep);
        let (began, failures) = (clock.mono(), &mut history.failures);
        loop {
            let is_paused = |ms: u64| {
                failures
                    .get(&ms)
                    .is_some_and(|failure| failure.retry_at > began)
            };
            let due = policy::next_due(
                &index.entries,
                keep,
                start_ms,
                self.archive.now_ms(),
                is_paused,
            );
            let Some(time_ms) = due else { break };
            let (purpose, job) = (Purpose::Scheduled(keep), Tracker::default());
            match self.builder.build(time_ms, purpose, &job).await {
                Ok(entry) => {
                    failures.remove(&time_ms);
                    index.entries.push(entry);
                    self.changed();
                }
                Err(error) => {
                    let (why, day) = (format!("{error:#}"), dates::date(time_ms));
                    warn!(day, why, "cannot keep a snapshot; will retry");
                    let first = self.archive.settings.probe_interval();
                    let last = failures.get(&time_ms).map(|failure| failure.pause);
                    let pause = last.map_or(first, |last| MAX_BACKOFF.min(2 * last));
                    let retry_at = clock.mono() + pause;
                    let failure = Failure {
                        why,
                        pause,
                        retry_at,
                    };
                    failures.insert(time_ms, failure);
                }
            }
        }
        // Those that were not tried again are no longer due.
        failures.retain(|_, failure| failure.retry_at > began);
    }

    async fn delete_expired(&self, index: &mut Index, start_ms: u64) -> Result<()> {
        let (now_ms, keep) = (self.archive.now_ms(), self.archive.options.keep);
        // A pin is over once its end has left the recovery window, which no wrong clock can hasten.
        let store_ms = self.inventory.catalog().head_ms.unwrap_or(0);
        let retention_ms = self.archive.settings.retention_ms;
        let horizon_ms = start_ms.min(now_ms.min(store_ms).saturating_sub(retention_ms));
        let mut garbage = policy::expired(&index.entries, keep, |own| own, horizon_ms, now_ms);
        let is_abandoned =
            |id: &&Pair| id.1.saturating_add(ABANDONED_MS) < now_ms && index.get(**id).is_none();
        garbage.extend(index.partial.iter().filter(is_abandoned));
        for id in garbage {
            self.ownership.claim(None).await?;
            self.term.current().await?;
            self.ledger.delete(id).await?;
            info!(day = dates::date(id.0), "deleted a kept snapshot");
            index.entries.retain(|entry| entry.id != id);
        }
        Ok(())
    }
}

/// Fails if a snapshot is damaged, or one is missing that no later one stands in for.
fn first_problem(index: &Index, history: &History) -> Result<()> {
    let is_wanted = |entry: &&Entry| !entry.is_released();
    for entry in index.entries.iter().filter(is_wanted) {
        if let Some(why) = entry.damage.first() {
            bail!("the kept snapshot '{}' is damaged: {why}", entry.name());
        }
    }
    let scheduled = index
        .entries
        .iter()
        .filter(|entry| entry.policy().is_some());
    let newest_ms = scheduled.map(Entry::time_ms).max();
    match history.failures.last_key_value() {
        Some((ms, failure)) if Some(*ms) > newest_ms => {
            bail!(
                "cannot keep the snapshot of {}: {}",
                dates::date(*ms),
                failure.why
            )
        }
        _ => Ok(()),
    }
}

//! Requests to pin, release and list kept snapshots.

use std::sync::Arc;

use anyhow::{Result, bail, ensure};
use flower_api::{
    backup::{
        Job, Phase, Snapshot,
        kept::{KeptSnapshot, Pin, PinSnapshot},
    },
    errors,
    wire::Problem,
};
use parking_lot::Mutex;

use super::{
    builder::{Builder, Purpose},
    ledger::KeptLedger,
};
use crate::archive::{
    Archive,
    archiver::Archiver,
    base::Base,
    catalog::{self, Catalog, format_time},
    dates,
    job::Tracker,
    kept_index::{Entry, Index},
    store::{LONG_RETRY, retrying},
};

/// Requests that are remembered, whether waiting or finished.
const MAX_REQUESTS: usize = 64;
/// Every pin is a document that the leader reads once an hour.
const MAX_PINS: usize = 2_000;

pub(super) struct Pins {
    archive: Arc<Archive>,
    archiver: Arc<Archiver>,
    builder: Builder,
    ledger: Arc<KeptLedger>,
    requests: Mutex<Vec<(PinSnapshot, Tracker)>>,
}

impl Pins {
    pub fn new(base: &Base, ledger: &Arc<KeptLedger>) -> Self {
        Self {
            archive: base.archive.clone(),
            archiver: base.archiver.clone(),
            builder: Builder::new(base),
            ledger: ledger.clone(),
            requests: Mutex::default(),
        }
    }

    pub fn request(&self, call: PinSnapshot) -> Result<Job, Problem> {
        let requests = &mut *self.requests.lock();
        if let Some(at) = requests.iter().position(|(known, _)| *known == call) {
            let job = requests[at].1.get();
            // The outcome is reported once, as a release may change it. Repeating the work is safe.
            if job.phase != Phase::Running {
                requests.remove(at);
            }
            return Ok(job);
        }
        if requests.len() >= MAX_REQUESTS {
            let Some(finished) = requests.iter().position(|(_, job)| !job.is_running()) else {
                let why = format!("{MAX_REQUESTS} pins are already waiting; retry later");
                return Err(errors::OVERLOADED.problem(why).retryable());
            };
            requests.remove(finished);
        }
        requests.push((call, Tracker::default()));
        Ok(Job::default())
    }

    /// Serves the oldest waiting request. Returns whether there was one.
    pub async fn serve_next(&self) -> bool {
        let next = {
            let requests = self.requests.lock();
            requests.iter().find(|(_, job)| job.is_running()).cloned()
        };
        let Some((call, job)) = next else {
            return false;
        };
        job.finish(&self.pin(call, &job).await);
        true
    }

    async fn pin(&self, call: PinSnapshot, job: &Tracker) -> Result<()> {
        // Nothing is uploaded unless the archive is known to be this group's.
        self.archiver.confirm().await?;
        let folder = self.archive.kept().await?.retrying();
        let index = retrying(LONG_RETRY, || self.ledger.index()).await?;
        let named = index.find(&call.name);
        let time_ms = match call.time_ms.or(named.map(Entry::time_ms)) {
            Some(time_ms) => time_ms,
            None => (self.snapshot_time(&call.name).await?).unwrap_or(self.archive.now_ms()),
        };
        let pin = new_pin(&call, &index, time_ms, self.archive.now_ms())?;
        let mut same_time = index
            .entries
            .iter()
            .filter(|entry| entry.time_ms() == time_ms);
        let entry = match named.or(same_time.rfind(|entry| entry.is_sound())) {
            Some(entry) => {
                let lost = match entry.record {
                    Some(_) if !entry.is_missing => folder.lost_objects(entry).await?,
                    _ => entry.damage.first().cloned(),
                };
                if let Some(why) = lost {
                    bail!("the kept snapshot '{}' is damaged: {why}", entry.name());
                }
                folder.put_pin(entry.id, &pin).await?;
                let mut entry = entry.clone();
                entry.set_pin(pin);
                entry
            }
            None => {
                self.builder
                    .build(time_ms, Purpose::Pinned(pin), job)
                    .await?
            }
        };
        retrying(LONG_RETRY, || self.ledger.add(&entry)).await?;
        let first = entry.groups().first();
        let snapshot = first.map(|first| Snapshot {
            name: Some(call.name),
            bytes: entry.summary().bytes,
            ..first.snapshot.summary()
        });
        job.update(|job| job.snapshot = snapshot);
        Ok(())
    }

    /// The time by which all groups had taken their snapshots with this name, if any has one.
    async fn snapshot_time(&self, name: &str) -> Result<Option<u64>> {
        let (root, cluster) = (
            self.archive.root().await?.patient(),
            self.archive.cluster()?,
        );
        let mut latest = None;
        for group in catalog::groups(&root, &cluster).await? {
            let folder = catalog::group_folder(&root, &cluster, group);
            for recovery in catalog::timelines(&folder).await? {
                let timeline = catalog::timeline_folder(&folder, recovery);
                let snapshots = Catalog::read(&timeline).await?.snapshots().into_iter();
                let named = snapshots.filter(|snapshot| snapshot.name.as_deref() == Some(name));
                latest = latest.max(named.map(|snapshot| snapshot.at_ms).max());
            }
        }
        Ok(latest)
    }

    pub async fn release(&self, name: &str) -> Result<Option<KeptSnapshot>> {
        self.archiver.archive_log(true).await?;
        let folder = self.archive.kept().await?;
        let Some(mut entry) = self.ledger.index().await?.find(name).cloned() else {
            return Ok(None);
        };
        let until_ms = entry.pin(name).map_or(u64::MAX, |pin| pin.until_ms);
        let is_policy = entry.policy().is_some() && entry.name() == name && !entry.is_released();
        let pin = Pin {
            name: name.to_owned(),
            until_ms: self
                .archive
                .now_ms()
                .min(if is_policy { u64::MAX } else { until_ms }),
            released: true,
        };
        folder.put_pin(entry.id, &pin).await?;
        entry.set_pin(pin);
        self.ledger.add(&entry).await?;
        info!(name, "released a kept snapshot");
        Ok(Some(entry.summary()))
    }
}

/// The pin that a request asks for, on the state at `time_ms`.
fn new_pin(call: &PinSnapshot, index: &Index, time_ms: u64, now_ms: u64) -> Result<Pin> {
    let (name, named) = (&call.name, index.find(&call.name));
    let old = named.and_then(|entry| entry.pin(name));
    if let Some(other_ms) = named.map(Entry::time_ms).filter(|ms| *ms != time_ms) {
        bail!(
            "the kept snapshot '{name}' exists already, with the state at {}; use another name",
            format_time(other_ms)
        );
    }
    // Releasing such a pin would also take the snapshot out of the policy.
    ensure!(
        !dates::is_date(name) || old.is_some(),
        "dates are the names of scheduled snapshots; use another name, with the time \
         {name}T00:00:00Z"
    );
    ensure!(
        time_ms <= now_ms,
        "{} is in the future; the time is now {}",
        format_time(time_ms),
        format_time(now_ms)
    );
    let pins = index.entries.iter().map(|entry| entry.pins.len());
    ensure!(
        old.is_some() || pins.sum::<usize>() < MAX_PINS,
        "the archive has {MAX_PINS} pins already; release some, or use a policy"
    );
    let until_ms = (time_ms + call.keep_ms).max(old.map_or(0, |pin| pin.until_ms));
    ensure!(
        until_ms > now_ms || old.is_some_and(|pin| !pin.released),
        "the pin would have ended at {}, because its period counts from the time of the \
         snapshot; choose a longer one",
        format_time(until_ms)
    );
    Ok(Pin {
        name: name.clone(),
        until_ms,
        released: false,
    })
}

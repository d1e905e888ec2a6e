//! The schedules in effect. An administrator can replace or suspend those of the settings. The
//! change is stored beside the group's timelines, where every later leader finds it.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use flower_api::{
    backup::{DRILL_SCHEDULE, Schedules},
    schedule::Schedule,
};
use flower_runtime::config::BackupSettings;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::archive::{
    Archive, archiver::Archiver, base::Base, catalog::Document, format, health::Health, term::Term,
};

const DOCUMENT: &str = "schedules.json";
const RETRY: Duration = Duration::from_secs(2);

/// The settings' schedules with a change applied.
#[derive(Clone)]
pub(crate) struct Timetable {
    /// Retention reads it during a suspension too.
    pub snapshots: Schedule,
    drills: Option<Schedule>,
    change: Schedules,
    /// Whether the store is known to hold `change`.
    stored: bool,
}

impl Timetable {
    /// The error says what is wrong with `change`.
    pub fn new(settings: &BackupSettings, change: Schedules) -> Result<Self, String> {
        let (snapshots, drills) = match (&change.schedule, &change.drill_schedule) {
            (None, None) => (settings.schedule.clone(), settings.drill_schedule.clone()),
            (None, Some(_)) => return Err("drillSchedule requires schedule".to_owned()),
            (Some(snapshots), drills) => {
                let drills = parse(drills.as_deref().unwrap_or(DRILL_SCHEDULE))?;
                (parse(snapshots)?, Some(drills))
            }
        };
        Ok(Self {
            snapshots,
            drills,
            change,
            stored: false,
        })
    }

    pub fn is_snapshot_due(&self, last_ms: Option<u64>, now_ms: u64) -> bool {
        !self.change.suspended && self.snapshots.is_due(last_ms, now_ms)
    }

    pub fn is_drill_due(&self, last_ms: Option<u64>, now_ms: u64) -> bool {
        let drills = self.drills.as_ref().filter(|_| !self.change.suspended);
        drills.is_some_and(|drills| drills.is_due(last_ms, now_ms))
    }
}

fn parse(text: &str) -> Result<Schedule, String> {
    const MAX_BYTES: usize = 512;
    if text.len() > MAX_BYTES {
        return Err(format!("a schedule may have at most {MAX_BYTES} bytes"));
    }
    text.parse()
}

pub(crate) struct Scheduler {
    archive: Arc<Archive>,
    term: Arc<Term>,
    archiver: Arc<Archiver>,
    /// `None` until it has been read from the store or set by a request.
    timetable: Mutex<Option<Timetable>>,
    changed: Notify,
    pub health: Health,
}

impl Scheduler {
    pub fn new(base: &Base) -> Self {
        Self {
            archive: base.archive.clone(),
            term: base.term.clone(),
            archiver: base.archiver.clone(),
            timetable: Mutex::default(),
            changed: Notify::new(),
            health: Health::new("saving the schedules"),
        }
    }

    /// The change, once it would survive a failover.
    pub fn stored_change(&self) -> Option<Schedules> {
        let known = self.timetable.lock();
        let timetable = known.as_ref()?;
        timetable.stored.then(|| timetable.change.clone())
    }

    /// The first call of a term reads the store. A corrupt document counts as no change.
    pub async fn timetable(&self) -> Result<Timetable> {
        if let Some(known) = self.timetable.lock().clone() {
            return Ok(known);
        }
        let document = Document::read(&self.archive.group().await?, DOCUMENT).await?;
        let settings = &self.archive.settings;
        let mut read = Timetable::new(settings, document.found().unwrap_or_default())
            .or_else(|_| Timetable::new(settings, Schedules::default()))
            .map_err(anyhow::Error::msg)?;
        read.stored = true;
        // A request that has arrived meanwhile is newer.
        Ok(self.timetable.lock().get_or_insert(read).clone())
    }

    /// Takes effect at once, and is stored in the background.
    pub fn set(&self, timetable: Timetable) {
        *self.timetable.lock() = Some(timetable);
        self.changed.notify_one();
    }

    pub async fn run(&self) {
        loop {
            self.changed.notified().await;
            loop {
                let result = self.store_timetable().await;
                self.health.record(&self.archive, &result);
                if result.is_ok() {
                    break;
                }
                self.archive.env.sleep(RETRY).await;
            }
        }
    }

    async fn store_timetable(&self) -> Result<()> {
        // Nothing is uploaded unless the archive is known to be this group's.
        self.archiver.archive_log(false).await?;
        self.term.current().await?;
        let change = self.timetable().await?.change;
        let (archive, encoded) = (&self.archive, format::encode(&change)?);
        let folder = archive.group().await?;
        archive.upload(&folder, DOCUMENT, encoded).await?;
        if let Some(latest) = &mut *self.timetable.lock() {
            latest.stored = latest.change == change;
        }
        Ok(())
    }
}

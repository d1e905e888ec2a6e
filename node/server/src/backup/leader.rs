//! The backup state of one term as leader. Losing leadership cancels all its work.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use flower_api::{
    backup::{BackupStatus, Drill, Job, MAX_WINDOWS, TakeBackup},
    wire::{Problem, code},
};
use flower_engine::key::meta;
use flower_store::StateView;
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::{
    Archive,
    archiver::Cursor,
    catalog::Catalog,
    clock::{Setback, TOLERANCE_MS},
    copy::Copier,
    format::{Manifest, Point},
    job::Tracker,
    kept::keeper::Keeper,
    keys::Keys,
    schedules::Timetable,
};
use crate::partition::write::prepare;

const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a stopping leader waits for a quorum to confirm that the window extends until now.
const LAST_QUORUM_TIMEOUT: Duration = Duration::from_millis(500);
/// How often the leader checks whether its clock has gone back.
const CLOCK_CHECK: Duration = Duration::from_millis(500);
/// Warnings in a status.
const MAX_WARNINGS: usize = 8;
/// On-demand requests that are remembered, whether waiting or finished.
const MAX_REQUESTS: usize = 64;

pub(super) struct Leader {
    pub archive: Arc<Archive>,
    term: u64,
    pub state: Mutex<State>,
    /// Held for a round of log archiving.
    pub cursor: tokio::sync::Mutex<Cursor>,
    /// Held while the snapshots are listed, added to or deleted.
    pub listing: tokio::sync::Mutex<()>,
    /// Wakes the maintenance loop.
    pub wake: Notify,
    pub timetable_changed: Notify,
    pub keeper: Keeper,
    pub copier: Copier,
    /// Cancelled when the node begins to stop.
    stopping: CancellationToken,
}

#[derive(Default)]
pub(super) struct State {
    /// The known contents of the store.
    pub catalog: Catalog,
    /// Whether the snapshots and segments have been listed in this term.
    pub audited: bool,
    /// Whether a drill has found the newest snapshot or its log damaged.
    pub snapshot_wanted: bool,
    pub drill: Option<Drill>,
    pub keys: Keys,
    /// When everything was last known to be recoverable, or else the start of the term.
    pub caught_up_ms: u64,
    /// How far the clock has gone back, if the archive does not know it yet.
    pub setback: Option<Setback>,
    /// `None` until it has been read from the store or set by a request.
    pub timetable: Option<Timetable>,
    pub schedules_error: Option<String>,
    pub requests: Vec<(TakeBackup, Tracker)>,
    pub log_error: Option<String>,
    pub maintenance_error: Option<String>,
    pub probe_error: Option<String>,
    pub promotion_error: Option<String>,
}

impl Leader {
    pub fn new(archive: &Arc<Archive>, term: u64) -> Self {
        Self {
            archive: archive.clone(),
            term,
            state: Mutex::new(State {
                caught_up_ms: archive.env.clock.wall_ms(),
                ..State::default()
            }),
            cursor: tokio::sync::Mutex::default(),
            listing: tokio::sync::Mutex::default(),
            wake: Notify::new(),
            timetable_changed: Notify::new(),
            keeper: Keeper::default(),
            copier: Copier::default(),
            stopping: CancellationToken::new(),
        }
    }

    /// Never returns.
    pub async fn run(&self) {
        while !self.archive.is_formed() {
            self.archive.env.tick(Duration::from_millis(200)).await;
        }
        tokio::join!(
            self.keep_archiving(),
            self.keep_maintaining(),
            self.keep_probing(),
            self.keep_surveying_keys(),
            self.keep_watching_promotions(),
            self.keep_storing_timetable(),
            self.keep_snapshots().boxed(),
            self.keep_copying().boxed(),
            self.keep_watching_clock()
        );
    }

    /// The archive's points alone would miss a clock that is wrong only between two of them, as
    /// during an outage of the store.
    async fn keep_watching_clock(&self) {
        let mut previous_ms = 0;
        loop {
            let stamp_ms = prepare::number(&*self.archive.consensus.view(), meta::STAMP);
            let (high_ms, now_ms) = (stamp_ms.unwrap_or(0).max(previous_ms), self.now_ms());
            if let Some(new) = Setback::of(now_ms, high_ms) {
                let known = &mut self.state.lock().setback;
                *known = Setback::span([*known, Some(new)]);
            }
            previous_ms = now_ms;
            self.archive.env.tick(CLOCK_CHECK).await;
        }
    }

    pub async fn flush(&self) {
        let env = &self.archive.env;
        if !self.archive.is_formed() {
            return;
        }
        let give_up_on_quorum = async {
            env.sleep(LAST_QUORUM_TIMEOUT).await;
            self.stopping.cancel();
            env.sleep(FLUSH_TIMEOUT - LAST_QUORUM_TIMEOUT).await;
        };
        tokio::select! {
            _ = self.archive_log(true) => {}
            () = give_up_on_quorum => {}
        }
    }

    pub fn status(&self) -> BackupStatus {
        let state = self.state.lock();
        let mut windows = state.catalog.windows();
        let gaps = (windows.len() as u64).checked_sub(1);
        windows.drain(..windows.len().saturating_sub(MAX_WINDOWS));
        let window = windows.last().copied();
        let view = self.archive.consensus.view();
        let revision = view.revision();
        let unarchived_ms = match window {
            Some(window) if window.latest_revision == revision => 0,
            _ => self.now_ms().saturating_sub(state.caught_up_ms).max(1),
        };
        let catalog = &state.catalog;
        let last = catalog.last_snapshot(self.now_ms());
        let mut warnings = [catalog.ambiguous_times(), catalog.data_damage()].concat();
        warnings.truncate(MAX_WARNINGS);
        let errors = [
            &state.log_error,
            &state.maintenance_error,
            &state.probe_error,
            &state.promotion_error,
            &state.schedules_error,
            &view.damage().map(no_snapshot),
        ];
        BackupStatus {
            window,
            windows,
            gaps,
            warnings,
            last_snapshot: last.or(catalog.manifests.last()).map(Manifest::summary),
            last_drill: state.drill.clone(),
            encryption: state.encryption(),
            schedules: state.timetable.as_ref().and_then(Timetable::stored_change),
            unarchived_ms: Some(unarchived_ms),
            kept: self.keeper.status(),
            copy: (self.archive.options.copy.as_ref())
                .map(|_| self.copier.status(&catalog.head, self.now_ms())),
            error: errors.into_iter().flatten().next().cloned(),
            ..BackupStatus::default()
        }
    }

    pub fn request(&self, call: TakeBackup) -> Result<Job, Problem> {
        let requests = &mut self.state.lock().requests;
        if let Some(at) = requests.iter().position(|(known, _)| *known == call) {
            if let Some(job) = requests[at].1.poll(self.archive.env.clock.mono()) {
                return Ok(job);
            }
            requests.remove(at);
        }
        if requests.len() >= MAX_REQUESTS {
            let Some(finished) = requests.iter().position(|(_, job)| !job.is_running()) else {
                let why = format!("{MAX_REQUESTS} backups are already waiting; retry later");
                return Err(Problem::new(429, code::OVERLOADED, "Overloaded", why).retryable());
            };
            requests.remove(finished);
        }
        requests.push((call, Tracker::default()));
        self.wake.notify_one();
        Ok(Job::default())
    }

    pub fn now_ms(&self) -> u64 {
        self.archive.env.clock.wall_ms()
    }

    /// The latest state, after a quorum has confirmed that this node still leads. An isolated
    /// leader therefore cannot claim that nothing has changed.
    pub async fn current(&self) -> Result<(Point, Arc<StateView>)> {
        let Archive { env, consensus, .. } = &*self.archive;
        let now_ms = self.now_ms();
        ensure!(
            consensus
                .still_leads(self.term, env.clock.mono() + QUORUM_TIMEOUT)
                .await,
            "backups are paused because the leader cannot reach a quorum"
        );
        self.applied(now_ms).await
    }

    /// The state to archive. A stopping leader waits for no quorum, as its followers may have
    /// stopped first. What it has applied is committed, but may not be the latest state.
    pub async fn archivable(&self) -> Result<Point> {
        if let Some(current) = self.stopping.run_until_cancelled(self.current()).await {
            return Ok(current?.0);
        }
        let head = self.archive.read_head().await?;
        let (term, at_ms) = head.end().map_or((0, 0), |end| (end.term, end.time_ms()));
        ensure!(term <= self.term, "another leader continues the archive");
        Ok(self.applied(at_ms).await?.0)
    }

    /// The applied state, which includes every write acknowledged before `now_ms`.
    pub async fn applied(&self, now_ms: u64) -> Result<(Point, Arc<StateView>)> {
        let view = self.archive.consensus.counted_view().await;
        let position = view.applied().context("the group has no data yet")?;
        let stamp_ms = prepare::number(&*view, meta::STAMP)?;
        let point = Point {
            index: position.index,
            term: position.term,
            at_ms: now_ms.max(stamp_ms),
            wall_ms: (stamp_ms > self.now_ms() + TOLERANCE_MS).then_some(now_ms),
            revision: view.revision(),
            checksum: match view.damage() {
                Some(_) => String::new(),
                None => format!("{:032x}", view.try_totals()?.checksum),
            },
        };
        Ok((point, view))
    }

    /// Records the outcome of recurring work, and logs only when it starts or stops failing.
    pub fn record(&self, work: &str, slot: &mut Option<String>, result: &Result<()>) {
        let error = result.as_ref().err().map(|error| format!("{error:#}"));
        match (&slot, &error) {
            (None, Some(error)) => warn!(error, "{work} failed; will retry"),
            (Some(_), None) => info!("{work} resumed"),
            _ => {}
        }
        if error.is_some() {
            self.archive.disconnect();
        }
        *slot = error;
    }
}

/// The error of a leader whose state file has this damage.
pub(super) fn no_snapshot(why: &str) -> String {
    format!("cannot take a snapshot, because the leader's state file is damaged: {why}")
}

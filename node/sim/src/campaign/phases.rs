//! The phases of a run that concern end users, clocks and backups.

use std::{cell::Cell, time::Duration};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    Revision,
    backup::BackupStatus,
    clock::{self, ClockRequest, ClockStatus},
    transport::{AdminRequest, AdminTransport, TimeoutClass},
};
use flower_store::sabotage::reach;
use tokio::time::sleep;

use super::{Driver, HEALS};
use crate::{
    check::{
        callers, indexes,
        restores::{ArchiveCopy, Source, Write, is_damage},
        rows::Rows,
        timestamps,
    },
    clocks::{Jump, true_ms},
    cluster::{Cluster, endpoint},
    entropy,
    features::Event,
    restore,
    whole::is_whole,
};

const POLL: Duration = Duration::from_millis(250);
const CORRECTION: Jump = Jump {
    target: None,
    offset_ms: 0,
};

impl Driver {
    /// Starts the end users, and with backups, a monitor of the leader's backup status.
    pub(super) fn spawn_users(&mut self) {
        let (audit, rng) = (self.sim.audit.clone(), self.sim.seeds.child("users").rng());
        let users = self
            .users
            .clone()
            .run(self.clients.hosts.clone(), audit.clone(), rng);
        let (registry, statuses) = (self.sim.registry.clone(), self.statuses.clone());
        let backs_up = self.features.backup.is_some();
        let monitor = async move {
            let cluster = Cluster::new(crate::users::HOST, &audit);
            loop {
                for (host, live) in registry.running() {
                    if live.consensus.is_some_and(|node| node.elected().is_some())
                        && let Ok(report) = requests::GetReport
                            .send(cluster.admin(), &endpoint(&host), &())
                            .await
                    {
                        statuses.borrow_mut().extend(report.backup);
                    }
                }
                sleep(POLL).await;
            }
        };
        self.sim.spawn(crate::users::HOST, async move {
            tokio::join!(users, async {
                if backs_up {
                    monitor.await;
                }
            });
        });
    }

    pub(super) fn begin_event(&mut self, event: Event) {
        self.sim.audit.log(format!("event: {event:?}"));
        match event {
            Event::Store(service) => self.bucket.set_service(service),
            Event::Clock(jump) => self.faults.jump(&self.sim, jump),
            Event::CopyArchive => self.copy_archive(None),
        }
    }

    /// The highest revision that a leader has reported as restorable.
    fn promised(&self) -> Option<Revision> {
        let statuses = self.statuses.borrow();
        statuses
            .iter()
            .filter_map(|status| Some(status.window?.latest_revision))
            .max()
    }

    fn copy_archive(&mut self, unambiguous_ms: Option<u64>) {
        self.copies.push(ArchiveCopy {
            objects: self.bucket.copy(),
            at_ms: true_ms(),
            promised: self
                .promised()
                .filter(|_| !self.bucket.went_back("head.json")),
            unambiguous_ms,
            has_clock_record: !self.bucket.went_back("clock.json"),
        });
    }

    /// Waits until the cluster matches its spec. Clocks are corrected only if the operator's hold
    /// names one.
    pub(super) fn await_spec(&mut self) -> Result<(), String> {
        let what = "the cluster matches its spec again";
        let is_done = |driver: &Self| is_whole(&driver.sim, &driver.kube);
        let is_held = |driver: &Self| driver.kube.objects().awaits_clock();
        self.until(what, HEALS, |driver| is_done(driver) || is_held(driver))?;
        if !is_done(self) {
            self.begin_event(Event::Clock(CORRECTION));
        }
        self.until(what, HEALS, is_done)
    }

    /// Follows the runbook after a clock jump: corrects the clocks and resets the timestamps.
    pub(super) fn correct_clocks(&mut self) -> Result<(), String> {
        if self.faults.clocks.offsets.is_empty() {
            return Ok(());
        }
        self.begin_event(Event::Clock(CORRECTION));
        let (hosts, began_ms) = (self.clients.hosts.clone(), true_ms());
        let moved_back_ms = self.script("reset", |cluster| async move {
            loop {
                let at = endpoint(&cluster.leader(&hosts).await.0);
                let reset = async {
                    let call = ClockRequest { reset: true };
                    let request =
                        AdminRequest::with(&at, clock::PATH, TimeoutClass::Change, &call)?;
                    cluster
                        .admin()
                        .exchange(&at, request)
                        .await?
                        .decoded::<ClockStatus>(&at)
                };
                match reset.await {
                    Ok(status) => return status.moved_back_ms,
                    Err(_) => sleep(POLL).await,
                }
            }
        })?;
        if moved_back_ms > 0 {
            reach("timestamps reset");
        }
        self.faults.clocks.reset = Some(began_ms..=true_ms());
        Ok(())
    }

    /// Checks that backups resume and get past the clock jumps, and copies the archive.
    pub(super) fn await_archive(&mut self) -> Result<(), String> {
        let Some(plan) = self.features.backup else {
            return Ok(());
        };
        let healthy = |driver: &Self, after_ms: u64| {
            let statuses = driver.statuses.borrow();
            statuses.last().is_some_and(|status| {
                let recent = after_ms..=true_ms() + 1_000;
                status.error.is_none()
                    && status
                        .window
                        .is_some_and(|w| recent.contains(&w.latest_ms) && w.earliest_ms <= after_ms)
            })
        };
        // The leader takes up to half a second to notice that its clock was corrected.
        let healed_ms = true_ms() + 600;
        self.until("backups resume", HEALS, |driver| {
            let statuses = driver.statuses.borrow();
            let window = statuses.last().and_then(|status| status.window);
            // The window is empty while all remaining snapshots have the times of a fast clock.
            let window = window.filter(|w| w.earliest_ms < w.latest_ms);
            window.is_some_and(|w| (healed_ms..=true_ms()).contains(&w.latest_ms))
        })?;
        let target_ms = Cell::new(true_ms() + 200);
        self.until("the archive covers a new time", HEALS, |driver| {
            let is_covered = healthy(driver, target_ms.get());
            // The time can expire unobserved while the only member restarts.
            if !is_covered && true_ms() > target_ms.get() + plan.retention_ms {
                target_ms.set(true_ms() + 200);
            }
            is_covered
        })?;
        self.copy_archive(Some(target_ms.get()));
        Ok(())
    }

    /// Checks the users' calls against the final rows, and then restores the copies of the archive.
    pub(super) fn check_features(&self, rows: &Rows) -> Result<(), String> {
        let (calls, actions, clocks) = (self.users.calls(), rows.actions()?, &self.faults.clocks);
        callers::check(&calls, &actions, clocks)?;
        indexes::check_rows(rows)?;
        indexes::check_reads(&calls, &actions)?;
        let writes = Write::all(&calls, &actions);
        timestamps::check(&actions, &writes, clocks)?;
        if self.copies.is_empty() {
            return Ok(());
        }
        let source = Source {
            rows,
            writes: &writes,
            revisions: &self.revisions,
            clocks,
            began_ms: self.began_ms,
            audit: &self.sim.audit,
        };
        let checked = restore::check(
            &self.copies,
            &source,
            self.sim.seeds.child("restores").rng(),
        );
        entropy::set_clock(self.sim.elapsed());
        checked.map_err(|why| format!("restores: {why}"))?;
        self.statuses.borrow().iter().try_for_each(check_status)
    }
}

/// The store loses no object, so a leader must report no damage.
fn check_status(status: &BackupStatus) -> Result<(), String> {
    let drill = status.last_drill.iter().flat_map(|drill| &drill.error);
    let mut messages = status.warnings.iter().chain(&status.error).chain(drill);
    let damage = messages.find(|message| is_damage(message));
    damage.map_or(Ok(()), |why| {
        Err(format!("backups: the leader reported: {why}"))
    })
}

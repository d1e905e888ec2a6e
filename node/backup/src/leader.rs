//! Runs the components of one term as leader. Losing leadership cancels all their work.

mod drill;
pub(crate) mod fencing;
pub(crate) mod maintenance;
pub(crate) mod probe;
pub(crate) mod retention;
pub(crate) mod schedules;
pub(crate) mod startup;

use std::{sync::Arc, time::Duration};

use flower_api::backup::{BackupStatus, MAX_WINDOWS};
use futures::FutureExt;

use super::{copy::Copier, kept::keeper::Keeper};
use crate::archive::{Archive, base::Base, format::Manifest, moved::MovedMark};
use fencing::PromotionWatch;
use maintenance::{Maintenance, no_snapshot};
use probe::Probe;
use schedules::Scheduler;

/// Warnings in a status.
const MAX_WARNINGS: usize = 8;

pub(crate) struct Leader {
    pub base: Base,
    pub scheduler: Arc<Scheduler>,
    pub maintenance: Maintenance,
    pub promotions: PromotionWatch,
    pub moved: MovedMark,
    pub keeper: Arc<Keeper>,
    probe: Probe,
    copier: Option<Copier>,
}

impl Leader {
    pub fn new(archive: &Arc<Archive>, term: u64) -> Self {
        let base = Base::new(archive, term);
        let scheduler = Arc::new(Scheduler::new(&base));
        let keeper = Arc::new(Keeper::new(&base));
        let second_store = archive.options.copy.clone();
        Self {
            maintenance: Maintenance::new(&base, &scheduler),
            promotions: PromotionWatch::new(&base),
            moved: MovedMark::new(&base),
            probe: Probe::new(&base),
            copier: second_store.map(|store| Copier::new(&base, &keeper, store)),
            scheduler,
            keeper,
            base,
        }
    }

    /// Never returns.
    pub async fn run(&self) {
        let base = &self.base;
        while !base.archive.is_formed() {
            base.archive.env.tick(Duration::from_millis(200)).await;
        }
        let copy = async {
            if let Some(copier) = &self.copier {
                copier.run().await;
            }
        };
        tokio::join!(
            base.archiver.run(),
            self.maintenance.run(),
            self.probe.run(),
            base.keys.keep_surveying(),
            self.promotions.run(),
            self.scheduler.run(),
            self.keeper.run().boxed(),
            copy.boxed(),
            self.moved.run().boxed(),
            base.archiver.keep_watching_clock()
        );
    }

    pub async fn flush(&self) {
        self.base.archiver.flush().await;
        if let Some(copier) = &self.copier {
            copier.flush().await;
        }
    }

    pub fn status(&self) -> BackupStatus {
        let base = &self.base;
        let now_ms = base.archive.now_ms();
        let catalog = base.inventory.catalog();
        let mut windows = catalog.windows();
        let gaps = (windows.len() as u64).checked_sub(1);
        windows.drain(..windows.len().saturating_sub(MAX_WINDOWS));
        let window = windows.last().copied();
        let view = base.archive.consensus.view();
        let unarchived_ms = match window {
            Some(window) if window.latest_revision == view.revision() => 0,
            _ => now_ms.saturating_sub(base.archiver.caught_up_ms()).max(1),
        };
        let last = catalog.last_snapshot(now_ms);
        let mut warnings = [catalog.ambiguous_times(), catalog.data_damage()].concat();
        warnings.truncate(MAX_WARNINGS);
        let errors = [
            base.archiver.health.error(),
            self.maintenance.health.error(),
            self.probe.health.error(),
            self.promotions.health.error(),
            self.scheduler.health.error(),
            view.damage().map(no_snapshot),
        ];
        BackupStatus {
            window,
            windows,
            gaps,
            warnings,
            last_snapshot: last.or(catalog.manifests.last()).map(Manifest::summary),
            last_drill: base.inventory.drill(),
            encryption: base.keys.status(),
            schedules: self.scheduler.stored_change(),
            unarchived_ms: Some(unarchived_ms),
            kept: self.keeper.status(),
            moved: self.moved.get(),
            copy: self.copier.as_ref().map(Copier::status),
            error: errors.into_iter().flatten().next(),
            ..BackupStatus::default()
        }
    }
}

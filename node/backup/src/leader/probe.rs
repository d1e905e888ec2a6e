//! Checks that the store still holds what the leader has archived.

use std::sync::Arc;

use anyhow::Result;

use crate::archive::{
    Archive,
    archiver::Archiver,
    base::Base,
    catalog::{Document, read_clock},
    format::{HEAD, MANIFESTS, ORIGIN, PARTS},
    health::Health,
    inventory::Inventory,
    origin::Ownership,
};

pub(crate) struct Probe {
    archive: Arc<Archive>,
    ownership: Arc<Ownership>,
    inventory: Arc<Inventory>,
    archiver: Arc<Archiver>,
    pub health: Health,
}

impl Probe {
    pub fn new(base: &Base) -> Self {
        Self {
            archive: base.archive.clone(),
            ownership: base.ownership.clone(),
            inventory: base.inventory.clone(),
            archiver: base.archiver.clone(),
            health: Health::new("checking the backup archive"),
        }
    }

    pub async fn run(&self) {
        let archive = &self.archive;
        loop {
            archive.env.tick(archive.settings.probe_interval()).await;
            if self.inventory.is_audited() {
                self.health.record(archive, &self.probe().await);
            }
        }
    }

    /// Looks for the few objects that the latest state depends on most. Listings cost as much as
    /// uploads, so they follow only if one is absent.
    async fn probe(&self) -> Result<()> {
        let (group, timeline) = (self.archive.group().await?, self.archive.timeline().await?);
        let origin = Document::read(&group, ORIGIN).await?.found();
        let head_ms = timeline.modified_ms(HEAD).await?;
        let mut intact = origin == self.ownership.origin()? && head_ms.is_some();
        // The head is rewritten regularly, but the clock record only when it changes.
        let clock = self.inventory.catalog().clock.clone();
        if !intact || (clock.has_periods() && read_clock(&timeline).await? != clock) {
            self.archiver.distrust_head().await;
        }
        self.inventory.set_head_time(head_ms);
        let catalog = self.inventory.catalog();
        if let Some(id) = catalog.manifests.last().map(|last| last.point.id()) {
            for (folder, name) in [(MANIFESTS, id.manifest()), (PARTS, id.part(0))] {
                intact &= timeline.child(folder).modified_ms(&name).await?.is_some();
            }
        }
        if !intact {
            self.inventory.audit(&timeline).await?;
            self.inventory.changed.notify_one();
        }
        Ok(())
    }
}

//! Checks that the store still holds what the leader has archived.

use anyhow::Result;
use flower_api::backup::Drill;

use super::{
    catalog::{Catalog, Document, read_clock},
    format::{HEAD, MANIFESTS, ORIGIN, PARTS},
    leader::Leader,
    store::Folder,
};

impl Leader {
    pub(super) async fn keep_probing(&self) {
        let archive = &self.archive;
        loop {
            archive.env.tick(archive.settings.probe_interval()).await;
            if self.state.lock().audited {
                let result = self.probe().await;
                let slot = &mut self.state.lock().probe_error;
                self.record("checking the backup archive", slot, &result);
            }
        }
    }

    /// Looks for the few objects that the latest state depends on most. Listings cost as much as
    /// uploads, so they follow only if one is absent.
    async fn probe(&self) -> Result<()> {
        let (group, timeline) = (self.archive.group().await?, self.archive.timeline().await?);
        let origin = Document::read(&group, ORIGIN).await?.found();
        let head_ms = timeline.modified_ms(HEAD).await?;
        let mut intact = origin == self.origin()? && head_ms.is_some();
        // The head is rewritten regularly, but the clock record only when it changes.
        let clock = self.state.lock().catalog.clock.clone();
        if !intact || (clock.has_periods() && read_clock(&timeline).await? != clock) {
            self.cursor.lock().await.verified = false;
        }
        let newest = {
            let catalog = &mut self.state.lock().catalog;
            catalog.head_ms = head_ms;
            catalog.manifests.last().map(|last| last.point.id())
        };
        if let Some(id) = newest {
            for (folder, name) in [(MANIFESTS, id.manifest()), (PARTS, id.part(0))] {
                intact &= timeline.child(folder).modified_ms(&name).await?.is_some();
            }
        }
        if !intact {
            self.audit(&timeline).await?;
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Lists the timeline and narrows the windows to what is there. Returns what has disappeared
    /// since the last audit, which is also recorded as a failed drill.
    pub(super) async fn audit(&self, timeline: &Folder) -> Result<Option<String>> {
        let _listing = self.listing.lock().await;
        let mut stored = Catalog::read(timeline).await?;
        stored.head = self.state.lock().catalog.head.clone();
        stored.check_objects(timeline).await?;
        let mut state = self.state.lock();
        let known = &state.catalog;
        let damage = known.data_damage();
        let mut lost = stored.data_damage();
        lost.retain(|why| !damage.contains(why));
        let ids = known.manifests.iter().map(|manifest| manifest.point.id());
        let gone = ids.filter(|id| !stored.manifest_ms.contains_key(id));
        lost.extend(gone.filter(|id| !stored.broken.contains_key(id)).map(|id| {
            let path = timeline.child(MANIFESTS).path(&id.manifest());
            format!("the snapshot {path} is missing")
        }));
        for why in &lost {
            error!(why, "the backup archive is damaged");
        }
        let loss = summary(&lost).filter(|_| state.audited);
        if loss.is_some() {
            state.drill = Some(Drill {
                at_ms: self.now_ms(),
                revision: self.archive.consensus.view().revision(),
                error: loss.clone(),
            });
        }
        state.audited = true;
        let catalog = &mut state.catalog;
        (catalog.manifests, catalog.manifest_ms) = (stored.manifests, stored.manifest_ms);
        (catalog.broken, catalog.holes) = (stored.broken, stored.holes);
        catalog.head_ms = stored.head_ms;
        Ok(loss)
    }
}

/// One message for any number of damaged objects.
pub(super) fn summary(damage: &[String]) -> Option<String> {
    let (first, rest) = damage.split_first()?;
    let more = match rest.len() {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    Some(format!(
        "the archive has lost data: {first}{more}; `flower backup list` shows what can still be \
         restored"
    ))
}

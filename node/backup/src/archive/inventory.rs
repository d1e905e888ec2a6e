//! The leader's inventory of its timeline, and the audit that compares it with the store.

use std::{collections::BTreeSet, sync::Arc};

use anyhow::Result;
use flower_api::backup::Drill;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{
    catalog::Catalog,
    clock::ClockRecord,
    format::{Head, MANIFESTS, Manifest, Pair},
    store::Folder,
};
use crate::archive::Archive;

pub(crate) struct Inventory {
    archive: Arc<Archive>,
    state: Mutex<State>,
    /// Held while the snapshots are listed, added to or deleted.
    pub listing: tokio::sync::Mutex<()>,
    /// Notified when a snapshot may have become necessary.
    pub changed: Notify,
}

#[derive(Default)]
struct State {
    catalog: Arc<Catalog>,
    is_audited: bool,
    is_snapshot_wanted: bool,
    drill: Option<Drill>,
    corrupt: Option<BTreeSet<String>>,
}

impl State {
    fn catalog(&mut self) -> &mut Catalog {
        Arc::make_mut(&mut self.catalog)
    }
}

impl Inventory {
    pub fn new(archive: &Arc<Archive>) -> Self {
        Self {
            archive: archive.clone(),
            state: Mutex::default(),
            listing: tokio::sync::Mutex::default(),
            changed: Notify::new(),
        }
    }

    pub fn catalog(&self) -> Arc<Catalog> {
        self.state.lock().catalog.clone()
    }

    /// Whether the snapshots and segments have been listed in this term.
    pub fn is_audited(&self) -> bool {
        self.state.lock().is_audited
    }

    pub fn drill(&self) -> Option<Drill> {
        self.state.lock().drill.clone()
    }

    pub fn set_drill(&self, drill: Drill) {
        self.state.lock().drill = Some(drill);
    }

    /// The names of the parts and segments that are known to be corrupt.
    pub fn corrupt(&self) -> BTreeSet<String> {
        self.state.lock().corrupt.clone().unwrap_or_default()
    }

    pub fn set_corrupt(&self, names: BTreeSet<String>) {
        self.state.lock().corrupt = Some(names);
    }

    /// The head's drill counts until this term has one of its own.
    pub fn set_head(&self, head: Head) {
        let mut state = self.state.lock();
        state.drill = state.drill.take().or_else(|| head.drill.clone());
        state.corrupt.get_or_insert_with(|| head.corrupt.clone());
        state.catalog().head = head;
    }

    pub fn set_head_time(&self, head_ms: Option<u64>) {
        self.state.lock().catalog().head_ms = head_ms;
    }

    pub fn set_clock(&self, clock: ClockRecord) {
        self.state.lock().catalog().clock = clock;
    }

    /// Says that the newest snapshot or its log is damaged.
    pub fn want_snapshot(&self) {
        self.state.lock().is_snapshot_wanted = true;
    }

    pub fn needs_snapshot(&self) -> bool {
        let state = self.state.lock();
        state.is_snapshot_wanted || state.catalog.needs_snapshot()
    }

    pub fn add_snapshot(&self, manifest: Manifest) {
        let mut state = self.state.lock();
        state.is_snapshot_wanted = false;
        state.catalog().manifests.push(manifest);
    }

    pub fn forget_before(&self, oldest: Pair) {
        self.state.lock().catalog().forget_before(oldest);
    }

    /// Lists the timeline and narrows the windows to what is there. Returns what has disappeared
    /// since the last audit, which is also recorded as a failed drill.
    pub async fn audit(&self, timeline: &Folder) -> Result<Option<String>> {
        let _listing = self.listing.lock().await;
        let mut stored = Catalog::read(timeline).await?;
        stored.head = self.catalog().head.clone();
        stored.head.corrupt = self.corrupt();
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
        let loss = summary(&lost).filter(|_| state.is_audited);
        if loss.is_some() {
            state.drill = Some(Drill {
                at_ms: self.archive.now_ms(),
                revision: self.archive.consensus.view().revision(),
                error: loss.clone(),
            });
        }
        state.is_audited = true;
        let catalog = state.catalog();
        (catalog.manifests, catalog.manifest_ms) = (stored.manifests, stored.manifest_ms);
        (catalog.broken, catalog.holes) = (stored.broken, stored.holes);
        catalog.head_ms = stored.head_ms;
        Ok(loss)
    }
}

/// One message for any number of damaged objects.
pub(crate) fn summary(damage: &[String]) -> Option<String> {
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

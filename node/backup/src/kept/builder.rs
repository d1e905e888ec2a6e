//! Makes a kept snapshot. One group after another is restored to a temporary file, as in a drill,
//! and uploaded from there.

use std::sync::Arc;

use anyhow::{Context, Result};
use flower_api::{
    GroupId,
    backup::{
        Target,
        kept::{KeepPolicy, Pin},
    },
};
use flower_engine::partition::{
    Partition,
    catalog::{self, List, State, Tenancy},
};
use flower_runtime::env::ThreadId;
use flower_store::{Readable, SnapshotReader, StateView};
use tokio::sync::OwnedMutexGuard;

use super::{files::Lister, lists, placement::Placement};
use crate::{
    archive::{
        Archive,
        archiver::Archiver,
        base::Base,
        dates,
        format::{self, Manifest, PARTS, Pair, Point},
        job::Tracker,
        kept_index::{Entry, FILES, GroupRecord, KeptFolder, PARTIAL, Record, file_list_name},
        keys::Keys,
        parts,
        store::Folder,
        term::Term,
    },
    restore::download,
    restore::plan::Plan,
};

/// Partitions that are read at a time.
const PAGE: usize = 1_000;

/// Why a snapshot is kept.
pub(super) enum Purpose {
    Scheduled(KeepPolicy),
    Pinned(Pin),
}

/// A restored group. The fields are dropped in this order, so the file goes before its guard.
struct Scratch {
    view: Arc<StateView>,
    _file: Readable,
    _incoming: OwnedMutexGuard<()>,
}

pub(super) struct Builder {
    archive: Arc<Archive>,
    term: Arc<Term>,
    keys: Arc<Keys>,
    archiver: Arc<Archiver>,
}

impl Builder {
    pub fn new(base: &Base) -> Self {
        Self {
            archive: base.archive.clone(),
            term: base.term.clone(),
            keys: base.keys.clone(),
            archiver: base.archiver.clone(),
        }
    }

    pub async fn build(&self, time_ms: u64, purpose: Purpose, job: &Tracker) -> Result<Entry> {
        // Nothing is uploaded unless the archive is known to be this group's.
        self.archiver.confirm().await?;
        let folder = self.archive.kept().await?.retrying();
        let id = Pair(time_ms, self.archive.now_ms());
        folder.mark(id, PARTIAL).await?;
        let (groups, warnings) = match self.upload_groups(&folder, id, job).await {
            Ok(uploaded) => uploaded,
            Err(error) => {
                // If this fails too, the marker has the objects deleted later.
                let _ = folder.delete(id).await;
                return Err(error);
            }
        };
        let (name, policy, pin) = match purpose {
            Purpose::Scheduled(current) => (dates::date(time_ms), Some(current), None),
            Purpose::Pinned(pin) => (pin.name.clone(), None, Some(pin)),
        };
        let record = Record {
            name,
            policy,
            groups,
            warnings,
        };
        self.term.current().await?;
        if let Some(pin) = &pin {
            folder.put_pin(id, pin).await?;
        }
        folder.put_record(id, &record).await?;
        // The record takes precedence over a marker that stays.
        let _ = folder.delete_document(id, PARTIAL).await;
        info!(name = record.name, "kept a snapshot");
        let entry = Entry {
            record: Some(record),
            pins: Vec::from_iter(pin),
            ..Entry::new(id)
        };
        // The keeper's audit tries again, and reports a failure.
        let _ = lists::duplicate(&folder, &entry).await;
        Ok(entry)
    }

    async fn upload_groups(
        &self,
        folder: &KeptFolder,
        id: Pair,
        job: &Tracker,
    ) -> Result<(Vec<GroupRecord>, Vec<String>)> {
        let env = &self.archive.env;
        let (mut groups, mut count, mut placement) = (Vec::new(), 1, Placement::default());
        while groups.len() < count {
            let number = groups.len();
            let restored = self.restore_group(GroupId(number as u32), id.0, job).await;
            let scratch = restored.with_context(|| format!("cannot restore group {number}"))?;
            let view = scratch.view.clone();
            let survey = move || {
                let registered = catalog::config(&*view)?.map_or(0, |config| config.groups.len());
                let held = add_partitions(&view, &mut placement)?;
                anyhow::Ok((registered, held, placement))
            };
            let (registered, held, surveyed) = env.run_on(ThreadId::Backup, survey).await??;
            placement = surveyed;
            if number == 0 {
                count = registered;
            }
            let own = folder.group(id, number);
            let uploaded = self
                .upload_group(&scratch.view, held, &own, id.0, job)
                .await;
            env.run_on(ThreadId::Backup, move || drop(scratch)).await?;
            groups.push(uploaded?);
        }
        Ok((groups, placement.check()?))
    }

    async fn restore_group(&self, group: GroupId, time_ms: u64, job: &Tracker) -> Result<Scratch> {
        let archive = &self.archive;
        let (env, root) = (&archive.env, archive.root().await?.patient());
        let (cluster, target) = (archive.cluster()?, Target::TimeMs(time_ms));
        let mut plan = Plan::in_window(&root, cluster, group, target, &*env.clock).await?;
        job.update(|job| job.done_bytes = 0);
        let (downloaded, _) = download(env, &archive.consensus, &mut plan, job).await?;
        let open = move || {
            let file = downloaded.0.open()?;
            anyhow::Ok(Scratch {
                view: file.state_view()?,
                _file: file,
                _incoming: downloaded.1,
            })
        };
        env.run_on(ThreadId::Backup, open).await?
    }

    async fn upload_group(
        &self,
        view: &Arc<StateView>,
        partitions: Vec<Partition>,
        folder: &Folder,
        time_ms: u64,
        job: &Tracker,
    ) -> Result<GroupRecord> {
        let position = view.applied().context("the snapshot is empty")?;
        let point = Point {
            index: position.index,
            term: position.term,
            at_ms: time_ms,
            wall_ms: None,
            revision: view.revision(),
            checksum: format!("{:032x}", view.checksum()),
        };
        let snapshot = Manifest {
            name: None,
            point,
            parts: 0,
            bytes: 0,
            stored_bytes: view.totals().stored_bytes(),
            verified: true,
            keys: Vec::new(),
        };
        let mut record = GroupRecord {
            snapshot,
            files: 0,
            file_lists: 0,
        };
        let (reader, parts) = (SnapshotReader::new(view.clone()), folder.child(PARTS));
        parts::upload(
            &self.archive,
            &self.keys,
            reader,
            &parts,
            &mut record.snapshot,
            job,
        )
        .await?;
        let (lists, mut lister) = (folder.child(FILES), Lister::new(partitions));
        loop {
            let view = view.clone();
            let read = move || lister.next_list(&*view).map(|list| (list, lister));
            let (Some(list), rest) = self.archive.env.run_on(ThreadId::Backup, read).await?? else {
                return Ok(record);
            };
            let name = file_list_name(record.file_lists);
            let encoded = format::encode(&list)?;
            self.archive.upload(&lists, &name, encoded).await?;
            record.files += list.objects.len() as u64;
            record.file_lists += 1;
            lister = rest;
        }
    }
}

/// Adds a group's partitions, and returns those of which it has all rows.
fn add_partitions(view: &StateView, placement: &mut Placement) -> Result<Vec<Partition>> {
    let (mut held, mut next) = (vec![Partition::ROOT], Some(String::new()));
    while let Some(after) = next {
        let page: Vec<(Partition, Tenancy)> = List::Tenancies.page(view, &after, PAGE)?;
        next = page.last().map(|(partition, _)| partition.to_string());
        for (partition, tenancy) in page {
            if !tenancy.state.is_tombstone() && !matches!(tenancy.state, State::Incoming(_)) {
                held.push(partition.clone());
            }
            placement.add(partition, &tenancy);
        }
    }
    Ok(held)
}

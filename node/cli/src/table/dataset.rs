//! `flower export --tables`: writes tables of many partitions as JSON Lines, for SQL tools.

mod decode;
mod folder;
mod manifest;
mod retry;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    io::{BufWriter, Write},
    path::Path,
    time::Duration,
};

use flower_api::{
    GroupId,
    admin::Endpoint,
    partitions::PartitionState,
    wire::{ReadClass, code},
};
use flower_engine::partition::Partition;
use flower_group::group::TableSnapshot;
use futures::future::try_join_all;
use indicatif::{HumanCount, ProgressBar};

use super::{Remote, import::interrupt};
use crate::{
    Failure, Output, PartitionTarget, admin_client::AdminClient, partition::each, progress,
};
pub use decode::Decoder;
use folder::Folder;
use manifest::Manifest;
pub(super) use retry::{Setback, retrying};

/// A node that sends nothing for this long is given up.
pub(super) const SILENCE: Duration = Duration::from_secs(30);

pub(crate) struct Export<'a> {
    pub tables: BTreeSet<String>,
    pub directory: &'a Path,
    pub all_partitions: bool,
    pub accept_incomplete: bool,
    pub read: ReadClass,
    pub timeout: Duration,
}

impl Export<'_> {
    pub async fn run(&self, target: &PartitionTarget, output: Output) -> Result<(), Failure> {
        if let Some(partition) = target.chosen().filter(|_| self.all_partitions) {
            return Err(Failure::here(format!(
                "--all-partitions contradicts --partition or FLOWER_PARTITION, which is {partition}"
            )));
        }
        let deployment = Remote::new(target)?.deployment().await?;
        for name in &self.tables {
            super::remote::declared(&deployment, name)?;
        }
        let (client, at) = target.client()?;
        let run = Run {
            export: self,
            client,
            at,
            folder: Folder::create(self.directory, &self.tables)?,
            manifest: RefCell::new(Manifest::new(&self.tables, deployment.hash)),
            bar: progress::partitions(),
        };
        let copied = tokio::select! {
            biased;
            () = interrupt() => Err(Failure::here("interrupted")),
            copied = run.copy(target.chosen()) => copied,
        };
        run.bar.finish_and_clear();
        copied.map_err(|failure| failure.reworded(|why| format!("nothing was exported: {why}")))?;
        let manifest = run.manifest.into_inner().finish();
        run.folder.keep(&manifest)?;
        manifest.show(self.directory, output)
    }
}

struct Run<'a> {
    export: &'a Export<'a>,
    client: AdminClient,
    at: Endpoint,
    folder: Folder,
    manifest: RefCell<Manifest>,
    bar: ProgressBar,
}

impl Run<'_> {
    async fn copy(&self, chosen: Option<&Partition>) -> Result<(), Failure> {
        if let Some(partition) = chosen {
            self.bar.inc_length(1);
            return self.copy_partition(partition).await;
        }
        // Groups are listed at different instants, so one list can miss a partition that moves.
        for _ in 0..2 {
            let mut queues = BTreeMap::<GroupId, Vec<Partition>>::new();
            for (partition, group) in self.list().await? {
                if !self.export.all_partitions && !partition.is_root() {
                    return Err(Failure::here(
                        "this cluster has named partitions; pass --all-partitions or --partition NAME",
                    ));
                }
                if !self.manifest.borrow().contains(&partition) {
                    self.bar.inc_length(1);
                    queues.entry(group).or_default().push(partition);
                }
            }
            // A node runs one export at a time.
            try_join_all(queues.values().map(|queue| self.copy_in_turn(queue))).await?;
        }
        Ok(())
    }

    /// Every name that a group lists, in any state, with the group that most likely serves it.
    async fn list(&self) -> Result<BTreeMap<Partition, GroupId>, Failure> {
        let attempt = async || {
            let list = each::list(&self.client, &self.at).await?;
            each::check_complete(&list).map_err(Setback::Transient)?;
            Ok(list.partitions)
        };
        let mut groups = BTreeMap::from([(Partition::ROOT, GroupId(0))]);
        for listed in retrying(self.export.timeout, &self.bar, attempt).await? {
            let partition = Partition::new(&listed.name.0).map_err(Failure::refused)?;
            let group = groups.entry(partition).or_insert(listed.group);
            if matches!(
                listed.state,
                PartitionState::Active | PartitionState::Outgoing
            ) {
                *group = listed.group;
            }
        }
        Ok(groups)
    }

    async fn copy_in_turn(&self, partitions: &[Partition]) -> Result<(), Failure> {
        for partition in partitions {
            match self.copy_partition(partition).await {
                Err(failure) if failure.is(code::UNKNOWN_PARTITION) => {
                    self.manifest.borrow_mut().add_deleted(partition);
                }
                copied => copied?,
            }
            self.bar.inc(1);
        }
        Ok(())
    }

    async fn copy_partition(&self, partition: &Partition) -> Result<(), Failure> {
        let attempt = async || self.attempt(partition).await;
        let copied = retrying(self.export.timeout, &self.bar, attempt).await;
        copied.map_err(|failure| failure.reworded(|why| format!("partition {partition}: {why}")))
    }

    /// Downloads a partition into a temporary file, and adds it to the export once it is complete.
    async fn attempt(&self, partition: &Partition) -> Result<(), Setback> {
        let Export { tables, read, .. } = self.export;
        let parameters = format!("tables={}", Vec::from_iter(tables.clone()).join(","));
        let client = self.client.clone().in_partition(Some(partition.clone()));
        let mut chunks = client.export(&self.at, &parameters, *read).await?;
        let unwritten = |why| Setback::Permanent(self.folder.unwritten(&why));
        let mut spool = BufWriter::new(self.folder.spool().map_err(unwritten)?);
        let mut decoder = Decoder::new(partition.name(), tables);
        loop {
            let next = tokio::time::timeout(SILENCE, chunks.next()).await;
            let next = next.map_err(|_| incomplete("the node has stopped sending"))?;
            let Some(chunk) = next.map_err(incomplete)? else {
                break;
            };
            let lines = decoder.take(&chunk).map_err(incomplete)?;
            spool.write_all(lines.as_bytes()).map_err(unwritten)?;
            let rows = HumanCount(decoder.rows());
            self.bar.set_message(format!("{partition}: {rows} rows"));
        }
        let decoded = decoder.finish().map_err(incomplete)?;
        check_complete(&decoded.snapshot, self.export.accept_incomplete)
            .map_err(Setback::Permanent)?;
        spool.flush().map_err(unwritten)?;
        let appended = self.folder.append(spool.get_ref(), &decoded.sections);
        appended.await.map_err(unwritten)?;
        self.manifest.borrow_mut().add(partition, decoded);
        Ok(())
    }
}

/// Fails if rows are missing from a snapshot or are half migrated, unless the user accepts that.
pub(super) fn check_complete(snapshot: &TableSnapshot, is_accepted: bool) -> Result<(), Failure> {
    let gaps = manifest::gaps(snapshot);
    match gaps.is_empty() || is_accepted {
        true => Ok(()),
        false => Err(Failure::refused(format!(
            "{}. To accept that, pass --accept-incomplete",
            gaps.join("; ")
        ))),
    }
}

fn incomplete(why: impl std::fmt::Display) -> Setback {
    Setback::Transient(Failure::here(format!("its rows are incomplete: {why}")))
}

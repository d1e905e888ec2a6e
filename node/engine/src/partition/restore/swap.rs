//! Moves records between a partition's key spaces and a spare slot in its metadata.
//!
//! A slot's keys are `spare\0`, the slot's number, and a flat key: the number of a space and a key
//! without the partition's prefix. Receipts are never exchanged, so a mutation that a restore has
//! rolled back does not run again when its client retries it. A copy can only add receipts, for
//! its own jobs.

use std::{collections::BTreeMap, ops::Bound};

use bytes::Bytes;
use flower_api::jobs::Kind;
use serde::{Deserialize, Serialize};

use super::{KEY, Record, Rollbacks, Spare, rollbacks::ACTION_SUBJECT};
use crate::{
    Direction, Space, View, ViewError, Write,
    data::{
        codec,
        jobs::{MEMBER_COPY, cron_key, expiry_key, table_name},
        key::meta,
        partition::Partition,
        record,
    },
    deploy::{self, layout, walk},
    jobs::expiry,
    partition::{
        canary, catalog,
        command::Execution,
        names::PREDECESSOR,
        quota,
        records::{BATCH_BYTES, BATCH_KEYS},
    },
    txn::receipt::Receipt,
};

const SPARE_START: &[u8] = b"spare\0";
const SPARE_END: &[u8] = b"spare\x01";
/// Metadata that describes the tenant as it is now, not its data.
const UNCHANGED: [&[u8]; 5] = [PREDECESSOR, quota::KEY, meta::FILE_QUOTA, KEY, canary::KEY];
const SPACES: [Space; 6] = [
    Space::Meta,
    Space::Data,
    Space::Index,
    Space::Deploy,
    Space::Readers,
    Space::Cells,
];

/// Records in the order of their flat keys. The value of a deployment includes its bundle.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Batch {
    records: Vec<(Bytes, Bytes)>,
    #[serde(skip)]
    bytes: usize,
}

impl Batch {
    /// The next records of a partition after a flat key; none after the last.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn read(group: &dyn View, partition: &Partition, after: &[u8]) -> Result<Self, ViewError> {
        let mut batch = Self::default();
        for space in SPACES {
            let [start, end] = partition.range(space).map(|key| key.to_vec());
            let from = match after.split_first() {
                Some((last, _)) if *last > space as u8 => continue,
                Some((last, key)) if *last == space as u8 => partition.prefixed(space, key),
                _ => start.clone(),
            };
            let ranges = match space {
                Space::Meta => {
                    let [gap, rest] =
                        [SPARE_START, SPARE_END].map(|key| partition.prefixed(space, key));
                    vec![(from.clone(), gap), (from.max(rest), end)]
                }
                _ => vec![(from, end)],
            };
            for (from, to) in ranges {
                batch.add_live(group, space, [&from, &to], start.len())?;
            }
        }
        Ok(batch)
    }

    /// Like [`Self::read`], for the receipts that the partition's unfinished actions may have left.
    /// Those may have expired since, so their retention period starts again at `now_ms`.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn job_receipts(
        group: &dyn View,
        partition: &Partition,
        after: &[u8],
        now_ms: u64,
    ) -> Result<Self, ViewError> {
        let view = partition.within(group);
        let mut batch = Self::default();
        let Some(oldest) = oldest_action(&view)? else {
            return Ok(batch);
        };
        let rollbacks = Rollbacks::of(&view)?;
        let subject = [ACTION_SUBJECT.as_bytes(), b"\0"].concat();
        // The keys of jobs hold no time, so their receipts are adjacent.
        let start = partition.prefixed(Space::Receipts, &subject);
        let end = codec::after_prefix(&start).unwrap_or_default();
        let (prefix, _) = start.split_at(start.len() - subject.len());
        let from = [prefix, after.get(1..).unwrap_or(&subject)].concat();
        let mut result = Ok(());
        scan(group, Space::Receipts, [&from, &end], &mut |key, value| {
            result = Receipt::decode(value).map(|mut receipt| {
                let is_later = codec::mint_id(receipt.revision, 0).is_some_and(|id| id > oldest);
                if is_later && !rollbacks.covers(receipt.revision) {
                    receipt.until_ms += now_ms.saturating_sub(receipt.created_ms);
                    let flat = [&[Space::Receipts as u8], &key[prefix.len()..]].concat();
                    batch.push(flat, receipt.encode());
                }
            });
            result.is_ok() && !batch.is_full()
        })?;
        result.map(|()| batch)
    }

    /// The bytes of the keys and values that were read into it.
    pub fn size(&self) -> u64 {
        self.bytes as u64
    }

    /// The last flat key.
    pub fn last(&self) -> Option<Bytes> {
        self.records.last().map(|(key, _)| key.clone())
    }

    /// Removes the jobs of a timer or an action, with their index entries and counts, or the next
    /// run of a cron schedule.
    pub fn omit_timer(&mut self, name: &str) {
        let cron = [&[Space::Meta as u8], &cron_key(name)[..]].concat();
        self.records.retain(|(key, _)| *key != cron);
        for table in [Kind::Timer, Kind::Queue].map(|kind| table_name(kind, name)) {
            let prefixes = [
                (Space::Meta, meta::JOB_COUNTS),
                (Space::Data, b""),
                (Space::Index, b""),
            ]
            .map(|(space, start)| [&[space as u8], start, table.as_bytes(), b"\0"].concat());
            self.records
                .retain(|(key, _)| !prefixes.iter().any(|prefix| key.starts_with(prefix)));
        }
    }

    fn add_live(
        &mut self,
        group: &dyn View,
        space: Space,
        range: [&[u8]; 2],
        prefix_bytes: usize,
    ) -> Result<(), ViewError> {
        let mut result = Ok(());
        if self.is_full() {
            return result;
        }
        scan(group, space, range, &mut |key, value| {
            let key = &key[prefix_bytes..];
            let flat = [&[space as u8], key].concat();
            match space {
                Space::Meta if UNCHANGED.contains(&key) => {}
                Space::Deploy => {
                    let bundle = group.get(space, &layout::shared_key(key));
                    result =
                        bundle.map(|bundle| self.push(flat, catalog::encode(&(value, bundle))));
                }
                _ => self.push(flat, value.to_vec()),
            }
            result.is_ok() && !self.is_full()
        })?;
        result
    }

    /// The stored records of a metadata range, without the first `prefix_bytes` of their keys.
    fn stored(group: &dyn View, range: [&[u8]; 2], prefix_bytes: usize) -> Result<Self, ViewError> {
        let mut batch = Self::default();
        scan(group, Space::Meta, range, &mut |key, value| {
            batch.push(key[prefix_bytes..].to_vec(), value.to_vec());
            !batch.is_full()
        })?;
        Ok(batch)
    }

    fn push(&mut self, key: Vec<u8>, value: Vec<u8>) {
        self.bytes += key.len() + value.len();
        self.records.push((key.into(), value.into()));
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.records.len() >= BATCH_KEYS
    }
}

/// The records that hold the expiry of these tables, each with its number of expired rows.
pub fn expiry_holds(tables: &BTreeMap<String, u64>) -> Batch {
    let mut batch = Batch::default();
    for (table, rows) in tables {
        let flat = [&[Space::Meta as u8], &expiry_key(table)[..]].concat();
        batch.push(flat, expiry::hold_record(*rows));
    }
    batch
}

/// The prefixes of a partition's staged and replaced rows in its group's metadata, in order.
pub(crate) fn spare_row_prefixes(record: &Record, partition: &Partition) -> Vec<Vec<u8>> {
    let prefix = |spare: &Spare| slot_key(partition, spare.slot, &[Space::Data as u8]);
    let mut prefixes = Vec::from_iter(record.spares().map(prefix));
    prefixes.sort();
    prefixes
}

/// The id of the oldest pending or failed job of any action.
fn oldest_action(view: &dyn View) -> Result<Option<String>, ViewError> {
    let deployment = deploy::current(view)?;
    let mut ids = Vec::new();
    for name in deployment
        .iter()
        .flat_map(|app| app.manifest.actions.keys())
    {
        let first = walk::rows(view, &table_name(Kind::Queue, name), &[], 1)?.found;
        let id = first
            .first()
            .and_then(|(key, _)| record::id_of_row_key(key));
        ids.extend(id.map(str::to_owned));
    }
    Ok(ids.into_iter().min())
}

/// Visits the records strictly between two keys.
fn scan(
    view: &dyn View,
    space: Space,
    range: [&[u8]; 2],
    visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result<(), ViewError> {
    if range[0] >= range[1] {
        return Ok(());
    }
    let [from, to] = range.map(Bound::Excluded);
    view.scan(space, from, to, Direction::Forward, visit)
}

fn slot_key(partition: &Partition, slot: u64, flat: &[u8]) -> Vec<u8> {
    let key = [SPARE_START, &slot.to_be_bytes(), flat].concat();
    partition.prefixed(Space::Meta, &key)
}

impl Execution<'_> {
    pub(super) fn put_spare(&mut self, partition: &Partition, spare: &mut Spare, batch: &Batch) {
        for (flat, value) in &batch.records {
            spare.bytes += (flat.len() + value.len()) as u64;
            let key = slot_key(partition, spare.slot, flat);
            self.patch.put(Space::Meta, key, value.clone());
        }
    }

    /// Exchanges the next range of keys with the kept slot. Returns false once none is left.
    pub(super) fn swap(
        &mut self,
        partition: &Partition,
        record: &mut Record,
    ) -> Result<bool, ViewError> {
        let after = std::mem::take(&mut record.cursor);
        let Some(spare) = &mut record.kept else {
            return Ok(false);
        };
        let slot = spare.slot;
        let key = |slot, flat: &[u8]| slot_key(partition, slot, flat);
        let range = [&key(slot, &after)[..], &key(slot + 1, b"")];
        let mut incoming = Batch::stored(self.view, range, key(slot, b"").len())?;
        let mut outgoing = Batch::read(self.view, partition, &after)?;
        // Beyond the end of a full batch, one side's records are not known.
        let both = [&incoming, &outgoing];
        let full = both.iter().filter(|batch| batch.is_full());
        let end = full.filter_map(|batch| batch.last()).min();
        let Some(end) = end.or(incoming.last().max(outgoing.last())) else {
            return Ok(false);
        };
        for batch in [&mut incoming, &mut outgoing] {
            batch.records.retain(|(flat, _)| *flat <= end);
        }
        for (flat, _) in &outgoing.records {
            self.put_live(partition, flat, None)?;
        }
        for (flat, value) in incoming.records {
            spare.bytes = spare
                .bytes
                .saturating_sub((flat.len() + value.len()) as u64);
            self.patch.delete(Space::Meta, key(slot, &flat));
            self.put_live(partition, &flat, Some(value))?;
        }
        self.put_spare(partition, spare, &outgoing);
        record.cursor = end.into();
        Ok(true)
    }

    fn put_live(
        &mut self,
        partition: &Partition,
        flat: &Bytes,
        mut value: Option<Bytes>,
    ) -> Result<(), ViewError> {
        let space = flat.first().and_then(|number| Space::from_number(*number));
        let space = space.ok_or_else(|| ViewError("a staged record is corrupt".into()))?;
        let key = flat.slice(1..);
        if space == Space::Meta && key == cron_key(MEMBER_COPY) {
            // Without its record, the schedule runs at once.
            value = None;
        }
        if let (Space::Deploy, Some(both)) = (space, &value) {
            let (own, bundle): (Bytes, Option<Bytes>) = catalog::decode(both)?;
            if let Some(bundle) = bundle {
                layout::share(self.view, &key, &bundle, &mut self.patch)?;
            }
            value = Some(own);
        }
        self.write(partition, Write { space, key, value })
    }

    /// Removes a batch from the slots that `record` no longer names. Returns false if they are empty.
    pub(super) fn remove_dropped(
        &mut self,
        partition: &Partition,
        record: &Record,
    ) -> Result<bool, ViewError> {
        let mut slots: Vec<_> = record.spares().map(|spare| spare.slot).collect();
        slots.sort_unstable();
        let starts = std::iter::once(0).chain(slots.iter().map(|slot| slot + 1));
        for (from, to) in starts.zip(slots.iter().copied().chain([u64::MAX])) {
            let [from, to] = [from, to].map(|slot| slot_key(partition, slot, b""));
            let batch = Batch::stored(self.view, [&from, &to], 0)?;
            if !batch.records.is_empty() {
                for (key, _) in batch.records {
                    self.patch.delete(Space::Meta, key);
                }
                return Ok(true);
            }
        }
        Ok(false)
    }
}

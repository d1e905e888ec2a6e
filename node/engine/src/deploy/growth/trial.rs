//! Builds the new indexes and derived values for a sample of one partition's rows, in memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use flower_api::{Revision, manifest::Materialize, report::parts::PartKind};
use xxhash_rust::xxh3::xxh3_64;

use super::{
    Evaluate, Work,
    estimate::{Observation, Shared},
};
use crate::{
    CallError, Deployment, Space, View, ViewError, Write,
    data::{
        cell::{CellId, Generation, Roots},
        codec,
        index::{Entries, StoredIndex, totals_prefix},
        parts::Place,
        record::{self, Row},
    },
    deploy::{self, sample, tokenizers, walk},
};

/// The records that are kept of each part, to find out how well it encodes.
const EXAMPLE_BYTES: usize = 128 << 10;

pub(super) type PartName = (PartKind, String);

/// What the samples of one table have shown of one part.
#[derive(Default)]
pub(super) struct Findings {
    pub observations: Vec<Observation>,
    pub examples: BTreeMap<Vec<u8>, Bytes>,
    example_bytes: usize,
}

/// What one partition's sample has shown of one part.
#[derive(Default)]
struct Found {
    /// For each run, the bytes of the records that belong to a single row.
    own_bytes: BTreeMap<usize, f64>,
    /// The others, by the number of fields in their keys.
    shared: BTreeMap<usize, Shared>,
}

/// A run of rows, with the sum of their sizes.
struct Sampled {
    stands_for: f64,
    rows: f64,
    bytes: f64,
}

/// The sample of one table in one partition.
pub(super) struct Trial {
    view: Arc<dyn View>,
    table: String,
    /// The new deployment, if it has derived values to evaluate.
    deployment: Option<Arc<Deployment>>,
    /// The new indexes, with their stored names.
    indexes: Vec<(String, String)>,
    remaining: Vec<sample::Run>,
    sampled: Vec<Sampled>,
    found: BTreeMap<PartName, Found>,
}

impl Trial {
    /// `None` if the partition has nothing to build.
    pub fn begin(
        view: Arc<dyn View>,
        work: &Work,
        table: &str,
        runs: usize,
    ) -> Result<Option<Self>, ViewError> {
        if deploy::active(&*view)?.is_none_or(|(hash, ..)| hash == work.next.hash) {
            return Ok(None);
        }
        let (next, mut indexes) = (&work.next, Vec::new());
        for (_, index) in work.indexes.iter().filter(|(of, _)| of == table) {
            let suffix = tokenizers::suffix(None, &next.manifest, (table, index));
            indexes.push((index.clone(), format!("{index}.{}{suffix}", next.revision)));
        }
        let running = match work.roots_of(table).next() {
            Some(_) => deploy::current(&*view)?,
            None => None,
        };
        Ok(Some(Self {
            deployment: running.map(|running| Arc::new(successor(&running, work))),
            remaining: sample::runs(&*view, table, runs)?,
            table: table.to_owned(),
            view,
            indexes,
            sampled: Vec::new(),
            found: BTreeMap::new(),
        }))
    }

    pub fn is_done(&self) -> bool {
        self.remaining.is_empty()
    }

    /// Builds the next run, and returns its number of rows.
    pub fn step(
        &mut self,
        work: &mut Work,
        findings: &mut BTreeMap<PartName, Findings>,
        evaluate: Evaluate,
    ) -> Result<u64, ViewError> {
        let Some(run) = self.remaining.pop() else {
            return Ok(0);
        };
        let (ids, mut records, mut bytes) = (run.ids(), Vec::new(), 0);
        for id in &ids {
            let key = record::row_key(&self.table, id);
            let value = self.view.get(Space::Data, &key)?.unwrap_or_default();
            let (_, row) = walk::row(&self.table, &key, &value)?;
            bytes += self.stored_bytes(&key, &value);
            records.extend(self.index_records(work, id, &row));
        }
        records.extend(self.cell_records(work, &ids, evaluate)?);
        for record in records {
            self.note(findings, record);
        }
        self.sampled.push(Sampled {
            stands_for: run.rows,
            rows: ids.len() as f64,
            bytes: bytes as f64,
        });
        Ok(ids.len() as u64)
    }

    /// The view shows `_` where the stored keys have the partition's name.
    fn stored_bytes(&self, key: &[u8], value: &[u8]) -> usize {
        key.len() + value.len() + self.view.partition().name().len() - 1
    }

    fn index_records(&self, work: &Work, id: &str, row: &Row) -> Vec<Record> {
        let (table, revision) = (&work.next.manifest.tables[&self.table], work.next.revision);
        let mut records = Vec::new();
        for (name, physical) in &self.indexes {
            let index = StoredIndex {
                table: &self.table,
                physical,
                declared: &table.indexes[name],
                fields: &table.fields,
                renamed: &table.renamed,
            };
            let record = |key, value, share| Record {
                part: (PartKind::Index, index.name()),
                key,
                value,
                share,
            };
            // A row that cannot be indexed fails the deployment itself.
            let entries = index.entries(Some(row), id).unwrap_or_default();
            let totals = index.updated_totals(&Entries::default(), &entries, |_| {
                Ok::<_, deploy::fill::FillError>(None)
            });
            for (key, totals) in totals.unwrap_or_default() {
                let fields = &key[totals_prefix(&self.table, physical).len()..];
                let depth = std::iter::successors(Some(fields), |rest| codec::skip(rest)).count();
                let value = totals.encode(revision).unwrap_or_default();
                records.push(record(key, value, Share::Among(depth)));
            }
            let entry = |key| record(key, record::value(revision, ""), Share::Own(1.0));
            records.extend(entries.keys.into_iter().map(entry));
        }
        records
    }

    fn cell_records(
        &self,
        work: &mut Work,
        ids: &[String],
        evaluate: Evaluate,
    ) -> Result<Vec<Record>, ViewError> {
        let Some(deployment) = &self.deployment else {
            return Ok(Vec::new());
        };
        let values = BTreeSet::from_iter(work.roots_of(&self.table).cloned());
        let cells = |id| values.iter().map(move |name| CellId::of_row(name, id));
        let roots = Roots(ids.iter().flat_map(|id| cells(id)).collect());
        let patch = match evaluate(deployment, &roots, self.view.clone()) {
            Ok(patch) => patch.seal(),
            Err(CallError::Storage(error)) => return Err(error),
            Err(CallError::Refused(problem) | CallError::Fault(problem)) => {
                work.give_up_on_values(&problem.detail);
                return Ok(Vec::new());
            }
        };
        let placed = patch.writes().iter().filter_map(|write| {
            let Write { space, key, value } = write;
            Some((Place::of(*space, key)?.1, key, value.as_ref()?))
        });
        let placed = Vec::from_iter(placed);
        let mut records = Vec::new();
        for (place, key, value) in &placed {
            let owner = String::from_utf8_lossy(place.owner).into_owned();
            if !work.new_values.contains(&owner) {
                continue;
            }
            work.check_inputs(&owner, place, key);
            // A batch ends when its budget is spent, which may be before the last row.
            let is_cell = |other: &Place| (other.kind, other.is_row) == (PartKind::Derived, true);
            let stored = placed.iter().map(|(other, ..)| other);
            let stored = stored.filter(|other| other.owner == place.owner && is_cell(other));
            let share = match values.contains(&owner) {
                true => Share::Own(ids.len() as f64 / stored.take(ids.len()).count().max(1) as f64),
                false => Share::Among(usize::from(place.is_row)),
            };
            let name = match place.kind {
                PartKind::Index => format!("{owner}.{}", String::from_utf8_lossy(place.index)),
                _ => owner,
            };
            records.push(Record {
                part: (place.kind, name),
                key: key.to_vec(),
                value: (*value).clone(),
                share,
            });
        }
        Ok(records)
    }

    fn note(&mut self, findings: &mut BTreeMap<PartName, Findings>, record: Record) {
        let (run, bytes) = (
            self.sampled.len(),
            self.stored_bytes(&record.key, &record.value),
        );
        let found = self.found.entry(record.part.clone()).or_default();
        match record.share {
            Share::Own(factor) => *found.own_bytes.entry(run).or_default() += factor * bytes as f64,
            Share::Among(class) => {
                let shared = found.shared.entry(class).or_default();
                shared.add(run, xxh3_64(&record.key), bytes);
            }
        }
        let findings = findings.entry(record.part).or_default();
        if findings.example_bytes < EXAMPLE_BYTES {
            findings.example_bytes += bytes;
            findings.examples.insert(record.key, record.value);
        }
    }

    /// Adds an observation for each run and part. The partition stands for `weight` partitions.
    /// Returns the observations of a part that it has no records of.
    pub fn finish(
        self,
        findings: &mut BTreeMap<PartName, Findings>,
        weight: f64,
    ) -> Vec<Observation> {
        let rows: f64 = self.sampled.iter().map(|run| run.stands_for).sum();
        let share = self.sampled.iter().map(|run| run.rows).sum::<f64>() / rows;
        let observations = |found: &Found| {
            let shared = found.shared.values().map(|one| one.bytes(share));
            let shared_per_row = shared.sum::<f64>() / rows;
            let observe = |(at, run): (usize, &Sampled)| Observation {
                weight: weight * run.stands_for,
                row_bytes: run.bytes / run.rows,
                added_bytes: found.own_bytes.get(&at).unwrap_or(&0.0) / run.rows + shared_per_row,
            };
            Vec::from_iter(self.sampled.iter().enumerate().map(observe))
        };
        let nothing = Found::default();
        for (part, findings) in findings {
            let found = self.found.get(part).unwrap_or(&nothing);
            findings.observations.extend(observations(found));
        }
        observations(&nothing)
    }
}

/// A record that the deployment would write.
struct Record {
    part: PartName,
    key: Vec<u8>,
    value: Bytes,
    share: Share,
}

enum Share {
    /// It belongs to one row, and stands for this many records of its run.
    Own(f64),
    /// Other rows may have it too. Records of one class are about equally widespread.
    Among(usize),
}

/// The new deployment over the partition's indexes, in a generation that has no cells.
fn successor(running: &Deployment, work: &Work) -> Deployment {
    let Revision(revision) = work.next.revision;
    let mut next = work.next.clone();
    next.generation = Generation(revision);
    next.index_names.clone_from(&running.index_names);
    deploy::kept::inherit(&mut next.index_names, running, &BTreeSet::new());
    for (table, index) in &work.indexes {
        (next.index_names).insert(format!("{table}.{index}"), format!("{index}.{revision}"));
    }
    next
}

impl Work {
    /// The derived values with a cell for each row of this table, if any new value needs them.
    pub(super) fn roots_of<'a>(&'a self, table: &'a str) -> impl Iterator<Item = &'a String> {
        let values = self.next.manifest.derived.iter();
        let roots = values.filter(move |(name, value)| {
            matches!(&value.materialize, Materialize::Each(of) if of == table)
                && !self.new_values.is_empty()
                && !self.kept.contains(*name)
        });
        roots.map(|(name, _)| name)
    }

    fn give_up_on_values(&mut self, why: &str) {
        for name in std::mem::take(&mut self.new_values) {
            self.unpredicted
                .insert(format!("derived value {name}, because {why}"));
            self.failed_values.insert(name);
        }
    }

    /// A new index is empty in a trial, so a value that reads one may come out too small.
    fn check_inputs(&mut self, value: &str, place: &Place, key: &[u8]) {
        for (table, index) in self.indexes.iter().filter(|_| !place.is_row) {
            let name = format!("i{table}\0{index}.{}\0", self.next.revision);
            if key.windows(name.len()).any(|part| part == name.as_bytes()) {
                self.unpredicted.insert(format!(
                    "what derived value {value} reads through the new index {table}.{index}"
                ));
            }
        }
    }
}

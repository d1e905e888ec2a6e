//! Predicts how much a deployment adds to the stored data of a group.
//!
//! New indexes and derived values are built in memory for a sample of rows, across the ids of each
//! table and across partitions, and extrapolated with the known sizes of the tables. A derived value
//! that is only computed again is assumed to keep its size.

mod estimate;
mod trial;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use flower_api::{
    Revision,
    manifest::Manifest,
    report::parts::{Part, PartKind, Parts},
};

use self::{
    estimate::Observation,
    trial::{Findings, PartName, Trial},
};
use super::{
    Deployment,
    diff::{Change, diff},
    kept,
};
use crate::{
    CallError, PatchBuilder, View, ViewError,
    data::{
        cell::Roots,
        jobs::is_hidden,
        partition::Partition,
        parts::{PartSizes, Tenants},
    },
};

/// The runs of rows that are sampled of each table, in `_` and in the other partitions together.
const RUNS: usize = 192;
/// A sampled partition gets at least this many, which shows the values that its rows share.
const MIN_RUNS: usize = 4;

/// Evaluates these roots with this deployment, as the first batch of a backfill would.
pub type Evaluate<'a> =
    &'a mut dyn FnMut(&Arc<Deployment>, &Roots, Arc<dyn View>) -> Result<PatchBuilder, CallError>;

/// The size of sorted keys and values in the dense format.
pub type Encode = fn(&BTreeMap<Vec<u8>, Bytes>) -> u64;

/// The result of a [`Prediction`].
#[derive(Debug, Default)]
pub struct Predicted {
    /// The parts that the deployment creates.
    pub added: Vec<Part>,
    /// Their bytes in the dense format.
    pub added_dense_bytes: u64,
    /// The parts that exist twice until it is active.
    pub rebuilt: Vec<Part>,
    /// The rows that were built for trial.
    pub sampled_rows: u64,
    /// The omitted parts, each with its reason.
    pub unpredicted: BTreeSet<String>,
}

/// What a deployment builds in one set of partitions.
struct Work {
    next: Deployment,
    /// Tables and their new indexes.
    indexes: Vec<(String, String)>,
    new_values: BTreeSet<String>,
    /// The new values whose evaluation has failed.
    failed_values: BTreeSet<String>,
    kept: BTreeSet<String>,
    unpredicted: BTreeSet<String>,
}

/// A partition to sample, with its runs and the number of partitions that it stands for.
type Draw = (Partition, usize, f64);

/// The sample of one table in one set of partitions.
struct Survey {
    /// An index of [`Prediction::works`].
    work: usize,
    tenants: Tenants,
    table: String,
    draws: Vec<Draw>,
    trial: Option<(Trial, f64)>,
    findings: BTreeMap<PartName, Findings>,
    /// The observations so far of a part that has had no record yet.
    blanks: Vec<Observation>,
}

/// A prediction in progress. Each step does a bounded amount of work.
pub struct Prediction {
    group: Arc<dyn View>,
    sizes: PartSizes,
    works: Vec<Work>,
    surveys: VecDeque<Survey>,
    encode: Encode,
    result: Predicted,
}

impl Prediction {
    /// `sizes` and `partitions` describe the state of the group. `revision` follows its last.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn begin(
        group: Arc<dyn View>,
        (sizes, mut partitions): (PartSizes, Vec<(Partition, u64)>),
        (source, manifest, revision): (&str, Manifest, Revision),
        encode: Encode,
    ) -> Result<Self, ViewError> {
        let mut prediction = Self {
            group,
            sizes,
            works: Vec::new(),
            surveys: VecDeque::new(),
            encode,
            result: Predicted::default(),
        };
        let mut next = Deployment::fresh(source, manifest);
        next.revision = revision;
        partitions.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        let bytes = Vec::from_iter(partitions.iter().map(|(_, bytes)| *bytes));
        let named = estimate::choose(&bytes, RUNS / MIN_RUNS).into_iter();
        let named =
            named.map(|(at, hits, weight)| (partitions[at].0.clone(), MIN_RUNS * hits, weight));
        prediction.plan(Tenants::Root, vec![(Partition::ROOT, RUNS, 1.0)], &next)?;
        prediction.plan(Tenants::Named, named.collect(), &next)?;
        Ok(prediction)
    }

    /// The largest partition that has yet to get the bundle shows what the others build.
    fn plan(
        &mut self,
        tenants: Tenants,
        draws: Vec<Draw>,
        next: &Deployment,
    ) -> Result<(), ViewError> {
        let mut outdated = None;
        for (partition, ..) in &draws {
            let view = partition.within(&*self.group);
            if !super::is_deployed(&view, &next.source)?
                && let Some(before) = super::current(&view)?
            {
                outdated = Some(Work::new(&view, &before, next)?);
                break;
            }
        }
        let Some((work, rebuilt)) = outdated else {
            return Ok(());
        };
        let is_rebuilt = |part: &Part| {
            let owner = part.name.split('.').next().unwrap_or_default();
            matches!(part.kind, PartKind::Derived | PartKind::Index) && rebuilt.contains(owner)
        };
        let parts = self.sizes.parts(tenants).0.into_iter();
        self.result.rebuilt.extend(parts.filter(is_rebuilt));
        for table in next.manifest.tables.keys() {
            let is_indexed = work.indexes.iter().any(|(of, _)| of == table);
            if (is_indexed || work.roots_of(table).next().is_some())
                && self.sizes.table(tenants, table).rows > 0
            {
                self.surveys.push_back(Survey {
                    work: self.works.len(),
                    tenants,
                    table: table.clone(),
                    draws: draws.clone(),
                    trial: None,
                    findings: BTreeMap::new(),
                    blanks: Vec::new(),
                });
            }
        }
        self.works.push(work);
        Ok(())
    }

    /// Whether the sample is complete.
    pub fn is_done(&self) -> bool {
        self.surveys.is_empty()
    }

    /// Locates the runs of one partition, or builds one run.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn step(&mut self, evaluate: Evaluate) -> Result<(), ViewError> {
        let Some(survey) = self.surveys.front_mut() else {
            return Ok(());
        };
        let work = &mut self.works[survey.work];
        if let Some((trial, _)) = survey.trial.as_mut().filter(|(trial, _)| !trial.is_done()) {
            self.result.sampled_rows += trial.step(work, &mut survey.findings, evaluate)?;
            return Ok(());
        }
        survey.finish_trial();
        match survey.draws.pop() {
            Some((partition, runs, weight)) => {
                let view = partition.view(self.group.clone());
                let trial = Trial::begin(view, work, &survey.table, runs)?;
                survey.trial = trial.map(|trial| (trial, weight));
            }
            None => self.conclude(),
        }
        Ok(())
    }

    /// Extrapolates the first survey from what it has sampled.
    fn conclude(&mut self) {
        let Some(mut survey) = self.surveys.pop_front() else {
            return;
        };
        survey.finish_trial();
        let table = self.sizes.table(survey.tenants, &survey.table);
        if survey.blanks.is_empty() {
            let why = format!("table {}, of which no row was sampled", survey.table);
            self.result.unpredicted.insert(why);
        }
        let failed = &self.works[survey.work].failed_values;
        for ((kind, name), findings) in survey.findings {
            if failed.contains(name.split('.').next().unwrap_or_default()) {
                continue;
            }
            let bytes = estimate::extrapolate(&findings.observations, table);
            let plain = findings.examples.iter().map(|(k, v)| k.len() + v.len());
            let density = (self.encode)(&findings.examples) as f64 / plain.sum::<usize>() as f64;
            self.result.added_dense_bytes += (bytes as f64 * density) as u64;
            self.result.added.push(Part {
                kind,
                name,
                rows: 0,
                bytes,
            });
        }
    }

    /// The result. If steps remain, the sample of one table is smaller, and later ones are left out.
    pub fn finish(mut self) -> Predicted {
        self.conclude();
        for survey in &self.surveys {
            let why = format!("table {}, for which the time ran out", survey.table);
            self.result.unpredicted.insert(why);
        }
        let reasons = self.works.into_iter().flat_map(|work| work.unpredicted);
        self.result.unpredicted.extend(reasons);
        self.result.added = Parts::from_iter(self.result.added).0;
        self.result.rebuilt = Parts::from_iter(self.result.rebuilt).0;
        self.result
    }
}

impl Survey {
    fn finish_trial(&mut self) {
        let Some((trial, weight)) = self.trial.take() else {
            return;
        };
        for findings in self.findings.values_mut() {
            if findings.observations.is_empty() {
                findings.observations.clone_from(&self.blanks);
            }
        }
        self.blanks.extend(trial.finish(&mut self.findings, weight));
    }
}

impl Work {
    /// Also returns the derived values that are computed again.
    fn new(
        view: &dyn View,
        before: &Deployment,
        next: &Deployment,
    ) -> Result<(Self, BTreeSet<String>), ViewError> {
        let (old, new) = (&before.manifest, &next.manifest);
        let kept = kept::kept(view, before, new)?;
        let indexes = diff(old, new)
            .into_iter()
            .filter_map(|change| match change {
                Change::AddIndex { table, index, .. } if !is_hidden(&table) => Some((table, index)),
                _ => None,
            });
        let built = new.derived.keys().filter(|name| !kept.contains(*name));
        let (rebuilt, new_values) = built.cloned().partition(|name| {
            let (old, new) = (old.derived.get(name), &new.derived[name]);
            old.is_some_and(|old| (&old.materialize, &old.index) == (&new.materialize, &new.index))
        });
        let migrations = new.migrations.iter();
        let migrations = migrations.filter(|one| !old.migrations.contains(one));
        let unpredicted =
            migrations.map(|one| format!("the writes of migration {} on {}", one.name, one.table));
        let work = Self {
            next: next.clone(),
            indexes: indexes.collect(),
            new_values,
            failed_values: BTreeSet::new(),
            kept,
            unpredicted: unpredicted.collect(),
        };
        Ok((work, rebuilt))
    }
}

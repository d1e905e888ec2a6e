//! Plans a deployment against the existing rows. The bundle becomes active at once if no rows need
//! processing; otherwise a backfill begins.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use flower_api::{
    Revision,
    manifest::{Derived, FieldType, Manifest, Materialize},
    staging::StageState,
};

use super::{
    DeployError, Deployment, PlannedDeployment,
    backfill::{self, Backfill, BackfillStep, NewIndex, TableCheck},
    diff::{Change, defaults_of, diff, stored_type, with_new_names},
    dormant, history, kept, migrations,
    record::{self as stored, Active},
    walk,
};
use crate::{
    data::{
        cell::{Generation, target},
        jobs::{is_hidden, label},
        key::{Space, meta},
        view::{PatchBuilder, View},
    },
    error::ViewError,
};

/// The most rows, over all tables, that are validated during planning. A backfill checks the rest.
const VALIDATED_ROWS: usize = 1_000;

pub(super) fn plan(
    view: &dyn View,
    source: &str,
    manifest: Manifest,
    managed_by: Option<&str>,
    revision: Revision,
    stage: Option<StageState>,
) -> Result<PlannedDeployment, DeployError> {
    let hash = stored::hash(source);
    let managed_by = managed_by.map(str::to_owned);
    let active = stored::read_active(view)?;
    let before = match &active {
        Some((old, _, _)) => stored::read_bundle(view, old)?,
        None => None,
    };
    let pending = backfill::pending(view)?;
    let mut patch = PatchBuilder::new();
    if let Some(before) = &before
        && before.hash == hash
        && let [old, new] = stored_schemas(Some(before), &manifest)
        && old == new
    {
        // Redeploying the active bundle cancels any backfill of another.
        if let Some(pending) = &pending {
            give_up(view, &mut patch, pending, &hash)?;
        }
        if let Some((hash, since, manager)) = active
            && (manager != managed_by || pending.is_some())
        {
            // A cancellation counts as the latest deployment, and the backfill's record no longer
            // supplies that revision. A change of manager alone keeps the revision.
            let since = pending.map_or(since, |_| revision);
            activate(&mut patch, hash, since, managed_by);
        }
        return Ok(done(patch, hash, Vec::new(), false));
    }
    if let Some(mut pending) = pending {
        if pending.hash == hash && pending.failed.is_none() {
            let changes = pending.changes.clone();
            if pending.managed_by != managed_by || pending.stage.is_some() != stage.is_some() {
                (pending.managed_by, pending.stage) = (managed_by, stage);
                patch.put(Space::Meta, meta::BUILD, pending.encode());
            }
            return Ok(PlannedDeployment {
                building: true,
                ..done(patch, hash, changes, true)
            });
        }
        give_up(view, &mut patch, &pending, &hash)?;
    }
    patch.delete(Space::Meta, meta::BUILD_FAILED);
    let mut planner = Planner::new(view, before.clone(), manifest, revision);
    planner.run()?;
    let steps = planner.steps(stage.is_some())?;
    let immediate = steps.is_empty() && stage.is_none();
    if !immediate && before.as_ref().is_some_and(|old| old.hash == hash) {
        let why = "this version of Flower reads different declarations from the active bundle; edit \
             the bundle, for example by adding a comment, and deploy it again";
        return Err(DeployError::Refused(vec![why.into()]));
    }
    let (manifest, names) = (&planner.manifest, &planner.names);
    let bundle = stored::encode_bundle(revision, source, manifest, names, planner.generation);
    patch.put(Space::Deploy, hash.clone().into_bytes(), bundle);
    if immediate {
        let (old, next) = (before.as_deref(), (manifest, &planner.kept));
        replace(view, &mut patch, old, &hash, next)?;
        migrations::activate(view, &mut patch, old, &hash, manifest, revision)?;
        activate(&mut patch, hash.clone(), revision, managed_by);
        return Ok(done(patch, hash, planner.changes, true));
    }
    let changes = planner.changes.clone();
    let backfill = planner.backfill(hash.clone(), managed_by, stage, steps)?;
    patch.put(Space::Meta, meta::BUILD, backfill.encode());
    Ok(PlannedDeployment {
        building: true,
        ..done(patch, hash, changes, true)
    })
}

/// The manifests before and after a deployment, with their dormant fields.
fn stored_schemas(before: Option<&Deployment>, manifest: &Manifest) -> [Manifest; 2] {
    let old = before.map_or_default(|old| dormant::as_stored(&old.manifest, &old.all_dormant()));
    [
        old,
        dormant::as_stored(manifest, &dormant::next(before, manifest)),
    ]
}

fn done(
    patch: PatchBuilder,
    hash: String,
    changes: Vec<String>,
    changed: bool,
) -> PlannedDeployment {
    PlannedDeployment {
        patch: patch.seal(),
        hash,
        changes,
        changed,
        building: false,
    }
}

/// Writes the record of the active bundle.
pub(super) fn activate(
    patch: &mut PatchBuilder,
    hash: String,
    revision: Revision,
    managed_by: Option<String>,
) {
    let active = Active {
        hash,
        revision,
        managed_by,
    };
    patch.put(Space::Meta, meta::ACTIVE, stored::encode_active(&active));
}

/// Retires the active bundle. The sweep removes its indexes and cells.
pub(super) fn replace(
    view: &dyn View,
    patch: &mut PatchBuilder,
    before: Option<&Deployment>,
    hash: &str,
    (after, kept): (&Manifest, &BTreeSet<String>),
) -> Result<(), ViewError> {
    let Some(before) = before else { return Ok(()) };
    super::jobs::retire(view, patch, &before.manifest, after)?;
    if before.hash != hash {
        history::retire(view, patch, &before.hash, hash)?;
    }
    for (name, value) in before
        .manifest
        .derived
        .iter()
        .filter(|(name, _)| !kept.contains(*name))
    {
        if kept.is_empty() || value.home().is_some() && may_be_stored(view, before, name, value)? {
            patch.put(Space::Meta, meta::SWEEP, &b""[..]);
        }
    }
    Ok(())
}

/// Whether a derived value has roots or readers, without a scan of the rows.
fn may_be_stored(
    view: &dyn View,
    deployment: &Deployment,
    name: &str,
    value: &Derived,
) -> Result<bool, ViewError> {
    let prefix = target::readers_of(deployment.reader_generation(), &target::cells(name));
    let readers = walk::scan_chunk(view, Space::Readers, &prefix, &[], (1, 1), &|_| true)?;
    Ok(value.materialize != Materialize::Demand || !readers.found.is_empty())
}

/// The scans that build the derived values of `after`, other than the kept ones.
pub(super) fn value_steps(
    before: &Manifest,
    after: &Manifest,
    kept: &BTreeSet<String>,
) -> Vec<BackfillStep> {
    let (mut each, mut always) = (Vec::new(), Vec::new());
    for (name, value) in after
        .derived
        .iter()
        .filter(|(name, _)| !kept.contains(*name))
    {
        let old = before.derived.get(name).map(|old| &old.materialize);
        match (&value.materialize, old) {
            // Include empty tables, which may get rows while others are backfilled.
            (Materialize::Each(table), _) => {
                let step = BackfillStep::Each {
                    table: table.clone(),
                };
                if !each.contains(&step) {
                    each.push(step);
                }
            }
            (Materialize::Always, Some(Materialize::Always)) => {
                always.push(BackfillStep::Always { name: name.clone() });
            }
            _ => {}
        }
    }
    [each, always].concat()
}

/// Cancels a backfill and leaves its output to the sweep. Its bundle is deleted, unless it is the
/// previous one or has the hash `keep`.
pub(super) fn give_up(
    view: &dyn View,
    patch: &mut PatchBuilder,
    backfill: &Backfill,
    keep: &str,
) -> Result<(), ViewError> {
    patch.delete(Space::Meta, meta::BUILD);
    if backfill.hash != keep && history::previous(view)?.as_ref() != Some(&backfill.hash) {
        patch.delete(Space::Deploy, backfill.hash.clone().into_bytes());
    }
    patch.put(Space::Meta, meta::SWEEP, &b""[..]);
    Ok(())
}

struct Planner<'a> {
    view: &'a dyn View,
    before: Option<Arc<Deployment>>,
    manifest: Manifest,
    /// See [`stored_schemas`].
    schemas: [Manifest; 2],
    revision: Revision,
    /// Stored names of the indexes of the new deployment.
    names: BTreeMap<String, String>,
    generation: Generation,
    /// The derived values that keep their cells.
    kept: BTreeSet<String>,
    changes: Vec<String>,
    refused: Vec<String>,
    indexes: Vec<NewIndex>,
    /// Tables whose new declaration could invalidate some rows.
    fitting: Vec<TableCheck>,
    /// The subset that has rows which were not validated yet.
    unseen: Vec<String>,
    /// Tables that must be empty, and why.
    empty: Vec<(String, String)>,
    /// Rows by table.
    rows: BTreeMap<String, u64>,
}

impl<'a> Planner<'a> {
    fn new(
        view: &'a dyn View,
        before: Option<Arc<Deployment>>,
        manifest: Manifest,
        revision: Revision,
    ) -> Self {
        let mut names = before
            .as_ref()
            .map_or_else(BTreeMap::new, |b| b.index_names.clone());
        dormant::record(&mut names, &dormant::next(before.as_deref(), &manifest));
        let has_derived = |m: &Manifest| !m.derived.is_empty();
        let generation = match &before {
            None => Generation::default(),
            Some(b) if !has_derived(&b.manifest) && !has_derived(&manifest) => b.generation,
            Some(_) => Generation(revision.0),
        };
        Self {
            view,
            schemas: stored_schemas(before.as_deref(), &manifest),
            before,
            manifest,
            revision,
            names,
            generation,
            kept: BTreeSet::new(),
            changes: Vec::new(),
            refused: Vec::new(),
            indexes: Vec::new(),
            fitting: Vec::new(),
            unseen: Vec::new(),
            empty: Vec::new(),
            rows: BTreeMap::new(),
        }
    }

    fn run(&mut self) -> Result<(), DeployError> {
        let nothing = Manifest::default();
        let old = self.before.as_ref().map_or(&nothing, |b| &b.manifest);
        let mut differences = diff(&self.schemas[0], &self.schemas[1]);
        for (table, fields) in &self.manifest.dormant {
            let is_declared = |field: &&String| {
                old.tables
                    .get(table)
                    .is_some_and(|old| old.field(field).is_some())
            };
            differences.extend(fields.keys().filter(is_declared).map(|field| Change::Fits {
                table: table.clone(),
                what: format!(
                    "hides '{field}', and keeps its values until a bundle declares it again"
                ),
            }));
        }
        let migrations = migrations::changes(self.view, old, &self.manifest)?;
        self.refused = migrations::refusals(self.view, old, &self.manifest)?;
        differences.extend(migrations.into_iter().map(Change::Code));
        if differences.is_empty() {
            self.changes.push("changes code only".into());
        }
        for change in differences {
            self.weigh(change)?;
        }
        if let Some(before) = &self.before {
            self.kept = kept::kept(self.view, before, &self.manifest)?;
            kept::inherit(&mut self.names, before, &self.kept);
            // Other partitions, and later writes, may give a kept value an input that changes.
            let values = self.manifest.derived.iter();
            for (name, _) in values.filter(|(name, value)| {
                value.version.is_some() && before.manifest.derived.contains_key(*name)
            }) {
                self.changes.push(match self.kept.contains(name) {
                    true => format!("keeps derived value {name} wherever its inputs are unchanged"),
                    false => format!("recomputes derived value {name}"),
                });
            }
        }
        self.validate_first_rows()?;
        if self.refused.is_empty() {
            Ok(())
        } else {
            Err(DeployError::Refused(std::mem::take(&mut self.refused)))
        }
    }

    fn weigh(&mut self, change: Change) -> Result<(), ViewError> {
        match change {
            Change::Code(what) => self.changes.push(what),
            // The action itself is listed.
            Change::AddTable(table)
                if self
                    .manifest
                    .actions
                    .keys()
                    .any(|name| label(&table) == format!("queue {name}")) => {}
            Change::AddTable(table) => self.changes.push(format!("adds {}", label(&table))),
            Change::Fits { table, what } => self.changes.push(format!("{}: {what}", label(&table))),
            Change::DropTable(table) => {
                let why = "only an empty table can be dropped; delete its rows first";
                if self.must_be_empty(&table, why)? {
                    self.changes
                        .push(format!("drops the empty {}", label(&table)));
                    self.names
                        .retain(|name, _| !name.starts_with(&format!("{table}.")));
                }
            }
            Change::Breaks { table, mut what } => {
                let is_named = |field: &str| what.contains(&format!("'{field}'"));
                if (self.before.iter()).any(|old| old.dormant(&table).any(is_named)) {
                    what += " (a rollback has hidden this field; to change its values, deploy its \
                             former declaration first)";
                }
                self.changes.push(format!("{}: {what}", label(&table)));
                self.must_fit(table, what);
            }
            Change::DropIndex { table, index } => {
                self.changes.push(format!("drops index {table}.{index}"));
                // The sweep removes its entries, and its stored name is never reused.
                self.names.remove(&format!("{table}.{index}"));
            }
            Change::AddIndex { table, index, on } => self.add_index(table, &index, &on)?,
        }
        Ok(())
    }

    fn must_fit(&mut self, table: String, what: String) {
        if let Some(known) = self.fitting.iter_mut().find(|known| known.table == table) {
            known.what = format!("{}, {what}", known.what);
            return;
        }
        let (old, new) = (
            self.schemas[0].tables.get(&table),
            &self.schemas[1].tables[&table],
        );
        let old = old.map(|old| with_new_names(old, new));
        let old = old.as_ref();
        let stored = |(name, ty): &(String, FieldType)| {
            (
                name.clone(),
                stored_type(old.and_then(|old| old.field(name)), ty),
            )
        };
        self.fitting.push(TableCheck {
            fields: new.fields.iter().map(stored).collect(),
            renamed: new.renamed.clone(),
            table,
            what,
        });
    }

    /// Validates the first rows, which nearly always reveals an incompatible change at once.
    fn validate_first_rows(&mut self) -> Result<(), ViewError> {
        // Bounded, because mutations wait meanwhile.
        let (mut rows, mut bytes) = (VALIDATED_ROWS, 0);
        for fitting in &self.fitting {
            if rows == 0 || bytes >= walk::AT_ONCE {
                self.unseen.push(fitting.table.clone());
                continue;
            }
            let found = walk::rows(self.view, &fitting.table, &[], rows)?;
            rows -= found.found.len();
            bytes += found.found.iter().map(|(_, row)| row.len()).sum::<usize>();
            let mut row_error = None;
            for (key, value) in &found.found {
                let (id, row) = walk::row(&fitting.table, key, value)?;
                row_error = fitting.row_error(&id, &row);
                if row_error.is_some() {
                    break;
                }
            }
            match row_error {
                Some(why) => self.refused.push(why),
                None if !found.end => self.unseen.push(fitting.table.clone()),
                None => {}
            }
        }
        Ok(())
    }

    fn must_be_empty(&mut self, table: &str, why: &str) -> Result<bool, ViewError> {
        let rows = self.rows_of(table)?;
        if rows == 0 {
            self.empty.push((table.to_owned(), why.to_owned()));
            return Ok(true);
        }
        self.refused.push(not_empty(table, rows, why));
        Ok(false)
    }

    fn rows_of(&mut self, table: &str) -> Result<u64, ViewError> {
        if let Some(&rows) = self.rows.get(table) {
            return Ok(rows);
        }
        let rows = walk::rows_of(self.view, table)?;
        self.rows.insert(table.to_owned(), rows);
        Ok(rows)
    }

    fn add_index(&mut self, table: String, index: &str, on: &[String]) -> Result<(), ViewError> {
        let before = self.before.as_deref();
        let suffix = super::tokenizers::suffix(before, &self.manifest, (&table, index));
        let physical = format!("{index}.{}{suffix}", self.revision);
        self.names
            .insert(format!("{table}.{index}"), physical.clone());
        let rows = self.rows_of(&table)?;
        let about = walk::shown(rows);
        let what = on.join(", ");
        if !is_hidden(&table) {
            self.changes.push(format!(
                "adds index {table}.{index} on {what} ({about} rows)"
            ));
        }
        let fields = &self.manifest.tables[&table];
        let declared = fields.indexes[index].clone();
        self.indexes.push(NewIndex {
            defaults: defaults_of(fields, &declared),
            renamed: fields.renamed.clone(),
            table,
            physical,
            declared,
        });
        Ok(())
    }

    /// The steps of the backfill; none if the bundle can become active at once.
    fn steps(&mut self, staged: bool) -> Result<Vec<BackfillStep>, ViewError> {
        let mut steps = Vec::new();
        let mut needed = staged;
        let indexed = self.indexes.iter().map(|index| index.table.clone());
        let tables: BTreeSet<String> = indexed.chain(self.unseen.iter().cloned()).collect();
        for table in tables {
            if self.rows_of(&table)? > 0 {
                needed = true;
                steps.push(BackfillStep::Indexes { table });
            }
        }
        let Some(before) = self.before.clone() else {
            return Ok(Vec::new());
        };
        for step in value_steps(&before.manifest, &self.manifest, &self.kept) {
            needed |= match &step {
                BackfillStep::Indexes { table } | BackfillStep::Each { table } => {
                    self.rows_of(table)? > 0
                }
                BackfillStep::Always { name } => walk::has_cells(self.view, &before, name)?,
            };
            steps.push(step);
        }
        Ok(if needed { steps } else { Vec::new() })
    }

    fn backfill(
        mut self,
        hash: String,
        managed_by: Option<String>,
        stage: Option<StageState>,
        steps: Vec<BackfillStep>,
    ) -> Result<Backfill, ViewError> {
        let fitting = self.fitting.iter();
        let fitting = fitting.map(|f| (f.table.clone(), format!("the deployment {}", f.what)));
        self.empty.extend(fitting);
        let mut total = 0;
        for step in &steps {
            if let BackfillStep::Indexes { table } | BackfillStep::Each { table } = step {
                total += self.rows_of(table)?;
            }
        }
        Ok(Backfill {
            hash,
            since: self.revision,
            managed_by,
            changes: self.changes,
            done: 0,
            total,
            stage,
            generation: self.generation,
            kept: self.kept,
            indexes: self.indexes,
            fitting: self.fitting,
            steps: steps.into(),
            after: None,
            logging: false,
            empty: self.empty,
            failed: None,
        })
    }
}

/// The error for a table that must be empty but is not.
pub(super) fn not_empty(table: &str, rows: u64, why: &str) -> String {
    if let Some((kind, name)) = crate::data::jobs::owner(table) {
        return format!(
            "{kind} {name} cannot be removed while it has pending or failed jobs ({}); let them \
             finish, or run `flower {kind}s cancel {name} --all`",
            walk::shown(rows)
        );
    }
    format!("table {table} has {} rows: {why}", walk::shown(rows))
}

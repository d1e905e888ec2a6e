//! The progress records of migrations, and the effect of a deployment on them.
//!
//! A migration starts when a bundle that adds it becomes active, and covers the rows that exist at
//! that revision. Its record outlives its declaration, and new partitions inherit it, so that no
//! name runs twice. A rename is harmless to repeat, and starts over whenever it is added.

mod history;
mod rename;

use std::collections::BTreeMap;

use bytes::Bytes;
use flower_api::{
    Revision,
    manifest::Manifest,
    migrations::{Migration, Progress},
};

use super::{Deployment, record::damaged, walk};
use crate::{
    PatchBuilder, Space, View, ViewError,
    data::{codec, key::meta},
};

pub use history::MigrationHistory;
pub(crate) use history::PastDeployment;
pub(crate) use rename::{Rename, is_rename};

/// The most rows in a batch.
pub(crate) const BATCH: u64 = 128;
/// Follows a migration's name in the name of a record that holds a further range of its rows.
pub(crate) const RANGE: char = '@';

pub(crate) fn key(name: &str) -> Vec<u8> {
    [meta::MIGRATION, name.as_bytes()].concat()
}

pub(crate) fn encode(progress: &Progress) -> Bytes {
    // Serializing this type cannot fail.
    serde_json::to_vec(progress).unwrap_or_default().into()
}

pub(crate) fn decode(record: &[u8]) -> Result<Progress, ViewError> {
    serde_json::from_slice(record).map_err(|why| damaged("the record of a migration", why))
}

/// The progress of a migration; `None` if it has had no rows to migrate.
pub(crate) fn read(view: &dyn View, name: &str) -> Result<Option<Progress>, ViewError> {
    let record = view.get(Space::Meta, &key(name))?;
    record.as_deref().map(decode).transpose()
}

/// The progress from which a migration continues when a bundle adds it.
pub(crate) fn resumed(view: &dyn View, name: &str) -> Result<Option<Progress>, ViewError> {
    Ok(read(view, name)?.filter(|_| !is_rename(name)))
}

/// The migrations that earlier bundles declared and the active one does not.
///
/// # Errors
/// If the state cannot be read.
pub fn retired_migrations(view: &dyn View) -> Result<Vec<String>, ViewError> {
    let mut names = names(view)?;
    names.retain(|name| !is_rename(name));
    if !names.is_empty()
        && let Some(active) = super::current(view)?
    {
        names.retain(|name| !declares(&active.manifest, name));
    }
    Ok(names)
}

/// The migrations that have a record.
fn names(view: &dyn View) -> Result<Vec<String>, ViewError> {
    let names = all(view)?.into_keys();
    Ok(names.filter(|name| !name.contains(RANGE)).collect())
}

/// All progress records, by name.
pub(crate) fn all(view: &dyn View) -> Result<BTreeMap<String, Progress>, ViewError> {
    let unlimited = (usize::MAX, usize::MAX);
    let records = walk::scan_chunk(view, Space::Meta, meta::MIGRATION, &[], unlimited, &|_| {
        true
    })?;
    let named = |(key, record): &(Bytes, Bytes)| {
        let name = String::from_utf8_lossy(&key[meta::MIGRATION.len()..]);
        Ok((name.into_owned(), decode(record)?))
    };
    records.found.iter().map(named).collect()
}

pub(crate) fn declares(manifest: &Manifest, name: &str) -> bool {
    manifest.migrations.iter().any(|one| one.name == name)
}

/// The migrations of `these` whose names `those` lacks.
fn only_in<'a>(these: &'a Manifest, those: &'a Manifest) -> impl Iterator<Item = &'a Migration> {
    (these.migrations.iter()).filter(move |one| !declares(those, &one.name))
}

/// Describes the migrations that a deployment adds or removes.
pub(super) fn changes(
    view: &dyn View,
    old: &Manifest,
    new: &Manifest,
) -> Result<Vec<String>, ViewError> {
    let mut lines = Vec::new();
    for Migration { name, table } in only_in(new, old) {
        lines.push(match resumed(view, name)? {
            Some(_) => {
                format!("adds migration {name} again, which runs only where it had not finished")
            }
            None => format!("runs migration {name} on {table}; follow it with `flower migrations`"),
        });
    }
    for Migration { name, .. } in only_in(old, new) {
        lines.push(format!(
            "removes migration {name}, which stops wherever it has not finished"
        ));
    }
    Ok(lines)
}

/// The error for a bundle that declares a migration on another table than `known` had, if it does.
pub(super) fn table_change(known: &Migration, new: &Manifest) -> Option<String> {
    let Migration { name, table } = new.migrations.iter().find(|one| one.name == known.name)?;
    (!known.table.is_empty() && known.table != *table).then(|| {
        format!(
            "migration {name} cannot change its table from {} to {table}, because each name runs \
             once; give it a new name",
            known.table
        )
    })
}

/// The reasons for which the partition's migrations do not allow a deployment.
pub(super) fn refusals(
    view: &dyn View,
    old: &Manifest,
    new: &Manifest,
) -> Result<Vec<String>, ViewError> {
    let history = MigrationHistory::stored(view)?;
    let undeclared = history.migrations().map(|(one, _)| one);
    let undeclared = undeclared.filter(|one| !declares(old, &one.name));
    let mut refusals = Vec::new();
    for known in old.migrations.iter().chain(undeclared) {
        let name = &known.name;
        let Some(rename) = Rename::of(name) else {
            if let Some(why) = table_change(known, new)
                && (declares(old, name) || read(view, name)?.is_some())
            {
                refusals.push(why);
            }
            continue;
        };
        if !rename.conflicts_with(new) {
            continue;
        }
        let is_unfinished = match read(view, name)? {
            Some(progress) => {
                progress.until.is_some() && (declares(old, name) || rename.applies_to(old))
            }
            None => rename.applies_to(old) && walk::rows_of(view, rename.table)? > 0,
        };
        if is_unfinished {
            let Rename {
                table,
                former,
                field,
            } = rename;
            refusals.push(format!(
                "table {table} cannot reuse the name '{former}', because its rename to '{field}' has \
                 not finished; keep .renamedFrom(\"{former}\") until `flower migrations` shows that it has"
            ));
        }
    }
    Ok(refusals)
}

/// Starts the migrations that the bundle `hash` adds, and lets those that have failed try again at once.
pub(super) fn activate(
    view: &dyn View,
    patch: &mut PatchBuilder,
    old: Option<&Deployment>,
    hash: &str,
    new: &Manifest,
    revision: Revision,
) -> Result<(), ViewError> {
    let history = match view.is_named_partition() {
        true => MigrationHistory::stored(view)?,
        false => MigrationHistory::record(view, patch, old, hash, new)?,
    };
    let mut write = |name: &str, progress| patch.put(Space::Meta, key(name), encode(&progress));
    let old = old.map(|old| &old.manifest);
    // A migration that the partition has missed covers the present rows if it is declared again.
    for (Migration { name, table }, _) in history.migrations().filter(|_| history.ends_with(hash)) {
        let is_declared = declares(new, name) || old.is_some_and(|old| declares(old, name));
        if !is_rename(name) && !is_declared && read(view, name)?.is_none() {
            match old {
                Some(_) => write(name, start(view, table, revision)?),
                None => write(name, Progress::default()),
            }
        }
    }
    let Some(old) = old else { return Ok(()) };
    for Migration { name, .. } in only_in(old, new) {
        if read(view, name)?.is_none() {
            write(name, Progress::default());
        }
    }
    for Migration { name, table } in &new.migrations {
        let is_new = !declares(old, name);
        let known = match is_new {
            true => resumed(view, name)?,
            false => read(view, name)?,
        };
        match known {
            None if is_new => write(name, start(view, table, revision)?),
            Some(failed) if failed.error.is_some() => {
                let retry = Progress {
                    due_at: 0,
                    attempts: 0,
                    error: None,
                    ..failed
                };
                write(name, retry);
            }
            _ => {}
        }
    }
    Ok(())
}

/// The progress of a migration that covers the rows before a revision. An unknown table, whose name
/// is empty, may have some.
fn start(view: &dyn View, table: &str, revision: Revision) -> Result<Progress, ViewError> {
    let total = walk::rows_of(view, table)?;
    Ok(Progress {
        until: codec::mint_id(revision, 0).filter(|_| total > 0 || table.is_empty()),
        total,
        batch: BATCH,
        ..Progress::default()
    })
}

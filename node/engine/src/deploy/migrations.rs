//! The progress records of migrations, and the effect of a deployment on them.
//!
//! A migration starts when a bundle that adds it becomes active, and covers the rows that exist at
//! that revision. Its record outlives its declaration, and new partitions inherit it, so that no
//! name runs twice. A rename is harmless to repeat, and starts over whenever it is added.

use std::collections::BTreeMap;

use bytes::Bytes;
use flower_api::{
    Revision,
    manifest::Manifest,
    migrations::{Migration, Progress},
};

use super::{record::damaged, walk};
use crate::{
    PatchBuilder, Space, View, ViewError,
    data::{codec, key::meta},
};

/// The most rows in a batch.
pub(crate) const BATCH: u64 = 128;
/// The prefix of the name that the SDK gives to the migration of a renamed field.
const RENAME: &str = "rename:";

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
    Ok(read(view, name)?.filter(|_| !name.starts_with(RENAME)))
}

/// The migrations that earlier bundles declared and the active one does not.
///
/// # Errors
/// If the state cannot be read.
pub fn retired_migrations(view: &dyn View) -> Result<Vec<String>, ViewError> {
    let mut names = all(view)?;
    names.retain(|name, _| !name.starts_with(RENAME));
    if !names.is_empty()
        && let Some(active) = super::current(view)?
    {
        for migration in &active.manifest.migrations {
            names.remove(&migration.name);
        }
    }
    Ok(names.into_keys().collect())
}

/// All progress records, by name.
pub(crate) fn all(view: &dyn View) -> Result<BTreeMap<String, Progress>, ViewError> {
    let unlimited = (usize::MAX, usize::MAX);
    let records = walk::stretch(view, Space::Meta, meta::MIGRATION, &[], unlimited, &|_| {
        true
    })?;
    let named = |(key, record): &(Bytes, Bytes)| {
        let name = String::from_utf8_lossy(&key[meta::MIGRATION.len()..]);
        Ok((name.into_owned(), decode(record)?))
    };
    records.found.iter().map(named).collect()
}

/// The migrations of `these` whose names `those` lacks.
fn only_in<'a>(these: &'a Manifest, those: &'a Manifest) -> impl Iterator<Item = &'a Migration> {
    let is_known = |name: &str| those.migrations.iter().any(|other| other.name == name);
    (these.migrations.iter()).filter(move |one| !is_known(&one.name))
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
            Some(Progress { until: None, .. }) => {
                format!("adds migration {name} again, which runs only where it had not finished; rows written since its removal need a migration with a new name")
            }
            _ => format!("runs migration {name} on {table}; follow it with `flower migrations`"),
        });
    }
    for Migration { name, .. } in only_in(old, new) {
        lines.push(format!(
            "removes migration {name}, which stops wherever it has not finished"
        ));
    }
    Ok(lines)
}

/// Starts the migrations that `new` adds, and lets those that have failed try again at once.
pub(super) fn activate(
    view: &dyn View,
    patch: &mut PatchBuilder,
    old: Option<&Manifest>,
    new: &Manifest,
    revision: Revision,
) -> Result<(), ViewError> {
    let Some(old) = old else { return Ok(()) };
    let mut write = |name: &str, progress| patch.put(Space::Meta, key(name), encode(&progress));
    for Migration { name, .. } in only_in(old, new) {
        if read(view, name)?.is_none() {
            write(name, Progress::default());
        }
    }
    for Migration { name, table } in &new.migrations {
        let is_new = old.migrations.iter().all(|other| other.name != *name);
        let known = match is_new {
            true => resumed(view, name)?,
            false => read(view, name)?,
        };
        match known {
            None if is_new => {
                let total = walk::rows_of(view, table)?;
                let progress = Progress {
                    until: codec::mint_id(revision, 0).filter(|_| total > 0),
                    total,
                    batch: BATCH,
                    ..Progress::default()
                };
                write(name, progress);
            }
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

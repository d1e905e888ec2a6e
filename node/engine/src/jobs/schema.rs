//! The hidden tables behind timers and queues, and how deployments change them.

use flower_api::{
    jobs::{Declaration, Kind},
    manifest::{FieldType, Index, Manifest, Table},
};

use super::{counts, cron};
use crate::{PatchBuilder, Space};

/// Failed jobs have no due time, so they sort before all others in this index.
pub(super) const BY_DUE: &str = "byDue";
pub(super) const BY_KEY: &str = "byKey";

pub(crate) fn table_name(kind: Kind, name: &str) -> String {
    format!("__{kind}_{name}")
}

/// The kind and name of the declaration that owns a hidden table.
pub(crate) fn owner(table: &str) -> Option<(&str, &str)> {
    table.strip_prefix("__")?.split_once('_')
}

/// Whether a table belongs to a timer or a queue.
pub fn is_hidden(table: &str) -> bool {
    owner(table).is_some()
}

/// Names a table in a message: "table orders" or "queue emails".
pub(crate) fn label(table: &str) -> String {
    let (kind, name) = owner(table).unwrap_or(("table", table));
    format!("{kind} {name}")
}

/// Adds a declaration and its table to a manifest.
pub(crate) fn declare(
    manifest: &mut Manifest,
    name: &str,
    declaration: Declaration,
    payload: FieldType,
) -> Result<(), String> {
    if declaration.kind == Kind::Cron {
        cron::next(&declaration, 0).map_err(|why| format!("cron {name}: {why}"))?;
    } else {
        let hidden = table_name(declaration.kind, name);
        manifest.tables.insert(hidden, table(payload));
    }
    match manifest.jobs.insert(name.to_owned(), declaration) {
        None => Ok(()),
        Some(_) => Err(format!(
            "'{name}' is declared twice; timers, cron schedules and queues share one namespace"
        )),
    }
}

/// The table whose rows are [`flower_api::jobs::Job`]s.
fn table(payload: FieldType) -> Table {
    let optional = |inner| FieldType::Optional {
        inner: Box::new(inner),
    };
    let fields = [
        ("key", optional(FieldType::Text { max: None })),
        ("payload", payload),
        ("createdAt", FieldType::Time),
        ("dueAt", optional(FieldType::Time)),
        ("attempts", FieldType::Number),
        ("token", optional(FieldType::Number)),
        ("error", optional(FieldType::Text { max: None })),
    ];
    let index = |name: &str, on: &str| {
        (
            name.to_owned(),
            Index {
                on: vec![on.to_owned()],
                ..Index::default()
            },
        )
    };
    Table {
        fields: fields.map(|(name, ty)| (name.to_owned(), ty)).into(),
        indexes: [index(BY_DUE, "dueAt"), index(BY_KEY, "key")].into(),
    }
}

/// Describes the changes that a comparison of tables does not show.
pub(crate) fn changes(old: &Manifest, new: &Manifest) -> Vec<String> {
    let mut out = Vec::new();
    for (name, after) in &new.jobs {
        match old
            .jobs
            .get(name)
            .filter(|before| before.kind == after.kind)
        {
            None if after.kind == Kind::Cron => out.push(format!("adds cron {name}")),
            Some(before) if before != after => {
                out.push(format!("changes the options of {} {name}", after.kind));
            }
            _ => {}
        }
    }
    for (name, before) in &old.jobs {
        if before.kind == Kind::Cron && new.jobs.get(name).is_none_or(|d| d.kind != Kind::Cron) {
            out.push(format!("removes cron {name}"));
        }
    }
    out
}

/// Deletes the counters of removed declarations and the next run of changed schedules.
pub(crate) fn retire(patch: &mut PatchBuilder, old: &Manifest, new: &Manifest) {
    for (name, before) in &old.jobs {
        let same = |after: &Declaration| {
            (after.kind, &after.schedule, &after.time_zone)
                == (before.kind, &before.schedule, &before.time_zone)
        };
        match before.kind {
            _ if new.jobs.get(name).is_some_and(same) => {}
            Kind::Cron => patch.delete(Space::Meta, cron::key(name)),
            kind => counts::clear(patch, &table_name(kind, name)),
        }
    }
}

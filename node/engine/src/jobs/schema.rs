//! The schema of the hidden tables behind timers and queues.

use flower_api::{
    jobs::{Declaration, Kind},
    manifest::{FieldType, Index, Manifest, Table},
};

use super::cron;
use crate::data::jobs::table_name;

/// Failed jobs have no due time, so they sort before all others in this index.
pub(super) const BY_DUE: &str = "byDue";
pub(super) const BY_KEY: &str = "byKey";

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
        ..Table::default()
    }
}

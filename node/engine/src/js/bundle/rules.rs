//! Validates text indexes, `onDelete` rules, expiry, renamed fields and migrations.

use std::collections::BTreeSet;

use flower_api::{
    limits::INDEX_FIELDS,
    manifest::{FieldType, Index, Manifest, OnDelete, Table},
    migrations::{MAX_MIGRATIONS, Migration},
};

use super::{cut, is_name, items_of};
use crate::{
    data::{jobs::EXPIRY_INDEX, text::Tokenizer},
    txn::references,
};

/// `at` names the index.
pub(super) fn check_search(at: &str, index: &Index, table: &Table, problems: &mut Vec<String>) {
    let Some(search) = &index.search else { return };
    let distinct = BTreeSet::from_iter(search.fields.iter().map(|(field, _)| field));
    if !(1..=INDEX_FIELDS).contains(&distinct.len()) || distinct.len() < search.fields.len() {
        problems.push(format!(
            "{at} must search 1 to {INDEX_FIELDS} different fields"
        ));
    }
    for field in distinct {
        let ty = table.field(field).map(|ty| items_of(ty).required());
        if !matches!(ty, Some(FieldType::Text { .. } | FieldType::OneOf { .. })) {
            let field = cut(field);
            problems.push(format!(
                "{at} cannot search '{field}', which is not a text field or a list of texts"
            ));
        }
    }
    if table.lists_in(index) > 0 {
        problems.push(format!(
            "{at} cannot be on a list; a search can still filter by it"
        ));
    }
    if !(1..=Tokenizer::V2 as u32).contains(&search.version) {
        problems.push(format!(
            "{at} needs a tokenizer that this version of Flower lacks"
        ));
    }
}

pub(super) fn check_fields(name: &str, table: &Table, problems: &mut Vec<String>) {
    if let Some(field) = &table.expires
        && table.field(field).map(FieldType::required) != Some(&FieldType::Time)
    {
        problems.push(format!(
            "the rows of {name} cannot expire at '{}': expires must name a field of type t.time()",
            cut(field)
        ));
    }
    for (field, rule) in &table.on_delete {
        let ty = table.field(field);
        if ty
            .and_then(FieldType::default_value)
            .is_some_and(|value| *value != serde_json::json!([]))
        {
            problems.push(format!(
                "{name}.{field}: a field with onDelete cannot have an id as its default"
            ));
        }
        if *rule == OnDelete::Clear && matches!(ty, Some(FieldType::Id { .. })) {
            problems.push(format!("{name}.{field}: onDelete \"clear\" needs an optional field or a list; add .optional()"));
        }
    }
    let mut seen = BTreeSet::new();
    for (field, former) in &table.renamed {
        if !is_name(former)
            || former == "id"
            || table.field(former).is_some()
            || !seen.insert(former)
        {
            problems.push(format!(
                "{name}.{field} cannot be renamed from '{}': that must be a field name that the table no longer uses",
                cut(former)
            ));
        }
    }
}

/// Adds an index for the expiry, and one for each field with an `onDelete` rule, unless one starts
/// with that field.
pub(super) fn add_indexes(manifest: &mut Manifest) {
    for table in manifest.tables.values_mut() {
        if let Some(field) = table.expires.clone() {
            let index = Index {
                on: vec![field],
                ..Index::default()
            };
            table.indexes.insert(EXPIRY_INDEX.into(), index);
        }
        for field in Vec::from_iter(table.on_delete.keys().cloned()) {
            if references::index_on(table, &field).is_none() {
                let name = format!("__onDelete_{field}");
                table.indexes.insert(
                    name,
                    Index {
                        on: vec![field],
                        ..Index::default()
                    },
                );
            }
        }
    }
}

pub(super) fn check_migrations(manifest: &Manifest, problems: &mut Vec<String>) {
    let count = manifest.migrations.len();
    if count > MAX_MIGRATIONS {
        problems.push(format!(
            "the bundle declares {count} migrations and renames; the limit is {MAX_MIGRATIONS}, so remove those that have finished"
        ));
    }
    let mut seen = BTreeSet::new();
    for Migration { name, table } in &manifest.migrations {
        if !seen.insert(name) {
            problems.push(format!("migration '{name}' is declared twice"));
        }
        if !manifest.tables.contains_key(table) {
            problems.push(format!(
                "migration {name}: table '{}' is not declared",
                cut(table)
            ));
        }
    }
}

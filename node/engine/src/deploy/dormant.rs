//! Dormant fields: those that a bundle has added, and that rows keep after a rollback. Functions do not
//! see them, and they return when a bundle declares them again.
//!
//! A manifest lists those that its deployment starts. Partitions share manifests but not their
//! history, so each records its own beside the names of its indexes, as `?table.field`.

use std::{collections::BTreeMap, ops::Bound};

use flower_api::{
    admin::ActiveDeployment,
    manifest::{DormantFields, FieldType, Manifest, Table},
    plain,
};

use super::Deployment;
use crate::{View, ViewError, data::jobs::is_hidden};

/// The fields that become or stay dormant if the bundle `hash` is deployed now.
///
/// # Errors
/// If the state cannot be read.
pub fn dormant_after(
    view: &dyn View,
    hash: &str,
    manifest: &Manifest,
) -> Result<DormantFields, ViewError> {
    let Some(active) = super::current(view)? else {
        return Ok(DormantFields::new());
    };
    Ok(match super::previous(view)?.as_deref() == Some(hash) {
        true => dormant_after_rollback(&active, manifest),
        false => undeclared(active.all_dormant(), manifest),
    })
}

/// The manifests before and after deploying the bundle `hash`, with all the fields that rows store.
#[must_use]
pub fn stored_manifests(active: &ActiveDeployment, hash: &str, new: &Manifest) -> [Manifest; 2] {
    let dormant = active.dormant.clone();
    let after = match active.previous.as_deref() == Some(hash) {
        true => rolled_back(&active.manifest, dormant, new),
        false => undeclared(dormant, new),
    };
    [
        as_stored(&active.manifest, &active.dormant),
        as_stored(new, &after),
    ]
}

/// The fields that become or stay dormant if `manifest` replaces `active` as a rollback.
pub(crate) fn dormant_after_rollback(active: &Deployment, manifest: &Manifest) -> DormantFields {
    rolled_back(&active.manifest, active.all_dormant(), manifest)
}

fn rolled_back(active: &Manifest, mut fields: DormantFields, manifest: &Manifest) -> DormantFields {
    let tables = active.tables.iter();
    for (name, table) in tables.filter(|(name, _)| !is_hidden(name)) {
        // The values of a renamed field would be missing under its former name.
        let may_hide = |(field, ty): &&(String, FieldType)| {
            ty.required() != ty && !table.renamed.contains_key(field)
        };
        let added = table.fields.iter().filter(may_hide).cloned();
        fields.entry(name.clone()).or_default().extend(added);
    }
    undeclared(fields, manifest)
}

/// Leaves out the fields that a manifest declares, and those of tables that it lacks.
fn undeclared(mut fields: DormantFields, manifest: &Manifest) -> DormantFields {
    fields.retain(|name, fields| {
        let Some(table) = manifest.tables.get(name) else {
            return false;
        };
        let is_former = |field: &String| table.renamed.values().any(|former| former == field);
        fields.retain(|field, _| table.field(field).is_none() && !is_former(field));
        !fields.is_empty()
    });
    fields
}

/// The dormant fields of a partition that goes from `before` to `manifest`.
pub(super) fn next(before: Option<&Deployment>, manifest: &Manifest) -> DormantFields {
    let mut fields = manifest.dormant.clone();
    for (table, own) in before.map(Deployment::all_dormant).unwrap_or_default() {
        fields.entry(table).or_default().extend(own);
    }
    undeclared(fields, manifest)
}

/// A manifest whose tables have all the fields that their rows store.
pub(super) fn as_stored(manifest: &Manifest, dormant: &DormantFields) -> Manifest {
    let mut stored = Manifest {
        dormant: DormantFields::new(),
        ..manifest.clone()
    };
    for (name, table) in &mut stored.tables {
        table
            .fields
            .extend(dormant.get(name).cloned().unwrap_or_default());
    }
    stored
}

/// Replaces the dormant fields among a deployment's names.
pub(super) fn record(names: &mut BTreeMap<String, String>, dormant: &DormantFields) {
    names.retain(|name, _| !name.starts_with('?'));
    for (table, fields) in dormant {
        for (field, ty) in fields {
            let json = serde_json::to_string(ty).unwrap_or_default();
            names.insert(format!("?{table}.{field}"), json);
        }
    }
}

impl Deployment {
    /// The table, the name and the JSON of the type of each dormant field.
    fn dormant_records(&self) -> impl Iterator<Item = (&str, &str, &String)> {
        let records =
            (self.index_names).range::<str, _>((Bound::Included("?"), Bound::Excluded("@")));
        records.filter_map(|(name, ty)| {
            name[1..]
                .split_once('.')
                .map(|(table, field)| (table, field, ty))
        })
    }

    /// The dormant fields of a table.
    pub(crate) fn dormant<'a>(&'a self, table: &'a str) -> impl Iterator<Item = &'a str> {
        let records = self.dormant_records();
        records.filter_map(move |(of, field, _)| (of == table).then_some(field))
    }

    /// The dormant fields of all tables.
    #[must_use]
    pub fn all_dormant(&self) -> DormantFields {
        let mut all = DormantFields::new();
        for (table, field, json) in self.dormant_records() {
            let ty = serde_json::from_str::<FieldType>(json)
                .ok()
                .map(|ty| (field.to_owned(), ty));
            all.entry(table.to_owned()).or_default().extend(ty);
        }
        all
    }

    /// A table with its dormant fields, if it has any.
    pub(crate) fn table_as_stored(&self, name: &str) -> Option<Table> {
        self.dormant(name).next()?;
        let mut table = self.manifest.tables.get(name)?.clone();
        table.fields.extend(self.all_dormant().remove(name)?);
        Some(table)
    }

    /// A row's JSON without its dormant fields; `None` if it is corrupt.
    pub(crate) fn without_dormant(&self, table: &str, body: String) -> Option<String> {
        if !self.dormant(table).any(|field| body.contains(field)) {
            return Some(body);
        }
        let mut row = plain::object(&body).ok()?;
        row.retain(|field, _| self.dormant(table).all(|dormant| dormant != field));
        serde_json::to_string(&row).ok()
    }
}

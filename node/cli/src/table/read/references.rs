//! References between imported tables. Imported rows get new ids, so the ids in another file
//! mean other rows unless they are translated.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::manifest::{FieldType, Table};
use serde_json::{Number, Value};

use super::{Invalid, Options, shown};
use crate::table::id_file::{self, IdMap};

/// A number that serves as an id. Some programs write 7 as 7.0.
pub(super) fn id_text(id: &Number) -> String {
    id.to_string().trim_end_matches(".0").to_owned()
}

/// Adds the tables that a type refers to, each with whether the reference is within a union.
fn targets<'a>(ty: &'a FieldType, in_union: bool, found: &mut BTreeSet<(&'a str, bool)>) {
    match ty.required() {
        FieldType::Id { table } => drop(found.insert((table, in_union))),
        FieldType::List { item, .. } => targets(item, in_union, found),
        FieldType::Record { fields } => fields
            .iter()
            .for_each(|(_, ty)| targets(ty, in_union, found)),
        FieldType::Union { members } => members.iter().for_each(|ty| targets(ty, true, found)),
        _ => {}
    }
}

/// The references of a table, and the translations that `--map-ids` gives for them.
pub(super) struct References {
    maps: BTreeMap<String, IdMap>,
    /// Fields, each with a table that it refers to and that has no translation.
    unmapped: Vec<(String, String)>,
}

impl References {
    pub fn load(table: &Table, options: &Options) -> Result<Self, Invalid> {
        let (mut all, mut unmapped) = (BTreeSet::new(), Vec::new());
        for (field, ty) in &table.fields {
            let mut found = BTreeSet::new();
            targets(ty, false, &mut found);
            for (target, _) in &found {
                if options.map_ids.iter().all(|(name, _)| name != target) {
                    unmapped.push((field.clone(), (*target).to_owned()));
                }
            }
            all.extend(found);
        }
        unmapped.dedup();
        let mut maps = BTreeMap::<String, IdMap>::new();
        for (name, file) in &options.map_ids {
            if all.contains(&(name.as_str(), true)) || !all.contains(&(name.as_str(), false)) {
                let why = format!(
                    "--map-ids needs a field with t.id(\"{name}\"), and none within a union"
                );
                return Err(Invalid::file(why));
            }
            let ids = id_file::read(file).map_err(Invalid::file)?;
            maps.entry(name.clone()).or_default().extend(ids);
        }
        Ok(Self { maps, unmapped })
    }

    /// The id to store for a reference to a row of `table`.
    pub fn translate(&self, table: &str, id: &str) -> Result<Value, String> {
        match self.maps.get(table).map(|ids| ids.get(id)) {
            None => Ok(id.into()),
            Some(Some(new)) => Ok(new.as_str().into()),
            Some(None) => Err(format!(
                "is not among the ids that --map-ids has for {table}"
            )),
        }
    }

    /// Adds a warning for each untranslated field that has a value in `row`.
    pub fn check(&self, row: &Value, warnings: &mut BTreeMap<usize, String>) {
        for (at, (field, table)) in self.unmapped.iter().enumerate() {
            if row
                .get(field)
                .is_some_and(|value| value.as_array().is_none_or(|items| !items.is_empty()))
            {
                warnings.entry(at).or_insert_with(|| format!(
                    "{} refers to rows of {table} by the ids in the file. If those rows were imported too, they have new \
                     ids, and these refer to other rows or none; import them with --save-ids FILE, and pass --map-ids {table}=FILE here",
                    shown(field)
                ));
            }
        }
    }
}

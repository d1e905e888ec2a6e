//! The migrations that rewrite renamed fields.

use flower_api::manifest::{Manifest, Table};

/// The parts of the name that the SDK gives to a rename: `rename:TABLE.FORMER:FIELD`.
#[derive(Clone, Copy)]
pub(crate) struct Rename<'a> {
    pub table: &'a str,
    pub former: &'a str,
    pub field: &'a str,
}

impl<'a> Rename<'a> {
    pub fn of(name: &'a str) -> Option<Self> {
        let (table, fields) = name.strip_prefix("rename:")?.split_once('.')?;
        let (former, field) = fields.split_once(':')?;
        Some(Self {
            table,
            former,
            field,
        })
    }

    /// Whether a schema has the field under its former name only.
    pub fn applies_to(self, schema: &Manifest) -> bool {
        let table = schema.tables.get(self.table);
        table.is_some_and(|table| table.field(self.former).is_some()) && !self.is_assumed_by(schema)
    }

    /// Whether a schema expects the values under their new name.
    pub fn is_assumed_by(self, schema: &Manifest) -> bool {
        schema.tables.get(self.table).is_some_and(|table| {
            let is_renamed_again =
                |(to, from): (&String, &String)| from == self.field && to != self.former;
            table.field(self.field).is_some() || table.renamed.iter().any(is_renamed_again)
        })
    }

    /// Whether a schema would read a value that has yet to be renamed as another field.
    pub fn conflicts_with(self, schema: &Manifest) -> bool {
        let reuses_name = |table: &Table| {
            let is_source =
                |(to, from): (&String, &String)| from == self.former && to != self.field;
            table.field(self.former).is_some() || table.renamed.iter().any(is_source)
        };
        self.is_assumed_by(schema) && schema.tables.get(self.table).is_some_and(reuses_name)
    }
}

pub(crate) fn is_rename(name: &str) -> bool {
    Rename::of(name).is_some()
}

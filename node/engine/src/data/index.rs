//! The records that a row contributes to an index: its entries and its share of the totals.
//!
//! An entry's key is the index prefix, the encoded fields and the row id. The key of a totals
//! record is the totals prefix and zero or more leading fields. A text index has an entry for each
//! term, with the term and its negated weight between the fields and the id.

use std::collections::{BTreeMap, btree_map::Entry};

use bytes::Bytes;
use flower_api::{
    limits,
    manifest::{FieldType, Index},
};
use serde_json::Value;

use super::{
    codec,
    record::{self, Row},
    text::{self, Tokenizer},
    totals::Totals,
};
use crate::error::Misfit;
use crate::error::ViewError;

/// Items in an indexed list.
const MAX_LIST_ITEMS: usize = 1_000;

/// The prefix of an index's totals records. No index name can start with `#`.
pub(crate) fn totals_prefix(table: &str, physical: &str) -> Vec<u8> {
    record::index_prefix(table, &format!("#{physical}"))
}

/// An index under its stored name.
#[derive(Clone, Copy)]
pub(crate) struct StoredIndex<'a> {
    pub table: &'a str,
    pub physical: &'a str,
    pub declared: &'a Index,
    /// Supplies the defaults of fields that older rows lack.
    pub fields: &'a [(String, FieldType)],
    /// The former names of fields, which older rows still use.
    pub renamed: &'a BTreeMap<String, String>,
}

/// One row's contribution to an index. The default is that of a missing row.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Entries {
    /// Sorted and distinct.
    pub keys: Vec<Vec<u8>>,
    /// The values of the `sum` fields.
    pub summed: Vec<f64>,
}

impl<'a> StoredIndex<'a> {
    pub fn value(&self, row: &'a Row, field: &str) -> &'a Value {
        let default = || {
            let (_, ty) = self.fields.iter().find(|(name, _)| name == field)?;
            ty.default_value()
        };
        let former = || row.get(self.renamed.get(field)?);
        let found = row.get(field).or_else(former).or_else(default);
        found.unwrap_or(&Value::Null)
    }

    /// The version of a text index; `None` for an ordered one.
    pub fn tokenizer(&self) -> Option<Tokenizer> {
        let search = self.declared.search.as_ref()?;
        Some(Tokenizer::of(search, self.physical))
    }

    /// The terms of a row that `keep` selects, with their weights; none in an ordered index.
    pub fn terms(&self, row: &'a Row, keep: impl Fn(&str) -> bool) -> BTreeMap<String, u32> {
        let fields = self
            .declared
            .search
            .iter()
            .flat_map(|search| &search.fields);
        let values = fields.map(|(field, weight)| (self.value(row, field), *weight));
        text::weights(self.tokenizer().unwrap_or(Tokenizer::V1), values, keep)
    }

    fn text_entries(&self, row: &'a Row, id: &str) -> Result<Entries, Misfit> {
        let scope = self.key(row, "", None)?;
        let key = |(term, weight): (String, u32)| {
            let mut key = scope.clone();
            codec::push_text(&mut key, &term);
            codec::push_number(&mut key, -f64::from(weight));
            key.extend_from_slice(id.as_bytes());
            self.check_size(key)
        };
        let keys = self.terms(row, |_| true).into_iter().map(key);
        Ok(Entries {
            keys: keys.collect::<Result<_, _>>()?,
            summed: Vec::new(),
        })
    }

    /// A row's entries: one for each distinct item of a list field, and otherwise one.
    ///
    /// # Errors
    /// A message for the developer if the row exceeds a limit or cannot be indexed.
    pub fn entries(&self, row: Option<&'a Row>, id: &str) -> Result<Entries, Misfit> {
        let Some(row) = row else {
            return Ok(Entries::default());
        };
        if self.declared.search.is_some() {
            return self.text_entries(row, id);
        }
        let on = &self.declared.on;
        let list = on
            .iter()
            .find_map(|field| Some((field, self.value(row, field).as_array()?)));
        let mut keys = match list {
            None => vec![self.key(row, id, None)?],
            Some((field, items)) if items.is_empty() => {
                vec![self.key(row, id, Some((field, &Value::Null)))?]
            }
            Some((field, items)) if items.len() > MAX_LIST_ITEMS => {
                return Err(Misfit::TooLarge(format!(
                    "field '{field}' of {} has {} items; the limit for an indexed list is {MAX_LIST_ITEMS}",
                    self.table,
                    items.len()
                )));
            }
            Some((field, items)) => {
                let key = |item| self.key(row, id, Some((field, item)));
                items.iter().map(key).collect::<Result<_, _>>()?
            }
        };
        keys.sort_unstable();
        keys.dedup();
        let number = |field: &String| self.value(row, field).as_f64().unwrap_or(0.0);
        let summed = self.declared.sum.iter().map(number).collect();
        Ok(Entries { keys, summed })
    }

    /// An entry's key, with `item` in place of the list field that it names.
    fn key(&self, row: &Row, id: &str, item: Option<(&String, &Value)>) -> Result<Vec<u8>, Misfit> {
        let Self {
            table, physical, ..
        } = *self;
        let mut key = record::index_prefix(table, physical);
        for field in &self.declared.on {
            let value = match item {
                Some((list, item)) if list == field => item,
                _ => self.value(row, field),
            };
            if !codec::push(&mut key, value) {
                let why = format!("field '{field}' of {table} cannot be indexed");
                return Err(Misfit::Invalid(why));
            }
        }
        key.extend_from_slice(id.as_bytes());
        self.check_size(key)
    }

    fn check_size(&self, key: Vec<u8>) -> Result<Vec<u8>, Misfit> {
        let (table, physical) = (self.table, self.physical);
        let (bytes, most) = (record::counted_bytes(&key, physical), limits::KEY_BYTES);
        if bytes > most {
            return Err(Misfit::TooLarge(format!(
                "the index on {} of table {table} would need a key of {bytes} bytes; the limit is {most}",
                self.declared.on.join(", ")
            )));
        }
        Ok(key)
    }

    /// The part of an entry's key that follows the index prefix.
    fn suffix<'k>(&self, key: &'k [u8]) -> &'k [u8] {
        &key[record::index_prefix(self.table, self.physical).len()..]
    }

    /// The key prefix that no other row's entry may have, if this entry must be unique.
    pub fn unique_prefix<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        self.declared.unique.then_some(())?;
        let mut rest = self.suffix(key);
        for _ in &self.declared.on {
            (_, rest) = codec::pop(rest).filter(|(value, _)| !value.is_null())?;
        }
        Some(&key[..key.len() - rest.len()])
    }

    /// Whether totals are kept for prefixes of this many fields. A complete unique key has a
    /// single entry, which is as cheap to read as its totals.
    pub fn has_totals(&self, fields: usize) -> bool {
        let declared = self.declared;
        declared.has_totals() && fields + usize::from(declared.unique) <= declared.on.len()
    }

    /// The key of the totals of all entries that start with `prefix`.
    pub fn totals_key(&self, prefix: &[u8]) -> Vec<u8> {
        [
            &totals_prefix(self.table, self.physical),
            self.suffix(prefix),
        ]
        .concat()
    }

    /// The totals that change when a row's entries go from `old` to `new`, by key.
    pub fn updated_totals<E: From<ViewError> + From<String>>(
        &self,
        old: &Entries,
        new: &Entries,
        mut read: impl FnMut(&[u8]) -> Result<Option<Bytes>, E>,
    ) -> Result<BTreeMap<Vec<u8>, Totals>, E> {
        let mut updated = BTreeMap::new();
        for (entries, added) in [(old, false), (new, true)] {
            for key in &entries.keys {
                let mut rest = self.suffix(key);
                for _ in (0..).take_while(|fields| self.has_totals(*fields)) {
                    let totals =
                        match updated.entry(self.totals_key(&key[..key.len() - rest.len()])) {
                            Entry::Occupied(known) => known.into_mut(),
                            Entry::Vacant(new) => {
                                let stored = Totals::decode(read(new.key())?)?;
                                new.insert(stored)
                            }
                        };
                    totals.apply(added, &entries.summed);
                    rest = codec::pop(rest).map_or(rest, |(_, after)| after);
                }
            }
        }
        if !updated.values().all(Totals::is_finite) {
            let (name, fields) = (self.name(), self.declared.sum.join(", "));
            return Err(
                format!("{name}: the sum of {fields} would exceed the largest number").into(),
            );
        }
        Ok(updated)
    }

    /// `table.index`, as the application declares it.
    pub fn name(&self) -> String {
        let index = self.physical.split('.').next().unwrap_or_default();
        format!("{}.{index}", self.table)
    }
}

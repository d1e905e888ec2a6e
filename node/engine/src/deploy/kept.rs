//! Derived values whose cells outlive a deployment, because their version and inputs are unchanged.
//!
//! A kept value stays in its generation, and the other values are built in a new one. All of them
//! then share the reader records of the oldest generation, so that a write still finds its readers
//! with one scan. A reader from a later generation has that generation in its stored name.
//!
//! The inputs of a versioned value are recorded as its cells read them, next to the reader records.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::manifest::Manifest;

use super::{Deployment, walk};
use crate::{
    Space, View, ViewError,
    data::cell::{CellId, Generation, target::INPUT},
};

/// The tables, indexes (`table.index`) and derived values that each versioned value has read.
pub type Inputs = BTreeMap<String, BTreeSet<String>>;

/// Among the stored index names, this and a derived value's name give its generation. On its own,
/// it gives that of the reader records. It sorts before all index names.
const MARK: char = '#';

impl Deployment {
    /// The generation of a derived value's cells.
    pub(crate) fn generation_of(&self, name: &str) -> Generation {
        let names = self.index_names.iter();
        let mut kept = names.map_while(|(key, number)| Some((key.strip_prefix(MARK)?, number)));
        let number = kept.find(|(key, _)| *key == name);
        number
            .and_then(|(_, number)| number.parse().ok())
            .map_or(self.generation, Generation)
    }

    /// The generation of its reader records.
    pub(crate) fn reader_generation(&self) -> Generation {
        self.generation_of("")
    }

    /// A cell as reader records name it.
    pub(crate) fn as_reader(&self, id: &CellId) -> CellId {
        id.as_reader(self.generation_of(id.name()), self.reader_generation())
    }

    /// The inverse of [`Self::as_reader`]; `None` for a cell of another deployment.
    pub(crate) fn reader(&self, stored: CellId) -> Option<CellId> {
        let (id, of) = stored.of_reader(self.reader_generation())?;
        (of == self.generation_of(id.name())).then_some(id)
    }

    /// The key prefix of all input records.
    pub(crate) fn input_records(&self) -> Vec<u8> {
        let mut key = self.reader_generation().readers();
        key.push(INPUT);
        key
    }

    /// The key that records an input of a derived value.
    pub(crate) fn input_key(&self, name: &str, input: &[u8]) -> Vec<u8> {
        let reader = self.generation_of(name).named(name);
        [&self.input_records(), reader.as_bytes(), b"\0", input].concat()
    }

    pub(super) fn has_versions(&self) -> bool {
        let mut values = self.manifest.derived.values();
        values.any(|value| value.version.is_some())
    }
}

/// The recorded inputs of a deployment's versioned values.
///
/// # Errors
/// If the state cannot be read.
pub fn inputs(view: &dyn View, deployment: &Deployment) -> Result<Inputs, ViewError> {
    let mut inputs = Inputs::new();
    let values = deployment.manifest.derived.iter();
    for (name, _) in values.filter(|(_, value)| value.version.is_some()) {
        let (prefix, all) = (deployment.input_key(name, &[]), (usize::MAX, usize::MAX));
        let records = walk::scan_chunk(view, Space::Readers, &prefix, &[], all, &|_| true)?;
        let names = records.found.iter().map(|(key, _)| &key[prefix.len()..]);
        let names = names.map(|input| String::from_utf8_lossy(input).into_owned());
        inputs.insert(name.clone(), names.collect());
    }
    Ok(inputs)
}

/// Why each derived value of `after` is recomputed. The others keep their cells.
pub(super) fn recomputed(
    before: &Manifest,
    after: &Manifest,
    inputs: &Inputs,
) -> BTreeMap<String, String> {
    let mut reasons = BTreeMap::new();
    for (name, new) in &after.derived {
        let why = match before.derived.get(name) {
            None => "it is new",
            Some(_) if new.version.is_none() => "it has no version",
            Some(old) if old.version != new.version => "its version changes",
            Some(old) if old != new => "its declaration changes",
            Some(_) => continue,
        };
        reasons.insert(name.clone(), why.to_owned());
    }
    loop {
        let changes = |input: &&String| match before.derived.contains_key(*input) {
            true => reasons.contains_key(*input) || !after.derived.contains_key(*input),
            false => !is_unchanged(before, after, input),
        };
        let mut kept = after
            .derived
            .keys()
            .filter(|name| !reasons.contains_key(*name));
        let affected = kept.find_map(|name| Some((name, inputs.get(name)?.iter().find(changes)?)));
        let Some((name, input)) = affected else {
            return reasons;
        };
        reasons.insert(name.clone(), format!("its input {input} changes"));
    }
}

/// Whether a table has the same fields, and an index the same definition too.
fn is_unchanged(before: &Manifest, after: &Manifest, input: &str) -> bool {
    let (table, index) = input.split_once('.').unwrap_or((input, ""));
    let tables = before.tables.get(table).zip(after.tables.get(table));
    tables.is_some_and(|(old, new)| {
        (&old.fields, &old.renamed) == (&new.fields, &new.renamed)
            && old.indexes.get(index) == new.indexes.get(index)
    })
}

/// The derived values that keep their cells when `after` replaces `before`.
pub(super) fn kept(
    view: &dyn View,
    before: &Deployment,
    after: &Manifest,
) -> Result<BTreeSet<String>, ViewError> {
    let recomputed = recomputed(&before.manifest, after, &inputs(view, before)?);
    let names = after.derived.keys();
    Ok(names
        .filter(|name| !recomputed.contains_key(*name))
        .cloned()
        .collect())
}

/// Records in a new deployment's stored names which generations it inherits.
pub(super) fn inherit(
    names: &mut BTreeMap<String, String>,
    before: &Deployment,
    kept: &BTreeSet<String>,
) {
    names.retain(|name, _| !name.starts_with(MARK));
    let readers = (!kept.is_empty()).then_some("");
    for name in kept.iter().map(String::as_str).chain(readers) {
        names.insert(
            format!("{MARK}{name}"),
            before.generation_of(name).0.to_string(),
        );
    }
}

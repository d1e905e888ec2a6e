//! Chooses the tokenizer of each text index that a deployment builds. A new index gets the newest,
//! and an existing one keeps its own until its declaration asks for another.

use flower_api::{features::FeatureLevel, manifest::Manifest};

use super::Deployment;
use crate::{
    View, ViewError,
    data::{
        text::{Tokenizer, V2_SUFFIX},
        view::feature_level,
    },
};

impl Deployment {
    /// The version of a text index; `None` if there is no such text index.
    fn tokenizer(&self, table: &str, index: &str) -> Option<Tokenizer> {
        let declared = self.manifest.tables.get(table)?.indexes.get(index)?;
        let physical = self.stored_index(table, index);
        Some(Tokenizer::of(declared.search.as_ref()?, physical))
    }

    /// The manifest with the versions that the text indexes have, instead of those they declare.
    pub(crate) fn manifest_with_tokenizers(&self) -> Manifest {
        let mut manifest = self.manifest.clone();
        for (name, table) in &mut manifest.tables {
            for (index, declared) in &mut table.indexes {
                if let Some((search, tokenizer)) =
                    declared.search.as_mut().zip(self.tokenizer(name, index))
                {
                    search.version = tokenizer as u32;
                }
            }
        }
        manifest
    }
}

/// The end of the stored name of an index that is about to be built.
pub(super) fn suffix(
    view: &dyn View,
    before: Option<&Deployment>,
    after: &Manifest,
    (table, index): (&str, &str),
) -> Result<&'static str, ViewError> {
    let is_text = after.tables[table].indexes[index].search.is_some();
    let is_old = before.and_then(|before| before.tokenizer(table, index)) == Some(Tokenizer::V1);
    let is_new = is_text && !is_old && feature_level(view)? >= FeatureLevel::WORKFLOWS;
    Ok(if is_new { V2_SUFFIX } else { "" })
}

/// The feature level that the new text indexes of a bundle need. `running` loads the bundle that it
/// replaces.
pub(crate) fn level_for_new_indexes(
    after: &Manifest,
    running: impl FnOnce() -> Result<Option<std::sync::Arc<Deployment>>, ViewError>,
) -> Result<FeatureLevel, ViewError> {
    let mut searches = Vec::new();
    for (name, table) in &after.tables {
        let indexes = table
            .indexes
            .iter()
            .filter(|(_, index)| index.search.is_some());
        searches.extend(indexes.map(|(index, _)| (name, index)));
    }
    if searches.is_empty() {
        return Ok(FeatureLevel::BASE);
    }
    let running = running()?;
    let exists = |(table, index): &(&String, &String)| {
        running
            .as_ref()
            .is_some_and(|running| running.tokenizer(table, index).is_some())
    };
    Ok(match searches.iter().all(exists) {
        true => FeatureLevel::BASE,
        false => FeatureLevel::WORKFLOWS,
    })
}

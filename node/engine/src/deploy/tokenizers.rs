//! Chooses the tokenizer of each text index that a deployment builds. A new index gets the newest,
//! and an existing one keeps its own until its declaration asks for another.

use flower_api::manifest::Manifest;

use super::Deployment;
use crate::data::text::{Tokenizer, V2_SUFFIX};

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
    before: Option<&Deployment>,
    after: &Manifest,
    (table, index): (&str, &str),
) -> &'static str {
    let is_text = after.tables[table].indexes[index].search.is_some();
    let is_old = before.and_then(|before| before.tokenizer(table, index)) == Some(Tokenizer::V1);
    if is_text && !is_old { V2_SUFFIX } else { "" }
}

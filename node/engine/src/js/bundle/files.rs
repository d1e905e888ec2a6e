//! Adds kinds of files to a manifest.

use flower_api::{
    files::{FileKind, OBJECT},
    manifest::{FieldType, Index, Manifest},
};

/// Gives each kind's table the key of its objects, with an index for the sweep. No application can
/// declare that field, so a deployment cannot turn rows into files, or files into plain rows.
pub(super) fn add(manifest: &mut Manifest, kinds: Vec<(String, FileKind)>) {
    for (name, kind) in kinds {
        let Some(table) = manifest.tables.get_mut(&name) else {
            continue;
        };
        let index = Index {
            on: vec![OBJECT.to_owned()],
            ..Index::default()
        };
        let key = FieldType::Text { max: None };
        table.fields.push((OBJECT.to_owned(), key));
        table.indexes.insert(OBJECT.to_owned(), index);
        manifest.files.insert(name, kind);
    }
}

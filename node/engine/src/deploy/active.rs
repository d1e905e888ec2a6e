//! Cached lookup of the active deployment.

use std::sync::Arc;

use bytes::Bytes;
use flower_api::Revision;

use crate::{Space, View, ViewError, data::key::meta};

/// Parses the active deployment's record only when its bytes change.
#[derive(Debug, Default)]
pub struct ActiveCache {
    record: Option<Bytes>,
    parsed: Option<(Arc<str>, Revision)>,
}

impl ActiveCache {
    /// The hash and activation revision of the deployment that is active in `view`.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn get(&mut self, view: &dyn View) -> Result<Option<(Arc<str>, Revision)>, ViewError> {
        let record = view.get(Space::Meta, meta::ACTIVE)?;
        if record != self.record {
            self.parsed = record
                .as_deref()
                .map(super::record::decode_active)
                .transpose()?
                .map(|active| (active.hash.into(), active.revision));
            self.record = record;
        }
        Ok(self.parsed.clone())
    }
}

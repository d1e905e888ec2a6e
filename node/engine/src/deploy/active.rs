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
            self.parsed = record.as_deref().map(|new| self.parse(new)).transpose()?;
            self.record = record;
        }
        Ok(self.parsed.clone())
    }

    fn parse(&self, record: &[u8]) -> Result<(Arc<str>, Revision), ViewError> {
        if let Some((hash, _)) = &self.parsed
            && let Some(revision) = revision_of(hash, record)
        {
            return Ok((hash.clone(), revision));
        }
        let active = super::record::decode_active(record)?;
        Ok((active.hash.into(), active.revision))
    }
}

/// The revision in a record that has only this hash besides. Tenants' records differ in no more.
fn revision_of(hash: &str, record: &[u8]) -> Option<Revision> {
    let rest = record.strip_prefix(br#"{"hash":""#)?;
    let rest = rest.strip_prefix(hash.as_bytes())?;
    let rest = rest.strip_prefix(br#"","revision":"#)?;
    let digits = str::from_utf8(rest.strip_suffix(b"}")?).ok()?;
    digits.parse().ok().map(Revision)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        PatchBuilder,
        data::view::MemoryView,
        deploy::record::{Active, encode_active},
    };

    #[test]
    fn the_cache_follows_every_change_of_the_record() {
        let (mut view, mut cache) = (MemoryView::default(), ActiveCache::default());
        assert_eq!(cache.get(&view).unwrap(), None);
        for (hash, revision, owner) in [
            ("ab", 1, None),
            ("ab", 22, None),
            ("abc", 22, None),
            ("abc", 3, Some("app")),
        ] {
            let record = encode_active(&Active {
                hash: hash.into(),
                revision: Revision(revision),
                managed_by: owner.map(Into::into),
            });
            assert_eq!(revision_of(hash, &record).is_some(), owner.is_none());
            let mut patch = PatchBuilder::new();
            patch.put(Space::Meta, meta::ACTIVE, record);
            view.apply(&patch.seal());
            let expected = Some((hash.into(), Revision(revision)));
            assert_eq!(cache.get(&view).unwrap(), expected);
        }
    }
}

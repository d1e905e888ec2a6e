//! Finds the job declarations of many partitions without parsing a bundle for each.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::Revision;

use crate::{
    Deployment, View, ViewError,
    deploy::{self, ActiveCache, Layout},
};

const MAX_BUNDLES: usize = 8;

/// A cache of deployments without their source.
#[derive(Default)]
pub struct Declarations {
    active: ActiveCache,
    /// By hash, and for `_` by activation revision too, because its layout is slow to read.
    loaded: BTreeMap<(Arc<str>, Option<Revision>), Option<Deployment>>,
}

impl Declarations {
    /// The active deployment of a partition, if it declares jobs, migrations or expiring rows.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn get(&mut self, view: &dyn View) -> Result<Option<&Deployment>, ViewError> {
        let Some((hash, since)) = self.active.get(view)? else {
            return Ok(None);
        };
        let key = (hash, (!view.is_named_partition()).then_some(since));
        if !self.loaded.contains_key(&key) {
            if self.loaded.len() >= MAX_BUNDLES {
                self.loaded.clear();
            }
            let full = deploy::load(view, &key.0)?.filter(|d| {
                !(d.manifest.jobs.is_empty() && d.manifest.migrations.is_empty())
                    || super::expiry::tables(&d.manifest).next().is_some()
            });
            let light = full.map(|full| Deployment {
                source: "".into(),
                ..Arc::unwrap_or_clone(full)
            });
            self.loaded.insert(key.clone(), light);
        }
        let Some(Some(deployment)) = self.loaded.get_mut(&key) else {
            return Ok(None);
        };
        if view.is_named_partition() {
            Layout::read(view, &key.0)?.apply(deployment)?;
        }
        Ok(Some(deployment))
    }
}

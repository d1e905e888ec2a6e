//! Reports which variables the bundles of a group need, and which of them this node lacks.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::report::VariableStatus;
use flower_engine::{View, ViewError, deploy, partition};
use flower_group::group::{
    Group,
    variables::{Declarations, declarations},
};
use parking_lot::Mutex;

use super::last_read::{LastRead, READ_LIMIT};

/// Partitions on an earlier bundle that one report examines.
const PARTITIONS: usize = 1_000;

#[derive(Default)]
pub(super) struct VariableSurvey {
    bundles: Arc<Bundles>,
    declared: LastRead<Option<Declarations>>,
}

/// The declarations of the bundles in use, by hash, so that a report need not load them.
#[derive(Default)]
struct Bundles(Mutex<BTreeMap<String, Declarations>>);

impl VariableSurvey {
    /// `None` if the state cannot be read.
    pub async fn status(&self, group: &Group) -> Option<VariableStatus> {
        let (bundles, view) = (self.bundles.clone(), group.consensus.view());
        let read = move || Ok(bundles.declared(&*view).ok());
        let declared = self.declared.refresh(&group.env, read).await.ok()??;
        let found = group.env.within(READ_LIMIT, group.variables(&declared));
        let missing = found.await.map(|found| found.unusable());
        let required = declared.into_iter().filter(|(_, optional)| !optional);
        Some(VariableStatus {
            required: required.map(|(name, _)| name).collect(),
            missing: missing.unwrap_or_default(),
        })
    }
}

impl Bundles {
    /// A variable is optional only if it is so in every bundle.
    fn declared(&self, view: &dyn View) -> Result<Declarations, ViewError> {
        let bundles = partition::bundles_in_use(view, PARTITIONS)?;
        let mut known = self.0.lock();
        known.retain(|hash, _| bundles.contains_key(hash));
        for (hash, partition) in bundles {
            if !known.contains_key(&hash)
                && let Some(bundle) = deploy::load(&partition.within(view), &hash)?
            {
                known.insert(hash, declarations(&bundle.manifest));
            }
        }
        let mut all = BTreeMap::new();
        for (name, optional) in known.values().flatten() {
            *all.entry(name.clone()).or_insert(true) &= optional;
        }
        Ok(all.into_iter().collect())
    }
}

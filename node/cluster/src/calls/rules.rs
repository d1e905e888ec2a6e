//! Access checks that need only an application's declarations, and so precede routing, admission
//! and evaluation. Workers check every call again.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use flower_api::{
    access::{Caller, unauthenticated},
    actions::Action,
    manifest::{Function, FunctionKind},
    watch::Query,
    wire::Problem,
};
use flower_engine::{
    Deployment, View, ViewError, deploy,
    partition::{Partition, catalog},
};
use flower_group::workers::problems::no_application;
use parking_lot::Mutex;

use super::{Denial, Dispatcher};
use crate::protocol::Result;

/// Bundles whose declarations stay in memory.
const BUNDLES: usize = 8;

/// The declarations of one bundle that end users can reach.
pub struct Rules {
    /// The functions that have an access rule.
    functions: BTreeMap<String, Function>,
    /// The endpoints, by name.
    pub endpoints: BTreeMap<String, Action>,
    /// Whether the application revokes tokens.
    pub has_revocations: bool,
}

/// The request of an end user.
pub enum UserRequest<'a> {
    /// A call of this function.
    Function(&'a str),
    /// At least one of these queries, or any query if the list is empty.
    Watch(&'a [Query]),
}

impl Rules {
    fn of(deployment: &Deployment) -> Self {
        let manifest = &deployment.manifest;
        let functions = manifest
            .functions
            .iter()
            .map(|(name, f)| (name.clone(), f.clone()));
        let actions = manifest
            .actions
            .iter()
            .map(|(name, a)| (name.clone(), a.signature()));
        let mut endpoints = manifest.actions.clone();
        endpoints.retain(|_, action| action.endpoint);
        Self {
            functions: functions
                .chain(actions)
                .filter(|(_, f)| f.allow.is_some())
                .collect(),
            endpoints,
            has_revocations: manifest
                .tables
                .contains_key(flower_group::users::revocations::TABLE),
        }
    }

    fn denial(&self, caller: &Caller, wanted: &UserRequest<'_>) -> Option<Problem> {
        let query = |name: &str| {
            let declared = self.functions.get(name);
            caller.denial(name, declared.filter(|f| f.kind == FunctionKind::Query))
        };
        match wanted {
            UserRequest::Function(name) => caller.denial(name, self.functions.get(*name)),
            UserRequest::Watch([]) if *caller != Caller::Anonymous => None,
            UserRequest::Watch([]) if self.functions.keys().any(|name| query(name).is_none()) => {
                None
            }
            UserRequest::Watch([]) => Some(unauthenticated(
                "no query allows anonymous callers; send a token in the header \
                 'Authorization: Bearer <token>'",
            )),
            UserRequest::Watch(all) if all.iter().any(|watched| query(&watched.name).is_none()) => {
                None
            }
            UserRequest::Watch(all) => query(&all[0].name),
        }
    }
}

/// The rules of recently used bundles, by hash.
#[derive(Default)]
pub(super) struct RuleCache(Mutex<VecDeque<(String, Arc<Rules>)>>);

impl RuleCache {
    fn get(
        &self,
        hash: &str,
        load: impl FnOnce() -> std::result::Result<Option<Arc<Deployment>>, ViewError>,
    ) -> std::result::Result<Option<Arc<Rules>>, ViewError> {
        let mut known = self.0.lock();
        if let Some((_, rules)) = known.iter().find(|(known, _)| known == hash) {
            return Ok(Some(rules.clone()));
        }
        let rules = load()?.map(|deployment| Arc::new(Rules::of(&deployment)));
        if let Some(rules) = &rules {
            known.truncate(BUNDLES - 1);
            known.push_front((hash.to_owned(), rules.clone()));
        }
        Ok(rules)
    }

    /// The rules of a partition that this group serves, or else those of the cluster's application.
    fn applicable(
        &self,
        group: &dyn View,
        partition: &Partition,
    ) -> std::result::Result<Option<Arc<Rules>>, ViewError> {
        let view = partition.within(group);
        if partition.refusal(group)?.is_none()
            && let Some((hash, ..)) = deploy::active(&view)?
        {
            return self.get(&hash, || deploy::load(&view, &hash));
        }
        if let Some((hash, ..)) = deploy::active(group)? {
            return self.get(&hash, || deploy::load(group, &hash));
        }
        match catalog::config(group)?.and_then(|config| config.bundle) {
            Some(hash) => self.get(&hash, || deploy::load_shared(group, &hash).map(Some)),
            None => Ok(None),
        }
    }
}

impl Dispatcher {
    /// The declarations that apply to a partition, as far as this node knows.
    pub fn rules(&self, partition: &Partition) -> Result<Option<Arc<Rules>>> {
        let group = &self.group;
        group.stored(self.rules.applicable(&*group.consensus.view(), partition))
    }

    /// Why the declarations deny this to an end user. Other callers are never denied here.
    pub fn denial(
        &self,
        partition: &Partition,
        caller: &Caller,
        wanted: &UserRequest<'_>,
    ) -> Result<Denial> {
        if !caller.is_end_user() {
            return Ok(None);
        }
        self.group.takes_part()?;
        let denial = match self.rules(partition)? {
            Some(rules) => rules.denial(caller, wanted),
            None => Some(no_application()),
        };
        Ok(denial.map(Box::new))
    }
}

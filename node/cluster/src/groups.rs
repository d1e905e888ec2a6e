//! The addresses of the other groups, and the node to use in each.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use bytes::Bytes;
use flower_api::{
    GroupId, errors,
    ids::ClusterId,
    partitions::{GroupAddresses, NodeAddress},
    wire::Problem,
};
use flower_engine::{
    Space, View, ViewError,
    partition::{Partition, catalog},
};
use flower_group::workers::problems::unreadable;
use flower_raft::Consensus;
use flower_runtime::env::{Env, Mono};
use parking_lot::Mutex;

use crate::protocol::Result;

/// Cached routes; the cache is cleared when it is full.
const MAX_ROUTES: usize = 50_000;
/// After a node has failed a mutation, a follower is good enough for this long, because the leader
/// may be unreachable from here.
const SEEK_PAUSE: Duration = Duration::from_secs(10);

/// What this node knows about the other groups.
pub struct Groups {
    env: Env,
    consensus: Consensus,
    /// The number of requests that were passed on to them.
    pub proxied: AtomicU64,
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    record: Option<Bytes>,
    /// Whether the node had its cluster id when `record` was read. A restore sets the id last.
    identified: bool,
    addresses: Arc<[GroupAddresses]>,
    /// Whether the stored addresses are those of the cluster that this one was copied from.
    foreign: bool,
    /// Whether they belong to no cluster, because this group was restored to replace a lost one.
    unowned: bool,
    /// The position of the node to use in each group, for mutations and for other requests.
    preferred: BTreeMap<(GroupId, bool), usize>,
    /// When a node of each group last failed a mutation.
    failed: BTreeMap<GroupId, Mono>,
    routes: BTreeMap<Partition, GroupId>,
}

impl Cache {
    /// Prefers the next node, unless a concurrent request already does.
    fn pass_over(&mut self, contact: &Contact) {
        let position = self.preferred.get_mut(&(contact.group, contact.writes));
        if let Some(position) = position.filter(|position| **position == contact.position) {
            *position = position.wrapping_add(1);
        }
    }

    fn is_current(&self, record: Option<&Bytes>, identified: bool) -> bool {
        self.record.as_ref() == record && self.identified == identified
    }

    fn update(
        &mut self,
        record: Option<Bytes>,
        config: catalog::Config,
        cluster: Option<&ClusterId>,
    ) {
        let ours = cluster.is_some() && config.cluster.as_ref() == cluster;
        self.foreign = !ours && config.groups.len() > 1;
        self.unowned = config.cluster.is_none();
        self.addresses = if ours {
            config.groups.into()
        } else {
            Arc::default()
        };
        (self.record, self.identified) = (record, cluster.is_some());
    }
}

/// The node to try next.
pub struct Contact {
    /// Its ports.
    pub address: NodeAddress,
    /// The size of its group.
    pub nodes: usize,
    /// Its group.
    pub group: GroupId,
    writes: bool,
    position: usize,
}

impl Groups {
    /// Knows no group yet.
    pub fn new(env: &Env, consensus: &Consensus) -> Self {
        Self {
            env: env.clone(),
            consensus: consensus.clone(),
            proxied: AtomicU64::new(0),
            cache: Mutex::default(),
        }
    }

    /// The registered groups; empty if there are none.
    pub fn addresses(&self) -> Result<Arc<[GroupAddresses]>> {
        let mut cache = self.cache.lock();
        self.refresh(&mut cache)
            .map_err(|error| unreadable(&self.env.tasks, &error))?;
        Ok(cache.addresses.clone())
    }

    fn refresh(&self, cache: &mut Cache) -> std::result::Result<(), ViewError> {
        let view = self.consensus.view();
        let record = view.get(Space::Meta, catalog::CONFIG)?;
        let me = self.consensus.me();
        if !cache.is_current(record.as_ref(), me.has_cluster()) {
            let config = catalog::config(&*view)?.unwrap_or_default();
            cache.update(record, config, me.cluster().as_ref());
        }
        Ok(())
    }

    /// Whether this is a restored or forked group that has yet to learn the new addresses.
    pub fn is_stranded(&self) -> bool {
        self.addresses().is_ok() && self.cache.lock().foreign
    }

    /// Whether this group replaces a lost one and has yet to be registered again.
    pub(crate) fn is_rejoining(&self) -> bool {
        self.consensus.me().recovery().is_some() && self.is_stranded() && self.cache.lock().unowned
    }

    /// The node to use in `group`. Nodes start with different choices, which spreads the load.
    pub fn contact(&self, group: GroupId, addresses: &[GroupAddresses]) -> Result<Contact> {
        self.contact_for(group, addresses, false)
    }

    /// Like [`Self::contact`]. Requests that write find their way to the group's leader.
    pub fn contact_for(
        &self,
        group: GroupId,
        addresses: &[GroupAddresses],
        writes: bool,
    ) -> Result<Contact> {
        let nodes = addresses
            .get(group.0 as usize)
            .map_or(&[][..], |group| &group.nodes);
        let first = self.consensus.me().member.0 as usize;
        let position = *self
            .cache
            .lock()
            .preferred
            .entry((group, writes))
            .or_insert(first);
        let address = position
            .checked_rem(nodes.len())
            .map(|at| nodes[at].clone());
        let address =
            address.ok_or_else(|| unavailable(group, "its addresses are not registered"))?;
        Ok(Contact {
            address,
            nodes: nodes.len(),
            group,
            writes,
            position,
        })
    }

    /// Moves on to the group's next node after a failure.
    pub fn avoid(&self, contact: &Contact) {
        let mut cache = self.cache.lock();
        if contact.writes {
            cache.failed.insert(contact.group, self.env.clock.mono());
        }
        cache.pass_over(contact);
    }

    /// Moves on to the group's next node, because this one is a follower.
    pub fn seek_leader(&self, contact: &Contact) {
        let (mut cache, now) = (self.cache.lock(), self.env.clock.mono());
        if cache
            .failed
            .get(&contact.group)
            .is_none_or(|at| now - *at >= SEEK_PAUSE)
        {
            cache.pass_over(contact);
        }
    }

    /// The group that last held a partition, if this node remembers.
    pub fn route(&self, partition: &Partition) -> Option<GroupId> {
        self.cache.lock().routes.get(partition).copied()
    }

    /// Remembers or forgets where a partition is.
    pub fn set_route(&self, partition: &Partition, group: Option<GroupId>) {
        let routes = &mut self.cache.lock().routes;
        if routes.len() >= MAX_ROUTES {
            routes.clear();
        }
        match group {
            Some(group) => routes.insert(partition.clone(), group),
            None => routes.remove(partition),
        };
    }
}

/// The error for a group that does not respond.
pub fn unavailable(group: GroupId, why: &str) -> Box<Problem> {
    let detail =
        format!("group {group} is unavailable: {why}. Check it with `flower status`, then retry");
    Box::new(errors::GROUP_UNAVAILABLE.problem(detail).retryable())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_addresses_are_not_trusted_before_the_node_has_its_cluster_id() {
        let id = ClusterId("live".into());
        let record = Some(Bytes::from_static(b"config"));
        let group = |number| GroupAddresses {
            group: GroupId(number),
            nodes: Vec::new(),
        };
        // The replacement of a lost group belongs to no cluster until it is registered.
        for (owner, foreign) in [(None, true), (Some(id.clone()), false)] {
            let config = catalog::Config {
                cluster: owner,
                groups: vec![group(0), group(1)],
                ..Default::default()
            };
            let mut cache = Cache::default();
            cache.update(record.clone(), config.clone(), None);
            assert!(cache.foreign && cache.addresses.is_empty());
            assert!(!cache.is_current(record.as_ref(), true));
            cache.update(record.clone(), config, Some(&id));
            assert!(cache.is_current(record.as_ref(), true));
            assert_eq!(cache.foreign, foreign);
        }
    }
}

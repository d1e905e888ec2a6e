//! Sorts watch events by cluster, and keeps one worker running for each cluster.

use std::{
    collections::{BTreeMap, HashMap},
    mem,
    sync::Arc,
};

use kube::{ResourceExt, core::DeserializeGuard, runtime::watcher::Event};
use tokio::{
    sync::{Semaphore, watch},
    task::JoinHandle,
};

use super::{
    declared::{Cluster, Declared, Key, Tenant},
    objects::Objects,
    worker,
};
use crate::{
    context::Ctx,
    crd::{FlowerCluster, partition::FlowerPartition},
};

/// Concurrent writes to the API server, over all clusters.
const WRITES: usize = 16;

/// The latest known state of every cluster and its FlowerPartitions.
pub(super) struct Cache {
    ctx: Arc<Ctx>,
    writes: Arc<Semaphore>,
    entries: HashMap<Key, Entry>,
    /// Lists in progress. Each replaces the cached objects once it is complete.
    listed_clusters: HashMap<Key, Cluster>,
    listed_tenants: HashMap<Key, BTreeMap<String, Arc<Tenant>>>,
    /// Workers start only when both kinds have been listed, so that none acts on a partial view.
    has_clusters: bool,
    has_tenants: bool,
}

struct Entry {
    declared: watch::Sender<Declared>,
    worker: Option<JoinHandle<()>>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        if let Some(worker) = &self.worker {
            worker.abort();
        }
    }
}

impl Cache {
    pub fn new(ctx: Arc<Ctx>) -> Self {
        Self {
            ctx,
            writes: Arc::new(Semaphore::new(WRITES)),
            entries: HashMap::new(),
            listed_clusters: HashMap::new(),
            listed_tenants: HashMap::new(),
            has_clusters: false,
            has_tenants: false,
        }
    }

    pub fn cluster_event(&mut self, event: Event<DeserializeGuard<FlowerCluster>>) {
        match event {
            Event::Init => self.listed_clusters.clear(),
            Event::InitApply(object) => {
                if let (key, Some(cluster)) = read_cluster(object) {
                    self.listed_clusters.insert(key, cluster);
                }
            }
            Event::InitDone => {
                self.has_clusters = true;
                let mut listed = mem::take(&mut self.listed_clusters);
                for key in self.keys_with(&listed) {
                    self.set_cluster(&key, listed.remove(&key));
                }
            }
            Event::Apply(object) => {
                let (key, cluster) = read_cluster(object);
                self.set_cluster(&key, cluster);
            }
            Event::Delete(object) => self.set_cluster(&read_cluster(object).0, None),
        }
    }

    pub fn partition_event(&mut self, event: Event<DeserializeGuard<FlowerPartition>>) {
        match event {
            Event::Init => self.listed_tenants.clear(),
            Event::InitApply(object) => {
                if let Some((key, tenant)) = read_tenant(object) {
                    let tenants = self.listed_tenants.entry(key).or_default();
                    tenants.insert(tenant.name.clone(), tenant);
                }
            }
            Event::InitDone => {
                self.has_tenants = true;
                let mut listed = mem::take(&mut self.listed_tenants);
                for key in self.keys_with(&listed) {
                    self.update(&key, |declared| {
                        declared.tenants = listed.remove(&key).unwrap_or_default();
                        true
                    });
                }
            }
            Event::Apply(object) => {
                if let Some((key, tenant)) = read_tenant(object) {
                    self.update(&key, |declared| {
                        let name = tenant.name.clone();
                        let before = declared.tenants.insert(name, Arc::clone(&tenant));
                        before.is_none_or(|before| tenant.needs_attention_since(&before))
                    });
                }
            }
            Event::Delete(object) => {
                if let Some((key, tenant)) = read_tenant(object) {
                    self.update(&key, |declared| {
                        declared.tenants.remove(&tenant.name).is_some()
                    });
                }
            }
        }
    }

    /// The cached keys and the listed ones, each once.
    fn keys_with<T>(&self, listed: &HashMap<Key, T>) -> Vec<Key> {
        let new = listed.keys().filter(|key| !self.entries.contains_key(key));
        self.entries.keys().chain(new).cloned().collect()
    }

    fn set_cluster(&mut self, key: &Key, cluster: Option<Cluster>) {
        self.update(key, |declared| {
            let changed = declared.cluster != cluster;
            declared.cluster = cluster;
            changed
        });
    }

    /// Applies a change, and wakes the cluster's worker if `change` returns true.
    fn update(&mut self, key: &Key, change: impl FnOnce(&mut Declared) -> bool) {
        let entry = self.entries.entry(key.clone()).or_insert_with(|| Entry {
            declared: watch::Sender::new(Declared::default()),
            worker: None,
        });
        entry.declared.send_if_modified(change);
        let unused = {
            let declared = entry.declared.borrow();
            declared.cluster.is_none() && declared.tenants.is_empty()
        };
        if unused {
            self.entries.remove(key);
        } else if self.has_clusters && self.has_tenants && entry.worker.is_none() {
            let objects = Objects {
                ctx: Arc::clone(&self.ctx),
                key: key.clone(),
                writes: Arc::clone(&self.writes),
            };
            let declared = entry.declared.subscribe();
            entry.worker = Some(tokio::spawn(worker::run(objects, declared)));
        }
    }
}

/// A malformed FlowerCluster counts as missing; its own controller reports the error.
fn read_cluster(object: DeserializeGuard<FlowerCluster>) -> (Key, Option<Cluster>) {
    let key = Key {
        namespace: object.namespace().unwrap_or_default(),
        name: object.name_any(),
    };
    (key, object.0.ok().and_then(Cluster::of))
}

fn read_tenant(object: DeserializeGuard<FlowerPartition>) -> Option<(Key, Arc<Tenant>)> {
    let (namespace, name) = (object.namespace().unwrap_or_default(), object.name_any());
    match object.0 {
        Ok(object) => {
            let name = object.spec.cluster_name.clone();
            Some((Key { namespace, name }, Arc::new(Tenant::of(object))))
        }
        Err(error) => {
            tracing::warn!(namespace, name, %error, "ignoring a malformed FlowerPartition");
            None
        }
    }
}

//! Files; see `docs/guide/files.md`.
//!
//! The node that receives a request moves the bytes between its client and the store. It reaches
//! the file's row through built-in functions, which run in the partition's group like any other.

mod archives;
mod backlog;
mod check;
mod copies;
mod damage;
mod download;
pub mod grant;
pub(crate) mod locate;
mod maintenance;
pub mod media;
mod owner;
mod rows;
mod slots;
mod sources;
mod store;
mod survey;
mod sweep;
mod ticket;
mod upload;

use std::sync::Arc;

use flower_api::{
    ClusterId, errors,
    files::FileStoreStatus,
    limits::MIB,
    sizing::{self, MemoryPlan},
    wire::Problem,
};
use flower_backup::{Backups, archive::files::PART_BYTES};
use flower_engine::{
    admin::files::sweep::object_name,
    partition::{Partition, Successor},
};
use flower_group::group::Group;
use flower_runtime::{
    config::FileSettings,
    memory::{Owner, Reservation},
};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rand::{RngExt, rngs::StdRng};

use crate::{calls::Dispatcher, coordinator::Coordinator};
pub use check::Depth;
pub use download::File;
pub use rows::{FileCaller, Rows};
use slots::TransferSlots;
use store::{Store, StoreError};
pub use upload::Upload;

type Result<T> = std::result::Result<T, Box<Problem>>;

/// The part of a file that is in the buffers of a connection, including those of the kernel.
const BUFFER_BYTES: u64 = 128 << 10;
/// The characters of a cluster id that are escaped in keys.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_');

/// A node's access to the file store.
pub struct Files {
    group: Arc<Group>,
    cluster: Arc<Coordinator>,
    dispatcher: Arc<Dispatcher>,
    backups: Arc<Backups>,
    settings: FileSettings,
    store: Mutex<Option<Store>>,
    slots: TransferSlots,
    random: Mutex<StdRng>,
    jobs: maintenance::Jobs,
    ownership: owner::Ownership,
    damage: damage::KnownDamage,
    /// The bytes of the parts that may be on their way to or from a backup.
    copy_bytes: tokio::sync::Semaphore,
}

impl Files {
    /// `None` unless a store is configured.
    pub fn new(
        cluster: &Arc<Coordinator>,
        dispatcher: &Arc<Dispatcher>,
        backups: &Arc<Backups>,
        plan: Option<MemoryPlan>,
    ) -> Option<Arc<Self>> {
        let group = &cluster.group;
        let limit = plan.map_or(512 * MIB, |plan| plan.limit_bytes);
        let bytes = sizing::files_bytes(limit);
        group.env.memory().set_ceiling(Owner::Transfers, bytes);
        Some(Arc::new(Self {
            settings: group.settings.files.clone()?,
            group: group.clone(),
            cluster: cluster.clone(),
            dispatcher: dispatcher.clone(),
            backups: backups.clone(),
            store: Mutex::default(),
            slots: TransferSlots::new(bytes),
            random: Mutex::new(group.env.seeds.child("files").rng()),
            jobs: maintenance::Jobs::default(),
            ownership: owner::Ownership::default(),
            damage: damage::KnownDamage::default(),
            copy_bytes: tokio::sync::Semaphore::new(PART_BYTES as usize),
        }))
    }

    /// Waits in line for the memory of an exchange with the store.
    async fn reserve(&self, bytes: u64) -> Reservation {
        let account = self.group.env.memory();
        account.reserve(Owner::Transfers, None, bytes).await
    }

    /// Whether a transfer waits for memory.
    fn is_contended(&self) -> bool {
        self.group.env.memory().is_contended(Owner::Transfers)
    }

    /// Reserves the buffers that a transfer holds while it waits for its client.
    async fn reserve_buffers(&self, partition: &Partition) -> Result<Reservation> {
        let env = &self.group.env;
        (env.reserve_memory(Owner::TransferBuffers, Some(partition), BUFFER_BYTES)).await
    }

    /// The error of a node without a store.
    pub fn disabled() -> Box<Problem> {
        let detail =
            "this node has no file store; set spec.files, or FLOWER_FILES_URL on every node";
        let problem = errors::FILES_DISABLED.problem(detail);
        Box::new(problem.setting("FLOWER_FILES_URL"))
    }

    /// The store's part of the node's report; `None` until it has been used.
    pub fn status(&self) -> Option<FileStoreStatus> {
        self.ownership.status()
    }

    /// Whether a promoted standby has taken this cluster's place, and reads its files.
    fn is_superseded(&self) -> bool {
        !matches!(Successor::of(&*self.group.consensus.view()), Ok(None))
    }

    /// The client. After a failure it is built again, which rereads the credentials.
    async fn store(&self) -> std::result::Result<Store, StoreError> {
        let known = self.store.lock().clone();
        if let Some(store) = known.filter(|store| !store.has_failed()) {
            return Ok(store);
        }
        let store = Store::open(&self.group, &self.settings.store).await?;
        Ok(self.store.lock().insert(store).clone())
    }

    fn cluster_id(&self) -> Result<ClusterId> {
        self.group.consensus.me().cluster().ok_or_else(|| {
            let why = "this node has not joined a cluster yet; use another node";
            Box::new(errors::NOT_READY.problem(why).retryable())
        })
    }

    /// The folder of this cluster. It writes and deletes nowhere else.
    fn own_folder(&self) -> Result<String> {
        Ok(utf8_percent_encode(&self.cluster_id()?.0, ESCAPED).to_string())
    }

    /// The folder of a partition's objects.
    fn folder_of(&self, partition: &Partition) -> Result<String> {
        Ok(format!("{}/files/{partition}", self.own_folder()?))
    }

    fn now_ms(&self) -> u64 {
        self.group.agreed_time.clock.wall_ms()
    }

    /// A name that no other object has.
    fn new_name(&self) -> String {
        object_name(self.now_ms(), self.random.lock().random())
    }

    /// The key that an object has, or will get, in a partition of this cluster. The rows of a restored
    /// cluster or an imported partition name another until their objects have been copied.
    fn own_key(&self, partition: &Partition, key: &str) -> Result<Option<String>> {
        let folder = self.folder_of(partition)?;
        let is_name = |name: &str| flower_engine::admin::files::sweep::created_ms(name).is_some();
        Ok(match key.split('/').collect::<Vec<_>>()[..] {
            [_, "files", _, name] if is_name(name) => Some(format!("{folder}/{name}")),
            _ => None,
        })
    }
}

fn overloaded(detail: &str) -> Box<Problem> {
    let problem = errors::OVERLOADED.problem(detail);
    Box::new(problem.retryable())
}

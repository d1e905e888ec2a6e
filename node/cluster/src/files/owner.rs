//! Makes sure that a cluster writes and deletes only in a folder of its own. Another cluster with the
//! same id has the same folder, and its sweep deletes whatever it has no row for.
//!
//! Not every store has conditional writes. A cluster therefore writes a claim first, and takes a
//! folder without an owner only if it then finds no claim of another cluster.

use std::time::Duration;

use flower_api::{errors, files::FileStoreStatus, wire::Problem};
use flower_store::sabotage::{Bug, has_bug};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use super::{
    Files,
    store::{self, Store, StoreError},
};
use crate::files::locate::folder_owner;

/// Identifies the cluster that the folder belongs to.
const OWNER: &str = "owner";
/// Exists if the folder had objects when the cluster took it. Its time says which those are.
pub(super) const INHERITED: &str = "inherited";
const CLAIMS: &str = "claims";
/// An older claim is left over from a crash. It exceeds the time limits of a claim's requests.
const CLAIM_MS: u64 = 300_000;
/// When a node first reads the owner, unless an upload comes earlier.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
pub(super) const PAUSE: Duration = Duration::from_secs(60);

/// Why the cluster may not use its folder at present.
pub(super) enum Refusal {
    /// With a message for operators.
    Taken(String),
    Store(StoreError),
    Cluster(Box<Problem>),
}

impl From<Refusal> for Box<Problem> {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Store(error) => error.into(),
            Refusal::Cluster(problem) => problem,
            Refusal::Taken(_) => {
                let detail = "another cluster with the same id owns this one's folder in the file \
                              store, so nothing was stored; run `flower files check`";
                errors::FILE_FOLDER_TAKEN.problem(detail).into()
            }
        }
    }
}

/// What a node knows about the owner of the folder.
#[derive(Default)]
pub(super) struct Ownership(Mutex<Knowledge>);

#[derive(Default)]
struct Knowledge {
    /// The last definite answer. It outlasts failures of the store and of group 0.
    is_own: bool,
    status: Option<FileStoreStatus>,
}

impl Ownership {
    pub fn status(&self) -> Option<FileStoreStatus> {
        self.0.lock().status.clone()
    }

    /// Sends no request once the folder is known to be the cluster's.
    pub async fn admit_upload(&self, files: &Files) -> Result<(), Refusal> {
        if self.0.lock().is_own {
            return Ok(());
        }
        Box::pin(self.verify(files)).await
    }

    /// Keeps the answer and the status current. Never returns.
    pub async fn keep_verifying(&self, files: &Files) {
        let group = &files.group;
        let mut pause = FIRST_PAUSE;
        loop {
            group.env.tick(pause.min(files.sweep_interval())).await;
            pause = PAUSE;
            if group.is_formed() && !files.is_superseded() {
                // The status has the failure.
                let _ = self.verify(files).await;
            }
        }
    }

    /// Reads the owner, and takes a folder that has none.
    pub async fn verify(&self, files: &Files) -> Result<(), Refusal> {
        let folder = files.own_folder().map_err(Refusal::Cluster)?;
        let notes = format!("{folder}/sweep");
        let identity = folder_owner(&files.cluster).await;
        let identity = identity.map_err(Refusal::Cluster)?;
        let is_own = async {
            let store = files.store().await?;
            match store.get(&format!("{notes}/{OWNER}")).await? {
                Some(owner) => Ok(owner == identity.as_bytes()),
                None => claim(&store, &folder, &identity, &files.new_name()).await,
            }
        };
        let is_ignored = has_bug(Bug::FolderOwnerIgnored);
        let is_own = is_own.await.map(|is_own| is_own || is_ignored);
        self.record(files, &notes, is_own)
    }

    fn record(
        &self,
        files: &Files,
        notes: &str,
        is_own: store::Result<bool>,
    ) -> Result<(), Refusal> {
        let mut known = self.0.lock();
        let status = known.status.get_or_insert_default();
        let is_own = is_own.map_err(|error| {
            // The first error stays, because each change of the status rewrites a condition.
            status.error.get_or_insert_with(|| error.to_string());
            Refusal::Store(error)
        })?;
        let error = (!is_own).then(|| {
            format!(
                "the file store's folder belongs to another cluster with the same id, so uploads are \
                 refused. Set FLOWER_FILES_URL (spec.files) to a new prefix or, if nothing needs \
                 that cluster's files, delete {notes}/{OWNER}"
            )
        });
        if let Some(why) = error.as_ref().filter(|_| !status.folder_taken) {
            error!("{why}");
        }
        status.folder_taken = !is_own;
        status.error.clone_from(&error);
        known.is_own = is_own;
        files.group.metrics.files.folder_taken.set((!is_own).into());
        error.map_or(Ok(()), |why| Err(Refusal::Taken(why)))
    }
}

/// Takes the folder unless it has an owner by now, and returns whether it is this cluster's. Several
/// of its nodes may do that at once, each with a `unique` name.
async fn claim(store: &Store, folder: &str, identity: &str, unique: &str) -> store::Result<bool> {
    let notes = format!("{folder}/sweep");
    let cluster = format!("{:.16}", hex::encode(Sha256::digest(identity)));
    let claims = format!("{notes}/{CLAIMS}");
    let own_claim = format!("{claims}/{cluster}-{unique}");
    let attempt = async {
        store.put(&own_claim, identity.into()).await?;
        let is_contested = is_contested(store, &claims, &cluster).await?;
        let partitions = store.folders(&format!("{folder}/files")).await?;
        let key = format!("{notes}/{OWNER}");
        match store.get(&key).await? {
            Some(owner) => Ok(owner == identity.as_bytes()),
            None if is_contested => Err(StoreError::new(format!(
                "another cluster with the same id has a recent claim in {claims}"
            ))),
            None => {
                // The record of the owner may have been lost while that cluster still runs.
                if !partitions.is_empty() {
                    let note = format!("{notes}/{INHERITED}");
                    store.put(&note, identity.into()).await?;
                }
                store.put(&key, identity.into()).await.map(|()| true)
            }
        }
    };
    let is_own = attempt.await;
    // A claim that remains lapses.
    let _ = store.delete(&own_claim).await;
    is_own
}

/// Whether another cluster has a claim that has not lapsed, by the store's clock.
async fn is_contested(store: &Store, claims: &str, cluster: &str) -> store::Result<bool> {
    let mut own_ms = 0;
    let mut rival_ms = None;
    let mut listing = store.list(claims);
    while let Some(entry) = listing.next().await? {
        match entry.name.starts_with(cluster) {
            true => own_ms = entry.modified_ms.max(own_ms),
            false => rival_ms = rival_ms.max(Some(entry.modified_ms)),
        }
    }
    Ok(rival_ms.is_some_and(|rival_ms| rival_ms + CLAIM_MS > own_ms))
}

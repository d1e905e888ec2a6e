//! The folders of an archive, and the retries of requests to them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Error, Result, ensure};
use bytes::Bytes;
use flower_api::{
    ClusterId,
    backup::{Provider, Store},
};
use futures::TryStreamExt;
use object_store::{local::LocalFileSystem, path::Path};
use tokio::time::{Instant, sleep};

use super::{
    encryption::{self, Keyring},
    format::{KEPT_PREFIX, LOG, MAX_OBJECT_BYTES, Pair},
};
use crate::objects::{self, Client, ErrorKind, Purpose, modified_ms};

/// How long a request of a snapshot, drill or restore is retried.
pub(crate) const LONG_RETRY: Duration = Duration::from_secs(300);
/// The same until the store has responded once, so that a wrong endpoint is reported soon.
pub(crate) const SHORT_RETRY: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// The objects under one prefix. Names are relative to it.
#[derive(Clone)]
pub struct Folder {
    client: Arc<Client>,
    prefix: Path,
    retries: bool,
    has_responded: Arc<AtomicBool>,
    /// Created before each write, in case it has been removed.
    private_dir: Option<Arc<std::path::Path>>,
    keyring: Option<Arc<Keyring>>,
    /// In a timeline, the index of its first encrypted snapshot.
    encrypted_from: Option<u64>,
}

/// A downloaded object.
pub(crate) struct Object {
    pub bytes: Bytes,
    /// When it was written, by the store's clock.
    pub modified_ms: u64,
}

impl Folder {
    /// Reads the credentials and builds a client. Sends no request.
    pub fn open(store: &Store) -> Result<Self> {
        let client = Client::open(store, Purpose::Backups)?;
        Ok(Self {
            prefix: client.root.clone(),
            client,
            retries: false,
            has_responded: Arc::default(),
            private_dir: None,
            keyring: store.keys_file.as_deref().map(Keyring::new).map(Arc::new),
            encrypted_from: None,
        })
    }

    /// Like [`Folder::open`], for writing to the archive of `cluster`.
    pub fn create(store: &Store, cluster: &ClusterId) -> Result<Self> {
        let mut root = Self::open(store)?;
        if root.client.provider == Provider::Directory {
            let dir = LocalFileSystem::new().path_to_filesystem(&root.path(&cluster.0))?;
            root.private_dir = Some(dir.into());
        }
        Ok(root)
    }

    /// This folder, retrying reads and writes for [`LONG_RETRY`].
    pub fn patient(self) -> Self {
        Self {
            retries: true,
            ..self
        }
    }

    /// This timeline, refusing plaintext from the snapshot at `index` on.
    pub(crate) fn encrypted_from(self, index: Option<u64>) -> Self {
        Self {
            encrypted_from: index,
            ..self
        }
    }

    pub(crate) fn keyring(&self) -> Option<&Keyring> {
        self.keyring.as_deref()
    }

    /// The compressed chunk in a segment or part of this folder. It may read the key file.
    pub(crate) fn decrypt(&self, name: &str, object: Bytes) -> Result<Bytes> {
        let allows_plaintext = match (self.encrypted_from, Pair::parse(name)) {
            (None, _) => true,
            (Some(from), Some(range)) if self.prefix.filename() == Some(LOG) => range.1 <= from,
            (Some(from), id) => id.is_some_and(|id| id.0 < from),
        };
        encryption::open(self.keyring(), &self.path(name), object, allows_plaintext)
    }

    /// The full path of `name`, which is escaped to a single segment.
    pub fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain([name.into()]).collect()
    }

    /// A subfolder.
    pub fn child(&self, name: &str) -> Self {
        Self {
            prefix: self.path(name),
            ..self.clone()
        }
    }

    /// Writes an object.
    pub async fn put(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        if let Some(dir) = self.private_dir.clone() {
            tokio::task::spawn_blocking(move || objects::create_private_dir(&dir)).await??;
        }
        let path = self.path(name);
        let bytes = Bytes::from(bytes);
        self.send(|| async { Ok(self.client.put(&path, bytes.clone()).await?) })
            .await
    }

    /// `None` only if the object is certainly absent.
    pub(crate) async fn get(&self, name: &str) -> Result<Option<Object>> {
        let path = self.path(name);
        self.send(|| async {
            let found = self.client.get(&path, None).await;
            let Some(found) = found.map_err(|error| self.explain(error.into()))? else {
                return Ok(None);
            };
            ensure!(
                found.meta.size <= MAX_OBJECT_BYTES,
                "{path} is corrupt: it is larger than {MAX_OBJECT_BYTES} bytes"
            );
            let modified_ms = modified_ms(&found.meta);
            let bytes = found
                .bytes()
                .await
                .map_err(self.client.failed("read", &path))?;
            Ok(Some(Object { bytes, modified_ms }))
        })
        .await
    }

    /// Names what to thaw if an object is cold: a whole kept snapshot, or else this folder.
    fn explain(&self, error: Error) -> Error {
        if !ErrorKind::Cold.caused(&error) {
            return error;
        }
        let mut folders = std::iter::successors(Some(self.prefix.clone()), Path::parent).take(3);
        let kept =
            folders.find(|path| path.filename().unwrap_or_default().starts_with(KEPT_PREFIX));
        let folder = kept.as_ref().unwrap_or(&self.prefix);
        error.context(format!("thaw the objects under {folder}/"))
    }

    /// Whether an object is known to be in an archive class, and not thawed.
    pub(crate) async fn is_cold(&self, name: &str) -> bool {
        let first_byte = self.client.get(&self.path(name), Some(0..1)).await;
        first_byte.is_err_and(|error| error.kind == ErrorKind::Cold)
    }

    /// When an object was written, by the store's clock. `None` is an unconfirmed 404.
    pub(crate) async fn modified_ms(&self, name: &str) -> Result<Option<u64>> {
        let path = self.path(name);
        let probe = || async { Ok(self.client.probe(&path).await?) };
        let found = self.send(probe).await?;
        Ok(found.as_ref().map(modified_ms))
    }

    /// The names of the folders directly below this one.
    pub async fn children(&self) -> Result<Vec<String>> {
        self.send(|| async { Ok(self.client.folders(&self.prefix).await?) })
            .await
    }

    /// The names of the objects directly in this folder.
    pub(crate) async fn objects(&self) -> Result<Vec<String>> {
        let list = || async { Ok(self.client.list_level(&self.prefix).await?) };
        let objects = self.send(list).await?.objects;
        let paths = objects.iter().map(|object| &object.location);
        Ok(paths.filter_map(Path::filename).map(Into::into).collect())
    }

    /// Lists the objects whose names sort after `after`, keeping what `select` makes of each name
    /// and size.
    pub async fn list<T>(
        &self,
        after: Option<&str>,
        select: impl Fn(&str, u64) -> Option<T>,
    ) -> Result<Vec<T>> {
        self.send(|| async {
            let after = after.map(|name| self.path(name));
            let mut objects = self.client.list(&self.prefix, after);
            let mut selected = Vec::new();
            while let Some(object) = objects.try_next().await? {
                let name = object.location.filename();
                selected.extend(name.and_then(|name| select(name, object.size)));
            }
            Ok(selected)
        })
        .await
    }

    /// Deletes the objects at any depth whose last segment matches.
    pub async fn delete(&self, matches: impl Fn(&str) -> bool + Send + 'static) -> Result<()> {
        Ok(self.client.delete_matching(&self.prefix, matches).await?)
    }

    async fn send<T, F: Future<Output = Result<T>>>(&self, request: impl Fn() -> F) -> Result<T> {
        let limit = match (self.retries, self.has_responded.load(Relaxed)) {
            (false, _) => Duration::ZERO,
            (true, false) => SHORT_RETRY,
            (true, true) => LONG_RETRY,
        };
        let response = retrying(limit, request).await?;
        self.has_responded.store(true, Relaxed);
        Ok(response)
    }
}

/// Repeats `work` for up to `limit` while the store is unavailable.
pub(crate) async fn retrying<T, F: Future<Output = Result<T>>>(
    limit: Duration,
    work: impl Fn() -> F,
) -> Result<T> {
    let (start, mut pause) = (Instant::now(), Duration::from_millis(250));
    loop {
        match work().await {
            Err(error) if ErrorKind::Unavailable.caused(&error) && start.elapsed() < limit => {
                debug!(%error, "retrying a request to the backup store");
            }
            result => return result,
        }
        sleep(pause).await;
        pause = MAX_PAUSE.min(2 * pause);
    }
}

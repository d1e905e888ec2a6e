//! Requests to the object store, and their retries.

use std::{
    fs::DirBuilder,
    os::unix::fs::DirBuilderExt,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::{Context, Error, Result, anyhow, ensure};
use bytes::Bytes;
use flower_api::{
    ClusterId,
    backup::{Provider, Store},
};
use flower_store::sabotage;
use futures::{StreamExt, TryStreamExt, future::ready};
use object_store::{
    ListResult, ObjectMeta, ObjectStore, ObjectStoreExt,
    aws::{AmazonS3, AmazonS3Builder, Checksum},
    local::LocalFileSystem,
    path::Path,
};
use tokio::time::{Instant, sleep};

use super::{
    encryption::{self, Keyring},
    format::{LOG, MAX_OBJECT_BYTES, Pair},
    providers,
};

/// How long a request of a snapshot, drill or restore is retried.
pub(super) const LONG_RETRY: Duration = Duration::from_secs(300);
/// The same until the store has responded once, so that a wrong endpoint is reported soon.
pub(super) const SHORT_RETRY: Duration = Duration::from_secs(10);
const MAX_PAUSE: Duration = Duration::from_secs(5);

/// A failure of the store that may pass.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unavailable(String);

/// The objects under one prefix. Names are relative to it.
#[derive(Clone)]
pub struct Folder {
    client: Arc<Client>,
    prefix: Path,
    patient: bool,
    /// Created before each write, in case it has been removed. It keeps other users out of the
    /// archive, because the client creates world-readable files.
    private_dir: Option<Arc<std::path::Path>>,
    keyring: Option<Arc<Keyring>>,
    /// In a timeline, the index of its first encrypted snapshot.
    encrypted_from: Option<u64>,
}

struct Client {
    store: Box<dyn ObjectStore>,
    provider: Provider,
    /// Builds `checksummed`.
    s3: Option<AmazonS3Builder>,
    /// Set once the bucket has demanded checksums, as it does with Object Lock. They are not sent
    /// from the start because some compatible stores reject them.
    checksummed: OnceLock<AmazonS3>,
    has_responded: AtomicBool,
}

/// A downloaded object.
pub(super) struct Object {
    pub bytes: Bytes,
    /// When it was written, by the store's clock.
    pub modified_ms: u64,
}

impl Folder {
    /// Reads the credentials and builds a client. Sends no request.
    pub fn open(store: &Store) -> Result<Self> {
        let (provider, bucket, prefix) = store.check().map_err(Error::msg)?;
        let keyring = store.keys_file.as_deref().map(Keyring::new).map(Arc::new);
        let mut s3 = None;
        let store: Box<dyn ObjectStore> = match provider {
            _ if let Some(simulated) = sabotage::substitute::<Arc<dyn ObjectStore>>() => {
                Box::new(simulated)
            }
            Provider::S3 => Box::new(s3.insert(providers::s3(store, bucket)?).clone().build()?),
            Provider::Gcs => Box::new(providers::gcs(store)?.with_bucket_name(bucket).build()?),
            Provider::Azure => {
                let builder = providers::azure(store)?;
                Box::new(builder.with_container_name(bucket).build()?)
            }
            Provider::Directory => Box::new(
                LocalFileSystem::new()
                    .with_fsync(true)
                    .with_automatic_cleanup(true),
            ),
        };
        Ok(Self {
            prefix: Path::parse(prefix).context("invalid path in the backup URL")?,
            client: Arc::new(Client {
                store,
                provider,
                s3,
                checksummed: OnceLock::new(),
                has_responded: AtomicBool::new(false),
            }),
            patient: false,
            private_dir: None,
            keyring,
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
            patient: true,
            ..self
        }
    }

    /// This timeline, refusing plaintext from the snapshot at `index` on.
    pub(super) fn encrypted_from(self, index: Option<u64>) -> Self {
        Self {
            encrypted_from: index,
            ..self
        }
    }

    pub(super) fn keyring(&self) -> Option<&Keyring> {
        self.keyring.as_deref()
    }

    /// The compressed chunk in a segment or part of this folder. It may read the key file.
    pub(super) fn decrypt(&self, name: &str, object: Bytes) -> Result<Bytes> {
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
            let create = move || {
                let created = DirBuilder::new().recursive(true).mode(0o770).create(&dir);
                created.with_context(|| format!("cannot create {}", dir.display()))
            };
            tokio::task::spawn_blocking(create).await??;
        }
        let (path, bytes) = (self.path(name), Bytes::from(bytes));
        self.send(|| async {
            let put = self.client.put(&path, &bytes).await;
            put.map_err(self.failed("write", &path))
        })
        .await
    }

    /// `None` only if a listing confirms that the object is absent: a gateway without a backend
    /// responds with 404 too.
    pub(super) async fn get(&self, name: &str) -> Result<Option<Object>> {
        let path = self.path(name);
        self.send(|| async {
            let found = match self.client.store.get(&path).await {
                Err(object_store::Error::NotFound { .. }) => {
                    let listed = self.list_level().await?.objects;
                    let why = format!("the backup store lists {path}, but does not return it");
                    let absent = listed.iter().all(|object| object.location != path);
                    ensure!(absent, Unavailable(why));
                    return Ok(None);
                }
                other => other.map_err(self.failed("read", &path))?,
            };
            ensure!(
                found.meta.size <= MAX_OBJECT_BYTES,
                "{path} is corrupt: it is larger than {MAX_OBJECT_BYTES} bytes"
            );
            let modified_ms = modified_ms(&found.meta);
            let bytes = found.bytes().await.map_err(self.failed("read", &path))?;
            Ok(Some(Object { bytes, modified_ms }))
        })
        .await
    }

    /// When an object was written, by the store's clock. `None` is an unconfirmed 404.
    pub(super) async fn modified_ms(&self, name: &str) -> Result<Option<u64>> {
        let path = self.path(name);
        match self.client.store.head(&path).await {
            Err(object_store::Error::NotFound { .. }) => Ok(None),
            other => Ok(Some(modified_ms(
                &other.map_err(self.failed("read", &path))?,
            ))),
        }
    }

    /// The names of the folders directly below this one.
    pub async fn children(&self) -> Result<Vec<String>> {
        let folders = self.send(|| self.list_level()).await?.common_prefixes;
        Ok(folders
            .iter()
            .filter_map(Path::filename)
            .map(Into::into)
            .collect())
    }

    /// The names of the objects directly in this folder.
    pub(super) async fn objects(&self) -> Result<Vec<String>> {
        let objects = self.send(|| self.list_level()).await?.objects;
        let names = objects.iter().filter_map(|one| one.location.filename());
        Ok(names.map(Into::into).collect())
    }

    async fn list_level(&self) -> Result<ListResult> {
        let listed = self.client.store.list_with_delimiter(Some(&self.prefix));
        listed.await.map_err(self.failed("list", &self.prefix))
    }

    /// Lists the objects whose names sort after `after`, keeping what `select` makes of each name
    /// and size.
    pub async fn list<T>(
        &self,
        after: Option<&str>,
        select: impl Fn(&str, u64) -> Option<T>,
    ) -> Result<Vec<T>> {
        self.send(|| async {
            let (store, prefix) = (&self.client.store, Some(&self.prefix));
            let mut objects = match after {
                Some(after) => store.list_with_offset(prefix, &self.path(after)),
                None => store.list(prefix),
            };
            let mut selected = Vec::new();
            while let Some(object) = objects.next().await {
                let object = object.map_err(self.failed("list", &self.prefix))?;
                let name = object.location.filename();
                selected.extend(name.and_then(|name| select(name, object.size)));
            }
            Ok(selected)
        })
        .await
    }

    /// Deletes the objects at any depth whose last segment matches.
    pub async fn delete(&self, matches: impl Fn(&str) -> bool + Send + 'static) -> Result<()> {
        let store = &self.client.store;
        let paths = store
            .list(Some(&self.prefix))
            .map_ok(|object| object.location);
        let paths = paths.try_filter(move |path| ready(path.filename().is_some_and(&matches)));
        let deleted = store.delete_stream(paths.boxed());
        let done = deleted.try_for_each(|_| ready(Ok(()))).await;
        done.map_err(self.failed("delete from", &self.prefix))
    }

    async fn send<T, F: Future<Output = Result<T>>>(&self, request: impl Fn() -> F) -> Result<T> {
        let limit = match (self.patient, self.client.has_responded.load(Relaxed)) {
            (false, _) => Duration::ZERO,
            (true, false) => SHORT_RETRY,
            (true, true) => LONG_RETRY,
        };
        let response = retrying(limit, request).await?;
        self.client.has_responded.store(true, Relaxed);
        Ok(response)
    }

    fn failed(&self, action: &str, path: &Path) -> impl Fn(object_store::Error) -> Error {
        let what = format!("cannot {action} {path} in the backup store");
        let remote = self.client.provider != Provider::Directory;
        move |error| {
            let error = Error::new(error);
            let (mut why, cause) = (error.to_string(), error.root_cause().to_string());
            if !why.contains(&cause) {
                why = format!("{why}: {cause}");
            }
            // The rest of an S3 error can echo the request, including its session token.
            let why = why.split("</Message>").next().unwrap_or_default();
            let lowercase = why.to_lowercase();
            let hint = if lowercase.contains("virtual host") || lowercase.contains("virtual-host") {
                "the store may need virtual-hosted addressing; start the endpoint's host with \
                 '{bucket}.'"
            } else if why.contains("403 Forbidden") || why.contains("401 Unauthorized") {
                "access denied; check the credentials and their permissions"
            } else if why.contains("<Code>NoSuchBucket</Code>") {
                let hint = "the bucket does not exist; create it, or correct the URL";
                return Unavailable(format!("{what}: {hint}: {why:.700}")).into();
            } else if remote {
                return Unavailable(format!("{what}: {why:.700}")).into();
            } else {
                return anyhow!("{what}: {why:.700}");
            };
            anyhow!("{what}: {hint}: {why:.700}")
        }
    }
}

impl Client {
    async fn put(&self, path: &Path, bytes: &Bytes) -> object_store::Result<()> {
        let payload = || bytes.clone().into();
        if let Some(checksummed) = self.checksummed.get() {
            return checksummed.put(path, payload()).await.map(drop);
        }
        match (self.store.put(path, payload()).await, &self.s3) {
            (Err(error), Some(s3)) if error.to_string().contains("400 Bad Request") => {
                let s3 = s3.clone().with_checksum_algorithm(Checksum::SHA256);
                let checksummed = s3.build()?;
                checksummed.put(path, payload()).await?;
                let _ = self.checksummed.set(checksummed);
                Ok(())
            }
            (result, _) => result.map(drop),
        }
    }
}

fn modified_ms(object: &ObjectMeta) -> u64 {
    object.last_modified.timestamp_millis().max(0) as u64
}

/// Repeats `work` for up to `limit` while the store is unavailable.
pub(super) async fn retrying<T, F: Future<Output = Result<T>>>(
    limit: Duration,
    work: impl Fn() -> F,
) -> Result<T> {
    let (start, mut pause) = (Instant::now(), Duration::from_millis(250));
    loop {
        match work().await {
            Err(error) if error.is::<Unavailable>() && start.elapsed() < limit => {
                debug!(%error, "retrying a request to the backup store");
            }
            result => return result,
        }
        sleep(pause).await;
        pause = MAX_PAUSE.min(2 * pause);
    }
}

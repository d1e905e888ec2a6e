//! The client of an object store, for backups and files alike. It confirms that a missing object is
//! missing, sends checksums where they are demanded, and explains failures. Its callers set time
//! limits and retry.

mod error;
mod providers;
mod upload;

use std::{
    fs::DirBuilder,
    ops::Range,
    os::unix::fs::DirBuilderExt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::Context;
use flower_api::backup::{Provider, Store};
use flower_store::sabotage;
use futures::{StreamExt, TryStreamExt, future::ready, stream::BoxStream};
use object_store::{
    Error::NotFound,
    GetOptions, GetRange, GetResult, ListResult, ObjectMeta, ObjectStore, ObjectStoreExt,
    aws::AmazonS3Builder,
    list::{PaginatedListOptions, PaginatedListStore},
    local::LocalFileSystem,
    path::Path,
};

pub use error::{ErrorKind, Result};
pub use upload::Multipart;

/// What a store holds.
#[derive(Clone, Copy)]
pub enum Purpose {
    /// An archive.
    Backups,
    /// The bytes of files.
    Files,
}

impl Purpose {
    /// The time limit of a request, which includes reading its body.
    fn timeout(self) -> Duration {
        Duration::from_secs(match self {
            Self::Backups => 30,
            Self::Files => 3_600,
        })
    }
}

/// A connection to one store.
pub struct Client {
    store: Arc<dyn ObjectStore>,
    /// Lists a single key of a remote store, however large its folder is.
    keys: Option<Arc<dyn PaginatedListStore>>,
    /// The path that the store's URL names.
    pub root: Path,
    /// The kind of the store.
    pub provider: Provider,
    purpose: Purpose,
    /// Builds `checksummed`.
    s3: Option<AmazonS3Builder>,
    /// Set once the bucket has demanded checksums, as it does with Object Lock. They are not sent
    /// from the start because some compatible stores reject them.
    checksummed: OnceLock<Arc<dyn ObjectStore>>,
}

type Backend = (Arc<dyn ObjectStore>, Option<Arc<dyn PaginatedListStore>>);

fn remote(store: impl ObjectStore + PaginatedListStore) -> Backend {
    let store = Arc::new(store);
    (store.clone(), Some(store))
}

fn simulated() -> Option<Arc<dyn ObjectStore>> {
    sabotage::substitute()
}

impl Client {
    /// Reads the credentials, which blocks, and builds a client. Sends no request.
    pub fn open(location: &Store, purpose: Purpose) -> anyhow::Result<Arc<Self>> {
        let (provider, bucket, mut prefix) = location.check().map_err(anyhow::Error::msg)?;
        let timeout = purpose.timeout();
        let mut s3 = None;
        let (store, keys): Backend = match (provider, purpose) {
            _ if let Some(simulated) = simulated() => (simulated, None),
            (Provider::S3, _) => {
                let builder = s3.insert(providers::s3(location, bucket, timeout)?);
                remote(builder.clone().build()?)
            }
            (Provider::Gcs, _) => {
                let builder = providers::gcs(location, timeout)?;
                remote(builder.with_bucket_name(bucket).build()?)
            }
            (Provider::Azure, _) => {
                let builder = providers::azure(location, timeout)?;
                remote(builder.with_container_name(bucket).build()?)
            }
            (Provider::Directory, Purpose::Backups) => {
                let disk = LocalFileSystem::new().with_automatic_cleanup(true);
                (Arc::new(disk.with_fsync(true)), None)
            }
            (Provider::Directory, Purpose::Files) => {
                let dir = format!("/{}", std::mem::take(&mut prefix));
                create_private_dir(dir.as_ref())?;
                let disk = LocalFileSystem::new_with_prefix(dir)?;
                (Arc::new(disk.with_fsync(true)), None)
            }
        };
        Ok(Arc::new(Self {
            store,
            keys,
            root: Path::parse(prefix).context("invalid path in the backup URL")?,
            provider,
            purpose,
            s3,
            checksummed: OnceLock::new(),
        }))
    }

    /// Like [`Client::open`], without blocking the caller's thread.
    pub async fn connect(location: Store, purpose: Purpose) -> anyhow::Result<Arc<Self>> {
        let open = move || Self::open(&location, purpose);
        match simulated() {
            Some(_) => open(),
            None => tokio::task::spawn_blocking(open).await?,
        }
    }

    /// Opens an object, or a range of it. `None` is confirmed.
    pub async fn get(&self, path: &Path, range: Option<Range<u64>>) -> Result<Option<GetResult>> {
        let options = GetOptions {
            range: range.map(GetRange::Bounded),
            ..GetOptions::default()
        };
        self.read(path, options).await
    }

    /// An object's size and time. `None` is confirmed.
    pub async fn head(&self, path: &Path) -> Result<Option<ObjectMeta>> {
        let options = GetOptions {
            head: true,
            ..GetOptions::default()
        };
        Ok(self.read(path, options).await?.map(|found| found.meta))
    }

    /// Like [`Client::head`], but it trusts a 404, which saves a listing.
    pub async fn probe(&self, path: &Path) -> Result<Option<ObjectMeta>> {
        optional(self.store.head(path).await).map_err(self.failed("read", path))
    }

    /// `None` only if a listing confirms that the object is absent: a gateway without a backend
    /// responds with 404 too, and so does a bucket that does not exist.
    async fn read(&self, path: &Path, options: GetOptions) -> Result<Option<GetResult>> {
        let failed = self.failed("read", path);
        let found = optional(self.store.get_opts(path, options.clone()).await).map_err(&failed)?;
        if found.is_some() || self.provider == Provider::Directory || !self.is_listed(path).await? {
            return Ok(found);
        }
        // It may have been written between the two requests.
        let found = optional(self.store.get_opts(path, options).await).map_err(&failed)?;
        found.map(Some).ok_or_else(|| self.withheld(path))
    }

    async fn is_listed(&self, path: &Path) -> Result<bool> {
        let has_path = |listed: &ListResult| listed.objects.iter().any(|o| o.location == *path);
        let folder = path.parent().unwrap_or_default();
        let Some(keys) = &self.keys else {
            return Ok(has_path(&self.list_level(&folder).await?));
        };
        let mut options = PaginatedListOptions {
            delimiter: Some("/".into()),
            ..PaginatedListOptions::default()
        };
        loop {
            let page = keys.list_paginated(Some(path.as_ref()), options.clone());
            let page = page.await.map_err(self.failed("list", &folder))?;
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if has_path(&page.result) || options.page_token.is_none() {
                return Ok(has_path(&page.result));
            }
        }
    }

    /// The objects and folders directly in a folder.
    pub(crate) async fn list_level(&self, folder: &Path) -> Result<ListResult> {
        let listed = self.store.list_with_delimiter(Some(folder)).await;
        listed.map_err(self.failed("list", folder))
    }

    /// The names of the folders directly in a folder.
    pub async fn folders(&self, folder: &Path) -> Result<Vec<String>> {
        let folders = self.list_level(folder).await?.common_prefixes;
        let names = folders.iter().filter_map(Path::filename);
        Ok(names.map(str::to_owned).collect())
    }

    /// The objects at any depth below a folder whose paths sort after `after`, in any order.
    pub fn list(
        &self,
        folder: &Path,
        after: Option<Path>,
    ) -> BoxStream<'static, Result<ObjectMeta>> {
        let objects = match after {
            Some(after) => self.store.list_with_offset(Some(folder), &after),
            None => self.store.list(Some(folder)),
        };
        objects.map_err(self.failed("list", folder)).boxed()
    }

    /// Copies an object within the store.
    pub async fn copy(&self, from: &Path, to: &Path) -> Result<()> {
        let copied = self.store.copy(from, to).await;
        copied.map_err(self.failed("copy", from))
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, path: &Path) -> Result<()> {
        let deleted = optional(self.store.delete(path).await);
        deleted.map(drop).map_err(self.failed("delete", path))
    }

    /// Deletes the objects at any depth below a folder whose last segment matches.
    pub(crate) async fn delete_matching(
        &self,
        folder: &Path,
        matches: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<()> {
        let paths = self.store.list(Some(folder));
        let paths = paths.map_ok(|object| object.location);
        let paths = paths.try_filter(move |path| ready(path.filename().is_some_and(&matches)));
        let deleted = self.store.delete_stream(paths.boxed());
        let done = deleted.try_for_each(|_| ready(Ok(()))).await;
        done.map_err(self.failed("delete from", folder))
    }
}

fn optional<T>(response: object_store::Result<T>) -> object_store::Result<Option<T>> {
    match response {
        Err(NotFound { .. }) => Ok(None),
        other => other.map(Some),
    }
}

/// When an object was written, by the store's clock.
pub fn modified_ms(object: &ObjectMeta) -> u64 {
    object.last_modified.timestamp_millis().max(0) as u64
}

/// Creates a directory that keeps other users out, because the client's files are world-readable.
pub(crate) fn create_private_dir(dir: &std::path::Path) -> anyhow::Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o770).create(dir);
    created.with_context(|| format!("cannot create {}", dir.display()))
}

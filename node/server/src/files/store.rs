//! Requests to the file store. Each has a time limit, and keys are relative to the store's URL.

use std::{
    fs::DirBuilder,
    ops::Range,
    os::unix::fs::DirBuilderExt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Context;
use bytes::Bytes;
use flower_api::{
    backup::{self, Provider},
    files::{code, store_error},
    wire::Problem,
};
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use object_store::{
    ClientConfigKey::Timeout,
    GetOptions, GetRange, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt,
    aws::AmazonS3ConfigKey,
    azure::AzureConfigKey,
    gcp::GoogleConfigKey,
    local::LocalFileSystem,
    path::{Path, PathPart},
};
use prometheus::IntCounter;

use crate::{backup::providers, env::Env, group::Group};

/// The time limit of a request that moves little data.
const SHORT: Duration = Duration::from_secs(20);
/// The same for one that sends a part, or reads a page of a listing.
const MEDIUM: Duration = Duration::from_secs(60);
/// The same for one that makes the store copy or assemble a whole file.
const LONG: Duration = Duration::from_secs(1_800);
/// The client's own limit, which includes reading a body.
const CLIENT_TIMEOUT: &str = "1h";

pub(super) type Result<T> = std::result::Result<T, StoreError>;

/// A failed request. Its text is for operators, not for end users.
#[derive(Debug, thiserror::Error)]
#[error("{why}")]
pub(super) struct StoreError {
    why: String,
    pub is_not_found: bool,
}

impl StoreError {
    pub fn new(why: impl Into<String>) -> Self {
        Self {
            why: why.into(),
            is_not_found: false,
        }
    }
}

impl From<StoreError> for Box<Problem> {
    fn from(error: StoreError) -> Self {
        warn!(%error, "a request to the file store failed");
        let detail = "the file store is unavailable; retry shortly. The node's log has the cause";
        let problem = Problem::new(
            503,
            code::STORE_UNAVAILABLE,
            "File store unavailable",
            detail,
        );
        Box::new(problem.retryable())
    }
}

/// An entry of a listing.
pub(super) struct Entry {
    /// The last part of its key.
    pub name: String,
    pub size: u64,
    /// When it was written, by the store's clock.
    pub modified_ms: u64,
}

impl From<ObjectMeta> for Entry {
    fn from(meta: ObjectMeta) -> Self {
        Self {
            name: meta.location.filename().unwrap_or_default().to_owned(),
            size: meta.size,
            modified_ms: meta.last_modified.timestamp_millis().max(0) as u64,
        }
    }
}

/// The items of a response, as they arrive.
pub(super) struct Items<T> {
    store: Store,
    key: String,
    stream: BoxStream<'static, object_store::Result<T>>,
}

impl<T> Items<T> {
    pub async fn next(&mut self) -> Result<Option<T>> {
        let next = self.stream.try_next();
        self.store.request("read", &self.key, MEDIUM, next).await
    }
}

/// A client of the store. Cheap to clone.
#[derive(Clone)]
pub(super) struct Store {
    client: Arc<dyn ObjectStore>,
    prefix: Path,
    env: Env,
    errors: IntCounter,
    has_failed: Arc<AtomicBool>,
}

fn connect(location: &backup::Store) -> anyhow::Result<(Arc<dyn ObjectStore>, Path)> {
    let (provider, bucket, prefix) = location.check().map_err(anyhow::Error::msg)?;
    let client: Arc<dyn ObjectStore> = match provider {
        Provider::S3 => {
            let builder = providers::s3(location, bucket)?;
            let timeout = AmazonS3ConfigKey::Client(Timeout);
            Arc::new(builder.with_config(timeout, CLIENT_TIMEOUT).build()?)
        }
        Provider::Gcs => {
            let builder = providers::gcs(location)?.with_bucket_name(bucket);
            let timeout = GoogleConfigKey::Client(Timeout);
            Arc::new(builder.with_config(timeout, CLIENT_TIMEOUT).build()?)
        }
        Provider::Azure => {
            let builder = providers::azure(location)?.with_container_name(bucket);
            let timeout = AzureConfigKey::Client(Timeout);
            Arc::new(builder.with_config(timeout, CLIENT_TIMEOUT).build()?)
        }
        Provider::Directory => {
            // The client creates world-readable files, so the directory keeps other users out.
            let dir = format!("/{prefix}");
            let created = DirBuilder::new().recursive(true).mode(0o770).create(&dir);
            created.with_context(|| format!("cannot create {dir}"))?;
            let client = LocalFileSystem::new_with_prefix(&dir)?.with_fsync(true);
            return Ok((Arc::new(client), Path::default()));
        }
    };
    let prefix = Path::parse(prefix).context("invalid path in the file store's URL")?;
    Ok((client, prefix))
}

impl Store {
    /// Reads the credentials and builds a client. Sends no request.
    pub async fn open(group: &Group, location: &backup::Store) -> Result<Self> {
        let (location, errors) = (location.clone(), &group.file_metrics.store_errors);
        let connected = tokio::task::spawn_blocking(move || connect(&location)).await;
        let (client, prefix) =
            connected
                .unwrap_or_else(|gone| Err(gone.into()))
                .map_err(|why| {
                    errors.inc();
                    StoreError::new(store_error(&format!("{why:#}")))
                })?;
        Ok(Self {
            client,
            prefix,
            env: group.env.clone(),
            errors: errors.clone(),
            has_failed: Arc::default(),
        })
    }

    pub fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    fn path(&self, key: &str) -> Path {
        let parts = key.split('/').map(PathPart::from);
        self.prefix.parts().chain(parts).collect()
    }

    async fn request<T>(
        &self,
        verb: &str,
        key: &str,
        limit: Duration,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T> {
        let (why, is_not_found) = match self.env.within(limit, request).await {
            Some(Ok(response)) => return Ok(response),
            Some(Err(error)) => {
                let is_not_found = matches!(error, object_store::Error::NotFound { .. });
                (format!("{:#}", anyhow::Error::new(error)), is_not_found)
            }
            None => (format!("no response within {limit:?}"), false),
        };
        if !is_not_found {
            self.errors.inc();
            self.has_failed.store(true, Relaxed);
        }
        // The rest of an S3 error can echo the request, including its session token.
        let why = why.split("</Message>").next().unwrap_or_default();
        Err(StoreError {
            why: format!("cannot {verb} {key} in the file store: {why:.700}"),
            is_not_found,
        })
    }

    pub async fn put(&self, key: &str, bytes: Vec<u8>) -> Result<()> {
        let path = self.path(key);
        let put = self.client.put(&path, bytes.into());
        self.request("write", key, MEDIUM, put).await.map(drop)
    }

    /// Begins an upload in parts.
    pub async fn begin(&self, key: &str) -> Result<Multipart> {
        let path = self.path(key);
        let begin = self.client.put_multipart(&path);
        Ok(Multipart {
            upload: Some(self.request("write", key, SHORT, begin).await?),
            store: self.clone(),
            key: key.to_owned(),
        })
    }

    /// The size of a whole object, and the bytes of a range that is not empty.
    pub async fn read(&self, key: &str, range: Range<u64>) -> Result<(u64, Items<Bytes>)> {
        let options = GetOptions {
            range: Some(GetRange::Bounded(range)),
            ..GetOptions::default()
        };
        let path = self.path(key);
        let get = self.client.get_opts(&path, options);
        let found = self.request("read", key, SHORT, get).await?;
        Ok((found.meta.size, self.items(key, found.into_stream())))
    }

    /// A whole small object, if it exists.
    pub async fn get(&self, key: &str) -> Result<Option<Bytes>> {
        let path = self.path(key);
        let get = async { self.client.get(&path).await?.bytes().await };
        optional(self.request("read", key, SHORT, get).await)
    }

    pub async fn head(&self, key: &str) -> Result<Option<Entry>> {
        let path = self.path(key);
        let found = self.request("read", key, SHORT, self.client.head(&path));
        Ok(optional(found.await)?.map(Entry::from))
    }

    pub async fn copy(&self, from: &str, to: &str) -> Result<()> {
        let (source, target) = (self.path(from), self.path(to));
        let copy = self.client.copy(&source, &target);
        self.request("copy", from, LONG, copy).await
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, key: &str) -> Result<()> {
        let path = self.path(key);
        let deleted = self.request("delete", key, SHORT, self.client.delete(&path));
        optional(deleted.await).map(drop)
    }

    /// The objects below a folder, in any order.
    pub fn list(&self, folder: &str) -> Items<Entry> {
        let listed = self.client.list(Some(&self.path(folder)));
        self.items(folder, listed.map_ok(Entry::from).boxed())
    }

    /// The names of the folders directly below one.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let path = self.path(folder);
        let list = self.client.list_with_delimiter(Some(&path));
        let listed = self.request("list", folder, LONG, list).await?;
        let names = listed.common_prefixes.iter().filter_map(Path::filename);
        Ok(names.map(str::to_owned).collect())
    }

    fn items<T>(&self, key: &str, stream: BoxStream<'static, object_store::Result<T>>) -> Items<T> {
        Items {
            store: self.clone(),
            key: key.to_owned(),
            stream,
        }
    }
}

fn optional<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_not_found => Ok(None),
        other => other.map(Some),
    }
}

/// An upload in parts. Dropping it before it is complete frees the parts.
pub(super) struct Multipart {
    store: Store,
    key: String,
    upload: Option<Box<dyn MultipartUpload>>,
}

impl Multipart {
    pub async fn put(&mut self, part: Vec<u8>) -> Result<()> {
        let upload = self.upload.as_mut().expect("an unfinished upload");
        let put = upload.put_part(part.into());
        self.store.request("write", &self.key, MEDIUM, put).await
    }

    pub async fn complete(mut self) -> Result<()> {
        let upload = self.upload.as_mut().expect("an unfinished upload");
        let complete = upload.complete();
        self.store
            .request("write", &self.key, LONG, complete)
            .await?;
        self.upload = None;
        Ok(())
    }
}

impl Drop for Multipart {
    fn drop(&mut self) {
        let Some(mut upload) = self.upload.take() else {
            return;
        };
        let (store, key) = (self.store.clone(), self.key.clone());
        self.store.env.tasks.spawn_brief("upload", async move {
            if let Err(error) = store.request("abort", &key, SHORT, upload.abort()).await {
                debug!(%error, "the parts of an upload remain in the file store");
            }
        });
    }
}

//! Requests to the file store. Each has a time limit, and keys are relative to the store's URL.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use flower_api::{backup, errors, files::store_error, wire::Problem};
use flower_backup::objects::{self, Client, Purpose};
use flower_group::group::Group;
use flower_runtime::env::Env;
use futures::{StreamExt, TryStreamExt, stream::BoxStream};
use object_store::{
    ObjectMeta,
    path::{Path, PathPart},
};
use prometheus::IntCounter;

/// The time limit of a request that moves little data.
const SHORT: Duration = Duration::from_secs(20);
/// The same for one that sends a part, or reads a page of a listing.
const MEDIUM: Duration = Duration::from_secs(60);
/// The same for one that makes the store copy or assemble a whole file.
const LONG: Duration = Duration::from_secs(1_800);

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
        let problem = errors::FILE_STORE_UNAVAILABLE.problem(detail);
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
    pub etag: Option<String>,
}

impl From<ObjectMeta> for Entry {
    fn from(meta: ObjectMeta) -> Self {
        Self {
            name: meta.location.filename().unwrap_or_default().to_owned(),
            size: meta.size,
            modified_ms: objects::modified_ms(&meta),
            etag: meta.e_tag,
        }
    }
}

/// The items of a response, as they arrive.
pub(super) struct Items<T> {
    store: Store,
    key: String,
    stream: BoxStream<'static, objects::Result<T>>,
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
    client: Arc<Client>,
    env: Env,
    errors: IntCounter,
    has_failed: Arc<AtomicBool>,
}

impl Store {
    /// Reads the credentials and builds a client. Sends no request.
    pub async fn open(group: &Group, location: &backup::Store) -> Result<Self> {
        let errors = &group.metrics.files.store_errors;
        let connected = Client::connect(location.clone(), Purpose::Files).await;
        let client = connected.map_err(|why| {
            errors.inc();
            StoreError::new(store_error(&format!("{why:#}")))
        })?;
        Ok(Self {
            client,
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
        self.client.root.parts().chain(parts).collect()
    }

    async fn request<T>(
        &self,
        verb: &str,
        key: &str,
        limit: Duration,
        request: impl Future<Output = objects::Result<T>>,
    ) -> Result<T> {
        let why = match self.env.within(limit, request).await {
            Some(Ok(response)) => return Ok(response),
            Some(Err(error)) => error.to_string(),
            None => format!("cannot {verb} {key} in the file store: no response within {limit:?}"),
        };
        self.errors.inc();
        self.has_failed.store(true, Relaxed);
        Err(StoreError::new(why))
    }

    pub async fn put(&self, key: &str, bytes: Vec<u8>) -> Result<()> {
        let path = self.path(key);
        let put = self.client.put(&path, bytes.into());
        self.request("write", key, MEDIUM, put).await
    }

    /// An upload in parts.
    pub fn multipart(&self, key: &str) -> Multipart {
        Multipart {
            upload: Some(self.client.multipart(self.path(key))),
            store: self.clone(),
            key: key.to_owned(),
        }
    }

    /// The entry of an object, and the bytes of a range that is not empty.
    pub async fn read(&self, key: &str, range: Range<u64>) -> Result<(Entry, Items<Bytes>)> {
        let path = self.path(key);
        let get = self.client.get(&path, Some(range));
        let found = self.request("read", key, SHORT, get).await?;
        let found = found.ok_or_else(|| StoreError {
            why: format!("{key} is missing from the file store"),
            is_not_found: true,
        })?;
        let entry = Entry::from(found.meta.clone());
        let failed = self.client.failed("read", &path);
        let body = found.into_stream().map_err(failed);
        Ok((entry, self.items(key, body.boxed())))
    }

    /// The bytes of a range.
    pub async fn read_all(&self, key: &str, range: Range<u64>) -> Result<Vec<u8>> {
        let length = (range.end - range.start) as usize;
        let mut bytes = Vec::with_capacity(length);
        if length > 0 {
            let (_, mut body) = self.read(key, range).await?;
            while let Some(chunk) = body.next().await? {
                bytes.extend_from_slice(&chunk);
            }
        }
        match bytes.len() == length {
            true => Ok(bytes),
            false => Err(StoreError::new(format!("{key} ends early"))),
        }
    }

    /// A whole small object; `None` only if it is certainly absent.
    pub async fn get(&self, key: &str) -> Result<Option<Bytes>> {
        let path = self.path(key);
        let get = async {
            let Some(found) = self.client.get(&path, None).await? else {
                return Ok(None);
            };
            let bytes = found.bytes().await;
            bytes.map(Some).map_err(self.client.failed("read", &path))
        };
        self.request("read", key, SHORT, get).await
    }

    /// `None` only if the object is certainly absent.
    pub async fn head(&self, key: &str) -> Result<Option<Entry>> {
        let path = self.path(key);
        let found = self.request("read", key, SHORT, self.client.head(&path));
        Ok(found.await?.map(Entry::from))
    }

    /// Like [`Store::head`], but it trusts a 404, which saves a listing.
    pub async fn probe(&self, key: &str) -> Result<Option<Entry>> {
        let path = self.path(key);
        let found = self.request("read", key, SHORT, self.client.probe(&path));
        Ok(found.await?.map(Entry::from))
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
        deleted.await
    }

    /// The objects below a folder, in any order.
    pub fn list(&self, folder: &str) -> Items<Entry> {
        let listed = self.client.list(&self.path(folder), None);
        self.items(folder, listed.map_ok(Entry::from).boxed())
    }

    /// The names of the folders directly below one.
    pub async fn folders(&self, folder: &str) -> Result<Vec<String>> {
        let path = self.path(folder);
        let list = self.client.folders(&path);
        self.request("list", folder, LONG, list).await
    }

    fn items<T>(&self, key: &str, stream: BoxStream<'static, objects::Result<T>>) -> Items<T> {
        Items {
            store: self.clone(),
            key: key.to_owned(),
            stream,
        }
    }
}

/// An upload in parts. Dropping it before it is complete frees the parts.
pub(super) struct Multipart {
    store: Store,
    key: String,
    upload: Option<objects::Multipart>,
}

impl Multipart {
    pub async fn put(&mut self, part: Vec<u8>) -> Result<()> {
        let upload = self.upload.as_mut().expect("an unfinished upload");
        let put = upload.put(part.into());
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

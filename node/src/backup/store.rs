//! The object store client. Credentials come only from the configured files, unless workload
//! identity is enabled.

use std::{
    fs::DirBuilder, os::unix::fs::DirBuilderExt, path::Path as FilePath, sync::Arc, time::Duration,
};

use anyhow::{Context, Error, Result, anyhow, ensure};
use bytes::Bytes;
use flower_api::{
    ClusterId,
    backup::{Provider, Store},
};
use futures::{StreamExt, TryStreamExt, future::ready};
use object_store::{
    Certificate, ClientOptions, ObjectStore, ObjectStoreExt, RetryConfig, aws::AmazonS3Builder,
    azure::MicrosoftAzureBuilder, gcp::GoogleCloudStorageBuilder, local::LocalFileSystem,
    path::Path,
};

use super::format::MAX_OBJECT_BYTES;
use crate::{cli::text, net::tls::files};

/// The objects under one prefix. Names are relative to it.
#[derive(Clone)]
pub(crate) struct Folder {
    client: Arc<dyn ObjectStore>,
    prefix: Path,
}

impl Folder {
    /// Reads the credentials and builds a client. Sends no request.
    pub fn open(store: &Store) -> Result<Self> {
        let (provider, bucket, prefix) = store.check().map_err(Error::msg)?;
        let client: Arc<dyn ObjectStore> = match provider {
            Provider::S3 => Arc::new(s3(store)?.with_bucket_name(bucket).build()?),
            Provider::Gcs => Arc::new(gcs(store)?.with_bucket_name(bucket).build()?),
            Provider::Azure => Arc::new(azure(store)?.with_container_name(bucket).build()?),
            Provider::Directory => Arc::new(
                LocalFileSystem::new()
                    .with_fsync(true)
                    .with_automatic_cleanup(true),
            ),
        };
        let prefix = Path::parse(prefix).context("invalid path in the backup URL")?;
        Ok(Self { client, prefix })
    }

    /// Like [`Folder::open`], for writing. In a directory, keeps other users out of the cluster's
    /// archive, because the client creates world-readable files.
    pub fn create(store: &Store, cluster: &ClusterId) -> Result<Self> {
        let root = Self::open(store)?;
        if let Ok((Provider::Directory, ..)) = store.check() {
            let dir = LocalFileSystem::new().path_to_filesystem(&root.path(&cluster.0))?;
            let created = DirBuilder::new().recursive(true).mode(0o770).create(&dir);
            created.with_context(|| format!("cannot create {}", dir.display()))?;
        }
        Ok(root)
    }

    /// The full path of `name`, which is escaped to a single segment.
    pub fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain([name.into()]).collect()
    }

    pub fn child(&self, name: &str) -> Self {
        Self {
            client: self.client.clone(),
            prefix: self.path(name),
        }
    }

    pub async fn put(&self, name: &str, bytes: Vec<u8>) -> Result<()> {
        let path = self.path(name);
        let put = self.client.put(&path, bytes.into()).await;
        put.map(drop).map_err(failed("write", &path))
    }

    pub async fn get(&self, name: &str) -> Result<Option<Bytes>> {
        let path = self.path(name);
        let found = match self.client.get(&path).await {
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            other => other.map_err(failed("read", &path))?,
        };
        ensure!(
            found.meta.size <= MAX_OBJECT_BYTES,
            "{path} is corrupt: it is larger than {MAX_OBJECT_BYTES} bytes"
        );
        found.bytes().await.map(Some).map_err(failed("read", &path))
    }

    /// The names of the folders directly below this one.
    pub async fn children(&self) -> Result<Vec<String>> {
        let listed = self.client.list_with_delimiter(Some(&self.prefix)).await;
        let folders = listed
            .map_err(failed("list", &self.prefix))?
            .common_prefixes;
        Ok(folders
            .iter()
            .filter_map(Path::filename)
            .map(Into::into)
            .collect())
    }

    /// Lists objects, keeping what `select` makes of each name and size.
    pub async fn list<T>(&self, select: impl Fn(&str, u64) -> Option<T>) -> Result<Vec<T>> {
        let (mut objects, mut selected) = (self.client.list(Some(&self.prefix)), Vec::new());
        while let Some(object) = objects.next().await {
            let object = object.map_err(failed("list", &self.prefix))?;
            selected.extend(
                object
                    .location
                    .filename()
                    .and_then(|name| select(name, object.size)),
            );
        }
        Ok(selected)
    }

    /// Deletes the objects at any depth whose last segment matches.
    pub async fn delete(&self, matches: impl Fn(&str) -> bool + Send + 'static) -> Result<()> {
        let paths = self
            .client
            .list(Some(&self.prefix))
            .map_ok(|object| object.location);
        let paths = paths.try_filter(move |path| ready(path.filename().is_some_and(&matches)));
        let deleted = self.client.delete_stream(paths.boxed());
        let done = deleted.try_for_each(|_| ready(Ok(()))).await;
        done.map_err(failed("delete from", &self.prefix))
    }
}

fn failed(action: &str, path: &Path) -> impl Fn(object_store::Error) -> Error {
    move |error| {
        let error = Error::new(error);
        let (mut why, cause) = (error.to_string(), error.root_cause().to_string());
        if !why.contains(&cause) {
            why = format!("{why}: {cause}");
        }
        // The rest of an S3 error can echo the request, including its session token.
        let why = why.split("</Message>").next().unwrap_or_default();
        let hint = match why.contains("403 Forbidden") || why.contains("401 Unauthorized") {
            true => "access denied; check the credentials and their permissions: ",
            false => "",
        };
        anyhow!("cannot {action} {path} in the backup store: {hint}{why:.700}")
    }
}

fn read(store: &Store, name: &str) -> Result<Option<Vec<u8>>> {
    let Some(dir) = &store.credentials_dir else {
        return Ok(None);
    };
    files::read_optional(&FilePath::new(dir).join(name)).map_err(Error::msg)
}

/// The contents of a credential file. Without a `required` one, the client would fall back to the
/// metadata service, so it may be absent only with workload identity.
fn credential(store: &Store, name: &str, required: bool) -> Result<Option<String>> {
    let dir = store.credentials_dir.as_deref().unwrap_or_default();
    let text = text::decode(&read(store, name)?.unwrap_or_default());
    let text = text.with_context(|| format!("cannot read {dir}/{name}"))?;
    let value = Some(text.trim().to_owned()).filter(|value| !value.is_empty());
    ensure!(
        value.is_some() || !required || store.workload_identity,
        "the backup credential file {dir}/{name} is missing or empty"
    );
    Ok(value)
}

/// A credential that must be valid in an HTTP header.
fn token(store: &Store, name: &str, required: bool) -> Result<Option<String>> {
    let value = credential(store, name, required)?;
    ensure!(
        !value
            .as_ref()
            .is_some_and(|v| v.contains(char::is_control) || !v.is_ascii()),
        "the backup credential file {name} must hold a single line of ASCII"
    );
    Ok(value)
}

fn options(store: &Store) -> Result<ClientOptions> {
    files::install_provider();
    let endpoint = store.endpoint.as_deref().map(reqwest::Url::parse);
    let endpoint = endpoint.transpose().context("invalid backup endpoint")?;
    let http = endpoint.is_some_and(|url| url.scheme() == "http");
    // Loading the system's CAs fails in an image that has none.
    let mut options = ClientOptions::new()
        .with_allow_http(http)
        .with_no_system_certificates(http && !store.workload_identity);
    if let Some(bytes) = read(store, "ca.crt")? {
        for ca in files::certificates(&bytes).map_err(|why| anyhow!("ca.crt: {why}"))? {
            options = options.with_root_certificate(Certificate::from_der(&ca)?);
        }
    }
    Ok(options)
}

/// Brief, so that an outage shows in the report within seconds.
fn retry() -> RetryConfig {
    RetryConfig {
        max_retries: 4,
        retry_timeout: Duration::from_secs(10),
        ..RetryConfig::default()
    }
}

/// Applies a builder method if there is a value for it.
fn set<B>(builder: B, with: fn(B, String) -> B, value: Option<String>) -> B {
    value.into_iter().fold(builder, with)
}

fn s3(store: &Store) -> Result<AmazonS3Builder> {
    use AmazonS3Builder as B;
    let mut b = store
        .workload_identity
        .then(B::from_env)
        .unwrap_or_default();
    b = set(
        b,
        B::with_access_key_id,
        token(store, "AWS_ACCESS_KEY_ID", true)?,
    );
    b = set(
        b,
        B::with_secret_access_key,
        token(store, "AWS_SECRET_ACCESS_KEY", true)?,
    );
    b = set(b, B::with_token, token(store, "AWS_SESSION_TOKEN", false)?);
    b = set(b, B::with_region, store.region.clone());
    b = set(b, B::with_endpoint, store.endpoint.clone());
    Ok(b.with_client_options(options(store)?).with_retry(retry()))
}

fn gcs(store: &Store) -> Result<GoogleCloudStorageBuilder> {
    use GoogleCloudStorageBuilder as B;
    let mut b = store
        .workload_identity
        .then(B::from_env)
        .unwrap_or_default();
    let key = credential(store, "GOOGLE_SERVICE_ACCOUNT_KEY", true)?;
    b = set(b, B::with_service_account_key, key);
    b = set(b, |b, url| b.with_base_url(&url), store.endpoint.clone());
    Ok(b.with_client_options(options(store)?).with_retry(retry()))
}

fn azure(store: &Store) -> Result<MicrosoftAzureBuilder> {
    use MicrosoftAzureBuilder as B;
    let mut b = store
        .workload_identity
        .then(B::from_env)
        .unwrap_or_default();
    b = set(
        b,
        B::with_account,
        token(store, "AZURE_STORAGE_ACCOUNT_NAME", true)?,
    );
    b = set(
        b,
        B::with_access_key,
        token(store, "AZURE_STORAGE_ACCOUNT_KEY", true)?,
    );
    b = set(b, B::with_endpoint, store.endpoint.clone());
    Ok(b.with_client_options(options(store)?).with_retry(retry()))
}

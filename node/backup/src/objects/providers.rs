//! Configures the client of each provider. Credentials come only from the configured files, unless
//! workload identity is enabled.

use std::{path::Path as FilePath, time::Duration};

use anyhow::{Context, Error, Result, anyhow, ensure};
use flower_api::backup::{BUCKET_PLACEHOLDER, Store};
use flower_runtime::{env::tls::files, host::text};
use object_store::{
    Certificate, ClientOptions, RetryConfig, aws::AmazonS3Builder, azure::MicrosoftAzureBuilder,
    gcp::GoogleCloudStorageBuilder,
};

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

fn options(store: &Store, timeout: Duration) -> Result<ClientOptions> {
    let endpoint = store.endpoint.as_deref();
    let endpoint = endpoint.map(|url| reqwest::Url::parse(&url.replace(BUCKET_PLACEHOLDER, "0")));
    let endpoint = endpoint.transpose().context("invalid backup endpoint")?;
    let http = endpoint.is_some_and(|url| url.scheme() == "http");
    // Loading the system's CAs fails in an image that has none.
    let mut options = ClientOptions::new()
        .with_timeout(timeout)
        .with_allow_http(http)
        .with_no_system_certificates(http && !store.workload_identity);
    if let Some(bytes) = read(store, "ca.crt")? {
        for ca in files::certificates(&bytes).map_err(|why| anyhow!("ca.crt: {why}"))? {
            options = options.with_root_certificate(Certificate::from_der(&ca)?);
        }
    }
    Ok(options)
}

/// Brief, so that an outage shows in the report within seconds. Long work adds its own retries.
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

pub(super) fn s3(store: &Store, bucket: &str, timeout: Duration) -> Result<AmazonS3Builder> {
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
    let endpoint = store.endpoint.as_deref();
    if endpoint.is_some_and(|url| url.contains(BUCKET_PLACEHOLDER)) {
        b = b.with_virtual_hosted_style_request(true);
    }
    let endpoint = endpoint.map(|url| url.replace(BUCKET_PLACEHOLDER, bucket));
    b = set(b, B::with_endpoint, endpoint).with_bucket_name(bucket);
    Ok(b.with_client_options(options(store, timeout)?)
        .with_retry(retry()))
}

pub(super) fn gcs(store: &Store, timeout: Duration) -> Result<GoogleCloudStorageBuilder> {
    use GoogleCloudStorageBuilder as B;
    let mut b = store
        .workload_identity
        .then(B::from_env)
        .unwrap_or_default();
    let key = credential(store, "GOOGLE_SERVICE_ACCOUNT_KEY", true)?;
    b = set(b, B::with_service_account_key, key);
    b = set(b, |b, url| b.with_base_url(&url), store.endpoint.clone());
    // Batches need the JSON API, which an endpoint may lack, and their failed parts are not retried.
    b = b.with_disable_bulk_delete(true);
    Ok(b.with_client_options(options(store, timeout)?)
        .with_retry(retry()))
}

pub(super) fn azure(store: &Store, timeout: Duration) -> Result<MicrosoftAzureBuilder> {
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
    Ok(b.with_client_options(options(store, timeout)?)
        .with_retry(retry()))
}

//! Writes objects, whole or in parts. A write that S3 refuses is repeated with checksums.

use std::{error::Error, iter::successors, sync::Arc};

use bytes::Bytes;
use object_store::{
    MultipartUpload, ObjectStore, ObjectStoreExt,
    aws::Checksum,
    client::{HttpError, HttpErrorKind},
    path::Path,
};

use super::{Client, Result};

/// A body up to this size fits in a socket's buffer, so a refusal cannot interrupt it.
const BUFFERED_BYTES: usize = 16 << 10;

impl Client {
    /// Writes a whole object.
    pub async fn put(&self, path: &Path, bytes: Bytes) -> Result<()> {
        let mut writer = Writer::new(self, &bytes);
        while let Err(error) = writer.store.put(path, bytes.clone().into()).await {
            writer
                .add_checksums(error)
                .map_err(self.failed("write", path))?;
        }
        writer.succeeded();
        Ok(())
    }

    /// An upload in parts, which begins with its first part.
    pub fn multipart(self: &Arc<Self>, path: Path) -> Multipart {
        Multipart {
            client: self.clone(),
            path,
            upload: None,
        }
    }
}

/// Chooses the client for the attempts of one write.
struct Writer<'a> {
    client: &'a Client,
    store: Arc<dyn ObjectStore>,
    has_checksums: bool,
    is_large: bool,
}

impl<'a> Writer<'a> {
    fn new(client: &'a Client, body: &Bytes) -> Self {
        let checksummed = client.checksummed.get();
        Self {
            client,
            store: checksummed.unwrap_or(&client.store).clone(),
            has_checksums: checksummed.is_some(),
            is_large: body.len() > BUFFERED_BYTES,
        }
    }

    /// Prepares another attempt, or returns `error` if checksums cannot help.
    fn add_checksums(&mut self, error: object_store::Error) -> object_store::Result<()> {
        // A store that refuses the headers may close the connection before its response is read.
        let is_refusal = error.to_string().contains("400 Bad Request")
            || (self.is_large && is_interruption(&error));
        let may_help = !self.has_checksums && is_refusal;
        let s3 = self.client.s3.clone().filter(|_| may_help).ok_or(error)?;
        self.store = Arc::new(s3.with_checksum_algorithm(Checksum::SHA256).build()?);
        self.has_checksums = true;
        Ok(())
    }

    fn succeeded(self) {
        if self.has_checksums {
            let _ = self.client.checksummed.set(self.store);
        }
    }
}

fn is_interruption(error: &(dyn Error + 'static)) -> bool {
    successors(Some(error), |&error| error.source())
        .filter_map(|error| error.downcast_ref::<HttpError>())
        .any(|error| {
            !matches!(
                error.kind(),
                HttpErrorKind::Connect | HttpErrorKind::Timeout
            )
        })
}

/// An upload in parts. After a failure, it can only be aborted.
pub struct Multipart {
    client: Arc<Client>,
    path: Path,
    upload: Option<Box<dyn MultipartUpload>>,
}

impl Multipart {
    /// Adds the next part.
    pub async fn put(&mut self, part: Bytes) -> Result<()> {
        let client = self.client.clone();
        let failed = client.failed("write", &self.path);
        if let Some(upload) = &mut self.upload {
            return upload.put_part(part.into()).await.map_err(failed);
        }
        let mut writer = Writer::new(&client, &part);
        while let Err(error) = self.begin(&*writer.store, part.clone()).await {
            writer.add_checksums(error).map_err(&failed)?;
            // An upload declares its checksums when it begins. The refused one holds no part.
            let _ = self.abort().await;
        }
        writer.succeeded();
        Ok(())
    }

    async fn begin(&mut self, store: &dyn ObjectStore, part: Bytes) -> object_store::Result<()> {
        let upload = self.upload.insert(store.put_multipart(&self.path).await?);
        upload.put_part(part.into()).await
    }

    /// Makes the object visible.
    pub async fn complete(&mut self) -> Result<()> {
        let Some(upload) = &mut self.upload else {
            return self.client.put(&self.path, Bytes::new()).await;
        };
        let completed = upload.complete().await.map(drop);
        completed.map_err(self.client.failed("write", &self.path))
    }

    /// Frees the parts.
    pub async fn abort(&mut self) -> Result<()> {
        let Some(mut upload) = self.upload.take() else {
            return Ok(());
        };
        let aborted = upload.abort().await;
        aborted.map_err(self.client.failed("abort the upload of", &self.path))
    }
}

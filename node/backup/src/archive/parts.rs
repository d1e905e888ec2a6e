//! Uploads the parts of a snapshot.

use anyhow::Result;
use flower_runtime::{env::ThreadId, memory::Owner};
use flower_store::SnapshotReader;

use super::{
    format::{ChunkWriter, Manifest},
    job::Tracker,
    keys::Keys,
    store::Folder,
};
use crate::archive::Archive;

/// The part that is being compressed, and the one that is being encrypted or uploaded.
const MEMORY_BYTES: u64 = 3 * super::format::CHUNK_BYTES;

/// Compresses each part while the one before it is uploaded.
pub(crate) async fn upload(
    archive: &Archive,
    keys: &Keys,
    reader: SnapshotReader,
    parts: &Folder,
    manifest: &mut Manifest,
    job: &Tracker,
) -> Result<()> {
    let _memory = archive.env.claim_memory(Owner::Backups, MEMORY_BYTES).await;
    job.update(|job| job.total_bytes = reader.total_bytes());
    let compress = async |reader| {
        let env = &archive.env;
        env.run_on(ThreadId::Backup, || next_part(reader)).await?
    };
    let mut next = compress(reader).await?;
    while let Some((bytes, reader)) = next {
        let (name, done) = (
            manifest.point.id().part(manifest.parts),
            reader.sent_bytes(),
        );
        let bytes = keys.seal(parts, &name, bytes, &mut manifest.keys).await?;
        manifest.parts += 1;
        manifest.bytes += bytes.len() as u64;
        let upload = archive.upload(parts, &name, bytes);
        // An upload that was cancelled could land after the parts have been deleted.
        let (compressed, uploaded) = tokio::join!(compress(reader), upload);
        uploaded?;
        next = compressed?;
        job.update(|job| job.done_bytes = done.min(job.total_bytes));
    }
    Ok(())
}

/// The next compressed part of a snapshot, and the reader of the rest.
fn next_part(mut reader: SnapshotReader) -> Result<Option<(Vec<u8>, SnapshotReader)>> {
    let mut chunk = ChunkWriter::new()?;
    while !chunk.is_full()
        && let Some(frame) = reader.next()
    {
        chunk.push(&frame?)?;
    }
    Ok(chunk.finish()?.map(|bytes| (bytes, reader)))
}

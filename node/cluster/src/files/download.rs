//! Streams the bytes of a file from the store.
//!
//! Downloads take turns: one that has held its memory for a while closes its request if others wait,
//! and continues later with a range. It does the same when the store's connection breaks.

use std::{ops::Range, sync::Arc, time::Duration};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use flower_api::{errors, limits::KIB};
use flower_runtime::memory::Reservation;
use futures::{StreamExt, stream::BoxStream};
use serde::Deserialize;
use serde_json::json;
use tokio::sync::mpsc;

use super::{
    Files, Result,
    copies::Wanted,
    damage::{Damage, Note},
    overloaded,
    rows::{Access, FileCaller, Rows},
    sources,
    store::{self, Items, Store, StoreError},
};

/// The buffers of an open request to the store.
const TURN_BYTES: u64 = 512 * KIB;
const TURN: Duration = Duration::from_secs(1);
/// Chunks are copied in slices, because each keeps its whole read buffer alive.
const SLICE_BYTES: usize = 32 << 10;
/// How long a download waits for a slot and for memory.
const SLOT_TIMEOUT: Duration = Duration::from_secs(30);

/// A file that its caller may read.
#[derive(Debug, Clone, Deserialize)]
pub struct File {
    /// The name that it was uploaded with.
    pub name: String,
    /// Its `Content-Type`.
    #[serde(rename = "type")]
    pub media_type: String,
    /// In bytes.
    pub size: u64,
    /// The hash of its bytes, in hexadecimal.
    pub sha256: String,
    object: String,
    /// Whether anyone may read it.
    pub public: bool,
    #[serde(skip)]
    is_for_anonymous: bool,
    /// Tells its partition from others of that name.
    #[serde(skip)]
    pub predecessor_ms: Option<u64>,
}

impl Rows {
    /// Finds a file, and applies its read rule.
    pub async fn open(&self, who: &FileCaller, kind: &str, id: &str) -> Result<File> {
        let args = json!({ "kind": kind, "id": id, "caller": who });
        let reply = self.query("__files.open", &args).await;
        let reply = reply.map_err(|why| Access::Read.explain(who, kind, why))?;
        let file: Option<File> = reply.decode()?;
        let mut file = file.ok_or_else(|| Access::Read.unknown(who, kind))?;
        file.predecessor_ms = reply.predecessor_ms;
        file.is_for_anonymous = who.is_anonymous();
        Ok(file)
    }
}

/// An open request to the store.
struct Turn {
    body: Items<Bytes>,
    _memory: Reservation,
}

/// The object that a download reads.
struct Found {
    key: String,
    note: Note,
    body: Items<Bytes>,
}

/// Moves bytes from the store to a reader.
struct Pump {
    files: Arc<Files>,
    key: String,
    /// To be recorded if the hash is wrong.
    note: Note,
    /// The remaining bytes.
    range: Range<u64>,
    /// The hash so far and the expected one, if the whole file is read.
    hash: Option<(Context, String)>,
    reader: mpsc::Sender<Bytes>,
    /// How long the reader may take nothing.
    stall: Duration,
}

impl Files {
    /// The bytes of a range of a file. The stream ends with an error unless they are complete.
    /// `quota` names the end user that it counts against.
    pub async fn download(
        self: &Arc<Self>,
        rows: &Rows,
        file: &File,
        range: Range<u64>,
        quota: Option<&str>,
        stall: Duration,
    ) -> Result<BoxStream<'static, std::result::Result<Bytes, String>>> {
        if range.is_empty() {
            return Ok(futures::stream::empty().boxed());
        }
        let env = &self.group.env;
        let admitted = async {
            let slot = (self.slots.downloads).take(&rows.partition, quota, file.is_for_anonymous);
            let slot = (slot.await, self.reserve_buffers(&rows.partition).await?);
            Result::Ok((slot, self.reserve_turn(&range).await))
        };
        let admitted = env.within(SLOT_TIMEOUT, admitted).await;
        let busy = || overloaded("too many downloads at once; retry shortly");
        let (slot, memory) = admitted.ok_or_else(busy)??;
        let Found { key, note, body } = self.find(rows, file, &range).await?;
        let (reader, chunks) = mpsc::channel(2);
        let length = range.end - range.start;
        let pump = Pump {
            files: self.clone(),
            key,
            note,
            range,
            hash: (length == file.size).then(|| (Context::new(&SHA256), file.sha256.clone())),
            reader,
            stall,
        };
        let turn = Turn {
            body,
            _memory: memory,
        };
        let tasks = env.tasks.clone();
        env.tasks.spawn_brief("download", async move {
            tokio::select! {
                () = tasks.stopping() => {}
                ended = pump.run(turn) => if let Err(error) = ended {
                    warn!(%error, "a download was cut off");
                },
            }
            drop(slot);
        });
        let next = |(mut chunks, left): (mpsc::Receiver<Bytes>, u64)| async move {
            if left == 0 {
                return None;
            }
            let chunk = chunks.recv().await;
            let left = chunk.as_ref().map_or(0, |chunk| left - chunk.len() as u64);
            let chunk = chunk.ok_or_else(|| "the download of the file was cut off".to_owned());
            Some((chunk, (chunks, left)))
        };
        Ok(futures::stream::unfold((chunks, length), next).boxed())
    }

    pub(super) async fn reserve_turn(&self, range: &Range<u64>) -> Reservation {
        let bytes = TURN_BYTES.min(range.end - range.start);
        self.reserve(bytes).await
    }

    async fn recover_file(
        &self,
        store: &Store,
        rows: &Rows,
        file: &File,
        own: &str,
    ) -> Result<bool> {
        let wanted = Wanted {
            partition: &rows.partition,
            key: &file.object,
            size: Some(file.size),
            sha256: Some(&file.sha256),
        };
        let recovered = self.recover(store, own, &wanted).await;
        Ok(recovered.map_err(|why| StoreError::new(why.into_text()))?)
    }

    /// Opens this partition's copy of an object, or else the original, another cluster's copy, or one
    /// that it fetches from a backup.
    async fn find(&self, rows: &Rows, file: &File, range: &Range<u64>) -> Result<Found> {
        if let Some(own) = self.own_key(&rows.partition, &file.object)? {
            let store = self.store().await?;
            let mut keys = vec![own.clone(), file.object.clone()];
            keys.dedup();
            let mut found = open_first(&store, keys, file, range).await?;
            // A row that names its own object was not restored or imported.
            if found.is_none() && own != file.object {
                let folders = sources::folders(&store).await;
                let keys = Vec::from_iter(sources::other_copies(&folders, &own, &file.object));
                found = open_first(&store, keys, file, range).await?;
            }
            if found.is_none() && Box::pin(self.recover_file(&store, rows, file, &own)).await? {
                found = open_first(&store, vec![own], file, range).await?;
            }
            if let Some(found) = found {
                let is_whole = range.end - range.start == file.size;
                if Damage::new(self, &store)?
                    .is_known(&found.note, is_whole)
                    .await?
                {
                    self.group.metrics.files.missing.inc();
                    let detail = "the bytes of this file are damaged; restore its object in the file store, and run `flower files check`";
                    return Err(errors::FILE_MISSING
                        .titled("File damaged")
                        .problem(detail)
                        .into());
                }
                return Ok(found);
            }
        }
        self.group.metrics.files.missing.inc();
        error!(
            object = file.object,
            "the file store lacks the object of a file"
        );
        let detail = "the file store lacks the bytes of this file; run `flower files check`";
        Err(errors::FILE_MISSING.problem(detail).into())
    }
}

async fn open_first(
    store: &Store,
    keys: Vec<String>,
    file: &File,
    range: &Range<u64>,
) -> Result<Option<Found>> {
    for key in keys {
        match store.read(&key, range.clone()).await {
            Ok((entry, body)) if entry.size == file.size => {
                let note = Note::of(&key, &entry);
                return Ok(Some(Found { key, note, body }));
            }
            Err(error) if !error.is_not_found => return Err(error.into()),
            _ => {}
        }
    }
    Ok(None)
}

impl Pump {
    async fn run(mut self, mut turn: Turn) -> store::Result<()> {
        loop {
            let start = self.range.start;
            match self.pass(turn).await {
                Ok(false) => return Ok(()),
                Err(error) if self.range.start == start => return Err(error),
                Ok(true) | Err(_) => {}
            }
            let permit = self.reader.reserve();
            let reserved = self.files.group.env.within(self.stall, permit).await;
            if reserved.map(|permit| permit.is_ok()) != Some(true) {
                return Ok(());
            }
            let memory = self.files.reserve_turn(&self.range).await;
            let store = self.files.store().await?;
            turn = Turn {
                body: store.read(&self.key, self.range.clone()).await?.1,
                _memory: memory,
            };
        }
    }

    /// Passes bytes on for one turn. Returns whether the reader wants another.
    async fn pass(&mut self, mut turn: Turn) -> store::Result<bool> {
        let (files, reader) = (self.files.clone(), self.reader.clone());
        let (group, begun) = (&files.group, files.group.now());
        let mut chunk = Bytes::new();
        while !self.range.is_empty() {
            if chunk.is_empty() {
                if group.now() - begun > TURN && files.is_contended() {
                    return Ok(true);
                }
                let short = || StoreError::new(format!("{} ends early", self.key));
                chunk = turn.body.next().await?.ok_or_else(short)?;
                chunk.truncate(
                    usize::try_from(self.range.end - self.range.start).unwrap_or(usize::MAX),
                );
                continue;
            }
            let blocked = group.now();
            let permit = loop {
                match group.env.within(TURN, reader.reserve()).await {
                    Some(Ok(permit)) => break permit,
                    None if files.is_contended() => return Ok(true),
                    None if group.now() - blocked < self.stall => {}
                    Some(Err(_)) | None => return Ok(false),
                }
            };
            let slice = Bytes::copy_from_slice(&chunk.split_to(chunk.len().min(SLICE_BYTES)));
            self.range.start += slice.len() as u64;
            if !self.is_intact(&slice) {
                group.metrics.files.missing.inc();
                error!(object = self.key, "the object of a file has changed");
                // Before the download ends, because its client may ask any node for the rest.
                let store = files.store().await?;
                if let Ok(damage) = Damage::new(&files, &store) {
                    damage.record(&self.note).await;
                }
                return Ok(false);
            }
            let metrics = &group.metrics.files;
            metrics.downloaded_bytes.inc_by(slice.len() as u64);
            permit.send(slice);
        }
        Ok(false)
    }

    /// False for the last slice of a file with the wrong hash, so that it never looks complete.
    fn is_intact(&mut self, slice: &[u8]) -> bool {
        let Some((hash, expected)) = &mut self.hash else {
            return true;
        };
        hash.update(slice);
        !self.range.is_empty() || hex::encode(hash.clone().finish()) == *expected
    }
}

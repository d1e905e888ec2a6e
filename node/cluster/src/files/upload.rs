//! Stores a body as an object, and then inserts its row.
//!
//! A part is collected in a temporary file, and is in memory only while it is sent to the store.

use std::{
    fs,
    io::{self, Write},
    os::unix::fs::FileExt,
    time::Duration,
};

use aws_lc_rs::digest::{Context, SHA256, digest};
use bytes::Bytes;
use flower_api::{
    errors::{self, ErrorKind},
    files::OBJECT,
    wire::{self, Outcome, Problem},
};
use flower_runtime::memory::Reservation;
use flower_runtime::net::problem::malformed;
use futures::{StreamExt, stream::BoxStream};
use serde_json::{Map, Value, json};

use super::{
    Files, Result, media, overloaded,
    rows::{Access, FileCaller, Reply, Rows},
    store::StoreError,
    ticket,
};

/// The smallest part that S3 takes. Some stores want all parts but the last to have one size.
const PART_BYTES: usize = 5 << 20;
/// A body is read in blocks of this size, each of which must arrive within the stall limit.
const BLOCK_BYTES: usize = 64 << 10;
const _: () = assert!(PART_BYTES.is_multiple_of(BLOCK_BYTES));
const MAX_FIELDS_BYTES: usize = 8 << 10;
/// The fields that only the node sets.
const RESERVED: [&str; 7] = ["id", "name", "type", "size", "sha256", "createdAt", OBJECT];

/// A new file, without its bytes.
pub struct Upload {
    kind: String,
    who: FileCaller,
    /// The row, without what the bytes decide.
    fields: Map<String, Value>,
    /// The size that the caller has announced.
    pub length: Option<u64>,
    /// The caller's subject and idempotency key.
    pub key: Option<(String, String)>,
    /// The end user or anonymous address that it counts against.
    pub quota: Option<String>,
    /// How long one block may take.
    pub stall: Duration,
    /// How long it waits for its turn.
    pub max_wait: Duration,
}

impl Upload {
    /// `fields` is the JSON of the kind's own fields.
    pub fn new(
        kind: &str,
        who: FileCaller,
        name: &str,
        media_type: &str,
        fields: &str,
    ) -> Result<Self> {
        if fields.len() > MAX_FIELDS_BYTES {
            let why = format!("the fields of a file must not exceed {MAX_FIELDS_BYTES} bytes");
            return Err(malformed(why));
        }
        let mut fields = flower_api::plain::object(fields)
            .map_err(|why| malformed(format!("'fields' is not a JSON object: {why}")))?;
        let is_own = |owner: &Value| owner.as_str() == who.user_id().as_deref();
        let may_set_owner = who.is_service() || fields.get("owner").is_some_and(is_own);
        let owner = (!may_set_owner).then_some(&"owner");
        let mut reserved = RESERVED.iter().chain(owner);
        if let Some(field) = reserved.find(|field| fields.contains_key(**field)) {
            let why = format!("the node sets a file's '{field}'; remove it from 'fields'");
            return Err(malformed(why));
        }
        fields.insert("name".into(), media::check_name(name)?.into());
        fields.insert("type".into(), media::essence(media_type)?.into());
        Ok(Self {
            kind: kind.to_owned(),
            // An HTTP/2 stream that waited long would use up the window of the other uploads.
            max_wait: Duration::from_millis(if who.is_service() { 1_000 } else { 50 }),
            who,
            fields,
            length: None,
            key: None,
            quota: None,
            stall: Duration::from_secs(30),
        })
    }

    fn args(&self, size: u64, sha256: &str, object: &str) -> Value {
        let mut file = self.fields.clone();
        file.insert("size".into(), size.into());
        file.insert("sha256".into(), sha256.into());
        file.insert(OBJECT.into(), object.into());
        json!({ "kind": self.kind, "caller": self.who, "file": file })
    }

    /// The key of the mutation that inserts its row, if a retry must find that.
    fn lasting_key(&self) -> Option<String> {
        let identity = json!([self.key.as_ref()?, self.kind]).to_string();
        let hash = digest(&SHA256, identity.as_bytes());
        Some(format!("file.{}", hex::encode(&hash.as_ref()[..20])))
    }

    fn explain(&self, problem: Box<Problem>) -> Box<Problem> {
        Access::Upload.explain(&self.who, &self.kind, problem)
    }

    /// Applies the declaration, the quota and the rule to a file of this size. Returns the most
    /// bytes that it may have.
    async fn admit(&self, rows: &Rows, size: u64) -> Result<u64> {
        // A larger number would fail as an argument before it fails as a size.
        let args = self.args(size.min(1 << 50), "", "");
        let reply = rows.query("__files.check", &args).await;
        let limit: Option<u64> = reply.map_err(|why| self.explain(why))?.decode()?;
        limit.ok_or_else(|| Access::Upload.unknown(&self.who, &self.kind))
    }

    /// The result of the upload that has used its key, if one has.
    async fn earlier(&self, rows: &Rows) -> Result<Option<Reply>> {
        match self.lasting_key() {
            Some(key) => rows.receipt(&key).await.map_err(|why| self.explain(why)),
            None => Ok(None),
        }
    }

    /// Fails if the upload would be refused for what is known of it so far.
    pub async fn check(&self, rows: &Rows) -> Result<()> {
        if self.earlier(rows).await?.is_none() {
            self.admit(rows, self.length.unwrap_or(0)).await?;
        }
        Ok(())
    }
}

/// The row of a file that was uploaded.
pub struct Uploaded {
    pub row: Reply,
    /// Whether an earlier upload with the same key has created it.
    pub replayed: bool,
}

/// Whether a stored value has all that was given. Storing adds defaults, and drops nulls.
fn has_values(stored: &Value, given: &Value) -> bool {
    match given {
        Value::Null => true,
        Value::Number(number) => stored.as_f64() == number.as_f64(),
        Value::Object(fields) => {
            (fields.iter()).all(|(name, value)| has_values(&stored[name], value))
        }
        Value::Array(items) => stored.as_array().is_some_and(|all| {
            all.len() == items.len() && all.iter().zip(items).all(|(a, b)| has_values(a, b))
        }),
        _ => stored == given,
    }
}

/// The body of an upload.
struct Source<'a> {
    files: &'a Files,
    rows: &'a Rows,
    upload: &'a Upload,
    /// `None` once it has ended.
    body: Option<BoxStream<'a, std::result::Result<Bytes, String>>>,
    rest: Bytes,
    hash: Context,
    size: u64,
    limit: u64,
}

/// Up to [`PART_BYTES`] of a body. Only the last has fewer.
enum Part {
    Memory(Vec<u8>),
    Spooled(fs::File, usize),
}

impl Part {
    fn len(&self) -> usize {
        match self {
            Self::Memory(bytes) => bytes.len(),
            Self::Spooled(_, length) => *length,
        }
    }
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    let done = done.unwrap_or_else(|gone| Err(io::Error::other(gone)));
    let explain = |why| format!("cannot use a temporary file for an upload; check TMPDIR: {why}");
    Ok(done.map_err(|why| StoreError::new(explain(why)))?)
}

fn incomplete(kind: ErrorKind, why: &str) -> Box<Problem> {
    let detail = format!("{why}; nothing was stored");
    Box::new(kind.problem(detail).retryable())
}

impl Source<'_> {
    async fn fill(&mut self, block: &mut Vec<u8>) -> Result<()> {
        while block.len() < BLOCK_BYTES {
            if !self.rest.is_empty() {
                let taken = self.rest.len().min(BLOCK_BYTES - block.len());
                block.extend_from_slice(&self.rest.split_to(taken));
                continue;
            }
            let Some(body) = &mut self.body else { break };
            match body.next().await {
                Some(Ok(chunk)) => self.rest = chunk,
                Some(Err(why)) => {
                    return Err(incomplete(
                        errors::UPLOAD_INCOMPLETE,
                        &format!("the file was cut off: {why:.200}"),
                    ));
                }
                None => self.body = None,
            }
        }
        Ok(())
    }

    /// The next [`BLOCK_BYTES`], or fewer at the end.
    async fn block(&mut self) -> Result<Vec<u8>> {
        let (files, upload, mut block) = (self.files, self.upload, Vec::new());
        let filled = files.group.env.within(upload.stall, self.fill(&mut block));
        filled.await.ok_or_else(|| {
            let why = format!("less than 64 KiB of the file arrived in {:?}", upload.stall);
            incomplete(errors::UPLOAD_STALLED, &why)
        })??;
        self.size += block.len() as u64;
        self.hash.update(&block);
        let metrics = &files.group.metrics.files;
        metrics.uploaded_bytes.inc_by(block.len() as u64);
        if self.size > self.limit {
            // This names the limit, unless there is more room by now.
            self.limit = upload.admit(self.rows, self.size).await?;
        }
        if block.len() < BLOCK_BYTES && upload.length.is_some_and(|length| length != self.size) {
            return Err(incomplete(
                errors::UPLOAD_INCOMPLETE,
                "the file does not have the announced size",
            ));
        }
        Ok(block)
    }

    async fn part(&mut self) -> Result<Part> {
        let mut block = self.block().await?;
        if block.len() < BLOCK_BYTES {
            return Ok(Part::Memory(block));
        }
        let (mut file, mut length) = (on_disk(tempfile::tempfile).await?, 0);
        loop {
            length += block.len();
            let is_full = block.len() < BLOCK_BYTES || length == PART_BYTES;
            file = on_disk(move || file.write_all(&block).map(|()| file)).await?;
            if is_full {
                return Ok(Part::Spooled(file, length));
            }
            block = self.block().await?;
        }
    }

    fn sha256(&self) -> String {
        hex::encode(self.hash.clone().finish())
    }

    /// Reads the rest of the body, and returns `row` if that is the same file.
    async fn replay(mut self, row: Reply) -> Result<Uploaded> {
        let earlier: Value = row.decode()?;
        self.limit = u64::MAX;
        let size = earlier["size"].as_u64().unwrap_or(0);
        while self.size <= size && self.block().await?.len() == BLOCK_BYTES {}
        let given = Value::Object(self.upload.fields.clone());
        match earlier["sha256"] == self.sha256() && has_values(&earlier, &given) {
            true => Ok(Uploaded {
                row,
                replayed: true,
            }),
            false => Err(key_reused()),
        }
    }
}

fn key_reused() -> Box<Problem> {
    let detail = "this idempotency key was used for another file; use a new key for each file";
    Box::new(errors::KEY_REUSED.problem(detail))
}

impl Files {
    /// Stores a file. An error of `body` says why it ended early.
    pub async fn upload<'a>(
        &'a self,
        rows: &'a Rows,
        upload: &'a Upload,
        body: BoxStream<'a, std::result::Result<Bytes, String>>,
    ) -> Result<Uploaded> {
        // Before the slot, which an upload that is refused must not take from others.
        let earlier = upload.earlier(rows).await?;
        let limit = match earlier {
            Some(_) => 0,
            None => upload.admit(rows, upload.length.unwrap_or(0)).await?,
        };
        let quota = upload.quota.as_deref();
        let slot = (self.slots.uploads).take(&rows.partition, quota, upload.who.is_anonymous());
        let slot = self.group.env.within(upload.max_wait, slot).await.flatten();
        let _slot = slot.ok_or_else(|| overloaded("too many uploads at once; retry shortly"))?;
        let _buffers = self.reserve_buffers(&rows.partition).await?;
        let mut source = Source {
            files: self,
            rows,
            upload,
            body: Some(body),
            rest: Bytes::new(),
            hash: Context::new(&SHA256),
            size: 0,
            limit,
        };
        if let Some(row) = earlier {
            return source.replay(row).await;
        }
        self.ownership.admit_upload(self).await?;
        let name = self.new_name();
        let object = format!("{}/{name}", self.folder_of(&rows.partition)?);
        let (ticket, begun) = (format!("ticket.{name}"), self.group.now());
        let written = ticket::issue_during(rows, &ticket, self.write_object(&object, &mut source));
        let has_ticket = written.await.map_err(|why| upload.explain(why))?;
        // An older ticket may have expired. The sweep removes the object of an upload that fails here.
        let age_ms = (self.group.now() - begun).as_millis() as u64;
        if has_ticket && age_ms < self.group.settings.retention_ms / 2 {
            let checked = ticket::check(rows, &ticket).await;
            checked.map_err(|why| upload.explain(why))?;
        }
        let key = upload.lasting_key().unwrap_or(format!("file.{name}"));
        let args = upload.args(source.size, &source.sha256(), &object);
        let problem = match rows.mutate("__files.insert", &key, &args).await {
            Ok(row) if row.body != "null" => {
                let replayed = false;
                return Ok(Uploaded { row, replayed });
            }
            Ok(_) => Access::Upload.unknown(&upload.who, &upload.kind),
            Err(problem) => upload.explain(problem),
        };
        // If the row may exist, the object must stay. The sweep removes what this leaves.
        if problem.outcome != Outcome::Unknown
            && let Ok(store) = self.store().await
        {
            let _ = store.delete(&object).await;
        }
        if problem.code != wire::code::KEY_REUSED {
            return Err(problem);
        }
        // A retry has overtaken this upload, or is about to commit.
        match upload.earlier(rows).await? {
            Some(row) => source.replay(row).await,
            None => Err(overloaded("another upload with this key is in progress")),
        }
    }

    async fn write_object(&self, key: &str, source: &mut Source<'_>) -> Result<()> {
        let store = self.store().await?;
        let mut part = source.part().await?;
        if part.len() < PART_BYTES {
            let (bytes, _memory) = self.load(part).await?;
            store.put(key, bytes).await?;
            return self.queue_backup(&store, key).await;
        }
        let mut multipart = store.multipart(key);
        while part.len() > 0 {
            let send = async {
                let (bytes, _memory) = self.load(part).await?;
                Result::Ok(multipart.put(bytes).await?)
            };
            ((), part) = futures::try_join!(send, source.part())?;
        }
        multipart.complete().await?;
        self.queue_backup(&store, key).await
    }

    async fn load(&self, part: Part) -> Result<(Vec<u8>, Option<Reservation>)> {
        match part {
            Part::Memory(bytes) => Ok((bytes, None)),
            Part::Spooled(file, length) => {
                let memory = Some(self.reserve(length as u64).await);
                on_disk(move || {
                    let mut bytes = vec![0; length];
                    file.read_exact_at(&mut bytes, 0)?;
                    Ok((bytes, memory))
                })
                .await
            }
        }
    }
}

//! The messages between an action and its node. They are JSON, except for the chunks of streams,
//! which are attached as bytes.

use bytes::Bytes;
use rquickjs::{ArrayBuffer, Ctx, Error, FromJs, Object, Value, convert::List};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::attachments::Attachments;

/// The start of an action, or the outcome of one of its requests.
pub(super) struct Event {
    pub now_ms: u64,
    pub json: String,
    pub attachment: Option<Box<[u8]>>,
}

impl Event {
    pub fn new(now_ms: u64, json: String) -> Self {
        Self {
            now_ms,
            json,
            attachment: None,
        }
    }
}

/// An action's reaction to an event.
pub(super) struct Output {
    pub json: String,
    pub attachments: Attachments,
}

impl Output {
    /// Adds this output to the hash of the earlier ones.
    pub fn hash_after(&self, earlier: u64) -> u64 {
        let hash = xxh3_64_with_seed(self.json.as_bytes(), earlier);
        (self.attachments.values()).fold(hash, |hash, bytes| xxh3_64_with_seed(bytes, hash))
    }
}

impl<'js> FromJs<'js> for Output {
    fn from_js(ctx: &Ctx<'js>, value: Value<'js>) -> Result<Self, Error> {
        let output = Object::from_js(ctx, value)?;
        let buffers: Vec<List<(u64, ArrayBuffer)>> = output.get("attachments")?;
        let mut attachments = Attachments::new();
        for List((number, buffer)) in buffers {
            // SAFETY: no script runs while the bytes are borrowed.
            let bytes = unsafe { buffer.as_bytes() }.ok_or(Error::Unknown)?;
            attachments.insert(number, Bytes::copy_from_slice(bytes));
        }
        Ok(Self {
            json: output.get("json")?,
            attachments,
        })
    }
}

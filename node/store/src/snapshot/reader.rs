//! The sending side of a snapshot: encodes a view as frames. It ends with an error instead of the
//! trailer if the records do not match the state checksum.

mod blocks;

use std::{collections::VecDeque, ops::Bound, sync::Arc};

use bytes::{BufMut, Bytes};
use flower_api::limits::FRAME_BYTES;
use flower_engine::{Direction, Space, View, ViewError, Write};
use serde::Serialize;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

use super::{FORMAT, HASH_BYTES, HEADER, Header, MAGIC, PIECE, RUN, TRAILER, Trailer};
use crate::{
    damage, dense,
    disk::FileName,
    error::Fatal,
    view::{StateView, Totals},
};

/// Room for frame kind, space, lengths and hash.
const FRAME_OVERHEAD: usize = 64;

/// Produces the snapshot frames of a view, in order. It pins the view's pages until dropped.
pub struct SnapshotReader {
    view: Arc<StateView>,
    stage: Stage,
    hash: Xxh3,
    totals: Totals,
    sent_bytes: u64,
    /// If blocks are sent as they are, the buffered writes to them that are still to be sent.
    changes: Option<VecDeque<Write>>,
}

enum Stage {
    Header,
    Space {
        space: Space,
        from: Bound<Vec<u8>>,
    },
    Piece {
        space: Space,
        key: Vec<u8>,
        rest: Bytes,
    },
    Trailer,
    Done,
}

impl SnapshotReader {
    /// Starts a snapshot of `view`.
    pub fn new(view: Arc<StateView>) -> Self {
        Self {
            view,
            stage: Stage::Header,
            hash: Xxh3::new(),
            totals: Totals::default(),
            sent_bytes: 0,
            changes: None,
        }
    }

    /// The view that is read.
    pub fn view(&self) -> &Arc<StateView> {
        &self.view
    }

    /// Bytes of the frames so far.
    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes
    }

    /// The approximate size of all frames.
    pub fn total_bytes(&self) -> u64 {
        if self.changes.is_some() {
            return self.view.encoded_bytes() + 4096;
        }
        let totals = self.view.committed_totals();
        totals.stored_bytes() + totals.all_records() * 4 + 4096
    }

    fn advance(&mut self) -> Result<Option<Bytes>, Fatal> {
        loop {
            let stage = std::mem::replace(&mut self.stage, Stage::Done);
            match stage {
                Stage::Done => return Ok(None),
                Stage::Header => {
                    self.stage = Self::enter(0);
                    return self.header().map(Some);
                }
                Stage::Trailer => {
                    let changes = self.next_changes()?;
                    return changes.map_or_else(|| self.trailer(), Ok).map(Some);
                }
                Stage::Space { space, from } => {
                    let from = from.as_ref().map(Vec::as_slice);
                    let frame = match self.changes.is_some() && dense::is_packed(space) {
                        true => self.blocks(space, from)?,
                        false => self.run(space, from)?,
                    };
                    if frame.is_some() {
                        return Ok(frame);
                    }
                }
                Stage::Piece { space, key, rest } => return Ok(Some(self.piece(space, key, rest))),
            }
        }
    }

    fn enter(number: u8) -> Stage {
        let from = Bound::Unbounded;
        Space::from_number(number).map_or(Stage::Trailer, |space| Stage::Space { space, from })
    }

    fn header(&mut self) -> Result<Bytes, Fatal> {
        let totals = self.view.try_totals();
        let metadata = self.view.metadata();
        let header = Header {
            applied: metadata.applied,
            revision: metadata.revision,
            membership: self
                .view
                .membership_position()
                .zip(self.view.membership().map(|bytes| bytes.to_vec())),
            totals: *totals.map_err(|e| unreadable(&e))?,
        };
        let mut body = MAGIC.to_vec();
        body.push(FORMAT);
        body.extend(encoded(&header));
        Ok(self.seal(HEADER, &body))
    }

    fn trailer(&mut self) -> Result<Bytes, Fatal> {
        if self.totals != *self.view.totals() {
            self.view.record_damage(damage::WRONG_TOTALS);
            return Err(unreadable(&damage::view_error(damage::WRONG_TOTALS)));
        }
        let trailer = Trailer {
            records: self.totals.all_records(),
            hash: self.hash.digest128(),
        };
        Ok(self.seal(TRAILER, &encoded(&trailer)))
    }

    /// The next frame of one space's records; `None` when the space is exhausted.
    fn run(&mut self, space: Space, from: Bound<&[u8]>) -> Result<Option<Bytes>, Fatal> {
        let mut body = vec![space as u8];
        let mut next = Self::enter(space as u8 + 1);
        let visit = &mut |key: &[u8], value: &[u8]| {
            let fits = put_entry(&mut body, key, &[value]);
            if fits {
                self.totals.add(space, key, value);
            } else if body.len() == 1 {
                self.totals.add(space, key, value);
                let (key, rest) = (key.to_vec(), Bytes::copy_from_slice(value));
                next = Stage::Piece { space, key, rest };
            } else {
                let from = Bound::Included(key.to_vec());
                next = Stage::Space { space, from };
            }
            fits
        };
        let scanned = self
            .view
            .scan(space, from, Bound::Unbounded, Direction::Forward, visit);
        scanned.map_err(|e| unreadable(&e))?;
        self.stage = next;
        Ok((body.len() > 1).then(|| self.seal(RUN, &body)))
    }

    /// A frame with part of an oversized value: space, whether it is the last part, key, bytes.
    fn piece(&mut self, space: Space, key: Vec<u8>, mut rest: Bytes) -> Bytes {
        let capacity = FRAME_BYTES as usize - FRAME_OVERHEAD - key.len();
        let part = rest.split_to(capacity.min(rest.len()));
        let mut body = vec![space as u8, u8::from(rest.is_empty())];
        body.put_u32(key.len() as u32);
        body.extend_from_slice(&key);
        body.extend_from_slice(&part);
        self.stage = if rest.is_empty() {
            let from = Bound::Excluded(key);
            Stage::Space { space, from }
        } else {
            Stage::Piece { space, key, rest }
        };
        self.seal(PIECE, &body)
    }

    fn seal(&mut self, kind: u8, body: &[u8]) -> Bytes {
        let mut frame = Vec::with_capacity(body.len() + 1 + HASH_BYTES);
        frame.push(kind);
        frame.extend_from_slice(body);
        let hash = xxh3_64(&frame);
        frame.put_u64(hash);
        self.hash.update(&frame);
        self.sent_bytes += frame.len() as u64;
        frame.into()
    }
}

impl Iterator for SnapshotReader {
    type Item = Result<Bytes, Fatal>;
    fn next(&mut self) -> Option<Self::Item> {
        self.advance().transpose()
    }
}

/// Appends a key and the parts of its value to a frame's body, if they fit.
fn put_entry(body: &mut Vec<u8>, key: &[u8], value: &[&[u8]]) -> bool {
    let length: usize = value.iter().map(|part| part.len()).sum();
    let fits = fits_frame(body.len() + key.len() + length);
    if fits {
        body.put_u32(key.len() as u32);
        body.put_u32(length as u32);
        body.extend_from_slice(key);
        value.iter().for_each(|part| body.extend_from_slice(part));
    }
    fits
}

/// Whether a frame has room for these bytes and the lengths of one more entry.
fn fits_frame(bytes: usize) -> bool {
    (bytes + 2 * size_of::<u32>() + FRAME_OVERHEAD) as u64 <= FRAME_BYTES
}

fn unreadable(error: &ViewError) -> Fatal {
    match damage::is_damage(error) {
        true => Fatal::new(format!("cannot take a snapshot: {}", error.0)),
        false => Fatal::with(FileName::State, "reading a snapshot", error),
    }
}

fn encoded<T: Serialize>(value: &T) -> Vec<u8> {
    // Serializing these types into a `Vec` cannot fail.
    postcard::to_vec(value).expect("postcard into a vector")
}

//! A follower's copy of its source's state. Every method blocks on the disk.

use std::collections::VecDeque;

use anyhow::{Context, Result};
use flower_api::{ClusterId, Revision, backup::Restored, features::FeatureLevel};
use flower_engine::{
    Space,
    data::key::meta,
    partition::{
        Successor,
        catalog::{CONFIG, Config, Tenancy},
    },
};
use flower_store::{LogRecord, Verified};
use tokio::sync::OwnedMutexGuard;

use super::ordering::Record;
use crate::{
    archive::format::Point,
    restore::download::{self, Guarded},
};

/// Records of partitions, with their names.
pub(super) type Records = Vec<(String, Record)>;

pub(crate) struct Replica {
    pub source: ClusterId,
    pub timeline: u32,
    state: Guarded<OwnedMutexGuard<()>>,
    /// Downloaded records that are not applied yet.
    pending: VecDeque<LogRecord>,
}

/// The reason that a replay has stopped.
pub(crate) enum Pause {
    /// No record is pending.
    Drained,
    /// The next entry writes these records, which the other followers must allow.
    Moves(Records),
    /// The next entry needs a newer release.
    Unsupported(u64),
}

/// A replica's progress.
#[derive(Clone, Copy)]
pub(crate) struct Progress {
    pub index: u64,
    pub revision: Revision,
    pub stamp_ms: u64,
    pub groups: u32,
    /// The promotion after which the source has accepted no write, and never will.
    pub closed_for: Option<u64>,
}

impl Replica {
    pub fn new(source: ClusterId, timeline: u32, state: Guarded<OwnedMutexGuard<()>>) -> Self {
        Self {
            source,
            timeline,
            state,
            pending: VecDeque::new(),
        }
    }

    fn state(&mut self) -> &mut Verified {
        &mut self.state.0
    }

    pub fn revision(&self) -> Revision {
        self.state.0.revision()
    }

    pub fn position(&self) -> (u32, u64) {
        (self.timeline, download::applied(&self.state.0))
    }

    fn number(&mut self, key: &[u8]) -> Result<u64> {
        self.state()
            .meta(key)?
            .map_or(Ok(0), |bytes| number(&bytes))
    }

    /// The feature level, if this release does not support it.
    pub fn unsupported_level(&mut self) -> Result<Option<u64>> {
        Ok(Some(self.number(meta::FEATURE_LEVEL)?).filter(is_unsupported))
    }

    pub fn progress(&mut self) -> Result<Progress> {
        let config = self
            .state()
            .meta(CONFIG)?
            .map(|bytes| Config::decode(&bytes));
        let successor = self.state().meta(Successor::KEY)?;
        let successor = successor
            .map(|bytes| Successor::decode(&bytes))
            .transpose()?;
        let is_binding = self.number(meta::FEATURE_LEVEL)? >= FeatureLevel::BASELINE.0.into();
        Ok(Progress {
            index: self.position().1,
            revision: self.revision(),
            stamp_ms: self.number(meta::STAMP)?,
            groups: config
                .transpose()?
                .map_or(1, |roster| roster.groups.len().max(1) as u32),
            closed_for: successor
                .filter(|_| is_binding)
                .map(|successor| successor.promotion),
        })
    }

    pub fn record(&mut self, name: &str) -> Result<Option<Record>> {
        let stored = self.state().meta(&Tenancy::key(name))?;
        stored.map(|bytes| record(&bytes)).transpose()
    }

    /// Up to `limit` records whose names sort after `after`.
    pub fn records(&mut self, after: &str, limit: usize) -> Result<Records> {
        let (prefix, mut records) = (Tenancy::key(""), Vec::new());
        for [key, value] in self.state().meta_after(&Tenancy::key(after), limit)? {
            if let Some(name) = key.strip_prefix(&prefix[..]) {
                records.push((String::from_utf8_lossy(name).into_owned(), record(&value)?));
            }
        }
        Ok(records)
    }

    /// Takes the records of a segment that follow the state, up to the index `last`.
    pub fn enqueue(&mut self, mut records: Vec<LogRecord>, last: u64) {
        let wanted = self.position().1 + 1..=last;
        records.retain(|record| wanted.contains(&record.position.index));
        self.pending = records.into();
    }

    /// Applies the pending records. `allowed` says that the first may write its [`Pause::Moves`].
    /// Discard the replica after an error.
    pub fn replay(&mut self, mut allowed: bool) -> Result<Pause> {
        while let Some(next) = self.pending.pop_front() {
            let pause = self.pause_before(&next, std::mem::take(&mut allowed))?;
            if let Some(pause) = pause {
                self.pending.push_front(next);
                return Ok(pause);
            }
            self.state().replay(&next)?;
        }
        Ok(Pause::Drained)
    }

    fn pause_before(&mut self, next: &LogRecord, allowed: bool) -> Result<Option<Pause>> {
        let (prefix, mut moves) = (Tenancy::key(""), Vec::new());
        let writes = next
            .payload
            .patches()
            .iter()
            .flat_map(|patch| patch.writes());
        for write in writes.filter(|write| write.space == Space::Meta) {
            let Some(value) = &write.value else { continue };
            if write.key == meta::FEATURE_LEVEL && is_unsupported(&number(value)?) {
                return Ok(Some(Pause::Unsupported(number(value)?)));
            }
            if let Some(name) = write.key.strip_prefix(&prefix[..]).filter(|_| !allowed) {
                let (name, new) = (String::from_utf8_lossy(name).into_owned(), record(value)?);
                if new.may_depend(self.record(&name)?.as_ref()) {
                    moves.push((name, new));
                }
            }
        }
        Ok((!moves.is_empty()).then_some(Pause::Moves(moves)))
    }

    /// Fails unless the state is the one that the source had at this point.
    pub fn verify(&self, point: &Point) -> Result<()> {
        download::compare(&self.state.0, point)
    }

    /// The state, as a restore would have built it.
    pub fn finish(mut self) -> Result<(Guarded<OwnedMutexGuard<()>>, Restored)> {
        let restored = Restored {
            time_ms: Some(self.number(meta::STAMP)?),
            revision: self.revision(),
            state_checksum: format!("{:032x}", self.state.0.checksum()),
            source: self.source,
            warnings: Vec::new(),
        };
        Ok((self.state, restored))
    }
}

fn number(bytes: &[u8]) -> Result<u64> {
    let bytes = bytes.try_into().context("a metadata record is corrupt")?;
    Ok(u64::from_be_bytes(bytes))
}

fn record(bytes: &[u8]) -> Result<Record> {
    Ok(Record::from(&Tenancy::decode(bytes)?))
}

fn is_unsupported(level: &u64) -> bool {
    *level > FeatureLevel::SUPPORTED.0.into()
}

//! A view of a damaged state file whose scans skip the unreadable pages.

use std::{ops::Bound, sync::Arc};

use bytes::Bytes;
use flower_engine::{Direction, Space, View, ViewError};
use flower_store::is_damage;
use parking_lot::Mutex;

/// The keys that are tried to find readable records between two damaged pages.
const PROBES: u128 = 256;
/// The most gaps that are listed.
const MAX_LISTED: usize = 1_000;

pub(super) struct Salvage {
    view: Arc<dyn View>,
    skipped: Mutex<Vec<String>>,
}

impl Salvage {
    pub fn new(view: Arc<dyn View>) -> Self {
        Self {
            view,
            skipped: Mutex::default(),
        }
    }

    /// Describes each range of keys that a scan has skipped.
    pub fn skipped(&self) -> Vec<String> {
        self.skipped.lock().clone()
    }

    fn note(&self, gap: String) {
        let mut skipped = self.skipped.lock();
        if skipped.len() < MAX_LISTED && !skipped.contains(&gap) {
            skipped.push(gap);
        }
    }

    /// The lowest key above `after` from which all records up to `to` are readable.
    fn readable_from(
        &self,
        space: Space,
        after: &[u8],
        to: Bound<&[u8]>,
    ) -> Result<Option<Vec<u8>>, ViewError> {
        let mut lowest = None;
        let visit = &mut |key: &[u8], _: &[u8]| {
            lowest = Some(key.to_vec());
            true
        };
        let from = Bound::Excluded(after);
        match self.view.scan(space, from, to, Direction::Backward, visit) {
            Err(error) if !is_damage(&error) => Err(error),
            _ => Ok(lowest),
        }
    }

    /// The first readable key behind the damage that follows `after`.
    fn resume(
        &self,
        space: Space,
        after: &[u8],
        to: Bound<&[u8]>,
    ) -> Result<Option<Vec<u8>>, ViewError> {
        let mut found = self.readable_from(space, after, to)?;
        'narrow: loop {
            let end = match (&found, to) {
                (Some(key), _) => key.clone(),
                (None, Bound::Included(key) | Bound::Excluded(key)) => key.to_vec(),
                (None, Bound::Unbounded) => vec![u8::MAX],
            };
            for probe in between(after, &end) {
                if let Some(key) = self.readable_from(space, after, Bound::Excluded(&probe))? {
                    found = Some(key);
                    continue 'narrow;
                }
            }
            return Ok(found);
        }
    }
}

/// Evenly spaced keys from `low` to `high`, and those that round `low` up at each length.
fn between(low: &[u8], high: &[u8]) -> Vec<Vec<u8>> {
    let shared = low.iter().zip(high).take_while(|(a, b)| a == b).count();
    let number = |key: &[u8]| {
        let bytes = key[shared..].iter().chain(std::iter::repeat(&0)).take(8);
        bytes.fold(0, |sum, byte| sum << 8 | u128::from(*byte))
    };
    let (from, span) = (number(low), number(high).saturating_sub(number(low)));
    let spaced = (1..PROBES).map(|step| {
        let rest = (from + span * step / PROBES) as u64;
        [&low[..shared], &rest.to_be_bytes()].concat()
    });
    let rounded = (shared..low.len()).map(|length| [&low[..length], &[u8::MAX]].concat());
    let mut keys: Vec<_> = spaced.chain(rounded).collect();
    keys.retain(|key| low < &key[..] && &key[..] < high);
    keys.sort_unstable();
    keys
}

fn printable(key: &[u8]) -> String {
    let parts = key.split(|byte| *byte == 0);
    let parts: Vec<_> = parts.map(|part| part.escape_ascii().to_string()).collect();
    parts.join("/")
}

/// Whether the record is a row that is not JSON, which a file without page checksums can hold.
fn is_garbled(space: Space, key: &[u8], value: &[u8]) -> bool {
    let body = value.get(size_of::<u64>()..).unwrap_or_default();
    space == Space::Data
        && key.ends_with(b"\0r")
        && !str::from_utf8(body).is_ok_and(|json| flower_api::plain::value(json).is_ok())
}

impl View for Salvage {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.view.get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        let mut from = from.map(<[u8]>::to_vec);
        loop {
            let mut last = match &from {
                Bound::Included(key) | Bound::Excluded(key) => key.clone(),
                Bound::Unbounded => Vec::new(),
            };
            let start = from.as_ref().map(Vec::as_slice);
            let scanned = self
                .view
                .scan(space, start, to, direction, &mut |key, value| {
                    key.clone_into(&mut last);
                    if is_garbled(space, key, value) {
                        self.note(format!("{space}: the row {}", printable(key)));
                        return true;
                    }
                    visit(key, value)
                });
            match scanned {
                Err(error) if is_damage(&error) && direction == Direction::Forward => {}
                other => return other,
            }
            let next = self.resume(space, &last, to)?;
            let end = next.as_deref().map_or("the end".to_owned(), printable);
            self.note(format!("{space}: between {} and {end}", printable(&last)));
            let Some(next) = next else { return Ok(()) };
            from = Bound::Included(next);
        }
    }
}

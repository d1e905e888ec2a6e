//! Tells from a stored key which table, index or derived value it belongs to, and adds up their sizes.

use std::{cmp::Ordering, sync::Arc};

use flower_api::{
    PartitionId,
    report::parts::{Part, PartKind, Parts},
};
use serde::{Deserialize, Serialize};

use super::{cell::target, jobs, key::Space};

/// A table, an index or a derived value, without the revisions in its stored name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Name {
    kind: PartKind,
    /// The table or the derived value.
    owner: Box<[u8]>,
    index: Box<[u8]>,
}

/// The place of one record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Place<'a> {
    pub kind: PartKind,
    pub owner: &'a [u8],
    pub index: &'a [u8],
    /// False for the totals of an index, and for the reader records of a cell.
    pub is_row: bool,
}

fn split(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let nul = key.iter().position(|byte| *byte == 0)?;
    Some((&key[..nul], &key[nul + 1..]))
}

fn declared(stored: &[u8]) -> &[u8] {
    let end = stored.iter().position(|byte| matches!(byte, b'.' | 0));
    &stored[..end.unwrap_or(stored.len())]
}

impl<'a> Place<'a> {
    /// The change log of a backfill, and any key that cannot be parsed.
    const METADATA: Self = Self {
        kind: PartKind::Metadata,
        owner: b"",
        index: b"",
        is_row: false,
    };

    /// The partition and the place of a key; `None` for receipts and metadata.
    pub fn of(space: Space, key: &'a [u8]) -> Option<(&'a [u8], Self)> {
        use Space::{Cells, Data, Index, Readers};
        matches!(space, Data | Index | Readers | Cells).then_some(())?;
        let (partition, rest) = split(key).unwrap_or_default();
        Some((
            partition,
            Self::parse(space, rest).unwrap_or(Self::METADATA),
        ))
    }

    fn parse(space: Space, key: &'a [u8]) -> Option<Self> {
        let place = |kind, owner, is_row| Self {
            kind,
            owner: declared(owner),
            index: b"",
            is_row,
        };
        if space == Space::Readers {
            let key = match key.first()? {
                b'g' => split(key)?.1,
                _ => key,
            };
            return Some(place(PartKind::Derived, target::reader_of(key)?, false));
        }
        let (owner, rest) = split(key)?;
        Some(match space {
            Space::Cells => place(PartKind::Derived, owner, true),
            Space::Index => {
                let totals = rest.strip_prefix(b"#");
                Self {
                    index: declared(totals.unwrap_or(rest)),
                    ..place(PartKind::Index, owner, totals.is_none())
                }
            }
            _ => match split(rest)?.1 {
                [b'c', name @ ..] => place(PartKind::Derived, name, true),
                _ => place(PartKind::Table, owner, true),
            },
        })
    }

    fn order(&self, name: &Name) -> Ordering {
        (name.kind, &*name.owner, &*name.index).cmp(&(self.kind, self.owner, self.index))
    }
}

/// A size, or a change of one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    /// Records.
    pub rows: i64,
    /// The lengths of their keys and values.
    pub bytes: i64,
}

impl Count {
    /// The change when a record's value goes from one length to another.
    pub fn change(key: &[u8], old: Option<usize>, new: Option<usize>) -> Self {
        let bytes = |value: Option<usize>| value.map_or(0, |value| (key.len() + value) as i64);
        Self {
            rows: i64::from(new.is_some()) - i64::from(old.is_some()),
            bytes: bytes(new) - bytes(old),
        }
    }

    fn add(&mut self, other: Self) {
        self.rows += other.rows;
        self.bytes += other.bytes;
    }
}

/// A set of a group's partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tenants {
    /// The root partition.
    Root,
    /// Every other partition.
    Named,
    /// Both.
    All,
}

impl Tenants {
    fn count(self, [root, named]: [Count; 2]) -> Count {
        match self {
            Self::Root => root,
            Self::Named => named,
            Self::All => Count {
                rows: root.rows + named.rows,
                bytes: root.bytes + named.bytes,
            },
        }
    }
}

/// The size of each part in `_`, and in all other partitions together. Its own size therefore
/// depends only on the application.
#[derive(Debug, Clone, Default)]
pub struct PartSizes {
    sorted: Vec<(Arc<Name>, [Count; 2])>,
    /// The position of the last change, which the next one usually shares.
    last: usize,
}

impl PartSizes {
    /// Counts a change of the record with this stored key.
    #[inline]
    pub fn add(&mut self, space: Space, key: &[u8], change: Count) {
        if change != Count::default()
            && let Some((partition, place)) = Place::of(space, key)
        {
            let rows = if place.is_row { change.rows } else { 0 };
            let is_named = partition != PartitionId::ROOT.as_bytes();
            self.entry(place)[usize::from(is_named)].add(Count { rows, ..change });
        }
    }

    /// Counts a new record.
    pub fn insert(&mut self, space: Space, key: &[u8], value: &[u8]) {
        self.add(space, key, Count::change(key, None, Some(value.len())));
    }

    fn find(&self, place: Place) -> Result<usize, usize> {
        self.sorted.binary_search_by(|(name, _)| place.order(name))
    }

    fn entry(&mut self, place: Place) -> &mut [Count; 2] {
        let last = self.sorted.get(self.last);
        if last.is_none_or(|(name, _)| place.order(name).is_ne()) {
            self.last = self.find(place).unwrap_or_else(|at| {
                let name = Name {
                    kind: place.kind,
                    owner: place.owner.into(),
                    index: place.index.into(),
                };
                self.sorted.insert(at, (name.into(), Default::default()));
                at
            });
        }
        &mut self.sorted[self.last].1
    }

    /// Whether no part is listed.
    pub fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }

    /// Adds changes, and forgets the parts that have become empty.
    pub fn merge(&mut self, changes: &Self) {
        for (name, [root, named]) in &changes.sorted {
            let counts = self.entry(Place {
                kind: name.kind,
                owner: &name.owner,
                index: &name.index,
                is_row: true,
            });
            counts[0].add(*root);
            counts[1].add(*named);
        }
        (self.sorted).retain(|(_, counts)| *counts != [Count::default(); 2]);
    }

    /// The size of a table, without its indexes.
    pub fn table(&self, tenants: Tenants, table: &str) -> Count {
        let found = self.find(Place {
            kind: PartKind::Table,
            owner: table.as_bytes(),
            ..Place::METADATA
        });
        found.map_or(Count::default(), |at| tenants.count(self.sorted[at].1))
    }

    /// The parts as users know them. A queue's or a timer's hidden table includes its indexes.
    pub fn parts(&self, tenants: Tenants) -> Parts {
        let part = |(name, counts): &(Arc<Name>, [Count; 2])| {
            let count = tenants.count(*counts);
            let owner = String::from_utf8_lossy(&name.owner);
            let (kind, shown, rows) = match name.kind {
                PartKind::Table if jobs::is_hidden(&owner) => {
                    (PartKind::Jobs, jobs::label(&owner), count.rows)
                }
                PartKind::Index if jobs::is_hidden(&owner) => {
                    (PartKind::Jobs, jobs::label(&owner), 0)
                }
                PartKind::Index => {
                    let index = String::from_utf8_lossy(&name.index);
                    (name.kind, format!("{owner}.{index}"), count.rows)
                }
                kind => (kind, owner.into_owned(), count.rows),
            };
            Part {
                kind,
                name: shown,
                rows: rows.max(0) as u64,
                bytes: count.bytes.max(0) as u64,
            }
        };
        self.sorted.iter().map(part).collect()
    }
}

impl Serialize for PartSizes {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.sorted.iter().map(|(name, counts)| (&**name, counts)))
    }
}

impl<'de> Deserialize<'de> for PartSizes {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Vec::<(Name, [Count; 2])>::deserialize(deserializer)?.into_iter();
        let sorted = stored.map(|(name, counts)| (name.into(), counts)).collect();
        Ok(Self { sorted, last: 0 })
    }
}

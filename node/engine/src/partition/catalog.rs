//! A group's records about partitions and other groups. They are metadata keys that start with
//! `#`; each value is a format byte followed by postcard.

use std::ops::Bound;

use flower_api::{ClusterId, GroupId, Revision, errors, partitions::GroupAddresses, wire::Problem};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::Floor;
use crate::{
    Direction, PatchBuilder, Space, View, ViewError,
    data::{
        codec,
        key::{Key, join},
        partition::Partition,
    },
};

const FORMAT: u8 = 1;

/// Key of the [`Config`].
pub const CONFIG: &[u8] = b"#config";
/// Key of the number of partitions that this group holds.
pub(super) const COUNT: &[u8] = b"#count";
/// Prefix of the keys of [`List::Tenancies`].
pub(super) const TENANCIES: &[u8] = b"#t";

/// The cluster-wide settings that group 0 distributes. Absent until partitions or groups are used.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// Increases with every change.
    pub version: u64,
    /// The cluster that `groups` describes. A restored or forked copy has another id.
    pub cluster: Option<ClusterId>,
    /// The registered groups.
    pub groups: Vec<GroupAddresses>,
    /// Hash of the bundle that every partition should run.
    pub bundle: Option<String>,
    /// Hash of the bundle that every partition should stage.
    pub staged: Option<String>,
    /// The version at which its latest rollout began.
    pub rollout: u64,
}

impl Config {
    /// The hashes of the active and the staged bundle.
    pub(super) fn hashes(&self) -> impl Iterator<Item = &[u8]> {
        self.bundle.iter().chain(&self.staged).map(String::as_bytes)
    }

    /// The value of [`CONFIG`].
    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    /// Parses the value of [`CONFIG`].
    ///
    /// # Errors
    /// If it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, ViewError> {
        decode(bytes)
    }
}

/// A group's authoritative record of a partition. It outlives the partition as a tombstone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenancy {
    /// Increases each time the name is created and with each attempt to move it, across groups.
    pub epoch: u64,
    /// The revision that wrote this record.
    pub revision: Revision,
    /// The state.
    pub state: State,
}

impl Tenancy {
    /// The key of a partition's record. Those of all partitions start with the key of `""`.
    pub fn key(name: &str) -> Vec<u8> {
        List::Tenancies.key(name).into_vec()
    }

    /// Parses the value of a record.
    ///
    /// # Errors
    /// If it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, ViewError> {
        decode(bytes)
    }
}

/// The state of a partition in one group. A move takes the source through `Outgoing`, `Frozen`,
/// `Committed` and `Elsewhere`, and the destination through `Incoming` and `Active`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// Serving; with the reason if the last move was aborted.
    Active(Option<String>),
    /// Serving, and being copied to this group.
    Outgoing(GroupId),
    /// Not serving, while the last changes are copied to this group.
    Frozen(GroupId),
    /// The given group has a complete copy and must be asked to activate it.
    Committed(GroupId, Floor),
    /// Being copied here; this many batches have arrived.
    Incoming(u64),
    /// Held by another group.
    Elsewhere,
    /// Deleted.
    Deleted,
    /// Not serving, while a restore exchanges its data.
    Swapping,
}

impl State {
    /// Whether the group serves requests for the partition.
    pub fn serves(&self) -> bool {
        matches!(self, Self::Active(_) | Self::Outgoing(_))
    }

    /// Whether the group no longer holds the partition.
    pub fn is_tombstone(&self) -> bool {
        matches!(self, Self::Elsewhere | Self::Deleted)
    }

    /// The destination of the move that this group is running.
    pub fn destination(&self) -> Option<GroupId> {
        match self {
            Self::Outgoing(to) | Self::Frozen(to) | Self::Committed(to, _) => Some(*to),
            _ => None,
        }
    }
}

/// Group 0's record of a name. It makes concurrent and repeated creations agree on a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    /// The partition's first epoch.
    pub epoch: u64,
    /// Its first group.
    pub group: GroupId,
    /// The last revision of a deleted partition of the same name.
    pub above: Revision,
}

/// A stored set of partitions. Background work follows these, so idle partitions cost nothing.
#[derive(Debug, Clone, Copy)]
pub enum List<'a> {
    /// Every partition that the group holds or has held, with its [`Tenancy`].
    Tenancies,
    /// Every name, with its [`Reservation`].
    Reservations,
    /// May not run the cluster's bundle yet.
    Outdated,
    /// Has a backfill in progress.
    Backfilling,
    /// Has a staged deployment that is ready.
    Staged,
    /// Rejected the cluster's bundle.
    Failed,
    /// May have obsolete index entries or cells.
    Unswept,
    /// Has left the group, but its data has not been removed yet.
    Unpurged,
    /// Is being purged, with the last key of its receipt shard that has been examined.
    Purging,
    /// Is moving to another group.
    Leaving,
    /// Has a partial copy in this other group, with the epoch of the aborted move.
    Abandoned(GroupId),
    /// Refers to the bundle with this hash.
    Users(&'a [u8]),
}

impl List<'_> {
    fn key(self, name: &str) -> Key {
        let (tag, argument): (&[u8], &[u8]) = match self {
            Self::Tenancies => (TENANCIES, b""),
            Self::Reservations => (b"#r", b""),
            Self::Outdated => (b"#o", b""),
            Self::Backfilling => (b"#b", b""),
            Self::Staged => (b"#g", b""),
            Self::Failed => (b"#f", b""),
            Self::Unswept => (b"#s", b""),
            Self::Unpurged => (b"#p", b""),
            Self::Purging => (b"#q", b""),
            Self::Leaving => (b"#l", b""),
            Self::Abandoned(group) => (b"#a", &group.0.to_be_bytes()),
            Self::Users(hash) => (b"#u", hash),
        };
        join([tag, argument, b"\0", name.as_bytes()])
    }

    pub(super) fn set(self, patch: &mut PatchBuilder, partition: &Partition, member: bool) {
        match member {
            true => self.put(patch, partition, &()),
            false => patch.delete(Space::Meta, self.key(partition.name()).into_vec()),
        }
    }

    pub(super) fn put(
        self,
        patch: &mut PatchBuilder,
        partition: &Partition,
        value: &impl Serialize,
    ) {
        patch.put(
            Space::Meta,
            self.key(partition.name()).into_vec(),
            encode(value),
        );
    }

    /// The value of a member.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn get<T: DeserializeOwned>(
        self,
        view: &dyn View,
        partition: &Partition,
    ) -> Result<Option<T>, ViewError> {
        read(view, &self.key(partition.name()))
    }

    /// Up to `limit` members whose names sort after `after`, with their values.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn page<T: DeserializeOwned>(
        self,
        view: &dyn View,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(Partition, T)>, ViewError> {
        let mut page = Vec::new();
        self.scan(view, after, &mut |name, value| {
            let partition = Partition::new(&String::from_utf8_lossy(name)).map_err(ViewError);
            page.push(partition.and_then(|partition| Ok((partition, decode(value)?))));
            page.len() < limit
        })?;
        page.into_iter().collect()
    }

    /// The first `limit` members.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn first(self, view: &dyn View, limit: usize) -> Result<Vec<Partition>, ViewError> {
        let page = self.page(view, "", limit)?;
        Ok(page.into_iter().map(|(partition, ())| partition).collect())
    }

    /// The number of members.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn count(self, view: &dyn View) -> Result<u64, ViewError> {
        let mut count = 0;
        self.scan(view, "", &mut |_, _| {
            count += 1;
            true
        })?;
        Ok(count)
    }

    fn scan(
        self,
        view: &dyn View,
        after: &str,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), ViewError> {
        let (prefix, after) = (self.key(""), self.key(after));
        let end = codec::after_prefix(&prefix).unwrap_or_default();
        let (from, to) = (Bound::Excluded(&after[..]), Bound::Excluded(&end[..]));
        view.scan(
            Space::Meta,
            from,
            to,
            Direction::Forward,
            &mut |key, value| visit(&key[prefix.len()..], value),
        )
    }
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![FORMAT];
    postcard::to_extend(value, &mut bytes).expect("postcard into a vector");
    bytes
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, ViewError> {
    let value = bytes
        .strip_prefix(&[FORMAT])
        .and_then(|body| postcard::from_bytes(body).ok());
    value.ok_or_else(|| ViewError("a record of the partition catalog is corrupt".into()))
}

pub(super) fn read<T: DeserializeOwned>(
    view: &dyn View,
    key: &[u8],
) -> Result<Option<T>, ViewError> {
    view.get(Space::Meta, key)?
        .map(|bytes| decode(&bytes))
        .transpose()
}

/// The cluster-wide settings, as this group has them.
///
/// # Errors
/// If the state cannot be read.
pub fn config(view: &dyn View) -> Result<Option<Config>, ViewError> {
    read(view, CONFIG)
}

pub(super) fn enrollment_key(group: GroupId) -> Vec<u8> {
    [&b"#h"[..], &group.0.to_be_bytes()].concat()
}

/// In group 0, the id of another group's history, once it is known.
///
/// # Errors
/// If the state cannot be read.
pub fn enrolled(view: &dyn View, group: GroupId) -> Result<Option<String>, ViewError> {
    read(view, &enrollment_key(group))
}

/// The number of named partitions in this group.
///
/// # Errors
/// If the state cannot be read.
pub fn count(view: &dyn View) -> Result<u64, ViewError> {
    Ok(read(view, COUNT)?.unwrap_or(0))
}

impl Partition {
    /// This group's record of the partition.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn tenancy(&self, group: &dyn View) -> Result<Option<Tenancy>, ViewError> {
        List::Tenancies.get(group, self)
    }

    /// The error for a request that this group must not serve. Check it in the request's own view.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn refusal(&self, group: &dyn View) -> Result<Option<Box<Problem>>, ViewError> {
        if self.is_root() {
            return Ok(None);
        }
        Ok(match self.tenancy(group)?.map(|tenancy| tenancy.state) {
            Some(state) if state.serves() => None,
            None | Some(State::Deleted) => Some(self.unknown()),
            Some(_) => Some(self.moving()),
        })
    }

    /// The error `unknown-partition`.
    pub fn unknown(&self) -> Box<Problem> {
        let detail = format!(
            "partition '{self}' does not exist; list partitions with `flower partition list`"
        );
        Box::new(
            errors::UNKNOWN_PARTITION
                .titled("No such partition")
                .problem(detail),
        )
    }

    /// The error `partition-moving`.
    pub fn moving(&self) -> Box<Problem> {
        let detail = format!("partition '{self}' is being moved or restored; retry shortly");
        Box::new(errors::PARTITION_MOVING.problem(detail).retryable())
    }
}

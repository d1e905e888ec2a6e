//! The kinds of work that reserve memory.

use std::ops::{Index, IndexMut};

/// What a reservation is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner {
    /// Loaded bundles, and the states of waiting actions.
    Heaps,
    /// The heaps of actions that cannot be replayed.
    OwnHeaps,
    /// Connections, with their small calls.
    Connections,
    /// Open watches.
    Watches,
    /// Small request bodies.
    SmallRequests,
    /// Large request bodies.
    LargeRequests,
    /// The socket buffers of requests that wait for memory.
    QueuedRequests,
    /// Large log entries, until they are applied.
    LargeWrites,
    /// Responses that clients have yet to read.
    Responses,
    /// Running and waiting actions.
    Actions,
    /// The inputs and responses of running actions.
    ActionData,
    /// The hashing of passwords.
    Passwords,
    /// The parts of files that are being exchanged with the store.
    Transfers,
    /// The buffers of open uploads and downloads.
    TransferBuffers,
    /// Batches of imports.
    Imports,
    /// Pages of exports.
    Exports,
    /// Large admin requests: deployments, and the pages of a partition's move.
    Administration,
    /// Snapshots for other members.
    Snapshots,
    /// Uploads and restores of backups.
    Backups,
}

impl Owner {
    /// Every kind, in order.
    pub const ALL: [Self; 19] = [
        Self::Heaps,
        Self::OwnHeaps,
        Self::Connections,
        Self::Watches,
        Self::SmallRequests,
        Self::LargeRequests,
        Self::QueuedRequests,
        Self::LargeWrites,
        Self::Responses,
        Self::Actions,
        Self::ActionData,
        Self::Passwords,
        Self::Transfers,
        Self::TransferBuffers,
        Self::Imports,
        Self::Exports,
        Self::Administration,
        Self::Snapshots,
        Self::Backups,
    ];

    /// Its name in metrics.
    pub fn label(self) -> &'static str {
        self.names().0
    }

    /// Its name in messages.
    pub fn noun(self) -> &'static str {
        self.names().1
    }

    fn names(self) -> (&'static str, &'static str) {
        match self {
            Self::Heaps => ("heaps", "JavaScript heaps"),
            Self::OwnHeaps => ("action_heaps", "heaps of single actions"),
            Self::Connections => ("connections", "connections"),
            Self::Watches => ("watches", "watches"),
            Self::SmallRequests => ("small_requests", "small requests"),
            Self::LargeRequests => ("large_requests", "large requests"),
            Self::QueuedRequests => ("queued_requests", "waiting request bodies"),
            Self::LargeWrites => ("large_writes", "large writes"),
            Self::Responses => ("responses", "unread responses"),
            Self::Actions => ("actions", "actions"),
            Self::ActionData => ("action_data", "data of actions"),
            Self::Passwords => ("passwords", "password hashes"),
            Self::Transfers => ("file_parts", "parts of files"),
            Self::TransferBuffers => ("transfers", "uploads and downloads"),
            Self::Imports => ("imports", "imports"),
            Self::Exports => ("exports", "exports"),
            Self::Administration => ("admin_requests", "admin requests"),
            Self::Snapshots => ("snapshots", "snapshots"),
            Self::Backups => ("backups", "backups"),
        }
    }
}

/// A number for each owner.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ByOwner([u64; Owner::ALL.len()]);

impl ByOwner {
    /// The sum over all kinds.
    pub fn total(&self) -> u64 {
        self.0.iter().sum()
    }
}

impl Index<Owner> for ByOwner {
    type Output = u64;

    fn index(&self, owner: Owner) -> &u64 {
        &self.0[owner as usize]
    }
}

impl IndexMut<Owner> for ByOwner {
    fn index_mut(&mut self, owner: Owner) -> &mut u64 {
        &mut self.0[owner as usize]
    }
}

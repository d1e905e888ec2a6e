//! The record with which a group yields to a promoted standby.
//!
//! It is in the log, so a standby that has applied it has every write that the group acknowledged.

use flower_api::{ClusterId, errors, wire::Problem};
use serde::{Deserialize, Serialize};

use super::{catalog, command::Execution};
use crate::{Space, View, ViewError};

/// The standby that takes the place of this group's cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Successor {
    /// The id of the promotion.
    pub promotion: u64,
    /// The standby.
    pub cluster: ClusterId,
    /// The cluster that it replaces. A forked copy has another id.
    pub source: ClusterId,
}

impl Successor {
    /// Its key in [`Space::Meta`].
    pub const KEY: &[u8] = b"#next";

    /// The group's successor.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn of(group: &dyn View) -> Result<Option<Self>, ViewError> {
        catalog::read(group, Self::KEY)
    }

    /// Parses the value of [`Self::KEY`].
    ///
    /// # Errors
    /// If it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, ViewError> {
        catalog::decode(bytes)
    }

    /// The error for a call. A retry succeeds once the client's address leads to the standby.
    pub fn refusal(&self) -> Problem {
        let detail = format!(
            "the standby cluster {} was promoted in place of this one, which serves no more \
             calls; send the request there",
            self.cluster
        );
        errors::SUPERSEDED.problem(detail).retryable()
    }
}

impl Execution<'_> {
    pub(crate) fn set_successor(&mut self, successor: Option<&Successor>) {
        match successor {
            Some(one) => self
                .patch
                .put(Space::Meta, Successor::KEY, catalog::encode(one)),
            None => self.patch.delete(Space::Meta, Successor::KEY),
        }
    }
}

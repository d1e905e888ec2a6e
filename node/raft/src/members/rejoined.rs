//! The record of a group that was restored in place of a lost one.

use flower_api::{backup::Source, report::Recovery};
use flower_engine::{Space, View, data::key::meta};
use serde::{Deserialize, Serialize};

use crate::local::LocalRaft;

/// The value of [`meta::REJOINED`].
#[derive(Serialize, Deserialize)]
pub struct Rejoined {
    pub(crate) timeline: u32,
    /// The archive that it was restored from.
    pub source: Source,
}

impl Rejoined {
    /// `None` if the group was not restored so.
    pub fn read(view: &dyn View) -> Option<Self> {
        serde_json::from_slice(&view.get(Space::Meta, meta::REJOINED).ok()??).ok()
    }
}

/// The recovery that an installed replacement of a lost group starts. It keeps the lost members out
/// if they return.
pub(crate) fn rejoined(local: &LocalRaft) -> Option<Recovery> {
    Some(Recovery {
        number: Rejoined::read(&*local.view())?.timeline,
        by: local.me.member,
    })
}

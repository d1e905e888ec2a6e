//! The rows of a state, read through an export and so without indexes or application code.

use std::{collections::BTreeMap, sync::Arc};

use flower_api::{Revision, export::Line};
use flower_engine::View;
use serde::Deserialize;
use serde_json::Value;

use crate::users::Action;

/// Each row's version and fields, by table and id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rows(pub BTreeMap<(String, String), (Revision, Value)>);

/// A row of `actions`, and the result of the mutation that wrote it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
pub(crate) struct Logged {
    #[serde(flatten)]
    pub action: Action,
    pub user: String,
    /// `tx.now`.
    pub at: u64,
    pub effect: String,
    #[serde(skip)]
    pub revision: Revision,
}

impl Rows {
    pub fn of(view: &Arc<dyn View>) -> Result<Self, String> {
        let mut rows = Self::default();
        for line in super::derived::lines(view).map_err(|why| why.to_string())? {
            if let Line::Row(row) = line {
                let fields =
                    serde_json::from_str(row.value.get()).map_err(|why| why.to_string())?;
                rows.0.insert((row.table, row.id), (row.version, fields));
            }
        }
        Ok(rows)
    }

    pub fn table(&self, name: &str) -> impl Iterator<Item = &(Revision, Value)> {
        let rows = self.0.iter().filter(move |((table, _), _)| table == name);
        rows.map(|(_, row)| row)
    }

    /// The users' committed writes, in commit order.
    pub fn actions(&self) -> Result<Vec<Logged>, String> {
        let mut actions = Vec::new();
        for (revision, fields) in self.table("actions") {
            let row = Logged::deserialize(fields).map_err(|why| format!("{fields}: {why}"))?;
            actions.push(Logged {
                revision: *revision,
                ..row
            });
        }
        actions.sort_by_key(|row| row.revision);
        Ok(actions)
    }
}

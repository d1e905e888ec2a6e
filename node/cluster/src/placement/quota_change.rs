//! An application's change of some limits of a partition.

use flower_api::{access::forbidden, partitions::Quota};
use flower_engine::partition::Partition;
use flower_runtime::{env::Mono, net::problem::malformed};
use serde::{Deserialize, Deserializer};

use super::{Limits, Placements};
use crate::protocol::{Result, requests::INSPECT};

/// An absent limit stays, and null removes one.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct QuotaChange {
    stored_bytes: LimitChange,
    calls_per_second: LimitChange,
    watches: LimitChange,
    file_bytes: LimitChange,
}

#[derive(Clone, Copy, Default)]
enum LimitChange {
    #[default]
    Keep,
    Set(Option<u64>),
}

impl<'de> Deserialize<'de> for LimitChange {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        Option::deserialize(deserializer).map(Self::Set)
    }
}

impl LimitChange {
    fn apply(self, old: Option<u64>) -> Option<u64> {
        match self {
            Self::Keep => old,
            Self::Set(new) => new,
        }
    }
}

impl QuotaChange {
    pub(super) fn apply(self, old: Quota) -> Quota {
        Quota {
            stored_bytes: self.stored_bytes.apply(old.stored_bytes),
            calls_per_second: self.calls_per_second.apply(old.calls_per_second),
            watches: self.watches.apply(old.watches),
            file_bytes: self.file_bytes.apply(old.file_bytes),
        }
    }
}

impl Placements<'_> {
    /// Returns whether the partition had another quota.
    pub async fn change_quota(
        &self,
        name: &str,
        change: QuotaChange,
        deadline: Mono,
    ) -> Result<bool> {
        change.apply(Quota::default()).check().map_err(malformed)?;
        self.check_undeclared(name, deadline).await?;
        let others = self.set_limits(name.to_owned(), Limits::Change(change), deadline);
        let mut changed = others.await?.changed;
        if let LimitChange::Set(bytes) = change.file_bytes {
            let files = self.set_limits(name.to_owned(), Limits::Files(bytes), deadline);
            changed |= files.await?.changed;
        }
        Ok(changed)
    }

    /// The operator would undo the change.
    async fn check_undeclared(&self, name: &str, deadline: Mono) -> Result<()> {
        let inspect = INSPECT.of(Partition::new(name).map_err(malformed)?);
        let root = self.cluster.root_group()?;
        let found = self.cluster.ask(root, &inspect, deadline).await?;
        match found.name.is_some_and(|records| records.is_declared) {
            true => Err(Box::new(forbidden(format!(
                "a FlowerPartition declares partition '{name}'; change the quota in that object"
            )))),
            false => Ok(()),
        }
    }
}

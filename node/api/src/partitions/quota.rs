//! Quotas of partitions, and the usage that they limit.

use serde::{Deserialize, Serialize};

use super::PartitionInfo;
use crate::ids::{GroupId, PartitionId};

/// The largest value of a quota. JavaScript numbers are exact up to here.
pub const MAX_QUOTA: u64 = (1 << 53) - 1;

/// The limits of a named partition. An absent one is unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Quota {
    /// The limit on [`Usage::stored_bytes`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// Calls per second on each node; at least 1. Mutations count on the leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub calls_per_second: Option<u64>,
    /// Open watches on each node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub watches: Option<u64>,
    /// The limit on [`Usage::file_bytes`]. It has a request of its own,
    /// [`SetFileQuota`](crate::files::SetFileQuota), so that older clients leave it alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_bytes: Option<u64>,
}

impl Quota {
    /// The limits that [`SetQuota`] replaces.
    #[must_use]
    pub fn without_files(self) -> Self {
        Self {
            file_bytes: None,
            ..self
        }
    }

    /// Whether it limits nothing.
    pub fn is_unlimited(&self) -> bool {
        *self == Self::default()
    }

    /// Checks the range of each limit.
    ///
    /// # Errors
    /// A message that names the field and its range.
    pub fn check(&self) -> Result<(), String> {
        for (field, value, least) in [
            ("storedBytes", self.stored_bytes, 0),
            ("callsPerSecond", self.calls_per_second, 1),
            ("watches", self.watches, 0),
            ("fileBytes", self.file_bytes, 0),
        ] {
            if let Some(value) = value.filter(|value| !(least..=MAX_QUOTA).contains(value)) {
                return Err(format!(
                    "'{field}' is {value}; use {least} to {MAX_QUOTA}, or omit it for no limit"
                ));
            }
        }
        Ok(())
    }
}

/// Replaces the quota of a named partition. Idempotent; the response is a [`QuotaSet`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SetQuota {
    /// The partition.
    pub name: String,
    /// See [`Quota::stored_bytes`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// See [`Quota::calls_per_second`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub calls_per_second: Option<u64>,
    /// See [`Quota::watches`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watches: Option<u64>,
}

impl SetQuota {
    /// The request that gives partition `name` this quota.
    pub fn new(name: impl Into<String>, quota: Quota) -> Self {
        Self {
            name: name.into(),
            stored_bytes: quota.stored_bytes,
            calls_per_second: quota.calls_per_second,
            watches: quota.watches,
        }
    }

    /// The requested quota.
    pub fn quota(&self) -> Quota {
        Quota {
            stored_bytes: self.stored_bytes,
            calls_per_second: self.calls_per_second,
            watches: self.watches,
            file_bytes: None,
        }
    }
}

/// The response to [`SetQuota`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotaSet {
    /// The partition.
    pub name: PartitionId,
    /// False if it had this quota already.
    pub changed: bool,
}

/// The resources that a partition uses. Calls, CPU and watches are summed over the nodes of its
/// group that responded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Usage {
    /// Bytes of its rows, index entries, derived values, timers and messages on one replica.
    /// Absent while the node is still measuring its data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stored_bytes: Option<u64>,
    /// Admitted calls, averaged over the last minute.
    pub calls_per_second: f64,
    /// Seconds of worker time per second, averaged over the last minute.
    pub cpu_cores: f64,
    /// Open watches.
    pub watches: u64,
    /// Bytes that restores have staged or keep for an undo. No quota counts them.
    pub undo_bytes: u64,
    /// The sizes of its files; absent if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_bytes: Option<u64>,
}

/// One row of the partition list, with the fields that [`PartitionInfo`] lacks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TenantInfo {
    /// Its name, group, state and deployment.
    #[serde(flatten)]
    pub partition: PartitionInfo,
    /// Absent if nothing is limited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota: Option<Quota>,
    /// Absent if its group runs an older release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
}

/// The partition list with quotas and usage. The same JSON also parses as a
/// [`PartitionList`](super::PartitionList).
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct TenantList {
    /// The partitions of the groups that responded. One that is moving appears in both groups.
    pub partitions: Vec<TenantInfo>,
    /// The groups that did not.
    pub unavailable: Vec<GroupId>,
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};

    use super::*;

    #[test]
    fn a_misspelled_or_out_of_range_limit_is_rejected() {
        let check = |call| {
            let call: SetQuota = from_value(call).map_err(|why| why.to_string())?;
            call.quota().check()
        };
        assert_eq!(check(json!({"name": "a"})), Ok(()));
        assert_eq!(
            check(json!({"name": "a", "storedBytes": 0, "watches": 0})),
            Ok(())
        );
        for (field, value) in [
            ("storedbytes", json!(1)),
            ("storedBytes", json!(-1)),
            ("watches", json!(MAX_QUOTA + 1)),
            ("callsPerSecond", json!(0)),
            ("callsPerSecond", json!(0.5)),
        ] {
            assert!(
                check(json!({"name": "a", field: value})).is_err(),
                "{field}"
            );
        }
    }

    #[test]
    fn a_row_of_an_older_release_has_no_quota_or_usage() {
        let row = json!({"name": "a", "group": 1, "state": "active", "deployment": null});
        let tenant: TenantInfo = from_value(row.clone()).unwrap();
        assert_eq!((tenant.quota, tenant.usage), (None, None));
        assert_eq!(to_value(tenant).unwrap(), row);
    }
}

//! Checks the spec of a FlowerPartition. Pure.

use flower_api::partitions::{MAX_QUOTA, Quota};

use crate::{amount::Amount, crd::partition::FlowerPartitionSpec};

/// The quota in the nodes' terms. The error says which field is out of range.
pub(in crate::controller) fn quota(spec: &FlowerPartitionSpec) -> Result<Quota, String> {
    let spec = &spec.quota;
    let bytes = |field: &str, amount: &Option<Amount>| {
        let parse = |amount: &Amount| {
            let bytes = amount.plausible_bytes().filter(|bytes| *bytes <= MAX_QUOTA);
            bytes.ok_or_else(|| {
                format!(
                    "spec.quota.{field} '{amount}' is invalid; use a quantity from 0 to 7Pi, such as 500Mi"
                )
            })
        };
        amount.as_ref().map(parse).transpose()
    };
    let quota = Quota {
        stored_bytes: bytes("storedBytes", &spec.stored_bytes)?,
        file_bytes: bytes("fileBytes", &spec.file_bytes)?,
        calls_per_second: spec.calls_per_second,
        watches: spec.watches,
    };
    quota.check().map_err(|why| format!("spec.quota: {why}"))?;
    Ok(quota)
}

//! What the operator would do about a bundle's predicted growth. Pure.

use flower_api::{
    growth::{Fit, GroupGrowth, Growth},
    partitions::Volume,
};
use serde_json::{Value, from_value};
use sha2::{Digest, Sha256};

use super::{
    Effect,
    EffectKind::{Info, Refused},
    Effects,
};
use crate::{
    amount::Amount,
    controller::{observe::bundle, plan::app_growth::advised_size},
    crd::FlowerCluster,
};

/// The source in a cluster's ConfigMap, if the operator would deploy it in place of another.
///
/// # Errors
/// Why the ConfigMap holds no bundle.
pub fn new_bundle(cluster: &FlowerCluster, map: &Value) -> Result<Option<String>, String> {
    let status = cluster.status.as_ref();
    let active = status.and_then(|status| status.app.as_ref()?.hash.as_ref());
    let Some((app, active)) = cluster.spec.app.as_ref().zip(active) else {
        return Ok(None);
    };
    let source = bundle::source(from_value(map.clone()).ok(), &app.bundle.config_map_key_ref);
    let source = source.map_err(|(_, why)| why)?;
    Ok((hex::encode(Sha256::digest(&source)) != *active).then_some(source))
}

/// The consequences of deploying a bundle with this growth.
pub fn growth(cluster: &FlowerCluster, growth: &Growth) -> Vec<Effect> {
    let mut effects = Effects::default();
    effects.add(Info, "deploys a new bundle");
    for line in growth.lines() {
        effects.add(Info, line);
    }
    let status = cluster.status.as_ref();
    let claim = status.and_then(|status| Amount::from(status.storage.as_deref()?).bytes());
    let (claim, storage) = (claim.unwrap_or(0), &cluster.spec.storage);
    let max = storage
        .auto_grow
        .as_ref()
        .and_then(|grow| grow.max_size.bytes());
    let largest = max.max(storage.size.bytes()).unwrap_or(0).max(claim);
    let is_ignored = (cluster.spec.app.as_ref()).is_some_and(|app| app.ignore_disk_space);
    let short = (growth.groups.iter()).filter(|one| Fit::of(&one.volume, one.size) != Fit::Fits);
    for GroupGrowth {
        group,
        volume,
        size,
        ..
    } in short.filter(|_| !is_ignored)
    {
        let mut enlarged: Volume = *volume;
        enlarged.disk.free_bytes += largest - claim;
        if Fit::of(&enlarged, *size) == Fit::TooSmall {
            let needed = Amount::of_bytes(advised_size(volume, *size, claim));
            let message = format!(
                "holds the bundle, which cannot fit on the volumes of group {group}; raise spec.storage.size to {needed}, or set spec.app.ignoreDiskSpace"
            );
            effects.add(Refused, message);
        } else if largest > claim {
            effects.add(Info, format!("enlarges the volumes of group {group} first"));
        }
    }
    effects.sorted()
}

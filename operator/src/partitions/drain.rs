//! Finds a place for each partition of the groups that are being removed. Pure.

use std::{cmp::Reverse, collections::HashMap};

use flower_api::{ids::GroupId, partitions::MAX_PER_GROUP};

use super::{
    declared::Declared,
    listing::Listing,
    rebalance::{MOST_VOLUME_SHARE, Rebalance},
};
use crate::controller::status::footprint::short;

/// The moves that leave the groups from `keep` on empty, largest first, or why there are none.
/// `None` while a size is unknown.
pub(super) fn plan(
    declared: &Declared,
    listing: &Listing,
    keep: u32,
) -> Option<Result<Vec<Rebalance>, String>> {
    let volume = declared.cluster.as_ref()?.volume_bytes?;
    let mut named = HashMap::new();
    for tenant in declared.tenants.values().filter(|tenant| !tenant.deleting) {
        match tenant.spec.group {
            Some(group) if group.0 >= keep => {
                return Some(Err(format!(
                    "FlowerPartition {} names group {group}; change or remove its spec.group",
                    tenant.name
                )));
            }
            Some(group) => drop(named.insert(tenant.partition(), group)),
            None => {}
        }
    }
    if !listing.unavailable.is_empty() {
        return None;
    }
    // The bytes and partitions of each group that stays.
    let (mut totals, mut leaving) = (vec![(0, 0); keep as usize], Vec::new());
    for (name, found) in &listing.partitions {
        let bytes = found.usage?.stored_bytes? + found.usage?.undo_bytes;
        let group = named.get(name.as_str()).unwrap_or(&found.group);
        match totals.get_mut(group.0 as usize) {
            Some(total) => *total = (total.0 + bytes, total.1 + 1),
            None => leaving.push((bytes, name, found.group)),
        }
    }
    leaving.sort_by_key(|(bytes, ..)| Reverse(*bytes));
    let (room, mut moves) = ((volume as f64 * MOST_VOLUME_SHARE) as u64, Vec::new());
    for (bytes, name, from) in leaving {
        let open = (0..)
            .zip(&mut totals)
            .filter(|(_, total)| total.1 < MAX_PER_GROUP);
        let Some((to, total)) = open.min_by_key(|(_, total)| **total) else {
            return Some(Err(format!(
                "the other groups would exceed {MAX_PER_GROUP} partitions each"
            )));
        };
        *total = (total.0 + bytes, total.1 + 1);
        let [size, sum, room_text] = [bytes, total.0, room].map(|bytes| short(bytes as i64));
        if total.0 > room {
            return Some(Err(format!(
                "with partition '{name}' ({size}), the emptiest group would store {sum}, but moves fill at most half of a volume ({room_text}); raise spec.storage.size, or keep more groups"
            )));
        }
        moves.push(Rebalance {
            partition: name.clone(),
            to: GroupId(to),
            note: format!("moving partition '{name}' ({size}) to group {to}, because group {from} is being removed"),
        });
    }
    Some(Ok(moves))
}

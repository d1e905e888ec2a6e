//! Finds a place for each partition of the groups that are being removed. Pure.

use std::{cmp::Reverse, collections::HashMap};

use flower_api::{
    ids::GroupId,
    partitions::{CopySize, MAX_PER_GROUP},
};

use super::{
    declared::Declared,
    listing::Listing,
    rebalance::{MOST_VOLUME_SHARE, Rebalance},
    space::Space,
};
use crate::controller::{plan::refusals, status::footprint::short};

/// A group that stays, or a partition.
#[derive(Clone, Copy, Default)]
struct Load {
    bytes: u64,
    partitions: u64,
    /// The part that has yet to be copied.
    copies: CopySize,
}

impl Load {
    fn with(self, other: Self) -> Self {
        Self {
            bytes: self.bytes + other.bytes,
            partitions: self.partitions + other.partitions,
            copies: self.copies + other.copies,
        }
    }
}

/// The moves that leave the groups from `keep` on empty, largest first, or why there are none.
/// `None` while a size is unknown.
pub(super) fn plan(
    declared: &Declared,
    listing: &Listing,
    space: &Space,
    keep: u32,
) -> Option<Result<Vec<Rebalance>, String>> {
    let volume = declared.cluster.as_ref()?.volume_bytes?;
    let mut named = HashMap::new();
    for tenant in declared.tenants.values().filter(|tenant| !tenant.deleting) {
        let Some(group) = tenant.spec.group else {
            continue;
        };
        if let Some(why) = refusals::named_group(&tenant.name, group.0, keep) {
            return Some(Err(why));
        }
        named.insert(tenant.partition(), group);
    }
    if !listing.unavailable.is_empty() {
        return None;
    }
    let (mut groups, mut leaving) = (vec![Load::default(); keep as usize], Vec::new());
    for (name, found) in &listing.partitions {
        let group = named.get(name.as_str()).unwrap_or(&found.group);
        let stays = *group == found.group && group.0 < keep;
        let load = Load {
            bytes: found.usage?.stored_bytes? + found.usage?.undo_bytes,
            partitions: 1,
            copies: match stays {
                true => CopySize::default(),
                false => space.size_of(found),
            },
        };
        match groups.get_mut(group.0 as usize) {
            Some(total) => *total = total.with(load),
            None => leaving.push((load, name, found.group)),
        }
    }
    leaving.sort_by_key(|(load, ..)| Reverse(load.bytes));
    let max_bytes = (volume as f64 * MOST_VOLUME_SHARE) as u64;
    let mut moves = Vec::new();
    for (load, name, from) in leaving {
        let size = short(load.bytes as i64);
        let to = match place(&groups, load, max_bytes, space) {
            Ok(to) => to,
            Err(why) => return Some(Err(format!("with partition '{name}' ({size}), {why}"))),
        };
        groups[to.0 as usize] = groups[to.0 as usize].with(load);
        moves.push(Rebalance {
            partition: name.clone(),
            to,
            note: format!("moving partition '{name}' ({size}) to group {to}, because group {from} is being removed"),
        });
    }
    Some(Ok(moves))
}

/// The emptiest group that can take a partition, or why the emptiest of all cannot.
fn place(groups: &[Load], load: Load, max_bytes: u64, space: &Space) -> Result<GroupId, String> {
    let totals = (0..)
        .map(GroupId)
        .zip(groups.iter().map(|one| one.with(load)));
    let mut open = Vec::from_iter(totals.filter(|(_, total)| total.partitions <= MAX_PER_GROUP));
    open.sort_by_key(|(_, total)| (total.bytes, total.partitions));
    let obstacle = |(group, total): &(GroupId, Load)| {
        if total.bytes > max_bytes {
            let [sum, half] = [total.bytes, max_bytes].map(|bytes| short(bytes as i64));
            return Some(format!(
                "the emptiest group would store {sum}, but moves fill at most half of a volume ({half})"
            ));
        }
        let why = space.shortage(*group, total.copies)?;
        Some(format!("group {group} would run out of space: {why}"))
    };
    if let Some((group, _)) = open.iter().find(|one| obstacle(one).is_none()) {
        return Ok(*group);
    }
    Err(match open.first().and_then(obstacle) {
        Some(why) => format!("{why}; raise spec.storage.size, or keep more groups"),
        None => format!("the other groups would exceed {MAX_PER_GROUP} partitions each"),
    })
}

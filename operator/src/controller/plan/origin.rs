//! Chooses the archive that a new cluster continues. Pure.

use flower_api::{
    backup::{Archive, Archives, Lineage},
    ids::ClusterId,
};

use super::Hold;
use crate::conditions::Reason;

/// Messages name at most this many clusters.
const NAMED: usize = 5;
const BY_HAND: &str =
    "recreate this FlowerCluster with spec.restore.clusterId instead of autoRestore";

/// The cluster that `autoRestore` continues; `None` to start empty.
pub(crate) fn source(
    listing: &Archives,
    own: &ClusterId,
    groups: u32,
) -> Result<Option<ClusterId>, Hold> {
    let unknown = |message| Err(Hold::new(Reason::SourceUnknown, message));
    let listing = with_failbacks(listing);
    let newest = match listing.lineage(own) {
        Lineage::Empty => return Ok(None),
        Lineage::Newest(newest) => newest,
        Lineage::Ambiguous(candidates) => {
            return unknown(format!(
                "the backup store holds unrelated archives ({}); to choose one, {BY_HAND}. To start empty, change spec.backup.store.url",
                names(candidates)
            ));
        }
    };
    let id = &newest.cluster;
    if let Some(standby) = &newest.superseded_by {
        return unknown(format!(
            "the standby cluster {standby} was promoted in place of cluster {id}, so this archive is outdated; recreate this FlowerCluster as a standby of that cluster. To restore the archive anyway, {BY_HAND}"
        ));
    }
    if let Some(moved) = &newest.moved {
        return unknown(format!(
            "cluster {id} {moved}, so this archive may be outdated; set spec.backup.store to its last store. To restore the archive anyway, {BY_HAND}"
        ));
    }
    if newest.active {
        return Err(Hold::new(
            Reason::SourceActive,
            format!(
                "cluster {id} has just written to the backup store and may still be running; it is restored once it has stopped. To run a second cluster, change spec.backup.store.url"
            ),
        ));
    }
    if newest.window.is_none() {
        return unknown(format!(
            "the archive of cluster {id} has no complete snapshot; to start empty, delete that archive or change spec.backup.store.url"
        ));
    }
    if newest.groups != groups {
        return unknown(format!(
            "cluster {id} had {} groups, but spec.groups is {groups}; recreate this FlowerCluster with the same number, and add groups after the restore",
            newest.groups
        ));
    }
    Ok(Some(id.clone()))
}

/// A warning for a cluster that starts empty although its store holds other archives.
pub(crate) fn ignored_archives(listing: &Archives, own: &ClusterId) -> Option<String> {
    let others: Vec<&Archive> = listing
        .archives
        .iter()
        .filter(|one| one.cluster != *own)
        .collect();
    (!others.is_empty()).then(|| {
        format!(
            "this cluster starts empty, although its backup store holds archives of other clusters ({}); to recover one, delete this FlowerCluster and its claims, and recreate it with spec.restore.clusterId",
            names(others)
        )
    })
}

/// A warning for a restore of a cluster that another one, or another archive, has continued.
pub(crate) fn superseded(listing: &Archives, source: &ClusterId) -> Option<String> {
    let listing = with_failbacks(listing);
    let Some(newest) = last_successor(&listing, source) else {
        let mut archives = listing.archives.iter();
        let moved = archives
            .find(|archive| archive.cluster == *source)?
            .moved
            .as_ref()?;
        return Some(format!(
            "cluster {source} {moved}, so this restore lacks any later writes"
        ));
    };
    Some(format!(
        "cluster {source} was restored before and continued as cluster {newest}, whose later writes this restore lacks; to recover them, start over with spec.restore.clusterId set to {newest}"
    ))
}

/// The cluster that a standby of `source` should follow. Without one, the newest of the store.
pub(super) fn to_follow(
    listing: &Archives,
    source: Option<&ClusterId>,
    own: &ClusterId,
) -> Option<ClusterId> {
    let Some(source) = source else {
        return match with_failbacks(listing).lineage(own) {
            Lineage::Newest(newest) => Some(newest.cluster.clone()),
            Lineage::Empty | Lineage::Ambiguous(_) => None,
        };
    };
    // A standby that has lost to another must not go on to replace the winner.
    let winners = Vec::from_iter(
        listing
            .archives
            .iter()
            .flat_map(|archive| &archive.superseded_by),
    );
    let mut restores = listing.clone();
    restores
        .archives
        .retain(|archive| archive.cluster == *source || !winners.contains(&&archive.cluster));
    Some(last_successor(&restores, source).unwrap_or(source).clone())
}

fn last_successor<'a>(listing: &'a Archives, source: &ClusterId) -> Option<&'a ClusterId> {
    let line = std::iter::successors(listing.successor(source), |archive| {
        listing.successor(&archive.cluster)
    });
    Some(&line.take(listing.archives.len()).last()?.cluster)
}

/// Joins the two ends of a line that left this store with one promotion and came back with another.
fn with_failbacks(listing: &Archives) -> Archives {
    let mut archives = listing.archives.clone();
    for (index, old) in listing.archives.iter().enumerate() {
        let is_elsewhere = |id: &&ClusterId| archives.iter().all(|archive| archive.cluster != **id);
        let Some(standby) = old.superseded_by.as_ref().filter(is_elsewhere) else {
            continue;
        };
        let returned = archives.iter_mut().find_map(|archive| {
            let from = archive.restored_from.as_mut()?;
            (from.cluster == *standby && archive.cluster != old.cluster)
                .then(|| (archive.cluster.clone(), from))
        });
        if let Some((id, from)) = returned {
            from.cluster.clone_from(&old.cluster);
            archives[index].superseded_by = Some(id);
        }
    }
    Archives { archives }
}

fn names(archives: Vec<&Archive>) -> String {
    let ids: Vec<&str> = archives
        .iter()
        .take(NAMED)
        .map(|one| one.cluster.0.as_str())
        .collect();
    match archives.len() - ids.len() {
        0 => ids.join(", "),
        more => format!("{} and {more} more", ids.join(", ")),
    }
}

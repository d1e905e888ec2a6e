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
    "recreate this FlowerCluster with spec.restore.clusterId, and without autoRestore";

/// A new cluster, as far as it matters for the choice.
pub(crate) struct Newcomer<'a> {
    pub id: &'a ClusterId,
    /// Ends the peer address of each member of its group 0.
    pub domain: String,
    pub groups: u32,
    /// Whether it also takes an archive of another name.
    pub takes_any: bool,
}

impl Newcomer<'_> {
    /// Whether a cluster of this namespace and name wrote the archive; `None` if that is not recorded.
    fn has_written(&self, archive: &Archive) -> Option<bool> {
        let (host, _) = archive.writer.as_ref()?.rsplit_once(':')?;
        Some(host.ends_with(&self.domain))
    }

    /// The archive that ends this cluster's line; `None` if it has none.
    fn newest<'a>(&self, listing: &'a Archives) -> Result<Option<&'a Archive>, String> {
        let mut ends = match listing.lineage(self.id) {
            Lineage::Empty => return Ok(None),
            Lineage::Newest(only) if self.takes_any => return Ok(Some(only)),
            Lineage::Newest(only) => vec![only],
            Lineage::Ambiguous(all) => all,
        };
        let is_own = |archive: &Archive| self.has_written(archive) == Some(true);
        if !self.takes_any || ends.iter().any(|archive| is_own(archive)) {
            ends.retain(|archive| self.has_written(archive) != Some(false));
        }
        let mut earlier = listing
            .archives
            .iter()
            .filter(|one| one.cluster != *self.id);
        match ends[..] {
            [only] if is_own(only) => Ok(Some(only)),
            [only] => Err(format!(
                "the archive of cluster {} does not say which FlowerCluster wrote it; to restore it, set spec.backup.autoRestore. To start empty, change spec.backup.store.url",
                only.cluster
            )),
            [] => match earlier.find(|archive| is_own(archive)) {
                None => Ok(None),
                Some(own) => Err(format!(
                    "this cluster's archive has gone on under another name, as cluster {}; to restore that, {BY_HAND}. To start empty, change spec.backup.store.url",
                    last_successor(listing, &own.cluster).unwrap_or(&own.cluster)
                )),
            },
            _ => Err(format!(
                "the backup store holds unrelated archives ({}); to choose one, {BY_HAND}. To start empty, change spec.backup.store.url",
                names(ends)
            )),
        }
    }
}

/// The cluster that a new one continues; `None` to start empty.
pub(crate) fn source(listing: &Archives, new: &Newcomer<'_>) -> Result<Option<ClusterId>, Hold> {
    let unknown = |message| Err(Hold::new(Reason::SourceUnknown, message));
    let (listing, groups) = (with_failbacks(listing), new.groups);
    let newest = match new.newest(&listing) {
        Ok(Some(newest)) => newest,
        Ok(None) => return Ok(None),
        Err(message) => return unknown(message),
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
                "cluster {id} has just written to the backup store and may still be running; it is restored once it has stopped. To start empty or to run a second cluster, change spec.backup.store.url"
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

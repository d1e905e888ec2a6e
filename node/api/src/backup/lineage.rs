//! The archives under one URL, and which of them continues which.

use serde::{Deserialize, Serialize};

use super::{Store, Window};
use crate::{
    backup::moved::Moved,
    ids::{ClusterId, Revision},
};

/// Lists the archives under a URL. The request fails unless the whole listing succeeds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListArchives {
    /// The store, which is only read.
    pub store: Store,
}

/// The archived state that a group was restored from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Source {
    /// The source cluster.
    pub cluster: ClusterId,
    /// Its last restored revision.
    pub revision: Revision,
    /// The commit timestamp of that revision.
    pub time_ms: u64,
    /// When the restore ran.
    pub restored_at_ms: u64,
}

/// The archive of one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Archive {
    /// The cluster that writes it.
    pub cluster: ClusterId,
    /// Its number of groups.
    pub groups: u32,
    /// The peer address of the member that last wrote to it. Release 0.6.0 records none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer: Option<String>,
    /// Absent if the cluster started empty, or was restored by a release that kept no record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<Source>,
    /// The most recent recoverable window of group 0; absent if it has no snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<Window>,
    /// When any group last wrote its head, by the store's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_activity_ms: Option<u64>,
    /// Whether that was so recently that the cluster may still be running.
    pub active: bool,
    /// The standby that was promoted in its place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub superseded_by: Option<ClusterId>,
    /// Present if the cluster has gone on without this archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved: Option<Moved>,
}

/// The response to [`ListArchives`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archives {
    /// Sorted by cluster id.
    pub archives: Vec<Archive>,
}

/// Which archive holds the latest data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lineage<'a> {
    /// There are no archives.
    Empty,
    /// All the other archives are its ancestors, or abandoned restores without a snapshot.
    Newest(&'a Archive),
    /// None of these supersedes the others, so a person must choose.
    Ambiguous(Vec<&'a Archive>),
}

impl Archives {
    /// The archive of a cluster that was restored from `cluster` after that had stopped, or was
    /// promoted in its place. A copy that ran beside its source supersedes nothing.
    pub fn successor(&self, cluster: &ClusterId) -> Option<&Archive> {
        let source = self.archives.iter().find(|one| one.cluster == *cluster)?;
        self.archives.iter().find(|one| {
            let from = one.restored_from.as_ref();
            let is_promoted = source.superseded_by.as_ref() == Some(&one.cluster);
            one.window.is_some()
                && from.is_some_and(|from| {
                    from.cluster == *cluster
                        && (is_promoted || source.last_activity_ms <= Some(from.restored_at_ms))
                })
        })
    }

    /// Follows the recorded restores. The archive of `own`, the caller's cluster, is ignored.
    pub fn lineage(&self, own: &ClusterId) -> Lineage<'_> {
        let archives = self.archives.iter().filter(|one| one.cluster != *own);
        let others = Self {
            archives: archives.clone().cloned().collect(),
        };
        let abandoned = |one: &Archive| {
            let mut sources = others.archives.iter().map(|other| &other.cluster);
            let from = one.restored_from.as_ref();
            one.window.is_none()
                && !one.active
                && from.is_some_and(|from| sources.any(|source| *source == from.cluster))
        };
        let newest: Vec<_> = archives
            .filter(|one| !abandoned(one) && others.successor(&one.cluster).is_none())
            .collect();
        match newest[..] {
            [] if others.archives.is_empty() => Lineage::Empty,
            [only] => Lineage::Newest(only),
            _ => Lineage::Ambiguous(newest),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An archive that was last written at `last_ms`, and restored from a cluster at a time.
    fn archive(name: &str, from: Option<(&str, u64)>, last_ms: u64) -> Archive {
        Archive {
            cluster: ClusterId(name.into()),
            groups: 1,
            restored_from: from.map(|(cluster, restored_at_ms)| Source {
                cluster: ClusterId(cluster.into()),
                revision: Revision(1),
                time_ms: 1,
                restored_at_ms,
            }),
            window: Some(Window {
                earliest_ms: 0,
                latest_ms: last_ms,
                earliest_revision: Revision(0),
                latest_revision: Revision(1),
            }),
            last_activity_ms: Some(last_ms),
            active: false,
            superseded_by: None,
            writer: None,
            moved: None,
        }
    }

    #[test]
    fn only_an_unbroken_line_of_restores_has_a_newest_archive() {
        let (a, b) = (archive("a", None, 10), archive("b", Some(("a", 15)), 20));
        let c = archive("c", Some(("b", 25)), 30);
        let abandoned = Archive {
            window: None,
            ..c.clone()
        };
        let copy = archive("copy", Some(("a", 5)), 8);
        let sibling = archive("d", Some(("a", 25)), 30);
        let own = archive("own", Some(("a", 15)), 20);
        let superseded = Archive {
            superseded_by: Some(copy.cluster.clone()),
            ..a.clone()
        };
        for (archives, expected) in [
            (vec![&superseded, &copy], "copy"),
            (vec![], "empty"),
            (vec![&own], "empty"),
            (vec![&a, &own], "a"),
            (vec![&a, &b, &c], "c"),
            (vec![&a, &b, &abandoned], "b"),
            (vec![&a, &c], "a or c"),
            (vec![&a, &copy], "a or copy"),
            (vec![&a, &b, &sibling], "b or d"),
        ] {
            let archives = Archives {
                archives: archives.into_iter().cloned().collect(),
            };
            let found = match archives.lineage(&own.cluster) {
                Lineage::Empty => vec!["empty"],
                Lineage::Newest(one) => vec![&*one.cluster.0],
                Lineage::Ambiguous(all) => all.iter().map(|one| &*one.cluster.0).collect(),
            };
            assert_eq!(found.join(" or "), expected);
        }
    }
}

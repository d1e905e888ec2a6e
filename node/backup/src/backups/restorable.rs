//! Finds the times to which any group of the cluster can be restored, for the sweep of files.

use anyhow::{Result, bail};
use flower_api::GroupId;
use flower_engine::admin::files::sweep::{Restorable, Span};
use flower_store::sabotage::{Bug, has_bug};

use crate::{
    archive::catalog::{self, Catalog},
    backups::Backups,
};

impl Backups {
    /// Reads the archives of all groups, including removed ones; `None` without backups. `live` are
    /// the groups that still write to theirs.
    pub async fn restorable(&self, live: &[GroupId]) -> Result<Option<Restorable>> {
        let Some(archive) = &self.archive else {
            return Ok(None);
        };
        if has_bug(Bug::SweepIgnoresWindow) {
            return Ok(None);
        }
        // The archive may then belong to another copy of this cluster, and so may the files.
        if let Some(why) = self.leader().and_then(|leader| leader.status().error) {
            bail!("backups are failing: {why}");
        }
        let (root, cluster) = (archive.root().await?, archive.cluster()?);
        let mut spans = Vec::new();
        for group in catalog::groups(&root, &cluster).await? {
            let folder = catalog::group_folder(&root, &cluster, group);
            let timelines = catalog::timelines(&folder).await?;
            for recovery in &timelines {
                let timeline = catalog::timeline_folder(&folder, *recovery);
                let is_open = live.contains(&group) && timelines.last() == Some(recovery);
                let windows = Catalog::read(&timeline).await?.windows();
                spans.extend(windows.iter().map(|window| Span {
                    from_ms: window.earliest_ms,
                    to_ms: (!is_open).then_some(window.latest_ms),
                }));
            }
        }
        Ok(Some(Restorable {
            retention_ms: archive.settings.retention_ms,
            spans,
        }))
    }
}

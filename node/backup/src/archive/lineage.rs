//! Describes the archives under a URL, so that a caller can tell which holds the latest data.

use anyhow::Result;
use flower_api::{
    ClusterId, GroupId,
    backup::{Archive, Archives, ListArchives, Source},
    errors,
    wire::Problem,
};
use flower_runtime::env::{Env, ThreadId};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    catalog::{self, Catalog, Document},
    format::ORIGIN,
    moved,
    origin::Origin,
    promotion::Promotions,
    store::Folder,
};

/// Clusters that are read at once.
const CONCURRENT_CLUSTERS: usize = 4;

/// Fails unless every request to the store succeeds.
pub async fn archives(env: &Env, call: ListArchives) -> Result<Archives, Problem> {
    (call.store.check()).map_err(|why| errors::INVALID_ARGS.problem(why))?;
    let list = async {
        let open = move || Folder::open(&call.store);
        let root = env.run_on(ThreadId::Backup, open).await??;
        read(&root, env.clock.wall_ms()).await
    };
    list.await.map_err(|error| {
        errors::BACKUP_STORE_UNAVAILABLE
            .problem(format!("{error:#}"))
            .retryable()
    })
}

/// The state that a group's archive says it was restored from.
pub async fn source_of(group: &Folder) -> Result<Option<Source>> {
    let origin = Document::<Origin>::read(group, ORIGIN).await?.found();
    Ok(origin.and_then(|origin| origin.restored_from))
}

/// Describes every archive below `root`.
pub async fn read(root: &Folder, now_ms: u64) -> Result<Archives> {
    let mut clusters = catalog::clusters(root).await?;
    clusters.sort_by(|a, b| a.0.cmp(&b.0));
    let described = stream::iter(clusters).map(|id| describe(root, id, now_ms));
    let mut archives: Vec<Archive> = described
        .buffered(CONCURRENT_CLUSTERS)
        .try_collect()
        .await?;
    archives.retain(|archive| archive.groups > 0);
    Ok(Archives { archives })
}

/// Describes the archive of one cluster.
pub async fn describe(root: &Folder, cluster: ClusterId, now_ms: u64) -> Result<Archive> {
    let groups = catalog::groups(root, &cluster).await?;
    let promotion = Promotions::of(root, &cluster).latest().await?;
    let mut archive = Archive {
        superseded_by: promotion
            .filter(|promotion| !promotion.cancelled)
            .map(|promotion| promotion.standby),
        moved: moved::read(root, &cluster).await?,
        groups: groups.len() as u32,
        cluster,
        writer: None,
        restored_from: None,
        window: None,
        last_activity_ms: None,
        active: false,
    };
    let mut remaining = None;
    for group in groups {
        let folder = catalog::group_folder(root, &archive.cluster, group);
        for recovery in catalog::timelines(&folder).await? {
            let catalog = Catalog::read(&catalog::timeline_folder(&folder, recovery)).await?;
            archive.last_activity_ms = archive.last_activity_ms.max(catalog.head_ms);
            archive.active |= catalog.is_active(now_ms);
            if group == GroupId(0) {
                archive.window = catalog.windows().pop().or(archive.window);
                archive.writer = catalog.head.writer.clone().or(archive.writer);
                remaining = catalog.head.groups.or(remaining);
            }
        }
        if group == GroupId(0) {
            archive.restored_from = source_of(&folder).await?;
        }
    }
    archive.groups = archive.groups.min(remaining.unwrap_or(u32::MAX));
    Ok(archive)
}

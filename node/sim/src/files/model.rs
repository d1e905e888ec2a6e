//! The files that one cluster has or can get back, and the check that the store has their bytes.

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{ClusterId, GroupId};
use flower_backup::archive::{
    catalog::{self, Catalog},
    store::Folder,
};
use flower_store::sabotage::reach;
use object_store::ObjectStoreExt;

use super::{UPLOADS, plan::TENANTS};
use crate::{bucket::Bucket, clocks::true_ms};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct File {
    /// Sorts by age.
    pub bytes: String,
    pub id: String,
    /// Its key at its upload.
    pub object: String,
}

pub type Files = BTreeSet<File>;

/// The files of each tenant at a time.
#[derive(Clone)]
pub struct Moment {
    pub at_ms: u64,
    pub files: [Files; TENANTS.len()],
}

#[derive(Default)]
pub struct Model {
    /// The cluster's id, and those of the clusters that it descends from.
    lineage: Vec<&'static str>,
    pub live: [Files; TENANTS.len()],
    /// The id of each tenant's last restore, and the files that it replaced.
    pub undo: [Option<(String, Files)>; TENANTS.len()],
    /// Those that are not released, whether or not the store has lost them.
    pub pins: Vec<Moment>,
    /// The last time at which each file certainly had its row.
    last_live_ms: BTreeMap<File, u64>,
}

impl Model {
    /// The model of a cluster that starts with this one's state.
    pub fn successor(&self, cluster: &'static str) -> Self {
        Self {
            lineage: [&[cluster], &self.lineage[..]].concat(),
            live: self.live.clone(),
            undo: self.undo.clone(),
            ..Self::default()
        }
    }

    pub fn cluster(&self) -> &'static str {
        self.lineage[0]
    }

    /// Call it between operations.
    pub async fn check(&mut self, bucket: &Bucket) -> Result<(), String> {
        let cluster = self.cluster();
        let live = self.live.iter().map(|files| ("live", files));
        let undo = self.undo.iter().flatten().map(|(_, files)| ("undo", files));
        let pinned = self.pins.iter().flat_map(|pin| &pin.files);
        for (check, files) in live.chain(undo).chain(pinned.map(|files| ("pin", files))) {
            for file in files {
                if !self.has_bytes(bucket, file).await {
                    return Err(format!("{check}: {cluster} has lost {file:?}"));
                }
            }
        }
        let live = self.live.iter().flatten();
        self.last_live_ms
            .extend(live.map(|file| (file.clone(), true_ms())));
        for (file, live_ms) in self.last_live_ms.clone() {
            if self.has_bytes(bucket, &file).await {
                continue;
            }
            if self.window_start_ms().await.is_some_and(|ms| ms <= live_ms) {
                return Err(format!("window: {cluster} has lost {file:?}"));
            }
            reach("file deleted");
            self.last_live_ms.remove(&file);
        }
        Ok(())
    }

    /// A row reads the cluster's own copy, or else the one that it has inherited.
    async fn has_bytes(&self, bucket: &Bucket, file: &File) -> bool {
        let (_, rest) = file.object.split_once('/').unwrap();
        for cluster in &self.lineage {
            let path = format!("{UPLOADS}/{cluster}/{rest}").into();
            if let Ok(object) = bucket.objects().get(&path).await {
                return object.bytes().await.unwrap() == file.bytes;
            }
        }
        false
    }

    /// The earliest time to which any group can be restored.
    async fn window_start_ms(&self) -> Option<u64> {
        let root = Folder::open(&Bucket::location()).unwrap().patient();
        let mut windows = Vec::new();
        for group in [0, 1].map(GroupId) {
            let folder = catalog::group_folder(&root, &ClusterId(self.cluster().into()), group);
            let timeline = catalog::timeline_folder(&folder, 0);
            windows.extend(Catalog::read(&timeline).await.unwrap().windows());
        }
        windows.iter().map(|window| window.earliest_ms).min()
    }
}

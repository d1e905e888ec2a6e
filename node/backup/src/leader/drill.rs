//! Reads the parts and segments of a timeline back, which needs no disk space.

use std::{collections::BTreeSet, ops::Range};

use anyhow::Result;
use flower_runtime::{env::Env, memory::Owner};
use futures::{StreamExt, TryStreamExt, stream};

use crate::{
    archive::{
        catalog::Catalog,
        chunk::{Chunk, Damaged},
        encryption::KeyError,
        format::{CHUNK_BYTES, LOG, PARTS, Pair},
        store::Folder,
    },
    objects::ErrorKind,
};

/// The names that a head records. The windows ignore any further damage.
const MAX_CORRUPT: usize = 1_000;
/// Small objects are downloaded this many at a time, and others alone.
const CONCURRENCY: usize = 16;
const SMALL_BYTES: u64 = CHUNK_BYTES / CONCURRENCY as u64;

/// The log index of the newest snapshot before a time; 0 if there is none.
pub(super) fn snapshot_before(catalog: &Catalog, at_ms: u64) -> u64 {
    let mut points = catalog.manifests.iter().map(|manifest| &manifest.point);
    let before = points.rfind(|point| point.time_ms() <= at_ms);
    before.map_or(0, |point| point.index)
}

/// The corrupt objects among the `suspects`, the snapshots at `indexes` and the log after those.
pub(super) async fn find_corrupt(
    env: &Env,
    timeline: &Folder,
    indexes: Range<u64>,
    suspects: &BTreeSet<String>,
) -> Result<BTreeSet<String>> {
    let _memory = env.claim_memory(Owner::Backups, 2 * CHUNK_BYTES).await;
    let mut corrupt = BTreeSet::new();
    for kind in [PARTS, LOG] {
        let folder = &timeline.child(kind);
        let select = |name: &str, size: u64| {
            let pair = Pair::parse(name).filter(|_| name.ends_with(".zst"))?;
            // A part's name ends with its number.
            let part = name.split('.').nth(1).and_then(|part| part.parse().ok());
            let is_due = match part {
                Some(_) => indexes.contains(&pair.0),
                None => indexes.contains(&pair.1.saturating_sub(1)),
            };
            (is_due || suspects.contains(name)).then_some((pair, part, size <= SMALL_BYTES))
        };
        let objects = folder.list(None, select).await?;
        for (is_small, width) in [(true, CONCURRENCY), (false, 1)] {
            let names = objects.iter().filter(|object| object.2 == is_small);
            let names = names.map(name_of);
            let reads = stream::iter(names).map(|name| check(env, folder, name));
            let mut reads = reads.buffer_unordered(width).boxed();
            while let Some(found) = reads.try_next().await? {
                corrupt.extend(found.filter(|_| corrupt.len() < MAX_CORRUPT));
            }
        }
    }
    Ok(corrupt)
}

fn name_of((pair, part, _): &(Pair, Option<u64>, bool)) -> String {
    part.map_or_else(|| pair.segment(), |number| pair.part(number))
}

/// The name again, if the object is corrupt. A missing key and a cold object have other reports.
async fn check(env: &Env, folder: &Folder, name: String) -> Result<Option<String>> {
    let read = async {
        let chunk = Chunk::fetch(folder, name.clone()).await?;
        chunk.feed(env, (), |(), _| Ok(())).await
    };
    match read.await {
        Err(error) if error.is::<Damaged>() => {
            error!(%error, "the backup archive is damaged");
            Ok(Some(name))
        }
        Err(error) if error.is::<KeyError>() || ErrorKind::Cold.caused(&error) => Ok(None),
        other => other.map(|()| None),
    }
}

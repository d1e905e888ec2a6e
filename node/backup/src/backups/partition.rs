//! Finds a named partition's state at a time in the archive of its cluster, or in that of a cluster
//! that it descends from.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Error, Result, anyhow, bail, ensure};
use flower_api::{
    ClusterId, GroupId,
    backup::{Restored, Source},
    features::FeatureLevel,
    partitions::ArchiveSearch,
};
use flower_engine::{
    admin::files,
    data::key::meta,
    partition::{Partition, catalog::State, quota::COUNTED},
};
use flower_runtime::env::ThreadId;
use flower_store::Readable;
use tokio::sync::OwnedMutexGuard;

use crate::{
    archive::{
        Archive,
        catalog::{self, format_time},
        encryption::KeyError,
        job::Tracker,
        origin::{Origin, restored_from},
        store::Folder,
    },
    backups::Backups,
    restore::plan::Plan,
    restore::{
        ancestry::{Generation, OtherHistory},
        download,
    },
};

/// How many restores of the whole cluster are followed back.
const MAX_GENERATIONS: usize = 64;
const MORE_STORES: &str = "name its store with --from (spec.backup.previousStores)";
const FILES_UNPROTECTED: &str = "the partition has files, and the sweep does not keep the bytes of \
    deleted files for every other archive; run `flower files check` to find any that are missing";

/// A partition, with the metadata of the group that held it. Drop it on the disk thread.
pub struct Archived {
    /// The state at that time.
    pub state: Readable,
    /// Where in the archive it is from.
    pub restored: Restored,
    /// The partition's stored bytes.
    pub bytes: u64,
    /// Declared last, so that the file is removed before another may take its name.
    _incoming: OwnedMutexGuard<()>,
}

/// The search for one partition at one time.
struct Search<'a> {
    archive: &'a Archive,
    partition: &'a Partition,
    at_ms: u64,
    job: &'a Tracker,
    /// By URL, starting with the backup store, which has none. A store that has failed a listing
    /// holds the error instead, and is not asked again.
    stores: Vec<(Option<&'a str>, Result<Folder, String>)>,
}

/// The findings in one cluster's archives when they lack the partition.
#[derive(Default)]
struct Findings {
    /// The groups that did not hold it.
    read: BTreeSet<GroupId>,
    /// Why a group, or a whole store, could not be read, with the URL of a store.
    unread: Vec<(Option<GroupId>, Option<String>, Error)>,
}

impl Backups {
    /// Reads one group's archive after another, this node's first, until one holds the partition.
    /// Only the partition goes into the temporary file.
    pub async fn partition_at(
        &self,
        partition: &Partition,
        at_ms: u64,
        from: &ArchiveSearch,
        job: &Tracker,
    ) -> Result<Archived> {
        let archive = self.archive().map_err(|problem| anyhow!(problem.detail))?;
        let now_ms = archive.env.clock.wall_ms();
        ensure!(
            at_ms <= now_ms,
            "{} is in the future; the time is now {}",
            format_time(at_ms),
            format_time(now_ms)
        );
        let mut stores = vec![(None, Ok(archive.root().await?.patient()))];
        for store in &from.stores {
            let (url, mut store) = (store.url.as_str(), store.clone());
            store.keys_file = store.keys_file.or(archive.settings.store.keys_file.clone());
            let open = move || Folder::open(&store).map(Folder::patient);
            let root = archive.env.run_on(ThreadId::Backup, open).await?;
            stores.push((Some(url), root.map_err(|error| format!("{error:#}"))));
        }
        let mut search = Search {
            archive,
            partition,
            at_ms,
            job,
            stores,
        };
        let first = search.first_generation(from.source.as_ref()).await?;
        search.run(first).await
    }
}

impl Search<'_> {
    /// This cluster, or the ancestor that the user has named.
    async fn first_generation(&mut self, named: Option<&ClusterId>) -> Result<Generation> {
        let mut generation = Generation::own(self.archive.cluster()?);
        let Some(named) = named else {
            return Ok(generation);
        };
        for _ in 0..MAX_GENERATIONS {
            if generation.cluster == *named {
                generation.is_named = true;
                return Ok(generation);
            }
            match self.source_of(&generation).await? {
                Some(source) => generation = source,
                None => break,
            }
        }
        let failure = self.stores.iter().find_map(|(_, root)| root.as_ref().err());
        bail!(
            "this cluster is not known to descend from cluster {named}: the recorded restores lead \
             back to cluster {}{}. Check the id, or copy the partition with `flower restore \
             --export` and `flower import`",
            generation.cluster,
            failure.map_or(String::new(), |why| format!(" ({why})"))
        )
    }

    /// Goes back one generation at a time, as long as the time precedes the one that was searched.
    async fn run(&mut self, mut generation: Generation) -> Result<Archived> {
        for _ in 0..MAX_GENERATIONS {
            let mut findings = Findings::default();
            for store in 0..self.stores.len() {
                if let Some(found) = self.in_store(store, &generation, &mut findings).await? {
                    return Ok(found);
                }
            }
            let source = match findings.read.is_empty() {
                true => self.source_of(&generation).await?,
                false => None,
            };
            match source.filter(|source| Some(self.at_ms) < source.restored_at_ms()) {
                Some(source) => generation = source,
                None => return Err(self.explain(&generation, findings)),
            }
        }
        bail!("the time lies more than {MAX_GENERATIONS} restores back; choose a later one")
    }

    /// The groups of a cluster in a store, with the store's root.
    async fn groups(
        &mut self,
        store: usize,
        cluster: &ClusterId,
    ) -> Result<(Folder, Vec<GroupId>)> {
        let root = self.stores[store].1.clone().map_err(Error::msg)?;
        let listed = catalog::groups(&root, cluster).await;
        if let Err(error) = &listed {
            self.stores[store].1 = Err(format!("{error:#}"));
        }
        Ok((root, listed?))
    }

    /// The cluster that a generation was restored from, as far as any store records it.
    async fn source_of(&mut self, generation: &Generation) -> Result<Option<Generation>> {
        let mut forks = BTreeMap::<GroupId, Source>::new();
        if generation.restored_at_ms().is_none() {
            let consensus = &self.archive.consensus;
            let own = restored_from(&*consensus.view());
            forks.extend(own.map(|source| (consensus.me().group, source)));
        }
        for store in 0..self.stores.len() {
            let Ok((root, groups)) = self.groups(store, &generation.cluster).await else {
                continue;
            };
            if self.is_foreign(store, &root, &generation.cluster).await? {
                continue;
            }
            for group in groups {
                let folder = catalog::group_folder(&root, &generation.cluster, group);
                let origin = Origin::read(&folder).await?;
                if let Some(source) = origin.and_then(|origin| origin.restored_from) {
                    forks.entry(group).or_insert(source);
                }
            }
        }
        Ok(Generation::source(forks))
    }

    /// Whether another store's archive has the id of one in the backup store, but another owner.
    async fn is_foreign(&self, store: usize, root: &Folder, cluster: &ClusterId) -> Result<bool> {
        let (1.., Ok(own)) = (store, &self.stores[0].1) else {
            return Ok(false);
        };
        let ours = Origin::read(&catalog::group_folder(own, cluster, GroupId(0))).await?;
        let theirs = Origin::read(&catalog::group_folder(root, cluster, GroupId(0))).await?;
        let both = ours.zip(theirs);
        Ok(both.is_some_and(|(ours, theirs)| ours.history != theirs.history))
    }

    async fn in_store(
        &mut self,
        store: usize,
        generation: &Generation,
        findings: &mut Findings,
    ) -> Result<Option<Archived>> {
        let (cluster, url) = (&generation.cluster, self.stores[store].0.map(str::to_owned));
        let (root, mut groups) = match self.groups(store, cluster).await {
            Ok(listed) => listed,
            Err(error) => {
                findings.unread.push((None, url, error));
                return Ok(None);
            }
        };
        if self.is_foreign(store, &root, cluster).await? {
            let error = anyhow!("the archive belongs to another cluster with the id {cluster}");
            findings.unread.push((None, url, error));
            return Ok(None);
        }
        let own = self.archive.consensus.me().group;
        groups.retain(|group| !findings.read.contains(group));
        groups.sort_by_key(|group| *group != own);
        let is_current = store == 0 && generation.restored_at_ms().is_none();
        for group in groups {
            let planned = generation.plan(&root, group, self.at_ms, &*self.archive.env.clock);
            let error = match planned.await {
                Ok(plan) => match self.in_group(plan, generation, group, is_current).await {
                    Ok(Some(found)) => return Ok(Some(found)),
                    Ok(None) => {
                        findings.read.insert(group);
                        continue;
                    }
                    // Another group may hold the partition, and another store may have the key.
                    Err(error) if is_decisive(&error) => error,
                    Err(error) => return Err(error),
                },
                Err(error) => error,
            };
            findings.unread.push((Some(group), url.clone(), error));
        }
        Ok(None)
    }

    /// `is_current` says whether the plan reads the archive that the cluster writes to.
    async fn in_group(
        &self,
        mut plan: Plan,
        generation: &Generation,
        group: GroupId,
        is_current: bool,
    ) -> Result<Option<Archived>> {
        let (env, partition) = (&self.archive.env, self.partition);
        plan.partition = Some(partition.clone());
        self.job.update(|job| job.done_bytes = 0);
        let consensus = &self.archive.consensus;
        let (downloaded, mut restored) = download(env, consensus, &mut plan, self.job).await?;
        let allowed = generation.check(group, self.at_ms, restored.revision);
        let wanted = partition.clone();
        let inspect = move || {
            // Taken as a whole, so that an early return also removes the file before the guard.
            let mut downloaded = downloaded;
            allowed?;
            check_feature_level(downloaded.0.meta(meta::FEATURE_LEVEL)?.as_deref())?;
            let sizes = COUNTED.map(|space| downloaded.0.bytes_in(space));
            let state = downloaded.0.open()?;
            if !is_current && files::stored_bytes(&wanted.within(state.view()))?.is_some() {
                restored.warnings.push(FILES_UNPROTECTED.to_owned());
            }
            let archived = Archived {
                bytes: sizes.iter().sum(),
                state,
                restored,
                _incoming: downloaded.1,
            };
            let state = wanted
                .tenancy(archived.state.view())?
                .map(|tenancy| tenancy.state);
            // At one time, at most one group has a copy that it may still write to.
            let holds = |state: &State| state.serves() || matches!(state, State::Frozen(_));
            anyhow::Ok((state.as_ref().is_some_and(holds).then_some(archived), state))
        };
        match env.run_on(ThreadId::Backup, inspect).await?? {
            (None, Some(State::Swapping)) => bail!(
                "partition '{partition}' was being restored at {}; choose another time",
                format_time(self.at_ms)
            ),
            (archived, _) => Ok(archived),
        }
    }

    /// Why the last generation that was searched has not yielded the partition.
    fn explain(&self, generation: &Generation, findings: Findings) -> Error {
        let Findings { read, mut unread } = findings;
        unread.retain(|(group, ..)| group.is_none_or(|group| !read.contains(&group)));
        if let Some(at) = unread.iter().rposition(|(.., error)| is_decisive(error)) {
            return unread.swap_remove(at).2;
        }
        // One reason for each store is enough.
        unread.dedup_by(|next, first| next.1 == first.1);
        let reasons = unread.iter().map(|(_, url, error)| match url {
            Some(url) => format!("in {url}: {error:#}"),
            None => format!("{error:#}"),
        });
        let mut why = Vec::from_iter(reasons).join("; ");
        let (cluster, time) = (&generation.cluster, format_time(self.at_ms));
        if !read.is_empty() {
            let partition = self.partition;
            let absent =
                format!("partition '{partition}' did not exist at {time}, or was between groups");
            return match unread.first() {
                None => anyhow!("{absent}; choose another time"),
                Some((Some(group), ..)) => anyhow!("{absent}, or was in group {group}: {why}"),
                Some((None, ..)) => anyhow!("{absent}, or is in a store that failed: {why}"),
            };
        }
        if unread.is_empty() {
            why = format!("no archive of cluster {cluster} was found; if it exists, {MORE_STORES}");
        }
        match generation.restored_at_ms().filter(|_| !generation.is_named) {
            Some(ms) => anyhow!(
                "{time} precedes the restore from cluster {cluster} at {}, and {why}",
                format_time(ms)
            ),
            None => anyhow!(why),
        }
    }
}

/// Whether the error concerns a group that has the time, so that it matters more than the others.
fn is_decisive(error: &Error) -> bool {
    error.is::<KeyError>() || error.is::<OtherHistory>()
}

/// A source may have been upgraded after this cluster was restored from it.
fn check_feature_level(stored: Option<&[u8]>) -> Result<()> {
    let level = u64::from_be_bytes(stored.unwrap_or(&[0; 8]).try_into()?);
    let level = FeatureLevel(level.try_into()?);
    ensure!(
        level <= FeatureLevel::SUPPORTED,
        "the backup uses {level}; upgrade this cluster first"
    );
    Ok(())
}

//! The requests about kept snapshots.

use std::sync::Arc;

use anyhow::{Context, Error, Result};
use flower_api::{
    GroupId,
    backup::{
        Job, MAX_NAME_BYTES,
        kept::{KeptSnapshot, MAX_PIN_MS, PinSnapshot, ReleaseSnapshot},
    },
    errors,
    wire::Problem,
};
use flower_store::sabotage::{Bug, has_bug};

use crate::{
    archive::kept_index::Entry,
    backups::Backups,
    kept::{files::KeptFiles, ledger::KeptLedger, lists},
    leader::Leader,
    objects::ErrorKind,
};

fn invalid(why: impl Into<String>) -> Problem {
    errors::INVALID_ARGS.problem(why.into())
}

fn unavailable(error: Error) -> Problem {
    errors::BACKUP_STORE_UNAVAILABLE
        .problem(format!("{error:#}"))
        .retryable()
}

impl Backups {
    fn keeping_leader(&self) -> Result<Arc<Leader>, Problem> {
        if self.archive()?.consensus.me().group != GroupId(0) {
            let why = "group 0 keeps the snapshots of all groups; send this to one of its nodes";
            return Err(invalid(why));
        }
        self.required_leader()
    }

    /// Starts or polls the pinning of a snapshot.
    pub fn pin(&self, call: PinSnapshot) -> Result<Job, Problem> {
        let leader = self.keeping_leader()?;
        if !(1..=MAX_NAME_BYTES).contains(&call.name.len()) || call.name.contains(char::is_control)
        {
            let why = format!("the name must be one line of 1 to {MAX_NAME_BYTES} bytes");
            return Err(invalid(why));
        }
        if !(1..=MAX_PIN_MS).contains(&call.keep_ms) {
            return Err(invalid("keepMs must be between 1 ms and 100 years"));
        }
        leader.keeper.request(call)
    }

    /// Returns the snapshot, which stays until the recovery window has passed the release.
    pub async fn release(&self, call: ReleaseSnapshot) -> Result<KeptSnapshot, Problem> {
        let leader = self.keeping_leader()?;
        let released = leader
            .keeper
            .release(&call.name)
            .await
            .map_err(unavailable)?;
        released.ok_or_else(|| {
            let name = &call.name;
            invalid(format!(
                "no kept snapshot is named '{name:.253}'; `flower backup kept` lists them"
            ))
        })
    }

    /// The kept snapshots of the archive.
    pub async fn kept(&self) -> Result<Vec<KeptSnapshot>, Problem> {
        let index = KeptLedger::new(self.archive()?)
            .index()
            .await
            .map_err(unavailable)?;
        Ok(index.entries.iter().map(Entry::summary).collect())
    }
}

impl Backups {
    /// Fails if a list is damaged. Call it after [`Backups::restorable`], since a time becomes a kept
    /// snapshot before it leaves the windows.
    pub async fn kept_files(&self, salt: u64) -> Result<KeptFiles> {
        let Some(archive) = &self.archive else {
            return Ok(KeptFiles::new(0, salt));
        };
        let leader = self.leader().context("this node no longer leads")?;
        let folder = archive.kept().await?;
        let mut entries = leader.keeper.ledger.index().await?.entries;
        entries.retain(|_| !has_bug(Bug::SweepIgnoresPins));
        let groups = entries.iter().flat_map(Entry::groups);
        let mut files = KeptFiles::new(groups.map(|group| group.files).sum(), salt);
        for entry in &entries {
            let time_ms = entry.time_ms();
            let read = lists::read_all(&folder, entry, |list| files.add(list, time_ms)).await;
            if read.is_ok() && !entry.is_missing {
                continue;
            }
            leader.keeper.suspect(entry.id);
            files.unlisted_ms = files.unlisted_ms.max(Some(time_ms));
            if let Err(error) = read
                && !ErrorKind::Cold.caused(&error)
            {
                return Err(error.context(format!(
                    "cannot read the files of the kept snapshot '{}' (repair it, or release it and \
                     wait for its deletion)",
                    entry.name()
                )));
            }
        }
        Ok(files)
    }
}

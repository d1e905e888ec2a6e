//! Detection and forking of copied data directories.
//!
//! A copy has its source's cluster id, member id and peer addresses, so the source's members
//! would accept it as one of their own. Only the address it runs at differs. A node on a copy
//! therefore starts no consensus until a fork gives it a new cluster id and membership.

use std::{error::Error, sync::Arc, time::Duration};

use flower_api::{
    ClusterId, MemberId, Revision,
    admin::Fork,
    backup::hold::JobHold,
    errors,
    limits::MIB,
    report::{CopiedData, LogEnd},
    wire::Problem,
};
use flower_engine::{
    Entry, EntryKind, PatchBuilder, Space, View, data::key::meta, partition::restored,
};
use flower_runtime::env::{Env, Fatal, ThreadId};
use flower_store::{Accepted, Identity, LogPosition, LogRecord, OpenDir, Payload};
use parking_lot::Mutex;
use rand::RngExt;

use crate::{
    members::plan::sole_member_entry,
    settings::ConsensusSettings,
    types::{WireMembership, decode, encode},
};

/// Time for the response to a fork to leave before the node exits.
const EXIT_DELAY: Duration = Duration::from_secs(1);

/// The address of a restored directory that belongs to whichever node first starts on it.
pub const UNKNOWN_ADDRESS: &str = "0.0.0.0:0";

type Failure = Box<dyn Error + Send + Sync>;

/// Whether a data directory runs at the address that it belongs to.
pub(crate) enum Placement {
    Original(Box<OpenDir>),
    Copied(Arc<Copied>),
}

/// A copied data directory that waits to be forked.
pub struct Copied {
    pub(crate) identity: Identity,
    pub(crate) data: CopiedData,
    /// The explanation shown to users.
    pub(crate) why: String,
    address: String,
    open: Mutex<OpenDir>,
}

/// The origin of a directory that was written at another address.
struct Source {
    data: CopiedData,
    /// Its group has no other member.
    alone: bool,
    /// A FlowerCluster owns it.
    managed: bool,
}

/// Compares the directory's stored address with the advertised one. An unmanaged single member
/// that has moved is forked at once, since there is no choice between copies to make.
///
/// # Errors
/// When the disk fails.
pub(crate) async fn locate(
    env: &Env,
    settings: &ConsensusSettings,
    open: OpenDir,
) -> Result<Placement, Fatal> {
    let Some(address) = settings.advertise.clone() else {
        return Ok(Placement::Original(Box::new(open)));
    };
    let here = address.clone();
    let (source, mut open) = on_disk(env, move || Ok((source(&open, &here)?, open))).await?;
    let mut new_cluster = None;
    if let Some(source) = source {
        let managed = source.managed && !settings.standalone;
        // A group formed by hand may know this node by another name; the operator never does.
        let stored = &source.data.source_address;
        if managed || !env.net.leads_to(stored, settings.listen).await {
            if managed || !source.alone {
                let copied = Copied::new(source.data, managed, address, open);
                return Ok(Placement::Copied(Arc::new(copied)));
            }
            let random = env.seeds.child("fork").rng().random();
            let id = uuid::Builder::from_random_bytes(random).into_uuid();
            // A development server may use another port each time.
            let is_own = stored == UNKNOWN_ADDRESS
                || settings.standalone && stored.parse().is_ok_and(is_loopback);
            new_cluster = Some((ClusterId(id.to_string()), !is_own));
        }
    }
    on_disk(env, move || {
        match new_cluster {
            Some((cluster, holds_jobs)) => rewrite(&mut open, &cluster, &address, holds_jobs)?,
            None => open.dir.set_advertised(&address)?,
        }
        Ok(Placement::Original(Box::new(open)))
    })
    .await
}

fn is_loopback(address: std::net::SocketAddr) -> bool {
    address.ip().is_loopback()
}

impl Copied {
    fn new(data: CopiedData, managed: bool, address: String, open: OpenDir) -> Self {
        let source = &data.source_address;
        let step = if managed {
            "annotate the FlowerCluster with flowerdb.dev/fork=NAMESPACE/NAME, or run `flower \
             fork` outside Kubernetes"
        } else {
            "run `flower fork` on the copy with the latest log"
        };
        let LogEnd { term, index, .. } = data.last_log;
        let why = format!(
            "the data belongs to the member at {source}, but this node is at {address}, so it is \
             treated as a copy and contacts no peer (its log ends at term {term}, entry {index}). \
             To make it an independent cluster, {step}. If this node is the original, start it \
             with FLOWER_ADVERTISE={source}"
        );
        Self {
            identity: open.dir.identity().clone(),
            data,
            why,
            address,
            open: Mutex::new(open),
        }
    }

    /// Makes the directory the only member of `call.cluster`, then stops the node.
    ///
    /// # Errors
    /// `wrong-member`, `unsafe` for the source's own cluster id, or a disk failure.
    pub async fn fork(self: Arc<Self>, env: &Env, call: Fork) -> Result<(), Problem> {
        let member = self.identity.member;
        if call.member != member {
            let why = format!(
                "the request is for member {}; this is {member}",
                call.member
            );
            return Err(errors::WRONG_MEMBER.problem(why));
        }
        // After an interrupted fork, the stored id is already the new one.
        let source = self
            .identity
            .forked_from
            .as_ref()
            .or(self.identity.cluster.as_ref());
        if source == Some(&call.cluster) {
            let why = "the cluster id is that of the source; choose a new id";
            return Err(errors::UNSAFE.titled("Fork refused").problem(why));
        }
        let (send, result) = tokio::sync::oneshot::channel();
        let task_env = env.clone();
        // Spawned, so that the node restarts even if the caller disconnects.
        env.tasks.spawn_brief("fork", async move {
            let work = move || rewrite(&mut self.open.lock(), &call.cluster, &self.address, true);
            let done = on_disk(&task_env, work).await;
            let _ = send.send(done.clone());
            task_env.sleep(EXIT_DELAY).await;
            let forked = || Fatal::new("the fork is complete; start the node again to serve it");
            task_env.tasks.fail(done.err().unwrap_or_else(forked));
        });
        let stopping = |_| Err(Fatal::new("the node is stopping; retry after its restart"));
        let done = result.await.unwrap_or_else(stopping);
        done.map_err(|why| {
            errors::INTERNAL
                .titled("Fork failed")
                .problem(why.to_string())
        })
    }
}

async fn on_disk<T: Send + 'static>(
    env: &Env,
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Fatal> {
    let done = env.run_on(ThreadId::State, work).await;
    done.unwrap_or_else(|gone| Err(gone.into()))
        .map_err(|error| Fatal::new(error.to_string()))
}

/// The directory's origin, if it holds data and was written at an address other than `here`.
fn source(open: &OpenDir, here: &str) -> Result<Option<Source>, Failure> {
    let identity = open.dir.identity();
    let last = open.log.reader().bounds().last;
    let Some(last) = last.filter(|_| identity.advertised.as_deref() != Some(here)) else {
        return Ok(None);
    };
    let members = membership(open)?.map(|all| all.members).unwrap_or_default();
    // A learner that is still catching up is not yet in the membership that it has.
    let stored = members.get(&identity.member.0).map(|me| me.address.clone());
    let stored = stored.or_else(|| identity.advertised.clone());
    let Some(source_address) = stored.filter(|stored| stored != here) else {
        return Ok(None);
    };
    let last_log = LogEnd {
        term: last.term,
        leader: MemberId(last.leader),
        index: last.index,
    };
    Ok(Some(Source {
        data: CopiedData {
            source_address,
            last_log,
        },
        alone: members.keys().eq([&identity.member.0]),
        managed: is_managed(open)?,
    }))
}

/// The latest membership, applied or not.
fn membership(open: &OpenDir) -> Result<Option<WireMembership>, Failure> {
    let mut latest = open.state.view().membership();
    for_each_unapplied(open, |payload| {
        if let Payload::Membership(bytes) = payload {
            latest = Some(bytes);
        }
    })?;
    Ok(latest.map(|bytes| decode(&bytes)).transpose()?)
}

/// Whether an owner is recorded, applied or not.
fn is_managed(open: &OpenDir) -> Result<bool, Failure> {
    let mut owned = open.state.view().get(Space::Meta, meta::OWNER)?.is_some();
    for_each_unapplied(open, |payload| {
        if let Payload::Entry(entry) = payload {
            owned |= entry
                .patches
                .iter()
                .any(|patch| patch.get(Space::Meta, meta::OWNER).is_some());
        }
    })?;
    Ok(owned)
}

pub(super) fn for_each_unapplied(
    open: &OpenDir,
    mut visit: impl FnMut(Payload),
) -> Result<(), Failure> {
    let log = open.log.reader();
    let end = log.bounds().last.map_or(0, |last| last.index + 1);
    let mut next = open.state.applied().map_or(0, |at| at.index + 1);
    while next < end {
        let records = log.get(next..end, MIB)?;
        next = records.last().map_or(end, |last| last.position.index + 1);
        records.into_iter().for_each(|record| visit(record.payload));
    }
    Ok(())
}

/// The entry after `last` that holds the jobs of a fork, which its source may be running too.
fn hold_record(open: &OpenDir, last: LogPosition) -> Result<LogRecord, Failure> {
    let view = open.state.view();
    let stamp = view.get(Space::Meta, meta::STAMP)?;
    let stamp = stamp.and_then(|bytes| bytes[..].try_into().ok());
    let mut newest = (view.revision(), stamp.map_or(0, u64::from_be_bytes));
    for_each_unapplied(open, |payload| {
        if let Payload::Entry(entry) = payload {
            newest = (entry.revision, entry.stamp_ms);
        }
    })?;
    let (revision, mut patch) = (Revision(newest.0.0 + 1), PatchBuilder::new());
    let number = revision.0.to_be_bytes().to_vec();
    patch.put(Space::Meta, meta::REVISION, number);
    restored::hold_jobs(&mut patch, JobHold::Fork);
    Ok(LogRecord {
        position: LogPosition {
            index: last.index + 1,
            ..last
        },
        payload: Payload::Entry(Arc::new(Entry {
            kind: EntryKind::Mark,
            revision,
            stamp_ms: newest.1,
            patches: vec![Arc::new(patch.seal())],
        })),
    })
}

/// Performs the fork. The cluster id changes before the address does, so after a crash the
/// directory is either still a copy or fully independent.
fn rewrite(
    open: &mut OpenDir,
    cluster: &ClusterId,
    address: &str,
    holds_jobs: bool,
) -> Result<(), Failure> {
    Accepted::forget(&**open.dir.disk())?;
    open.dir.fork(cluster)?;
    let log = open.log.reader();
    let last = log.bounds().last.ok_or("cannot fork an empty log")?;
    let vote = log.vote().map(|bytes| decode(&bytes)).transpose()?;
    let (record, vote) = sole_member_entry(open.dir.identity().member, address, last, vote)?;
    let hold = holds_jobs.then(|| hold_record(open, record.position));
    let records = Vec::from_iter([record].into_iter().chain(hold.transpose()?));
    open.log.append(records);
    open.log.save_vote(encode(&vote));
    open.log.flush()?;
    open.dir.set_advertised(address)?;
    info!(%cluster, address, "forked data from another address into a new cluster");
    Ok(())
}

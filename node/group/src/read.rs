//! The read path. Waits for a view that satisfies the requested read class, then serves the query
//! from the cache or by evaluating it. Never waits for more freshness than the class requires.

pub mod cache;
pub mod query;
mod successor;
pub mod watch;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use flower_api::{
    Revision, errors,
    wire::{Problem, ReadClass},
};
use flower_engine::partition::Partition;
use flower_raft::{Consensus, Contact};
use flower_runtime::{
    env::{Env, Mono},
    net::permit::MemoryPermit,
};
use flower_store::StateView;

use cache::key::{Etag, Key};

use query::Queries;
pub use successor::KnownSuccessor;

/// How long after startup a node waits for a leader to confirm its log before it serves `local`
/// reads anyway. Elections finish within two seconds.
const LEADER_WAIT: Duration = Duration::from_secs(3);

/// Serves queries. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    env: Env,
    consensus: Consensus,
    queries: Queries,
    recovered: tokio::sync::watch::Receiver<bool>,
    /// Whether a standby has taken this cluster's place.
    pub successor: KnownSuccessor,
}

/// The result of a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryResult {
    /// The result as JSON.
    pub result: Bytes,
    /// The result's ETag.
    pub etag: Etag,
    /// The revision that it reflects.
    pub revision: Revision,
    /// Hash of the deployment that ran.
    pub deployment: Arc<str>,
}

impl Reader {
    /// Creates a reader.
    pub fn new(env: &Env, consensus: &Consensus, queries: &Queries) -> Self {
        Self {
            env: env.clone(),
            consensus: consensus.clone(),
            queries: queries.clone(),
            recovered: consensus.recovered(),
            successor: KnownSuccessor::start(env, consensus),
        }
    }

    /// Returns a view that satisfies `class`.
    ///
    /// # Errors
    /// `not-ready` until the log is replayed after startup (`local` reads wait only briefly for
    /// that); `timeout` or `no-quorum` if the class cannot be satisfied before the deadline.
    pub async fn view(
        &self,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<Arc<StateView>, Box<Problem>> {
        if !self.is_ready(class, deadline).await {
            return Err(Box::new(not_recovered()));
        }
        let deadline = self.consensus.health().limit_wait(deadline);
        match class {
            ReadClass::Local => {}
            ReadClass::Session { min } => {
                if !self.consensus.wait_revision(min, deadline).await {
                    return Err(Box::new(behind(min)));
                }
            }
            ReadClass::Bounded { ms } => self.bounded(ms, deadline).await?,
            ReadClass::Fresh => {
                let read_index = self.consensus.read_index(deadline).await;
                let index = read_index.map_err(|why| Box::new(no_read_index(&why.to_string())))?;
                if !self.consensus.wait_applied(index, deadline).await {
                    return Err(Box::new(no_read_index(
                        "this node is too far behind the leader",
                    )));
                }
            }
        }
        Ok(self.consensus.view())
    }

    /// Like [`Self::view`], but fails unless the group serves `partition` in that view.
    pub async fn view_of(
        &self,
        partition: &Partition,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<Arc<StateView>, Box<Problem>> {
        if partition.is_root() {
            return self.view(class, deadline).await;
        }
        let view = tokio::select! {
            biased;
            view = self.view(class, deadline) => view?,
            // A session revision from the partition's next group may never be reached here.
            Err(problem) = self.until_gone(partition), if matches!(class, ReadClass::Session { .. }) => return Err(problem),
        };
        self.queries.check_owner(partition, &view)?;
        Ok(view)
    }

    async fn until_gone(&self, partition: &Partition) -> Result<(), Box<Problem>> {
        let mut applied = self.consensus.applied();
        applied.mark_changed();
        while applied.changed().await.is_ok() {
            self.queries
                .check_owner(partition, &self.consensus.view())?;
        }
        Ok(())
    }

    /// Waits until the committed log is replayed after startup. Only a leader with a quorum knows
    /// the commit index, and there may be none for a long time. The applied prefix is already a
    /// consistent past state of the group, which is all that `local` requires.
    async fn is_ready(&self, class: ReadClass, deadline: Mono) -> bool {
        if *self.recovered.borrow() {
            return true;
        }
        let suffices = class == ReadClass::Local && self.consensus.view().applied().is_some();
        let recovery_deadline = match suffices {
            true => deadline.min(self.consensus.opened() + LEADER_WAIT),
            false => deadline,
        };
        let mut recovered = self.recovered.clone();
        let recovery = recovered.wait_for(|recovered| *recovered);
        let recovered = matches!(
            self.env.until(recovery_deadline, recovery).await,
            Some(Ok(_))
        );
        recovered || recovery_deadline < deadline
    }

    /// Runs a query with the freshness of `class`. `permit` is the memory permit of its arguments.
    ///
    /// # Errors
    /// Those of [`Reader::view`], `no-application`, and application errors.
    pub async fn query(
        &self,
        name: &str,
        args: &str,
        permit: &MemoryPermit,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<QueryResult, Box<Problem>> {
        let key = Key::new(&Partition::ROOT, name, args);
        self.query_key(&key, permit, class, deadline).await
    }

    /// The cached result of a query, if `class` can be served without waiting.
    pub fn cached(
        &self,
        partition: &Partition,
        key: &Key,
        class: ReadClass,
    ) -> Option<QueryResult> {
        let min = match class {
            ReadClass::Local => Revision(0),
            ReadClass::Session { min } => min,
            ReadClass::Bounded { .. } | ReadClass::Fresh => return None,
        };
        let view = self.recovered.borrow().then(|| self.consensus.view());
        let view = view.filter(|view| view.revision() >= min)?;
        Self::query_result(self.queries.cached(partition, key, &view)?).ok()
    }

    /// The result of a query in a view that satisfies `class`.
    pub async fn query_key(
        &self,
        key: &Key,
        permit: &MemoryPermit,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<QueryResult, Box<Problem>> {
        let view = self.view_of(&key.split().0, class, deadline).await?;
        if matches!(class, ReadClass::Bounded { .. } | ReadClass::Fresh) {
            self.queries.check_successor(&view)?;
        }
        Self::query_result(self.queries.outcome(key, permit, view, deadline).await?)
    }

    fn query_result(versioned: query::VersionedOutcome) -> Result<QueryResult, Box<Problem>> {
        let revision = versioned.revision;
        match &versioned.outcome.result {
            Ok(result) => Ok(QueryResult {
                result: result.clone(),
                etag: versioned.outcome.etag,
                revision,
                deployment: versioned.deployment,
            }),
            Err(problem) => {
                let mut problem = problem.clone();
                problem.revision = Some(revision);
                Err(Box::new(problem))
            }
        }
    }

    /// Waits until the last contact with the leader is recent enough and its commit index is
    /// applied.
    async fn bounded(&self, ms: u64, deadline: Mono) -> Result<(), Box<Problem>> {
        let within = Duration::from_millis(ms);
        let mut contacts = self.consensus.contacts();
        loop {
            let now = self.env.clock.mono();
            let contact = self.consensus.contact();
            if let Some(contact) = contact.filter(|contact| now - contact.at <= within) {
                let limit = deadline.min(contact.at + within);
                if self.consensus.wait_applied(contact.committed, limit).await {
                    return Ok(());
                }
            }
            if self.env.clock.mono() >= deadline {
                return Err(Box::new(too_stale(ms, contact, now)));
            }
            let next = self.env.clock.mono() + CONTACT_POLL_INTERVAL;
            let _ = self.env.until(next.min(deadline), contacts.changed()).await;
        }
    }
}

/// Polling interval while no contact is recent enough. A leader's own contact sends no
/// notification.
const CONTACT_POLL_INTERVAL: Duration = Duration::from_millis(50);

fn too_stale(ms: u64, contact: Option<Contact>, now: Mono) -> Problem {
    let why = match contact {
        None => "it has had no contact with a leader that has a quorum".to_owned(),
        Some(contact) if (now - contact.at).as_millis() > u128::from(ms) => format!(
            "its last contact with a leader that had a quorum was {} ms ago",
            (now - contact.at).as_millis()
        ),
        Some(_) => {
            "it has not yet applied the entries committed at its last contact with the leader"
                .to_owned()
        }
    };
    errors::TOO_STALE
        .problem(format!(
            "this node cannot guarantee data at most {ms} ms old: {why}; use another node or a \
             larger bound"
        ))
        .retryable()
}

fn not_recovered() -> Problem {
    errors::NOT_READY
        .problem(
            "this node is replaying its log after a restart; retry shortly or use another node",
        )
        .retryable()
}

fn behind(min: Revision) -> Problem {
    errors::TIMEOUT
        .problem(format!(
            "timed out waiting for this node to apply revision {min}; use another node, or check \
             that the revision came from this cluster"
        ))
        .retryable()
}

fn no_read_index(why: &str) -> Problem {
    errors::NO_QUORUM
        .problem(format!(
            "a fresh read requires a leader with a quorum: {why}"
        ))
        .retryable()
}

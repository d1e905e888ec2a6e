//! Queries: brings the view up to the class that was asked for, then has it answered, from the
//! cache when the result holds there. Never asks for more freshness than the class says.

pub mod query;
pub(crate) mod shared;
pub mod watch;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use flower_api::{
    Revision,
    wire::{Problem, ReadClass, code},
};
use flower_engine::partition::Partition;
use flower_store::StateView;

use crate::{
    consensus::{Consensus, Contact},
    env::{Env, Mono},
    net::share::Share,
};

use shared::key::{Etag, Key};

use query::Queries;

/// How long after its start a node waits for a leader to say how much of its log counts, before it
/// answers `local` reads without that: elections end within two seconds.
const LEADERLESS: Duration = Duration::from_secs(3);

/// Answers queries. Cheap to clone.
#[derive(Clone)]
pub struct Reader {
    env: Env,
    consensus: Consensus,
    queries: Queries,
    recovered: tokio::sync::watch::Receiver<bool>,
}

/// An answered query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The result, JSON.
    pub result: Bytes,
    /// Its tag.
    pub etag: Etag,
    /// The revision that it reflects.
    pub revision: Revision,
    /// Hash of the deployment that ran.
    pub deployment: Arc<str>,
}

impl Reader {
    /// A reader.
    pub fn new(env: &Env, consensus: &Consensus, queries: &Queries) -> Self {
        Self {
            env: env.clone(),
            consensus: consensus.clone(),
            queries: queries.clone(),
            recovered: consensus.recovered(),
        }
    }

    /// A view as fresh as `class` asks.
    ///
    /// # Errors
    /// `not-ready` before the log is applied again after a start (`local` reads do not wait for
    /// that for long), `timeout` or `no-quorum` when the class cannot be served before the deadline.
    pub async fn view(
        &self,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<Arc<StateView>, Box<Problem>> {
        if !self.is_ready(class, deadline).await {
            return Err(Box::new(not_recovered()));
        }
        match class {
            ReadClass::Local => {}
            ReadClass::Session { min } => {
                if !self.consensus.wait_revision(min, deadline).await {
                    return Err(Box::new(behind(min)));
                }
            }
            ReadClass::Bounded { ms } => self.bounded(ms, deadline).await?,
            ReadClass::Fresh => {
                let fence = self.consensus.fence(deadline).await;
                let index = fence.map_err(|why| Box::new(no_fence(&why.to_string())))?;
                if !self.consensus.wait_applied(index, deadline).await {
                    return Err(Box::new(no_fence("this node is too far behind the leader")));
                }
            }
        }
        Ok(self.consensus.view())
    }

    /// Like [`Self::view`], but fails unless the group serves `partition` in that view.
    pub(crate) async fn view_of(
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

    /// Waits until all that counts of the log is applied again after a start. Only a leader with a
    /// quorum can tell, and there may be none for long. What is applied already is a whole state
    /// that the group had, and `local` asks for no more.
    async fn is_ready(&self, class: ReadClass, deadline: Mono) -> bool {
        if *self.recovered.borrow() {
            return true;
        }
        let suffices = class == ReadClass::Local && self.consensus.view().applied().is_some();
        let patience = match suffices {
            true => deadline.min(self.consensus.opened() + LEADERLESS),
            false => deadline,
        };
        let mut recovered = self.recovered.clone();
        let recovery = recovered.wait_for(|recovered| *recovered);
        let recovered = matches!(self.env.until(patience, recovery).await, Some(Ok(_)));
        recovered || patience < deadline
    }

    /// The outcome of a query, fresh as `class` asks. `share` is what its arguments take up.
    ///
    /// # Errors
    /// As [`Reader::view`]; `no-application`; as the application refuses.
    pub async fn query(
        &self,
        name: &str,
        args: &str,
        share: &Share,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<Answer, Box<Problem>> {
        let key = Key::new(&Partition::ROOT, name, args);
        self.query_key(&key, share, class, deadline).await
    }

    /// The cached result of a query, if `class` can be served without waiting.
    pub(crate) fn cached(
        &self,
        partition: &Partition,
        key: &Key,
        class: ReadClass,
    ) -> Option<Answer> {
        let min = match class {
            ReadClass::Local => Revision(0),
            ReadClass::Session { min } => min,
            ReadClass::Bounded { .. } | ReadClass::Fresh => return None,
        };
        let view = self.recovered.borrow().then(|| self.consensus.view());
        let view = view.filter(|view| view.revision() >= min)?;
        Self::answer(self.queries.cached(partition, key, &view)?).ok()
    }

    pub(crate) async fn query_key(
        &self,
        key: &Key,
        share: &Share,
        class: ReadClass,
        deadline: Mono,
    ) -> Result<Answer, Box<Problem>> {
        let view = self.view_of(&key.split().0, class, deadline).await?;
        Self::answer(self.queries.answer(key, share, view, deadline).await?)
    }

    fn answer(answered: query::Answered) -> Result<Answer, Box<Problem>> {
        let revision = answered.revision;
        match &answered.outcome.result {
            Ok(result) => Ok(Answer {
                result: result.clone(),
                etag: answered.outcome.etag,
                revision,
                deployment: answered.deployment,
            }),
            Err(problem) => {
                let mut problem = problem.clone();
                problem.revision = Some(revision);
                Err(Box::new(problem))
            }
        }
    }

    /// Waits until the last contact with the leader is recent enough and everything that was
    /// known to be committed then is applied.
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
            let next = self.env.clock.mono() + CONTACT_LOOK;
            let _ = self.env.until(next.min(deadline), contacts.changed()).await;
        }
    }
}

/// While there is no contact that is recent enough, the leader's own is looked at this often.
const CONTACT_LOOK: Duration = Duration::from_millis(50);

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
    Problem::new(
        503,
        code::TOO_STALE,
        "Too stale",
        format!(
            "this node cannot guarantee data at most {ms} ms old: {why}; use another node or a \
             larger bound"
        ),
    )
    .retryable()
}

fn not_recovered() -> Problem {
    Problem::new(
        503,
        code::NOT_READY,
        "Not ready",
        "this node is replaying its log after a restart; retry shortly or use another node",
    )
    .retryable()
}

fn behind(min: Revision) -> Problem {
    Problem::new(
        504,
        code::TIMEOUT,
        "Timeout",
        format!(
            "timed out waiting for this node to apply revision {min}; use another node, or check \
             that the revision came from this cluster"
        ),
    )
    .retryable()
}

fn no_fence(why: &str) -> Problem {
    Problem::new(
        503,
        code::NO_QUORUM,
        "No quorum",
        format!("a fresh read requires a leader with a quorum: {why}"),
    )
    .retryable()
}

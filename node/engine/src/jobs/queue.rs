//! Leases on queue messages. A claim moves the due time to the end of the lease, so an abandoned
//! message becomes available again without any background work.

use flower_api::{
    errors,
    jobs::{Job, MAX_CLAIM},
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Store, schema::BY_DUE};
use crate::{CallError, Space, ViewError, data::key::meta, txn::transaction::Result};

/// The `error` of a replacement that is due but was put off until the end of its predecessor's lease.
const WAITING: &str = "waiting for the message that it replaces";

/// The part of a partition's restore record that ends leases.
#[derive(Deserialize)]
struct Restores {
    #[serde(default)]
    rollbacks: Vec<Rollback>,
}

#[derive(Deserialize)]
struct Rollback {
    /// The revision of the restore or undo.
    at: u64,
}

impl Store<'_> {
    /// Leases up to `max` messages. Those whose last lease has expired become dead letters.
    pub(super) fn claim(&mut self, max: u64, lease_ms: u64) -> Result<Vec<Value>> {
        super::check_may_run(&*self.tx.view)?;
        let available = json!({ "dueAt": { "gte": 0, "lte": self.now } });
        let (mut messages, mut seen) = (Vec::new(), 0);
        let read_limit = self.tx.cost.bytes_read + flower_api::limits::MIB;
        while messages.is_empty() && seen < MAX_CLAIM && self.tx.cost.bytes_read < read_limit {
            let jobs = self.range(BY_DUE, &available, max)?;
            if jobs.is_empty() {
                break;
            }
            for job in jobs {
                seen += 1;
                messages.extend(self.lease(&job, lease_ms)?);
            }
        }
        Ok(messages)
    }

    fn lease(&mut self, job: &Job, lease_ms: u64) -> Result<Option<Value>> {
        if !self.takes_turn(job)? {
            return Ok(None);
        }
        let mut new = job.clone();
        new.error.take_if(|error| error == WAITING);
        if new.token.take().is_some() {
            new.error = Some("the lease expired".into());
        }
        if job.attempts >= self.declaration.attempts {
            new.due_at = None;
            return self.update(job, new).map(|()| None);
        }
        new.attempts += 1;
        new.due_at = Some(self.now + lease_ms);
        // Unlike the attempt count, the revision keeps increasing after a retry or an import.
        new.token = Some(self.tx.stamp.revision.0);
        let mut message = json!({
            "id": new.id,
            "key": new.key,
            "body": new.payload,
            "attempt": new.attempts,
            "lease": { "id": new.id, "token": new.token },
            "expiresAt": new.due_at,
        });
        if self.is_action() {
            message["createdAt"] = job.created_at.into();
            message["steps"] = json!(self.steps(job)?);
        }
        self.update(job, new).map(|()| Some(message))
    }

    pub(super) fn is_leased(&self, job: &Job) -> bool {
        job.token.is_some() && job.due_at > Some(self.now)
    }

    /// Whether a due message may be leased. A replaced message is deleted once its lease has
    /// expired, and its replacement waits until then, so that the two never run together.
    fn takes_turn(&mut self, job: &Job) -> Result<bool> {
        let Some(key) = &job.key else {
            return Ok(true);
        };
        match &self.find(key)?[..] {
            [old, new] if self.is_leased(old) => {
                let waiting = Job {
                    due_at: old.due_at,
                    error: Some(WAITING.into()),
                    ..new.clone()
                };
                self.update(new, waiting).map(|()| false)
            }
            [old, new] => self.delete(old).map(|()| new.id == job.id),
            // The same claim may have deleted it for its replacement.
            rest => Ok(rest.iter().any(|one| one.id == job.id)),
        }
    }

    fn replacement(&mut self, job: &Job) -> Result<Option<Job>> {
        let Some(key) = &job.key else {
            return Ok(None);
        };
        Ok(self.find(key)?.pop().filter(|newest| newest.id != job.id))
    }

    /// Deletes a leased message, and makes a replacement that was waiting for it due.
    pub(super) fn finish(&mut self, job: &Job) -> Result<()> {
        if let Some(next) = self.replacement(job)?
            && next.error.as_deref() == Some(WAITING)
        {
            let due = Job {
                due_at: Some(self.now),
                error: None,
                ..next.clone()
            };
            self.update(&next, due)?;
        }
        self.delete(job)
    }

    /// The message that a lease is for. A stale lease ends the call, even if the handler catches
    /// the exception, so that none of its writes commit.
    pub(super) fn leased(&mut self, lease: &Value) -> Result<Job> {
        let (Some(id), Some(token)) = (lease["id"].as_str(), lease["token"].as_u64()) else {
            return Err("expected the lease of a claimed message: { id, token }"
                .to_owned()
                .into());
        };
        let why = match self.get(id)? {
            None => "the message was acknowledged or cancelled",
            Some(job) if job.token != Some(token) => "the message was released or claimed again",
            Some(job) if job.due_at <= Some(self.now) => "it has expired",
            Some(_) if self.is_action() && self.was_restored_since(token)? => {
                "the partition was restored"
            }
            Some(job) => return Ok(job),
        };
        let detail = format!(
            "the lease on message {id:.64} of queue {} is no longer valid: {why}; stop working on it",
            self.name
        );
        Err(CallError::Refused(errors::STALE_LEASE.problem(detail)).into())
    }

    /// A restore can bring back the lease of an attempt that still runs in the partition's previous
    /// group. That attempt must not finish the job, because some of its writes were rolled back.
    fn was_restored_since(&mut self, token: u64) -> Result<bool> {
        let Some(json) = self.tx.read(Space::Meta, meta::RESTORE)? else {
            return Ok(false);
        };
        let restores: Restores = serde_json::from_slice(&json)
            .map_err(|why| ViewError(format!("the restore record is corrupt: {why}")))?;
        Ok(restores
            .rollbacks
            .last()
            .is_some_and(|last| last.at > token))
    }

    /// Returns the new expiry.
    pub(super) fn extend(&mut self, job: &Job, lease_ms: u64) -> Result<Option<u64>> {
        let due_at = job.due_at.max(Some(self.now + lease_ms));
        self.update(
            job,
            Job {
                due_at,
                ..job.clone()
            },
        )?;
        Ok(due_at)
    }

    pub(super) fn release(
        &mut self,
        job: &Job,
        at: Option<u64>,
        error: Option<String>,
    ) -> Result<()> {
        let backoff = self.declaration.retry_at(job.attempts, self.now);
        self.end_lease(job, backoff.map(|backoff| at.unwrap_or(backoff)), error)
    }

    /// Without a due time, the message becomes a dead letter.
    pub(super) fn end_lease(
        &mut self,
        job: &Job,
        due_at: Option<u64>,
        error: Option<String>,
    ) -> Result<()> {
        if self.replacement(job)?.is_some() {
            return self.finish(job);
        }
        self.update(
            job,
            Job {
                due_at,
                token: None,
                error,
                ..job.clone()
            },
        )
    }

    /// The message that is due first. Does not read the clock, so it can be watched.
    pub(super) fn head(&mut self) -> Result<Value> {
        let first = self
            .range(BY_DUE, &json!({ "dueAt": { "gte": 0 } }), 1)?
            .pop();
        let head =
            |job: Job| json!({ "id": job.id, "dueAt": job.due_at, "attempts": job.attempts });
        Ok(first.map(head).into())
    }
}

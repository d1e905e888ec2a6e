//! Lists, cancels and retries jobs for administrators, one bounded page at a time.

use std::sync::Arc;

use flower_api::{
    Revision,
    jobs::{Changed, Filter, Job, Kind, MAX_PAGE, Page, Selection, Summary},
};
use serde_json::json;

use super::{Store, counts, cron, expiry, rejected, schema::BY_DUE, transaction, upcoming};
use crate::{
    CallError, Deployment, Space, Stamp, View, ViewError,
    data::{
        codec,
        jobs::{cron_key, table_name},
    },
    txn::transaction::{DbError, Transaction},
};

/// The state of every declaration. The cost does not depend on the number of jobs.
///
/// # Errors
/// If the state cannot be read.
pub fn summaries(
    view: &dyn View,
    deployment: &Deployment,
    now_ms: u64,
) -> Result<Vec<Summary>, ViewError> {
    let all = deployment.manifest.jobs.iter().map(|(name, declaration)| {
        let mut next_due_at = None;
        upcoming(view, deployment, name, |due| {
            next_due_at = Some(due.at).filter(|at| *at > 0);
            false
        })?;
        let (pending, failed) = if declaration.kind == Kind::Cron {
            let run = cron::decode(view.get(Space::Meta, &cron_key(name))?)?;
            (1, run.as_ref().is_some_and(cron::has_failed).into())
        } else {
            let counts = counts::total(view, &table_name(declaration.kind, name))?;
            (counts.pending as u64, counts.failed as u64)
        };
        Ok(Summary {
            name: name.clone(),
            declaration: declaration.clone(),
            pending,
            failed,
            next_due_at,
            overdue_ms: next_due_at.map_or(0, |at| now_ms.saturating_sub(at)),
        })
    });
    let tables = expiry::tables(&deployment.manifest);
    all.chain(tables.map(|table| expiry::summary(view, deployment, table, now_ms)))
        .collect()
}

/// A page of the selected jobs.
///
/// # Errors
/// If the selection is invalid or the state cannot be read.
pub fn list(
    view: Arc<dyn View>,
    deployment: Arc<Deployment>,
    selection: &Selection,
) -> Result<Page, CallError> {
    let stamp = Stamp {
        now_ms: 0,
        revision: Revision(0),
        seed: 0,
    };
    let mut tx = transaction(view, deployment, stamp);
    let page = match expiry::table_of(&selection.name) {
        Some(table) => expiry::list(&mut tx, table, selection),
        None => Store::open(&mut tx, &selection.name).and_then(|mut store| store.select(selection)),
    };
    page.map_err(rejected)
}

pub(super) fn cancel(tx: &mut Transaction, selection: &Selection) -> Result<Changed, DbError> {
    if expiry::table_of(&selection.name).is_some() {
        let why = "the expiry of rows cannot be cancelled; change their time, or the application";
        return Err(DbError::Wrong(why.into()));
    }
    let mut store = Store::open(tx, &selection.name)?;
    if store.is_cron() {
        let why = "a cron schedule cannot be cancelled; remove it from the application";
        return Err(DbError::Wrong(why.into()));
    }
    let Page { jobs, next } = store.select(selection)?;
    jobs.iter().try_for_each(|job| store.delete(job))?;
    Ok(Changed {
        count: jobs.len() as u64,
        next,
    })
}

pub(super) fn retry(tx: &mut Transaction, selection: &Selection) -> Result<Changed, DbError> {
    if let Some(table) = expiry::table_of(&selection.name) {
        return expiry::retry(tx, table, selection);
    }
    let mut store = Store::open(tx, &selection.name)?;
    let Page { jobs, next } = store.select(selection)?;
    let due_at = Some(store.now);
    for job in &jobs {
        let new = match store.is_cron() {
            true => cron::run_at(due_at, store.now),
            false => Job {
                due_at,
                attempts: 0,
                token: None,
                ..job.clone()
            },
        };
        store.update(job, new)?;
    }
    Ok(Changed {
        count: jobs.len() as u64,
        next,
    })
}

impl Store<'_> {
    fn select(&mut self, selection: &Selection) -> Result<Page, DbError> {
        let limit = selection.limit.unwrap_or(MAX_PAGE);
        if !(1..=MAX_PAGE).contains(&limit) {
            return Err(format!("limit must be from 1 to {MAX_PAGE}").into());
        }
        let after = selection.after.as_deref();
        if !after.is_none_or(codec::is_id) {
            return Err(DbError::Wrong("after must be the id of a job".into()));
        }
        let job = match (&selection.filter, self.is_cron()) {
            (Filter::All, true) => self.get("")?,
            (Filter::Failed, true) => self.get("")?.filter(cron::has_failed),
            (_, true) => None,
            (Filter::Id(id), _) => self.get(id)?,
            (Filter::Key(key), _) => {
                let jobs = self.find(key)?;
                return Ok(Page { jobs, next: None });
            }
            (filter, _) => {
                let jobs = self.scan(filter, after, limit)?;
                let last = jobs.last().map(|job| job.id.clone());
                let more = last.is_some() && !self.scan(filter, last.as_deref(), 1)?.is_empty();
                return Ok(Page {
                    jobs,
                    next: last.filter(|_| more),
                });
            }
        };
        Ok(Page {
            jobs: Vec::from_iter(job),
            next: None,
        })
    }

    fn scan(
        &mut self,
        filter: &Filter,
        after: Option<&str>,
        limit: u64,
    ) -> Result<Vec<Job>, DbError> {
        let (index, mut range) = match filter {
            Filter::Failed => (BY_DUE, json!({ "dueAt": null })),
            _ => ("", json!({})),
        };
        if let Some(after) = after {
            range["id"] = json!({ "gt": after });
        }
        self.range(index, &range, limit)
    }
}

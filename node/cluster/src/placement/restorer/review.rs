//! Finds what would happen to an archived partition as soon as it serves again. Pure.

use std::collections::BTreeMap;

use anyhow::{Error, Result, ensure};
use flower_api::{expiry::ExpiredRows, migrations::Gaps};
use flower_engine::{
    View,
    admin::expired::{ExpiryRules, expired_after_restore},
    jobs::expiry,
    partition::{
        catch_up,
        restore::{Batch, overdue_jobs, swap::expiry_holds},
    },
};

pub(super) struct Review {
    pub warnings: Vec<String>,
    /// The records that hold the expiry of tables, to be staged after the copy.
    pub holds: Batch,
}

impl Review {
    /// `live` is the group that receives the data. Fails unless the `omitted` jobs exist.
    pub fn of(
        live: &dyn View,
        archived: &dyn View,
        omitted: &[String],
        now_ms: u64,
    ) -> Result<Self> {
        let mut jobs = omitted.to_vec();
        jobs.retain(|name| expiry::table_of(name).is_none());
        let mut warnings = Vec::new();
        for job in overdue_jobs(archived, &jobs, now_ms)?.map_err(Error::msg)? {
            warnings.push(format!(
                "{} '{}' was overdue ({} pending) and runs again; to prevent that, restore without it",
                job.kind, job.name, job.pending
            ));
        }
        let rules = ExpiryRules::after_restore(live, archived)?;
        let mut expired = expired_after_restore(archived, &rules, now_ms)?;
        let mut held = BTreeMap::new();
        for table in omitted.iter().filter_map(|name| expiry::table_of(name)) {
            ensure!(
                rules.0.contains_key(table),
                "the cluster's application has no table '{table:.64}' whose rows expire"
            );
            let rows = expired.tables.remove(table).unwrap_or(0);
            held.entry(table.to_owned()).or_insert(rows);
        }
        for (table, rows) in &held {
            warnings.push(format!(
                "the expiry of {table} is held, with {rows} of its rows past their time; to resume it, \
                 run `flower timers retry expiry.{table} --failed --partition {}`",
                archived.partition()
            ));
        }
        warnings.extend(expiry_warning(&expired));
        let unordered = catch_up::unordered_migrations(live, archived)?;
        warnings.extend(Gaps::explain_unordered(&unordered));
        Ok(Self {
            warnings,
            holds: expiry_holds(&held),
        })
    }
}

fn expiry_warning(expired: &ExpiredRows) -> Option<String> {
    let warning = expired.warning("the partition is restored")?;
    let timers = expired.tables.keys().map(|table| format!("expiry.{table}"));
    Some(format!(
        "{warning}; to keep them, undo this restore first, because another would discard the data \
         that it replaced. Then restore under a new id, without the timer {}",
        Vec::from_iter(timers).join(" and ")
    ))
}

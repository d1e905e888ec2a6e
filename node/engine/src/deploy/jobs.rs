//! The effect of a deployment on timers, cron schedules and queues.

use flower_api::{
    Revision,
    jobs::{Declaration, Kind},
    manifest::Manifest,
};

use crate::{
    PatchBuilder, Space, View, ViewError,
    data::jobs::{COUNT_SHARDS, count_key, cron_key, expiry_key, is_expiry_hold, table_name},
};

/// Describes the changes that a comparison of tables does not show.
pub(super) fn changes(old: &Manifest, new: &Manifest) -> Vec<String> {
    let mut out = Vec::new();
    for (name, after) in &new.jobs {
        match old
            .jobs
            .get(name)
            .filter(|before| before.kind == after.kind)
        {
            None if after.kind == Kind::Cron => out.push(format!("adds cron {name}")),
            Some(before) if before != after => {
                out.push(format!("changes the options of {} {name}", after.kind));
            }
            _ => {}
        }
    }
    for (name, before) in &old.jobs {
        if before.kind == Kind::Cron && new.jobs.get(name).is_none_or(|d| d.kind != Kind::Cron) {
            out.push(format!("removes cron {name}"));
        }
    }
    out
}

/// Deletes the counters of removed declarations, the next run of changed schedules, and the
/// failures of an expiry that has changed. A hold stays for as long as the rows could expire.
pub(super) fn retire(
    view: &dyn View,
    patch: &mut PatchBuilder,
    old: &Manifest,
    new: &Manifest,
) -> Result<(), ViewError> {
    for (name, before) in &old.tables {
        let after = new
            .tables
            .get(name)
            .and_then(|table| table.expires.as_ref());
        if before.expires.is_some() && before.expires.as_ref() != after {
            let record = view.get(Space::Meta, &expiry_key(name))?;
            let stays = record.is_some_and(|record| is_expiry_hold(&record))
                && (after.is_some() || super::is_catching_up(view)?);
            if !stays {
                patch.delete(Space::Meta, expiry_key(name));
            }
        }
    }
    for (name, before) in &old.jobs {
        let same = |after: &Declaration| {
            (after.kind, &after.schedule, &after.time_zone, after.runs_in)
                == (
                    before.kind,
                    &before.schedule,
                    &before.time_zone,
                    before.runs_in,
                )
        };
        match before.kind {
            _ if new.jobs.get(name).is_some_and(same) => {}
            Kind::Cron => patch.delete(Space::Meta, cron_key(name)),
            kind => {
                let table = table_name(kind, name);
                for shard in 0..COUNT_SHARDS {
                    patch.delete(Space::Meta, count_key(&table, Revision(shard)));
                }
            }
        }
    }
    Ok(())
}

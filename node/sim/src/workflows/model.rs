//! What each tenant must hold after the administrator's operations: every row is migrated once, and
//! a finished job's writes exist once.

use std::collections::BTreeSet;

use serde::Deserialize;
use serde_json::Value;

use super::{plan::TENANTS, services::Services};

/// The writes of an order's action and of its timer.
const EVENTS: [&str; 4] = ["started", "charged", "mailed", "reminded"];

/// The result of the query `state`.
#[derive(Debug, Deserialize)]
pub struct Stored {
    orders: Vec<Row>,
    lines: Vec<Row>,
    events: Vec<Event>,
    /// Those that are pending, running or dead.
    pub jobs: Vec<Value>,
}

#[derive(Debug, Deserialize)]
struct Row {
    serial: u64,
    /// The last migration that it did not need when it was written.
    form: u64,
    /// The numbers of the migrations that have visited it.
    trail: String,
    /// The version that wrote it.
    code: u64,
    at: u64,
}

#[derive(Debug, Deserialize)]
struct Event {
    serial: u64,
    kind: String,
    value: String,
    code: u64,
    at: u64,
}

impl Stored {
    /// Each table with the numbers of its migrations.
    fn tables(&self) -> [(&'static str, &[Row], &'static [u64]); 2] {
        [
            ("order", &self.orders, &[1, 3]),
            ("line", &self.lines, &[2]),
        ]
    }

    fn events_of(&self, serial: u64, kind: &str) -> Vec<&Event> {
        let matches = |event: &&Event| event.serial == serial && event.kind == kind;
        self.events.iter().filter(matches).collect()
    }
}

impl Row {
    fn visits(&self) -> Vec<u64> {
        self.trail.bytes().map(|n| u64::from(n - b'0')).collect()
    }
}

#[derive(Debug, Clone, Copy)]
struct Restore {
    target_ms: u64,
    began_ms: u64,
}

#[derive(Debug, Clone, Default)]
struct Tenant {
    orders: BTreeSet<u64>,
    /// The restores that have led to this state, oldest first.
    restores: Vec<Restore>,
}

#[derive(Default)]
pub struct Model {
    tenants: [Tenant; TENANTS.len()],
    /// What an undo brings back.
    replaced: [Option<Tenant>; TENANTS.len()],
    marks: Vec<(u64, [Tenant; TENANTS.len()])>,
    /// When each deployment began, and its version.
    deployments: Vec<(u64, u64)>,
}

impl Model {
    pub fn version(&self) -> u64 {
        self.deployments.last().map_or(0, |(_, version)| *version)
    }

    pub fn highest_version(&self) -> u64 {
        let versions = self.deployments.iter().map(|(_, version)| *version);
        versions.max().unwrap_or(0)
    }

    pub fn deploy(&mut self, now_ms: u64, version: u64) {
        self.deployments.push((now_ms, version));
    }

    pub fn order(&mut self, tenant: usize, serial: u64) {
        self.tenants[tenant].orders.insert(serial);
    }

    pub fn mark(&mut self, now_ms: u64) {
        self.marks.push((now_ms, self.tenants.clone()));
    }

    pub fn time_of(&self, mark: usize) -> u64 {
        self.marks[mark].0
    }

    pub fn restore(&mut self, tenant: usize, mark: usize, began_ms: u64) {
        let (target_ms, tenants) = &self.marks[mark];
        let mut restored = tenants[tenant].clone();
        restored.restores.push(Restore {
            target_ms: *target_ms,
            began_ms,
        });
        self.replaced[tenant] = Some(std::mem::replace(&mut self.tenants[tenant], restored));
    }

    /// Returns false if there is nothing to undo.
    pub fn undo(&mut self, tenant: usize) -> bool {
        let Some(replaced) = self.replaced[tenant].take() else {
            return false;
        };
        self.tenants[tenant] = replaced;
        true
    }

    /// Checks what must hold at any time.
    pub fn check(&self, tenant: usize, stored: &Stored, services: &Services) -> Result<(), String> {
        let tenant = &self.tenants[tenant];
        let mut serials = Vec::from_iter(stored.orders.iter().map(|order| order.serial));
        serials.sort_unstable();
        if !serials.iter().eq(&tenant.orders) {
            let expected = &tenant.orders;
            return Err(format!("orders: found {serials:?}, expected {expected:?}"));
        }
        check_rows(stored)?;
        for event in &stored.events {
            self.check_event(tenant, stored, event)?;
            let is_confirmation = event.kind == "charged" || event.kind == "mailed";
            if is_confirmation && !services.has_confirmed(event.serial, &event.value) {
                return Err(format!("jobs: the service never confirmed {event:?}"));
            }
        }
        services.check()
    }

    fn check_event(&self, tenant: &Tenant, stored: &Stored, event: &Event) -> Result<(), String> {
        if !tenant.orders.contains(&event.serial) {
            return Err(format!(
                "jobs: a restore removed the job that wrote {event:?}"
            ));
        }
        let same = stored.events_of(event.serial, &event.kind);
        if same.len() > 1 {
            return Err(format!("jobs: a write was repeated: {same:?}"));
        }
        let charged = stored.events_of(event.serial, "charged");
        if event.kind == "mailed" && charged.iter().all(|one| one.value != event.value) {
            return Err(format!(
                "jobs: a retry's write was dropped: {event:?} follows {charged:?}"
            ));
        }
        let mut restores = tenant.restores.iter().rev();
        match restores.find(|restore| restore.target_ms < event.at) {
            Some(restore) if !self.was_deployed(event.code, restore.began_ms, event.at) => Err(
                format!("jobs: the restored bundle wrote {event:?} after {restore:?}"),
            ),
            _ => Ok(()),
        }
    }

    /// Whether a version was the cluster's at any time in a period.
    fn was_deployed(&self, version: u64, from_ms: u64, to_ms: u64) -> bool {
        let first = self.deployments.iter().rposition(|(at, _)| *at < from_ms);
        let since = self.deployments[first.unwrap_or(0)..].iter();
        since
            .take_while(|(at, _)| *at <= to_ms)
            .any(|(_, deployed)| *deployed == version)
    }

    /// Checks a tenant whose migrations are reported as finished.
    pub fn check_migrated(&self, stored: &Stored) -> Result<(), String> {
        for (table, rows, migrations) in stored.tables() {
            for row in rows {
                let is_missing = |number: &&u64| {
                    (row.form + 1..=self.version()).contains(number)
                        && !row.visits().contains(number)
                        && !self.may_skip(**number, row)
                };
                if let Some(number) = migrations.iter().find(is_missing) {
                    return Err(format!(
                        "migrations: number {number} has finished without the {table} {row:?}"
                    ));
                }
            }
        }
        Ok(())
    }

    /// A migration does not start again for rows that older code writes after a rollback.
    fn may_skip(&self, migration: u64, row: &Row) -> bool {
        let is_rollback = |pair: &[(u64, u64)]| {
            pair[0].1 == migration && pair[1].1 < migration && pair[1].0 <= row.at
        };
        row.code < migration && self.deployments.windows(2).any(is_rollback)
    }
}

/// No migration has visited a row twice, out of order, or without need.
fn check_rows(stored: &Stored) -> Result<(), String> {
    for (table, rows, _) in stored.tables() {
        for row in rows {
            let forms = [vec![row.form], row.visits()].concat();
            if !forms.is_sorted_by(|a, b| a < b) {
                return Err(format!("migrations: the {table} {row:?} has a wrong trail"));
            }
        }
    }
    let has_line = |order: &&Row| order.form >= 1 || order.visits().contains(&1);
    let mut expected = Vec::from_iter(stored.orders.iter().filter(has_line).map(|row| row.serial));
    let mut found = Vec::from_iter(stored.lines.iter().map(|row| row.serial));
    expected.sort_unstable();
    found.sort_unstable();
    match found == expected {
        true => Ok(()),
        false => Err(format!(
            "migrations: found the lines {found:?}, expected {expected:?}"
        )),
    }
}

/// Checks a tenant that has no jobs left.
pub fn check_finished(stored: &Stored) -> Result<(), String> {
    for Row { serial, .. } in &stored.orders {
        let is_missing = |kind: &&str| stored.events_of(*serial, kind).is_empty();
        if let Some(kind) = EVENTS.into_iter().find(is_missing) {
            return Err(format!(
                "jobs: a finished job's write is missing: '{kind}' of order {serial}"
            ));
        }
    }
    Ok(())
}

//! Counts the rows that expiry would delete at once after a deployment, an import or a restore.

use std::collections::BTreeMap;

use flower_api::{
    expiry::ExpiredRows,
    manifest::{Manifest, Table},
    plain,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    View, ViewError,
    data::record,
    deploy::{self, walk},
    jobs::Declarations,
    partition::{
        Partition,
        catalog::{List, State, Tenancy},
        catch_up,
    },
};

/// The rows that one page reads.
const PAGE_ROWS: usize = 4_096;
/// The partitions that one page visits.
const PAGE_PARTITIONS: usize = 256;

/// Where a table finds the time at which a row expires.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ExpiryRule {
    /// The field, and then the names under which older rows store it.
    fields: Vec<String>,
    default_ms: Option<f64>,
}

impl ExpiryRule {
    /// `None` unless the table's rows expire.
    pub fn of(table: &Table) -> Option<Self> {
        let field = table.expires.as_ref()?;
        let names = std::iter::once(field).chain(table.renamed.get(field));
        Some(Self {
            fields: names.cloned().collect(),
            default_ms: table.field(field)?.default_value().and_then(Value::as_f64),
        })
    }

    /// Whether the time of a row has passed.
    pub fn has_expired(&self, row: &Map<String, Value>, now_ms: u64) -> bool {
        let stored = self.fields.iter().find_map(|field| row.get(field));
        let time_ms = stored.and_then(Value::as_f64).or(self.default_ms);
        time_ms.is_some_and(|time_ms| time_ms <= now_ms as f64)
    }
}

/// The rules of an application, by table.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ExpiryRules(pub BTreeMap<String, ExpiryRule>);

impl ExpiryRules {
    /// The rules that a manifest declares.
    pub fn of(manifest: &Manifest) -> Self {
        let tables = manifest.tables.iter();
        let rules = tables.filter_map(|(name, table)| Some((name.clone(), ExpiryRule::of(table)?)));
        Self(rules.collect())
    }

    /// The rules for older data, of which nothing expires until it runs the cluster's application.
    /// A field that the data lacks is assumed to take the place of its own time field.
    pub fn after_catch_up(own: &Manifest, cluster: &Manifest) -> Self {
        let mut rules = Self::of(cluster);
        for (name, rule) in &mut rules.0 {
            if let Some(table) = own.tables.get(name)
                && rule.fields.iter().all(|field| table.field(field).is_none())
                && let Some(earlier) = ExpiryRule::of(table)
            {
                rule.fields.extend(earlier.fields);
            }
        }
        rules
    }

    /// The rules for the data in `archived`, once it is restored into `group`.
    ///
    /// # Errors
    /// If the state cannot be read.
    pub fn after_restore(group: &dyn View, archived: &dyn View) -> Result<Self, ViewError> {
        let Some(own) = deploy::current(archived)? else {
            return Ok(Self::default());
        };
        let cluster = catch_up::cluster_bundle(group)?.unwrap_or(own.clone());
        Ok(Self::after_catch_up(&own.manifest, &cluster.manifest))
    }

    /// Whether one of them is new to a table that `before` has.
    pub fn affect(&self, before: &Manifest) -> bool {
        self.0.iter().any(|(name, rule)| {
            let table = before.tables.get(name);
            table.is_some_and(|table| ExpiryRule::of(table).as_ref() != Some(rule))
        })
    }
}

/// Where a count continues in a group. The default is its start.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpiryPosition {
    partition: Partition,
    table: String,
    /// The last key that was read in the table.
    after: Vec<u8>,
}

/// A part of a group's count.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ExpiryPage {
    /// Its findings.
    pub expired: ExpiredRows,
    /// The rows that it has read.
    pub read: usize,
    /// `None` after the last.
    pub next: Option<ExpiryPosition>,
}

impl ExpiryPage {
    /// Counts some matching rows after a key. Returns the key to continue after, if any.
    fn scan(
        &mut self,
        view: &dyn View,
        table: &str,
        after: &[u8],
        matches: impl Fn(&Map<String, Value>) -> bool,
    ) -> Result<Option<Vec<u8>>, ViewError> {
        let chunk = walk::rows(view, table, after, PAGE_ROWS)?;
        let mut count = 0;
        for (_, value) in &chunk.found {
            let row = record::body(value).and_then(|body| plain::object(body).ok());
            let corrupt = || ViewError(format!("a row of table {table} is corrupt"));
            count += u64::from(matches(&row.ok_or_else(corrupt)?));
        }
        self.read += chunk.found.len();
        self.expired.add(table, count);
        Ok(chunk.last.filter(|_| !chunk.end))
    }
}

/// The next partition whose rows a group holds. `_` comes first.
fn next_partition(group: &dyn View, after: &Partition) -> Result<Option<Partition>, ViewError> {
    let mut after = if after.is_root() { "" } else { after.name() }.to_owned();
    while let Some((next, tenancy)) = List::Tenancies.page::<Tenancy>(group, &after, 1)?.pop() {
        if !tenancy.state.is_tombstone() && !matches!(tenancy.state, State::Incoming(_)) {
            return Ok(Some(next));
        }
        after = next.to_string();
    }
    Ok(None)
}

/// Counts the next rows of a group that have expired under `rules`, but not under those in effect in
/// their partition. It does not read a table whose rule stays the same.
///
/// # Errors
/// If the state cannot be read.
pub fn count_newly_expired(
    group: &dyn View,
    rules: &ExpiryRules,
    mut position: ExpiryPosition,
    now_ms: u64,
) -> Result<ExpiryPage, ViewError> {
    let mut page = ExpiryPage::default();
    let mut declarations = Declarations::default();
    for _ in 0..PAGE_PARTITIONS {
        let view = position.partition.within(group);
        let active = match deploy::is_catching_up(&view)? {
            true => None,
            false => declarations.get(&view)?,
        };
        for (table, rule) in rules.0.range(position.table.clone()..) {
            let old = active.and_then(|active| ExpiryRule::of(active.manifest.tables.get(table)?));
            let after = std::mem::take(&mut position.after);
            if old.as_ref() == Some(rule) {
                continue;
            }
            let is_new = |row: &Map<String, Value>| {
                rule.has_expired(row, now_ms)
                    && !old.as_ref().is_some_and(|old| old.has_expired(row, now_ms))
            };
            if let Some(last) = page.scan(&view, table, &after, is_new)? {
                position.table.clone_from(table);
                position.after = last;
                page.next = Some(position);
                return Ok(page);
            }
        }
        let Some(partition) = next_partition(group, &position.partition)? else {
            return Ok(page);
        };
        position = ExpiryPosition {
            partition,
            ..ExpiryPosition::default()
        };
        if page.read >= PAGE_ROWS {
            break;
        }
    }
    page.next = Some(position);
    Ok(page)
}

/// All rows of a partition that have expired under `rules`.
///
/// # Errors
/// If the state cannot be read.
pub fn expired_after_restore(
    view: &dyn View,
    rules: &ExpiryRules,
    now_ms: u64,
) -> Result<ExpiredRows, ViewError> {
    let mut page = ExpiryPage::default();
    for (table, rule) in &rules.0 {
        let mut next = Some(Vec::new());
        while let Some(after) = next {
            next = page.scan(view, table, &after, |row| rule.has_expired(row, now_ms))?;
        }
    }
    Ok(page.expired)
}

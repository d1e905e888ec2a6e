//! Describes how a new bundle would affect stored data and clients. This is advisory; `plan`
//! decides whether a deployment is allowed.

use flower_api::access::Allow;
use flower_api::manifest::{FieldType, Function, Manifest, Materialize};
use serde::Serialize;

use super::{
    diff::{Change, declaration, diff, expiry, input_type, widens},
    kept::{Inputs, recomputed},
};
use crate::data::jobs::{is_hidden, label};

/// The consequence of a difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Impact {
    /// No consequence.
    Safe,
    /// It needs a backfill over the existing rows.
    NeedsBuild,
    /// Calls that succeed today may be rejected or return different results.
    BreaksClients,
    /// Rows may become invalid or be lost. The deployment is rejected while such rows exist,
    /// unless they are only about to expire.
    LosesData,
}

/// One difference.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// Its consequence.
    pub impact: Impact,
    /// A human-readable description.
    pub what: String,
}

/// The differences between the active bundle and a different, new one.
pub fn compare(before: &Manifest, after: &Manifest) -> Vec<Difference> {
    compare_with(before, after, &Inputs::new())
}

/// Like [`compare`], given what the active bundle's versioned values have read.
pub fn compare_with(before: &Manifest, after: &Manifest, inputs: &Inputs) -> Vec<Difference> {
    let mut out: Vec<Difference> = diff(before, after)
        .into_iter()
        .filter_map(|change| of_data(change, after))
        .collect();
    for (name, function) in &after.functions {
        match before.functions.get(name) {
            None => push(&mut out, Impact::Safe, format!("adds function {name}")),
            Some(old) => of_function(name, old, function, &mut out),
        }
    }
    for name in before.functions.keys() {
        if !after.functions.contains_key(name) {
            push(
                &mut out,
                Impact::BreaksClients,
                format!("removes function {name}"),
            );
        }
    }
    derived(before, after, inputs, &mut out);
    for what in super::jobs::changes(before, after) {
        push(&mut out, Impact::Safe, what);
    }
    for known in &before.migrations {
        if let Some(what) = super::migrations::table_change(known, after) {
            push(&mut out, Impact::LosesData, what);
        }
    }
    out.sort_by_key(|difference| std::cmp::Reverse(difference.impact));
    out
}

fn derived(before: &Manifest, after: &Manifest, inputs: &Inputs, out: &mut Vec<Difference>) {
    let recomputed = recomputed(before, after, inputs);
    for (name, declared) in &after.derived {
        let Some(why) = recomputed.get(name) else {
            push(
                out,
                Impact::Safe,
                format!("derived value {name} keeps its cells"),
            );
            continue;
        };
        let what = declaration(name, before.derived.get(name), declared);
        let what =
            what.unwrap_or_else(|| format!("derived value {name} will be recomputed: {why}"));
        let is_read = inputs.values().any(|inputs| inputs.contains(name));
        let impact = match is_read || declared.materialize != Materialize::Demand {
            true => Impact::NeedsBuild,
            false => Impact::Safe,
        };
        push(out, impact, what);
    }
    for name in before
        .derived
        .keys()
        .filter(|name| !after.derived.contains_key(*name))
    {
        push(out, Impact::Safe, format!("removes derived value {name}"));
    }
}

fn push(out: &mut Vec<Difference>, impact: Impact, what: String) {
    out.push(Difference { impact, what });
}

fn of_data(change: Change, after: &Manifest) -> Option<Difference> {
    let expiry_of = |table: &str| after.tables.get(table)?.expires.as_deref().map(expiry);
    let (impact, what) = match change {
        Change::Code(_) => return None,
        Change::AddIndex { table, .. } if is_hidden(&table) => return None,
        Change::AddTable(table) => (Impact::Safe, format!("adds {}", label(&table))),
        Change::Fits { table, what } if expiry_of(&table).as_ref() == Some(&what) => (
            Impact::LosesData,
            format!(
                "{}: {what}, and at once where it already has",
                label(&table)
            ),
        ),
        Change::Fits { table, what } => (Impact::Safe, format!("{}: {what}", label(&table))),
        Change::DropIndex { table, index } => {
            (Impact::Safe, format!("drops index {table}.{index}"))
        }
        Change::AddIndex { table, index, on } => (
            Impact::NeedsBuild,
            format!("adds index {table}.{index} on {}", on.join(", ")),
        ),
        Change::Breaks { table, what } => (Impact::LosesData, format!("{}: {what}", label(&table))),
        Change::DropTable(table) => (Impact::LosesData, format!("drops {}", label(&table))),
    };
    Some(Difference { impact, what })
}

/// Whether every value of `from` is valid as `to`. A missing type allows any value.
fn fits(from: Option<&FieldType>, to: Option<&FieldType>) -> bool {
    match (from, to) {
        (_, None) => true,
        (None, Some(_)) => false,
        (Some(from), Some(to)) => widens(from, to),
    }
}

fn of_function(name: &str, old: &Function, new: &Function, out: &mut Vec<Difference>) {
    if old == new {
        return;
    }
    let mut breaks = Vec::new();
    if old.kind != new.kind {
        breaks.push("changes between query and mutation".to_owned());
    }
    let audience = |function: &Function| match function.allow {
        _ if function.internal => (0, "the admin token"),
        None => (1, "the client token"),
        Some(Allow::Rule) => (2, "some users"),
        Some(Allow::Users) => (3, "all users"),
        Some(Allow::Anyone) => (4, "anyone"),
    };
    let (before, after) = (audience(old), audience(new));
    if before != after {
        let impact = if after < before {
            Impact::BreaksClients
        } else {
            Impact::Safe
        };
        push(
            out,
            impact,
            format!(
                "function {name}: access changes from {} to {}",
                before.1, after.1
            ),
        );
    }
    let [accepted, accepts] = [old, new].map(|function| function.args.as_ref().map(input_type));
    if !fits(accepted.as_ref(), accepts.as_ref()) {
        breaks.push("rejects arguments that it accepted before".to_owned());
    }
    if !fits(new.returns.as_ref(), old.returns.as_ref()) {
        breaks.push("may return values that it did not return before".to_owned());
    }
    for (fault, status) in &new.errors {
        match old.errors.get(fault) {
            None => breaks.push(format!("may throw the new fault '{fault}'")),
            Some(before) if before != status => {
                breaks.push(format!("the status of fault '{fault}' changes"));
            }
            Some(_) => {}
        }
    }
    if breaks.is_empty() && before == after {
        push(
            out,
            Impact::Safe,
            format!("function {name}: its declaration changes compatibly"),
        );
    }
    for why in breaks {
        push(
            out,
            Impact::BreaksClients,
            format!("function {name}: {why}"),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::js;

    fn manifest(source: &str) -> Manifest {
        let source = format!(
            "import {{ derived, mutation, query, t, table }} from '@flower/sdk';\n{source}"
        );
        js::inspect(
            &source,
            &js::Limits::default(),
            &js::Deadline::never(),
            crate::js::Origin::New,
        )
        .unwrap()
        .manifest
    }

    const BEFORE: &str = "
        table('a', { n: t.int(0, 9), s: t.text(5) }, { indexes: { byN: ['n'] } });
        table('old', { n: t.int() });
        export const q = query({ args: { n: t.int(0, 9) }, returns: t.int(0, 9) }, (db, a) => a.n);
        export const gone = query({ args: {} }, () => 1);
        export const m = mutation({ args: {}, errors: { full: 409 } }, () => 1);";

    #[test]
    fn differences_are_classified_by_impact() {
        let after = "
            table('a', { n: t.int(0, 9), s: t.text(9), x: t.text().optional() }, { indexes: { byS: ['s'] } });
            table('fresh', { n: t.int() });
            export const q = query({ args: { n: t.int(0, 5) }, returns: t.int(0, 20) }, (db, a) => a.n);
            export const more = query({ args: {} }, () => 1);
            export const m = mutation({ args: { x: t.int().optional() }, errors: { full: 400, odd: 409 } }, () => 1);";
        let got: Vec<(Impact, String)> = compare(&manifest(BEFORE), &manifest(after))
            .into_iter()
            .map(|d| (d.impact, d.what))
            .collect();
        let of = |impact: Impact| -> Vec<&str> {
            let mut all: Vec<&str> = got
                .iter()
                .filter(|(i, _)| *i == impact)
                .map(|(_, w)| &w[..])
                .collect();
            all.sort_unstable();
            all
        };
        assert_eq!(of(Impact::LosesData), ["drops table old"]);
        assert_eq!(of(Impact::NeedsBuild), ["adds index a.byS on s"]);
        assert_eq!(
            of(Impact::BreaksClients),
            [
                "function m: may throw the new fault 'odd'",
                "function m: the status of fault 'full' changes",
                "function q: may return values that it did not return before",
                "function q: rejects arguments that it accepted before",
                "removes function gone",
            ]
        );
        assert_eq!(
            of(Impact::Safe),
            [
                "adds function more",
                "adds table fresh",
                "drops index a.byN",
                "table a: adds the optional field 'x'",
                "table a: widens 's'",
            ]
        );
        assert_eq!(got[0].0, Impact::LosesData, "the worst comes first");
        let before = manifest(BEFORE);
        assert_eq!(compare(&before, &before), []);
    }

    #[test]
    fn derived_values_need_a_backfill() {
        let before = manifest(BEFORE);
        let values = manifest(&format!(
            "{BEFORE}
            derived('d', {{ s: t.text() }}, t.int(), () => 1, {{ materialize: 'always' }});"
        ));
        let effect = |before: &Manifest| {
            let all = compare(before, &values).into_iter();
            all.map(|d| (d.impact, d.what)).collect::<Vec<_>>()
        };
        let built = |what: &str| [(Impact::NeedsBuild, what.to_owned())];
        assert_eq!(effect(&before), built("adds derived value d"));
        assert_eq!(
            effect(&values),
            built("derived value d will be recomputed: it has no version")
        );
        let keyed = |ty: &str| {
            manifest(&format!(
                "{BEFORE}
                derived('d', {{ s: {ty} }}, t.int(), () => 1, {{ materialize: 'always' }});"
            ))
        };
        let changed = "changes the declaration of derived value d";
        assert_eq!(effect(&keyed("t.text(5)")), built(changed));
        let lost = "; its key changes: stored cells that do not match the new key are dropped until a \
                    mutation reads them again";
        assert_eq!(
            effect(&keyed("t.int()")),
            built(&format!("{changed}{lost}"))
        );
    }
}

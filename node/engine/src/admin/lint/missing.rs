//! Finds uses of undeclared tables and indexes, caused by a typo or an incomplete rename. Every
//! call that reaches one fails.

use std::ops::Range;

use flower_api::manifest::Manifest;

use super::{Finding, first_parameter, is, source::Source};
use crate::js::tokens::tokens;

/// Methods of tables.
const METHODS: [&str; 8] = [
    "get", "range", "all", "count", "insert", "patch", "replace", "delete",
];

/// A function that receives the database.
pub(super) struct Function<'a> {
    /// Its byte range in the source.
    at: Range<usize>,
    /// The name of its database parameter.
    db: &'a str,
}

impl<'a> Function<'a> {
    /// Returns `None` if the first parameter has no name.
    pub(super) fn new(begin: usize, text: &'a str) -> Option<Self> {
        Some(Self {
            at: begin..begin + text.len(),
            db: first_parameter(&tokens(text))?,
        })
    }
}

/// An identifier counts as the database if it has the name of some function's database parameter
/// and is followed by a declared table, even in a helper. An unknown table is no such evidence, so
/// it is reported only inside the function itself.
pub(super) fn find(
    source: &Source,
    code: &str,
    functions: &[Function],
    manifest: &Manifest,
) -> Vec<Finding> {
    let tokens = tokens(code);
    let mut out = Vec::new();
    for (n, five) in tokens.windows(5).enumerate() {
        let [db, first, table, second, member] = five else {
            continue;
        };
        let property = n > 0 && tokens[n - 1].text == ".";
        if property || first.text != "." || second.text != "." {
            continue;
        }
        let ranged = is(&tokens, n + 5, &[".", "range", "("]);
        let called = METHODS.contains(&member.text) && is(&tokens, n + 5, &["("]);
        let mut named = functions.iter().filter(|function| function.db == db.text);
        let what = match indexes(manifest, table.text) {
            Some(known) if ranged && !known.contains(&member.text) && named.next().is_some() => {
                let (table, index) = (table.text, member.text);
                format!("{table} has no index {index}; it has {}", list(&known))
            }
            None if (ranged || called) && named.any(|function| function.at.contains(&db.at)) => {
                let mut known: Vec<&str> = manifest.tables.keys().map(String::as_str).collect();
                known.retain(|table| !crate::jobs::is_hidden(table));
                format!(
                    "the application has no table {}; it has {}",
                    table.text,
                    list(&known)
                )
            }
            _ => continue,
        };
        let (file, line) = source.position(db.at);
        out.push(Finding { file, line, what });
    }
    out
}

/// The indexes of a table or derived value; `None` if the name is neither.
fn indexes<'a>(manifest: &'a Manifest, name: &str) -> Option<Vec<&'a str>> {
    if let Some(derived) = manifest.derived.get(name) {
        return Some(derived.index.iter().map(String::as_str).collect());
    }
    let table = manifest.tables.get(name)?;
    Some(table.indexes.keys().map(String::as_str).collect())
}

fn list(names: &[&str]) -> String {
    match names {
        [] => "none".to_owned(),
        names => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use crate::js::{self, Limits};

    fn warnings(body: &str) -> Vec<(usize, String)> {
        let source = format!(
            "import {{ derived, mutation, query, t, table }} from '@flower/sdk';
            const a = table('tasks', {{ n: t.int() }}, {{ indexes: {{ byN: ['n'] }} }});
            derived('twice', {{ a: t.id(a) }}, t.int(), (db, k) => 2, {{ materialize: {{ each: a }}, index: 'byValue' }});
            {body}"
        );
        let limits = Limits::default();
        let manifest = js::inspect(
            &source,
            &limits,
            &js::Deadline::never(),
            crate::js::Origin::New,
        )
        .unwrap()
        .manifest;
        let found = super::super::run(&source, &manifest, &limits).unwrap();
        let missing = found.missing.into_iter();
        missing.map(|m| (m.line - 3, m.what)).collect()
    }

    #[test]
    fn reports_undeclared_tables_and_indexes() {
        let index = |name: &str| format!("tasks has no index {name}; it has byN");
        let table = |name: &str| format!("the application has no table {name}; it has tasks");
        for (body, expected) in [
            (
                "export const q = query({}, (db) =>\n db.tasks.byM.range({ n: 1 }).all());",
                (2, index("byM")),
            ),
            (
                "const first = (tx) => tx.tasks.old.range().first();
                export const m = mutation({}, (tx) => first(tx));",
                (1, index("old")),
            ),
            (
                "export const q = query({}, (db) => db.twice.byN.range().all());",
                (1, "twice has no index byN; it has byValue".to_owned()),
            ),
            (
                "export const m = mutation({}, function (tx) { tx.task.insert({ n: 1 }); });",
                (1, table("task")),
            ),
            (
                "export const q = query({}, db => db.taskz.byN.range().all());",
                (1, table("taskz")),
            ),
        ] {
            assert_eq!(warnings(body), [expected], "{body}");
        }
    }

    #[test]
    fn ordinary_javascript_is_left_alone() {
        let body = "
            class Span { constructor() { this.db = { tasks: { old: { range: () => [] } } }; }
              all() { return this.db.tasks.old.range(); } }
            const other = { tasks: { old: { range: () => [] } } };
            const cache = (db) => db.rows.get(1);
            other.tasks.old.range();
            export const q = query({}, (db, { x }) => {
              const seen = new Map();
              other.tasks.old.range(); cache({ rows: seen }); x?.rows.get(1);
              // db.tasks.old.range()
              return [db.now.toString(), db.tasks.get('x'), db.tasks.range().take(1).all(),
                db.tasks.byN.range().all(), db.tasks.old?.range(), db.twice.get({ a: 'x' }),
                db.twice.byValue.range().all(), 'db.tasks.old.range()', new Span().all()];
            });";
        assert_eq!(warnings(body), []);
    }
}

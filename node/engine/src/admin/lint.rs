//! Warnings about a bundle before it is deployed: forbidden operations in derived functions, full
//! table scans, undeclared tables and indexes, refused calls, checks that always pass, and misleading
//! declarations.
//!
//! It analyzes the source text, which misses names computed at run time, and evaluates each derived
//! value once. It only reports; callers decide what to reject.

use flower_api::manifest::Manifest;
use memchr::memmem;
use serde::Serialize;

use crate::js::{
    BundleError, Isolate, Limits, Texts,
    tokens::{Token, tokens},
};
use missing::Function;
use outline::{Outline, Span};
use source::Source;
pub use source::location;

mod access;
mod checks;
mod globals;
mod intl;
mod locales;
mod missing;
mod outline;
mod source;
mod state;
mod trial;
mod writes;

/// The findings for a bundle.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LintReport {
    /// Derived values that would evaluate to errors.
    pub misuses: Vec<Misuse>,
    /// Undeclared tables and indexes that functions read.
    pub missing: Vec<Finding>,
    /// Calls that the node refuses.
    pub refused: Vec<Finding>,
    /// Conditions that test a promise or a function.
    pub always_passing: Vec<Finding>,
    /// Places where an access rule or an absent value may have an effect that the author does not expect.
    pub access_notes: Vec<Finding>,
    /// Full table scans in functions that are allowed to make them.
    pub whole_tables: Vec<WholeTable>,
    /// Declarations that may not do what their author intends.
    pub advice: Vec<String>,
}

/// A place in the source, and what is wrong there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The source file, if the bundle has a source map.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The 1-based source line.
    pub line: usize,
    /// The mistake, and how to correct it.
    pub what: String,
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{}: {}",
            location(self.file.as_deref(), self.line),
            self.what
        )
    }
}

/// Collects findings by the positions of their tokens, each once.
struct Findings<'a> {
    source: &'a Source<'a>,
    tokens: &'a [Token<'a>],
    report: LintReport,
}

impl Findings<'_> {
    fn add(&mut self, list: fn(&mut LintReport) -> &mut Vec<Finding>, at: usize, what: String) {
        let (file, line) = self.source.position(self.tokens[at].at);
        let (finding, list) = (Finding { file, line, what }, list(&mut self.report));
        if !list.contains(&finding) {
            list.push(finding);
        }
    }

    fn error(&mut self, at: usize, what: String) {
        self.add(|report| &mut report.refused, at, what);
    }

    fn always_passes(&mut self, at: usize, what: String) {
        self.add(|report| &mut report.always_passing, at, what);
    }

    fn note(&mut self, at: usize, what: String) {
        self.add(|report| &mut report.access_notes, at, what);
    }
}

/// The declared functions that are in the application's own code, by name.
struct Declared {
    /// Queries, mutations and timers.
    handlers: Vec<(String, Span)>,
    rules: Vec<(String, Span)>,
    /// Both of those, derived functions and migrations.
    synchronous: Vec<(String, Span)>,
    /// Actions and endpoints.
    actions: Vec<(String, Span)>,
}

/// The findings about access.
fn access_report(source: &Source, code: &str, manifest: &Manifest, texts: &Texts) -> LintReport {
    let outline = Outline::new(code);
    let find = |functions: &[(String, String)]| {
        let found = functions.iter().filter_map(|(name, text)| {
            let begin = place(code, name, text)?;
            Some((name.clone(), outline.span_of(begin..begin + text.len())))
        });
        Vec::from_iter(found.filter(|(_, span)| !span.is_empty()))
    };
    let synchronous = [
        &texts.handlers,
        &texts.rules,
        &texts.derived,
        &texts.migrations,
    ];
    let declared = Declared {
        handlers: find(&texts.handlers),
        rules: find(&texts.rules),
        synchronous: synchronous.into_iter().flat_map(|all| find(all)).collect(),
        actions: find(&texts.actions),
    };
    let mut findings = Findings {
        source,
        tokens: &outline.tokens,
        report: LintReport::default(),
    };
    access::find(&outline, manifest, &declared, &mut findings);
    checks::find(&outline, &declared, &mut findings);
    writes::find(&outline, manifest, &declared, &mut findings);
    findings.report
}

/// Warns about a copy of `@flower/auth` whose tokens do not tell guests from users.
fn outdated_logins(source: &Source, manifest: &Manifest) -> Option<String> {
    let has_logins =
        manifest.tables.contains_key("authCounter") && manifest.functions.contains_key("authRead");
    (has_logins && !source.text.contains("is_anonymous")).then(|| {
        "the bundle has an old @flower/auth, with which guests count as users, users can set their \
         additional fields, and a ban may not end their access; run `flower init --sdk-only` and \
         `npm install`, and deploy again"
            .to_owned()
    })
}

/// A forbidden operation in a derived function.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Misuse {
    /// The derived value.
    pub derived: String,
    /// The source file, if the bundle has a source map.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The 1-based source line; `None` if only evaluation revealed the problem.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<usize>,
    /// A description of the problem.
    pub what: String,
}

/// A full table scan in the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct WholeTable {
    /// The source file, if the bundle has a source map.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The 1-based source line.
    pub line: usize,
    /// The table.
    pub table: String,
    /// The source text of the call.
    pub text: String,
}

/// The source text of each derived value's function, by name.
///
/// # Errors
/// If the bundle does not load under these limits.
pub fn derived_texts(
    source: &str,
    manifest: &Manifest,
    limits: &Limits,
) -> Result<Vec<(String, String)>, BundleError> {
    let deployment = crate::Deployment::fresh(source, manifest.clone());
    Ok(Isolate::new(deployment.into(), limits)?.texts()?.derived)
}

/// Lints a bundle.
///
/// # Errors
/// If the bundle does not load under these limits.
pub fn run(source: &str, manifest: &Manifest, limits: &Limits) -> Result<LintReport, BundleError> {
    let deployment = crate::Deployment::fresh(source, manifest.clone());
    let isolate = Isolate::new(deployment.into(), limits)?;
    let source = &Source::new(source);
    let code = &source.own_code();
    let mut misuses = Vec::new();
    let mut seen = Vec::new();
    let texts = isolate.texts()?;
    let all = texts.derived.iter().chain(&texts.handlers);
    let functions: Vec<Function> = all
        .filter_map(|(name, text)| Function::new(place(code, name, text)?, text))
        .collect();
    for (derived, text) in &texts.derived {
        let Some(begin) = place(code, derived, text) else {
            continue;
        };
        for (at, what) in misused(text, manifest) {
            seen.push(begin + at);
            let (file, line) = source.position(begin + at);
            misuses.push(Misuse {
                derived: derived.clone(),
                file,
                line: Some(line),
                what,
            });
        }
    }
    for (derived, why) in trial::run(source.text, manifest, limits)? {
        if !misuses.iter().any(|misuse| misuse.derived == derived) {
            misuses.push(Misuse {
                derived,
                file: None,
                line: None,
                what: format!("it always fails: {why}"),
            });
        }
    }
    let mut whole_tables = whole_tables(source, code, manifest);
    whole_tables.retain(|(at, _)| !seen.contains(at));
    Ok(LintReport {
        misuses,
        missing: missing::find(source, code, &functions, manifest),
        whole_tables: whole_tables.into_iter().map(|(_, place)| place).collect(),
        advice: [
            hidden(source, &texts.hidden),
            isolate.group_warnings(),
            Vec::from_iter(outdated_logins(source, manifest)),
            globals::warnings(source, |name| isolate.has_global(name)),
            intl::warnings(source, limits)?,
            state::warnings(source, code, texts.derived.iter().chain(&texts.handlers)),
        ]
        .concat(),
        ..access_report(source, code, manifest, &texts)
    })
}

/// The offset of a derived function in the source: after its name, unless it is defined earlier.
fn place(source: &str, derived: &str, text: &str) -> Option<usize> {
    let find = |from: usize, text: &str| {
        memmem::find(&source.as_bytes()[from..], text.as_bytes()).map(|at| from + at)
    };
    let named = ['"', '\'', '`'].map(|quote| find(0, &format!("{quote}{derived}{quote}")));
    let named = named.into_iter().flatten().min().unwrap_or_default();
    find(named, text).or_else(|| find(0, text))
}

/// Warns about functions that are not exported.
fn hidden(source: &Source, functions: &[(String, String)]) -> Vec<String> {
    let reported = functions.iter().map(|(kind, text)| {
        let line = source.text.find(text).map(|at| source.location(at));
        let line = line.map_or_else(String::new, |line| format!("{line}: "));
        let article = if kind.starts_with(['a', 'e']) {
            "an"
        } else {
            "a"
        };
        format!("{line}{article} {kind} is not exported and cannot be called")
    });
    reported.collect()
}

/// Whether the tokens at `at` have these texts.
fn is(tokens: &[Token], at: usize, texts: &[&str]) -> bool {
    let found = tokens.get(at..at + texts.len());
    found.is_some_and(|found| {
        found
            .iter()
            .zip(texts)
            .all(|(token, text)| token.text == *text)
    })
}

/// The text of the token before the one at `n`.
fn before<'a>(tokens: &[Token<'a>], n: usize) -> &'a str {
    tokens[..n].last().map_or("", |token| token.text)
}

/// A call on a table rather than one of its indexes, such as `.orders.all(`.
struct Scan<'a> {
    /// The byte offset of the table's name.
    at: usize,
    table: &'a str,
    method: &'a str,
    /// Whether the scan is unbounded.
    whole: bool,
}

fn scans<'a>(tokens: &[Token<'a>], manifest: &Manifest) -> Vec<Scan<'a>> {
    let mut out = Vec::new();
    for (n, token) in tokens.iter().enumerate() {
        let (Some(table), Some(method)) = (tokens.get(n + 1), tokens.get(n + 3)) else {
            break;
        };
        let called = token.text == "." && is(tokens, n + 2, &["."]) && is(tokens, n + 4, &["("]);
        if !called || !manifest.tables.contains_key(table.text) {
            continue;
        }
        let whole = match method.text {
            "all" => true,
            "count" => !is_counted(&manifest.tables[table.text]),
            "range" => is(tokens, n + 5, &[")"]) && !is_bounded(tokens, n + 6),
            _ => continue,
        };
        out.push(Scan {
            at: table.at,
            table: table.text,
            method: method.text,
            whole,
        });
    }
    out
}

/// Whether an index maintains the number of rows in the table.
fn is_counted(table: &flower_api::manifest::Table) -> bool {
    let mut indexes = table.indexes.values();
    indexes.any(|index| index.has_totals() && table.lists_in(index) == 0)
}

/// Whether only part of the range that ends at `at` is read.
fn is_bounded(tokens: &[Token], mut at: usize) -> bool {
    if is(tokens, at, &[".", "desc", "(", ")"]) {
        at += 4;
    }
    let mut bounds = ["take", "first", "page"].into_iter();
    bounds.any(|name| is(tokens, at, &[".", name, "("]))
}

fn whole_tables(source: &Source, code: &str, manifest: &Manifest) -> Vec<(usize, WholeTable)> {
    let scans = scans(&tokens(code), manifest).into_iter();
    let place = |scan: Scan| {
        let (file, line) = source.position(scan.at);
        let place = WholeTable {
            file,
            line,
            table: scan.table.to_owned(),
            text: format!("{}.{}()", scan.table, scan.method),
        };
        (scan.at, place)
    };
    scans.filter(|scan| scan.whole).map(place).collect()
}

/// The forbidden operations in a derived function, with their byte offsets.
fn misused(text: &str, manifest: &Manifest) -> Vec<(usize, String)> {
    let tokens = tokens(text);
    let db = first_parameter(&tokens);
    let mut out = Vec::new();
    for (n, token) in tokens.iter().enumerate() {
        let after = n.checked_sub(1).and_then(|before| tokens.get(before));
        let after = after.map_or("", |before| before.text);
        let next = |texts: &[&str]| is(&tokens, n + 1, texts);
        let of_db = Some(token.text) == db && after != ".";
        let (what, lacks) = match token.text {
            "Date" if after == "new" && (next(&["(", ")"]) || !next(&["("])) => ("()", "the clock"),
            "Date" if after != "." && after != "new" && next(&["("]) => ("()", "the clock"),
            "Date" if next(&[".", "now"]) => (".now()", "the clock"),
            "Math" if next(&[".", "random"]) => (".random()", "random numbers"),
            _ if of_db && next(&[".", "now"]) => (".now", "the clock"),
            _ if of_db && next(&[".", "hasPassed"]) => (".hasPassed()", "the clock"),
            _ if of_db && next(&[".", "random", "("]) => (".random()", "random numbers"),
            _ if of_db && next(&[".", "uuid", "("]) => (".uuid()", "random numbers"),
            _ => continue,
        };
        let new = if after == "new" { "new " } else { "" };
        let what = format!("{new}{}{what}", token.text);
        let why = format!("{what} is not allowed: a derived value cannot use {lacks}");
        out.push((token.at, why));
    }
    out.extend(scans(&tokens, manifest).into_iter().map(|scan| {
        let Scan { table, method, .. } = scan;
        let why = format!(
            "{table}.{method}() is not allowed: a derived value cannot scan a whole table; use \
             {table}.INDEX.range({{ … }})"
        );
        (scan.at, why)
    }));
    out.sort_by_key(|(at, _)| *at);
    out
}

/// The name of a function's first parameter; `None` if it is destructured.
fn first_parameter<'a>(tokens: &[Token<'a>]) -> Option<&'a str> {
    let first = match is(tokens, 1, &["=", ">"]) {
        true => tokens.first(),
        false => {
            let open = tokens.iter().position(|token| token.text == "(")?;
            tokens.get(open + 1)
        }
    };
    let name = first?.text;
    name.starts_with(|c: char| c.is_alphabetic() || c == '_' || c == '$')
        .then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::js;

    fn found(body: &str) -> LintReport {
        let source = format!(
            "import {{ derived, mutation, query, t, table }} from '@flower/sdk';
            const a = table('a', {{ n: t.int(0, 9), now: t.int() }}, {{ indexes: {{ byN: ['n'] }} }});
            export const q = query({{ args: {{}} }}, () => 1);
            const late = () => Date.now();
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
        run(&source, &manifest, &limits).unwrap()
    }

    /// The line and message of each misuse in a derived function.
    fn misuses(function: &str) -> Vec<(Option<usize>, String)> {
        let found = found(&format!(
            "derived('d', {{ a: t.id(a) }}, t.int(),\n{function}\n);"
        ));
        assert_eq!(found.whole_tables, [], "{function}");
        let misuses = found.misuses.into_iter();
        misuses
            .map(|m| (m.line.map(|line| line - 5), m.what))
            .collect()
    }

    #[test]
    fn reports_forbidden_operations_in_derived_values() {
        for (function, expected) in [
            (
                "(db) => db.now",
                "db.now is not allowed: a derived value cannot use the clock",
            ),
            ("e => e.now", "e.now is"),
            ("function (db) { return db . now }", "db.now is"),
            ("() => Date.now()", "Date.now() is"),
            ("() => new Date().getTime()", "new Date() is"),
            ("() => +new Date", "new Date() is"),
            ("() => Date().length", "Date() is"),
            (
                "() => Math.random()",
                "Math.random() is not allowed: a derived value cannot use random",
            ),
            ("(db) => db.uuid().length", "db.uuid() is"),
            (
                "(db) => db.a.all().length",
                "a.all() is not allowed: a derived value cannot scan",
            ),
            ("(db) => db.a.count()", "a.count() is"),
            ("(db) => db.a.range({ id: 'x' }).count()", "a.range() is"),
            (
                "(db) => db.a.range().desc().first()?.n ?? 0",
                "a.range() is",
            ),
            // Naive comment stripping would hide this misuse.
            (
                "(db) => 'http://x'.length + /[/'\"]/.test('') + db.a.count()",
                "a.count() is",
            ),
            ("(db) => `//${db.a.count()}`.length", "a.count() is"),
            // Only some rows reach this branch.
            (
                "(db, { a }) => db.a.get(a) ? Date.now() : 0",
                "Date.now() is",
            ),
        ] {
            let reported = misuses(function);
            assert_eq!(reported.len(), 1, "{function}: {reported:?}");
            assert_eq!(reported[0].0, Some(1), "{function}");
            assert!(
                reported[0].1.starts_with(expected),
                "{function}: {reported:?}"
            );
        }
        let lines = misuses("(db) => {\n  db.a.get('');\n  return db.now;\n}");
        assert_eq!(lines[0].0, Some(3));
    }

    #[test]
    fn evaluation_finds_misuses_that_text_analysis_misses() {
        for (function, expected) in [
            (
                "() => late()",
                "it always fails: a derived value cannot use the clock",
            ),
            ("({ now }) => now", "a derived value cannot use the clock"),
            (
                "({ a }) => a.count()",
                "a derived value cannot scan a whole table; use an index",
            ),
            (
                "(db) => db['a'].all().length",
                "a derived value cannot scan a whole table; use an index",
            ),
            ("(db) => db.a.insert({})", "a derived value cannot write"),
        ] {
            let reported = misuses(function);
            assert_eq!(reported.len(), 1, "{function}: {reported:?}");
            assert!(
                reported[0].0.is_none() && reported[0].1.ends_with(expected),
                "{reported:?}"
            );
        }
    }

    #[test]
    fn allowed_operations_are_not_reported() {
        for function in [
            "(db, { a }) => new Date(db.a.get(a).now).getTime()",
            "(db) => db.a.byN.range({ n: 1 }).sum((row) => row.now)",
            "(db) => db.a.byN.range().count() // db.a.count() Date.now()",
            "() => 'Date.now() db.a.all()'.length",
            "() => { throw new TypeError('no') }",
            "() => { for (;;); }",
            "(db, key, get) => db.d.get(key)",
        ] {
            assert_eq!(misuses(function), [], "{function}");
        }
    }

    #[test]
    fn reports_full_table_scans_with_their_location() {
        let found = found(
            "// db.a.all() in a comment
            export const one = query({}, (db) => 'http://x' && db.a.all());
            export const two = query({}, (db) => [db.a.byN.range().count(), db.a
              .count()]);
            export const three = mutation({}, (tx) => { for (const row of tx.a.range()) row.n; });
            export const parts = query({}, (db) => [db.a.range({ id: { gt: 'x' } }).all(),
              db.a.range().desc().take(3).all(), db.a.range().page(), db.a.range().first()]);
            derived('d', { n: t.int() }, t.int(), (db) => db.a.count());",
        );
        let places: Vec<_> = found
            .whole_tables
            .iter()
            .map(|w| (w.line - 5, &w.text[..]))
            .collect();
        assert_eq!(places, [(1, "a.all()"), (2, "a.count()"), (4, "a.range()")]);
        assert_eq!(found.misuses.len(), 1, "{found:?}");
    }

    #[test]
    fn reports_unexported_functions() {
        let found = found(
            "const forgot = mutation({},
              (tx) => tx.a.insert({ n: 1, now: 2 }));
            const renamed = query({}, () => 2);
            export { renamed as two };",
        );
        let reported = "line 6: a mutation is not exported and cannot be called";
        assert_eq!(found.advice, [reported]);
    }

    /// The example marks each line that has a finding with its kind and a part of its text.
    #[test]
    fn refused_calls_and_checks_that_always_pass_are_named() {
        let source = include_str!("lint/tests/access.js");
        let limits = Limits::default();
        let inspected = js::inspect(source, &limits, &js::Deadline::never(), js::Origin::New);
        let found = run(source, &inspected.unwrap().manifest, &limits).unwrap();
        for (kind, findings) in [
            ("// refused: ", found.refused),
            ("// passes: ", found.always_passing),
            ("// note: ", found.access_notes),
        ] {
            let marked = (1..).zip(source.lines());
            let marked = marked.filter_map(|(line, text)| Some((line, text.split_once(kind)?.1)));
            let marked = std::collections::BTreeMap::from_iter(marked);
            let lines = std::collections::BTreeSet::from_iter(findings.iter().map(|one| one.line));
            assert!(lines.iter().eq(marked.keys()), "{kind}{findings:#?}");
            for one in findings {
                assert!(one.what.contains(marked[&one.line]), "{one}");
            }
        }
    }
}

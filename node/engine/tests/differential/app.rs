//! Random applications: tables, and derived values that read rows, buckets, windows and each other.
//! They are kept as definitions, so that a failing one can be shrunk, and rendered as a bundle.

use std::{
    fmt::Write,
    hash::{DefaultHasher, Hash, Hasher},
};

use super::{body, rng::Rng};

/// Tables `t0`, `t1`, … with the fields `g`, `w`, `b`, `s` and `ref`.
#[derive(Debug, Clone)]
pub struct Table {
    /// The table that `ref` refers to.
    pub refers: usize,
    /// Fields of the indexes `i0`, `i1`, …
    pub indexes: Vec<Vec<&'static str>>,
}

/// The key type of a derived value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Key {
    /// `{ id }`, a row of this table.
    Row(usize),
    /// `{ g }`.
    Group,
    /// `{ g, h }`.
    Pair,
    /// `{ s }`.
    Text,
}

/// The result type of a derived value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResultType {
    Int,
    /// Fails for large values.
    Bounded,
    /// Often unchanged, so that propagation stops.
    Coarse,
    Optional,
    Number,
    Bool,
    Text,
    Json,
}

/// The materialization mode, which determines the cells that are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Materialization {
    Demand,
    Each,
    Always,
}

/// A derived value `d0`, `d1`, …
#[derive(Debug, Clone)]
pub struct Derived {
    pub key: Key,
    pub result_type: ResultType,
    pub kept: Materialization,
    pub indexed: bool,
    pub rejects: bool,
    /// Whether it has a version, which is then a hash of its function.
    pub versioned: bool,
    /// Statements that change `acc`.
    pub body: Vec<String>,
}

#[derive(Debug, Clone)]
pub struct App {
    pub tables: Vec<Table>,
    pub derived: Vec<Derived>,
}

/// Index options, used in turn.
const TOTALS: [&str; 3] = ["sum: [\"w\"]", "", "count: true"];

const INDEXES: [&[&str]; 8] = [
    &["g"],
    &["w"],
    &["g", "w"],
    &["ref"],
    &["ref", "w"],
    &["s", "w"],
    &["b", "g"],
    &["g", "s", "w"],
];

fn random_table(rng: &mut Rng, tables: usize) -> Table {
    let mut indexes: Vec<Vec<&str>> = vec![vec!["g"]];
    for _ in 0..1 + rng.below(3) {
        let on = rng.pick(&INDEXES).to_vec();
        if !indexes.contains(&on) {
            indexes.push(on);
        }
    }
    Table {
        refers: rng.below(tables),
        indexes,
    }
}

fn random_key(rng: &mut Rng, tables: usize) -> Key {
    match rng.below(10) {
        0..=5 => Key::Row(rng.below(tables)),
        6..=7 => Key::Group,
        8 => Key::Pair,
        _ => Key::Text,
    }
}

const RESULT_TYPES: [ResultType; 12] = [
    ResultType::Int,
    ResultType::Int,
    ResultType::Int,
    ResultType::Int,
    ResultType::Bounded,
    ResultType::Coarse,
    ResultType::Coarse,
    ResultType::Optional,
    ResultType::Number,
    ResultType::Bool,
    ResultType::Text,
    ResultType::Json,
];

fn random_derived(rng: &mut Rng, tables: usize) -> Derived {
    let key = random_key(rng, tables);
    let kept = match (rng.below(10), key) {
        (0..=4, Key::Row(_)) => Materialization::Each,
        (0..=6, _) => Materialization::Demand,
        _ => Materialization::Always,
    };
    let result_type = rng.pick(&RESULT_TYPES);
    Derived {
        key,
        result_type,
        kept,
        indexed: kept != Materialization::Demand
            && result_type != ResultType::Json
            && rng.chance(50),
        rejects: rng.chance(8) && kept != Materialization::Demand,
        versioned: false,
        body: Vec::new(),
    }
}

/// A count, and an `always` value that reads only that count, numbered `at` and `at + 1`.
fn counted(at: usize) -> [Derived; 2] {
    let derived = |kept, statement| Derived {
        key: Key::Group,
        result_type: ResultType::Int,
        kept,
        indexed: false,
        rejects: false,
        versioned: false,
        body: vec![statement],
    };
    [
        derived(
            Materialization::Demand,
            "acc += db.t0.i0.range({ g: key.g }).count();".into(),
        ),
        derived(
            Materialization::Always,
            format!("acc += get(D.d{at}, key);"),
        ),
    ]
}

impl App {
    /// Generates an application in which at least one derived value is materialized.
    pub fn random(rng: &mut Rng) -> Self {
        let count = 1 + rng.below(3);
        let tables: Vec<Table> = (0..count).map(|_| random_table(rng, count)).collect();
        let mut derived: Vec<Derived> = (0..2 + rng.below(5))
            .map(|_| random_derived(rng, count))
            .collect();
        if let Some(last) = derived.last_mut() {
            last.key = Key::Row(rng.below(count));
            last.kept = Materialization::Each;
        }
        if rng.chance(45) {
            let at = derived.len() - 1;
            derived.splice(at..at, counted(at));
        }
        let recursive = rng.chance(50);
        let mut app = Self { tables, derived };
        if recursive {
            // Rows that refer to their own table form chains, trees and cycles.
            app.tables[0].refers = 0;
            app.derived[0].key = Key::Row(0);
        }
        for at in 0..app.derived.len() {
            if app.derived[at].body.is_empty() {
                app.derived[at].body = body::random(rng, &app, at, recursive);
            }
        }
        app
    }

    /// Generates a new version over the same rows. Most derived values get a new body. Often one
    /// gets a new key type or one is added, and sometimes an index is added.
    pub fn changed(&self, rng: &mut Rng) -> Self {
        let mut app = self.clone();
        if rng.chance(50) {
            let table = rng.below(app.tables.len());
            let on = rng.pick(&INDEXES).to_vec();
            let indexes = &mut app.tables[table].indexes;
            if !indexes.contains(&on) {
                indexes.push(on);
            }
        }
        let tables = app.tables.len();
        for derived in &mut app.derived {
            if rng.chance(30) {
                continue;
            }
            let (key, kept, other) = (derived.key, derived.kept, random_derived(rng, tables));
            let kept = match (other.kept, key) {
                _ if rng.chance(60) => kept,
                (Materialization::Each, Key::Row(_))
                | (Materialization::Always | Materialization::Demand, _) => other.kept,
                (Materialization::Each, _) => Materialization::Always,
            };
            let indexed = other.indexed && kept != Materialization::Demand;
            *derived = Derived {
                key,
                kept,
                indexed,
                ..other
            };
        }
        if rng.chance(60) {
            let at = rng.below(app.derived.len());
            let derived = &mut app.derived[at];
            derived.key = random_key(rng, tables);
            if derived.kept == Materialization::Each && !matches!(derived.key, Key::Row(_)) {
                derived.kept = Materialization::Always;
            }
            // Its readers still use the old key type.
            app.derived.iter_mut().for_each(|d| d.body.clear());
        }
        app.derived.push(random_derived(rng, tables));
        for at in 0..app.derived.len() {
            if app.derived[at].body.is_empty() || rng.chance(50) {
                app.derived[at].body = body::random(rng, &app, at, false);
            }
        }
        app
    }

    /// Generates a new version in which few derived values change, and gives versions to both.
    pub fn slightly_changed(&mut self, rng: &mut Rng) -> Self {
        let mut next = self.clone();
        if rng.chance(50) {
            next.derived.push(random_derived(rng, next.tables.len()));
        }
        for at in 0..next.derived.len() {
            if next.derived[at].body.is_empty() || rng.chance(20) {
                next.derived[at].body = body::random(rng, &next, at, false);
            }
        }
        let texts = [self.definitions(), next.definitions()].concat();
        for (at, derived) in self.derived.iter_mut().enumerate() {
            // During a backfill, a shared index also lists the cells that only the new code reads.
            let is_read =
                texts.contains(&format!("(D.d{at},")) || texts.contains(&format!("db.d{at}."));
            derived.versioned = !(derived.indexed && is_read) && rng.chance(90);
            next.derived[at].versioned = derived.versioned;
        }
        next
    }

    /// The bundle's source.
    pub fn text(&self) -> String {
        let named = self.tables.iter().enumerate();
        let refers: Vec<String> = named
            .map(|(at, table)| format!("t{at}: \"t{}\"", table.refers))
            .collect();
        let refers = format!("const REFERS = {{ {} }};\n", refers.join(", "));
        [HEAD, &self.definitions(), &refers, TAIL].concat()
    }

    /// The part of the source that is specific to this application.
    pub fn definitions(&self) -> String {
        let mut out = String::new();
        for (at, table) in self.tables.iter().enumerate() {
            let named = table.indexes.iter().enumerate();
            let indexes: Vec<String> = named
                .map(|(i, on)| format!("i{i}: {{ on: {on:?}, {} }}", TOTALS[(at + i) % 3]))
                .collect();
            let (to, indexes) = (table.refers, indexes.join(", "));
            let _ = writeln!(
                out,
                "table(\"t{at}\", {{ g: t.int(0, 3), w: t.int(-20, 20), b: t.bool(), \
                 s: t.text(4).optional(), ref: t.id(\"t{to}\").optional() }}, \
                 {{ indexes: {{ {indexes} }} }});"
            );
        }
        let _ = writeln!(out, "const D = {{}};");
        for (at, derived) in self.derived.iter().enumerate() {
            derived.write(&mut out, at);
        }
        out
    }
}

impl Key {
    /// The declaration of the key's fields.
    fn fields(self) -> String {
        match self {
            Self::Row(table) => format!("{{ id: t.id(\"t{table}\") }}"),
            Self::Group => "{ g: t.int() }".into(),
            Self::Pair => "{ g: t.int(), h: t.int() }".into(),
            Self::Text => "{ s: t.text() }".into(),
        }
    }
}

impl ResultType {
    /// The declared type, and the handler's last statement.
    fn text(self) -> (&'static str, &'static str) {
        match self {
            Self::Int => ("t.int()", "return acc;"),
            Self::Bounded => ("t.int(0, 80)", "return acc;"),
            Self::Coarse => ("t.int()", "return Math.floor(acc / 30);"),
            Self::Optional => (
                "t.int().optional()",
                "return acc % 3 === 0 ? undefined : acc;",
            ),
            Self::Number => ("t.number()", "return acc / 4;"),
            Self::Bool => ("t.bool()", "return acc % 2 === 0;"),
            Self::Text => ("t.text(3)", "return \"v\" + acc;"),
            Self::Json => ("t.json()", "return { acc, list: [acc % 5, null] };"),
        }
    }
}

impl Derived {
    fn write(&self, out: &mut String, at: usize) {
        let (ty, last) = self.result_type.text();
        let mut options = Vec::new();
        match (self.kept, self.key) {
            (Materialization::Each, Key::Row(table)) => {
                options.push(format!("materialize: {{ each: \"t{table}\" }}"));
            }
            (Materialization::Always, _) => options.push("materialize: \"always\"".into()),
            _ => {}
        }
        if self.indexed {
            options.push("index: \"byValue\"".into());
        }
        if self.rejects {
            options.push("onError: \"reject\"".into());
        } else if self.indexed {
            options.push("onError: \"store\"".into());
        }
        if self.versioned {
            let mut hash = DefaultHasher::new();
            self.body.hash(&mut hash);
            options.push(format!("version: \"{}\"", hash.finish()));
        }
        let (fields, options) = (self.key.fields(), options.join(", "));
        let _ = writeln!(
            out,
            "D.d{at} = derived(\"d{at}\", {fields}, {ty}, (db, key, get) => {{"
        );
        let _ = writeln!(out, "  let acc = 0;");
        for statement in &self.body {
            let _ = writeln!(out, "  {statement}");
        }
        let _ = writeln!(
            out,
            "  acc = mod(acc, 97);\n  {last}\n}}, {{ {options} }});"
        );
    }
}

const HEAD: &str = r#"import { derived, fault, mutation, query, t, table } from "@flower/sdk";
const mod = (n, m) => ((n % m) + m) % m;
const num = (v) => (typeof v === "number" ? Math.round(v) : v === null ? 5 : JSON.stringify(v).length);
"#;

const TAIL: &str = r#"
const idsOf = (db, name) => db[name].range().all().map(({ id }) => id);
function pick(db, name, at) {
  const ids = idsOf(db, name);
  return ids.length === 0 ? undefined : ids[at % ids.length];
}
function rowOf(db, { t, row, ref }) {
  return ref === undefined ? row : { ...row, ref: pick(db, REFERS[t], ref) };
}
function keyOf(db, { key, of, at }) {
  return of === undefined ? key : { id: pick(db, of, at) ?? "0000000000000000" };
}
function caught(act) {
  try {
    return { value: act() };
  } catch (e) {
    return { name: e.name, message: e.message, code: e.code, data: e.data };
  }
}
function read(range, { desc, n, skip, how }) {
  if (desc) range = range.desc();
  if (n !== undefined) range = range.take(n);
  if (skip !== undefined) range = range.skip(skip);
  if (how === "count") return range.count();
  if (how === "first") return range.first();
  return how === "page" ? range.page({ size: 3 }).rows : range.all();
}
const READS = {
  get: (db, op) => caught(() => db.get(D[op.d], keyOf(db, op))),
  need: (db, op) => db[op.d].get(keyOf(db, op)),
  top: (db, op) => read(db[op.d].byValue.range(op.where), op),
  scan: (db, op) => read(db[op.t][op.index].range(op.where), op),
};
const WRITES = {
  insert: (tx, op) => {
    if (tx[op.t].count() >= 9) tx[op.t].delete(idsOf(tx, op.t)[0]);
    return tx[op.t].insert(rowOf(tx, op));
  },
  patch: (tx, op, id) => tx[op.t].patch(id, rowOf(tx, op)),
  replace: (tx, op, id) => tx[op.t].replace(id, rowOf(tx, op)),
  delete: (tx, op, id) => tx[op.t].delete(id),
  // Moves, adds and deletes rows of the range that it goes over.
  each: (tx, op, id) => {
    const seen = [];
    for (const row of tx[op.t].i0.range()) {
      seen.push(row);
      const { id: own, ...fields } = row;
      if (op.at % 3 === 0) tx[op.t].delete(id);
      if (op.at % 3 === 1 && seen.length <= 2) tx[op.t].insert(fields);
      if (tx[op.t].get(own)) tx[op.t].patch(own, { g: (row.g + 1) % 4 });
    }
    return seen;
  },
  stop: () => fault.throw("stop", { data: { at: 1 } }),
  boom: () => {
    throw new Error("boom");
  },
};
function run(db, op) {
  if (READS[op.op]) return READS[op.op](db, op);
  const id = op.at === undefined ? undefined : pick(db, op.t, op.at);
  if (op.at !== undefined && id === undefined) return null;
  return WRITES[op.op](db, op, id);
}
export const step = mutation(
  { args: { ops: t.list(t.json()) }, errors: { stop: 409, odd: 422 } },
  (tx, { ops }) => ops.map((op) => run(tx, op)),
);
export const ask = query(
  { args: { ops: t.list(t.json()) }, errors: { odd: 422 } },
  (db, { ops }) => ops.map((op) => run(db, op)),
);
"#;

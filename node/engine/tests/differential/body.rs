//! Random handlers for derived values. Each statement adds to `acc` independently, so that
//! shrinking can remove any of them.

use super::{
    app::{App, Key},
    rng::Rng,
};

/// The names available to a handler's statements.
struct Scope<'a> {
    app: &'a App,
    at: usize,
    key: Key,
    recursive: bool,
    /// Whether `row`, the key's row, is defined.
    row: bool,
}

/// Generates the statements of derived value `at`. They read earlier derived values. In a
/// `recursive` application they also read this one and later ones, through references between rows.
pub fn random(rng: &mut Rng, app: &App, at: usize, recursive: bool) -> Vec<String> {
    let key = app.derived[at].key;
    let row = matches!(key, Key::Row(_)) && rng.chance(90);
    let scope = Scope {
        app,
        at,
        key,
        recursive,
        row,
    };
    let mut body = Vec::new();
    if let (Key::Row(table), true) = (key, row) {
        body.push(format!("const row = db.t{table}.get(key.id);"));
        body.push("acc += row ? row.w + 20 * row.g : 7;".into());
    }
    for _ in 0..1 + rng.below(4) {
        body.push(scope.statement(rng));
    }
    body
}

impl Scope<'_> {
    fn int(&self, rng: &mut Rng) -> String {
        let mut known = vec!["acc".to_owned(), rng.below(7).to_string()];
        match self.key {
            Key::Row(_) if self.row => {
                known.extend(["(row?.g ?? 1)", "(row?.w ?? 3)"].map(String::from));
            }
            Key::Row(_) => {}
            Key::Group => known.push("key.g".into()),
            Key::Pair => known.extend(["key.g", "key.h"].map(String::from)),
            Key::Text => known.push("key.s.length".into()),
        }
        let one = known[rng.below(known.len())].clone();
        if rng.chance(20) {
            let other = &known[rng.below(known.len())];
            return format!("{one} + {other}");
        }
        one
    }

    fn statement(&self, rng: &mut Rng) -> String {
        match rng.below(21) {
            0..=5 => self.range_term(rng),
            6..=13 => self.guarded_read(rng),
            14..=15 => self.fan_in(rng),
            16..=17 => self.outburst(rng),
            18 => self.pages(rng),
            19 => self.early_end(rng),
            _ => "try { acc += db.t0.count(); } catch (e) { acc += e.name.length; }".into(),
        }
    }

    /// A range or a merge of an index of table X, optionally descending, with an offset or limited.
    fn range(&self, rng: &mut Rng, table: usize) -> String {
        let index = rng.below(self.app.tables[table].indexes.len());
        let on = self.app.tables[table].indexes[index].clone();
        let equal = match rng.chance(30) {
            true => 0,
            false => 1 + rng.below(on.len()),
        };
        let call = if rng.chance(20) {
            let count = rng.below(4);
            let ranges = Vec::from_iter((0..count).map(|_| self.wanted(rng, table, &on, equal)));
            format!("merge([{}])", ranges.join(", "))
        } else {
            format!("range({})", self.wanted(rng, table, &on, equal))
        };
        let desc = if rng.chance(35) { ".desc()" } else { "" };
        let [skip, take] =
            [("skip", 15), ("take", 30)].map(|(method, percent)| match rng.chance(percent) {
                true => format!(".{method}({})", rng.between(1, 4)),
                false => String::new(),
            });
        format!("db.t{table}.i{index}.{call}{desc}{skip}{take}")
    }

    /// An equality prefix and an optional range. This gives both windows within one index value and
    /// windows that span several.
    fn wanted(&self, rng: &mut Rng, table: usize, on: &[&str], equal: usize) -> String {
        let mut parts = Vec::new();
        for field in &on[..equal] {
            parts.push(format!("{field}: {}", self.value(rng, table, field)));
        }
        match on.get(equal) {
            Some(field) if rng.chance(60) => {
                let low = rng.pick(&["gt", "gte"]);
                let high = rng.pick(&["lt", "lte"]);
                let value = self.value(rng, table, field);
                let bounds = match rng.below(3) {
                    0 => format!("{low}: {value}"),
                    1 => format!("{high}: {value}"),
                    _ => {
                        let other = self.value(rng, table, field);
                        format!("{low}: {value}, {high}: {other}")
                    }
                };
                parts.push(format!("{field}: {{ {bounds} }}"));
            }
            None if self.key == Key::Row(table) && rng.chance(40) => {
                let op = rng.pick(&["gt", "gte", "lt", "lte"]);
                parts.push(format!("id: {{ {op}: key.id }}"));
            }
            _ => {}
        }
        format!("{{ {} }}", parts.join(", "))
    }

    fn value(&self, rng: &mut Rng, table: usize, field: &str) -> String {
        let int = self.int(rng);
        match field {
            "g" => format!("mod({int}, 4)"),
            "w" => format!("mod({int}, 41) - 20"),
            "b" => format!("mod({int}, 2) === 0"),
            "s" => rng.pick(&["\"a\"", "\"b\"", "\"é\"", "null"]).into(),
            _ => format!("({}) ?? null", self.id(rng, self.app.tables[table].refers)),
        }
    }

    /// An expression for a row id of `table`, which may be absent.
    fn id(&self, rng: &mut Rng, table: usize) -> String {
        let mut known = Vec::new();
        if let Key::Row(own) = self.key {
            if own == table {
                known.push("key.id".to_owned());
            }
            if self.row && self.app.tables[own].refers == table {
                known.extend(["row?.ref".to_owned(), "row?.ref".to_owned()]);
            }
        }
        if known.is_empty() || rng.chance(20) {
            let op = rng.pick(&["gte", "lte"]);
            let int = self.int(rng);
            known.push(format!(
                "db.t{table}.i0.range({{ g: {{ {op}: mod({int}, 4) }} }}).first()?.id"
            ));
        }
        known[rng.below(known.len())].clone()
    }

    fn range_term(&self, rng: &mut Rng) -> String {
        let table = rng.below(self.app.tables.len());
        let range = self.range(rng, table);
        match rng.below(8) {
            0 => format!("acc += {range}.sum(\"w\");"),
            1 => format!("acc += {range}.sum((r) => r.w * 2 + r.g);"),
            2 | 3 => format!("acc += {range}.count();"),
            4 => format!("acc += {range}.first()?.w ?? 11;"),
            5 => format!("acc += {range}.all().reduce((n, r) => n * 2 + r.w, 0) % 1000;"),
            6 => format!("for (const r of {range}) {{ acc += r.w; if (r.b) break; }}"),
            _ => format!("for (const r of {range}) acc += (r.s ?? \"none\").length;"),
        }
    }

    fn pages(&self, rng: &mut Rng) -> String {
        let table = rng.below(self.app.tables.len());
        let range = self.range(rng, table);
        format!(
            "{{ const range = {range}; const one = range.page({{ size: 2 }}); acc += one.rows.length; \
             if (one.cursor !== null) acc += 10 + range.page({{ size: 1, cursor: one.cursor }}).rows[0].w; }}"
        )
    }

    fn targets(&self) -> usize {
        self.at
    }

    /// Reads another derived value, optionally in a `try` block or under a condition.
    fn guarded_read(&self, rng: &mut Rng) -> String {
        let Some(read) = self.read(rng) else {
            return self.range_term(rng);
        };
        match rng.below(10) {
            0..=4 => read,
            5..=6 => format!(
                "try {{ {read} }} catch (e) {{ acc += e.name.length + e.message.length % 7 \
                 + (e.code ? 50 + e.data.acc : 0); }}"
            ),
            7..=8 => {
                let int = self.int(rng);
                format!("if (mod({int}, 3) !== 1) {{ {read} }}")
            }
            _ => format!("if (mod(acc, 2) === 0) {{ {read} }}"),
        }
    }

    fn read(&self, rng: &mut Rng) -> Option<String> {
        if self.recursive
            && rng.chance(60)
            && let Some(read) = self.recursion(rng)
        {
            return Some(read);
        }
        let target = match self.targets() {
            0 => return None,
            n => rng.below(n),
        };
        let get = |key: &str| match target % 2 {
            0 => format!("acc += num(get(D.d{target}, {key}));"),
            _ => format!("acc += 2 * num(db.d{target}.get({key}));"),
        };
        Some(match self.app.derived[target].key {
            Key::Row(table) => {
                let id = self.id(rng, table);
                format!("{{ const id = {id}; if (id) {} }}", get("{ id }"))
            }
            key => get(&self.plain_key(rng, key)),
        })
    }

    fn plain_key(&self, rng: &mut Rng, key: Key) -> String {
        let (one, two) = (self.int(rng), self.int(rng));
        match key {
            Key::Text => format!("{{ s: [\"a\", \"b\", \"\"][mod({one}, 3)] }}"),
            Key::Pair => format!("{{ h: mod({two}, 3), g: mod({one}, 4) }}"),
            Key::Row(_) | Key::Group => format!("{{ g: mod({one}, 4) }}"),
        }
    }

    /// Reads this derived value or a later one through `row.ref`, which creates a cycle if the rows
    /// form one.
    fn recursion(&self, rng: &mut Rng) -> Option<String> {
        let Key::Row(own) = self.key else { return None };
        let to = self.app.tables[own].refers;
        let found: Vec<usize> = (self.at..self.app.derived.len())
            .filter(|at| self.app.derived[*at].key == Key::Row(to))
            .collect();
        if !self.row || found.is_empty() {
            return None;
        }
        let target = found[rng.below(found.len())];
        Some(format!(
            "if (row?.ref) acc += num(get(D.d{target}, {{ id: row.ref }}));"
        ))
    }

    /// Reads one cell for each of several rows.
    fn fan_in(&self, rng: &mut Rng) -> String {
        if self.targets() == 0 {
            return self.range_term(rng);
        }
        let target = rng.below(self.targets());
        let table = rng.below(self.app.tables.len());
        let (table, key) = match self.app.derived[target].key {
            Key::Row(of) => (of, "{ id: r.id }"),
            Key::Group => (table, "{ g: r.g }"),
            Key::Pair => (table, "{ g: r.g, h: mod(r.w, 3) }"),
            Key::Text => (table, "{ s: r.s ?? \"\" }"),
        };
        let range = self.range(rng, table);
        match rng.chance(50) {
            true => format!("for (const r of {range}) acc += num(get(D.d{target}, {key}));"),
            false => format!("acc += {range}.sum((r) => num(get(D.d{target}, {key})));"),
        }
    }

    /// Throws for some values.
    fn outburst(&self, rng: &mut Rng) -> String {
        let n = rng.below(9);
        let failure = match rng.below(4) {
            0 => "throw new Error(\"bad \" + acc);",
            1 => "throw fault(\"odd\", { data: { acc } });",
            2 => "throw new RangeError(\"far\");",
            _ => "return new Map();",
        };
        format!("if (mod(acc, 9) === {n}) {failure}")
    }

    /// Returns early for some values, so that later dependencies disappear.
    fn early_end(&self, rng: &mut Rng) -> String {
        let n = rng.below(5);
        format!("if (mod(acc, 5) === {n}) return null;")
    }
}

//! Computes the differences between two manifests, and which of them can invalidate rows.

use flower_api::{
    actions::Action,
    manifest::{Derived, FieldType, Index, Manifest, Materialize, Table},
};

use crate::data::types;

/// One difference. Names are `table` or `table.index` or `table.field`.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Change {
    AddTable(String),
    DropTable(String),
    /// All existing rows remain valid.
    Fits {
        table: String,
        what: String,
    },
    /// Some rows could become invalid. Allowed if none of the existing ones does.
    Breaks {
        table: String,
        what: String,
    },
    AddIndex {
        table: String,
        index: String,
        on: Vec<String>,
    },
    DropIndex {
        table: String,
        index: String,
    },
    /// A change to functions that affects no rows.
    Code(String),
}

/// Whether every stored or returned value of `old` is valid as `new`.
pub(super) fn widens(old: &FieldType, new: &FieldType) -> bool {
    use FieldType as T;
    let at_most = |old: &Option<u64>, new: &Option<u64>| match (old, new) {
        (_, None) => true,
        (Some(old), Some(new)) => old <= new,
        (None, Some(_)) => false,
    };
    match (old, new) {
        (old, new) if old == new => true,
        (T::Optional { inner: old }, T::Optional { inner: new }) => widens(old, new),
        (T::Default { inner, .. }, new) => widens(inner, new),
        (old, T::Optional { inner } | T::Default { inner, .. }) => widens(old, inner),
        (T::Union { members }, new) => members.iter().all(|old| widens(old, new)),
        (old, T::Union { members }) => members.iter().any(|new| widens(old, new)),
        (T::Text { max: old }, T::Text { max: new }) => at_most(old, new),
        (T::OneOf { .. }, T::Text { max: None }) => true,
        (T::OneOf { values: old }, T::OneOf { values: new }) => {
            old.iter().all(|value| new.contains(value))
        }
        (T::Int { .. } | T::Time, T::Number) => true,
        (T::Int { min: a, max: b }, T::Int { min: c, max: d }) => {
            let below = c.is_none_or(|c| a.is_some_and(|a| c <= a));
            let above = d.is_none_or(|d| b.is_some_and(|b| d >= b));
            below && above
        }
        (T::List { item: old, max: a }, T::List { item: new, max: b }) => {
            widens(old, new) && at_most(a, b)
        }
        (T::Record { fields: old }, T::Record { fields: new }) => {
            let kept = old.iter().all(|(name, ty)| {
                new.iter()
                    .any(|(other, new)| other == name && widens(ty, new))
            });
            let optional = |ty: &FieldType| matches!(ty, T::Optional { .. });
            let added = new
                .iter()
                .filter(|(name, _)| old.iter().all(|(other, _)| other != name));
            kept && added.into_iter().all(|(_, ty)| optional(ty))
        }
        _ => false,
    }
}

/// The type as a caller sees it: a value with a default may be left out.
pub(super) fn input_type(ty: &FieldType) -> FieldType {
    use FieldType as T;
    let boxed = |ty| Box::new(input_type(ty));
    match ty {
        T::Optional { inner } | T::Default { inner, .. } => T::Optional {
            inner: boxed(inner),
        },
        T::List { item, max } => T::List {
            item: boxed(item),
            max: *max,
        },
        T::Union { members } => T::Union {
            members: members.iter().map(input_type).collect(),
        },
        T::Record { fields } => T::Record {
            fields: fields
                .iter()
                .map(|(name, ty)| (name.clone(), input_type(ty)))
                .collect(),
        },
        _ => ty.clone(),
    }
}

/// The type that existing rows must have in a field. Reads supply a default, so rows may lack the
/// field, unless the default changes: that would silently change those rows.
pub(super) fn stored_type(old: Option<&FieldType>, new: &FieldType) -> FieldType {
    match (old.and_then(FieldType::default_value), new) {
        (Some(before), FieldType::Default { inner, value }) if before != value => (**inner).clone(),
        (_, FieldType::Default { inner, .. }) => FieldType::Optional {
            inner: inner.clone(),
        },
        _ => new.clone(),
    }
}

/// The fields with defaults that an index uses.
pub(super) fn defaults_of(table: &Table, index: &Index) -> Vec<(String, FieldType)> {
    let used = index.fields();
    let field = |name: &String| Some((name.clone(), table.field(name)?.clone()));
    used.filter_map(field)
        .filter(|(_, ty)| ty.default_value().is_some())
        .collect()
}

/// The table with the field names that it has in `new`.
pub(super) fn with_new_names(old: &Table, new: &Table) -> Table {
    let mut table = old.clone();
    for (field, former) in (new.renamed.iter()).filter(|(field, _)| old.field(field).is_none()) {
        let found = table.fields.iter_mut().find(|(name, _)| name == former);
        found
            .into_iter()
            .for_each(|(name, _)| name.clone_from(field));
    }
    table
}

fn renames(name: &str, old: &Table, new: &Table, out: &mut Vec<Change>) {
    for (field, former) in &new.renamed {
        if old.field(former).is_some() && old.field(field).is_none() {
            let (table, what) = (name.to_owned(), format!("renames '{former}' to '{field}'"));
            out.push(Change::Fits { table, what });
        }
    }
    for (field, former) in &old.renamed {
        if new.renamed.get(field) != Some(former) {
            let what = format!("stops reading '{field}' under its former name '{former}'");
            let table = name.to_owned();
            out.push(Change::Breaks { table, what });
        }
    }
}

fn fields(name: &str, old: &Table, new: &Table, out: &mut Vec<Change>) {
    renames(name, old, new, out);
    let old = &with_new_names(old, new);
    let mut add = |fits: bool, what: String| {
        let table = name.to_owned();
        out.push(match fits {
            true => Change::Fits { table, what },
            false => Change::Breaks { table, what },
        });
    };
    for (field, ty) in &new.fields {
        match old.field(field) {
            None if matches!(ty, FieldType::Optional { .. }) => {
                add(true, format!("adds the optional field '{field}'"));
            }
            None if ty.default_value().is_some() => {
                add(true, format!("adds the field '{field}' with a default"))
            }
            None => add(false, format!("adds the required field '{field}'")),
            Some(before) if before == ty => {}
            Some(before) if widens(&stored_type(None, before), &stored_type(Some(before), ty)) => {
                add(true, format!("widens '{field}'"));
            }
            Some(before)
                if before.default_value().is_some() && before.required() == ty.required() =>
            {
                let advice = "older rows must store it first: call patch(id, {}) on each";
                add(
                    false,
                    format!("changes the default of '{field}' ({advice})"),
                );
            }
            Some(before) => {
                let (before, after) = (types::name(before), types::name(ty));
                let what = if before == after {
                    format!("narrows '{field}' ({after})")
                } else {
                    format!("changes '{field}' from {before} to {after}")
                };
                add(false, what);
            }
        }
    }
    if old.expires != new.expires {
        let what = match &new.expires {
            Some(field) => expiry(field),
            None => "no longer deletes expired rows".into(),
        };
        add(true, what);
    }
    if old.on_delete != new.on_delete {
        add(true, "changes its onDelete rules".into());
    }
    for field in new
        .on_delete
        .keys()
        .filter(|field| old.field(field).is_some())
    {
        if !old.on_delete.contains_key(field) {
            let advice = format!("`flower data {name} --orphans {field}` lists them");
            add(
                true,
                format!("does not check the existing ids in '{field}' for deleted rows; {advice}"),
            );
        }
    }
    for (field, _) in old.fields.iter().filter(|(f, _)| new.field(f).is_none()) {
        add(false, format!("removes the field '{field}'"));
    }
}

/// Describes the expiry that a table gains.
pub(super) fn expiry(field: &str) -> String {
    format!("deletes its rows once '{field}' has passed")
}

fn indexes(name: &str, old: Option<&Table>, new: &Table, out: &mut Vec<Change>) {
    let table = name.to_owned();
    // An index is rebuilt when a default or a former name changes, because older rows are
    // indexed by those.
    let definition = |table: &Table, index: &str| {
        let declared = table.indexes.get(index)?;
        let defaults = defaults_of(table, declared).into_iter();
        let defaults: Vec<_> = defaults
            .map(|(name, ty)| (name, ty.default_value().cloned()))
            .collect();
        let former = declared
            .fields()
            .map(|field| table.renamed.get(field).cloned());
        Some((declared.clone(), defaults, Vec::from_iter(former)))
    };
    let changed =
        |index: &str| old.and_then(|old| definition(old, index)) != definition(new, index);
    for index in old.into_iter().flat_map(|old| old.indexes.keys()) {
        if changed(index) {
            let (table, index) = (table.clone(), index.clone());
            out.push(Change::DropIndex { table, index });
        }
    }
    for (index, declared) in &new.indexes {
        if changed(index) {
            let used = declared
                .fields()
                .filter(|field| declared.on.contains(field) || !declared.sum.contains(field));
            let (table, index, on) = (table.clone(), index.clone(), used.cloned().collect());
            out.push(Change::AddIndex { table, index, on });
        }
    }
}

/// Describes the change to a derived value's declaration, if any.
pub(super) fn declaration(name: &str, old: Option<&Derived>, new: &Derived) -> Option<String> {
    let Some(old) = old else {
        return Some(format!("adds derived value {name}"));
    };
    let version = new.version.clone();
    if *new
        == (Derived {
            version,
            ..old.clone()
        })
    {
        return None;
    }
    let mut what = format!("changes the declaration of derived value {name}");
    let always = |derived: &Derived| derived.materialize == Materialize::Always;
    if always(old) && always(new) && !keeps_keys(old, new) {
        what += "; its key changes: stored cells that do not match the new key are dropped until a \
             mutation reads them again";
    }
    Some(what)
}

/// Whether every key of `old` is a valid key of `new`.
fn keeps_keys(old: &Derived, new: &Derived) -> bool {
    let fits = |(name, ty): &(String, FieldType)| {
        let mut fields = new.key.iter();
        fields.any(|(other, new)| other == name && widens(ty, new))
    };
    old.key.len() == new.key.len() && old.key.iter().all(fits)
}

fn derived(old: &Manifest, new: &Manifest, out: &mut Vec<Change>) {
    for (name, derived) in &new.derived {
        let what = declaration(name, old.derived.get(name), derived);
        out.extend(what.map(Change::Code));
    }
    for name in old.derived.keys() {
        if !new.derived.contains_key(name) {
            out.push(Change::Code(format!("removes derived value {name}")));
        }
    }
}

fn code(old: &Manifest, new: &Manifest, out: &mut Vec<Change>) {
    for (name, kind) in &new.files {
        if old.files.get(name).is_some_and(|before| before != kind) {
            let what = format!("changes the limits or the rules of files {name}");
            out.push(Change::Code(what));
        }
    }
    for (name, function) in &new.functions {
        match old.functions.get(name) {
            None => out.push(Change::Code(format!("adds function {name}"))),
            Some(before) if before != function => {
                out.push(Change::Code(format!(
                    "changes the declaration of function {name}"
                )));
            }
            Some(_) => {}
        }
    }
    for name in old
        .functions
        .keys()
        .filter(|name| !new.functions.contains_key(*name))
    {
        out.push(Change::Code(format!("removes function {name}")));
    }
}

fn actions(old: &Manifest, new: &Manifest, out: &mut Vec<Change>) {
    let mut add = |what: String| out.push(Change::Code(what));
    let kind = |action: &Action| {
        if action.endpoint {
            "endpoint"
        } else {
            "action"
        }
    };
    for (name, action) in &new.actions {
        match old.actions.get(name) {
            None => add(format!("adds {} {name}", kind(action))),
            Some(before) if before != action => {
                add(format!(
                    "changes the declaration of {} {name}",
                    kind(action)
                ));
            }
            Some(_) => {}
        }
    }
    for (name, action) in &old.actions {
        if !new.actions.contains_key(name) {
            add(format!("removes {} {name}", kind(action)));
        }
    }
}

/// All differences from `old` to `new`.
pub(super) fn diff(old: &Manifest, new: &Manifest) -> Vec<Change> {
    let mut out = Vec::new();
    for (name, table) in &new.tables {
        match old.tables.get(name) {
            None => {
                out.push(Change::AddTable(name.clone()));
                indexes(name, None, table, &mut out);
            }
            Some(before) => {
                fields(name, before, table, &mut out);
                indexes(name, Some(before), table, &mut out);
            }
        }
    }
    for name in old
        .tables
        .keys()
        .filter(|name| !new.tables.contains_key(*name))
    {
        out.push(Change::DropTable(name.clone()));
    }
    derived(old, new, &mut out);
    code(old, new, &mut out);
    actions(old, new, &mut out);
    out.extend(super::jobs::changes(old, new).into_iter().map(Change::Code));
    out
}

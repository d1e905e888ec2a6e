//! Builds a validated [`Manifest`] from the SDK's description of a bundle.

mod actions;
mod files;
mod rules;

use std::collections::{BTreeMap, BTreeSet};

use flower_api::{
    actions::{Action, Variable},
    files::FileKind,
    jobs::{Declaration, MAX_DECLARATIONS},
    limits,
    manifest::{Derived, FieldType, Function, Index, Manifest, Materialize, Table},
    migrations::Migration,
};
use serde::Deserialize;

use super::BundleError;
use crate::data::types;

/// Names that are reserved for members of `db`, and so cannot name a table or index.
const TAKEN: [&str; 11] = [
    "now", "random", "uuid", "get", "insert", "patch", "replace", "delete", "range", "all", "count",
];
/// The maximum length of a name.
const NAME_CHARS: usize = 64;
/// The maximum nesting depth of a type.
const DEPTH: usize = 16;

#[derive(Deserialize)]
struct BundleDescription {
    tables: Vec<(String, Table)>,
    derived: Vec<(String, Derived)>,
    functions: Vec<(String, Function)>,
    jobs: Vec<(String, Declaration, FieldType)>,
    actions: Vec<(String, Action, actions::Retries)>,
    variables: Vec<(String, Variable)>,
    migrations: Vec<Migration>,
    files: Vec<(String, FileKind)>,
    problems: Vec<String>,
    /// Arguments and options in declarations that have no effect.
    ignored: Vec<String>,
}

/// Where a bundle comes from, which decides how strictly it is checked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// It is being deployed for the first time.
    New,
    /// It was deployed before, so the ignored arguments and options of that time are tolerated.
    Stored,
}

/// Builds and validates the manifest from the output of `describe`.
pub(super) fn manifest(described: &str, origin: Origin) -> Result<Manifest, BundleError> {
    let described: BundleDescription = serde_json::from_str(described)
        .map_err(|e| BundleError::one(format!("a declaration is malformed: {e}")))?;
    let mut problems = described.problems;
    if origin == Origin::New {
        problems.extend(described.ignored);
        problems.extend(
            described
                .jobs
                .iter()
                .filter_map(|(name, job, _)| mistyped_schedule(name, job)),
        );
    }
    let mut manifest = Manifest::default();
    for (name, table) in described.tables {
        if manifest.tables.insert(name.clone(), table).is_some() {
            let name = cut(&name);
            problems.push(format!("table '{name}' is declared twice"));
        }
    }
    for (name, derived) in described.derived {
        if manifest.tables.contains_key(&name) {
            problems.push(format!(
                "'{name}' is declared as a table and as a derived value; they share one namespace"
            ));
        }
        if manifest.derived.insert(name.clone(), derived).is_some() {
            problems.push(format!("derived value '{name}' is declared twice"));
        }
    }
    manifest.functions = described.functions.into_iter().collect::<BTreeMap<_, _>>();
    manifest.migrations = described.migrations;
    check(&manifest, &mut problems);
    rules::check_migrations(&manifest, &mut problems);
    rules::add_indexes(&mut manifest);
    files::add(&mut manifest, described.files);
    add_jobs(&mut manifest, described.jobs, &mut problems);
    actions::add(&mut manifest, described.actions, &mut problems);
    actions::add_variables(&mut manifest, described.variables, &mut problems);
    if manifest.functions.is_empty() && manifest.actions.is_empty() && manifest.files.is_empty() {
        let advice = "add `export const name = query({…}, (db, args) => …)`, or `export * from` a \
                      module that has some; functions within an exported object do not count";
        problems.insert(0, format!("the bundle exports no functions; {advice}"));
    }
    if problems.is_empty() {
        Ok(manifest)
    } else {
        Err(BundleError { problems })
    }
}

fn mistyped_schedule(name: &str, job: &Declaration) -> Option<String> {
    let schedule = job.schedule.as_deref()?;
    let meaning = flower_api::schedule::meaning_of_typo(schedule)?;
    Some(format!(
        "cron {name}: the schedule '{schedule:.256}' looks mistyped; correct it. As it stands, it would run as '{meaning:.256}'"
    ))
}

/// Runs after [`check`], because hidden tables have reserved names and a limit of their own.
fn add_jobs(
    manifest: &mut Manifest,
    jobs: Vec<(String, Declaration, FieldType)>,
    problems: &mut Vec<String>,
) {
    if jobs.len() > MAX_DECLARATIONS {
        return problems.push(format!(
            "the bundle declares {} timers, cron schedules and queues; the limit is {MAX_DECLARATIONS}",
            jobs.len()
        ));
    }
    for (name, declaration, payload) in jobs {
        let kind = declaration.kind;
        check_name(&format!("a {kind}"), &name, problems);
        check_type(manifest, &format!("{kind} {name}"), &payload, 0, problems);
        problems.extend(crate::jobs::schema::declare(manifest, &name, declaration, payload).err());
    }
}

fn check(manifest: &Manifest, problems: &mut Vec<String>) {
    if manifest.tables.len() > limits::TABLES {
        let (n, most) = (manifest.tables.len(), limits::TABLES);
        problems.push(format!(
            "the bundle declares {n} tables; the limit is {most}"
        ));
    }
    for (name, table) in &manifest.tables {
        check_name("a table", name, problems);
        check_table(manifest, name, table, problems);
        rules::check_fields(name, table, problems);
    }
    if manifest.derived.len() > limits::TABLES {
        let (n, most) = (manifest.derived.len(), limits::TABLES);
        problems.push(format!(
            "the bundle declares {n} derived values; the limit is {most}"
        ));
    }
    for (name, derived) in &manifest.derived {
        check_name("a derived value", name, problems);
        check_derived(manifest, name, derived, problems);
    }
    for (name, function) in &manifest.functions {
        if name == "default" {
            problems.push("a function needs a name: export it as `export const name = …`".into());
        } else if !name.splitn(2, '.').all(is_name) {
            let name = cut(name);
            problems.push(format!("'{name}' is not a valid function name"));
        }
        check_function(manifest, name, function, problems);
    }
}

fn is_name(name: &str) -> bool {
    let mut chars = name.chars();
    chars
        .next()
        .is_some_and(|c| c.is_ascii_alphabetic() || c == '_')
        && chars.all(|c| c.is_ascii_alphanumeric() || c == '_')
        && name.len() <= NAME_CHARS
        && !name.starts_with("__")
}

/// Truncates an invalid, overlong name for an error message.
fn cut(name: &str) -> String {
    match name.char_indices().nth(NAME_CHARS) {
        Some((end, _)) => format!("{}…", &name[..end]),
        None => name.to_owned(),
    }
}

/// `what` describes the named item and includes its article.
fn check_name(what: &str, name: &str, problems: &mut Vec<String>) {
    if !is_name(name) {
        problems.push(format!(
            "'{}' is not a valid name for {what}: use at most {NAME_CHARS} letters, digits and \
             underscores, starting with a letter",
            cut(name)
        ));
    } else if TAKEN.contains(&name) {
        problems.push(format!(
            "{what} cannot be called '{name}': the name is reserved"
        ));
    }
}

fn check_table(manifest: &Manifest, name: &str, table: &Table, problems: &mut Vec<String>) {
    let mut seen = BTreeSet::new();
    for (field, ty) in &table.fields {
        let at = format!("{}.{}", cut(name), cut(field));
        if !is_name(field) {
            problems.push(format!("'{at}' is not a valid field name"));
        }
        if field == "id" {
            problems.push(format!(
                "'{at}': the id field is added automatically; remove it"
            ));
        }
        if !seen.insert(field) {
            problems.push(format!("field '{at}' is declared twice"));
        }
        check_type(manifest, &at, ty, 0, problems);
    }
    if table.indexes.len() > limits::INDEXES {
        let (n, most) = (table.indexes.len(), limits::INDEXES);
        problems.push(format!(
            "table '{name}' has {n} indexes; the limit is {most}"
        ));
    }
    for (index, declared) in &table.indexes {
        check_name("an index", index, problems);
        check_index(name, index, declared, table, problems);
    }
}

fn check_index(
    name: &str,
    index: &str,
    declared: &Index,
    table: &Table,
    problems: &mut Vec<String>,
) {
    let at = format!("index {name}.{index}");
    rules::check_search(&at, declared, table, problems);
    if declared.on.is_empty() && declared.search.is_none()
        || declared.on.len() > limits::INDEX_FIELDS
    {
        problems.push(format!(
            "{at} must name 1 to {} fields",
            limits::INDEX_FIELDS
        ));
    }
    let mut seen = BTreeSet::new();
    for field in &declared.on {
        if !seen.insert(field) {
            problems.push(format!("{at} names '{field}' twice"));
        }
        match table.fields.iter().find(|(f, _)| f == field) {
            None if field == "id" => {
                problems.push(format!(
                    "{at}: id is implicitly the last field of every index; remove it"
                ));
            }
            None => problems.push(format!("{at}: table {name} has no field '{field}'")),
            Some((_, ty)) if !indexable(items_of(ty)) => problems.push(format!(
                "{at}: '{field}' cannot be indexed, because records, JSON and nested lists are not sortable"
            )),
            Some(_) => {}
        }
    }
    if table.lists_in(declared) > 1 {
        problems.push(format!(
            "{at} names several lists; an index can have only one"
        ));
    }
    if declared.sum.len() > limits::INDEX_FIELDS {
        problems.push(format!(
            "{at} can sum at most {} fields",
            limits::INDEX_FIELDS
        ));
    }
    for field in &declared.sum {
        if !table.field(field).is_some_and(types::is_numeric) {
            problems.push(format!(
                "{at}: cannot sum '{}', which is not a numeric field of {name}",
                cut(field)
            ));
        }
    }
}

/// The type of a list's items, or the type itself if it is not a list.
fn items_of(ty: &FieldType) -> &FieldType {
    match ty.required() {
        FieldType::List { item, .. } => item,
        ty => ty,
    }
}

/// Whether the values of a type can be sorted.
fn indexable(ty: &FieldType) -> bool {
    match ty.required() {
        FieldType::Union { members } => members.iter().all(indexable),
        FieldType::Json | FieldType::List { .. } | FieldType::Record { .. } => false,
        _ => true,
    }
}

fn check_derived(manifest: &Manifest, name: &str, derived: &Derived, problems: &mut Vec<String>) {
    let at = format!("derived value '{name}'");
    if derived.key.is_empty() || derived.key.len() > limits::KEY_FIELDS {
        let most = limits::KEY_FIELDS;
        problems.push(format!("{at} must have a key of 1 to {most} fields"));
    }
    for (field, ty) in &derived.key {
        if field == "value" || !is_name(field) {
            problems.push(format!("{at}: '{field}' is not a valid key field name"));
        }
        if matches!(ty, FieldType::Optional { .. }) || !indexable(ty) {
            problems.push(format!(
                "{at}: key field '{field}' must be a required id, text, int, number, time, bool or oneOf"
            ));
        }
        check_type(manifest, &format!("{name}({field})"), ty, 0, problems);
    }
    check_type(
        manifest,
        &format!("the value of {name}"),
        &derived.value,
        0,
        problems,
    );
    if let Materialize::Each(table) = &derived.materialize
        && derived.home() != Some(table)
    {
        problems.push(format!(
            "{at} is stored for each row of {table}: its key must be one field, t.id(\"{table}\")"
        ));
    }
    if let Some(index) = &derived.index {
        check_name("an index", index, problems);
        if derived.materialize == Materialize::Demand {
            problems.push(format!(
                "{at} has an index: materialize must be \"always\" or {{ each: table }}"
            ));
        }
        if !indexable(&derived.value) {
            problems.push(format!(
                "{at} cannot have an index, because lists, records and JSON are not sortable"
            ));
        }
    }
}

fn check_function(
    manifest: &Manifest,
    name: &str,
    function: &Function,
    problems: &mut Vec<String>,
) {
    if let Some(args) = &function.args {
        if !matches!(args, FieldType::Record { .. }) {
            problems.push(format!("the args of '{name}' must be an object of types"));
        }
        check_type(manifest, &format!("args of {name}"), args, 0, problems);
    }
    if let Some(returns) = &function.returns {
        check_type(
            manifest,
            &format!("returns of {name}"),
            returns,
            0,
            problems,
        );
    }
    for (fault, status) in &function.errors {
        if !(400..600).contains(status) {
            problems.push(format!(
                "fault '{fault}' of '{name}' has status {status}; it must be 400 to 599"
            ));
        }
        let fine = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if fault.is_empty() || fault.len() > NAME_CHARS || !fault.chars().all(fine) {
            problems.push(format!(
                "fault '{fault}' of '{name}': use at most {NAME_CHARS} lower-case letters, digits and hyphens"
            ));
        }
    }
}

fn check_type(
    manifest: &Manifest,
    at: &str,
    ty: &FieldType,
    depth: usize,
    problems: &mut Vec<String>,
) {
    if depth > DEPTH {
        problems.push(format!(
            "{at}: types can be nested at most {DEPTH} levels deep"
        ));
        return;
    }
    let below = depth + 1;
    match ty {
        FieldType::Id { table } if !manifest.tables.contains_key(table) => {
            problems.push(format!(
                "{at}: t.id(\"{table}\") names a table that is not declared"
            ));
        }
        FieldType::Int {
            min: Some(min),
            max: Some(max),
        } if min > max => {
            problems.push(format!(
                "{at}: t.int({min}, {max}) has a minimum above its maximum"
            ));
        }
        FieldType::OneOf { values } if values.is_empty() => {
            problems.push(format!("{at}: t.oneOf() requires at least one string"));
        }
        FieldType::Optional { inner } => check_type(manifest, at, inner, below, problems),
        FieldType::Union { members } => {
            for member in members {
                check_type(manifest, at, member, below, problems);
            }
        }
        FieldType::Default { inner, value } => {
            check_type(manifest, at, inner, below, problems);
            let mut errors = types::Errors::default();
            types::check(inner, value, "", &mut errors);
            if !errors.0.is_empty() {
                problems.push(format!("{at}: invalid default: {}", errors.text()));
            }
        }
        FieldType::List { item, .. } => {
            check_type(manifest, &format!("{at}[]"), item, below, problems);
        }
        FieldType::Record { fields } => {
            for (field, ty) in fields {
                check_type(manifest, &format!("{at}.{field}"), ty, below, problems);
            }
        }
        _ => {}
    }
}

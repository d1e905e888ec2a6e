//! A bundle's manifest: its tables, indexes, derived values, functions and their types. It is
//! extracted by loading the bundle, stored with the deployment, and compared with the next one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    access::Allow,
    actions::{Action, Variable},
    features::FeatureLevel,
    files::FileKind,
    jobs::Declaration,
    migrations::Migration,
};

/// The declarations of a bundle.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// Tables by name.
    pub tables: BTreeMap<String, Table>,
    /// Derived values by name; they share one namespace with the tables.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub derived: BTreeMap<String, Derived>,
    /// Functions by name.
    pub functions: BTreeMap<String, Function>,
    /// Timers, cron schedules and queues by name. Their hidden tables are in `tables`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub jobs: BTreeMap<String, Declaration>,
    /// Actions and HTTP endpoints by name. Each action also has a queue in `jobs`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub actions: BTreeMap<String, Action>,
    /// Variables and secrets by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub variables: BTreeMap<String, Variable>,
    /// Kinds of files by name. Each has a table of that name in `tables`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, FileKind>,
    /// Migrations, in the order in which they run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub migrations: Vec<Migration>,
    /// By table, the fields that rows keep although the bundle does not declare them, because it was
    /// deployed as a rollback.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub dormant: DormantFields,
}

impl Manifest {
    /// The level from which all members can run it.
    pub fn feature_level(&self) -> FeatureLevel {
        match self.dormant.is_empty() && self.jobs.values().all(|job| job.runs_in.is_none()) {
            true => FeatureLevel::BASELINE,
            false => FeatureLevel::SUPPORTED,
        }
    }
}

/// Types by table and field.
pub type DormantFields = BTreeMap<String, BTreeMap<String, FieldType>>;

/// A table.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Table {
    /// Fields by name, in order of declaration.
    pub fields: Vec<(String, FieldType)>,
    /// Indexes by name.
    pub indexes: BTreeMap<String, Index>,
    /// By field, what happens to a row when the row that the field refers to is deleted.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub on_delete: BTreeMap<String, OnDelete>,
    /// By field, the former name under which older rows store it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub renamed: BTreeMap<String, String>,
    /// The field with the time at which a row is deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
}

/// The effect of deleting a row on the rows that refer to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum OnDelete {
    /// The deletion fails.
    Restrict,
    /// They are deleted too.
    Cascade,
    /// They lose the field, or the item of a list.
    Clear,
}

/// The searchable fields of a text index.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Search {
    /// Field names, each with its weight in the ranking.
    pub fields: Vec<(String, u8)>,
    /// The version of the tokenizer and the ranking that it asks for. A new index may get a later one.
    pub version: u32,
}

impl Table {
    /// The type of a field.
    pub fn field(&self, name: &str) -> Option<&FieldType> {
        let found = self.fields.iter().find(|(field, _)| field == name);
        found.map(|(_, ty)| ty)
    }

    /// The table that a field refers to, directly or through the items of a list.
    pub fn target(&self, field: &str) -> Option<&str> {
        let ty = match self.field(field)?.required() {
            FieldType::List { item, .. } => item.required(),
            ty => ty,
        };
        match ty {
            FieldType::Id { table } => Some(table),
            _ => None,
        }
    }

    /// The number of list fields in an index.
    pub fn lists_in(&self, index: &Index) -> usize {
        let types = index.on.iter().filter_map(|name| self.field(name));
        types
            .filter(|ty| matches!(ty.required(), FieldType::List { .. }))
            .count()
    }
}

/// An ordered index. A range reads it by an equality prefix and bounds on one more field.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Index {
    /// Field names, in order; the row's id is the implicit last.
    pub on: Vec<String>,
    /// Whether two rows must differ in these fields. Absent values never conflict.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unique: bool,
    /// Whether a count is maintained for every prefix of the fields.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub count: bool,
    /// Numeric fields whose sums are maintained for every prefix, along with the count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sum: Vec<String>,
    /// Present in a text index. A search must then give a value for every field of `on`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub search: Option<Search>,
}

impl Index {
    /// Whether counts or sums are maintained.
    pub fn has_totals(&self) -> bool {
        self.count || !self.sum.is_empty()
    }

    /// The fields that it sorts by, sums or searches.
    pub fn fields(&self) -> impl Iterator<Item = &String> {
        let searched = self.search.iter().flat_map(|search| &search.fields);
        let searched = searched.map(|(field, _)| field);
        self.on.iter().chain(&self.sum).chain(searched)
    }
}

/// A value that a function of the bundle computes from rows and other derived values, one
/// for each key.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Derived {
    /// Fields of the key, in order.
    pub key: Vec<(String, FieldType)>,
    /// Type of the value.
    pub value: FieldType,
    /// Which of its cells are stored.
    #[serde(default)]
    pub materialize: Materialize,
    /// Name of the index over its values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<String>,
    /// How errors are handled.
    #[serde(default)]
    pub on_error: OnError,
    /// While this and the declarations of its inputs stay the same, deployments keep its cells.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

impl Derived {
    /// The table next to whose rows the cells are stored, if the key is a single row id.
    pub fn home(&self) -> Option<&str> {
        match self.key.as_slice() {
            [(_, FieldType::Id { table })] => Some(table),
            _ => None,
        }
    }
}

/// Which cells of a derived value are stored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Materialize {
    /// Those that a stored cell reads.
    #[default]
    Demand,
    /// One for each row of the table.
    Each(String),
    /// Each cell from its first read in a mutation until its own reads find nothing.
    Always,
}

/// How a derived function's errors are handled.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum OnError {
    /// The error is stored, and thrown to readers.
    #[default]
    Store,
    /// The mutation is refused.
    Reject,
}

/// A type of a field, argument or result.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", tag = "type")]
pub enum FieldType {
    /// Id of a row of a table.
    Id {
        /// The table.
        table: String,
    },
    /// A string.
    Text {
        /// The maximum length, in UTF-16 code units.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max: Option<u64>,
    },
    /// A whole number within ±(2^53 - 1).
    Int {
        /// Least value.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        min: Option<i64>,
        /// Greatest value.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max: Option<i64>,
    },
    /// A finite number.
    Number,
    /// true or false.
    Bool,
    /// Milliseconds since 1970.
    Time,
    /// Any JSON.
    Json,
    /// One of a set of strings.
    OneOf {
        /// The allowed strings.
        values: Vec<String>,
    },
    /// A list.
    List {
        /// Type of its items.
        item: Box<FieldType>,
        /// The maximum length.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        max: Option<u64>,
    },
    /// An object with known fields.
    Record {
        /// Its fields.
        fields: Vec<(String, FieldType)>,
    },
    /// May be absent.
    Optional {
        /// The type when present.
        inner: Box<FieldType>,
    },
    /// Any of several types.
    Union {
        /// The alternatives. The first one that fits applies.
        members: Vec<FieldType>,
    },
    /// May be absent or null in input, and is then replaced by a constant.
    Default {
        /// The type of the value.
        inner: Box<FieldType>,
        /// The constant.
        #[serde(deserialize_with = "any_json")]
        value: Value,
    },
}

fn any_json<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Value, D::Error> {
    Ok(crate::plain::field(from)?.unwrap_or_default())
}

impl FieldType {
    /// The type without `optional` or a default.
    pub fn required(&self) -> &Self {
        match self {
            Self::Optional { inner } | Self::Default { inner, .. } => inner.required(),
            _ => self,
        }
    }

    /// The declared default.
    pub fn default_value(&self) -> Option<&Value> {
        match self {
            Self::Default { value, .. } => Some(value),
            _ => None,
        }
    }
}

/// The kind of a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FunctionKind {
    /// Reads.
    Query,
    /// Reads and writes.
    Mutation,
}

/// A function that clients call.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Function {
    /// Query or mutation.
    pub kind: FunctionKind,
    /// Arguments: a record; absent means any JSON object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub args: Option<FieldType>,
    /// Result; absent means anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returns: Option<FieldType>,
    /// Declared faults by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub errors: BTreeMap<String, u16>,
    /// The end users who may call it; none if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow: Option<Allow>,
    /// Whether calling it requires the admin token.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub internal: bool,
    /// How long a mutation's receipts are kept, if that is shorter than the node's retention.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention_ms: Option<u64>,
}

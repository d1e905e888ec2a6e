//! Declarations and limits of actions and HTTP endpoints, and of the variables that they read.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{
    access::Allow,
    manifest::{FieldType, Function, FunctionKind},
};

/// Actions and endpoints that one bundle can declare.
pub const MAX_ACTIONS: usize = 128;
/// Variables and secrets that one bundle can declare.
pub const MAX_VARIABLES: usize = 128;
/// The longest time limit of an action.
pub const MAX_TIMEOUT_MS: u64 = 600_000;
/// The lease of a scheduled action, which its node renews while it runs.
pub const LEASE_MS: u64 = 10_000;
/// The size of the names and JSON results of all steps of one job.
pub const MAX_STEPS_BYTES: usize = 256 << 10;
/// The step in which the node lists the mutations of a job's failed attempts. It has a limit of its own.
pub const MUTATIONS_STEP: &str = "\0mutations";

/// Error code: a declared variable or secret has no value on the node.
pub const MISSING_VARIABLE: &str = "missing-variable";
/// Error code: an action has exceeded its time limit.
pub const TIMED_OUT: &str = "action-timeout";
/// Error code: an action has repeated a mutation with different arguments.
pub const DIFFERENT_ARGUMENTS: &str = "different-arguments";
/// Error code: the result of a step can never be stored.
pub const INVALID_STEP: &str = "invalid-step";

/// An asynchronous function that runs outside any transaction.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Action {
    /// Whether it takes an HTTP request instead of arguments.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub endpoint: bool,
    /// Arguments: a record; absent means any JSON object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub args: Option<FieldType>,
    /// Result; absent means anything.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub returns: Option<FieldType>,
    /// Declared faults by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub errors: BTreeMap<String, u16>,
    /// The end users who may call it; none if absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allow: Option<Allow>,
    /// Whether calling it requires the admin token.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub internal: bool,
    /// The time limit of one run.
    pub timeout_ms: u64,
    /// Whether it may create partitions, and call functions in partitions other than its own.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub manages_partitions: bool,
    /// The most jobs of it that run at once in a partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u32>,
    /// A further path of an endpoint, in which a segment `{partition}` stands for any partition.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// If set, an endpoint gets request bodies of up to this size as streams.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_body_bytes: Option<u64>,
}

impl Action {
    /// Its types and access rule, for the checks that it shares with mutations.
    pub fn signature(&self) -> Function {
        Function {
            kind: FunctionKind::Mutation,
            args: self.args.clone(),
            returns: self.returns.clone(),
            errors: self.errors.clone(),
            allow: self.allow,
            internal: self.internal,
            retention_ms: None,
        }
    }
}

/// A setting that the node supplies to actions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Variable {
    /// Whether its value is removed from logs and errors.
    pub secret: bool,
    /// Whether the bundle can be deployed without it.
    pub optional: bool,
}

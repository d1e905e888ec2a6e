//! The values of an application's variables and secrets. They are read for each action, so they are
//! never stored, and a rotation needs no restart.

use std::{collections::BTreeMap, time::Duration};

use flower_api::{errors, manifest::Manifest};
use flower_engine::js::action::{Failed, MAX_VALUE_BYTES};
use flower_runtime::{env::ThreadId, host::Host};

use super::Group;
use crate::users::dev;

/// How long reading the values may take.
const READ_LIMIT: Duration = Duration::from_secs(10);
/// The name of the exception that `get()` throws in the SDK.
const EXCEPTION: &str = "MissingVariableError";

/// Names of variables, each with whether it is optional.
pub type Declarations = Vec<(String, bool)>;

/// The variables and secrets that a bundle declares.
pub fn declarations(manifest: &Manifest) -> Declarations {
    let declared = manifest.variables.iter();
    declared
        .map(|(name, variable)| (name.clone(), variable.optional))
        .collect()
}

/// What a node has for the declared variables.
#[derive(Default)]
pub struct Variables {
    values: BTreeMap<String, String>,
    /// Those that are required and not set.
    missing: Vec<String>,
    /// Those that cannot be read, with the reasons. They must not fall back to their defaults.
    unreadable: BTreeMap<String, String>,
    /// How to supply a value.
    remedy: String,
}

impl Variables {
    /// Why this node cannot run all of the application, if it cannot.
    pub fn shortage(&self) -> Option<String> {
        let missing = (!self.missing.is_empty()).then(|| self.needs(&self.missing.join(", ")));
        self.unreadable.values().next().cloned().or(missing)
    }

    /// The names for which `get()` throws.
    pub fn unusable(self) -> Vec<String> {
        let unreadable = self.unreadable.into_keys();
        self.missing.into_iter().chain(unreadable).collect()
    }

    fn needs(&self, names: &str) -> String {
        format!("the application needs a value for {names}; {}", self.remedy)
    }

    /// The values as the SDK reads them. `NAME:error` holds the message that `get()` throws.
    pub fn for_action(&self) -> BTreeMap<String, String> {
        let missing = self.missing.iter().map(|name| (name, self.needs(name)));
        let unreadable = self
            .unreadable
            .iter()
            .map(|(name, why)| (name, why.clone()));
        let errors = missing
            .chain(unreadable)
            .map(|(name, why)| (format!("{name}:error"), why));
        self.values.clone().into_iter().chain(errors).collect()
    }

    /// The size of the values.
    pub fn bytes(&self) -> usize {
        self.values.values().map(String::len).sum()
    }
}

/// Sets the error code of an action that has not caught the exception of `get()`.
pub fn classify(mut failed: Failed) -> Failed {
    let thrown = failed.thrown.as_deref().unwrap_or_default();
    if failed.problem.status == 500 && thrown.contains(EXCEPTION) {
        failed.problem.code = errors::VARIABLE_MISSING_IN_ACTION.code.into();
    }
    failed
}

impl Group {
    /// Reads this node's current values.
    pub async fn variables(&self, declared: &[(String, bool)]) -> Variables {
        let mut variables = Variables::default();
        if declared.is_empty() {
            return variables;
        }
        let names = declared.iter().map(|(name, _)| name.clone()).collect();
        let read = self.external.variables(names);
        let mut found = self.env.within(READ_LIMIT, read).await;
        for (name, optional) in declared {
            let value = match &mut found {
                Some(found) => found.remove(name).unwrap_or(Ok(String::new())),
                None => Err(format!("reading {name} timed out; check the node's disks")),
            };
            match value {
                Ok(value) if value.len() > MAX_VALUE_BYTES => {
                    let why = format!("the value of {name} exceeds {MAX_VALUE_BYTES} bytes");
                    variables.unreadable.insert(name.clone(), why);
                }
                // An empty value is a placeholder, and would make a dangerous key.
                Ok(value) if value.trim().is_empty() => {
                    match dev::default_secret(name).filter(|_| self.settings.actions.dev_secrets) {
                        Some(value) => drop(variables.values.insert(name.clone(), value)),
                        None => variables.missing.extend((!optional).then(|| name.clone())),
                    }
                }
                Ok(value) => drop(variables.values.insert(name.clone(), value)),
                Err(why) => drop(variables.unreadable.insert(name.clone(), why)),
            }
        }
        if !variables.missing.is_empty() {
            variables.remedy = self.remedy().await;
        }
        variables
    }

    async fn remedy(&self) -> String {
        if let Some(path) = self.settings.actions.variables.clone() {
            let file = move || Some(path).filter(|path| !Host::default().is_dir(path));
            let file = self.env.run_on(ThreadId::Files, file);
            if let Some(Ok(Some(file))) = self.env.within(READ_LIMIT, file).await {
                return format!("add NAME=value to {}", file.display());
            }
        }
        "add it to a Secret or ConfigMap in spec.app.envFrom, or to FLOWER_APP_ENV".into()
    }
}

//! The values of an application's variables and secrets. They are read from the host's files for
//! each action, so they are never stored, and a rotation needs no restart.

use std::{collections::BTreeMap, io, path::Path};

use flower_api::{actions::MISSING_VARIABLE, dotenv, manifest::Manifest, wire::Problem};
use flower_engine::js::action::MAX_VALUE_BYTES;

use super::Group;
use crate::host::Host;

type Values = BTreeMap<String, String>;

/// `None` if the file does not exist.
fn read_file(path: &Path) -> Result<Option<String>, String> {
    match Host::default().read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read
            .map(Some)
            .map_err(|why| format!("cannot read {}: {why}", path.display())),
    }
}

fn read(path: &Path, manifest: &Manifest) -> Result<Values, String> {
    let mut values = Values::new();
    if Host::default().is_dir(path) {
        for name in manifest.variables.keys() {
            values.extend(read_file(&path.join(name))?.map(|value| (name.clone(), value)));
        }
    } else if let Some(text) = read_file(path)? {
        values = dotenv::parse(&text).map_err(|why| format!("{}, {why}", path.display()))?;
    }
    // An empty value is a placeholder, and would make a dangerous key.
    values.retain(|name, value| manifest.variables.contains_key(name) && !value.trim().is_empty());
    match values
        .iter()
        .find(|(_, value)| value.len() > MAX_VALUE_BYTES)
    {
        Some((name, _)) => Err(format!(
            "the value of {name} exceeds {MAX_VALUE_BYTES} bytes"
        )),
        None => Ok(values),
    }
}

impl Group {
    /// The values that a bundle declares.
    ///
    /// # Errors
    /// `missing-variable` if a required one has no value, or the files cannot be read.
    pub(crate) fn variables(&self, manifest: &Manifest) -> Result<Values, Box<Problem>> {
        let refusal = |detail: String| {
            let problem = Problem::new(422, MISSING_VARIABLE, "Missing variable", detail);
            Box::new(problem.setting("FLOWER_APP_ENV"))
        };
        let path = self.options.app.variables.as_deref();
        let values = path
            .filter(|_| !manifest.variables.is_empty())
            .map(|path| read(path, manifest));
        let values = values.transpose().map_err(refusal)?.unwrap_or_default();
        let declared = manifest.variables.iter();
        let missing = declared.filter(|(name, one)| !one.optional && !values.contains_key(*name));
        let missing = Vec::from_iter(missing.map(|(name, _)| name.as_str())).join(", ");
        if missing.is_empty() {
            return Ok(values);
        }
        let remedy = match path.filter(|path| !Host::default().is_dir(path)) {
            Some(file) => format!("add NAME=value to {}", file.display()),
            None => {
                "add it to a Secret or ConfigMap in spec.app.envFrom, or to FLOWER_APP_ENV".into()
            }
        };
        Err(refusal(format!(
            "the application needs a value for {missing}; {remedy}"
        )))
    }
}

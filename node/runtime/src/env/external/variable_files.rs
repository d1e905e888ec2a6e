//! Reads variables from a `.env` file, or from a directory with a file for each. This blocks.

use std::{io, path::Path};

use flower_api::dotenv;

use super::VariableValues;
use crate::host::Host;

/// `logged` holds the warnings of the last read, which are not repeated.
pub(super) fn read(path: &Path, names: &[String], logged: &mut Vec<String>) -> VariableValues {
    if Host::default().is_dir(path) {
        let value = |name: &String| Some((name.clone(), read_file(&path.join(name)).transpose()?));
        return names.iter().filter_map(value).collect();
    }
    let parse = |text: Option<String>| {
        dotenv::parse_with_warnings(&text.unwrap_or_default())
            .map_err(|why| format!("{}, {why}", path.display()))
    };
    match read_file(path).and_then(parse) {
        Ok((mut all, mut warnings)) => {
            // Any other name may be a piece of a secret.
            warnings.retain(|(name, _)| names.contains(name));
            for (_, warning) in warnings.iter().filter(|(_, text)| !logged.contains(text)) {
                tracing::warn!(target: "app", "{}: {warning}", path.display());
            }
            *logged = warnings.into_iter().map(|(_, text)| text).collect();
            all.retain(|name, _| names.contains(name));
            all.into_iter()
                .map(|(name, value)| (name, Ok(value)))
                .collect()
        }
        Err(why) => unreadable(names, &why),
    }
}

/// The same error for every name.
pub(super) fn unreadable(names: &[String], why: &str) -> VariableValues {
    let error = |name: &String| (name.clone(), Err(why.to_owned()));
    names.iter().map(error).collect()
}

/// `None` if the file does not exist.
fn read_file(path: &Path) -> Result<Option<String>, String> {
    match Host::default().read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read
            .map(Some)
            .map_err(|why| format!("cannot read {}: {why}", path.display())),
    }
}

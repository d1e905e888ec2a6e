//! The arguments of `call`, `query` and `watch`: JSON text, `@FILE`, or `-` for standard input.

use std::{
    fs::File,
    io::{self, Read},
};

use flower_runtime::host::text;
use serde::de::IgnoredAny;

use super::{Failure, print};

/// Stops an endless input. The node applies its own limit, which is lower by default.
const MAX_BYTES: u64 = 16 << 20;

/// Returns the JSON text that `given` stands for.
pub(super) fn resolve(given: &str) -> Result<String, Failure> {
    let (source, json) = match (given, given.strip_prefix('@')) {
        ("-", _) | (_, Some("-")) => (" from standard input".to_owned(), read(io::stdin())),
        (_, Some(path)) => (format!(" from {path}"), File::open(path).and_then(read)),
        _ => (String::new(), Ok(given.to_owned())),
    };
    let json =
        json.map_err(|e| Failure::here(format!("cannot read the arguments{source}: {e}")))?;
    match serde_json::from_str::<IgnoredAny>(&json) {
        Ok(_) => Ok(json),
        Err(e) => Err(Failure::here(format!(
            "the arguments{source} are not valid JSON: {e}"
        ))),
    }
}

fn read(input: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    input.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!(
            "they exceed {}; use `flower import --table` to load many rows",
            print::bytes(MAX_BYTES)
        )));
    }
    text::decode(&bytes)
}

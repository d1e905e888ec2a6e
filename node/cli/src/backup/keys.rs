//! `flower backup keys`, and the lines about keys in the other backup commands.

use std::path::PathBuf;

use clap::Args;
use flower_api::backup::encryption::{EncryptionStatus, NeededKey, PLAINTEXT};
use flower_backup::{archive::catalog::format_time, read_keys};

use crate::{Failure, Output, print};

#[derive(Debug, Args)]
pub(super) struct KeysArgs {
    /// File with one key per line.
    #[arg(long, value_name = "FILE")]
    keys_file: PathBuf,
}

pub(super) fn show_ids(args: &KeysArgs, output: Output) -> Result<(), Failure> {
    let keys = read_keys(&args.keys_file).map_err(|error| Failure::here(error.to_string()))?;
    let ids = Vec::from_iter(keys.iter().map(|key| key.id().to_string()));
    if output == Output::Json {
        return print::json(&ids);
    }
    for (position, id) in ids.iter().enumerate() {
        let role = if position == 0 {
            "encrypts"
        } else {
            "decrypts"
        };
        print::line(format!("{id}  {role}"));
    }
    Ok(())
}

fn describe(key: &NeededKey) -> String {
    format!("{} (last used {})", key.id, format_time(key.last_used_ms))
}

/// The lines of `flower backup status`.
pub(super) fn show_status(status: &EncryptionStatus) {
    let line = |label: &str, value: &str| print::line(format!("{label:<15}{value}"));
    if let Some(first) = status.keys.first() {
        line("Encrypts with", first);
    }
    let Some(needed) = &status.needed else {
        return line("Needs", "unknown until the leader has read the archive");
    };
    for key in needed {
        line("Needs", &describe(key));
    }
    for id in status.missing() {
        line("Missing key", &format!("{id}; add it to the key file"));
    }
    for id in status.keys.iter().skip(1) {
        if needed.iter().all(|key| key.id != *id) {
            line("Unused key", &format!("{id}, in this group"));
        }
    }
}

/// The lines of `flower backup list`, for a timeline that is at least partly encrypted.
pub(super) fn show_needed(needed: &[NeededKey]) {
    if needed.iter().any(|key| key.id != PLAINTEXT) {
        for key in needed {
            print::line(format!("  Needs        {}", describe(key)));
        }
    }
}

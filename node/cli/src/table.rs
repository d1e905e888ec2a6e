//! The rows of tables: `flower data`, `flower import --table`, `flower export --table` and `--tables`.

mod cell;
pub(super) mod data;
pub mod dataset;
pub(super) mod export;
mod id_file;
pub(super) mod import;
pub mod read;
mod remote;
mod resume;
mod types;
mod upload;

pub(super) use remote::Remote;

/// A count with its noun, such as "1 row" or "2 rows".
fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

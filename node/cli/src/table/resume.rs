//! The flags with which a stopped import continues, however much later.

use std::{fmt, str::FromStr};

use super::read::Position;

/// Starts the idempotency key of every batch.
pub(super) const KEY_PREFIX: &str = "import-";

/// A batch that was written. As `--after-batch`, it lets a run that leaves out the earlier rows
/// continue their chain of keys, and so recognize any later batch.
#[derive(Debug, Clone)]
pub(super) struct Batch {
    pub key: String,
    pub revision: u64,
}

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.key.trim_start_matches(KEY_PREFIX);
        write!(f, "{name}-{}", self.revision)
    }
}

impl FromStr for Batch {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WHY: &str = "expected the value that the stopped import has printed";
        let [link, attempt, revision] = Vec::from_iter(text.split('-'))[..] else {
            return Err(WHY);
        };
        hex::decode_to_slice(link, &mut [0; 16]).map_err(|_| WHY)?;
        let attempt: u32 = attempt.parse().map_err(|_| WHY)?;
        Ok(Self {
            key: format!("{KEY_PREFIX}{link}-{attempt}"),
            revision: revision.parse().map_err(|_| WHY)?,
        })
    }
}

/// The flags that continue at `next`, after `batch`.
pub(super) fn flags(next: Position, batch: &Batch) -> String {
    match next.item {
        Some(item) => format!("--from-item {item} --after-batch {batch}"),
        None => format!("--from-line {} --after-batch {batch}", next.line),
    }
}

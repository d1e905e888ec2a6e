//! The limits of a new file, and the totals of a partition's files.

use flower_api::{errors, wire::Problem};
use serde_json::json;

use super::transaction::{DbError, Result, Transaction, declared};
use crate::{
    CallError, Space,
    data::{
        files::{FileUsage, decode_quota, size_of_file},
        key::meta,
        record::{self, Row},
    },
    problem,
};

impl Transaction {
    /// Checks the row of a new file against its declaration and the quota. Returns the JSON of
    /// `file`, the row with its defaults, and of `limit`, the most bytes that it may have.
    pub(crate) fn admit_file(&mut self, table: &str, json: &str) -> Result<String> {
        let deployment = self.deployment.clone();
        let kind = deployment.manifest.files.get(table);
        let kind = kind.ok_or_else(|| format!("{table} is not a kind of file"))?;
        let invalid = |why: String| refusal(problem::invalid_args(why));
        let mut row = record::parse(table, json).map_err(|why| invalid(String::from(why)))?;
        let (size, mut limit) = (size_of_file(&row), kind.max_bytes);
        if size > limit {
            let detail = format!("a file in {table} must not exceed {limit} bytes");
            let problem = errors::TOO_LARGE.problem(detail);
            return Err(refusal(problem));
        }
        let media_type = row.get("type").and_then(|value| value.as_str());
        if let Some(refused) = media_type.filter(|media_type| !kind.allows(media_type)) {
            let allowed = kind.types.join(", ");
            let detail = format!("{table} does not take the type {refused}; it takes {allowed}");
            let problem = errors::UNSUPPORTED_TYPE.problem(detail);
            return Err(refusal(problem));
        }
        record::canonical(table, declared(&deployment, table)?, &mut row).map_err(invalid)?;
        if let Some(quota) = decode_quota(self.read(Space::Meta, meta::FILE_QUOTA)?)? {
            let used = self.file_usage()?.bytes;
            if used.saturating_add(size) > quota {
                return Err(refusal(over_quota(used, size, quota)));
            }
            limit = limit.min(quota - used);
        }
        Ok(json!({ "file": row, "limit": limit }).to_string())
    }

    /// Updates the totals for a write to a table of files. A file's size never changes.
    pub(super) fn count_file(&mut self, old: Option<&Row>, new: Option<&Row>) -> Result<()> {
        let usage = match (old, new) {
            (None, Some(inserted)) => self.file_usage()?.plus(inserted),
            (Some(deleted), None) => self.file_usage()?.minus(deleted),
            _ => return Ok(()),
        };
        self.put(Space::Meta, meta::FILE_USAGE.to_vec(), usage.encode())
    }

    fn file_usage(&mut self) -> Result<FileUsage> {
        let stored = self.read(Space::Meta, meta::FILE_USAGE)?;
        Ok(FileUsage::decode(stored)?)
    }
}

fn refusal(problem: Problem) -> DbError {
    CallError::Refused(problem).into()
}

fn over_quota(used: u64, size: u64, quota: u64) -> Problem {
    let detail = format!(
        "the partition's files take {used} bytes and this one adds {size}, but its quota is \
         {quota}. Delete files, or raise the quota"
    );
    Problem {
        data: Some(json!({ "fileBytes": used, "addedBytes": size, "quota": quota })),
        ..errors::FILE_QUOTA_EXCEEDED.problem(detail)
    }
}

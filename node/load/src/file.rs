//! The history file format: one call per line, and the final stored state on the last line.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::{
    fs::File,
    io::{BufRead as _, BufReader, BufWriter, Write as _},
    path::Path,
};

use anyhow::{Context as _, Result};

use crate::history::{Line, Op};

/// Writes a history, with the serials of all traces when they are known.
///
/// # Errors
/// When the file cannot be written.
pub fn write(file: &Path, ops: &[Op], traces: Option<&[u64]>) -> Result<()> {
    let action = || format!("writing {}", file.display());
    let mut out = BufWriter::new(File::create(file).with_context(action)?);
    let end = traces.map(|traces| Line::End {
        traces: traces.to_vec(),
    });
    for line in ops.iter().cloned().map(Line::Op).chain(end) {
        serde_json::to_writer(&mut out, &line).with_context(action)?;
        out.write_all(b"\n").with_context(action)?;
    }
    out.flush().with_context(action)
}

/// Reads a history and the serials of all traces.
///
/// # Errors
/// If the file is unreadable, is not a history, or lacks its last line.
pub fn read(file: &Path) -> Result<(Vec<Op>, Vec<u64>)> {
    let action = || format!("reading {}", file.display());
    let mut ops = Vec::new();
    let mut end = None;
    let lines = BufReader::new(File::open(file).with_context(action)?).lines();
    for (number, line) in lines.enumerate() {
        let line = line.with_context(action)?;
        let at = || format!("line {} of {}", number + 1, file.display());
        match serde_json::from_str(&line).with_context(at)? {
            Line::Op(op) => ops.push(op),
            Line::End { traces } => end = Some(traces),
        }
    }
    let traces = end.with_context(|| {
        format!(
            "{} has no final record: the run that wrote it could not read the final state",
            file.display()
        )
    })?;
    Ok((ops, traces))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Call, Class, Outcome, StoredReceipt};

    #[test]
    fn a_history_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("history.jsonl");
        let (version, revision) = (1, 9);
        let ops = [
            Op::made(Call::Transfer { serial: 1 }, Outcome::Unknown, 1, None),
            Op::made(
                Call::Get {
                    key: "k".into(),
                    class: Class::Bounded(500),
                },
                Outcome::Read {
                    found: (4, 1),
                    revision,
                },
                2,
                3,
            ),
            Op::made(
                Call::Receipt { of: 1 },
                Outcome::Receipt(StoredReceipt::Written { version, revision }),
                4,
                5,
            ),
        ];
        write(&file, &ops, Some(&[1])).unwrap();
        assert_eq!(read(&file).unwrap(), (ops.to_vec(), vec![1]));
        write(&file, &ops, None).unwrap();
        let why = read(&file).unwrap_err().to_string();
        assert!(why.contains("no final record"), "{why}");
    }
}

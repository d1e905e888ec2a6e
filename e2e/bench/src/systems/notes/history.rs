//! A record of writes, from which an audit knows the values that each note may have.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Result, ensure};
use parking_lot::Mutex;

use super::Editor;
use crate::workload::{Call, Operation};

/// A write that may be the last one of its note.
struct Candidate {
    value: String,
    /// `None` if the call failed, and so may or may not have taken effect.
    acknowledged: Option<Instant>,
}

/// The candidates of one note. There are several if their calls overlapped.
#[derive(Default)]
struct Candidates(Vec<Candidate>);

impl Candidates {
    fn add(&mut self, value: &str, sent: Instant, acknowledged: Option<Instant>) {
        if acknowledged.is_some() {
            self.0
                .retain(|earlier| earlier.acknowledged.is_none_or(|at| at >= sent));
        }
        self.0.push(Candidate {
            value: value.into(),
            acknowledged,
        });
    }

    /// Without an acknowledged write, the note may also have any older value.
    fn allow(&self, found: &str) -> bool {
        self.0.iter().any(|write| write.value == found)
            || self.0.iter().all(|write| write.acknowledged.is_none())
    }
}

/// The writes since the last audit, by the number of their note. Clones share them.
#[derive(Clone, Default)]
pub struct History(Arc<Mutex<HashMap<u32, Candidates>>>);

impl History {
    /// Makes a call, and records it if it is a write.
    pub async fn call(&self, editor: &mut Editor, call: &Call) -> Result<()> {
        if call.operation != Operation::Write {
            return editor.call(call).await;
        }
        let sent = Instant::now();
        let result = editor.call(call).await;
        let acknowledged = result.is_ok().then(Instant::now);
        let mut notes = self.0.lock();
        let candidates = notes.entry(call.index).or_default();
        candidates.add(&call.value, sent, acknowledged);
        result
    }

    /// Reads every written note, fails if it lacks its last acknowledged write, and returns their number.
    pub async fn audit(&self, editors: Vec<Editor>) -> Result<usize> {
        let notes = std::mem::take(&mut *self.0.lock());
        let count = notes.len();
        let unread = Mutex::new(notes.into_iter());
        let next = || unread.lock().next();
        let read_notes = async |mut editor: Editor| {
            while let Some((index, candidates)) = next() {
                let call = Call::new(Operation::Read, index);
                let found = editor.read(&call).await?;
                ensure!(
                    candidates.allow(&found),
                    "an acknowledged write to {} is lost; the note is {found}",
                    call.key
                );
            }
            Ok(())
        };
        futures::future::try_join_all(editors.into_iter().map(read_notes)).await?;
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_write_that_may_be_the_last_is_allowed() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let allowed = |note: &Candidates| {
            let values = ["initial", "failed", "first", "second", "overlapping"];
            Vec::from_iter(values.into_iter().filter(|value| note.allow(value)))
        };
        let mut note = Candidates::default();
        note.add("failed", at(0), None);
        assert!(note.allow("initial"));
        note.add("first", at(1), Some(at(2)));
        assert_eq!(allowed(&note), ["failed", "first"]);
        note.add("second", at(3), Some(at(5)));
        assert_eq!(allowed(&note), ["failed", "second"]);
        note.add("overlapping", at(4), Some(at(6)));
        assert_eq!(allowed(&note), ["failed", "second", "overlapping"]);
    }
}

//! Encodes the frames of a watch's event stream. Results are never parsed again, and large ones are
//! not copied.

use std::{collections::BTreeMap, fmt::Write, sync::Arc};

use bytes::Bytes;
use flower_api::{
    Revision,
    watch::{Failed, Moved, Opened, Reload, Same, frame},
    wire::Problem,
};
use serde::Serialize;

use super::patches::Patch;
use crate::read::cache::hub::ChangedResult;

/// Smaller results are copied into their frame, because separate buffers have overhead too.
const COPIED: usize = 16 << 10;

/// The events that are written to a client together.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Frame {
    pieces: Vec<Bytes>,
    text: String,
    /// The client's revision after this frame, if the frame has one.
    to: Option<Revision>,
}

impl Frame {
    /// The event that opens a watch.
    pub fn open(watch: String, revision: Revision) -> Self {
        let mut open = Self::default().event(frame::OPEN, None, &Opened { watch, revision });
        open.to = Some(revision);
        open
    }

    /// The client's revision after this frame, if the frame has one.
    pub fn to(&self) -> Option<Revision> {
        self.to
    }

    /// The event that says that nothing has changed through `to`.
    pub fn same(to: Revision) -> Self {
        Self::default().event(frame::SAME, Some(to), &Same { to })
    }

    /// Appends a [`Self::same`] event.
    #[must_use]
    pub(crate) fn and_same(self, to: Revision) -> Self {
        self.event(frame::SAME, Some(to), &Same { to })
    }

    /// A keepalive that does not claim that the results are current.
    pub fn comment() -> Self {
        Self {
            text: ":\n\n".to_owned(),
            ..Self::default()
        }
    }

    /// The final event that tells the client to reconnect elsewhere.
    pub fn moved(why: &str, retry_ms: u64) -> Self {
        let moved = Moved {
            why: why.to_owned(),
            retry_ms,
        };
        let start = Self {
            text: format!("retry: {retry_ms}\n"),
            ..Self::default()
        };
        start.event(frame::MOVED, None, &moved)
    }

    /// The final event of a watch that failed.
    pub fn ended(problem: &Problem) -> Self {
        let failed = Failed {
            q: None,
            to: None,
            problem: problem.clone(),
        };
        Self::default().event(frame::ERROR, None, &failed)
    }

    /// Appends the event that announces a new deployment.
    #[must_use]
    pub fn reload(self, deployment: &str) -> Self {
        let reload = Reload {
            deployment: deployment.to_owned(),
        };
        self.event(frame::RELOAD, None, &reload)
    }

    /// Appends an update, errors first. All its changes are valid at `to`. A patch under a query's
    /// id replaces its result.
    #[must_use]
    pub fn step(
        mut self,
        from: Revision,
        to: Revision,
        changes: &[ChangedResult],
        patches: &BTreeMap<Arc<str>, Patch>,
    ) -> Self {
        let mut values = Vec::with_capacity(changes.len());
        for change in changes {
            match &change.outcome.result {
                Ok(json) => values.push((change, json)),
                Err(problem) => {
                    let mut problem = problem.clone();
                    problem.revision = Some(to);
                    let failed = Failed {
                        q: Some(change.id.to_string()),
                        to: Some(to),
                        problem,
                    };
                    self = self.event(frame::ERROR, None, &failed);
                }
            }
        }
        self.text.reserve(256);
        let _ = write!(
            self.text,
            "id: {to}\nevent: {}\ndata: {{\"from\":{from},\"to\":{to},\"changes\":[",
            frame::STEP
        );
        for (i, (change, json)) in values.into_iter().enumerate() {
            let comma = if i > 0 { "," } else { "" };
            let (q, etag) = (quoted(&change.id), quoted(&change.outcome.etag.to_string()));
            let _ = write!(self.text, "{comma}{{\"q\":{q},\"etag\":{etag},");
            match patches.get(&change.id) {
                Some(Patch { base, operations }) => {
                    let base = quoted(&base.to_string());
                    let _ = write!(self.text, "\"base\":{base},\"patch\":");
                    self.result(operations);
                }
                None => {
                    self.text.push_str("\"value\":");
                    self.result(json);
                }
            }
            self.text.push('}');
        }
        self.text.push_str("]}\n\n");
        self.to = Some(to);
        self
    }

    fn result(&mut self, json: &Bytes) {
        match std::str::from_utf8(json) {
            Ok(text) if text.len() < COPIED => self.text.push_str(text),
            _ => {
                let text = std::mem::take(&mut self.text);
                self.pieces.push(text.into());
                self.pieces.push(json.clone());
            }
        }
    }

    fn event(mut self, name: &str, id: Option<Revision>, data: &impl Serialize) -> Self {
        if let Some(id) = id {
            self.text.push_str(&format!("id: {id}\n"));
            self.to = Some(id);
        }
        let data = serde_json::to_string(data).unwrap_or_default();
        self.text
            .push_str(&format!("event: {name}\ndata: {data}\n\n"));
        self
    }

    /// The frame's buffers, in order.
    pub(crate) fn into_pieces(mut self) -> Vec<Bytes> {
        if !self.text.is_empty() {
            self.pieces.push(self.text.into());
        }
        self.pieces
    }
}

fn quoted(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use flower_api::watch::Step;

    use super::*;
    use crate::read::cache::key::{Key, QueryOutcome};

    fn change(id: &str, result: Result<String, Problem>) -> ChangedResult {
        let key = Key {
            caller: Default::default(),
            name: "q".into(),
            args: "{}".into(),
        };
        ChangedResult {
            id: id.into(),
            outcome: Arc::new(QueryOutcome::new(&key, result, None)),
        }
    }

    fn text(frame: Frame) -> String {
        let pieces = frame.into_pieces();
        String::from_utf8(pieces.concat()).unwrap()
    }

    #[test]
    fn an_update_is_one_json_line_with_verbatim_results() {
        let large = format!("\"{}\"", "x".repeat(COPIED));
        let changes = [
            change("a\"b", Ok("{\"x\":1.0}".into())),
            change(
                "gone",
                Err(Problem::new(404, "fault:gone", "Gone", "it is")),
            ),
            change("large", Ok(large.clone())),
            change("z", Ok("null".into())),
        ];
        let frame = Frame::default().reload("hash").step(
            Revision(3),
            Revision(7),
            &changes,
            &BTreeMap::new(),
        );
        assert!(frame.clone().into_pieces().len() > 2);
        let text = text(frame);
        let frames: Vec<&str> = text.split_terminator("\n\n").collect();
        assert_eq!(frames[0], "event: reload\ndata: {\"deployment\":\"hash\"}");
        assert!(frames[1].starts_with("event: error\ndata: {\"q\":\"gone\",\"to\":7,"));
        assert_eq!(frames.len(), 3);
        let data = frames[2]
            .strip_prefix("id: 7\nevent: step\ndata: ")
            .unwrap();
        assert!(!data.contains('\n'));
        let step: Step = serde_json::from_str(data).unwrap();
        assert_eq!((step.from, step.to), (Revision(3), Revision(7)));
        let got: Vec<(&str, &str)> = step
            .changes
            .iter()
            .map(|c| (&*c.q, c.value.get()))
            .collect();
        let expected = [("a\"b", "{\"x\":1.0}"), ("large", &large), ("z", "null")];
        assert_eq!(got, expected);
        assert_eq!(step.changes[2].etag, changes[3].outcome.etag.to_string());
    }

    #[test]
    fn encodes_the_other_events() {
        assert_eq!(
            text(Frame::same(Revision(9))),
            "id: 9\nevent: same\ndata: {\"to\":9}\n\n"
        );
        assert_eq!(
            text(Frame::moved("stops", 70)),
            "retry: 70\nevent: moved\ndata: {\"why\":\"stops\",\"retryMs\":70}\n\n"
        );
        assert_eq!(
            text(Frame::open("w".into(), Revision(4))),
            "event: open\ndata: {\"watch\":\"w\",\"revision\":4}\n\n"
        );
        assert!(text(Frame::comment()).starts_with(':'));
    }
}

//! The lines that wait for the log's thread. Whatever reads the log may stall, so a full queue drops
//! lines instead of blocking. Each source has its own share, and cannot displace the others.

use std::{collections::VecDeque, io, time::Duration};

use parking_lot::{Condvar, Mutex};

use super::AUDIT;

/// A source may add a line while it has fewer bytes than this in the queue.
const SHARE_BYTES: usize = 1 << 20;

/// The queue of this process.
pub static QUEUE: LineQueue = LineQueue::new();

/// The origin of a line, which decides how much room it gets.
#[derive(Clone, Copy)]
pub enum Source {
    /// The audit log.
    Audit,
    /// The application's `console`.
    Application,
    /// Anything else.
    Node,
}

impl Source {
    /// That of a line with this log target.
    pub fn of(target: &str) -> Self {
        match target {
            AUDIT => Self::Audit,
            "app" => Self::Application,
            _ => Self::Node,
        }
    }
}

/// The numbers of lines that found no room, or could not be written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dropped {
    /// Lines of the audit log.
    pub audit: u64,
    /// All other lines.
    pub other: u64,
}

impl Dropped {
    fn add(&mut self, source: Source) {
        match source {
            Source::Audit => self.audit += 1,
            Source::Application | Source::Node => self.other += 1,
        }
    }
}

/// A bounded queue of formatted lines.
pub struct LineQueue {
    state: Mutex<State>,
    pushed: Condvar,
    emptied: Condvar,
}

struct State {
    lines: VecDeque<(Source, Box<[u8]>)>,
    /// By source, including the line that is being written.
    bytes: [usize; 3],
    dropped: Dropped,
}

impl State {
    fn is_empty(&self) -> bool {
        self.bytes == [0; 3]
    }
}

impl LineQueue {
    const fn new() -> Self {
        Self {
            state: Mutex::new(State {
                lines: VecDeque::new(),
                bytes: [0; 3],
                dropped: Dropped { audit: 0, other: 0 },
            }),
            pushed: Condvar::new(),
            emptied: Condvar::new(),
        }
    }

    /// Adds a line, or counts it as dropped. It never waits for the reader.
    pub fn push(&self, source: Source, line: &[u8]) {
        let mut state = self.state.lock();
        if state.bytes[source as usize] >= SHARE_BYTES {
            return state.dropped.add(source);
        }
        state.bytes[source as usize] += line.len();
        state.lines.push_back((source, line.into()));
        drop(state);
        self.pushed.notify_one();
    }

    /// Waits for a line and writes it. Returns whether that succeeded and emptied the queue.
    pub fn write_next(&self, out: &mut impl io::Write) -> bool {
        let mut state = self.state.lock();
        let (source, line) = loop {
            match state.lines.pop_front() {
                Some(next) => break next,
                None => self.pushed.wait(&mut state),
            }
        };
        drop(state);
        let is_written = out.write_all(&line).is_ok();
        let mut state = self.state.lock();
        state.bytes[source as usize] -= line.len();
        if !is_written {
            state.dropped.add(source);
        }
        if state.is_empty() {
            self.emptied.notify_all();
        }
        is_written && state.is_empty()
    }

    /// Waits at most `limit` for the queue to empty, and returns whether it has.
    pub fn flush(&self, limit: Duration) -> bool {
        let mut state = self.state.lock();
        self.emptied
            .wait_while_for(&mut state, |state| !state.is_empty(), limit);
        state.is_empty()
    }

    /// The lines lost since the start.
    pub fn dropped(&self) -> Dropped {
        self.state.lock().dropped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_displaces_no_audit_line_and_every_loss_is_counted() {
        let queue = LineQueue::new();
        for _ in 0..5 {
            queue.push(Source::of("app"), &vec![b'x'; SHARE_BYTES / 2]);
        }
        queue.push(Source::of(AUDIT), b"audit");
        queue.push(Source::of("flower_node"), b"node");
        assert!(!queue.flush(Duration::ZERO));
        let mut out = Vec::new();
        while !queue.write_next(&mut out) {}
        assert_eq!(&out[SHARE_BYTES..], b"auditnode");

        queue.push(Source::Audit, b"on a full disk");
        assert!(!queue.write_next(&mut &mut [0; 4][..]));
        assert!(queue.flush(Duration::ZERO));
        assert_eq!(queue.dropped(), Dropped { audit: 1, other: 3 });
    }
}

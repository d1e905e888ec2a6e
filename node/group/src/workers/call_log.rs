//! A node's most recent calls, for `flower logs`.

use std::collections::VecDeque;

use flower_api::logs::{Call, Filter, Page};

const MAX_CALLS: usize = 2_000;
const MAX_BYTES: usize = 1 << 20;
/// Readers whose filters are remembered.
const MAX_READERS: usize = 16;

pub(super) struct CallLog {
    /// Identifies this process in cursors, which list the position on every node.
    id: String,
    calls: VecDeque<Call>,
    /// The number of calls that have left the log.
    first: u64,
    bytes: usize,
    /// The filters of recent readers that also want successes, each with its expiry.
    readers: VecDeque<(Filter, u64)>,
}

fn size(call: &Call) -> usize {
    let console = call.console.iter().map(|line| line.text.len() + 64);
    let error = call.error.iter().map(|error| error.message.len());
    size_of::<Call>() + 200 + console.chain(error).sum::<usize>()
}

impl CallLog {
    pub fn new(id: u64) -> Self {
        Self {
            id: format!("{id:x}."),
            calls: VecDeque::new(),
            first: 0,
            bytes: 0,
            readers: VecDeque::new(),
        }
    }

    /// Whether a reader wants every call of this function in this partition.
    pub fn is_followed(&self, function: &str, partition: &str, now_ms: u64) -> bool {
        self.readers.iter().any(|(filter, until_ms)| {
            now_ms < *until_ms
                && filter.function.as_ref().is_none_or(|name| name == function)
                && filter
                    .partition
                    .as_ref()
                    .is_none_or(|name| name == partition)
        })
    }

    pub fn follow(&mut self, filter: &Filter, until_ms: u64) {
        let filter = Filter {
            cursor: None,
            ..filter.clone()
        };
        self.readers.retain(|(known, _)| *known != filter);
        self.readers.truncate(MAX_READERS - 1);
        self.readers.push_front((filter, until_ms));
    }

    pub fn push(&mut self, call: Call) {
        self.bytes += size(&call);
        self.calls.push_back(call);
        while (self.calls.len() > MAX_CALLS || self.bytes > MAX_BYTES)
            && let Some(oldest) = self.calls.pop_front()
        {
            self.bytes -= size(&oldest);
            self.first += 1;
        }
    }

    pub fn read(&self, filter: &Filter) -> Page {
        let mut positions = filter.cursor.iter().flat_map(|cursor| cursor.split('_'));
        let from = positions.find_map(|position| position.strip_prefix(&self.id)?.parse().ok());
        let from: u64 = from.unwrap_or(self.first);
        let calls = self
            .calls
            .iter()
            .skip(from.saturating_sub(self.first) as usize);
        Page {
            calls: calls.filter(|call| filter.matches(call)).cloned().collect(),
            cursor: format!("{}{}", self.id, self.first + self.calls.len() as u64),
            dropped: self.first.saturating_sub(from),
            unreachable: Vec::new(),
        }
    }
}

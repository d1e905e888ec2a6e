//! Lets a new commit index travel with the next entries.
//!
//! openraft follows every commit with an empty append, and the next entries wait for its response.
//! While entries come in quick succession, that append is held briefly and dropped if more follow.

use std::{sync::Arc, time::Duration};

use flower_runtime::env::{Clock, Mono, until};
use futures::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;

use crate::types::Types;

type Append = AppendEntriesRequest<Types>;

/// How long an empty append is held.
const HOLD: Duration = Duration::from_millis(1);
/// Appends are held only if the last two with entries were this close together.
const BUSY: Duration = Duration::from_millis(8);

struct Appends<S> {
    clock: Arc<dyn Clock>,
    input: S,
    last_entries: Option<Mono>,
    busy: bool,
}

impl<S: Stream<Item = Append> + Unpin> Appends<S> {
    async fn next(mut self) -> Option<(Append, Self)> {
        let mut append = self.input.next().await?;
        if append.entries.is_empty() && self.busy {
            // Its successor has the same previous entry, and a commit index at least as high.
            let later = until(&*self.clock, self.clock.mono() + HOLD, self.input.next());
            append = later.await.flatten().unwrap_or(append);
        }
        if !append.entries.is_empty() {
            let now = self.clock.mono();
            self.busy = self
                .last_entries
                .replace(now)
                .is_some_and(|last| now - last < BUSY);
        }
        Some((append, self))
    }
}

/// `input` without the empty appends that are superseded at once.
pub(crate) fn filter<S: Stream<Item = Append> + Unpin>(
    clock: Arc<dyn Clock>,
    input: S,
) -> impl Stream<Item = Append> {
    let appends = Appends {
        clock,
        input: input.fuse(),
        last_entries: None,
        busy: false,
    };
    stream::unfold(appends, Appends::next)
}

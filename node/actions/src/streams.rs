//! The bodies of one action that are not held whole. JavaScript reads a *source* chunk by chunk, or
//! hands it back untouched, and writes a *pipe* that the node reads.

pub(crate) mod decoder;
pub(crate) mod pipe;
pub(crate) mod source;

use std::collections::BTreeMap;

use flower_runtime::env::ResponseBody;
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::wire::WireBody;
pub(crate) use decoder::{Coding, decode};
pub(crate) use pipe::{Writer, pipe};
pub use source::Source;

/// The sources and pipes of an action, by number.
#[derive(Default)]
pub(crate) struct Streams(pub Mutex<State>);

#[derive(Default)]
pub(crate) struct State {
    /// Those that nothing is reading.
    pub sources: BTreeMap<u64, Source>,
    /// One for each source, also after it has been handed on.
    aborts: Vec<CancellationToken>,
    /// Both ends, until they are finished and taken.
    pipes: BTreeMap<u64, (Option<Writer>, Option<ResponseBody>)>,
}

impl State {
    pub fn pipe(&mut self, number: u64) -> &mut (Option<Writer>, Option<ResponseBody>) {
        self.pipes.entry(number).or_insert_with(|| {
            let (writer, reader) = pipe();
            (Some(writer), Some(reader))
        })
    }
}

fn already_read() -> String {
    "the body has already been read".to_owned()
}

impl Streams {
    /// Makes a source available to JavaScript. Sources are numbered from 0.
    pub fn add(&self, source: Source) -> WireBody {
        let (mut state, abort) = (self.0.lock(), CancellationToken::new());
        let number = state.aborts.len() as u64;
        state.aborts.push(abort.clone());
        state.sources.insert(number, source.until(abort));
        WireBody::Stream(number)
    }

    /// The number of sources that nothing is reading.
    pub fn unread(&self) -> usize {
        self.0.lock().sources.len()
    }

    /// Takes any body that JavaScript has sent.
    pub fn take(&self, body: Option<WireBody>) -> Result<Source, String> {
        let mut state = self.0.lock();
        let (chunks, length) = match body {
            Some(WireBody::Stream(number)) => {
                return state.sources.remove(&number).ok_or_else(already_read);
            }
            Some(WireBody::Pipe(number)) => {
                (state.pipe(number).1.take().ok_or_else(already_read)?, None)
            }
            whole => {
                let bytes = whole.and_then(WireBody::into_whole).unwrap_or_default();
                let length = Some(bytes.len() as u64);
                (stream::iter([Ok(bytes)]).boxed(), length)
            }
        };
        Ok(Source { chunks, length })
    }

    pub(crate) fn discard(&self, number: u64) {
        let mut state = self.0.lock();
        state.sources.remove(&number);
        if let Some(abort) = state.aborts.get(number as usize) {
            abort.cancel();
        }
    }

    pub(crate) fn writer(&self, number: u64) -> Option<Writer> {
        self.0.lock().pipe(number).0.clone()
    }
}

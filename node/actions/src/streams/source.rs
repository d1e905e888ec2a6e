//! A body that arrives in chunks.

use flower_runtime::env::ResponseBody;
use futures::{StreamExt, TryStreamExt, stream};
use tokio_util::sync::CancellationToken;

/// A body that arrives in chunks. It ends with an error unless it is complete.
pub struct Source {
    /// The bytes, in order.
    pub chunks: ResponseBody,
    /// Its length, if that is known.
    pub length: Option<u64>,
}

impl Source {
    /// Fails if the body has another length. The last chunk is held back until that is certain,
    /// because a receiver that counts bytes would take it for the end.
    pub(crate) fn with_length(self, length: u64) -> Self {
        let wrong = move || format!("the body does not have its Content-Length of {length} bytes");
        let state = (self.chunks.fuse(), length);
        let chunks = stream::try_unfold(state, move |(mut chunks, left)| async move {
            let Some(chunk) = chunks.try_next().await? else {
                return if left == 0 { Ok(None) } else { Err(wrong()) };
            };
            let left = left.checked_sub(chunk.len() as u64).ok_or_else(wrong)?;
            while left == 0
                && let Some(extra) = chunks.try_next().await?
            {
                if !extra.is_empty() {
                    return Err(wrong());
                }
            }
            Ok(Some((chunk, (chunks, left))))
        });
        Self {
            chunks: chunks.boxed(),
            length: Some(length),
        }
    }

    /// Fails once `abort` is cancelled.
    pub(super) fn until(self, abort: CancellationToken) -> Self {
        let chunks = self.chunks.take_until(abort.clone().cancelled_owned());
        let aborted = || Err("the body was aborted".to_owned());
        let last = stream::once(async move { abort.is_cancelled().then(aborted) });
        Self {
            chunks: chunks.chain(last.filter_map(std::future::ready)).boxed(),
            length: self.length,
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt;

    use super::*;

    #[test]
    fn a_body_of_another_length_fails_before_that_many_bytes_have_passed() {
        for (length, passed, is_complete) in
            [(4, 4, true), (2, 0, false), (3, 2, false), (5, 4, false)]
        {
            let chunks = stream::iter(["ab", "cd", ""].map(|text| Ok(Bytes::from(text)))).boxed();
            let source = Source {
                chunks,
                length: None,
            }
            .with_length(length);
            let all: Vec<_> = source.chunks.collect().now_or_never().unwrap();
            assert_eq!(all.iter().flatten().map(Bytes::len).sum::<usize>(), passed);
            assert_eq!(all.iter().all(Result::is_ok), is_complete);
        }
    }
}

//! Reads request bodies within their size, time and memory limits.

use std::{future::poll_fn, pin::Pin, sync::Arc, task::Poll};

use axum::body::Body;
use bytes::Bytes;
use flower_api::wire::{Problem, code};
use http_body::Body as _;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;

use super::problem::{malformed, too_large};
use crate::{
    env::{Env, Mono},
    net::{forward::SMALL_BYTES, permit::MemoryPermit},
};

/// A body's size limit, with the names used in its error message.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bound {
    pub(super) what: &'static str,
    pub(super) bytes: u64,
    pub(super) setting: &'static str,
}

/// Total memory for large request bodies.
const LARGE_KIB: u32 = 48 * 1024;
/// Total memory for bodies that declare at most `SMALL_BYTES`.
const SMALL_KIB: u32 = 16 * 1024;

/// The memory budget for request bodies, which makes large calls queue instead of exhausting
/// memory. Small bodies have a separate budget. Otherwise a client that declares a large or unknown
/// length and then sends nothing would block them all.
pub(super) struct Budget {
    large: Arc<Semaphore>,
    small: Arc<Semaphore>,
    divisor: u32,
}

impl Budget {
    /// A budget that shrinks with the argument limit, down to an eighth of its full size.
    pub(super) fn new(args_bytes: u64) -> Self {
        let divisor = (flower_api::limits::ARGS_BYTES / args_bytes.max(1)).clamp(1, 8) as u32;
        let pool = |kib: u32| Arc::new(Semaphore::new((kib / divisor) as usize));
        Self {
            large: pool(LARGE_KIB),
            small: pool(SMALL_KIB),
            divisor,
        }
    }

    /// Reserves memory for the declared length, or for the maximum if there is none, then reads the
    /// body.
    ///
    /// # Errors
    /// As [`read`]; `overloaded` if no memory is available before the deadline.
    pub(super) async fn read(
        &self,
        env: &Env,
        body: Body,
        bound: Bound,
        deadline: Mono,
    ) -> Result<(Bytes, MemoryPermit), Box<Problem>> {
        check_length(&body, &bound)?;
        let declared = body.size_hint().upper().unwrap_or(bound.bytes);
        let bytes = declared.min(bound.bytes);
        let (pool, all) = match bytes <= SMALL_BYTES {
            true => (&self.small, SMALL_KIB),
            false => (&self.large, LARGE_KIB),
        };
        let kib = u32::try_from(bytes.div_ceil(1024).max(1)).unwrap_or(all);
        let kib = kib.min(all / self.divisor);
        let permit = match pool.clone().try_acquire_many_owned(kib) {
            Ok(permit) => Some(Ok(permit)),
            Err(_) => Box::pin(env.until(deadline, pool.clone().acquire_many_owned(kib))).await,
        };
        let Some(permit) = permit else {
            return Err(Box::new(
                Problem::new(
                    429,
                    code::OVERLOADED,
                    "Overloaded",
                    "too many large requests are in progress; retry shortly",
                )
                .retryable(),
            ));
        };
        let bytes = read(env, body, bound, deadline).await?;
        // A body of unknown length reserved the maximum; return what it does not need.
        let used = bytes.len().div_ceil(1024).max(1);
        let permit = permit.map(|mut all| all.split(used).unwrap_or(all));
        Ok((bytes, permit.map(MemoryPermit::from).unwrap_or_default()))
    }
}

/// Reads the whole body.
///
/// # Errors
/// `too-large`, `timeout`, or `malformed` if it is truncated.
pub(super) async fn read(
    env: &Env,
    mut body: Body,
    bound: Bound,
    deadline: Mono,
) -> Result<Bytes, Box<Problem>> {
    check_length(&body, &bound)?;
    // Frames are copied, because each one keeps its whole read buffer alive.
    let mut bytes = Vec::with_capacity(usize::try_from(body.size_hint().lower()).unwrap_or(0));
    let (mut yielded, mut timer) = (false, None);
    poll_fn(|cx| {
        while let Poll::Ready(frame) = Pin::new(&mut body).poll_frame(cx) {
            let Some(frame) = frame else {
                return Poll::Ready(Ok(std::mem::take(&mut bytes).into()));
            };
            let frame = frame.map_err(|_| malformed("the request body is incomplete"))?;
            let data = frame.into_data().unwrap_or_default();
            if (bytes.len() + data.len()) as u64 > bound.bytes {
                return Poll::Ready(Err(too_large(bound.what, bound.bytes, bound.setting)));
            }
            bytes.extend_from_slice(&data);
        }
        // HTTP/1 delivers even a buffered body only after the first poll. Yielding once saves a timer.
        if !std::mem::replace(&mut yielded, true) {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let timer = timer.get_or_insert_with(|| env.clock.sleep_until(deadline));
        timer.as_mut().poll(cx).map(|()| Err(timed_out()))
    })
    .await
}

fn timed_out() -> Box<Problem> {
    let detail = "timed out reading the request body; nothing was applied";
    Box::new(Problem::new(504, code::TIMEOUT, "Timeout", detail).retryable())
}

/// Rejects a body whose declared length exceeds the limit, without reading it.
fn check_length(body: &Body, bound: &Bound) -> Result<(), Box<Problem>> {
    match body.size_hint().lower() > bound.bytes {
        true => Err(too_large(bound.what, bound.bytes, bound.setting)),
        false => Ok(()),
    }
}

/// The arguments as JSON text; `{}` for an empty body.
///
/// # Errors
/// `malformed`.
pub(super) fn arguments(body: &[u8]) -> Result<String, Box<Problem>> {
    if body.trim_ascii().is_empty() {
        return Ok("{}".to_owned());
    }
    let text = std::str::from_utf8(body).map_err(|_| malformed("the request body is not UTF-8"))?;
    serde_json::from_str::<serde::de::IgnoredAny>(text)
        .map_err(|e| malformed(format!("the arguments are not valid JSON: {e}")))?;
    Ok(text.to_owned())
}

/// Parses a JSON body of the admin API.
///
/// # Errors
/// `malformed`, naming the invalid field.
pub(super) fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Box<Problem>> {
    serde_json::from_slice(body).map_err(|e| malformed(format!("invalid request body: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_body_without_a_length_holds_only_the_memory_that_it_uses() {
        let dir = tempfile::tempdir().unwrap();
        let env = Env::real(Arc::new(flower_store::RealDisk::open(dir.path()).unwrap())).unwrap();
        let bound = Bound {
            what: "",
            bytes: 1 << 20,
            setting: "",
        };
        let body = Body::from_stream(futures::stream::iter([std::io::Result::Ok("{}")]));
        let budget = Budget::new(bound.bytes);
        let _held = budget
            .read(&env, body, bound, Mono(std::time::Duration::MAX))
            .await
            .unwrap();
        assert_eq!(budget.large.available_permits(), LARGE_KIB as usize - 1);
    }
}

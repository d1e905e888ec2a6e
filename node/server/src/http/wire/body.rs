//! Reads request bodies within their size, time and memory limits.

use std::{future::poll_fn, pin::Pin, task::Poll};

use axum::body::Body;
use bytes::Bytes;
use flower_api::{
    errors,
    limits::{ARGS_BYTES, KIB, MIB},
    wire::Problem,
};
use flower_engine::partition::Partition;
use flower_runtime::{
    env::{Env, Mono},
    memory::{Owner, Reservation},
    net::{peers::SMALL_BYTES, permit::MemoryPermit},
};
use http_body::Body as _;
use serde::de::DeserializeOwned;

use super::problem::{malformed, too_large};

/// A body's size limit, with the names used in its error message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bound {
    pub(crate) what: &'static str,
    pub(crate) bytes: u64,
    pub(crate) setting: &'static str,
}

/// The size limit for bodies without a bundle.
pub(crate) const BODY: Bound = Bound {
    what: "the request body",
    bytes: 64 * 1024,
    setting: "",
};

/// The total size of large request bodies.
const LARGE_TOTAL_BYTES: u64 = 48 * MIB;
/// The same for bodies that declare at most `SMALL_BYTES`. They queue separately, or a client that
/// declares a large or unknown length and then sends nothing would block them all.
const SMALL_TOTAL_BYTES: u64 = 16 * MIB;
/// A body up to this size is covered by the reservation of its connection.
const UNRESERVED_BYTES: u64 = 2 * KIB;
/// A call holds its body and, for much of the time, one copy.
const COPIES: u64 = 2;
/// How much of a body arrives before it is read.
const UNREAD_BYTES: u64 = 128 * KIB;

/// Sets the ceilings of request bodies. They shrink with the argument limit, down to an eighth.
pub(crate) fn set_ceilings(env: &Env, args_bytes: u64) {
    let divisor = (ARGS_BYTES / args_bytes.max(1)).clamp(1, 8);
    let account = env.memory();
    account.set_ceiling(Owner::LargeRequests, COPIES * LARGE_TOTAL_BYTES / divisor);
    account.set_ceiling(Owner::SmallRequests, COPIES * SMALL_TOTAL_BYTES / divisor);
}

/// The declared length of a body, or the limit if there is none.
///
/// # Errors
/// `too-large`.
pub(crate) fn max_length(body: &Body, bound: &Bound) -> Result<u64, Box<Problem>> {
    check_length(body, bound)?;
    Ok(body
        .size_hint()
        .upper()
        .unwrap_or(u64::MAX)
        .min(bound.bytes))
}

/// Reserves memory for a client's body, and then reads it.
///
/// # Errors
/// As [`read`]; `overloaded` if no memory is available before the deadline.
pub(crate) async fn read_reserved(
    env: &Env,
    partition: Option<&Partition>,
    body: Body,
    bound: Bound,
    deadline: Mono,
) -> Result<(Bytes, MemoryPermit), Box<Problem>> {
    let length = max_length(&body, &bound)?;
    let reservation = match length {
        0..=UNRESERVED_BYTES => None,
        _ => Some(Box::pin(reserve(env, partition, length, deadline)).await?),
    };
    let bytes = read(env, body, bound, deadline).await?;
    let permit = reservation.map(|mut reservation| {
        // A body of unknown length reserved the maximum.
        reservation.set(COPIES * bytes.len() as u64);
        MemoryPermit::of(reservation)
    });
    Ok((bytes, permit.unwrap_or_default()))
}

async fn reserve(
    env: &Env,
    partition: Option<&Partition>,
    length: u64,
    deadline: Mono,
) -> Result<Reservation, Box<Problem>> {
    let account = env.memory();
    let bytes = COPIES * length;
    let owner = match length <= SMALL_BYTES {
        true => Owner::SmallRequests,
        false => Owner::LargeRequests,
    };
    if let Some(reservation) = account.try_reserve(owner, partition, bytes) {
        return Ok(reservation);
    }
    let _queued = account.admit(Owner::QueuedRequests, partition, length.min(UNREAD_BYTES))?;
    let reserved = env.until(deadline, account.reserve(owner, partition, bytes));
    (reserved.await).ok_or_else(|| account.refuse(owner, partition, bytes))
}

/// Reads the whole body.
///
/// # Errors
/// `too-large`, `timeout`, or `malformed` if it is truncated.
pub(crate) async fn read(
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
    Box::new(errors::TIMEOUT.problem(detail).retryable())
}

/// Rejects a body whose declared length exceeds the limit, without reading it.
fn check_length(body: &Body, bound: &Bound) -> Result<(), Box<Problem>> {
    match body.size_hint().lower() > bound.bytes {
        true => Err(too_large(bound.what, bound.bytes, bound.setting)),
        false => Ok(()),
    }
}

/// Parses a JSON body of the admin API.
///
/// # Errors
/// `malformed`, naming the invalid field.
pub(crate) fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Box<Problem>> {
    serde_json::from_slice(body).map_err(|e| malformed(format!("invalid request body: {e}")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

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
        let read = read_reserved(&env, None, body, bound, Mono(std::time::Duration::MAX));
        let _held = read.await.unwrap();
        assert_eq!(env.memory().balance().used(), 4);
    }
}

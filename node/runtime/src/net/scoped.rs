//! Carries a request's [`LogScope`] through a future.

use std::{future::poll_fn, pin::Pin};

use flower_engine::LogScope;

/// Polls `future` in `scope`, so that the jobs it submits log with the request's id.
pub fn scoped<F: Future>(
    mut scope: LogScope,
    mut future: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    poll_fn(move |cx| scope.run(|| future.as_mut().poll(cx)))
}

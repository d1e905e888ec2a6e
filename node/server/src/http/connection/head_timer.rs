//! The two timeouts between HTTP/1.1 requests: a long one while the connection is idle, and a
//! short one once a request head has started to arrive.
//!
//! hyper has a single timeout for both. It starts a sleep whenever it waits for a request head
//! and polls it after every incomplete read, so this timer picks the duration itself.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};

use flower_runtime::env::{Env, Fut, Mono};
use hyper::rt::{Sleep, Timer};
use parking_lot::Mutex;

/// Time allowed for a request head, and for the first bytes of a connection.
pub(crate) const HEADER_LIMIT: Duration = Duration::from_secs(10);

/// The timer of one connection.
#[derive(Clone)]
pub(crate) struct HeadTimer(Arc<Shared>);

struct Shared {
    env: Env,
    idle_timeout: Duration,
    /// Whether the connection is past its first request, which gets no idle time.
    reused: AtomicBool,
    /// Whether bytes have arrived since the current wait began.
    received: AtomicBool,
    /// A timer and its expiry. Successive waits share it until it fires or is too late for one.
    timer: Mutex<Option<(Mono, Fut<'static, ()>)>>,
}

impl HeadTimer {
    pub(crate) fn new(env: &Env, idle_timeout: Duration) -> Self {
        Self(Arc::new(Shared {
            env: env.clone(),
            idle_timeout,
            reused: AtomicBool::new(false),
            received: AtomicBool::new(false),
            timer: Mutex::default(),
        }))
    }

    /// Records that bytes were read from the connection.
    pub(crate) fn received(&self) {
        self.0.received.store(true, Relaxed);
    }

    fn wait(&self) -> Pin<Box<dyn Sleep>> {
        let shared = Arc::clone(&self.0);
        shared.received.store(false, Relaxed);
        let idle = shared.reused.swap(true, Relaxed);
        let limit = if idle {
            shared.idle_timeout
        } else {
            HEADER_LIMIT
        };
        let deadline = shared.env.clock.mono() + limit;
        Box::pin(Wait {
            shared,
            idle,
            deadline,
        })
    }
}

impl Timer for HeadTimer {
    fn sleep(&self, _: Duration) -> Pin<Box<dyn Sleep>> {
        self.wait()
    }

    fn sleep_until(&self, _: Instant) -> Pin<Box<dyn Sleep>> {
        self.wait()
    }
}

struct Wait {
    shared: Arc<Shared>,
    idle: bool,
    deadline: Mono,
}

impl Future for Wait {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.idle && self.shared.received.load(Relaxed) {
            self.idle = false;
            self.deadline = self.shared.env.clock.mono() + HEADER_LIMIT;
        }
        let (clock, deadline) = (&self.shared.env.clock, self.deadline);
        let mut timer = self.shared.timer.lock();
        timer.take_if(|(at, _)| *at > deadline);
        loop {
            let (_, sleep) = timer.get_or_insert_with(|| (deadline, clock.sleep_until(deadline)));
            std::task::ready!(sleep.as_mut().poll(cx));
            if timer.take().is_some_and(|(at, _)| at == deadline) {
                return Poll::Ready(());
            }
        }
    }
}

impl Sleep for Wait {}

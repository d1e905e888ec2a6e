//! The request behind a log line. Most requests log nothing, so their span is created on demand.

use std::{cell::RefCell, sync::Arc};

use tracing::{Span, span::EnteredSpan};

thread_local! {
    static CURRENT: RefCell<LogScope> = RefCell::default();
}

/// A recipe for a request's span. Cheap to clone; the default has no span.
#[derive(Clone, Default)]
pub struct LogScope(Option<Arc<RequestContext<dyn Fn() -> Span + Send + Sync>>>);

struct RequestContext<F: ?Sized> {
    id: Option<Arc<str>>,
    trace: Option<TraceContext>,
    trace_state: Option<Arc<str>>,
    span: F,
}

/// The span of a sampled distributed trace in which work runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TraceContext {
    /// The trace's id.
    pub trace: [u8; 16],
    /// The span's id.
    pub span: [u8; 8],
}

impl LogScope {
    /// A scope whose log lines are written in the span that `span` returns.
    pub fn new(span: impl Fn() -> Span + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(RequestContext {
            id: None,
            trace: None,
            trace_state: None,
            span,
        })))
    }

    /// Like [`Self::new`], for a request with this id.
    pub fn of_request(
        id: Arc<str>,
        trace: Option<TraceContext>,
        span: impl Fn() -> Span + Send + Sync + 'static,
    ) -> Self {
        Self::of_traced_request(id, trace, None, span)
    }

    /// Like [`Self::of_request`], with the W3C `tracestate` that came with the trace.
    pub fn of_traced_request(
        id: Arc<str>,
        trace: Option<TraceContext>,
        trace_state: Option<Arc<str>>,
        span: impl Fn() -> Span + Send + Sync + 'static,
    ) -> Self {
        Self(Some(Arc::new(RequestContext {
            id: Some(id),
            trace,
            trace_state,
            span,
        })))
    }

    /// The id of the request.
    pub fn request_id(&self) -> Option<&str> {
        self.0.as_ref()?.id.as_deref()
    }

    /// The request's span, if it is traced.
    pub fn trace(&self) -> Option<TraceContext> {
        self.0.as_ref()?.trace
    }

    /// The `tracestate` of the request's trace.
    pub fn trace_state(&self) -> Option<&Arc<str>> {
        self.0.as_ref()?.trace_state.as_ref()
    }

    /// The scope of this thread.
    pub fn current() -> Self {
        CURRENT.with_borrow(Self::clone)
    }

    /// Runs `work` with this as the current scope.
    pub fn run<T>(&mut self, work: impl FnOnce() -> T) -> T {
        struct Restore<'a>(&'a mut LogScope);
        impl Drop for Restore<'_> {
            fn drop(&mut self) {
                CURRENT.with_borrow_mut(|current| std::mem::swap(current, self.0));
            }
        }
        CURRENT.with_borrow_mut(|current| std::mem::swap(current, self));
        let _restore = Restore(self);
        work()
    }

    /// Enters the span of the current scope, for writing a log line.
    pub fn enter() -> Option<EnteredSpan> {
        Self::current().0.map(|request| (request.span)().entered())
    }
}

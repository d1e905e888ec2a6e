//! The request behind a log line. Most requests log nothing, so their span is created on demand.

use std::{cell::RefCell, sync::Arc};

use tracing::{Span, span::EnteredSpan};

thread_local! {
    static CURRENT: RefCell<LogScope> = RefCell::default();
}

/// A recipe for a request's span. Cheap to clone; the default has no span.
#[derive(Clone, Default)]
pub struct LogScope(Option<Arc<dyn Fn() -> Span + Send + Sync>>);

impl LogScope {
    /// A scope whose log lines are written in the span that `span` returns.
    pub fn new(span: impl Fn() -> Span + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(span)))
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
        Self::current().0.map(|span| span().entered())
    }
}

//! Reports what functions do: their metrics, the log of calls, and their spans.
//!
//! The log keeps calls that failed, printed or were slow. It keeps the others only while somebody
//! follows it, so they normally cost no allocation.

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use flower_api::{
    access::Caller,
    logs::{Call, Failure, Filter, Kind, Line, Page},
    wire::Problem,
};
use flower_engine::LogScope;
use flower_runtime::{
    env::{Clock, Env, Mono},
    net::otlp::Tracer,
};
use parking_lot::Mutex;
use rand::RngExt;

use super::call_log::CallLog;
use crate::metrics::Metrics;

const SLOW: Duration = Duration::from_millis(100);
/// How long after its last request a reader counts as following the log.
const FOLLOW: Duration = Duration::from_secs(5);
/// Characters of an error that the log keeps.
const ERROR_CHARS: usize = 6_000;

fn shortened(error: &str) -> String {
    match error.char_indices().nth(ERROR_CHARS) {
        Some((end, _)) => format!("{}… (truncated)", &error[..end]),
        None => error.to_owned(),
    }
}

/// What an evaluation did.
#[derive(Default)]
pub struct Report {
    /// Whether the application declares the function. Callers can name any other.
    pub declared: bool,
    /// Rows and index entries.
    pub rows_read: u64,
    /// The rows that it wrote.
    pub rows_written: u64,
    /// Who called.
    pub caller: Caller,
    /// The exception that ended it.
    pub thrown: Option<String>,
    /// What it wrote to `console`.
    pub console: Vec<Line>,
}

/// A call that has ended.
pub struct FinishedCall<'a> {
    /// The kind of the function.
    pub kind: Kind,
    /// The partition that it ran in.
    pub partition: &'a str,
    /// The function's name.
    pub function: &'a str,
    /// The request's id and trace.
    pub scope: &'a LogScope,
    /// How long it took.
    pub duration: Duration,
    /// Its error, if it failed.
    pub problem: Option<&'a Problem>,
    /// Whether its result came from the cache.
    pub cached: bool,
}

struct Outputs {
    node: String,
    metrics: Arc<Metrics>,
    tracer: Option<Arc<Tracer>>,
}

/// Receives every call that ends.
pub struct Observer {
    clock: Arc<dyn Clock>,
    outputs: OnceLock<Outputs>,
    log: Mutex<CallLog>,
    /// The monotonic time until which some reader follows the log; 0 if none does.
    followed_until_ms: AtomicU64,
}

impl Observer {
    pub(super) fn new(env: &Env) -> Self {
        Self {
            clock: env.clock.clone(),
            outputs: OnceLock::new(),
            log: Mutex::new(CallLog::new(env.seeds.child("call log").rng().random())),
            followed_until_ms: AtomicU64::new(0),
        }
    }

    /// Names the outputs. Calls that end before this are not reported.
    pub fn start(&self, node: &str, metrics: &Arc<Metrics>, tracer: Option<Arc<Tracer>>) {
        let (node, metrics) = (node.to_owned(), metrics.clone());
        self.outputs.get_or_init(|| Outputs {
            node,
            metrics,
            tracer,
        });
    }

    /// `None` if nothing is traced.
    pub fn tracer(&self) -> Option<&Arc<Tracer>> {
        self.outputs.get()?.tracer.as_ref()
    }

    /// Counts a call and logs it.
    pub fn ended(&self, call: &FinishedCall, report: Report) {
        let code = call.problem.map(|problem| &*problem.code);
        let declared = report.declared;
        self.evaluated(call, report);
        self.count(call.kind, call.function, declared, code, call.duration);
    }

    /// Counts a call. `code` is that of its error.
    pub fn count(
        &self,
        kind: Kind,
        function: &str,
        declared: bool,
        code: Option<&str>,
        duration: Duration,
    ) {
        let series = self
            .outputs
            .get()
            .and_then(|to| to.metrics.functions.of(kind, function, declared));
        series.inspect(|series| series.call(code, duration));
    }

    /// Logs an evaluation and counts its reads. Any number of calls may share it.
    pub fn evaluated(&self, call: &FinishedCall, report: Report) {
        let Some(outputs) = self
            .outputs
            .get()
            .filter(|_| !call.function.starts_with("__"))
        else {
            return;
        };
        if report.declared {
            let series = outputs.metrics.functions.of(call.kind, call.function, true);
            series.inspect(|series| series.rows_read.inc_by(report.rows_read));
        }
        let notable = call.problem.is_some() || !report.console.is_empty() || call.duration >= SLOW;
        if !notable && !self.is_followed(call) {
            return;
        }
        let error = call.problem.map(|problem| Failure {
            code: problem.code.clone(),
            message: shortened(report.thrown.as_ref().unwrap_or(&problem.detail).trim_end()),
        });
        let call = Call {
            at_ms: self.clock.wall_ms(),
            node: outputs.node.clone(),
            partition: call.partition.to_owned(),
            kind: call.kind,
            function: call.function.to_owned(),
            request_id: call.scope.request_id().map(str::to_owned),
            trace_id: call.scope.trace().map(|context| hex::encode(context.trace)),
            duration_ms: call.duration.as_micros() as f64 / 1_000.0,
            rows_read: report.rows_read,
            rows_written: if error.is_none() {
                report.rows_written
            } else {
                0
            },
            user: report.caller.user_id().map(str::to_owned),
            cached: call.cached,
            error,
            console: report.console,
        };
        self.log.lock().push(call);
    }

    /// Whether any reader follows the log.
    pub fn has_readers(&self) -> bool {
        let until_ms = self.followed_until_ms.load(Ordering::Relaxed);
        until_ms != 0 && self.clock.mono().ms() < until_ms
    }

    fn is_followed(&self, call: &FinishedCall) -> bool {
        self.has_readers()
            && self
                .log
                .lock()
                .is_followed(call.function, call.partition, self.clock.mono().ms())
    }

    /// Adds a finished span to the trace of `scope`, if it has one.
    pub fn span(
        &self,
        scope: &LogScope,
        name: &str,
        (start, end): (Mono, Mono),
        rows_read: Option<u64>,
    ) {
        if let Some(tracer) = self.tracer()
            && let Some(mut span) = tracer.within(scope, name)
        {
            span.start = start;
            span.attributes
                .extend(rows_read.map(|rows| ("flower.rows_read", rows.into())));
            tracer.finish(span, end);
        }
    }

    /// This node's calls since the filter's cursor.
    pub fn read(&self, filter: &Filter) -> Page {
        let mut log = self.log.lock();
        if !filter.failed {
            let until_ms = (self.clock.mono() + FOLLOW).ms();
            log.follow(filter, until_ms);
            self.followed_until_ms.store(until_ms, Ordering::Relaxed);
        }
        log.read(filter)
    }
}

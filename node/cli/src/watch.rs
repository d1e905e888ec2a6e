//! `flower watch`: follows one query across reconnections without gaps. The pure [`Follower`]
//! interprets the events.

use std::time::{Duration, Instant};

use clap::Args;
use flower_api::{
    partitions::code::{CALL_QUOTA, WATCH_QUOTA},
    watch::{Changed, Failed, Moved, Open, Query, Reload, Step, frame},
    wire::{Problem, code},
};
use serde_json::{json, value::RawValue};

use super::{
    ClientTarget, Failure, Output, arguments,
    client::{Api, BufferedResponse, NoAnswer, Stream, sse::Event},
    partition::Scope,
    print,
};

/// The timeout of one attempt. The node's own deadline is shorter.
const ATTEMPT: Duration = Duration::from_secs(15);
/// A node sends a keepalive at least every 15 s, so missing two means that it is gone.
const SILENCE: Duration = Duration::from_secs(35);
/// How long to retry a node that was never reached, so that a wrong address is reported soon.
const REACH: Duration = Duration::from_secs(5);
/// The initial and maximum delay between attempts.
const PAUSES: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));

#[derive(Debug, Args)]
pub(super) struct WatchArgs {
    /// Name of the query.
    name: String,
    /// Arguments: JSON, @FILE to read them from a file, or - for standard input.
    #[arg(default_value = "{}")]
    args: String,
    /// Exit after this many results; a declared application error counts as a result.
    #[arg(long, value_name = "NUMBER")]
    steps: Option<u64>,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    at: ClientTarget,
}

/// The state of the watch across connections.
#[derive(Debug, Default)]
struct Follower {
    etag: Option<String>,
    revision: Option<String>,
    steps: u64,
}

/// The meaning of an event.
#[derive(Debug)]
enum EventKind {
    /// A new result.
    Result(Box<RawValue>),
    /// The query currently fails.
    NoResult(Box<Problem>),
    /// A new deployment is active.
    Reload(String),
    /// Reconnect after this delay.
    Moved(Duration),
    /// The watch has ended.
    Ended(Box<Problem>),
    /// Nothing to show.
    Nothing,
}

impl Follower {
    fn take(&mut self, event: &Event) -> Result<EventKind, serde_json::Error> {
        let meaning = match event.name.as_str() {
            frame::STEP => {
                let step: Step = serde_json::from_str(&event.data)?;
                match step.changes.into_iter().next() {
                    Some(Changed { etag, value, .. }) => {
                        self.etag = Some(etag);
                        self.steps += 1;
                        EventKind::Result(value)
                    }
                    None => EventKind::Nothing,
                }
            }
            frame::ERROR => {
                let failed: Failed = serde_json::from_str(&event.data)?;
                match failed.q {
                    // No later write can make an invalid call succeed.
                    Some(_) if self.steps == 0 && is_wrong_call(&failed.problem) => {
                        EventKind::Ended(Box::new(failed.problem))
                    }
                    Some(_) => {
                        self.etag = None;
                        self.steps += 1;
                        EventKind::NoResult(Box::new(failed.problem))
                    }
                    None => EventKind::Ended(Box::new(failed.problem)),
                }
            }
            frame::RELOAD => {
                let reload: Reload = serde_json::from_str(&event.data)?;
                EventKind::Reload(reload.deployment)
            }
            frame::MOVED => {
                let moved: Moved = serde_json::from_str(&event.data)?;
                EventKind::Moved(Duration::from_millis(moved.retry_ms))
            }
            _ => EventKind::Nothing,
        };
        if let Some(id) = &event.id {
            self.revision = Some(id.clone());
        }
        Ok(meaning)
    }

    fn body(&self, name: &str, args: &RawValue) -> Vec<u8> {
        let open = Open {
            queries: vec![Query {
                id: Some("q".into()),
                name: name.to_owned(),
                args: Some(args.to_owned()),
                etag: self.etag.clone(),
            }],
        };
        serde_json::to_vec(&open).unwrap_or_default()
    }
}

/// Whether the error is in the call itself, regardless of the data.
fn is_wrong_call(problem: &Problem) -> bool {
    [code::INVALID_ARGS, code::UNKNOWN_FUNCTION].contains(&problem.code.as_str())
}

/// The retry delay after an error response, or the failure if it is final.
fn refused(response: &BufferedResponse, pause: Duration) -> Result<Duration, Failure> {
    let retry_after = response.header("retry-after").and_then(|s| s.parse().ok());
    let pause = retry_after.map_or(pause, Duration::from_secs);
    match serde_json::from_slice::<Problem>(&response.body) {
        // Retrying until something is deployed would look like a hang.
        Ok(problem) if problem.code == code::NO_APPLICATION => Err(problem.into()),
        Ok(problem) if !problem.retryable => Err(problem.into()),
        Ok(problem) if [CALL_QUOTA, WATCH_QUOTA, code::SUPERSEDED].contains(&&*problem.code) => {
            print::error_line(format_args!("{problem}; retrying"));
            Ok(pause)
        }
        _ => Ok(pause),
    }
}

pub(super) async fn watch(args: WatchArgs, output: Output) -> Result<(), Failure> {
    let given = RawValue::from_string(arguments::resolve(&args.args)?);
    let given =
        given.map_err(|e| Failure::here(format!("the arguments are not valid JSON: {e}")))?;
    let api = args.at.api()?;
    let mut follower = Follower::default();
    let (begun, mut reached) = (Instant::now(), false);
    let mut pause = PAUSES.0;
    loop {
        let mut wait = pause;
        match open(&api, &args.scope, &follower, &args.name, &given).await {
            Ok(Ok(mut stream)) => {
                reached = true;
                pause = PAUSES.0;
                match follow(&mut stream, &mut follower, &args, output).await? {
                    Next::Done => return Ok(()),
                    Next::After(retry_after) => wait = retry_after,
                }
            }
            Ok(Err(response)) => {
                reached = true;
                wait = refused(&response, pause)?;
            }
            Err(why) if !reached && begun.elapsed() >= REACH => return Err(why.into()),
            Err(why) => report_lost(&why, reached),
        }
        pause = (pause * 2).min(PAUSES.1);
        tokio::time::sleep(wait).await;
    }
}

/// Reports a lost connection, if one had been established.
fn report_lost(why: &NoAnswer, reached: bool) {
    if reached {
        print::error_line(format_args!("{why}; retrying"));
    }
}

async fn open(
    api: &Api,
    scope: &Scope,
    follower: &Follower,
    name: &str,
    args: &RawValue,
) -> Result<Result<Stream, BufferedResponse>, NoAnswer> {
    let revision = follower.revision.clone();
    let headers: Vec<_> = revision
        .map(|id| ("last-event-id", id))
        .into_iter()
        .collect();
    let body = follower.body(name, args).into();
    api.stream(
        &format!("{}/watch", scope.prefix()),
        &headers,
        body,
        ATTEMPT,
    )
    .await
}

enum Next {
    Done,
    After(Duration),
}

/// Prints a stream's results until it ends.
async fn follow(
    stream: &mut Stream,
    follower: &mut Follower,
    args: &WatchArgs,
    output: Output,
) -> Result<Next, Failure> {
    loop {
        let next = tokio::time::timeout(SILENCE, stream.next()).await;
        let Ok(Some(event)) = next else {
            return Ok(Next::After(PAUSES.0));
        };
        let meaning = follower.take(&event);
        let meaning = meaning.map_err(|e| Failure::here(format!("invalid watch frame: {e}")))?;
        let revision = follower
            .revision
            .as_deref()
            .and_then(|r| r.parse::<u64>().ok());
        match (meaning, output) {
            (EventKind::Result(value), Output::Text) => print::line(value),
            (EventKind::Result(value), Output::Json) => {
                let etag = &follower.etag;
                print::line(json!({ "revision": revision, "etag": etag, "value": value }));
            }
            (EventKind::NoResult(problem), Output::Text) => print::error_line(problem),
            (EventKind::NoResult(problem), Output::Json) => {
                let at = problem.revision;
                print::line(json!({ "revision": at, "problem": problem }));
            }
            (EventKind::Reload(hash), _) => {
                print::error_line(format_args!("deployment {hash} is now active"))
            }
            (EventKind::Moved(after), _) => return Ok(Next::After(after)),
            (EventKind::Ended(problem), _) => return Err((*problem).into()),
            (EventKind::Nothing, _) => {}
        }
        if args.steps.is_some_and(|steps| follower.steps >= steps) {
            return Ok(Next::Done);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(name: &str, id: Option<&str>, data: &str) -> Event {
        Event {
            name: name.into(),
            id: id.map(str::to_owned),
            data: data.into(),
        }
    }

    #[test]
    fn resumes_from_the_last_event() {
        let mut follower = Follower::default();
        let args = RawValue::from_string("{\"x\":1.0}".into()).unwrap();
        let body = |f: &Follower| String::from_utf8(f.body("q", &args)).unwrap();
        assert_eq!(
            body(&follower),
            r#"{"queries":[{"id":"q","name":"q","args":{"x":1.0}}]}"#
        );
        let open = event("open", None, "{\"watch\":\"w\",\"revision\":0}");
        assert!(matches!(follower.take(&open), Ok(EventKind::Nothing)));
        let step = r#"{"from":0,"to":7,"changes":[{"q":"q","etag":"\"e\"","value":[1.0]}]}"#;
        let result = follower.take(&event("step", Some("7"), step)).unwrap();
        assert!(matches!(result, EventKind::Result(value) if value.get() == "[1.0]"));
        let same = event("same", Some("9"), "{\"to\":9}");
        assert!(matches!(follower.take(&same), Ok(EventKind::Nothing)));
        assert_eq!(follower.revision.as_deref(), Some("9"));
        assert!(body(&follower).contains(r#""etag":"\"e\"""#));
        // After an error there is no result to resume from.
        let problem = serde_json::to_string(&Problem::new(404, "fault:gone", "Gone", "g")).unwrap();
        let error = format!("{{\"q\":\"q\",\"to\":9,\"problem\":{problem}}}");
        let failed = follower.take(&event("error", None, &error)).unwrap();
        assert!(matches!(failed, EventKind::NoResult(_)));
        assert_eq!(follower.steps, 2);
        let wrong = Problem::new(400, code::INVALID_ARGS, "Wrong", "w");
        let wrong = serde_json::to_string(&wrong).unwrap();
        let wrong = event(
            "error",
            None,
            &format!("{{\"q\":\"q\",\"problem\":{wrong}}}"),
        );
        let later = follower.take(&wrong).unwrap();
        assert!(
            matches!(later, EventKind::NoResult(_)),
            "a later deployment may accept the call"
        );
        let at_once = Follower::default().take(&wrong).unwrap();
        assert!(matches!(at_once, EventKind::Ended(_)));
        assert!(!body(&follower).contains("etag"));
        let ended = format!("{{\"problem\":{problem}}}");
        let ended = follower.take(&event("error", None, &ended)).unwrap();
        assert!(matches!(ended, EventKind::Ended(_)));
        let moved = event("moved", None, "{\"why\":\"w\",\"retryMs\":5}");
        let moved = follower.take(&moved).unwrap();
        assert!(matches!(moved, EventKind::Moved(after) if after.as_millis() == 5));
        assert!(follower.take(&event("step", None, "{")).is_err());
    }
}

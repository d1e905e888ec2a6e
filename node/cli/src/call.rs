//! `flower call` and `flower query`. A mutation is retried under the same key until its outcome is
//! known. The pure function [`classify`] classifies each response.

use std::time::{Duration, Instant};

use bytes::Bytes;
use clap::Args;
use flower_api::{
    plain::wrapped,
    wire::{Outcome, Problem, ReadClass, code, header},
};
use http::Method;
use serde_json::{Value, json};

use super::{
    ClientTarget, Failure, Output, arguments,
    client::{Api, BufferedResponse, NoAnswer},
    partition::Scope,
    print,
    progress::with_spinner,
};

/// The timeout of one attempt. The node's own deadline is shorter.
const ATTEMPT: Duration = Duration::from_secs(15);
/// The delay between attempts.
const PAUSE: Duration = Duration::from_millis(250);
/// How long to retry a node that was never reached, so that a wrong address is reported soon.
const REACH: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(super) struct CallArgs {
    /// Name of the mutation.
    name: String,
    /// Arguments: JSON, @FILE to read them from a file, or - for standard input.
    #[arg(default_value = "{}")]
    args: String,
    /// Idempotency key; a new UUIDv7 by default.
    #[arg(long)]
    key: Option<String>,
    /// Timeout in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    timeout: u64,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    at: ClientTarget,
}

#[derive(Debug, Args)]
pub(super) struct QueryArgs {
    /// Name of the query.
    name: String,
    /// Arguments: JSON, @FILE to read them from a file, or - for standard input.
    #[arg(default_value = "{}")]
    args: String,
    /// Read class: fresh, local, 'bounded; ms=AGE' or 'session; min=REVISION'.
    #[arg(long, value_name = "CLASS", default_value = "fresh")]
    read: ReadClass,
    /// Timeout in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 15)]
    timeout: u64,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    at: ClientTarget,
}

/// The classification of one attempt.
#[derive(Debug, PartialEq)]
enum AttemptClass {
    /// A result.
    Done,
    /// A final error that a retry would repeat.
    Final(Box<Problem>),
    /// The call had no effect, and a retry may succeed.
    Again(Box<Problem>),
    /// The call may have had an effect.
    Unknown(String),
    /// Nothing was sent.
    NotReached(NoAnswer),
}

/// Classifies one attempt.
fn classify(attempt: &Result<BufferedResponse, NoAnswer>) -> AttemptClass {
    let response = match attempt {
        Ok(response) => response,
        Err(lost @ NoAnswer::Lost { .. }) => return AttemptClass::Unknown(lost.to_string()),
        Err(not_sent) => return AttemptClass::NotReached(not_sent.clone()),
    };
    if response.status.is_success() {
        return AttemptClass::Done;
    }
    match serde_json::from_slice::<Problem>(&response.body) {
        // The outcome under this key can never be learned.
        Ok(problem) if problem.code == code::KEY_EXPIRED => AttemptClass::Final(Box::new(problem)),
        Ok(problem) if problem.outcome == Outcome::Unknown => {
            AttemptClass::Unknown(problem.to_string())
        }
        // Retrying until something is deployed would look like a hang.
        Ok(problem) if problem.code == code::NO_APPLICATION => {
            AttemptClass::Final(Box::new(problem))
        }
        Ok(problem) if problem.retryable => AttemptClass::Again(Box::new(problem)),
        Ok(problem) => AttemptClass::Final(Box::new(problem)),
        Err(_) => AttemptClass::Unknown(format!(
            "HTTP status {} without a Flower error body; check the URL and any proxy",
            response.status
        )),
    }
}

/// Whether an error comes from a receipt, and so covers all attempts under the key. Other errors
/// say nothing about an earlier attempt that may have committed.
fn covers_all_attempts(problem: &Problem) -> bool {
    problem.code.starts_with("fault:")
        || problem.code == code::KEY_REUSED
        || problem.outcome == Outcome::Unknown
}

/// Retries until a final response or the timeout. Only mutations have a key.
async fn persist(
    api: &Api,
    path: &str,
    headers: &[(&'static str, String)],
    key: Option<&str>,
    args: &str,
    limit: Duration,
) -> Result<BufferedResponse, Failure> {
    let unknown = |why: &str| match key {
        Some(key) => Failure::unknown(key, why),
        // A query has no effect, so a lost response only means that the node is unreachable.
        None => Failure::no_response(why),
    };
    let start = Instant::now();
    let mut doubt: Option<String> = None;
    loop {
        let left = limit
            .saturating_sub(start.elapsed())
            .max(Duration::from_millis(100));
        let body = Bytes::copy_from_slice(args.as_bytes());
        let attempt = api
            .send(Method::POST, path, headers, body, left.min(ATTEMPT))
            .await;
        let (retry_limit, failure) = match classify(&attempt) {
            AttemptClass::Done => return attempt.map_err(Failure::from),
            AttemptClass::Final(problem) => {
                return Err(match doubt.filter(|_| key.is_some()) {
                    Some(why) if !covers_all_attempts(&problem) => {
                        unknown(&format!("{why}; {problem}"))
                    }
                    _ => (*problem).into(),
                });
            }
            AttemptClass::Again(problem) => (limit, Failure::from(*problem)),
            AttemptClass::NotReached(why) => (limit.min(REACH), Failure::from(why)),
            AttemptClass::Unknown(why) => {
                doubt = Some(why.clone());
                (limit, unknown(&why))
            }
        };
        let retry_limit = if doubt.is_some() { limit } else { retry_limit };
        if start.elapsed() + PAUSE >= retry_limit {
            return Err(doubt.map_or(failure, |why| unknown(&why)));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Encodes a function name as a path segment.
pub(super) fn part(name: &str) -> String {
    let plain = |b: u8| b.is_ascii_alphanumeric() || b"-_.~".contains(&b);
    name.bytes()
        .map(|b| {
            if plain(b) {
                char::from(b).to_string()
            } else {
                format!("%{b:02X}")
            }
        })
        .collect()
}

pub(super) async fn call(args: CallArgs, output: Output) -> Result<(), Failure> {
    let json = arguments::resolve(&args.args)?;
    let api = args.at.api()?;
    let key = args.key.unwrap_or_else(|| uuid::Uuid::now_v7().to_string());
    let path = format!("{}/m/{}", args.scope.prefix(), part(&args.name));
    let headers = [(header::IDEMPOTENCY_KEY, key.clone())];
    let limit = Duration::from_secs(args.timeout);
    let sending = persist(&api, &path, &headers, Some(&key), &json, limit);
    let response = with_spinner(&format!("calling {} with key {key}", args.name), sending).await?;
    if !is_kept(&response) {
        print::error_line(format_args!(
            "{} was applied, but its result was too large to store for a retry",
            args.name
        ));
    }
    match output {
        Output::Text => print::json(&result(&response)?),
        Output::Json => print::json(&called(&response, &key)?),
    }
}

/// The JSON output for a committed mutation.
fn called(response: &BufferedResponse, key: &str) -> Result<Value, Failure> {
    Ok(json!({
        "result": result(response)?,
        "resultKept": is_kept(response),
        "key": key,
        "revision": number(response, header::REVISION),
        "replayed": response.header(header::REPLAYED) == Some("true"),
        "receiptExpires": response.header(header::RECEIPT_EXPIRES),
    }))
}

pub(super) async fn query(args: QueryArgs, output: Output) -> Result<(), Failure> {
    let json = arguments::resolve(&args.args)?;
    let api = args.at.api()?;
    let path = format!("{}/q/{}", args.scope.prefix(), part(&args.name));
    let headers = [(header::READ, args.read.to_string())];
    let limit = Duration::from_secs(args.timeout);
    let sending = persist(&api, &path, &headers, None, &json, limit);
    let response = with_spinner(&format!("querying {}", args.name), sending).await?;
    match output {
        Output::Text => print::json(&result(&response)?),
        Output::Json => print::json(&json!({
            "result": result(&response)?,
            "revision": number(&response, header::REVISION),
            "served": response.header(header::READ_SERVED),
        })),
    }
}

/// Whether the response has the mutation's result. A replayed one may not.
fn is_kept(response: &BufferedResponse) -> bool {
    response.header(header::RESULT) != Some(header::NOT_KEPT)
}

pub(super) fn result(response: &BufferedResponse) -> Result<Value, Failure> {
    let body: &[u8] = if response.body.is_empty() {
        b"null"
    } else {
        &response.body
    };
    let json = String::from_utf8_lossy(body);
    wrapped::value(&json)
        .or_else(|_| wrapped::value(&well_formed(&json)))
        .map_err(|e| {
            Failure::here(format!(
                "the call succeeded, but its result cannot be shown: {e}"
            ))
        })
}

/// Replaces lone surrogates, such as half an emoji from `slice`, with U+FFFD. They are the only
/// characters from U+D000 up that `JSON.stringify` escapes.
fn well_formed(json: &str) -> String {
    let repair = |part: &str| {
        let pieces = part.split(r"\ud").enumerate();
        let pieces = pieces.map(|(n, piece)| {
            if n == 0 {
                piece
            } else {
                piece.get(3..).unwrap_or_default()
            }
        });
        pieces.collect::<Vec<_>>().join("\u{fffd}")
    };
    json.split(r"\\")
        .map(repair)
        .collect::<Vec<_>>()
        .join(r"\\")
}

fn number(response: &BufferedResponse, name: &str) -> Option<u64> {
    response.header(name)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::exit;

    fn response_with(status: u16, problem: Option<Problem>) -> Result<BufferedResponse, NoAnswer> {
        let body = problem.map_or_else(|| "7".to_owned(), |p| serde_json::to_string(&p).unwrap());
        let status = http::StatusCode::from_u16(status).unwrap();
        Ok(BufferedResponse {
            status,
            headers: http::HeaderMap::new(),
            body: body.into(),
        })
    }

    #[test]
    fn prints_a_result_with_a_lone_surrogate() {
        let body = r#"["a\ud83d!", "C:\\udder"]"#.into();
        let response = BufferedResponse {
            body,
            ..response_with(200, None).unwrap()
        };
        assert_eq!(
            result(&response).unwrap(),
            json!(["a\u{fffd}!", r"C:\udder"])
        );
    }

    #[test]
    fn classifies_each_response() {
        let problem = |status, code: &str| Problem::new(status, code, "t", "d");
        assert_eq!(classify(&response_with(200, None)), AttemptClass::Done);
        let fault = problem(409, "fault:sold-out");
        assert_eq!(
            classify(&response_with(409, Some(fault.clone()))),
            AttemptClass::Final(fault.into())
        );
        let busy = problem(429, code::OVERLOADED).retryable();
        assert_eq!(
            classify(&response_with(429, Some(busy.clone()))),
            AttemptClass::Again(busy.into())
        );
        let expired = problem(410, code::KEY_EXPIRED).unknown();
        assert_eq!(
            classify(&response_with(410, Some(expired.clone()))),
            AttemptClass::Final(expired.into())
        );
        let nothing = problem(503, code::NO_APPLICATION).retryable();
        let verdict = classify(&response_with(503, Some(nothing.clone())));
        assert_eq!(verdict, AttemptClass::Final(nothing.into()));
        let unknown = |verdict| matches!(verdict, AttemptClass::Unknown(_));
        assert!(unknown(classify(&response_with(
            504,
            Some(problem(504, code::TIMEOUT).unknown())
        ))));
        assert!(
            unknown(classify(&response_with(502, None))),
            "a proxy's response leaves the outcome unknown"
        );
        let lost = NoAnswer::Lost {
            url: "u".into(),
            why: "w".into(),
        };
        assert!(unknown(classify(&Err(lost))));
        let not_sent = NoAnswer::NotSent {
            url: "u".into(),
            why: "w".into(),
        };
        assert_eq!(
            classify(&Err(not_sent.clone())),
            AttemptClass::NotReached(not_sent)
        );
    }

    #[test]
    fn distinguishes_an_unstored_result_from_null() {
        let mut response = response_with(200, None).unwrap();
        response.body = "null".into();
        assert_eq!(called(&response, "k").unwrap()["resultKept"], true);
        let not_kept = http::HeaderValue::from_static(header::NOT_KEPT);
        response.headers.insert(header::RESULT, not_kept);
        assert_eq!(called(&response, "k").unwrap()["resultKept"], false);
    }

    /// The failure of a call whose first response is lost and whose second is `problem`.
    async fn after_a_lost_response(key: Option<&str>, problem: Problem) -> Failure {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let api = Api::new(&url, None, &Default::default()).unwrap();
        let node = async {
            let (first, _) = listener.accept().await.unwrap();
            first.readable().await.unwrap();
            drop(first);
            let (mut second, _) = listener.accept().await.unwrap();
            assert!(second.read(&mut [0; 4_096]).await.unwrap() > 0);
            let body = serde_json::to_string(&problem).unwrap();
            let (status, length) = (problem.status, body.len());
            let response = format!("HTTP/1.1 {status} x\r\ncontent-length: {length}\r\n\r\n{body}");
            second.write_all(response.as_bytes()).await.unwrap();
            // Keep the connection open until the response is read.
            second
        };
        let call = persist(&api, "/", &[], key, "{}", Duration::from_secs(60));
        tokio::join!(call, node).0.unwrap_err()
    }

    #[tokio::test]
    async fn outcome_stays_unknown_when_a_rejection_follows_a_lost_response() {
        for (key, status, code, expected) in [
            (Some("k"), 401, code::UNAUTHENTICATED, exit::UNKNOWN),
            (Some("k"), 410, code::KEY_EXPIRED, exit::UNKNOWN),
            (Some("k"), 503, code::NO_APPLICATION, exit::UNKNOWN),
            // These errors come from receipts, and a query has no effect.
            (Some("k"), 409, "fault:sold-out", exit::REFUSED),
            (Some("k"), 422, code::KEY_REUSED, exit::REFUSED),
            (None, 401, code::UNAUTHENTICATED, exit::REFUSED),
        ] {
            let failure = after_a_lost_response(key, Problem::new(status, code, "t", "d")).await;
            assert_eq!(failure.code(), expected, "{code} {key:?}");
        }
    }

    #[tokio::test]
    async fn an_unanswered_query_names_the_node_once() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let api = Api::new(&url, None, &Default::default()).unwrap();
        let query = persist(&api, "/", &[], None, "{}", Duration::ZERO);
        let failure = query.await.unwrap_err();
        assert_eq!(failure.code(), exit::UNREACHABLE);
        assert_eq!(format!("{failure:?}").matches(&url).count(), 1);
    }

    #[test]
    fn encodes_a_name_as_one_path_segment() {
        assert_eq!(part("orders.place"), "orders.place");
        assert_eq!(part("a/../b?c"), "a%2F..%2Fb%3Fc");
    }
}

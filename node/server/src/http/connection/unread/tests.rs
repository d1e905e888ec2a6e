//! Tests of eviction, rejection and accounting for unread responses.

use flower_runtime::env::Fut;
use http_body::Body as _;

use super::*;

/// A clock that moves only when the test advances it.
#[derive(Default)]
pub(in crate::http) struct ManualClock(Mutex<Mono>);

impl ManualClock {
    pub(in crate::http) fn pass(&self, time: Duration) {
        let mut now = self.0.lock();
        *now = *now + time;
    }
}

impl Clock for ManualClock {
    fn wall_ms(&self) -> u64 {
        self.mono().ms()
    }
    fn mono(&self) -> Mono {
        *self.0.lock()
    }
    fn sleep_until(&self, _: Mono) -> Fut<'static, ()> {
        Box::pin(std::future::pending())
    }
}

fn unread(capacity: u64) -> (Arc<Unread>, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::default());
    (
        Unread::new(capacity, clock.clone(), &memory::Account::default()),
        clock,
    )
}

fn new_response(reader: &Arc<Reader>, data: &Bytes) -> Response {
    let uri = Uri::from_static("/v1/p/_/q/list");
    reader.hold(
        Response::new(Body::from(data.clone())),
        &RequestKind::Query(uri),
    )
}

fn is_refused(response: &Response) -> bool {
    response.status() == 429
}

fn closed(reader: &Reader) -> bool {
    reader.end.is_cancelled()
}

#[tokio::test]
async fn a_response_counts_until_its_last_byte_is_sent() {
    let (unread, _) = unread(1 << 20);
    let reader = unread.reader();
    let data = Bytes::from(vec![7; SLICE * 2 + 1]);
    let response = new_response(&reader, &data);
    assert_eq!(response.body().size_hint().exact(), Some(data.len() as u64));
    let mut body = response.into_body();
    let mut slices = Vec::new();
    while let Some(frame) = body.frame().await {
        slices.push(frame.unwrap().into_data().unwrap());
    }
    assert_eq!(
        slices.iter().map(Bytes::len).collect::<Vec<_>>(),
        [SLICE, SLICE, 1]
    );
    drop(body);
    slices.truncate(1);
    assert_eq!(unread.held.lock().bytes, HEAD + data.len());
    drop(slices);
    assert_eq!(unread.held.lock().bytes, 0);
    drop(reader);
    assert!(unread.held.lock().readers.is_empty());
}

#[test]
fn a_shared_body_counts_once() {
    let (unread, _) = unread(110_000);
    let data = Bytes::from(vec![7; 90_000]);
    let readers: Vec<_> = (0..4).map(|_| unread.reader()).collect();
    let responses: Vec<_> = readers.iter().map(|r| new_response(r, &data)).collect();
    assert!(!readers.iter().any(|r| closed(r)) && !responses.iter().any(is_refused));
    drop(responses);
    assert_eq!(unread.held.lock().bytes, 0);
}

#[tokio::test]
async fn closes_the_connection_that_has_stalled_longest() {
    let (unread, clock) = unread(350_000);
    let data = || Bytes::from(vec![7; 90_000]);
    let [reads, idle, stuck] = [(); 3].map(|()| unread.reader());
    let mut first = new_response(&reads, &data()).into_body();
    let old = new_response(&stuck, &data());
    clock.pass(STALL_TIMEOUT);
    first.frame().await.unwrap().unwrap();
    let third = new_response(&reads, &data());
    assert!(!closed(&stuck));
    let fourth = new_response(&reads, &data());
    assert!(closed(&stuck) && !closed(&reads) && !closed(&idle));
    // Memory held by a closing connection does not cause another eviction.
    let small = new_response(&idle, &Bytes::from_static(b"{}"));
    assert!(!closed(&reads) && !closed(&idle));
    assert!(![&old, &third, &fourth, &small].into_iter().any(is_refused));
    drop((first, old, third, fourth, small));
    let held = unread.held.lock();
    assert_eq!((held.bytes, held.leaving(), held.bodies.len()), (0, 0, 0));
}

#[tokio::test]
async fn never_closes_a_reading_client_for_anothers_response() {
    let (unread, clock) = unread(350_000);
    let data = || Bytes::from(vec![7; 90_000]);
    let readers = [(); 4].map(|()| unread.reader());
    let mut bodies: Vec<_> = readers[..3]
        .iter()
        .map(|reader| new_response(reader, &data()).into_body())
        .collect();
    for _ in 0..2 {
        clock.pass(STALL_TIMEOUT / 2);
        for body in &mut bodies {
            body.frame().await.unwrap().unwrap();
        }
        let mut response = Response::new(Body::from(data()));
        let headers = response.headers_mut();
        headers.insert("access-control-allow-origin", "*".parse().unwrap());
        let response = readers[3].hold(response, &RequestKind::Safe);
        assert!(is_refused(&response));
        assert_eq!(response.headers()["access-control-allow-origin"], "*");
        // Small responses still fit.
        assert!(!is_refused(&new_response(
            &readers[3],
            &data().slice(..SLICE)
        )));
        assert!(!readers.iter().any(|reader| closed(reader)));
    }
    bodies.pop();
    assert!(!is_refused(&new_response(&readers[3], &data())));
}

#[tokio::test]
async fn a_mutation_response_may_evict_any_connection() {
    let (unread, clock) = unread(200_000);
    let [first, second, writes] = [(); 3].map(|()| unread.reader());
    let data = || Bytes::from(vec![7; 80_000]);
    let _one = new_response(&first, &data());
    clock.pass(STALL_TIMEOUT / 4);
    let _other = new_response(&second, &data());
    assert!(is_refused(&new_response(&writes, &data())));
    let mut response = Response::new(Body::from(data()));
    let headers = response.headers_mut();
    headers.insert(header::IDEMPOTENCY_KEY, "k".parse().unwrap());
    assert!(!is_refused(&writes.hold(response, &RequestKind::Safe)));
    assert!(closed(&first) && !closed(&second) && !closed(&writes));
}

/// Unread large responses count, whatever else is read on their connection.
#[tokio::test]
async fn reading_small_responses_does_not_hide_unread_large_ones() {
    let (unread, clock) = unread(4 << 20);
    let [busy, other] = [(); 2].map(|()| unread.reader());
    let large = || Bytes::from(vec![7; 1 << 20]);
    let _left = [(); 3].map(|()| new_response(&busy, &large()));
    for _ in 0..4 {
        clock.pass(STALL_TIMEOUT / 2);
        drop(new_response(&busy, &Bytes::from_static(b"{}")));
    }
    assert!(!is_refused(&new_response(&other, &large())));
    assert!(closed(&busy));
}

#[test]
fn a_response_larger_than_the_budget_is_sent_alone() {
    let (unread, _) = unread(50_000);
    let [one, other] = [(); 2].map(|()| unread.reader());
    let data = || Bytes::from(vec![7; 90_000]);
    let first = new_response(&one, &data());
    assert!(!is_refused(&first) && is_refused(&new_response(&other, &data())));
    drop(first);
    assert!(!is_refused(&new_response(&other, &data())));
}

#[test]
fn a_short_account_refuses_only_large_results_of_queries() {
    let (unread, clock) = unread(64 << 20);
    let limits = memory::Limits {
        budget: 2 << 20,
        maximum: 4 << 20,
        allowance: 0,
    };
    unread.memory.record(limits, 0, 0);
    let [slow, other] = [unread.reader(), unread.reader()];
    let large = || Bytes::from(vec![7; 1 << 20]);
    let held = new_response(&slow, &large());
    assert!(is_refused(&new_response(&other, &large())));
    assert!(!is_refused(&new_response(&other, &Bytes::from("small"))));
    assert!(!is_refused(
        &other.hold(Response::new(large().into()), &RequestKind::Effectful)
    ));
    assert!(!closed(&slow));

    clock.pass(STALL_TIMEOUT);
    assert!(!is_refused(&new_response(&other, &large())));
    assert!(closed(&slow));
    drop(held);
    assert_eq!(unread.memory.balance().used(), 0);
}

#[test]
fn a_full_buffer_refuses_neither_an_action_nor_a_quiet_partition() {
    let (unread, _) = unread(8 << 20);
    let [greedy, quiet] = [unread.reader(), unread.reader()];
    let data = || Bytes::from(vec![7; 100_000]);
    let responses = std::iter::repeat_with(|| new_response(&greedy, &data()));
    let _held = Vec::from_iter(responses.take_while(|response| !is_refused(response)));
    for (path, expected) in [
        ("/v1/p/_/q/list", true),
        ("/v1/p/quiet/q/list", false),
        ("/v1/p/_/a/charge", false),
        ("/v1/p/_/http/charge", false),
        ("/v1/p/_/mutations", false),
    ] {
        let kind = RequestKind::of(&Request::post(path).body(()).unwrap());
        let response = quiet.hold(Response::new(data().into()), &kind);
        assert_eq!(is_refused(&response), expected, "{path}");
    }
    assert!(!closed(&greedy));
}

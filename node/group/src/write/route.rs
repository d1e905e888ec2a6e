//! Routes calls to the leader, whether it is this node, another one, or not elected yet.
//!
//! A call is retried until its deadline under the same idempotency key, so it takes effect at most
//! once. Once an attempt's outcome is unknown, later errors do not claim that the call had no
//! effect.

use std::time::Duration;

use bytes::Bytes;
use flower_api::{
    admin, errors,
    wire::{Outcome, Problem, code, header},
};
use flower_engine::{
    LogScope,
    fair::Account,
    sequencer::{Command, Mutation, Refusal, Reply},
};
use flower_raft::{Consensus, LeaderInfo, Relay, Relayed};
use flower_runtime::{
    env::{Env, Fut, Mono},
    net::{
        dial::BufferedResponse,
        forward::{Forwarder, NoAnswer},
        otlp,
        permit::MemoryPermit,
    },
};
use flower_store::sabotage::{Fix, is_reverted};
use http::{HeaderName, HeaderValue, Method, Request};
use http_body_util::Full;
use serde::de::DeserializeOwned;

use super::{Writer, relay, unknown};

/// Polling interval while there is no leader.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often a forwarded mutation checks that it waits for the present leader.
const LEADER_CHECK: Duration = Duration::from_millis(500);

/// Milliseconds that a forwarded call has left; set by the node that forwards.
pub const DEADLINE_MS: &str = "flower-deadline-ms";
/// Set by the forwarding node if it generated the idempotency key.
pub const KEY_MINTED: &str = "flower-key-minted";

/// Routes calls to the leader. Cheap to clone.
#[derive(Clone)]
pub struct Router {
    env: Env,
    consensus: Consensus,
    writer: Writer,
    forwarder: Forwarder,
    relay: Relay,
}

/// The request context that is kept when a call is forwarded.
#[derive(Debug, Clone)]
pub struct Origin {
    /// Id of the request.
    pub request_id: String,
    /// The client's own credentials.
    pub authorization: Option<HeaderValue>,
    /// Whether another node forwarded the request, which is then not forwarded again.
    pub forwarded: bool,
    /// The request's deadline.
    pub deadline: Mono,
}

/// Makes the `Authorization` header for another node.
type Signer<'a> = &'a (dyn Fn() -> Option<HeaderValue> + Sync);

/// The response to a routed call.
#[derive(Debug)]
pub enum Routed {
    /// From this node, or relayed from the leader.
    Here(Box<Reply>),
    /// The leader's HTTP response.
    There(BufferedResponse),
}

/// The destination of the next attempt.
enum Next {
    Here,
    To(LeaderInfo),
    Nowhere,
}

impl Router {
    /// Creates a router.
    pub fn new(env: &Env, consensus: &Consensus, writer: Writer, forwarder: Forwarder) -> Self {
        Self {
            env: env.clone(),
            consensus: consensus.clone(),
            writer,
            forwarder,
            relay: consensus.relay(),
        }
    }

    /// The local sequencer.
    pub fn writer(&self) -> &Writer {
        &self.writer
    }

    /// Whether this node leads and can accept commands.
    pub fn leads(&self) -> bool {
        self.consensus.leadership().borrow().is_some()
    }

    /// Runs a mutation on the leader. `permit` is the memory permit of its arguments.
    ///
    /// # Errors
    /// The sequencer's rejections; `no-quorum` if there is no leader before the deadline; `timeout`
    /// with outcome `unknown` if the mutation may have committed.
    pub async fn mutate(
        &self,
        call: Mutation,
        permit: &MemoryPermit,
        origin: &Origin,
    ) -> Result<Routed, Box<Problem>> {
        let sign = || origin.authorization.clone();
        self.mutate_with(call, permit, origin, &sign).await
    }

    /// Like [`Self::mutate`], but it asks for the credentials only if it forwards over HTTP.
    pub async fn mutate_with(
        &self,
        call: Mutation,
        permit: &MemoryPermit,
        origin: &Origin,
        sign: Signer<'_>,
    ) -> Result<Routed, Box<Problem>> {
        let mut maybe = false;
        loop {
            match self.next() {
                Next::Here => {
                    let command = Command::Mutate(call.clone());
                    let done = self.writer.submit(command, permit.clone(), origin.deadline);
                    match done.await {
                        Ok(reply) => return Ok(Routed::Here(Box::new(reply))),
                        Err(Refusal::Problem(problem)) => {
                            return Err(mark_uncertain(problem, maybe));
                        }
                        Err(Refusal::Unknown) => maybe = true,
                        Err(Refusal::NotLeading) => {}
                    }
                }
                Next::To(leader) if !origin.forwarded => {
                    let attempt = async {
                        tokio::select! {
                            biased;
                            ended = self.mutate_on(&leader, &call, origin, sign, maybe) => ended,
                            () = self.replaced(&leader) => Err(Outcome::Unknown),
                        }
                    };
                    match Box::pin(attempt).await {
                        Ok(result) => return result,
                        Err(outcome) => maybe |= outcome == Outcome::Unknown,
                    }
                }
                Next::To(_) => return Err(mark_uncertain(Box::new(not_leader()), maybe)),
                Next::Nowhere => {}
            }
            self.pause(origin, maybe).await?;
        }
    }

    /// Resolves some time after another member has become the leader. A former leader that still
    /// works has responded by then.
    async fn replaced(&self, leader: &LeaderInfo) {
        let mut is_replaced = false;
        loop {
            self.env.sleep(LEADER_CHECK).await;
            if is_replaced {
                return;
            }
            is_replaced = (self.consensus.leader()).is_some_and(|now| now.member != leader.member);
        }
    }

    /// One attempt on another node. The outer error means that the attempt should be retried, and
    /// says what is known of it. `maybe` is whether an earlier attempt may have committed.
    async fn mutate_on(
        &self,
        leader: &LeaderInfo,
        call: &Mutation,
        origin: &Origin,
        sign: Signer<'_>,
        maybe: bool,
    ) -> Result<Result<Routed, Box<Problem>>, Outcome> {
        let maybe = maybe && !is_reverted(Fix::OutcomeStaysUnknown);
        match relay::send(&self.relay, leader, call, origin, self.left(origin)).await {
            Relayed::Response(Ok(reply)) => Ok(Ok(Routed::Here(Box::new(reply)))),
            Relayed::Response(Err(p))
                if p.code == admin::code::NOT_LEADER
                    || (p.status >= 500 && p.outcome == Outcome::Unknown) =>
            {
                Err(p.outcome)
            }
            Relayed::Response(Err(problem)) => Ok(Err(mark_uncertain(problem, maybe))),
            Relayed::Lost => Err(Outcome::Unknown),
            Relayed::Declined => {
                let origin = &Origin {
                    authorization: sign(),
                    ..origin.clone()
                };
                let request = forwarded_mutation(call, origin, leader, self.left(origin));
                let response = Box::pin(self.forward(request, origin)).await?;
                Ok(Ok(Routed::There(if maybe {
                    mark_response_uncertain(response, call.minted)
                } else {
                    response
                })))
            }
        }
    }

    /// Forwards an idempotent admin call to the leader. Returns `None` if this node must handle the
    /// call itself: it leads, there is no leader, or the call was already forwarded.
    pub async fn admin_there<T: DeserializeOwned>(
        &self,
        path: &str,
        call: &Bytes,
        origin: &Origin,
        admin_above_peer: i32,
    ) -> Option<Result<T, Box<Problem>>> {
        let leader = match self.next() {
            Next::To(leader) if !origin.forwarded => leader,
            _ => return None,
        };
        let Some(at) = admin_address(&leader.address, admin_above_peer) else {
            return Some(Err(Box::new(unreached(&leader, &leader.address))));
        };
        let left = self.left(origin);
        let request = onward(&Method::POST, path, origin, &at, left, call.clone());
        Some(match self.forwarder.send(request, origin.deadline).await {
            Ok(response) if response.status.is_success() => serde_json::from_slice(&response.body)
                .map_err(|_| Box::new(unanswered(&leader, &at))),
            Ok(response) => Err(serde_json::from_slice(&response.body)
                .unwrap_or_else(|_| Box::new(unanswered(&leader, &at)))),
            Err(NoAnswer::NotSent) => Err(Box::new(unreached(&leader, &at))),
            Err(NoAnswer::Broken) => Err(Box::new(unanswered(&leader, &at))),
        })
    }

    /// Runs a leader-only command on this node, without forwarding.
    ///
    /// # Errors
    /// The sequencer's rejections; `not-leader` if another node leads.
    pub async fn lead(&self, command: Command, deadline: Mono) -> Result<Reply, Box<Problem>> {
        loop {
            let done = self
                .writer
                .submit(command.clone(), MemoryPermit::default(), deadline);
            match done.await {
                Ok(reply) => return Ok(reply),
                Err(Refusal::Problem(problem)) => return Err(problem),
                Err(Refusal::Unknown) => return Err(Box::new(unknown())),
                Err(Refusal::NotLeading) => {}
            }
            // Just elected, and the sequencer does not know yet. The command had no effect.
            let leader = self.consensus.leader();
            let ours = leader.is_some_and(|leader| leader.member == self.consensus.me().member);
            let next = self.env.clock.mono() + POLL_INTERVAL;
            if !ours || next >= deadline {
                return Err(Box::new(self.who_leads()));
            }
            self.env.clock.sleep_until(next).await;
        }
    }

    /// Runs `here` if this node leads, and otherwise forwards to the leader. Only for reads,
    /// because it retries unconditionally.
    ///
    /// # Errors
    /// `no-quorum` if there is no leader before the deadline, and the errors of `here`.
    pub async fn read<T>(
        &self,
        path: &str,
        origin: &Origin,
        here: impl Fn() -> Fut<'static, Result<T, Box<Problem>>>,
    ) -> Result<Result<T, BufferedResponse>, Box<Problem>> {
        loop {
            match self.next() {
                Next::Here => return here().await.map(Ok),
                Next::To(leader) if !origin.forwarded => {
                    let request = self.request(&Method::GET, path, origin, &leader, Bytes::new());
                    if let Ok(response) = self.forward(request, origin).await {
                        return Ok(Err(response));
                    }
                }
                Next::To(_) => return Err(Box::new(not_leader())),
                Next::Nowhere => {}
            }
            self.pause(origin, false).await?;
        }
    }

    /// Forwards a request to another member's client API, which will not forward it again.
    ///
    /// # Errors
    /// See [`NoAnswer`].
    pub async fn pass_on(
        &self,
        method: &Method,
        path: &str,
        origin: &Origin,
        address: &str,
        body: Bytes,
    ) -> Result<BufferedResponse, NoAnswer> {
        let request = onward(method, path, origin, address, self.left(origin), body);
        self.forwarder.send(request, origin.deadline).await
    }

    fn next(&self) -> Next {
        if self.leads() {
            return Next::Here;
        }
        match self.consensus.leader() {
            // This node leads, but has not yet applied the entries of earlier terms.
            Some(leader) if leader.member == self.consensus.me().member => Next::Nowhere,
            Some(leader) => Next::To(leader),
            None => Next::Nowhere,
        }
    }

    /// Waits briefly before the next attempt.
    async fn pause(&self, origin: &Origin, maybe: bool) -> Result<(), Box<Problem>> {
        let next = self.env.clock.mono() + POLL_INTERVAL;
        if next < origin.deadline {
            self.env.clock.sleep_until(next).await;
            return Ok(());
        }
        Err(Box::new(if maybe { unknown() } else { no_quorum() }))
    }

    /// Returns the leader's response or, if a retry is needed, what is known of this attempt.
    async fn forward(
        &self,
        request: Request<Full<Bytes>>,
        origin: &Origin,
    ) -> Result<BufferedResponse, Outcome> {
        let response = match self.forwarder.send(request, origin.deadline).await {
            Ok(response) => response,
            Err(NoAnswer::NotSent) => return Err(Outcome::NotApplied),
            Err(NoAnswer::Broken) => return Err(Outcome::Unknown),
        };
        if !response.status.is_server_error() {
            return Ok(response);
        }
        match serde_json::from_slice::<Problem>(&response.body) {
            Ok(p) if p.code == admin::code::NOT_LEADER => Err(p.outcome),
            Ok(p) if p.outcome == Outcome::Unknown => Err(Outcome::Unknown),
            _ => Ok(response),
        }
    }

    fn left(&self, origin: &Origin) -> Duration {
        origin.deadline - self.env.clock.mono()
    }

    fn request(
        &self,
        method: &Method,
        path: &str,
        origin: &Origin,
        leader: &LeaderInfo,
        body: Bytes,
    ) -> Request<Full<Bytes>> {
        let address = &leader.client_address;
        onward(method, path, origin, address, self.left(origin), body)
    }

    fn who_leads(&self) -> Problem {
        let mut problem = not_leader();
        if let Some(leader) = self.consensus.leader() {
            if leader.member == self.consensus.me().member {
                // The leader has lost its quorum or is not ready yet.
                return no_quorum();
            }
            problem.detail = format!(
                "the leader is member {} at {}; send the request there",
                leader.member, leader.address
            );
        } else {
            problem.detail = "this node knows no leader; retry shortly. A new node must first be \
                bootstrapped or added to a group"
                .into();
        }
        problem.status = errors::NOT_LEADER_CONFLICT.status;
        problem
    }
}

fn forwarded_mutation(
    call: &Mutation,
    origin: &Origin,
    leader: &LeaderInfo,
    left: Duration,
) -> Request<Full<Bytes>> {
    let path = format!("/v1/p/{}/m/{}", call.scope.partition, call.name);
    let body = Bytes::copy_from_slice(call.args.as_bytes());
    let address = &leader.client_address;
    let mut request = onward(&Method::POST, &path, origin, address, left, body);
    let account = Account::new(&call.scope.partition, &call.caller);
    request.extensions_mut().insert(account);
    let headers = request.headers_mut();
    if let Ok(key) = HeaderValue::from_str(call.key.as_str()) {
        headers.insert(HeaderName::from_static(header::IDEMPOTENCY_KEY), key);
    }
    if call.minted {
        let minted = HeaderValue::from_static("true");
        headers.insert(HeaderName::from_static(KEY_MINTED), minted);
    }
    request
}

/// Builds a request to another member. This cannot fail, because its parts were already parsed. The
/// fallback is an empty request, which that member would reject.
fn onward(
    method: &Method,
    path: &str,
    origin: &Origin,
    address: &str,
    left: Duration,
    body: Bytes,
) -> Request<Full<Bytes>> {
    let mut request = Request::builder()
        .method(method)
        .uri(format!("http://{address}{path}"))
        .header(header::REQUEST_ID, &origin.request_id)
        .header(header::FORWARDED_BY, "1")
        .header(DEADLINE_MS, left.as_millis().to_string());
    if let Some(authorization) = &origin.authorization {
        request = request.header(http::header::AUTHORIZATION, authorization);
    }
    let scope = LogScope::current();
    for (name, value) in otlp::headers(scope.trace(), scope.trace_state()) {
        request = request.header(name, value);
    }
    request.body(Full::new(body)).unwrap_or_default()
}

/// The admin API address of the node with this peer address, assuming the same port offset as on
/// this node.
pub fn admin_address(peer: &str, above: i32) -> Option<String> {
    let (host, port) = peer.rsplit_once(':')?;
    let port = i32::from(port.parse::<u16>().ok()?).checked_add(above)?;
    let port = u16::try_from(port).ok().filter(|port| *port > 0)?;
    Some(format!("{host}:{port}"))
}

/// Uses the `not-leader` code, because the caller may be able to reach the leader directly.
fn unreached(leader: &LeaderInfo, at: &str) -> Problem {
    errors::NOT_LEADER
        .problem(format!(
            "this node cannot reach the admin API of the leader (member {}) at {at}; nothing was \
             applied",
            leader.member
        ))
        .retryable()
}

fn unanswered(leader: &LeaderInfo, at: &str) -> Problem {
    errors::TIMEOUT
        .titled("Outcome unknown")
        .problem(format!(
            "the request was forwarded to the leader (member {} at {at}), which did not respond; \
             the request is safe to retry",
            leader.member
        ))
        .unknown()
}

/// Keeps the outcome unknown in an error that follows an attempt with an unknown outcome.
pub fn mark_uncertain(mut problem: Box<Problem>, maybe: bool) -> Box<Problem> {
    let keyed = [code::KEY_REUSED, code::KEY_EXPIRED];
    if maybe && !keyed.contains(&&problem.code[..]) {
        for claim in ["nothing was applied", "nothing was written"] {
            problem.detail =
                (problem.detail).replace(claim, "an earlier attempt may have been applied");
        }
        Box::new(problem.unknown())
    } else {
        problem
    }
}

/// Like [`mark_uncertain`], for another node's error response. A declared fault under the caller's own key
/// is exempt: it has a receipt, so it is the outcome of all attempts.
pub fn mark_response_uncertain(response: BufferedResponse, minted: bool) -> BufferedResponse {
    if response.status.is_success() {
        return response;
    }
    match serde_json::from_slice::<Problem>(&response.body) {
        Ok(problem) if minted || !problem.code.starts_with("fault:") => {
            let problem = mark_uncertain(Box::new(problem), true);
            let body = serde_json::to_vec(&problem).map_or(response.body, Bytes::from);
            BufferedResponse { body, ..response }
        }
        _ => response,
    }
}

/// The error for a sequencer reply of the wrong kind.
pub fn unexpected_reply(than: &str, got: &Reply) -> Box<Problem> {
    let detail = format!("unexpected sequencer reply to {than}: {got:?}");
    Box::new(errors::INTERNAL.problem(detail))
}

fn not_leader() -> Problem {
    errors::NOT_LEADER
        .problem("the request was forwarded to this node, which is no longer the leader")
        .retryable()
}

fn no_quorum() -> Problem {
    errors::NO_QUORUM
        .problem(
            "the group has no leader; nothing was applied. Check that a majority of members are \
         running and can reach each other",
        )
        .retryable()
}

#[cfg(test)]
mod tests {
    use http::{HeaderMap, StatusCode};

    use super::*;

    #[test]
    fn outcome_stays_unknown_after_the_next_leader_rejects_a_retry() {
        let response = |status: u16, code: &str| {
            let problem = Problem::new(status, code, "Title", "detail");
            BufferedResponse {
                status: StatusCode::from_u16(status).unwrap(),
                headers: HeaderMap::new(),
                body: serde_json::to_vec(&problem).unwrap().into(),
            }
        };
        let outcome = |status, code, minted| {
            let marked = mark_response_uncertain(response(status, code), minted);
            serde_json::from_slice::<Problem>(&marked.body)
                .unwrap()
                .outcome
        };
        assert_eq!(outcome(503, code::NOT_READY, false), Outcome::Unknown);
        assert_eq!(outcome(429, code::OVERLOADED, false), Outcome::Unknown);
        assert_eq!(outcome(409, "fault:gone", true), Outcome::Unknown);
        // Receipts make these outcomes definite.
        assert_eq!(outcome(409, "fault:gone", false), Outcome::NotApplied);
        assert_eq!(outcome(422, code::KEY_REUSED, false), Outcome::NotApplied);
    }

    #[test]
    fn the_admin_api_is_on_the_same_host() {
        for (peer, above, expected) in [
            ("db-0.peers:7701", 1, Some("db-0.peers:7702")),
            ("[::1]:9001", -2, Some("[::1]:8999")),
            ("db", 1, None),
            ("db:65535", 1, None),
            ("db:1", -1, None),
        ] {
            assert_eq!(admin_address(peer, above).as_deref(), expected, "{peer}");
        }
    }
}

//! Outgoing connections to other members, one per member and purpose.
//!
//! A link is dialled on first use, shared by all its callers, and closed when it is idle or
//! unresponsive. Responses arrive in request order. Cancelling a call does not affect the link.

pub(crate) mod contact;
pub(crate) mod inquiry;
pub(crate) mod network;
pub(crate) mod piggyback;
pub(crate) mod relay;
mod runner;
pub(crate) mod signals;
pub(crate) mod speed;
pub(crate) mod transfer;

use std::{
    borrow::Borrow,
    collections::{BTreeMap, BTreeSet, HashMap},
    io,
    sync::Arc,
    time::Duration,
};

use flower_api::{MemberId, limits::MIB, report::Recovery};
use flower_runtime::env::{ByteStream, Env, Fatal, Mono};
use flower_store::LogPosition;
use parking_lot::Mutex;
use rand::rngs::StdRng;
use tokio::sync::{mpsc, oneshot};

use super::wire::{PeerRequest, PeerResponse, Purpose};
use crate::{
    identity::LocalMember,
    links::contact::Contacts,
    types::WireVote,
    wire::{
        handshake::{
            self, HandshakeError, Hello, PROTOCOL, PeerSecrets, Refusal, level_of, protocol_of,
        },
        message::Message,
    },
};
use runner::Runner;

/// Timeout for connecting and the handshake.
pub(crate) const CONNECT_LIMIT: Duration = Duration::from_secs(2);
/// A link is closed if a request waits longer than this, plus its [`transit`] time, and beyond its deadline.
const STUCK_LIMIT: Duration = Duration::from_secs(5);
/// An unused link is closed after this time.
const IDLE_LIMIT: Duration = Duration::from_secs(30);
/// Backoff after a failed connection attempt.
const DIAL_PAUSE: Duration = Duration::from_millis(200);
/// Minimum interval between log messages about one member's incompatibility.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Capacity of the send queue. Further requests are rejected.
const QUEUE: usize = 64;

/// Extra time allowed for a large message, assuming at least 1 MiB/s.
pub(crate) fn transit(bytes: u64) -> Duration {
    Duration::from_millis(bytes.saturating_mul(1_000) / MIB)
}

pub(crate) type Stream = Box<dyn ByteStream>;

/// Why a request to another member failed.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum CallError {
    /// Connecting failed or was refused, so an immediate retry is pointless.
    #[error("member {member} at {address} cannot be reached: {why}")]
    Unreachable {
        member: MemberId,
        address: String,
        why: String,
    },
    /// The connection closed or the request timed out.
    #[error("member {member} at {address} did not respond: {why}")]
    Lost {
        member: MemberId,
        address: String,
        why: String,
    },
}

/// All links of this node.
pub(crate) struct Links {
    env: Env,
    me: Arc<LocalMember>,
    secrets: Arc<dyn PeerSecrets>,
    rng: Mutex<StdRng>,
    links: Mutex<HashMap<(MemberId, Purpose), Link>>,
    pub(crate) relay_handler: Mutex<std::sync::Weak<relay::RelayHandler>>,
    clients: Mutex<HashMap<MemberId, String>>,
    contacts: Contacts,
    pub(crate) health: signals::Signals,
    /// Members whose last append response reported low disk space.
    low: Mutex<BTreeSet<MemberId>>,
    /// When a persistent problem with each member was last logged.
    last_logged: Mutex<BTreeMap<MemberId, Mono>>,
    /// The position that each member has acknowledged to this node, and the vote under which it
    /// led.
    acknowledged: Mutex<BTreeMap<MemberId, (WireVote, LogPosition)>>,
}

struct Link {
    address: String,
    send: mpsc::Sender<Call>,
}

struct Call {
    body: Message,
    deadline: Mono,
    reply: oneshot::Sender<Result<PeerResponse, CallError>>,
}

impl Links {
    pub(crate) fn new(env: &Env, me: Arc<LocalMember>, secrets: Arc<dyn PeerSecrets>) -> Arc<Self> {
        Arc::new(Self {
            env: env.clone(),
            me,
            secrets,
            contacts: Contacts::new(env),
            health: signals::Signals::default(),
            rng: Mutex::new(env.seeds.child("links").rng()),
            links: Mutex::default(),
            relay_handler: Mutex::default(),
            clients: Mutex::default(),
            low: Mutex::default(),
            last_logged: Mutex::default(),
            acknowledged: Mutex::default(),
        })
    }

    pub(crate) fn env(&self) -> &Env {
        &self.env
    }

    pub(crate) fn me(&self) -> &Arc<LocalMember> {
        &self.me
    }

    pub(crate) fn secrets(&self) -> &Arc<dyn PeerSecrets> {
        &self.secrets
    }

    /// The tracker of quorum contact.
    pub(crate) fn contacts(&self) -> &Contacts {
        &self.contacts
    }

    /// Fills `nonce` from this node's seeds.
    pub(crate) fn fill(&self, nonce: &mut [u8]) {
        rand::Rng::fill_bytes(&mut *self.rng.lock(), nonce);
    }

    /// The client API address that a member announced.
    pub(crate) fn client_address(&self, member: MemberId) -> Option<String> {
        self.clients.lock().get(&member).cloned()
    }

    pub(crate) fn learn_client_address(&self, member: MemberId, address: String) {
        if !address.is_empty() {
            self.clients.lock().insert(member, address);
        }
    }

    /// Members that last reported less free space than their reserve.
    pub(crate) fn low_on_space(&self) -> BTreeSet<MemberId> {
        self.low.lock().clone()
    }

    pub(crate) fn learn_space(&self, member: MemberId, low: bool) {
        let mut all = self.low.lock();
        if low {
            all.insert(member);
        } else {
            all.remove(&member);
        }
    }

    /// Records that a member has durably replicated the log through `position`.
    pub(crate) fn learn_acknowledged(&self, member: MemberId, by: WireVote, position: LogPosition) {
        let mut all = self.acknowledged.lock();
        let known = all.entry(member).or_insert((by, position));
        if known.0 != by || known.1.index < position.index {
            *known = (by, position);
        }
    }

    /// Called before sending a snapshot, because the member may discard acknowledged entries before
    /// the snapshot is installed.
    pub(crate) fn forget_acknowledged(&self, member: MemberId) {
        self.acknowledged.lock().remove(&member);
    }

    /// The position that a member has acknowledged to the leader with this vote.
    pub(crate) fn acknowledged(&self, member: MemberId, to: WireVote) -> Option<LogPosition> {
        let all = self.acknowledged.lock();
        all.get(&member)
            .filter(|(vote, _)| *vote == to)
            .map(|(_, position)| *position)
    }

    /// Records that this member has lost acknowledged entries, and stops the node. It does not
    /// rejoin after a restart.
    pub(crate) async fn went_back(&self, acknowledged: LogPosition) -> String {
        let why = match self.me.went_back(acknowledged.index).await {
            Ok(()) => flower_store::went_back(acknowledged.index),
            Err(error) => format!(
                "{}; saving this state also failed: {error}",
                flower_store::went_back(acknowledged.index)
            ),
        };
        self.env.tasks.fail(Fatal::new(why.clone()));
        why
    }

    /// Rate-limits log messages about a persistent problem with `member`, such as undecodable
    /// responses or a snapshot that cannot be sent.
    pub(crate) fn should_log(&self, member: MemberId) -> bool {
        let now = self.env.clock.mono();
        let mut last_logged = self.last_logged.lock();
        last_logged.retain(|_, at| now - *at < LOG_INTERVAL);
        let is_first = !last_logged.contains_key(&member);
        last_logged.entry(member).or_insert(now);
        is_first
    }

    /// Sends a request to `member` at `address`. The timeout is `limit` plus the [`transit`] time.
    pub(crate) async fn call(
        self: &Arc<Self>,
        member: MemberId,
        address: &str,
        purpose: Purpose,
        request: impl Borrow<PeerRequest>,
        limit: Duration,
    ) -> Result<PeerResponse, CallError> {
        let (reply, response) = oneshot::channel();
        let body = Message::of(request.borrow());
        // An append can be large, so only its encoded form is kept while it is sent.
        drop(request);
        let limit = limit + transit(body.len() as u64);
        let deadline = self.env.clock.mono() + limit;
        let call = Call {
            body,
            deadline,
            reply,
        };
        if !self.enqueue(member, address, purpose, call) {
            return Err(self.unreachable(member, address, "too many requests are queued for it"));
        }
        match self.env.until(deadline, response).await {
            Some(Ok(response)) => response,
            Some(Err(_)) => Err(lost(member, address, "the connection closed")),
            None => Err(lost(
                member,
                address,
                format!("no response within {limit:?}"),
            )),
        }
    }

    fn enqueue(
        self: &Arc<Self>,
        member: MemberId,
        address: &str,
        purpose: Purpose,
        call: Call,
    ) -> bool {
        let mut links = self.links.lock();
        let call = match links.get(&(member, purpose)) {
            Some(link) if link.address == address => match link.send.try_send(call) {
                Ok(()) => return true,
                Err(mpsc::error::TrySendError::Full(_)) => return false,
                Err(mpsc::error::TrySendError::Closed(call)) => call,
            },
            _ => call,
        };
        let (send, calls) = mpsc::channel(QUEUE);
        let queued = send.try_send(call).is_ok();
        let address = address.to_owned();
        links.insert(
            (member, purpose),
            Link {
                address: address.clone(),
                send,
            },
        );
        let run = Runner {
            links: self.clone(),
            member,
            address,
            purpose,
            open: None,
            failed: None,
        };
        self.env.tasks.spawn_brief("link", run.run(calls));
        queued
    }

    /// The peer protocol for this node's feature level.
    pub(crate) fn protocol(&self) -> u16 {
        protocol_of(self.me.feature_level())
    }

    /// This node's hello to a member; `None` if it has no cluster.
    fn hello(&self, member: MemberId, purpose: Purpose) -> Option<Hello> {
        Some(Hello {
            protocol: self.protocol(),
            sender: self.me.member,
            cluster: self.me.cluster()?,
            group: self.me.group,
            addressed: member,
            purpose,
            client_address: self.me.client_address.clone(),
            recovery: self.me.recovery(),
        })
    }

    /// Sends one request over a connection of its own. See [`inquiry::ask`].
    ///
    /// # Errors
    /// Why the member is gone.
    pub(crate) async fn survey(
        &self,
        member: MemberId,
        address: &str,
        question: &PeerRequest,
    ) -> Result<PeerResponse, String> {
        let hello = self.hello(member, Purpose::Control);
        let hello = hello.ok_or_else(|| "this node has no cluster yet".to_owned())?;
        let tokens = self.secrets.tokens();
        let rng = rand::SeedableRng::from_rng(&mut *self.rng.lock());
        inquiry::ask(&self.env, address, hello, &tokens, rng, question).await
    }

    /// Connects and performs the handshake; `None` on timeout or if this node has no cluster.
    pub(crate) async fn handshake(
        &self,
        member: MemberId,
        address: &str,
        purpose: Purpose,
    ) -> Option<Result<(Stream, handshake::Welcome), HandshakeError>> {
        let protocol = self.protocol();
        match self
            .handshake_with(protocol, member, address, purpose)
            .await
        {
            // The peer is at a higher feature level that this build supports.
            Some(Err(HandshakeError::Refused(Refusal::Protocol { acceptor, .. })))
                if protocol < acceptor && acceptor <= PROTOCOL =>
            {
                self.raise_feature_level(level_of(acceptor)).await.ok()?;
                self.handshake_with(acceptor, member, address, purpose)
                    .await
            }
            connected => connected,
        }
    }

    /// Like [`Self::handshake`], with exactly this protocol.
    pub(crate) async fn handshake_with(
        &self,
        protocol: u16,
        member: MemberId,
        address: &str,
        purpose: Purpose,
    ) -> Option<Result<(Stream, handshake::Welcome), HandshakeError>> {
        let hello = Hello {
            protocol,
            ..self.hello(member, purpose)?
        };
        let tokens = self.secrets.tokens();
        let mut rng = rand::SeedableRng::from_rng(&mut *self.rng.lock());
        let connect = async {
            let mut stream = self.env.net.dial(address).await?;
            let rng: &mut StdRng = &mut rng;
            let welcome = handshake::dial(&mut stream, hello, &tokens, rng).await?;
            Ok::<_, HandshakeError>((stream, welcome))
        };
        self.env.within(CONNECT_LIMIT, connect).await
    }

    /// Records that the group was recovered without this node, and stops the node. It does not
    /// rejoin after a restart.
    pub(crate) async fn outlived(&self, by: Recovery) {
        let why = match self.me.outlived(by).await {
            Ok(()) => format!(
                "the group was recovered without this member ({by}), so its data can no \
                 longer be used. Give the node an empty volume"
            ),
            Err(error) => format!(
                "the group was recovered without this member ({by}), and saving this state \
                 failed: {error}"
            ),
        };
        self.env.tasks.fail(Fatal::new(why));
    }

    /// Connects and performs the handshake.
    pub(crate) async fn connect(
        &self,
        member: MemberId,
        address: &str,
        purpose: Purpose,
    ) -> Result<Stream, CallError> {
        if self.me.cluster().is_none() {
            return Err(self.unreachable(member, address, "this node has no cluster yet"));
        }
        match self.handshake(member, address, purpose).await {
            Some(Ok((stream, welcome))) => {
                self.learn_client_address(member, welcome.client_address);
                Ok(stream)
            }
            Some(Err(error)) => {
                if let HandshakeError::Refused(Refusal::OtherLife(Some(by))) = &error
                    && by.is_later(self.me.recovery())
                {
                    self.outlived(*by).await;
                }
                let differs = match &error {
                    HandshakeError::Refused(refusal) => matches!(refusal, Refusal::Protocol { .. }),
                    HandshakeError::Io(error) => error.kind() == io::ErrorKind::InvalidData,
                    HandshakeError::Impostor => false,
                };
                if differs && self.should_log(member) {
                    warn!(%member, address, %error, "cannot connect to a member");
                }
                Err(self.unreachable(member, address, error))
            }
            None => {
                let why = format!("no connection within {CONNECT_LIMIT:?}");
                Err(self.unreachable(member, address, why))
            }
        }
    }

    pub(crate) fn unreachable(
        &self,
        member: MemberId,
        address: &str,
        why: impl ToString,
    ) -> CallError {
        CallError::Unreachable {
            member,
            address: address.to_owned(),
            why: why.to_string(),
        }
    }
}

pub(crate) fn lost(member: MemberId, address: &str, why: impl ToString) -> CallError {
    CallError::Lost {
        member,
        address: address.to_owned(),
        why: why.to_string(),
    }
}

//! The peer handshake, which authenticates both members and checks that each is the intended one.
//!
//! The secret is never sent. Each side proves knowledge of it with an HMAC-SHA256 over both nonces
//! and the whole hello message (cluster, group, sender, recipient and purpose). The acceptor
//! reveals nothing until the dialler has authenticated.

use std::{io, sync::Arc};

use bytes::Bytes;
use flower_api::{ClusterId, GroupId, MemberId, features::FeatureLevel, report::Recovery};
use hmac::{Hmac, KeyInit, Mac};
use rand::Rng;
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::types::{bad_data, decode, decode_first, encode};

use super::{Purpose, read_frame, write_frame};

/// The peer secret's source. Several tokens are valid at once while a new one is rolled out:
/// both sides accept any that they share.
pub trait PeerSecrets: Send + Sync {
    /// The currently valid tokens, newest first. If there are none, all peers are refused.
    fn tokens(&self) -> Vec<Arc<str>>;
}

/// Fixed tokens, for tests and simulation.
#[derive(Clone)]
pub struct FixedSecrets(pub Vec<Arc<str>>);

impl PeerSecrets for FixedSecrets {
    fn tokens(&self) -> Vec<Arc<str>> {
        self.0.clone()
    }
}

/// The peer protocol at feature level 0. Each level adds one, and a node dials with the protocol
/// of its current level, so it can talk to older releases until the level is raised.
const BASE_PROTOCOL: u16 = 5;
/// The newest protocol of this build.
pub(crate) const PROTOCOL: u16 = protocol_of(FeatureLevel::SUPPORTED);
/// Asks for a peer's newest protocol: every release refuses this one and names its own.
pub(crate) const PROBE: u16 = u16::MAX;

pub(crate) const fn protocol_of(level: FeatureLevel) -> u16 {
    BASE_PROTOCOL + level.0
}

pub(crate) const fn level_of(protocol: u16) -> FeatureLevel {
    FeatureLevel(protocol.saturating_sub(BASE_PROTOCOL))
}

/// The frame number of a hello.
const HELLO_FRAME: u64 = 1;

/// The maximum number of tokens checked in one proof.
const MAX_TOKENS: usize = 16;
const MAX_FRAME: u64 = 4 << 10;

type Code = [u8; 32];

/// The dialler's first message, which identifies it and its intended recipient. The first two
/// fields must stay in place in every protocol version, because they are decoded before the rest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) protocol: u16,
    pub(crate) sender: MemberId,
    pub(crate) cluster: ClusterId,
    pub(crate) group: GroupId,
    pub(crate) addressed: MemberId,
    pub(crate) purpose: Purpose,
    /// `host:port` of the sender's client API.
    pub(crate) client_address: String,
    /// The last recovery of the group that the sender knows.
    pub(crate) recovery: Option<Recovery>,
}

#[derive(Serialize, Deserialize)]
struct HandshakeRequest {
    hello: Hello,
    nonce: Code,
}

#[derive(Serialize, Deserialize)]
struct Challenge {
    nonce: Code,
}

#[derive(Serialize, Deserialize)]
struct Proof {
    codes: Vec<Code>,
}

#[derive(Serialize, Deserialize)]
struct HandshakeResponse {
    code: Code,
    outcome: Result<Welcome, Refusal>,
}

/// The acceptor's description of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Welcome {
    /// `host:port` of its client API.
    pub(crate) client_address: String,
}

/// Why a peer was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the peer does not share a token with this node (key 'peer' of the auth secret)")]
    Secret,
    #[error("that address now belongs to member {0}; the expected member is gone")]
    Member(MemberId),
    #[error("the peer belongs to cluster {0}")]
    Cluster(ClusterId),
    #[error("the peer belongs to group {0}")]
    Group(GroupId),
    #[error("the peer cannot participate: {0}")]
    State(String),
    #[error(
        "{} speaks peer protocol {dialler}, but its peer speaks {acceptor}; run the same \
         version on all nodes of the group",
        named(*sender)
    )]
    Protocol {
        /// The dialler; `None` if its hello could not be decoded at all.
        sender: Option<MemberId>,
        dialler: u16,
        acceptor: u16,
    },
    #[error("{}", another_life(*.0))]
    OtherLife(Option<Recovery>),
    #[error("the peer's data predates {0} and can no longer be used")]
    Outlived(Recovery),
}

fn another_life(recovery: Option<Recovery>) -> String {
    match recovery {
        Some(recovery) => {
            format!(
                "the peer belongs to the group as rebuilt by {recovery}, and this node does not"
            )
        }
        None => "the peer's data predates the group's recovery".to_owned(),
    }
}

fn named(member: Option<MemberId>) -> String {
    member.map_or_else(|| "the peer".to_owned(), |id| format!("member {id}"))
}

/// Decodes a peer's handshake if this build supports its protocol.
fn read_request(request: &[u8]) -> io::Result<Result<Hello, Refusal>> {
    Ok(match decode_first::<(u16, MemberId)>(request)? {
        (BASE_PROTOCOL..=PROTOCOL, _) => Ok(decode::<HandshakeRequest>(request)?.hello),
        (dialler, sender) => Err(Refusal::Protocol {
            sender: Some(sender),
            dialler,
            acceptor: PROTOCOL,
        }),
    })
}

/// The handshake bytes that both sides authenticate.
struct Transcript {
    request: Bytes,
    nonce: Code,
}

impl Transcript {
    fn code(&self, token: &str, role: &[u8], more: &[u8]) -> Code {
        let mut mac = self.mac(token, role);
        mac.update(more);
        mac.finalize().into_bytes().into()
    }

    fn is_code(&self, token: &str, role: &[u8], more: &[u8], code: &Code) -> bool {
        let mut mac = self.mac(token, role);
        mac.update(more);
        mac.verify_slice(code).is_ok()
    }

    fn mac(&self, token: &str, role: &[u8]) -> Hmac<Sha256> {
        let mut mac = Hmac::<Sha256>::new_from_slice(token.as_bytes())
            .expect("HMAC takes a key of any length");
        mac.update(role);
        mac.update(&(self.request.len() as u64).to_be_bytes());
        mac.update(&self.request);
        mac.update(&self.nonce);
        mac
    }
}

const DIALLER: &[u8] = b"flower-peer-1 dialler";
const ACCEPTOR: &[u8] = b"flower-peer-1 acceptor";

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    /// Refused by an authenticated peer, or because the peers share no secret.
    #[error("refused: {0}")]
    Refused(Refusal),
    /// The other side could not prove the secret.
    #[error("the peer does not have the peer token")]
    Impostor,
    /// The connection failed or the other side speaks another protocol.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// Runs the dialler's side of the handshake. The caller sets the timeout.
pub(crate) async fn dial(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    hello: Hello,
    tokens: &[Arc<str>],
    rng: &mut (impl Rng + Send),
) -> Result<Welcome, HandshakeError> {
    let mut nonce = Code::default();
    rng.fill_bytes(&mut nonce);
    let request = encode(&HandshakeRequest { hello, nonce });
    write_frame(stream, HELLO_FRAME, &request).await?;
    let challenge: Challenge = next(stream).await?;
    let transcript = Transcript {
        request,
        nonce: challenge.nonce,
    };
    let codes = tokens
        .iter()
        .take(MAX_TOKENS)
        .map(|token| transcript.code(token, DIALLER, b""))
        .collect();
    write_frame(stream, 0, &encode(&Proof { codes })).await?;
    let response: HandshakeResponse = next(stream).await?;
    let outcome = encode(&response.outcome);
    let proved = tokens
        .iter()
        .any(|token| transcript.is_code(token, ACCEPTOR, &outcome, &response.code));
    match response.outcome {
        Err(Refusal::Secret) => Err(HandshakeError::Refused(Refusal::Secret)),
        _ if !proved => Err(HandshakeError::Impostor),
        Ok(welcome) => Ok(welcome),
        Err(refusal) => Err(HandshakeError::Refused(refusal)),
    }
}

/// Runs the acceptor's side of the handshake. Calls `admit` once the peer has authenticated, and
/// sends any refusal to the peer. The caller sets the timeout.
pub(crate) async fn accept<F>(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    tokens: &[Arc<str>],
    mut nonce_from: impl FnMut(&mut [u8]),
    admit: impl FnOnce(Hello) -> F,
) -> Result<Hello, HandshakeError>
where
    F: Future<Output = Result<Welcome, Refusal>>,
{
    let (_, request) = read_frame(stream, MAX_FRAME)
        .await?
        .ok_or(io::ErrorKind::UnexpectedEof)
        .map_err(io::Error::from)?;
    let hello = read_request(&request)?;
    let mut nonce = Code::default();
    nonce_from(&mut nonce);
    write_frame(stream, 0, &encode(&Challenge { nonce })).await?;
    let transcript = Transcript { request, nonce };
    let proof: Proof = next(stream).await?;
    let shared = tokens.iter().find(|token| {
        let offered = proof.codes.iter().take(MAX_TOKENS);
        // No short circuit: timing must not reveal how many codes were compared.
        offered.fold(false, |found, code| {
            found | transcript.is_code(token, DIALLER, b"", code)
        })
    });
    let Some(token) = shared else {
        let response = HandshakeResponse {
            code: Code::default(),
            outcome: Err(Refusal::Secret),
        };
        write_frame(stream, 0, &encode(&response)).await?;
        return Err(HandshakeError::Refused(Refusal::Secret));
    };
    let outcome = match &hello {
        Ok(hello) => admit(hello.clone()).await,
        Err(refusal) => Err(refusal.clone()),
    };
    let code = transcript.code(token, ACCEPTOR, &encode(&outcome));
    let refusal = outcome.as_ref().err().cloned();
    write_frame(stream, 0, &encode(&HandshakeResponse { code, outcome })).await?;
    match refusal {
        None => hello.map_err(HandshakeError::Refused),
        Some(refusal) => Err(HandshakeError::Refused(refusal)),
    }
}

async fn next<T: serde::de::DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<T> {
    match read_frame(stream, MAX_FRAME).await? {
        Some((_, body)) => decode(&body),
        None => Err(bad_data("the peer closed the connection")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flower_runtime::env::SeedTree;

    fn hello() -> Hello {
        Hello {
            protocol: PROTOCOL,
            sender: MemberId(1),
            cluster: ClusterId("c".into()),
            group: GroupId(0),
            addressed: MemberId(2),
            purpose: Purpose::Control,
            client_address: "one:7700".into(),
            recovery: None,
        }
    }

    fn tokens(names: &[&str]) -> Vec<Arc<str>> {
        names.iter().map(|&n| n.into()).collect()
    }

    /// Simulates a handshake with another build, whose dialler sends `request`.
    async fn meet_another(number: u64, request: Bytes) -> (Result<Welcome, String>, String) {
        let (mut near, mut far) = tokio::io::duplex(1 << 16);
        let ours = tokens(&["a"]);
        let theirs = ours.clone();
        let dialler = async move {
            write_frame(&mut near, number, &request).await.unwrap();
            let challenge: Challenge = next(&mut near).await.unwrap();
            let transcript = Transcript {
                request,
                nonce: challenge.nonce,
            };
            let codes = vec![transcript.code("a", DIALLER, b"")];
            write_frame(&mut near, 0, &encode(&Proof { codes }))
                .await
                .unwrap();
            let response: HandshakeResponse = next(&mut near).await.unwrap();
            response.outcome.map_err(|e| e.to_string())
        };
        let (dialled, accepted) = tokio::join!(
            dialler,
            accept(&mut far, &theirs, |_| {}, |_| async { welcome() }),
        );
        (dialled, accepted.unwrap_err().to_string())
    }

    #[tokio::test]
    async fn a_protocol_mismatch_reports_both_versions() {
        // Anything may follow the first two fields.
        let future = PROTOCOL + 1;
        let newer = encode(&((future, MemberId(1)), "another greeting"));
        let (dialled, accepted) = meet_another(HELLO_FRAME, newer).await;
        for why in [dialled.unwrap_err(), accepted] {
            let theirs = format!("member 0000000000000001 speaks peer protocol {future},");
            assert!(why.contains(&theirs), "{why}");
            assert!(why.contains(&format!("speaks {PROTOCOL};")), "{why}");
            assert!(why.contains("all nodes of the group"), "{why}");
        }
    }

    /// A later build learns from this refusal that it must fall back to this protocol. Its
    /// encoding, and that of the variants before it, must therefore never change.
    #[test]
    fn the_protocol_refusal_has_a_stable_encoding() {
        let refusal = Refusal::Protocol {
            sender: Some(MemberId(3)),
            dialler: 9,
            acceptor: 4,
        };
        let response = HandshakeResponse {
            code: [7; 32],
            outcome: Err(refusal),
        };
        let expected_bytes = [&[1][..], &[7; 32], &[1, 5, 1, 3, 9, 4]].concat();
        assert_eq!(encode(&response), expected_bytes);
        let protocol = u8::try_from(PROTOCOL).unwrap();
        let begins = [1, protocol, 1];
        assert_eq!(encode(&hello())[..3], begins, "protocol, then sender");
    }

    async fn meet(
        dialler: &[&str],
        acceptor: &[&str],
        outcome: Result<Welcome, Refusal>,
    ) -> (Result<Welcome, String>, Result<Hello, String>) {
        let (mut near, mut far) = tokio::io::duplex(1 << 16);
        let (ours, theirs) = (tokens(dialler), tokens(acceptor));
        let mut rng = SeedTree::from_number(1).rng();
        let mut other = SeedTree::from_number(2).rng();
        let (dialled, accepted) = tokio::join!(
            dial(&mut near, hello(), &ours, &mut rng),
            accept(
                &mut far,
                &theirs,
                |nonce| other.fill_bytes(nonce),
                |_| async move { outcome }
            ),
        );
        (
            dialled.map_err(|e| e.to_string()),
            accepted.map_err(|e| e.to_string()),
        )
    }

    fn welcome() -> Result<Welcome, Refusal> {
        Ok(Welcome {
            client_address: "two:7700".into(),
        })
    }

    #[tokio::test]
    async fn authentication_needs_one_shared_token() {
        for (ours, theirs, good) in [
            (&["a"][..], &["a"][..], true),
            (&["new", "old"], &["old"], true),
            (&["old"], &["new", "old"], true),
            (&["a"], &["b"], false),
            (&["a"], &[], false),
            (&[], &["a"], false),
        ] {
            let (dialled, accepted) = meet(ours, theirs, welcome()).await;
            assert_eq!(dialled.is_ok(), good, "{ours:?} {theirs:?}");
            assert_eq!(accepted.is_ok(), good, "{ours:?} {theirs:?}");
        }
    }

    #[tokio::test]
    async fn both_sides_see_a_refusal() {
        let (dialled, accepted) = meet(&["a"], &["a"], Err(Refusal::Member(MemberId(9)))).await;
        for why in [dialled.unwrap_err(), accepted.unwrap_err()] {
            assert!(why.contains("0000000000000009"), "{why}");
        }
    }

    #[tokio::test]
    async fn an_acceptor_that_cannot_prove_the_secret_is_an_impostor() {
        let (mut near, mut far) = tokio::io::duplex(1 << 16);
        let mut rng = SeedTree::from_number(1).rng();
        let impostor = async {
            read_frame(&mut far, MAX_FRAME).await.unwrap();
            let nonce = Code::default();
            write_frame(&mut far, 0, &encode(&Challenge { nonce }))
                .await
                .unwrap();
            read_frame(&mut far, MAX_FRAME).await.unwrap();
            let response = HandshakeResponse {
                code: Code::default(),
                outcome: welcome(),
            };
            write_frame(&mut far, 0, &encode(&response)).await.unwrap();
        };
        let ours = tokens(&["a"]);
        let (dialled, ()) = tokio::join!(dial(&mut near, hello(), &ours, &mut rng), impostor);
        assert!(
            matches!(dialled, Err(HandshakeError::Impostor)),
            "{dialled:?}"
        );
    }

    #[tokio::test]
    async fn rejects_a_proof_replayed_from_another_handshake() {
        let transcript = |hello: Hello| Transcript {
            request: encode(&HandshakeRequest {
                hello,
                nonce: Code::default(),
            }),
            nonce: Code::default(),
        };
        let code = transcript(hello()).code("a", DIALLER, b"");
        let mut other = hello();
        other.addressed = MemberId(3);
        assert!(!transcript(other).is_code("a", DIALLER, b"", &code));
        assert!(!transcript(hello()).is_code("a", ACCEPTOR, b"", &code));
        assert!(transcript(hello()).is_code("a", DIALLER, b"", &code));
    }
}

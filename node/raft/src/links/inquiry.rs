//! Asks another member for its log position during a recovery, over a dedicated connection.
//!
//! A member that accepts the connection counts as alive whatever it responds, because a recovery
//! may abandon only members that are gone.

use std::{io, sync::Arc};

use flower_runtime::env::Env;
use rand::rngs::StdRng;

use crate::{
    links::{CONNECT_LIMIT, Stream},
    types::{decode, encode},
    wire::{
        PeerRequest, PeerResponse, SMALL_FRAME,
        handshake::{self, HandshakeError, Hello, Refusal},
        read_frame, write_frame,
    },
};

/// The response of the member that `hello` addresses; `Failed` if it is alive but gives none.
///
/// # Errors
/// Why the member is gone: nothing accepts the connection, or the node there has different data.
pub(crate) async fn ask(
    env: &Env,
    address: &str,
    hello: Hello,
    tokens: &[Arc<str>],
    mut rng: StdRng,
    question: &PeerRequest,
) -> Result<PeerResponse, String> {
    // A member that fails the TLS handshake is running, so it must not be reported as gone.
    let tls = env.net.tls();
    let tcp = tls.map_or(&*env.net, |tls| tls.underlying());
    let mut stream = match env.within(CONNECT_LIMIT, tcp.dial(address)).await {
        Some(Ok(stream)) => stream,
        Some(Err(error)) => return Err(error.to_string()),
        None => return Err(format!("no connection within {CONNECT_LIMIT:?}")),
    };
    let exchange = async move {
        if let Some(tls) = tls {
            stream = tls.secure(stream, address).await?;
        }
        exchange(&mut stream, hello, tokens, &mut rng, question).await
    };
    match env.within(CONNECT_LIMIT, exchange).await {
        Some(Ok(response)) => Ok(response),
        Some(Err(HandshakeError::Refused(refusal))) if is_gone(&refusal) => {
            Err(refusal.to_string())
        }
        Some(Err(error)) => Ok(PeerResponse::Failed(error.to_string())),
        None => Ok(PeerResponse::Failed(format!(
            "it accepted the connection but did not respond within {CONNECT_LIMIT:?}"
        ))),
    }
}

/// Whether the refusal shows that the member's data no longer exists or no longer participates.
fn is_gone(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::Member(_)
        | Refusal::Cluster(_)
        | Refusal::Group(_)
        | Refusal::Outlived(_)
        | Refusal::OtherLife(None) => true,
        // The peer has a different version or token, or belongs to another recovery of the group.
        // It may be acknowledging writes right now.
        Refusal::Protocol { .. }
        | Refusal::Secret
        | Refusal::State(_)
        | Refusal::OtherLife(Some(_)) => false,
    }
}

async fn exchange(
    stream: &mut Stream,
    hello: Hello,
    tokens: &[Arc<str>],
    rng: &mut StdRng,
    question: &PeerRequest,
) -> Result<PeerResponse, HandshakeError> {
    handshake::dial(stream, hello, tokens, rng).await?;
    write_frame(stream, 0, &encode(question)).await?;
    let response = read_frame(stream, SMALL_FRAME).await?;
    let (_, body) = response.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
    Ok(decode(&body)?)
}

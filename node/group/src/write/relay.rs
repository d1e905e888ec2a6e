//! Forwards small mutations to the leader over the peer port, at a fraction of the cost of a second
//! HTTP request. The follower has already authenticated and parsed the call.

use std::{pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use flower_api::{
    access::Caller,
    wire::{Outcome, Problem},
};
use flower_engine::{
    LogScope,
    sequencer::{Mutation, Reply},
    txn::receipt::{Fingerprint, Receipt, Scope},
};
use flower_raft::{Consensus, LeaderInfo, Relay, RelayHandler, Relayed};
use flower_runtime::{
    env::{Env, Mono},
    net::{permit::MemoryPermit, scoped::scoped},
};
use serde::{Deserialize, Serialize};

use super::{retry::Setback, route::Router};

/// Larger arguments go over HTTP, where the leader budgets their memory.
const ARGS_BYTES: usize = 4 << 10;
/// The first field of a request. A leader declines versions that it does not know.
const VERSION: u8 = 1;
/// The same request followed by its [`Caller`].
const WITH_CALLER: u8 = 2;

#[derive(Serialize, Deserialize)]
struct RelayRequest<'a> {
    version: u8,
    id: &'a str,
    time_left: Duration,
    partition: &'a str,
    subject: &'a str,
    key: &'a str,
    minted: bool,
    name: &'a str,
    args: &'a str,
    fingerprint: Fingerprint,
}

#[derive(Serialize, Deserialize)]
enum Response {
    Mutated {
        receipt: Bytes,
        unkept: Option<Bytes>,
        replayed: bool,
        deployment: Option<String>,
    },
    /// A [`Problem`] as JSON.
    Failed(String),
}

type RelayResult = Result<Reply, Box<Problem>>;

/// Runs `call` on the leader.
pub async fn send(
    relay: &Relay,
    leader: &LeaderInfo,
    call: &Mutation,
    request_id: &str,
    (now, deadline): (Mono, Mono),
) -> Relayed<RelayResult> {
    let request = RelayRequest {
        version: if call.caller == Caller::Service {
            VERSION
        } else {
            WITH_CALLER
        },
        id: request_id,
        time_left: deadline - now,
        partition: &call.scope.partition,
        subject: &call.scope.subject,
        key: call.key.as_str(),
        minted: call.minted,
        name: &call.name,
        args: &call.args,
        fingerprint: call.fingerprint,
    };
    // Only HTTP carries the context of a trace.
    let Some(request) = (call.args.len() <= ARGS_BYTES && LogScope::current().trace().is_none())
        .then_some(&(request, &call.caller))
        .and_then(encode)
    else {
        return Relayed::Declined;
    };
    match relay.call(leader, request, deadline).await {
        Relayed::Response(bytes) => decode(&bytes).map_or(Relayed::Lost, Relayed::Response),
        Relayed::Declined => Relayed::Declined,
        Relayed::Lost => Relayed::Lost,
    }
}

fn encode(message: &impl Serialize) -> Option<Bytes> {
    let mut bytes = Vec::with_capacity(256);
    postcard::to_extend(message, &mut bytes).ok()?;
    Some(bytes.into())
}

fn decode(bytes: &[u8]) -> Option<RelayResult> {
    Some(match postcard::from_bytes(bytes).ok()? {
        Response::Mutated {
            receipt,
            unkept,
            replayed,
            deployment,
        } => Ok(Reply::Mutated {
            receipt: Receipt::decode(&receipt).ok()?,
            unkept,
            replayed,
            deployment,
        }),
        Response::Failed(json) => Err(serde_json::from_str(&json).ok()?),
    })
}

/// Accepts relayed mutations until the node stops.
pub(crate) fn serve(env: &Env, consensus: &Consensus, router: &Router, unsent_limit: u64) {
    let leader = Arc::new(Leader {
        env: env.clone(),
        consensus: consensus.clone(),
        router: router.clone(),
    });
    let handler = Arc::new(RelayHandler {
        unsent_limit,
        respond: Box::new(move |request| {
            let leader = leader.clone();
            Box::pin(async move { leader.respond(&request).await.unwrap_or_default() })
        }),
    });
    consensus.serve_relays(&handler);
    let tasks = env.tasks.clone();
    env.tasks.spawn_brief("relay handler", async move {
        tasks.stopping().await;
        drop(handler);
    });
}

struct Leader {
    env: Env,
    consensus: Consensus,
    router: Router,
}

impl Leader {
    /// `None` sends the call to the HTTP route, which also deals with full volumes.
    async fn respond(&self, request: &[u8]) -> Option<Bytes> {
        let (request, rest): (RelayRequest, _) = postcard::take_from_bytes(request).ok()?;
        let caller = match request.version {
            VERSION => Caller::Service,
            WITH_CALLER => postcard::from_bytes(rest).ok()?,
            _ => return None,
        };
        if !self.consensus.volume().members_out_of_space().is_empty() {
            return None;
        }
        let call = Mutation {
            scope: Scope {
                partition: request.partition.into(),
                subject: request.subject.into(),
            },
            key: request.key.parse().ok()?,
            minted: request.minted,
            name: request.name.into(),
            args: request.args.into(),
            fingerprint: request.fingerprint,
            caller,
        };
        let deadline = self.env.clock.mono() + request.time_left;
        let path = ["/v1/p/", request.partition, "/m/", request.name].concat();
        let id = Arc::<str>::from(request.id);
        let scope = LogScope::of_request(
            id.clone(),
            None,
            move || tracing::error_span!(target: log_target!(), "call", request_id = &*id, path),
        );
        let done = match self.router.leads() {
            true => {
                let submitted = pin!(self.router.submit(call, MemoryPermit::default(), deadline));
                scoped(scope, submitted).await
            }
            false => Err(Setback::NoLeader(Outcome::NotApplied)),
        };
        encode(&response(done.map_err(Setback::for_sender))?)
    }
}

fn response(done: RelayResult) -> Option<Response> {
    let reply = match done {
        Ok(reply) => reply,
        Err(problem) => {
            let json = serde_json::to_string(&problem).ok()?;
            return Some(Response::Failed(json));
        }
    };
    let Reply::Mutated {
        receipt,
        unkept,
        replayed,
        deployment,
    } = reply
    else {
        return None;
    };
    let response = Response::Mutated {
        receipt: receipt.encode().into(),
        unkept,
        replayed,
        deployment,
    };
    Some(response)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn garbage_is_never_a_reply(kind in 0_u8..3, body: Vec<u8>) {
            let bytes = encode(&(kind, &body)).unwrap();
            prop_assert!(decode(&bytes).is_none());
            prop_assert!(postcard::from_bytes::<RelayRequest>(&bytes).is_err());
        }
    }
}

//! Concurrent small requests over one peer connection, answered in any order. Requests and
//! responses that are ready together share a packet.
//!
//! The relay is only a shortcut. While it is connecting, full or unsupported by the peer, callers
//! are told to use HTTP. Frame 0 is a ping, and an empty response declines a request.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use flower_api::{MemberId, limits::PEER_MESSAGE_BYTES};
use flower_runtime::env::{Env, Fut, Mono};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncWriteExt, BufReader, BufWriter, ReadHalf, WriteHalf},
    sync::{mpsc, oneshot},
};
use tokio_util::io::InspectReader;

use super::{Links, Stream};
use crate::{
    types::LeaderInfo,
    wire::{Purpose, SMALL_FRAME, frame_head, read_frame},
};

/// Requests in progress on one connection.
const IN_FLIGHT: usize = 512;
const PING: u64 = 0;
const PING_EVERY: Duration = Duration::from_secs(1);
/// The client closes a connection after this many pings without a response, or without a request.
const SILENT_PINGS: u64 = 2;
const IDLE_PINGS: u64 = 30;
/// The server closes a connection that sends nothing, not even pings, for this long.
const SERVER_IDLE: Duration = Duration::from_secs(10);
/// The pause after a failed attempt to connect.
const RETRY: Duration = Duration::from_secs(10);

type Frame = (u64, Bytes);

/// Serves relayed requests.
pub struct RelayHandler {
    /// Returns the response, or nothing to decline.
    pub respond: Box<dyn Fn(Bytes) -> Fut<'static, Bytes> + Send + Sync>,
    /// A connection with more unsent response bytes than this is closed.
    pub unsent_limit: u64,
}

/// The result of relaying a request.
pub enum Relayed<T> {
    /// The peer's response.
    Response(T),
    /// The request had no effect; send it over HTTP.
    Declined,
    /// The request may have had an effect.
    Lost,
}

/// The client side.
#[derive(Clone)]
pub struct Relay {
    links: Arc<Links>,
    peers: Arc<Mutex<BTreeMap<MemberId, Option<Open>>>>,
}

struct Open {
    outbox: mpsc::UnboundedSender<Frame>,
    waiting: BTreeMap<u64, oneshot::Sender<Bytes>>,
    last: u64,
}

impl Relay {
    pub(crate) fn new(links: &Arc<Links>) -> Self {
        Self {
            links: links.clone(),
            peers: Arc::default(),
        }
    }

    /// Sends a request to the leader, and waits for its response until `deadline`.
    pub async fn call(&self, to: &LeaderInfo, request: Bytes, deadline: Mono) -> Relayed<Bytes> {
        let Some(response) = self.enqueue(to, request) else {
            return Relayed::Declined;
        };
        match self.links.env().until(deadline, response).await {
            Some(Ok(response)) if response.is_empty() => Relayed::Declined,
            Some(Ok(response)) => Relayed::Response(response),
            Some(Err(_)) | None => Relayed::Lost,
        }
    }

    fn enqueue(&self, to: &LeaderInfo, request: Bytes) -> Option<oneshot::Receiver<Bytes>> {
        let mut peers = self.peers.lock();
        let open = peers.entry(to.member).or_insert_with(|| {
            let (relay, to) = (self.clone(), to.clone());
            self.links.env().tasks.spawn_brief("relay", async move {
                tokio::select! {
                    () = relay.connect(&to) => {}
                    () = relay.links.env().tasks.stopping() => {}
                }
                relay.peers.lock().remove(&to.member);
            });
            None
        });
        let open = open
            .as_mut()
            .filter(|open| open.waiting.len() < IN_FLIGHT)?;
        open.last += 1;
        open.outbox.send((open.last, request)).ok()?;
        let (send, response) = oneshot::channel();
        open.waiting.insert(open.last, send);
        Some(response)
    }

    fn with<T>(&self, member: MemberId, act: impl FnOnce(&mut Open) -> Option<T>) -> Option<T> {
        act(self.peers.lock().get_mut(&member)?.as_mut()?)
    }

    /// Runs one connection until it ends.
    async fn connect(&self, to: &LeaderInfo) {
        let env = self.links.env();
        let Some(Ok((stream, _))) = self
            .links
            .handshake(to.member, &to.address, Purpose::Relay)
            .await
        else {
            return env.sleep(RETRY).await;
        };
        let (read, write) = tokio::io::split(stream);
        let (outbox, frames) = mpsc::unbounded_channel();
        let open = Open {
            outbox: outbox.clone(),
            waiting: BTreeMap::new(),
            last: PING,
        };
        self.peers.lock().insert(to.member, Some(open));
        let (silent, idle) = (AtomicU64::new(0), AtomicU64::new(0));
        let receive = async {
            // Any bytes count as a sign of life: a large response can take long to arrive.
            let mut read = BufReader::new(InspectReader::new(read, |_| silent.store(0, Relaxed)));
            while let Ok(Some((number, body))) =
                read_frame(&mut read, PEER_MESSAGE_BYTES + SMALL_FRAME).await
            {
                if let Some(caller) = self.with(to.member, |open| open.waiting.remove(&number)) {
                    idle.store(0, Relaxed);
                    let _ = caller.send(body);
                }
            }
        };
        let unused = || self.with(to.member, |open| Some(open.waiting.is_empty())) == Some(true);
        let ping = async {
            while silent.fetch_add(1, Relaxed) < SILENT_PINGS
                && !(idle.fetch_add(1, Relaxed) >= IDLE_PINGS && unused())
            {
                let _ = outbox.send((PING, Bytes::new()));
                env.sleep(PING_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            () = receive => {}
            () = ping => {}
            _ = send_all(write, frames, |_| {}) => {}
        }
    }
}

async fn send_all(
    write: WriteHalf<Stream>,
    mut frames: mpsc::UnboundedReceiver<Frame>,
    sent: impl Fn(u64),
) -> io::Result<()> {
    let mut write = BufWriter::new(write);
    while let Some((number, body)) = frames.recv().await {
        write.write_all(&frame_head(number, &body)?).await?;
        write.write_all(&body).await?;
        sent(body.len() as u64);
        if frames.is_empty() {
            // Lets the other ready tasks add their frames first.
            tokio::task::yield_now().await;
        }
        if frames.is_empty() {
            write.flush().await?;
        }
    }
    Ok(())
}

/// The server side of one connection.
pub(crate) async fn serve(
    links: &Links,
    read: ReadHalf<Stream>,
    write: WriteHalf<Stream>,
) -> io::Result<()> {
    let (outbox, frames) = mpsc::unbounded_channel();
    let (received, unsent) = (&AtomicBool::new(true), &AtomicU64::new(0));
    let requests = stream::try_unfold(BufReader::new(read), |mut read| async move {
        let frame = read_frame(&mut read, Purpose::Relay.max_frame()).await?;
        Ok::<_, io::Error>(frame.map(|frame| (frame, read)))
    });
    let outbox = &outbox;
    // The extra place is for pings.
    let respond =
        requests
            .boxed()
            .try_for_each_concurrent(IN_FLIGHT + 1, |(number, request)| async move {
                received.store(true, Relaxed);
                let handler = links.relay_handler.lock().upgrade();
                let mut response = Bytes::new();
                if let Some(handler) = handler.filter(|_| number != PING) {
                    response = (handler.respond)(request).await;
                    if unsent.fetch_add(response.len() as u64, Relaxed) > handler.unsent_limit {
                        return Err(io::Error::other(
                            "unsent responses exceed FLOWER_LIMIT_UNREAD",
                        ));
                    }
                }
                outbox.send((number, response)).map_err(io::Error::other)
            });
    let sent = |bytes| {
        unsent.fetch_sub(bytes, Relaxed);
    };
    tokio::select! {
        biased;
        ended = respond => ended,
        ended = send_all(write, frames, sent) => ended,
        () = silence(links.env(), received) => Ok(()),
    }
}

async fn silence(env: &Env, received: &AtomicBool) {
    while received.swap(false, Relaxed) {
        env.sleep(SERVER_IDLE).await;
    }
}

//! The task behind one link: it dials, writes requests, and matches responses to their callers.

use std::{
    collections::HashMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use flower_api::MemberId;
use flower_runtime::env::Mono;
use parking_lot::Mutex;
use tokio::{
    io::{BufReader, ReadHalf, WriteHalf},
    sync::{mpsc, oneshot},
};
use tokio_util::sync::CancellationToken;

use super::{Call, CallError, DIAL_PAUSE, IDLE_LIMIT, Links, STUCK_LIMIT, Stream, transit};
use crate::{
    types::decode,
    wire::{COMPLAINT, PeerResponse, Purpose, SMALL_FRAME, read_frame},
};

/// The task of one link.
pub(super) struct Runner {
    pub links: Arc<Links>,
    pub member: MemberId,
    pub address: String,
    pub purpose: Purpose,
    pub open: Option<Open>,
    /// The last attempt to connect, if it failed.
    pub failed: Option<(Mono, CallError)>,
}

/// A connection and its in-flight requests.
pub(super) struct Open {
    /// The protocol when it was dialled. The link reconnects after the feature level is raised.
    protocol: u16,
    write: WriteHalf<Stream>,
    waiting: Arc<Waiting>,
}

/// A request's deadline and response channel.
type Waiter = (Mono, oneshot::Sender<Result<PeerResponse, CallError>>);

#[derive(Default)]
struct Waiting {
    replies: Mutex<HashMap<u64, Waiter>>,
    ended: CancellationToken,
    next: AtomicU64,
}

impl Waiting {
    fn is_stuck(&self, now: Mono) -> bool {
        self.replies.lock().values().any(|(until, _)| now > *until)
    }
}

impl Runner {
    pub(super) async fn run(mut self, mut calls: mpsc::Receiver<Call>) {
        let env = self.links.env.clone();
        loop {
            let next = tokio::select! {
                next = env.within(IDLE_LIMIT, calls.recv()) => next,
                () = env.tasks.stopping() => return,
            };
            // Idle, or replaced by a link to another address.
            let Some(Some(call)) = next else { return };
            if call.reply.is_closed() || env.clock.mono() >= call.deadline {
                continue;
            }
            self.drop_dead();
            if let Err(error) = self.connect().await {
                let _ = call.reply.send(Err(error));
                continue;
            }
            self.send(call).await;
        }
    }

    async fn connect(&mut self) -> Result<(), CallError> {
        if self.open.is_some() {
            return Ok(());
        }
        let clock = self.links.env.clock.clone();
        if let Some((at, error)) = &self.failed
            && clock.mono() - *at < DIAL_PAUSE
        {
            return Err(error.clone());
        }
        let protocol = self.links.protocol();
        let dialled = self
            .links
            .connect(self.member, &self.address, self.purpose)
            .await;
        match dialled {
            Ok(stream) => {
                self.failed = None;
                self.open = Some(self.start(stream, protocol));
                Ok(())
            }
            Err(error) => {
                debug!(%error, purpose = ?self.purpose, "no link");
                self.failed = Some((clock.mono(), error.clone()));
                Err(error)
            }
        }
    }

    fn drop_dead(&mut self) {
        let now = self.links.env.clock.mono();
        let dead = self.open.as_ref().is_some_and(|open| {
            open.waiting.ended.is_cancelled()
                || open.waiting.is_stuck(now)
                || open.protocol != self.links.protocol()
        });
        if dead {
            self.open = None;
        }
    }

    fn start(&self, stream: Stream, protocol: u16) -> Open {
        let (read, write) = tokio::io::split(stream);
        let waiting = Arc::new(Waiting::default());
        let peer = (self.links.clone(), self.member);
        let responses = read_responses(read, waiting.clone(), peer);
        self.links
            .env
            .tasks
            .spawn_brief("link responses", responses);
        Open {
            protocol,
            write,
            waiting,
        }
    }

    async fn send(&mut self, call: Call) {
        let Some(open) = &mut self.open else { return };
        let env = &self.links.env;
        let number = open.waiting.next.fetch_add(1, Ordering::Relaxed);
        let until = env.clock.mono() + STUCK_LIMIT + transit(call.body.len() as u64);
        let until = until.max(call.deadline);
        open.waiting
            .replies
            .lock()
            .insert(number, (until, call.reply));
        let sent = env
            .until(until, call.body.write(&mut open.write, number))
            .await;
        if !matches!(sent, Some(Ok(()))) {
            open.waiting.replies.lock().clear();
            self.open = None;
        }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.waiting.ended.cancel();
        self.waiting.replies.lock().clear();
    }
}

async fn read_responses(
    read: ReadHalf<Stream>,
    waiting: Arc<Waiting>,
    (links, member): (Arc<Links>, MemberId),
) {
    let mut read = BufReader::new(read);
    let end = tokio::select! {
        () = waiting.ended.cancelled() => return,
        end = take_responses(&mut read, &waiting, &links, member) => end,
    };
    if end.kind() == io::ErrorKind::InvalidData && links.should_log(member) {
        warn!(%member, error = %end, "invalid response from a peer; closing the connection");
    }
    waiting.ended.cancel();
    waiting.replies.lock().clear();
}

async fn take_responses(
    read: &mut BufReader<ReadHalf<Stream>>,
    waiting: &Waiting,
    links: &Links,
    member: MemberId,
) -> io::Error {
    loop {
        let response = match read_frame(read, SMALL_FRAME).await {
            Ok(Some((number, body))) => {
                decode::<PeerResponse>(&body).map(|response| (number, response))
            }
            Ok(None) => Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) => Err(error),
        };
        match response {
            Ok((COMPLAINT, _)) => (links.health).record_complaint(member, links.env.clock.mono()),
            Ok((number, response)) => {
                // Record the mark even if the caller has gone: a heartbeat times out long before a
                // distant member responds.
                if let PeerResponse::Append { mark, .. } = &response {
                    links.contacts.record_response(member, *mark);
                }
                if let Some((_, reply)) = waiting.replies.lock().remove(&number) {
                    let _ = reply.send(Ok(response));
                }
            }
            Err(error) => return error,
        }
    }
}

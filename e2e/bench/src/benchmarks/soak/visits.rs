//! Visits of end users. Each has a new identity, token, connection and watch.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use crate::host::TIMEOUT;
use crate::http::{Http, http2};
use crate::load::Tally;
use crate::report::Values;
use crate::systems::flower::{self, Partition};
use crate::systems::notes::{self, Editor, Issuer, TENANTS};
use crate::workload::{Call, Operation};

const UPLOAD_BYTES: usize = 64 << 10;
const UPLOAD_LIFETIME: Duration = Duration::from_secs(60);
/// The mean time between a user's calls.
const THINK_TIME: Duration = Duration::from_secs(1);

/// The source of the visits.
pub struct Visits<'a> {
    ports: &'a [u16],
    issuer: &'a Issuer,
    keys: u32,
    /// The longest visit.
    minute: Duration,
    started: Cell<u32>,
    requested_jobs: Cell<u64>,
    acknowledged_jobs: Cell<u64>,
}

struct Visitor {
    tenant: u32,
    partition: String,
    token: String,
    /// The note that the visitor watches and edits.
    note: u32,
    connection: http2::Connection,
    editor: Editor,
}

impl<'a> Visits<'a> {
    /// Visits to the nodes at `ports`, which hold `keys` notes.
    pub fn new(ports: &'a [u16], issuer: &'a Issuer, keys: u32, minute: Duration) -> Self {
        Self {
            ports,
            issuer,
            keys,
            minute,
            started: Cell::new(0),
            requested_jobs: Cell::new(0),
            acknowledged_jobs: Cell::new(0),
        }
    }

    /// The number of jobs that the visits have scheduled. A failed call may have scheduled one.
    pub fn scheduled_jobs(&self) -> RangeInclusive<u64> {
        self.acknowledged_jobs.get()..=self.requested_jobs.get()
    }

    /// Keeps `users` visits going for `duration`, and returns the figures of their calls.
    pub async fn run(&self, users: u32, duration: Duration) -> Values {
        if users == 0 {
            return Values::new();
        }
        let (end, tally) = (Instant::now() + duration, RefCell::<Tally>::default());
        let user = async || {
            tokio::time::sleep(self.minute.mul_f64(rand::random_range(0.0..0.1))).await;
            while Instant::now() < end {
                let until = end.min(Instant::now() + self.minute.mul_f64(rand::random()));
                let visit = tokio::time::timeout(self.minute + TIMEOUT, self.visit(until, &tally));
                if let Err(error) = visit.await.context("a call did not return").flatten() {
                    tally.borrow_mut().failed.add(&error);
                    tokio::time::sleep(THINK_TIME).await;
                }
            }
        };
        futures::future::join_all((0..users).map(|_| user())).await;
        tally.into_inner().values(duration)
    }

    async fn visit(&self, until: Instant, tally: &RefCell<Tally>) -> Result<()> {
        let number = self.started.replace(self.started.get() + 1);
        let (id, tenant) = (format!("visitor-{number}"), number % TENANTS);
        let token = self.issuer.token(&id, &notes::tenant(tenant))?;
        let port = self.ports[number as usize % self.ports.len()];
        let connection = http2::Connection::open(port).await?;
        let mut visitor = Visitor {
            tenant,
            partition: notes::tenant(tenant),
            token: token.clone(),
            note: self.random_note(tenant),
            editor: Editor::of_user(Http::H2c(connection.clone()), tenant, id, token),
            connection,
        };
        let updates = visitor.watch().await?;
        let calls = async {
            loop {
                let next = Instant::now() + THINK_TIME.mul_f64(rand::random_range(0.0..2.0));
                tokio::time::sleep_until(next.min(until).into()).await;
                if next >= until {
                    return Ok(());
                }
                self.call(&mut visitor).await?;
                tally.borrow_mut().latencies.record(next.elapsed());
            }
        };
        tokio::select! {
            result = calls => result,
            Err(error) = follow(updates) => Err(error.context("watch")),
        }
    }

    fn random_note(&self, tenant: u32) -> u32 {
        rand::random_range(0..self.keys / TENANTS) * TENANTS + tenant
    }

    async fn call(&self, visitor: &mut Visitor) -> Result<()> {
        match rand::random_range(0..100) {
            0..70 => {
                let read = Call::new(Operation::Read, self.random_note(visitor.tenant));
                visitor.editor.call(&read).await
            }
            70..96 => {
                let write = Call::new(Operation::Write, visitor.note);
                visitor.editor.call(&write).await
            }
            96..99 => {
                self.requested_jobs.update(|count| count + 1);
                visitor.post("m/remind", "{}".into()).await?;
                self.acknowledged_jobs.update(|count| count + 1);
                Ok(())
            }
            _ => visitor.upload().await,
        }
    }
}

impl Visitor {
    fn partition(&self) -> Partition<'_> {
        Partition(&self.partition, Some(&self.token))
    }

    async fn post(&self, resource: &str, body: Bytes) -> Result<Bytes> {
        let route = self.partition().route(Method::POST, resource);
        flower::send_mutation(&mut Http::H2c(self.connection.clone()), &route, body).await
    }

    async fn watch(&self) -> Result<h2::RecvStream> {
        let args = json!({ "k": Call::new(Operation::Read, self.note).key, "n": 0 });
        let mut connection = self.connection.clone();
        self.partition().watch(&mut connection, args).await
    }

    /// Uploads a file, and downloads it.
    async fn upload(&self) -> Result<()> {
        let bytes: Bytes = rand::random_iter::<u8>().take(UPLOAD_BYTES).collect();
        let expiry = (jiff::Timestamp::now() + UPLOAD_LIFETIME).as_millisecond();
        let path = format!("files/attachments?name=a&fields=%7B%22expiresAt%22:{expiry}%7D");
        let row: Value = serde_json::from_slice(&self.post(&path, bytes.clone()).await?)?;
        let id = row["id"].as_str().context("the upload has no id")?;
        let path = format!("files/attachments/{id}");
        let route = self.partition().route(Method::GET, &path);
        let mut http = Http::H2c(self.connection.clone());
        let downloaded = http.send(&route, None, Bytes::new()).await?;
        ensure!(downloaded == bytes, "file {id} has other bytes");
        Ok(())
    }
}

/// Reads a watch until it fails.
async fn follow(mut updates: h2::RecvStream) -> Result<Infallible> {
    while let Some(chunk) = http2::chunk(&mut updates).await? {
        let text = String::from_utf8_lossy(&chunk);
        let is_last = text.contains("event: error") || text.contains("event: moved");
        ensure!(!is_last, "{}", text.escape_debug());
    }
    bail!("the stream ended")
}

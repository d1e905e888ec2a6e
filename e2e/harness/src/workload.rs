//! Clients that write through the Service and record acknowledgements, so that exactly-once
//! execution can be checked afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use flower_api::wire::header;
use http_body_util::{BodyExt as _, Full};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use crate::flower::Flower;
use crate::http::{HttpClient, http1};
use crate::progress::{WAIT_LIMIT, wait_for};

/// Timeout for one attempt. Retries use the same key.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(20);

/// One mutation and its outcome.
#[derive(Debug, Clone)]
pub struct Call {
    /// The sending client.
    pub client: usize,
    /// The client's sequence number for it.
    pub seq: usize,
    /// When the acknowledgement came.
    pub acknowledged: Option<Instant>,
    /// The acknowledged result.
    pub result: Value,
    /// Number of attempts until it was acknowledged.
    pub tries: usize,
    /// The last rejection, if it was never acknowledged.
    pub refusal: String,
}

/// A response of the client API.
pub struct CallResponse {
    /// HTTP status.
    pub status: u16,
    /// Whether it was replayed from a receipt.
    pub replayed: bool,
    /// Its revision.
    pub revision: Option<u64>,
    /// The body.
    pub body: Value,
}

/// A client of one cluster.
#[derive(Clone)]
pub struct Caller {
    base: String,
    partition: String,
    token: String,
    http: HttpClient,
}

impl Caller {
    /// A client that goes through the cluster's Service.
    pub async fn of(flower: &Flower) -> Result<Self> {
        Self::with(flower, http1()).await
    }

    /// A client that calls the leader's pod directly.
    pub async fn of_leader(flower: &Flower) -> Result<Self> {
        let pod = flower.fixture.get("Pod", &flower.leader().await?.0).await?;
        let address = pod["status"]["podIP"].as_str().context("no pod address")?;
        let base = format!("http://{address}:{}", flower_api::ports::CLIENT);
        Ok(Self {
            base,
            ..Self::of(flower).await?
        })
    }

    /// A client that goes through the Service with the given HTTP client.
    pub async fn with(flower: &Flower, http: HttpClient) -> Result<Self> {
        let base = format!(
            "http://{}:{}",
            flower.service().await?,
            flower_api::ports::CLIENT
        );
        Ok(Self {
            base,
            partition: "_".to_owned(),
            token: flower.token("client").await?,
            http,
        })
    }

    /// The same client, at another URL.
    pub fn at(self, url: &str) -> Self {
        Self {
            base: url.to_owned(),
            ..self
        }
    }

    /// The same client for a named partition.
    pub fn within(self, partition: &str) -> Self {
        Self {
            partition: partition.to_owned(),
            ..self
        }
    }

    /// Sends one request once.
    pub async fn send(
        &self,
        path: &str,
        headers: &[(&str, &str)],
        args: &Value,
    ) -> Result<CallResponse> {
        let mut request = http::Request::post(format!("{}{path}", self.base))
            .header("authorization", format!("Bearer {}", self.token))
            .header("content-type", "application/json");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::new(Bytes::from(args.to_string())))?;
        let response = self.http.request(request).await?;
        let text = |name: &str| {
            response
                .headers()
                .get(name)
                .and_then(|value| value.to_str().ok())
                .unwrap_or_default()
        };
        let replayed = text(header::REPLAYED) == "true";
        let revision = text(header::REVISION).parse().ok();
        let status = response.status().as_u16();
        let bytes = response.into_body().collect().await?.to_bytes();
        let body = if bytes.is_empty() {
            Value::Null
        } else {
            serde_json::from_slice(&bytes).context("the body is not JSON")?
        };
        Ok(CallResponse {
            status,
            replayed,
            revision,
            body,
        })
    }

    /// Sends one mutation once, with the timeout of one attempt.
    pub async fn mutate(&self, name: &str, key: &str, args: &Value) -> Result<CallResponse> {
        let path = format!("/v1/p/{}/m/{name}", self.partition);
        tokio::time::timeout(
            ATTEMPT_TIMEOUT,
            self.send(&path, &[(header::IDEMPOTENCY_KEY, key)], args),
        )
        .await
        .context("no response")?
    }

    /// Runs one query; anything but success is an error.
    pub async fn query(&self, name: &str, class: &str, args: &Value) -> Result<Value> {
        Ok(self.read(name, class, args).await?.body)
    }

    /// Like [`Caller::query`], but returns the whole response.
    pub async fn read(&self, name: &str, class: &str, args: &Value) -> Result<CallResponse> {
        let path = format!("/v1/p/{}/q/{name}", self.partition);
        let response = tokio::time::timeout(
            ATTEMPT_TIMEOUT,
            self.send(&path, &[(header::READ, class)], args),
        )
        .await
        .context("no response")??;
        ensure!(
            response.status == 200,
            "{name}: {}: {}",
            response.status,
            response.body
        );
        Ok(response)
    }

    /// Retries one query until it succeeds.
    pub async fn query_with_retries(&self, name: &str, class: &str, args: &Value) -> Result<Value> {
        wait_for(name, || self.query(name, class, args)).await
    }
}

/// Writers that run until they are stopped.
pub struct Workload {
    caller: Caller,
    clients: usize,
    stop: Arc<AtomicBool>,
    in_flight: Arc<AtomicUsize>,
    shared: Arc<Mutex<Shared>>,
    tasks: JoinSet<()>,
}

#[derive(Default)]
struct Shared {
    calls: Vec<Call>,
    replays: usize,
    wrong: Vec<String>,
}

impl Workload {
    /// Starts writers; every eighth acknowledged call is sent once more with its key.
    pub async fn start(flower: &Flower, clients: usize, pause: Duration) -> Result<Self> {
        Ok(Self::through(Caller::of(flower).await?, clients, pause))
    }

    /// Like [`Workload::start`], with a given client.
    pub fn through(caller: Caller, clients: usize, pause: Duration) -> Self {
        let mut workload = Self {
            caller: caller.clone(),
            clients,
            stop: Arc::default(),
            in_flight: Arc::default(),
            shared: Arc::default(),
            tasks: JoinSet::new(),
        };
        for client in 0..clients {
            let (caller, stop) = (caller.clone(), workload.stop.clone());
            let (in_flight, shared) = (workload.in_flight.clone(), workload.shared.clone());
            workload.tasks.spawn(async move {
                let mut seq = 0;
                while !stop.load(Ordering::Relaxed) {
                    seq += 1;
                    in_flight.fetch_add(1, Ordering::Relaxed);
                    let (call, key) = write(&caller, client, seq).await;
                    in_flight.fetch_sub(1, Ordering::Relaxed);
                    let again = call.acknowledged.is_some() && seq % 8 == 0;
                    let replay = if again {
                        Some(replay(&caller, &call, &key).await)
                    } else {
                        None
                    };
                    let mut shared = shared.lock().await;
                    shared.calls.push(call);
                    match replay {
                        Some(Ok(())) => shared.replays += 1,
                        Some(Err(error)) => shared.wrong.push(format!("{error:#}")),
                        None => {}
                    }
                    drop(shared);
                    tokio::time::sleep(pause).await;
                }
            });
        }
        workload
    }

    /// Number of calls in flight.
    pub fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Mutations acknowledged so far.
    pub async fn acknowledged(&self) -> usize {
        self.shared
            .lock()
            .await
            .calls
            .iter()
            .filter(|call| call.acknowledged.is_some())
            .count()
    }

    /// Waits until new writes are acknowledged.
    pub async fn wait_for_writes(&self) -> Result<()> {
        let now = Instant::now();
        wait_for("writes are acknowledged again", || async {
            let shared = self.shared.lock().await;
            let since = shared
                .calls
                .iter()
                .rev()
                .take(self.clients * 4)
                .any(|call| call.acknowledged.is_some_and(|at| at > now));
            ensure!(since, "none yet");
            Ok(())
        })
        .await
    }

    /// Stops the writers, reads everything back, and checks that every acknowledged call is there exactly once.
    pub async fn finish(mut self) -> Result<History> {
        self.stop.store(true, Ordering::Relaxed);
        while let Some(done) = self.tasks.join_next().await {
            done?;
        }
        let shared = std::mem::take(&mut *self.shared.lock().await);
        ensure!(
            shared.wrong.is_empty(),
            "{} wrong replays, the first: {}",
            shared.wrong.len(),
            shared.wrong[0]
        );
        let history = History {
            clients: self.clients,
            calls: shared.calls,
            replays: shared.replays,
        };
        history.verify(&self.caller).await?;
        Ok(history)
    }
}

/// Sends one mutation until it is acknowledged, always with the same key.
async fn write(caller: &Caller, client: usize, seq: usize) -> (Call, String) {
    let key = uuid::Uuid::now_v7().to_string();
    let args = json!({"client": client, "seq": seq, "note": format!("{client}/{seq}")});
    let start = Instant::now();
    let mut call = Call {
        client,
        seq,
        acknowledged: None,
        result: Value::Null,
        tries: 0,
        refusal: String::new(),
    };
    while start.elapsed() < WAIT_LIMIT {
        call.tries += 1;
        match caller.mutate("add", &key, &args).await {
            Ok(response) if response.status == 200 => {
                call.acknowledged = Some(Instant::now());
                call.result = response.body;
                break;
            }
            Ok(response) => call.refusal = format!("{}: {}", response.status, response.body),
            Err(error) => call.refusal = format!("{error:#}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    (call, key)
}

/// Sends an acknowledged mutation again; the stored outcome must come back.
async fn replay(caller: &Caller, call: &Call, key: &str) -> Result<()> {
    let args = json!({"client": call.client, "seq": call.seq, "note": format!("{}/{}", call.client, call.seq)});
    let response = wait_for("the replay", || async {
        let response = caller.mutate("add", key, &args).await?;
        ensure!(
            response.status == 200,
            "{}: {}",
            response.status,
            response.body
        );
        Ok(response)
    })
    .await?;
    ensure!(
        response.replayed,
        "{}/{} with the same key was not a replay",
        call.client,
        call.seq
    );
    ensure!(
        response.body == call.result,
        "{}/{}: the replay returned {}, the first call {}",
        call.client,
        call.seq,
        response.body,
        call.result
    );
    Ok(())
}

/// All writes of a workload, verified to be stored exactly once.
pub struct History {
    clients: usize,
    /// The mutations.
    pub calls: Vec<Call>,
    /// Number of resent calls that were replayed from their receipts.
    pub replays: usize,
}

impl History {
    /// Reads everything back, and checks that every acknowledged call is stored exactly once. Can
    /// be repeated after any step that might lose data.
    pub async fn verify(&self, caller: &Caller) -> Result<()> {
        let mut stored: BTreeMap<(usize, usize), Vec<Value>> = BTreeMap::new();
        for client in 0..self.clients {
            let mut after = 0;
            loop {
                let page = caller
                    .query_with_retries("page", "fresh", &json!({"client": client, "after": after}))
                    .await?;
                let rows = page.as_array().context("page returned no list")?;
                for row in rows {
                    after = row["seq"].as_u64().context("a row without seq")?;
                    stored
                        .entry((client, usize::try_from(after)?))
                        .or_default()
                        .push(row["id"].clone());
                }
                if rows.is_empty() {
                    break;
                }
            }
        }
        self.check(&stored)
    }

    /// Number of acknowledged calls.
    pub fn acknowledged(&self) -> usize {
        self.calls
            .iter()
            .filter(|call| call.acknowledged.is_some())
            .count()
    }

    /// Number of calls that needed more than one attempt.
    pub fn retried(&self) -> usize {
        self.calls.iter().filter(|call| call.tries > 1).count()
    }

    /// The longest time without any acknowledgement.
    pub fn longest_gap(&self) -> Duration {
        let mut times: Vec<_> = self
            .calls
            .iter()
            .filter_map(|call| call.acknowledged)
            .collect();
        times.sort_unstable();
        times
            .windows(2)
            .map(|pair| pair[1] - pair[0])
            .max()
            .unwrap_or_default()
    }

    /// Checks that an acknowledged call is stored exactly once with its returned id, and any other
    /// at most once.
    fn check(&self, stored: &BTreeMap<(usize, usize), Vec<Value>>) -> Result<()> {
        for call in &self.calls {
            let rows = stored
                .get(&(call.client, call.seq))
                .map_or(&[] as &[Value], Vec::as_slice);
            let name = format!("{}/{}", call.client, call.seq);
            match (call.acknowledged.is_some(), rows) {
                (true, [id]) if *id == call.result => {}
                (true, [id]) => bail!(
                    "{name} was acknowledged as {} and is stored as {id}",
                    call.result
                ),
                (true, []) => bail!("{name} was acknowledged and is lost"),
                (false, [] | [_]) => {}
                (_, many) => bail!("{name} is stored {} times", many.len()),
            }
        }
        if let Some(call) = self.calls.iter().find(|call| call.acknowledged.is_none()) {
            bail!(
                "{}/{} was never acknowledged: {}",
                call.client,
                call.seq,
                call.refusal
            );
        }
        Ok(())
    }
}

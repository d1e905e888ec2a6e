//! An unreliable object store in memory. It replaces the provider's client under the production
//! code of backups and files.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use flower_api::backup::Store;
use flower_store::sabotage::{self, reach};
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use object_store::{
    CopyOptions, Error, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta,
    ObjectStore, ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult, Result,
    memory::InMemory, path::Path,
};
use rand::{RngExt, rngs::StdRng};
use tokio::time::sleep;

use crate::audit::now;

/// How the store behaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Service {
    /// The percentage of requests that fail; 100 is an outage.
    pub failures: u32,
    /// Largest delay of a request, and of its response.
    pub delay_ms: u64,
    /// Largest time after its reported failure at which a write still takes effect.
    pub late_ms: u64,
}

impl Service {
    pub const HEALTHY: Self = Self {
        failures: 0,
        delay_ms: 10,
        late_ms: 0,
    };
}

/// A handle on the store.
#[derive(Debug, Clone)]
pub(crate) struct Bucket {
    objects: Arc<InMemory>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    rng: StdRng,
    service: Service,
    /// Writes in flight, by arrival time and number. They arrive even if their sender has died.
    writes: BTreeMap<(Duration, u64), (Path, PutPayload)>,
    sent: u64,
    /// The highest number among each object's writes that have arrived.
    newest: BTreeMap<Path, u64>,
    /// The file names of objects in which a delayed write has replaced a later one.
    overtaken: BTreeSet<String>,
    replication: Option<Replication>,
}

/// Copies each object between two prefixes after a random delay, so that they arrive out of order.
#[derive(Debug)]
struct Replication {
    prefixes: [&'static str; 2],
    delay_ms: u64,
    /// Copies in flight, by arrival time and the number of their write.
    copies: BTreeMap<(Duration, u64), (Path, PutPayload)>,
}

/// The random outcome of one request.
struct RequestOutcome {
    there: Duration,
    back: Duration,
    fails: bool,
}

impl Bucket {
    pub fn new(objects: InMemory, rng: StdRng, service: Service) -> Self {
        let state = State {
            rng,
            service,
            writes: BTreeMap::new(),
            sent: 0,
            newest: BTreeMap::new(),
            overtaken: BTreeSet::new(),
            replication: None,
        };
        Self {
            objects: Arc::new(objects),
            state: Arc::new(Mutex::new(state)),
        }
    }

    /// The location that nodes are configured with. The substitute keeps them from dialing it.
    pub fn location() -> Store {
        Store {
            url: "s3://backups/simulated".into(),
            credentials_dir: Some("/nonexistent".into()),
            ..Store::default()
        }
    }

    /// Makes it the store of all nodes on this thread.
    pub fn install(&self) {
        sabotage::set_substitute::<Arc<dyn ObjectStore>>(Arc::new(self.clone()));
    }

    pub fn set_service(&self, service: Service) {
        self.state().service = service;
    }

    /// Starts or stops replicating between two prefixes. The copies in flight are lost.
    #[cfg(test)]
    pub fn set_replication(&self, settings: Option<([&'static str; 2], u64)>) {
        self.state().replication = settings.map(|(prefixes, delay_ms)| Replication {
            prefixes,
            delay_ms,
            copies: BTreeMap::new(),
        });
    }

    /// The objects, without delays or failures.
    #[cfg(test)]
    pub fn objects(&self) -> &InMemory {
        &self.objects
    }

    /// The objects as they are now.
    pub fn copy(&self) -> InMemory {
        self.objects.fork()
    }

    /// Whether a delayed write has ever replaced a later one of an object with this file name.
    pub fn went_back(&self, name: &str) -> bool {
        self.state().overtaken.contains(name)
    }

    /// Applies the writes that have arrived.
    pub fn deliver(&self) {
        let state = &mut *self.state();
        while let Some(write) = state.writes.first_entry().filter(|w| w.key().0 <= now()) {
            let ((_, number), (path, payload)) = write.remove_entry();
            let newest = state.newest.entry(path.clone()).or_default();
            if number < *newest {
                reach("upload overtaken");
                state.overtaken.extend(path.filename().map(Into::into));
            }
            *newest = number.max(*newest);
            if let Some(Replication {
                prefixes: [one, other],
                delay_ms,
                copies,
            }) = &mut state.replication
            {
                let swap =
                    |from: &str, to| Some(format!("{to}{}", path.as_ref().strip_prefix(from)?));
                let copy = swap(one, *other).or_else(|| swap(other, *one));
                let arrival = now() + Duration::from_millis(state.rng.random_range(0..=*delay_ms));
                copies.extend(copy.map(|copy| ((arrival, number), (copy.into(), payload.clone()))));
            }
            self.store(&path, payload);
        }
        while let Some(replication) = &mut state.replication
            && let Some(copy) = replication
                .copies
                .first_entry()
                .filter(|c| c.key().0 <= now())
        {
            // As in real stores, the later version of an object wins.
            let ((_, number), (path, payload)) = copy.remove_entry();
            let newest = state.newest.entry(path.clone()).or_default();
            if number > *newest {
                *newest = number;
                self.store(&path, payload);
            }
        }
    }

    fn store(&self, path: &Path, payload: PutPayload) {
        let stored = self.objects.put(path, payload).now_or_never();
        assert!(matches!(stored, Some(Ok(_))), "memory accepts every write");
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fate(&self) -> RequestOutcome {
        let State { rng, service, .. } = &mut *self.state();
        RequestOutcome {
            there: Duration::from_millis(rng.random_range(1..=service.delay_ms)),
            back: Duration::from_millis(rng.random_range(1..=service.delay_ms)),
            fails: rng.random_ratio(service.failures, 100),
        }
    }

    /// Runs a request other than a write. One that fails may have taken effect.
    async fn request<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let RequestOutcome { there, back, fails } = self.fate();
        sleep(there).await;
        if fails && self.state().rng.random() {
            return Err(failure());
        }
        let result = work.await;
        sleep(back).await;
        if fails { Err(failure()) } else { result }
    }
}

fn failure() -> Error {
    reach("store request failed");
    Error::Generic {
        store: "simulated",
        source: "503 Service Unavailable".into(),
    }
}

fn unused(operation: &str) -> Error {
    Error::NotSupported {
        source: format!("the simulated store has no {operation}").into(),
    }
}

impl fmt::Display for Bucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("simulated store")
    }
}

#[async_trait]
impl ObjectStore for Bucket {
    async fn put_opts(&self, path: &Path, payload: PutPayload, _: PutOptions) -> Result<PutResult> {
        let RequestOutcome { there, back, fails } = self.fate();
        {
            let state = &mut *self.state();
            let mut arrival = now() + there;
            let arrives = !fails || (state.service.failures < 100 && state.rng.random());
            if fails && arrives {
                reach("failed upload stored");
                arrival += Duration::from_millis(state.rng.random_range(0..=state.service.late_ms));
            }
            if arrives {
                state.sent += 1;
                state
                    .writes
                    .insert((arrival, state.sent), (path.clone(), payload));
            }
        }
        sleep(there + back).await;
        self.deliver();
        if fails {
            return Err(failure());
        }
        Ok(PutResult {
            e_tag: None,
            version: None,
            extensions: Default::default(),
        })
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> Result<GetResult> {
        self.request(self.objects.get_opts(path, options)).await
    }

    fn delete_stream(
        &self,
        paths: BoxStream<'static, Result<Path>>,
    ) -> BoxStream<'static, Result<Path>> {
        let this = self.clone();
        let delete = move |path: Path| {
            let this = this.clone();
            async move {
                this.request(this.objects.delete(&path)).await?;
                reach("archived object expired");
                Ok(path)
            }
        };
        paths.map_ok(delete).try_buffered(10).boxed()
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, Result<ObjectMeta>> {
        let (this, prefix) = (self.clone(), prefix.cloned());
        let listed = async move {
            this.request(async { Ok(this.objects.list(prefix.as_ref())) })
                .await
        };
        stream::once(listed).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> Result<ListResult> {
        self.request(self.objects.list_with_delimiter(prefix)).await
    }

    async fn put_multipart_opts(
        &self,
        _: &Path,
        _: PutMultipartOptions,
    ) -> Result<Box<dyn MultipartUpload>> {
        Err(unused("multipart uploads"))
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> Result<()> {
        self.request(self.objects.copy_opts(from, to, options))
            .await
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use flower_runtime::config::BackupSettings;
    use rand::SeedableRng;

    use super::*;
    use crate::{
        cluster::Cluster,
        entropy,
        node::NodeLimits,
        simulation::{Shape, Simulation},
    };

    /// A group on these hosts that backs up to a healthy store.
    pub(crate) fn group_with_backups(seed: u64, hosts: &[&str]) -> (Simulation, Bucket) {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).into()).collect();
        let mut sim = Simulation::new(&Shape {
            seed,
            hosts: hosts.clone(),
            limits: NodeLimits::default(),
            latency_ms: 1,
            disk_bytes: 1 << 30,
        });
        sim.configure(Some(BackupSettings {
            store: Bucket::location(),
            schedule: "0 2 * * *".parse().unwrap(),
            drill_schedule: None,
            retention_ms: 3_600_000,
            interval: Duration::from_millis(200),
        }));
        let bucket = Bucket::new(
            InMemory::new(),
            StdRng::seed_from_u64(seed),
            Service::HEALTHY,
        );
        bucket.install();
        sim.script(|name, audit| async move { Cluster::new(&name, &audit).form(&hosts).await });
        (sim, bucket)
    }

    #[test]
    fn the_leader_rewrites_a_clock_record_that_a_delayed_upload_replaced() {
        entropy::with_seed(1, || {
            let (mut sim, bucket) = group_with_backups(1, &["a"]);
            let path = Path::from("simulated/simulated/g0/r0/clock.json");
            let record = || {
                let read = async { bucket.objects.get(&path).await?.bytes().await };
                read.now_or_never()?.ok()
            };
            sim.places["a"].controls.set_wall(-600_000);
            let first = sim.until("the jump is recorded", |_| record());
            sim.places["a"].controls.set_wall(-1_200_000);
            let second = sim.until("the next jump is recorded", |_| {
                record().filter(|r| *r != first)
            });
            let late = bucket.objects.put(&path, first.into()).now_or_never();
            late.unwrap().unwrap();
            sim.until("the record is rewritten", |_| {
                record().filter(|r| *r == second)
            });
        });
    }
}

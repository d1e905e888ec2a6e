//! Three simulated nodes for scripted scenarios, checked by the same observer as campaigns.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use flower_api::report::Report;
use serde_json::{Value, json};

use crate::{
    check::observer::Observer,
    cluster::Cluster,
    node::{Exit, NodeLimits},
    simulation::{Shape, Simulation},
};

/// The nodes' hosts.
pub const HOSTS: [&str; 3] = ["a", "b", "c"];

/// [`HOSTS`] as owned strings, which most calls take.
pub fn hosts() -> Vec<String> {
    HOSTS.map(Into::into).to_vec()
}

/// A simulation with its observer.
pub struct Stage {
    /// The simulation.
    pub sim: Simulation,
    observer: Observer,
    writers: Vec<Arc<AtomicBool>>,
}

impl Stage {
    /// Three nodes with frequent checkpoints.
    pub fn new(seed: u64) -> Self {
        Self::with(
            seed,
            NodeLimits {
                checkpoint_bytes: 1 << 10,
                checkpoint_ms: 50,
                ..NodeLimits::default()
            },
        )
    }

    /// Three nodes with these settings.
    pub fn with(seed: u64, limits: NodeLimits) -> Self {
        let mut sim = Simulation::new(&Shape {
            seed,
            hosts: hosts(),
            limits,
            latency_ms: 3,
            disk_bytes: 1 << 30,
        });
        sim.script(|name, audit| async move { Cluster::new(&name, &audit).form(&hosts()).await });
        Self {
            sim,
            observer: Observer::default(),
            writers: Vec::new(),
        }
    }

    /// Advances time by `most`, or until `met` holds, and stops at the first violation.
    ///
    /// # Errors
    /// The observer's violation, or a process's exit.
    pub fn pass(
        &mut self,
        most: Duration,
        met: impl Fn(&Simulation) -> bool,
    ) -> Result<bool, String> {
        let until = self.sim.elapsed() + most;
        while self.sim.elapsed() < until {
            if met(&self.sim) {
                return Ok(true);
            }
            self.sim.step()?;
            if let Some(why) = self.observer.look(&self.sim) {
                return Err(why);
            }
            for host in HOSTS {
                if let Some(Exit::Fatal(why)) = self.sim.registry.take_exit(host) {
                    return Err(format!("{host} exited unexpectedly: {why}"));
                }
            }
        }
        Ok(false)
    }

    /// Writes these serials, each until it is acknowledged.
    pub fn write(&mut self, at: &[String], serials: std::ops::RangeInclusive<u64>) {
        let at = at.to_vec();
        self.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            for serial in serials {
                let args = json!({ "key": format!("k{}", serial % 7), "serial": serial });
                let key = format!("key-{serial}");
                cluster.write(&at, "put", &key, &args).await;
            }
        });
    }

    /// The leader's host, once there is exactly one leader.
    pub fn leader(&mut self) -> String {
        self.sim.until("there is one leader", |sim| sim.leader())
    }

    /// Checks that every write up to `last` is stored exactly once.
    ///
    /// # Errors
    /// A description of the stored writes otherwise.
    pub fn all_there(&mut self, last: u64) -> Result<(), String> {
        let found = self.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            cluster.traces(&hosts()).await
        });
        let all: Vec<u64> = (1..=last).collect();
        if found == all {
            return Ok(());
        }
        Err(format!(
            "{last} writes were acknowledged, but {found:?} are stored"
        ))
    }

    /// Partitions a host from others.
    pub fn cut(&self, host: &str, others: &[&str]) {
        for other in others {
            self.sim.net().partition(host, *other);
        }
    }

    /// Heals the partition between a host and others.
    pub fn reach(&self, host: &str, others: &[&str]) {
        for other in others {
            self.sim.net().repair(host, *other);
        }
    }

    /// Writes in the background, through any host that responds.
    pub fn begin_writing(&mut self, serials: std::ops::RangeInclusive<u64>) {
        self.begin_calling(
            "put",
            serials,
            |serial| json!({ "key": format!("k{}", serial % 7), "serial": serial }),
        );
    }

    /// Calls a mutation once for each serial, in the background.
    pub fn begin_calling(
        &mut self,
        mutation: &'static str,
        serials: std::ops::RangeInclusive<u64>,
        args: impl Fn(u64) -> Value + 'static,
    ) {
        let done = Arc::new(AtomicBool::new(false));
        self.writers.push(done.clone());
        let name = format!("writer{}", self.writers.len());
        let audit = self.sim.audit.clone();
        self.sim.spawn(&name.clone(), async move {
            let cluster = Cluster::new(&name, &audit);
            for serial in serials {
                let key = format!("key-{serial}");
                let args = args(serial);
                cluster.write(&hosts(), mutation, &key, &args).await;
            }
            done.store(true, Ordering::Relaxed);
        });
    }

    /// Writes large rows, so that a snapshot has many chunks.
    pub fn write_large(&mut self, at: &[String], serials: std::ops::RangeInclusive<u64>) {
        let at = at.to_vec();
        self.sim.script(|name, audit| async move {
            let cluster = Cluster::new(&name, &audit);
            for serial in serials {
                let name = format!("{}-{serial}", "x".repeat(30));
                let args = json!({ "name": name, "serial": serial });
                let key = format!("large-{serial}");
                cluster.write(&at, "append", &key, &args).await;
            }
        });
    }

    /// Waits until a host's node has applied everything that the leader has.
    ///
    /// # Errors
    /// As [`Stage::pass`], or a timeout after two minutes.
    pub fn catches_up(&mut self, host: &str) -> Result<(), String> {
        let host = host.to_owned();
        let caught = self.pass(Duration::from_secs(120), |sim| {
            let applied = |name: &str| Some(sim.registry.consensus(name)?.view().applied()?.index);
            let leader = sim.leader();
            leader.is_some_and(|leader| {
                applied(&host).is_some() && applied(&host) == applied(&leader)
            })
        })?;
        match caught {
            true => Ok(()),
            false => Err(format!("{host} does not catch up")),
        }
    }

    /// Waits for all background writers.
    ///
    /// # Errors
    /// As [`Stage::pass`], or a timeout after two minutes.
    pub fn written(&mut self) -> Result<(), String> {
        let writers = self.writers.clone();
        let done = move |_: &Simulation| writers.iter().all(|done| done.load(Ordering::Relaxed));
        match self.pass(Duration::from_secs(120), done)? {
            true => Ok(()),
            false => Err("the writes were not acknowledged within two minutes".into()),
        }
    }

    /// The followers' hosts.
    pub fn followers(&mut self) -> Vec<String> {
        let leader = self.leader();
        hosts().into_iter().filter(|host| *host != leader).collect()
    }

    /// A node's report.
    pub fn report(&mut self, host: &str) -> Report {
        let host = host.to_owned();
        self.sim.script(|name, audit| async move {
            Cluster::new(&name, &audit).report(&host, |_| true).await
        })
    }
}

//! The tables and transactions of pgbench, on Flower and on PostgreSQL.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use anyhow::{Result, ensure};
use rand::distr::{Alphanumeric, SampleString};
use rand::{SeedableRng, rngs::SmallRng};
use serde_json::json;

use super::{Client, Group, System, flower, postgres};
use crate::host::{MIB, cgroup::Cgroup, process};
use crate::http::{Http, Protocol, Route};
use crate::options::Options;
use crate::workload::{Call, Operation};

/// The accounts of one branch.
pub const ACCOUNTS_PER_BRANCH: u32 = 100_000;
const APPLICATION: &str = include_str!("../../apps/pgbench.js");
const SCHEMA: &str = include_str!("../../apps/pgbench.sql");
const STATEMENTS: [(&str, &str); 2] = [
    ("balance", "SELECT abalance FROM accounts WHERE aid = $1"),
    ("transfer", "SELECT transfer($1, $2, $3, $4)"),
];

static BALANCE: LazyLock<Route> = LazyLock::new(|| flower::DEFAULT.query("balance", "local"));
static TRANSFER: LazyLock<Route> = LazyLock::new(|| flower::DEFAULT.mutation("transfer"));

/// A database with the tables.
pub struct Bank {
    /// Its nodes.
    pub group: Group,
    scale: u32,
    /// The sum of all acknowledged transfers.
    transferred: Arc<AtomicI64>,
}

/// Differs between accounts, so that a lookup of the wrong one is noticed.
fn opening_balance(aid: u32) -> u32 {
    aid % 997
}

/// Writes the accounts of `scale` branches, with random text as their filler.
pub fn write_accounts(path: &Path, scale: u32) -> Result<()> {
    let (mut file, mut rng) = (
        BufWriter::new(File::create(path)?),
        SmallRng::seed_from_u64(1),
    );
    writeln!(file, "aid,bid,abalance,filler")?;
    for aid in 0..scale * ACCOUNTS_PER_BRANCH {
        let (bid, filler) = (
            aid / ACCOUNTS_PER_BRANCH,
            Alphanumeric.sample_string(&mut rng, 84),
        );
        writeln!(file, "{aid},{bid},{},{filler}", opening_balance(aid))?;
    }
    Ok(file.flush()?)
}

impl Bank {
    /// Starts three replicas, or else one node in the given cgroup, with branches and tellers.
    pub async fn start(
        system: System,
        options: &Options,
        scale: u32,
        cgroup: Option<&Cgroup>,
    ) -> Result<Self> {
        let group = if system == System::Flower {
            let mut setup = flower::Setup::new(options, APPLICATION)?;
            if let Some(cgroup) = cgroup {
                (setup.nodes, setup.cgroups) = (1, std::slice::from_ref(cgroup));
                setup.settings = &[("FLOWER_PROFILE", "small")];
            }
            let group = setup.start().await?;
            let mut session = flower::Session::open(&group).await?;
            session.mutate("open", json!({ "scale": scale })).await?;
            group
        } else {
            let group = postgres::start_in(options, cgroup).await?;
            let mut session = postgres::Session::open(group.ports[0]).await?;
            session.query(SCHEMA).await?;
            for (table, rows) in [("branches", scale), ("tellers", 10 * scale)] {
                let sql = format!(
                    "INSERT INTO {table} SELECT i, 0 FROM generate_series(0, {rows} - 1) i"
                );
                session.query(&sql).await?;
            }
            group
        };
        Ok(Self {
            group,
            scale,
            transferred: Arc::default(),
        })
    }

    /// Loads the accounts with the system's own command, and returns the seconds that it took.
    pub async fn import(&self, options: &Options, accounts: &Path) -> Result<f64> {
        let (group, leader) = (&self.group, self.group.leader().await?);
        let (program, port) = match group.system {
            System::Flower => (options.flower()?, group.admin_ports[leader]),
            _ => (
                postgres::programs(options)?.join("psql"),
                group.ports[leader],
            ),
        };
        let mut command = process::command(&program);
        match group.system {
            System::Flower => command
                .args(["import", "--table", "accounts"])
                .arg(format!("--admin-url=http://127.0.0.1:{port}"))
                .arg(accounts),
            _ => command
                .arg(format!(
                    "host=127.0.0.1 port={port} user=bench dbname=postgres"
                ))
                .args(["-c", "COPY accounts FROM STDIN (FORMAT csv, HEADER)"])
                .stdin(File::open(accounts)?),
        };
        let start = Instant::now();
        let printed = process::output(&mut command)?;
        let seconds = start.elapsed().as_secs_f64();
        let rows = (self.scale * ACCOUNTS_PER_BRANCH).to_string();
        ensure!(
            printed.replace(',', "").contains(&rows),
            "the import printed: {printed}"
        );
        if group.system == System::Flower {
            flower::admin::checkpoint(port).await?;
        } else {
            let mut session = postgres::Session::open(port).await?;
            session.query("VACUUM ANALYZE").await?;
            session.query("CHECKPOINT").await?;
        }
        Ok(seconds)
    }

    /// The disk space of Flower's state file, or of PostgreSQL's accounts and their index.
    pub async fn data_mib(&self) -> Result<f64> {
        if self.group.system == System::Flower {
            return Ok(flower::state_mib(&self.group));
        }
        let mut session = postgres::Session::open(self.group.ports[0]).await?;
        let bytes = session
            .query("SELECT pg_total_relation_size('accounts')")
            .await?;
        Ok(bytes.parse::<f64>()? / MIB)
    }

    /// Connects clients to the leader, whose index is also returned.
    pub async fn connect(&self, count: usize) -> Result<(usize, Vec<Client>)> {
        let (leader, mut clients) = (self.group.leader().await?, Vec::new());
        let port = self.group.ports[leader];
        for _ in 0..count {
            let connection = match self.group.system {
                System::Flower => Connection::Flower(Http::connect(port, Protocol::Http1).await?),
                _ => Connection::Postgres(
                    postgres::Session::with_statements(port, &STATEMENTS).await?,
                ),
            };
            let (scale, transferred) = (self.scale, self.transferred.clone());
            clients.push(Client::Bank(Teller {
                connection,
                scale,
                transferred,
            }));
        }
        Ok((leader, clients))
    }

    /// Checks that the tellers and the branches each hold the sum of all transfers.
    pub async fn audit(&self) -> Result<()> {
        let found = match self.group.system {
            System::Flower => {
                flower::Session::open(&self.group)
                    .await?
                    .query("totals", json!({}))
                    .await?
            }
            _ => {
                let sql = "SELECT json_build_array((SELECT sum(tbalance) FROM tellers), \
                           (SELECT sum(bbalance) FROM branches))";
                let mut session = postgres::Session::open(self.group.ports[0]).await?;
                serde_json::from_str(&session.query(sql).await?)?
            }
        };
        let expected = self.transferred.load(Relaxed);
        ensure!(
            found == json!([expected, expected]),
            "the totals are {found}, not {expected}"
        );
        Ok(())
    }
}

enum Connection {
    Flower(Http),
    Postgres(postgres::Session),
}

/// A client of a [`Bank`].
pub struct Teller {
    connection: Connection,
    scale: u32,
    transferred: Arc<AtomicI64>,
}

impl Teller {
    /// A write is a transfer to the call's account. A read checks its opening balance.
    pub async fn call(&mut self, call: &Call) -> Result<()> {
        let aid = call.index;
        if call.operation == Operation::Write {
            return self.transfer(aid).await;
        }
        let found = match &mut self.connection {
            Connection::Flower(http) => {
                let args = format!(r#"{{"aid":{aid},"n":{}}}"#, rand::random::<u16>());
                http.send(&BALANCE, None, args.into()).await?
            }
            Connection::Postgres(session) => {
                session.execute("balance", &[&aid.to_string()]).await?
            }
        };
        let balance: u32 = str::from_utf8(found.trim_ascii())?.parse()?;
        ensure!(
            balance == opening_balance(aid),
            "account {aid} has the balance {balance}"
        );
        Ok(())
    }

    async fn transfer(&mut self, aid: u32) -> Result<()> {
        let [tid, bid] = [10 * self.scale, self.scale].map(|count| rand::random_range(0..count));
        let delta: i64 = rand::random_range(-5_000..=5_000);
        let balance = match &mut self.connection {
            Connection::Flower(http) => {
                let args = format!(r#"{{"aid":{aid},"tid":{tid},"bid":{bid},"delta":{delta}}}"#);
                flower::send_mutation(http, &TRANSFER, args.into()).await?
            }
            Connection::Postgres(session) => {
                let args = [aid.into(), tid.into(), bid.into(), delta].map(|n: i64| n.to_string());
                session
                    .execute("transfer", &args.each_ref().map(String::as_str))
                    .await?
            }
        };
        str::from_utf8(balance.trim_ascii())?.parse::<i64>()?;
        self.transferred.fetch_add(delta, Relaxed);
        Ok(())
    }
}

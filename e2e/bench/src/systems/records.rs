//! A table of wide rows with two indexes, in Flower or PostgreSQL.

use std::ops::Range;
use std::sync::LazyLock;

use anyhow::{Result, anyhow, ensure};
use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use base64::{Engine, prelude::BASE64_STANDARD};

use super::{Group, System, flower, postgres};
use crate::http::{Http, Protocol, Route};
use crate::workload::{Call, Operation};

/// Flower's schema and functions.
pub const APPLICATION: &str = include_str!("../../apps/records.js");
/// PostgreSQL's schema.
pub const SCHEMA: &str = "
    CREATE TABLE records (key int PRIMARY KEY, owner int, balance int, filler text);
    CREATE INDEX ON records (owner)";
/// The rows that a scan reads.
pub const ROWS_PER_OWNER: u32 = 250;
const FILLER_BYTES: usize = 800;

const STATEMENTS: [(&str, &str); 3] = [
    ("lookup", "SELECT owner FROM records WHERE key = $1"),
    (
        "update",
        "UPDATE records SET balance = $2 WHERE key = $1 RETURNING owner",
    ),
    ("scan", "SELECT sum(key) FROM records WHERE owner = $1"),
];
static LOOKUP: LazyLock<Route> = LazyLock::new(|| flower::DEFAULT.query("lookup", "local"));
static UPDATE: LazyLock<Route> = LazyLock::new(|| flower::DEFAULT.mutation("update"));
static SCAN: LazyLock<Route> = LazyLock::new(|| flower::DEFAULT.query("scan", "local"));

/// The shape of the table. Its keys start at 0, and the owners take turns.
#[derive(Clone, Copy)]
pub struct Table {
    /// The number of rows.
    pub rows: u32,
}

impl Table {
    fn owners(self) -> u32 {
        self.rows.div_ceil(ROWS_PER_OWNER)
    }

    fn owner(self, key: u32) -> u32 {
        key % self.owners()
    }

    fn sum_of_keys(self, owner: u32) -> u64 {
        let keys = (owner..self.rows).step_by(self.owners() as usize);
        keys.map(u64::from).sum()
    }
}

/// A kind of call.
#[derive(Clone, Copy, PartialEq)]
pub enum Access {
    /// Reads the row with a key.
    Lookup,
    /// Changes a column of that row, but no index.
    Update,
    /// Reads all rows of that row's owner through an index.
    Scan,
}

enum Connection {
    Flower(Http),
    Postgres(postgres::Session),
}

/// A client with one call in flight.
pub struct Client {
    table: Table,
    connection: Connection,
}

impl Client {
    /// Connects to a node.
    pub async fn connect(group: &Group, node: usize, table: Table) -> Result<Self> {
        let port = group.ports[node];
        let connection = match group.system {
            System::Flower => Connection::Flower(Http::connect(port, Protocol::Http1).await?),
            _ => Connection::Postgres(postgres::Session::with_statements(port, &STATEMENTS).await?),
        };
        Ok(Self { table, connection })
    }

    /// Connects `count` clients.
    pub async fn connect_many(
        group: &Group,
        node: usize,
        table: Table,
        count: usize,
    ) -> Result<Vec<Self>> {
        let clients = (0..count).map(|_| Self::connect(group, node, table));
        futures::future::try_join_all(clients).await
    }

    /// Inserts rows with random fillers.
    pub async fn insert(&mut self, keys: Range<u32>) -> Result<()> {
        let mut random = vec![0; keys.len() * FILLER_BYTES / 4 * 3];
        let filled = SystemRandom::new().fill(&mut random);
        filled.map_err(|_| anyhow!("the kernel gave no random bytes"))?;
        let text = BASE64_STANDARD.encode(random);
        let fillers = (0..keys.len()).map(|row| &text[row * FILLER_BYTES..][..FILLER_BYTES]);
        match &mut self.connection {
            Connection::Flower(http) => {
                let body = format!(
                    r#"{{"from":{},"owners":{},"fillers":["{}"]}}"#,
                    keys.start,
                    self.table.owners(),
                    Vec::from_iter(fillers).join(r#"",""#)
                );
                flower::send_mutation(http, &flower::DEFAULT.mutation("add"), body.into()).await?;
            }
            Connection::Postgres(session) => {
                let row = |(key, filler)| format!("({key},{},0,'{filler}')", self.table.owner(key));
                let rows = Vec::from_iter(keys.zip(fillers).map(row)).join(",");
                let sql = format!("INSERT INTO records VALUES {rows}");
                session.query(&sql).await?;
            }
        }
        Ok(())
    }

    /// Makes a call and checks its result.
    pub async fn access(&mut self, access: Access, key: u32) -> Result<()> {
        let owner = self.table.owner(key);
        let (argument, expected) = match access {
            Access::Lookup | Access::Update => (key, owner.into()),
            Access::Scan => (owner, self.table.sum_of_keys(owner)),
        };
        let n = rand::random::<u32>() >> 1;
        let result = match &mut self.connection {
            Connection::Flower(http) => {
                let body = format!(r#"{{"key":{argument},"n":{n}}}"#).into();
                match access {
                    Access::Lookup => http.send(&LOOKUP, None, body).await?,
                    Access::Update => flower::send_mutation(http, &UPDATE, body).await?,
                    Access::Scan => http.send(&SCAN, None, body).await?,
                }
            }
            Connection::Postgres(session) => {
                let argument = &argument.to_string();
                match access {
                    Access::Lookup => session.execute("lookup", &[argument]).await?,
                    Access::Update => {
                        session
                            .execute("update", &[argument, &n.to_string()])
                            .await?
                    }
                    Access::Scan => session.execute("scan", &[argument]).await?,
                }
            }
        };
        ensure!(
            result.trim_ascii() == expected.to_string().as_bytes(),
            "a call on row {key} returned {result:?} instead of {expected}"
        );
        Ok(())
    }

    /// Makes the update or the lookup that corresponds to a key-value call.
    pub async fn call(&mut self, call: &Call) -> Result<()> {
        match call.operation {
            Operation::Write => self.access(Access::Update, call.index).await,
            _ => self.access(Access::Lookup, call.index).await,
        }
    }
}

//! Signed-in users of many tenants who read and edit notes, on Flower, PostgreSQL and workerd.

mod history;
mod issuer;
mod larger;
mod node;
mod refusals;
pub mod workerd;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_json::json;

use super::flower::{self, Partition, Session};
use super::{Client, Group, System, postgres};
use crate::host::{cgroup::Cgroup, process, scratch};
use crate::http::{ADMIN_TOKEN, CLIENT_TOKEN, Http, Protocol, Route};
use crate::options::Options;
use crate::workload::{Call, Operation};
pub use history::History;
pub use issuer::Issuer;
use issuer::{AUDIENCE, ISSUER};

/// The number of tenants.
pub const TENANTS: u32 = 20;
const USERS_PER_TENANT: u32 = 10;
/// The partition in which the client token finds all keys.
const SINGLE: &str = "single";

/// The read class of the JavaScript client, for a revision that every replica has applied.
const DEFAULT_READ: &str = "session; min=1";
const APPLICATION: &str = include_str!("../../apps/notes.js");
const INSTALL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../node/tests/npm/install");
const SCHEMA: &str = "CREATE TABLE notes \
    (tenant text, k text, v text NOT NULL, editor text, PRIMARY KEY (tenant, k))";
const STATEMENTS: [(&str, &str); 4] = [
    ("list", larger::LIST),
    ("document", larger::DOCUMENT),
    ("get", "SELECT v FROM notes WHERE tenant = $1 AND k = $2"),
    (
        "put",
        "UPDATE notes SET v = $3, editor = $4 WHERE tenant = $1 AND k = $2",
    ),
];

/// The source of the calls.
#[derive(Clone, Copy, PartialEq)]
pub enum Callers {
    /// Each call comes from a random user of its key's tenant.
    Users,
    /// The same, with the clients spread over all HTTP servers, as behind a load balancer.
    BalancedUsers,
    /// All calls come from a backend, and go to the partition of [`add_service_copy`].
    Service,
}

/// A user, or the backend.
struct Caller {
    id: Option<String>,
    tenant: String,
    get: Route,
    fresh_get: Route,
    list: Route,
    document: Route,
    put: Route,
}

impl Caller {
    fn new(tenant: &str, user: Option<(String, String)>) -> Self {
        let (id, token) = user.unzip();
        let partition = Partition(tenant, Some(token.as_deref().unwrap_or(CLIENT_TOKEN)));
        Self {
            id,
            tenant: tenant.into(),
            get: partition.query("get", DEFAULT_READ),
            fresh_get: partition.query("get", "fresh"),
            list: partition.query("list", DEFAULT_READ),
            document: partition.query("document", DEFAULT_READ),
            put: partition.mutation("put"),
        }
    }
}

/// The callers of each tenant. A key belongs to the tenant of its number's remainder.
type Tenants = Arc<[Vec<Caller>]>;

/// A system with the notes.
pub struct Notes {
    /// Its nodes.
    pub group: Group,
    http_ports: Vec<u16>,
    users: Tenants,
    /// The writes of its clients, if it can be audited.
    history: Option<History>,
}

/// A configuration of Flower with the notes.
pub struct Variant<'a> {
    /// The entry module, which can import `./notes.js`.
    pub application: &'a str,
    /// Further environment variables.
    pub settings: &'a [(&'a str, &'a str)],
    /// The number of nodes.
    pub nodes: usize,
    /// One cgroup for each node, or none.
    pub cgroups: &'a [Cgroup],
}

const CALLER_RATE: (&str, &str) = ("FLOWER_LIMIT_CALLER_RATE", "1000000");

const PLAIN: Variant = Variant {
    application: APPLICATION,
    settings: &[CALLER_RATE],
    nodes: 3,
    cgroups: &[],
};

const ONE_NODE: Variant = Variant {
    settings: &[CALLER_RATE, ("FLOWER_MEMORY_LIMIT_BYTES", "512Mi")],
    nodes: 1,
    ..PLAIN
};

/// The partition of a tenant.
pub fn tenant(index: u32) -> String {
    format!("tenant-{index}")
}

/// The numbers of a tenant's notes, out of `keys` in all.
fn tenant_keys(index: u32, keys: u32) -> Vec<u32> {
    (index..keys).step_by(TENANTS as usize).collect()
}

fn sign_in_users(issuer: &Issuer) -> Result<Tenants> {
    let user = |at: u32, number: u32| {
        let (id, tenant) = (format!("user-{at}-{number}"), tenant(at));
        let token = issuer.token(&id, &tenant)?;
        Ok(Caller::new(&tenant, Some((id, token))))
    };
    (0..TENANTS)
        .map(|at| (0..USERS_PER_TENANT).map(|n| user(at, n)).collect())
        .collect()
}

impl Notes {
    /// Starts three replicas of a system and loads `keys` notes.
    pub async fn start(system: System, options: &Options, keys: u32) -> Result<Self> {
        Self::start_in(system, options, keys, &[]).await
    }

    /// Like [`Self::start`], with a cgroup for each of Flower's nodes.
    pub async fn start_in(
        system: System,
        options: &Options,
        keys: u32,
        cgroups: &[Cgroup],
    ) -> Result<Self> {
        Self::start_as(system, options, keys, &Variant { cgroups, ..PLAIN }).await
    }

    /// Like [`Self::start`], with receipts that expire while it runs, as on a node that is a day old.
    pub async fn start_expiring(system: System, options: &Options, keys: u32) -> Result<Self> {
        let settings = &[CALLER_RATE, ("FLOWER_RECEIPT_RETENTION_MS", "3000")];
        Self::start_as(system, options, keys, &Variant { settings, ..PLAIN }).await
    }

    async fn start_as(
        system: System,
        options: &Options,
        keys: u32,
        variant: &Variant<'_>,
    ) -> Result<Self> {
        let issuer = Issuer::new()?;
        let mut group = match system {
            System::Flower => start_flower(options, variant, &issuer, keys).await?,
            _ => start_postgres(options, keys).await?,
        };
        let http_ports = match system {
            System::Flower => group.ports.clone(),
            System::Node => node::start(&mut group, &issuer).await?,
            _ => Vec::new(),
        };
        group.system = system;
        Ok(Self {
            group,
            http_ports,
            users: sign_in_users(&issuer)?,
            history: None,
        })
    }

    /// Starts one node of Flower or workerd, loads `keys` notes, and records all later writes.
    pub async fn start_single(system: System, options: &Options, keys: u32) -> Result<Self> {
        let issuer = Issuer::new()?;
        let group = match system {
            System::Flower => start_flower(options, &ONE_NODE, &issuer, keys).await?,
            System::Workerd => workerd::start(options, &issuer, keys).await?,
            _ => bail!("{} has no single server of the notes", system.name()),
        };
        refusals::check(group.ports[0], &issuer).await?;
        Ok(Self {
            http_ports: group.ports.clone(),
            group,
            users: sign_in_users(&issuer)?,
            history: Some(History::default()),
        })
    }

    /// Runs [`History::audit`] with this many clients.
    pub async fn audit(&self, clients: usize) -> Result<usize> {
        let history = self.history.as_ref().context("no writes were recorded")?;
        let entrance = &self.entrances()[0];
        let editors = futures::future::try_join_all((0..clients).map(|_| entrance.connect()));
        history.audit(editors.await?).await
    }

    /// The users' entrance to each HTTP server.
    pub fn entrances(&self) -> Vec<Entrance> {
        let entrance = |&port: &u16| Entrance {
            port,
            tenants: self.users.clone(),
        };
        self.http_ports.iter().map(entrance).collect()
    }

    /// Connects clients to the leader, unless they are balanced. Also returns the leader's index.
    pub async fn connect(&self, callers: Callers, count: usize) -> Result<(usize, Vec<Client>)> {
        let leader = self.group.leader().await?;
        let port = self.group.ports[leader];
        let entrances = self.entrances();
        let mut clients = Vec::new();
        for index in 0..count {
            let editor = match callers {
                _ if self.group.system == System::Postgres => {
                    let session = postgres::Session::with_statements(port, &STATEMENTS).await?;
                    Editor {
                        connection: Connection::Postgres(session),
                        tenants: self.users.clone(),
                    }
                }
                Callers::Users => entrances[leader].connect().await?,
                Callers::BalancedUsers => entrances[index % entrances.len()].connect().await?,
                Callers::Service => Entrance::of_service(port).connect().await?,
            };
            clients.push(match &self.history {
                Some(history) => Client::Audited(editor, history.clone()),
                None => Client::Notes(editor),
            });
        }
        Ok((leader, clients))
    }
}

/// An HTTP server, and the callers that use it.
#[derive(Clone)]
pub struct Entrance {
    port: u16,
    tenants: Tenants,
}

impl Entrance {
    /// The entrance of the backend.
    pub fn of_service(port: u16) -> Self {
        let tenants = Arc::new([vec![Caller::new(SINGLE, None)]]);
        Self { port, tenants }
    }

    /// Opens an HTTP/1.1 connection.
    pub async fn connect(&self) -> Result<Editor> {
        Ok(Editor {
            connection: Connection::Http(Http::connect(self.port, Protocol::Http1).await?),
            tenants: self.tenants.clone(),
        })
    }
}

/// Starts nodes that accept the tokens of `issuer`, and loads `keys` notes.
pub async fn start_flower(
    options: &Options,
    variant: &Variant<'_>,
    issuer: &Issuer,
    keys: u32,
) -> Result<Group> {
    let key_directory = scratch(&options.data_dir)?;
    let mut setup = flower::Setup::new(options, APPLICATION)?;
    let key_file = key_directory.path().join("key.json");
    std::fs::write(&key_file, issuer.jwk())?;
    let key_file = key_file.to_string_lossy();
    let peer_secret = "the-peer-secret-of-the-benchmarks";
    for (name, token) in [
        ("admin", ADMIN_TOKEN),
        ("client", CLIENT_TOKEN),
        ("peer", peer_secret),
    ] {
        std::fs::write(key_directory.path().join(name), token)?;
    }
    let tokens = key_directory.path().to_string_lossy().into_owned();
    let mut settings = vec![
        ("FLOWER_AUTH_DIR", &*tokens),
        ("FLOWER_JWT_ISSUER", ISSUER),
        ("FLOWER_JWT_AUDIENCE", AUDIENCE),
        ("FLOWER_JWT_KEYS_FILE", &*key_file),
    ];
    settings.extend(variant.settings);
    setup.settings = &settings;
    setup.nodes = variant.nodes;
    setup.cgroups = variant.cgroups;
    let mut group = setup.form().await?;
    deploy(options, variant.application, group.admin_ports[0])?;
    for at in 0..TENANTS {
        create(&group, &tenant(at), &tenant_keys(at, keys)).await?;
    }
    group.files.push(key_directory);
    Ok(group)
}

/// Loads a second copy of all notes into one partition of Flower.
pub async fn add_service_copy(group: &Group, keys: u32) -> Result<()> {
    create(group, SINGLE, &Vec::from_iter(0..keys)).await
}

/// Installs the npm packages if necessary, and makes them available in a directory.
fn link_packages(project: &Path) -> Result<()> {
    let packages = process::output(&mut Command::new(INSTALL))?;
    let modules = Path::new(packages.trim()).join("node_modules");
    Ok(std::os::unix::fs::symlink(
        modules,
        project.join("node_modules"),
    )?)
}

/// Deploys an entry module as a user would: the CLI bundles it with its npm packages.
pub fn deploy(options: &Options, application: &str, port: u16) -> Result<()> {
    let project = scratch(&options.data_dir)?;
    std::fs::write(project.path().join("notes.js"), APPLICATION)?;
    std::fs::write(project.path().join("app.js"), application)?;
    link_packages(project.path())?;
    let mut command = process::command(&options.flower()?);
    command
        .env("FLOWER_ADMIN_TOKEN", ADMIN_TOKEN)
        .arg("deploy")
        .arg(project.path().join("app.js"))
        .arg(format!("--admin-url=http://127.0.0.1:{port}"));
    process::output(&mut command).map(drop)
}

/// Creates a partition with the notes of these numbers.
async fn create(group: &Group, name: &str, keys: &[u32]) -> Result<()> {
    let port = group.admin_ports[group.leader().await?];
    flower::admin::post(port, "partitions", &json!({ "name": name })).await?;
    let mut session = Session::open_in(group, name).await?;
    for keys in keys.chunks(1_000) {
        session.mutate("fill", json!({ "keys": keys })).await?;
    }
    let documents = json!({ "count": larger::DOCUMENTS, "lines": larger::lines() });
    session.mutate("fillDocuments", documents).await?;
    Ok(())
}

async fn start_postgres(options: &Options, keys: u32) -> Result<Group> {
    let group = postgres::start(options).await?;
    let mut session = postgres::Session::open(group.ports[0]).await?;
    let rows = format!(
        "INSERT INTO notes SELECT 'tenant-' || i % {TENANTS}, 'k' || i, lpad(i::text, 64, 'x') \
         FROM generate_series(0, {keys} - 1) i"
    );
    for statement in [
        SCHEMA,
        &rows,
        larger::SCHEMA,
        &larger::insertion(),
        "VACUUM ANALYZE",
    ] {
        session.query(statement).await?;
    }
    Ok(group)
}

enum Connection {
    Http(Http),
    Postgres(postgres::Session),
}

/// A client of [`Notes`].
pub struct Editor {
    connection: Connection,
    tenants: Tenants,
}

#[derive(Deserialize)]
struct Note<'a> {
    reader: Option<&'a str>,
    v: &'a str,
}

impl Editor {
    /// A client of Flower whose calls all come from one user.
    pub fn of_user(http: Http, tenant_index: u32, id: String, token: String) -> Self {
        let caller = Caller::new(&tenant(tenant_index), Some((id, token)));
        Self {
            connection: Connection::Http(http),
            tenants: Arc::new([vec![caller]]),
        }
    }

    /// Whether it has an HTTP/1.1 connection that can take another call.
    pub fn is_reusable(&self) -> bool {
        matches!(&self.connection, Connection::Http(Http::Http1(socket)) if socket.is_reusable())
    }

    /// Its connection, if that is to PostgreSQL.
    pub fn session(&mut self) -> Option<&mut postgres::Session> {
        match &mut self.connection {
            Connection::Http(_) => None,
            Connection::Postgres(session) => Some(session),
        }
    }

    /// The text of a note, through HTTP.
    async fn read(&mut self, call: &Call) -> Result<String> {
        let Connection::Http(http) = &mut self.connection else {
            bail!("only an HTTP server can be audited");
        };
        let caller = &self.tenants[call.index as usize % self.tenants.len()][0];
        let body = http
            .send(&caller.get, None, flower::request(call).1)
            .await?;
        Ok(serde_json::from_slice::<Note>(&body)?.v.into())
    }

    /// Makes a call and checks the response, including the reader that the server saw.
    pub async fn call(&mut self, call: &Call) -> Result<()> {
        let callers = &self.tenants[call.index as usize % self.tenants.len()];
        let caller = &callers[rand::random_range(0..callers.len())];
        if matches!(call.operation, Operation::List | Operation::Document) {
            return larger::read(&mut self.connection, caller, call).await;
        }
        let (id, writes) = (caller.id.as_deref(), call.operation == Operation::Write);
        match &mut self.connection {
            Connection::Http(http) if writes => {
                let args = flower::request(call).1;
                let result = flower::send_mutation(http, &caller.put, args).await?;
                ensure!(result.trim_ascii() == b"null", "put returned {result:?}");
                Ok(())
            }
            Connection::Http(http) => {
                let route = match call.operation {
                    Operation::FreshRead => &caller.fresh_get,
                    _ => &caller.get,
                };
                let body = http.send(route, None, flower::request(call).1).await?;
                let Note { reader, v } = serde_json::from_slice(&body)?;
                ensure!(reader == id, "{id:?} read a note as {reader:?}");
                call.check(v.as_bytes())
            }
            Connection::Postgres(session) if writes => {
                let editor = id.unwrap_or_default();
                let values = [&*caller.tenant, &call.key, &call.value, editor];
                let tag = session.execute("put", &values).await?;
                ensure!(tag == "UPDATE 1\0", "the update returned {tag:?}");
                Ok(())
            }
            Connection::Postgres(session) => {
                call.check(&session.execute("get", &[&caller.tenant, &call.key]).await?)
            }
        }
    }
}

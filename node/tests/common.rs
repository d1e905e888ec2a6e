//! Node processes on loopback, and the commands that talk to them.
#![allow(dead_code)]

pub mod group;

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Child, Command, Output, Stdio},
    time::{Duration, Instant},
};

use flower_api::request::Request;
use flower_api::requests;
use flower_api::{
    admin::{Endpoint, Preconditions},
    report::Report,
};
use flower_cli::{
    admin_client::AdminClient,
    client::{Connector, TlsArgs},
};
use serde_json::Value;

pub use crate::support::{PATIENCE, ports::reserve_ports};

pub const COUNTER: &str = r#"
import { fault, mutation, query, t, table } from "@flower/sdk";

table("counters", { key: t.text(40), value: t.int() }, { indexes: { byKey: ["key"] } });

export const bump = mutation(
  { args: { key: t.text(40), by: t.int().optional() }, returns: t.int() },
  (tx, { key, by }) => {
    const row = tx.counters.byKey.range({ key }).first();
    const value = (row ? row.value : 0) + (by === undefined ? 1 : by);
    if (row) tx.counters.patch(row.id, { value });
    else tx.counters.insert({ key, value });
    return value;
  },
);

export const spend = mutation(
  { args: { key: t.text(40), by: t.int() }, errors: { "too-little": 409 } },
  (tx, { key, by }) => {
    const row = tx.counters.byKey.range({ key }).first();
    const value = row ? row.value : 0;
    if (value < by) throw fault("too-little", { data: { value } });
    tx.counters.patch(row.id, { value: value - by });
    return value - by;
  },
);

export const read = query(
  { args: { key: t.text(40) } },
  (db, { key }) => {
    const row = db.counters.byKey.range({ key }).first();
    return row ? row.value : 0;
  },
);
"#;

/// `flower` with these arguments.
pub fn flower(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_flower"));
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("FLOWER_")) {
        command.env_remove(name);
    }
    // On a busy machine, a call can exceed the default time limit.
    command.env("FLOWER_LIMIT_WALL_MS", "60000");
    command.args(args).stdin(Stdio::null());
    command
}

/// The exit code, standard output and standard error of `flower` with these arguments.
pub fn run(args: &[&str]) -> (i32, String, String) {
    let Output {
        status,
        stdout,
        stderr,
    } = flower(args).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (status.code().unwrap_or(-1), text(stdout), text(stderr))
}

/// The JSON that a command prints, which must succeed.
pub fn json(args: &[&str]) -> Value {
    let mut all = vec!["--output", "json"];
    all.extend(args);
    let (code, stdout, stderr) = run(&all);
    assert_eq!(code, 0, "flower {args:?}\n{stdout}{stderr}");
    serde_json::from_str(&stdout).unwrap_or_else(|e| panic!("{e}: {stdout}"))
}

/// A child process that is killed on drop.
pub struct Process(pub Child);

impl Process {
    pub fn kill(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }

    /// Sends a signal to a process that has not been waited for.
    pub fn signal(&self, signal: libc::c_int) {
        let pid = libc::pid_t::try_from(self.0.id()).unwrap();
        // SAFETY: `kill` takes two integers and touches no memory of this process; the child
        // has not been waited for, so its id is still its own.
        assert_eq!(unsafe { libc::kill(pid, signal) }, 0);
    }

    /// Sends SIGTERM and waits for the exit code.
    pub fn stop(&mut self) -> Option<i32> {
        self.signal(libc::SIGTERM);
        eventually("the process ends", || self.0.try_wait().unwrap()).code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Polls until `ask` returns a value.
pub fn eventually<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let start = Instant::now();
    loop {
        if let Some(response) = ask() {
            return response;
        }
        assert!(start.elapsed() < PATIENCE, "never: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// A node of a cluster on loopback.
pub struct Node {
    pub base: u16,
    /// The bearer token for its admin API.
    pub admin_token: Option<String>,
    /// If set, its URLs are https and are verified with this CA file.
    pub ca_file: Option<PathBuf>,
    /// The loopback address, as written in a URL.
    host: &'static str,
    dir: PathBuf,
    process: Option<Process>,
}

impl Node {
    /// Starts a node with data in `dir`.
    pub fn start(dir: &Path, name: &str, more: &[&str]) -> Self {
        Self::start_with(dir, name, more, None)
    }

    /// Like [`Node::start`], with an optional admin token.
    pub fn start_with(dir: &Path, name: &str, more: &[&str], admin_token: Option<&str>) -> Self {
        Self::start_on("127.0.0.1", dir, name, more, admin_token)
    }

    /// A stopped node at the address that its data was written with.
    pub fn at(host: &'static str, base: u16, dir: PathBuf) -> Self {
        Self {
            host,
            base,
            admin_token: None,
            dir,
            process: None,
            ca_file: None,
        }
    }

    /// Starts a node on the given loopback address.
    pub fn start_on(
        host: &'static str,
        dir: &Path,
        name: &str,
        more: &[&str],
        admin_token: Option<&str>,
    ) -> Self {
        let mut node = Self::at(host, reserve_ports(), dir.join(name));
        node.admin_token = admin_token.map(str::to_owned);
        node.restart(more);
        node
    }

    pub fn restart(&mut self, more: &[&str]) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.dir.with_extension("log"));
        let log = log.unwrap();
        let port = |n: u16| (self.base + n).to_string();
        let mut command = flower(&["serve", "--listen", self.host]);
        command
            .env("FLOWER_MEMORY_LIMIT_BYTES", "512Mi")
            .args(["--data", self.dir.to_str().unwrap()])
            .args(["--name", self.dir.file_name().unwrap().to_str().unwrap()])
            .args(["--advertise", &self.peer()])
            .args([
                "--client-port",
                &port(0),
                "--peer-port",
                &port(1),
                "--admin-port",
                &port(2),
            ])
            .args(["--stop-grace-ms", "200", "--log-format", "text"])
            .args(more)
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.process = Some(Process(command.spawn().unwrap()));
    }

    #[cfg(target_os = "linux")]
    pub fn pid(&self) -> u32 {
        self.process.as_ref().unwrap().0.id()
    }

    fn scheme(&self) -> &str {
        self.ca_file.as_ref().map_or("http", |_| "https")
    }

    pub fn connector(&self) -> Connector {
        let args = TlsArgs {
            ca_file: self.ca_file.clone(),
            ..TlsArgs::default()
        };
        args.connector().unwrap()
    }

    pub fn client(&self) -> String {
        format!("{}://{}:{}", self.scheme(), self.host, self.base)
    }
    pub fn peer(&self) -> String {
        format!("{}:{}", self.host, self.base + 1)
    }
    pub fn admin(&self) -> Endpoint {
        Endpoint(format!(
            "{}://{}:{}",
            self.scheme(),
            self.host,
            self.base + 2
        ))
    }

    /// A client for its admin API.
    pub fn admin_client(&self) -> AdminClient {
        AdminClient::new(self.admin_token.clone(), self.connector())
    }

    /// Sends SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill();
        }
    }

    /// Sends a signal to its process, which must be running.
    pub fn signal(&self, signal: libc::c_int) {
        self.process.as_ref().expect("it runs").signal(signal);
    }

    /// Sends SIGTERM and returns the exit code.
    pub fn stop(&mut self) -> Option<i32> {
        self.process.take().and_then(|mut process| process.stop())
    }

    /// The exit code, if the process has exited.
    pub fn ended(&mut self) -> Option<i32> {
        let process = self.process.as_mut()?;
        eventually("the process ends", || process.0.try_wait().unwrap()).code()
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.dir.with_extension("log")).unwrap_or_default()
    }

    /// Waits for a report that `fits`.
    pub fn report(&self, what: &str, fits: impl Fn(&Report) -> bool) -> Report {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let start = Instant::now();
        loop {
            let last = match runtime.block_on(requests::GetReport.send(
                &self.admin_client(),
                &self.admin(),
                &(),
            )) {
                Ok(report) if fits(&report) => return report,
                Ok(report) => format!("{report:?}"),
                Err(error) => error.to_string(),
            };
            assert!(
                start.elapsed() < PATIENCE,
                "never: {what}\n{last}\n{}",
                self.log()
            );
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

/// A precondition on the configuration in `report`, as a user would send it.
pub fn preconditions(report: &Report) -> Preconditions {
    let configuration = report.configuration.as_ref().map(|c| c.version);
    serde_json::from_value(serde_json::json!({ "configuration": configuration })).unwrap()
}

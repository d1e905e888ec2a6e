//! A PostgreSQL primary that commits once either of two standbys has flushed the WAL.

mod session;

use std::os::unix::{fs::MetadataExt, process::CommandExt};
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{Client, Counters, Group, System};
use crate::host::{cgroup::Cgroup, free_port, process};
use crate::options::Options;
pub use session::Session;

/// The user and group `nobody`. PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

const SETTINGS: [&str; 3] = [
    "--listen_addresses=127.0.0.1",
    "--unix_socket_directories=",
    "--max_connections=300",
];
const REPLICATED: &str = "--synchronous_standby_names=ANY 1 (*)";
/// A quarter of the small cgroup, as PostgreSQL's manual advises. The default would fill it.
const CONFINED: &str = "--shared_buffers=32MB";

/// The directory of the server programs.
pub fn programs(options: &Options) -> Result<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql")
        .into_iter()
        .flatten()
        .flatten();
    let newest = versions
        .map(|entry| entry.path().join("bin"))
        .filter(|bin| bin.join("postgres").exists())
        .max();
    let directory = options.postgres.clone().or(newest);
    Ok(std::path::absolute(directory.context(
        "PostgreSQL was not found; install it or set --postgres",
    )?)?)
}

/// Starts the primary and the standbys, and creates the table.
pub async fn start(options: &Options) -> Result<Group> {
    start_in(options, None).await
}

/// Like [`start`], or else a single server in a cgroup of 128 MiB.
pub async fn start_in(options: &Options, cgroup: Option<&Cgroup>) -> Result<Group> {
    let mut group = Group::empty(System::Postgres, options)?;
    if cgroup.is_some() {
        start_alone(options, &mut group, &[CONFINED], cgroup).await?;
    } else {
        start_alone(options, &mut group, &[REPLICATED], None).await?;
        for _ in 0..2 {
            let primary = group.ports[0];
            process::output(
                command(options, &group, "pg_basebackup")?
                    .args(["--write-recovery-conf", "--checkpoint=fast"])
                    .arg(format!("--dbname=host=127.0.0.1 port={primary} user=bench")),
            )?;
            start_node(options, &mut group, &[REPLICATED], None).await?;
        }
    }
    let mut session = Session::open(group.ports[group.leader().await?]).await?;
    session
        .query("CREATE TABLE kv (k text PRIMARY KEY, v text NOT NULL)")
        .await?;
    Ok(group)
}

/// Starts the first server of an empty group. Creates its data directory unless that exists.
pub async fn start_alone(
    options: &Options,
    group: &mut Group,
    settings: &[&str],
    cgroup: Option<&Cgroup>,
) -> Result<()> {
    let directory = group.directory.path();
    if directory.metadata()?.uid() == 0 {
        std::os::unix::fs::chown(directory, Some(NOBODY), Some(NOBODY))?;
    }
    if !directory.join("0").exists() {
        let arguments = ["--username=bench", "--auth=trust", "--locale=C"];
        process::output(command(options, group, "initdb")?.args(arguments))?;
    }
    start_node(options, group, settings, cgroup).await
}

async fn start_node(
    options: &Options,
    group: &mut Group,
    settings: &[&str],
    cgroup: Option<&Cgroup>,
) -> Result<()> {
    let port = free_port()?;
    let mut server = command(options, group, "postgres")?;
    server
        .args(SETTINGS)
        .args(settings)
        .arg(format!("--port={port}"));
    if let Some(cgroup) = cgroup {
        cgroup.confine(&mut server)?;
    }
    group.add(server, port).await?;
    group
        .wait("startup", async || Session::open(port).await.map(drop))
        .await
}

/// Runs a program on the data directory of the group's next node, as the owner of the group's.
fn command(options: &Options, group: &Group, program: &str) -> Result<Command> {
    let directory = group.directory.path();
    let mut command = process::command(&programs(options)?.join(program));
    command
        .current_dir(directory)
        .args(["-D", &group.ports.len().to_string()]);
    if directory.metadata()?.uid() == NOBODY {
        command.uid(NOBODY).gid(NOBODY);
    }
    Ok(command)
}

/// Fails unless both standbys take part in the commit quorum.
pub async fn check_standbys(port: u16) -> Result<()> {
    let sql = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum' AND state = 'streaming'";
    let count = Session::open(port).await?.query(sql).await?;
    ensure!(count == "2", "{count} of 2 standbys are streaming");
    Ok(())
}

/// Loads the keys and returns the number stored.
pub async fn fill(port: u16, keys: u32) -> Result<u32> {
    let mut session = Session::open(port).await?;
    let rows =
        format!("SELECT 'k' || i, lpad(i::text, 64, 'x') FROM generate_series(0, {keys} - 1) i");
    session.query(&format!("INSERT INTO kv {rows}")).await?;
    session.query("VACUUM ANALYZE kv").await?;
    Ok(session.query("SELECT count(*) FROM kv").await?.parse()?)
}

/// Counts WAL fsyncs. Backends publish statistics lazily, so each is told to do so first.
pub async fn counters(port: u16, clients: &mut [Client]) -> Result<Counters> {
    for client in clients {
        let session = match client {
            Client::Postgres(session) => Some(session),
            Client::Notes(editor) => editor.session(),
            _ => None,
        };
        if let Some(session) = session {
            session.query("SELECT pg_stat_force_next_flush()").await?;
        }
    }
    // The column exists only up to PostgreSQL 17.
    let sql = "SELECT to_json(w) ->> 'wal_sync' FROM pg_stat_wal w";
    let fsyncs = Session::open(port).await?.query(sql).await?.parse().ok();
    Ok(Counters {
        fsyncs,
        ..Counters::default()
    })
}

//! Loads the table on the local disk, and keeps the data directory for later runs.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

use super::servers::{checkpoint, copy};
use super::traffic::CLIENTS;
use crate::host::{process, retry};
use crate::options::{Options, spelling};
use crate::systems::records::{APPLICATION, Access, Client, ROWS_PER_OWNER, SCHEMA, Table};
use crate::systems::{Group, System, flower::Setup, postgres};

const ROWS_PER_INSERT: u32 = 500;
/// The share of the rows that is updated after the load, which scatters pages as use does.
const AGED_PERCENT: u32 = 8;

/// The data directory of a stopped server with the table. It is loaded unless `kept` has it.
pub async fn prepare(
    options: &Options,
    system: System,
    table: Table,
    kept: &Path,
) -> Result<PathBuf> {
    let path = kept.join(name(options, system, table)?);
    if path.exists() {
        eprintln!("  using the data in {}", path.display());
        return Ok(path);
    }
    std::fs::create_dir_all(kept)
        .with_context(|| format!("cannot create {}; set --volume-data", kept.display()))?;
    eprintln!("  loading the data for {}", path.display());
    let group = start(options, system).await?;
    load(&group, table).await?;
    let server = &group.processes[0];
    server.signal(libc::SIGINT);
    retry("the server's exit", async || {
        ensure!(server.check().is_err(), "it is still running");
        Ok(())
    })
    .await?;
    // An interrupted copy must not be taken for complete data.
    let partial = crate::host::scratch(kept)?;
    let copied = partial.path().join("data");
    copy(&group.directory.path().join("0"), &copied)?;
    process::output(process::command("sync".as_ref()).arg("-f").arg(&copied))?;
    std::fs::rename(copied, &path)?;
    Ok(path)
}

/// It leaves out Flower's version, so that two builds start from the same pages.
fn name(options: &Options, system: System, table: Table) -> Result<String> {
    let schema = match system {
        System::Flower => APPLICATION.into(),
        _ => system.version(options)? + SCHEMA,
    };
    let hash = Sha256::digest(format!("{schema} {ROWS_PER_OWNER} {AGED_PERCENT}"));
    let hash = hex::encode(&hash[..4]);
    Ok(format!("{}-{}-{hash}", spelling(&system), table.rows))
}

async fn start(options: &Options, system: System) -> Result<Group> {
    if system == System::Flower {
        let mut setup = Setup::new(options, APPLICATION)?;
        setup.nodes = 1;
        return setup.start().await;
    }
    let mut group = Group::empty(system, options)?;
    postgres::start_alone(options, &mut group, &[], None).await?;
    let mut session = postgres::Session::open(group.ports[0]).await?;
    session.query(SCHEMA).await?;
    Ok(group)
}

async fn load(group: &Group, table: Table) -> Result<()> {
    let mut client = Client::connect(group, 0, table).await?;
    for from in (0..table.rows).step_by(ROWS_PER_INSERT as usize) {
        let end = table.rows.min(from + ROWS_PER_INSERT);
        client.insert(from..end).await?;
    }
    let update = async |client: &mut Client, count| {
        for _ in 0..count {
            let key = rand::random_range(0..table.rows);
            client.access(Access::Update, key).await?;
        }
        anyhow::Ok(())
    };
    let mut clients = Client::connect_many(group, 0, table, CLIENTS).await?;
    let each = table.rows * AGED_PERCENT / 100 / CLIENTS as u32;
    futures::future::try_join_all(clients.iter_mut().map(|client| update(client, each))).await?;
    if group.system == System::Postgres {
        let mut session = postgres::Session::open(group.ports[0]).await?;
        session.query("VACUUM ANALYZE").await?;
    }
    // Flower reuses a freed page only after later checkpoints.
    for _ in 0..3 {
        update(&mut clients[0], 1).await?;
        checkpoint(group, 0).await?;
    }
    Ok(())
}

//! Node servers in front of PostgreSQL, with the routes and checks of the notes application.

use anyhow::Result;
use http::Method;

use super::{Issuer, link_packages};
use crate::host::free_port;
use crate::host::process::{self, Process};
use crate::systems::Group;

const SERVER: &str = include_str!("../../../apps/notes-server.mjs");

/// Starts one server for each replica, and returns their ports. They become processes of the
/// group, so that its CPU time and memory include them.
pub async fn start(postgres: &mut Group, issuer: &Issuer) -> Result<Vec<u16>> {
    let directory = postgres.directory.path().to_owned();
    link_packages(&directory)?;
    std::fs::write(directory.join("server.mjs"), SERVER)?;
    std::fs::write(directory.join("key.json"), issuer.jwk())?;
    let database = format!("postgres://bench@127.0.0.1:{}/postgres", postgres.ports[0]);
    let mut ports = Vec::new();
    for index in 0..postgres.ports.len() {
        let port = free_port()?;
        let mut command = process::command("node".as_ref());
        command
            // V8 would shrink its heap during the other systems' turns, and then run slowly for
            // seconds. A server under steady load has no such pauses.
            .args(["--no-memory-reducer", "server.mjs"])
            .current_dir(&directory)
            .env("NODE_ENV", "production")
            .env("PORT", port.to_string())
            .env("DATABASE_URL", &database);
        let log = directory.join(format!("node-{index}.log"));
        postgres
            .processes
            .push(Process::start(command, log, libc::SIGKILL)?);
        let ready = async || crate::http::once(port, Method::GET, "/readyz", String::new()).await;
        postgres.wait("a Node server", ready).await?;
        ports.push(port);
    }
    Ok(ports)
}

//! One workerd process, which keeps each tenant's notes in a Durable Object on the local disk.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use serde_json::json;

use super::{Issuer, TENANTS, link_packages, tenant, tenant_keys};
use crate::host::{free_port, process};
use crate::http::{Http, Protocol};
use crate::options::Options;
use crate::systems::flower::Partition;
use crate::systems::{Group, System};

const INSTALL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/install-workerd");
const CONFIG: &str = include_str!("../../../apps/workerd/config.capnp");
const WORKER: &str = include_str!("../../../apps/workerd/worker.js");
const TENANT: &str = include_str!("../../../apps/workerd/tenant.js");

/// The path of `workerd`, which is installed if it is missing.
pub fn program() -> Result<PathBuf> {
    Ok(process::output(&mut Command::new(INSTALL))?.trim().into())
}

/// Starts the server, which accepts the tokens of `issuer`, and loads `keys` notes.
pub async fn start(options: &Options, issuer: &Issuer, keys: u32) -> Result<Group> {
    let mut group = Group::empty(System::Workerd, options)?;
    let project = group.directory.path();
    bundle(project)?;
    std::fs::write(project.join("config.capnp"), CONFIG)?;
    std::fs::write(project.join("key.json"), issuer.jwk())?;
    let data = group.data_directory(0);
    std::fs::create_dir(&data)?;
    let port = free_port()?;
    let mut command = process::command(&program()?);
    command
        .arg("serve")
        .arg(project.join("config.capnp"))
        .arg(format!("--socket-addr=http=127.0.0.1:{port}"))
        .arg(format!("--directory-path=data={}", data.display()));
    group.add(command, port).await?;
    fill(port, issuer, keys).await?;
    Ok(group)
}

/// Writes the Worker and its npm packages to `bundle.js`.
fn bundle(project: &Path) -> Result<()> {
    std::fs::write(project.join("worker.js"), WORKER)?;
    std::fs::write(project.join("tenant.js"), TENANT)?;
    link_packages(project)?;
    let mut esbuild = process::command(&project.join("node_modules/.bin/esbuild"));
    esbuild
        .args(["worker.js", "--outfile=bundle.js", "--format=esm"])
        .args(["--bundle", "--minify", "--conditions=workerd,worker"])
        .arg("--external:cloudflare:workers")
        .current_dir(project);
    process::output(&mut esbuild).map(drop)
}

async fn fill(port: u16, issuer: &Issuer, keys: u32) -> Result<()> {
    let mut http = Http::connect(port, Protocol::Http1).await?;
    for at in 0..TENANTS {
        let name = tenant(at);
        let token = issuer.token("loader", &name)?;
        let route = Partition(&name, Some(&token)).mutation("fill");
        for keys in tenant_keys(at, keys).chunks(1_000) {
            let args = json!({ "keys": keys }).to_string();
            http.send(&route, None, args.into()).await?;
        }
    }
    Ok(())
}

//! A bare axum server: the upper bound for any service on Flower's HTTP stack.

use anyhow::{Result, ensure};
use axum::{Router, routing::post, serve::ListenerExt};
use bytes::Bytes;

use super::{Group, System, flower};
use crate::host::{free_port, process};
use crate::http::Http;
use crate::options::Options;
use crate::workload::Call;

/// Runs the server in this process.
#[tokio::main]
pub async fn serve(port: u16) -> Result<()> {
    let router = Router::new().route("/v1/p/_/q/get", post(async |body: Bytes| body));
    let listener = tokio::net::TcpListener::bind(("127.0.0.1", port)).await?;
    let listener = listener.tap_io(|stream| drop(stream.set_nodelay(true)));
    Ok(axum::serve(listener, router).await?)
}

/// Runs the server in a child process.
pub async fn start(options: &Options) -> Result<Group> {
    let mut group = Group::empty(System::Echo, options)?;
    let port = free_port()?;
    let mut command = process::command("/proc/self/exe".as_ref());
    command.arg(format!("--serve-echo={port}"));
    group.add(command, port).await?;
    Ok(group)
}

/// Sends the request that Flower would receive.
pub async fn call(http: &mut Http, call: &Call) -> Result<()> {
    let (route, body) = flower::request(call);
    ensure!(
        http.send(route, None, body.clone()).await? == body,
        "the echo differs from the request"
    );
    Ok(())
}

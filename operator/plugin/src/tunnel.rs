//! A port forward to one pod, and the admin API through it.

use std::{net::Ipv4Addr, time::Duration};

use anyhow::{Context, Result, bail};
use flower_api::{
    admin::{AdminError, Endpoint},
    ports,
    report::{Report, Role},
    request::Request,
    requests,
    transport::{AdminRequest, AdminResponse, AdminTransport},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    process::Child,
};

use crate::{
    cluster::{Cluster, Tokens},
    kubectl,
};

const TIMEOUT: Duration = Duration::from_secs(20);

/// Loopback ports that lead to a pod until this is dropped.
pub struct Tunnel {
    pub client_port: u16,
    pub admin_port: u16,
    _process: Child,
}

impl Tunnel {
    /// Forwards two free ports.
    pub async fn open(cluster: &Cluster, pod: &str) -> Result<Self> {
        let opened = tokio::time::timeout(TIMEOUT, Self::start(cluster, pod)).await;
        opened
            .context("timed out")
            .flatten()
            .with_context(|| format!("cannot forward a port to {pod}"))
    }

    async fn start(cluster: &Cluster, pod: &str) -> Result<Self> {
        let [client, admin] = [ports::CLIENT, ports::ADMIN].map(|port| format!(":{port}"));
        let args = ["port-forward", "--address=127.0.0.1", pod, &client, &admin];
        let mut process = cluster
            .kubectl
            .command(&args)
            .spawn()
            .context(kubectl::MISSING)?;
        let mut lines = BufReader::new(process.stdout.take().expect("piped")).lines();
        let mut errors = process.stderr.take().expect("piped");
        let (mut client, mut admin) = (None, None);
        while let Some(line) = lines.next_line().await? {
            client = client.or(local_port(&line, ports::CLIENT));
            admin = admin.or(local_port(&line, ports::ADMIN));
            if let Some((client_port, admin_port)) = client.zip(admin) {
                // kubectl logs every connection, and would block on a full pipe.
                tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
                tokio::spawn(
                    async move { tokio::io::copy(&mut errors, &mut tokio::io::sink()).await },
                );
                return Ok(Self {
                    client_port,
                    admin_port,
                    _process: process,
                });
            }
        }
        let mut reason = String::new();
        errors.read_to_string(&mut reason).await?;
        bail!("{}", reason.trim())
    }
}

fn local_port(line: &str, remote: u16) -> Option<u16> {
    line.strip_prefix("Forwarding from 127.0.0.1:")?
        .strip_suffix(&format!(" -> {remote}"))?
        .parse()
        .ok()
}

/// The admin API of one pod.
pub struct Admin {
    pub endpoint: Endpoint,
    http: reqwest::Client,
    token: String,
    _tunnel: Tunnel,
}

impl Admin {
    /// Connects to a pod. Only the cluster's own CAs are trusted.
    pub async fn open(cluster: &Cluster, tokens: &Tokens, pod: &str) -> Result<Self> {
        let tunnel = Tunnel::open(cluster, pod).await?;
        let (scheme, (bundle, host)) = cluster
            .tls()
            .map_or(("http", ("", "localhost")), |tls| ("https", tls));
        let http = reqwest::Client::builder()
            .no_proxy()
            .timeout(TIMEOUT)
            .resolve(host, (Ipv4Addr::LOCALHOST, tunnel.admin_port).into())
            .tls_certs_only(reqwest::Certificate::from_pem_bundle(bundle.as_bytes())?)
            .build()?;
        Ok(Self {
            endpoint: Endpoint(format!("{scheme}://{host}:{}", tunnel.admin_port)),
            http,
            token: tokens.admin.clone(),
            _tunnel: tunnel,
        })
    }

    /// Connects to a group's leader. The status may be stale, so the pods themselves are asked.
    pub async fn leader(cluster: &Cluster, tokens: &Tokens, group: u32) -> Result<(Self, Report)> {
        let mut errors = String::new();
        for pod in cluster
            .running_pods()
            .into_iter()
            .filter(|pod| pod.group == group)
        {
            let ask = async {
                let admin = Self::open(cluster, tokens, &pod.name).await?;
                let report = admin.report().await?;
                anyhow::Ok((admin, report))
            };
            match ask.await {
                Ok((admin, report)) if report.role == Role::Leader && report.quorum_lease => {
                    return Ok((admin, report));
                }
                Ok(_) => {}
                Err(error) => errors += &format!("\n  {}: {error:#}", pod.name),
            }
        }
        bail!("group {group} has no reachable leader{errors}")
    }

    /// Reads the pod's report.
    pub async fn report(&self) -> Result<Report, AdminError> {
        requests::GetReport.send(self, &self.endpoint, &()).await
    }

    /// Reads a path as text.
    pub async fn read(&self, path: &'static str) -> Result<String> {
        let response = self
            .exchange(&self.endpoint, AdminRequest::get(path))
            .await?;
        Ok(String::from_utf8(response.accepted(&self.endpoint)?)?)
    }
}

#[async_trait::async_trait]
impl AdminTransport for Admin {
    async fn exchange(
        &self,
        at: &Endpoint,
        request: AdminRequest,
    ) -> Result<AdminResponse, AdminError> {
        let url = format!("{}{}", at.0, request.target());
        let request = match request.body {
            Some(body) => self
                .http
                .post(url)
                .header("content-type", "application/json")
                .body(body),
            None => self.http.get(url),
        };
        let unreachable = |error: reqwest::Error| AdminError::Unreachable {
            endpoint: at.0.clone(),
            why: format!("{:#}", anyhow::Error::from(error.without_url())),
        };
        let response = request
            .bearer_auth(&self.token)
            .send()
            .await
            .map_err(unreachable)?;
        Ok(AdminResponse {
            status: response.status().as_u16(),
            body: response.bytes().await.map_err(unreachable)?.into(),
        })
    }
}

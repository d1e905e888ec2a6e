//! Starts or reaches a cluster, and creates the tenants.

use std::sync::atomic::Ordering::Relaxed;

use anyhow::{Context, Result, ensure};
use http::Method;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::client::{Client, Request};
use super::settings::{Routing, Settings, Target};
use super::tenant::Tenant;
use crate::host::TIMEOUT;
use crate::http::endpoint::Endpoint;
use crate::options::Options;
use crate::systems::{
    Group,
    flower::{Setup, route},
};

/// Each node gets one connection for this many customers of its group.
pub const CUSTOMERS_PER_CONNECTION: usize = 64;
/// A load balancer spreads connections, not calls, so each URL gets at least this many.
const CONNECTIONS_PER_URL: usize = 12;

/// A cluster that is ready for load.
pub struct Cluster {
    /// The local processes; empty for an existing cluster.
    pub groups: Vec<Group>,
    /// Its client.
    pub client: Client,
    /// The tenants, ordered by group.
    pub tenants: Vec<Tenant>,
}

impl Cluster {
    /// Starts a cluster on loopback, unless `--url` names one.
    pub async fn prepare(
        options: &Options,
        settings: &Settings,
        application: &str,
    ) -> Result<Self> {
        let target = &options.target;
        let (mut cluster, admin) = match &target.admin_url {
            Some(url) => Self::existing(target, settings, url, application).await?,
            None => Self::local(options, settings, application).await?,
        };
        for index in 0..settings.groups * settings.tenants {
            let name = format!("{}-{index}", target.tenant_prefix);
            let create = json!({ "name": name, "group": index / settings.tenants });
            let created = admin.call("partitions", Some(create)).await;
            created.with_context(|| format!("cannot create partition {name}"))?;
            let tenant = Tenant::open(
                &cluster.client,
                settings,
                name,
                index,
                target.token.as_deref(),
            );
            cluster.tenants.push(tenant.await?);
        }
        for (group, state) in cluster.groups.iter().zip(&cluster.client.groups) {
            state.leader.store(group.leader().await?, Relaxed);
        }
        // A fresh read makes its replica apply the shops, which local reads then rely on.
        for tenant in &cluster.tenants {
            for _ in 0..target.url.len() * CONNECTIONS_PER_URL {
                tenant
                    .fresh::<Value>(&cluster.client, "ranking", "{}")
                    .await?;
            }
        }
        Ok(cluster)
    }

    async fn local(
        options: &Options,
        settings: &Settings,
        application: &str,
    ) -> Result<(Self, Admin)> {
        let mut setup = Setup::new(options, application)?;
        setup.nodes = settings.nodes;
        let mut groups = setup.start_groups(settings.groups).await?;
        groups.iter_mut().for_each(|group| group.keep_data(options));
        let admin = Admin::new(Endpoint::loopback(groups[0].admin_ports[0]), None, settings);
        let ports = groups.iter().flat_map(|group| group.ports.clone());
        let connections = settings.concurrency.div_ceil(CUSTOMERS_PER_CONNECTION);
        let client = Client::new(
            ports.map(Endpoint::loopback).collect(),
            connections,
            settings,
        );
        Ok((
            Self {
                groups,
                client,
                tenants: Vec::new(),
            },
            admin,
        ))
    }

    async fn existing(
        target: &Target,
        settings: &Settings,
        admin_url: &str,
        application: &str,
    ) -> Result<(Self, Admin)> {
        let parse = |url: &str| Endpoint::parse(url, target.ca_file.as_deref());
        let endpoints = target
            .url
            .iter()
            .map(|url| parse(url))
            .collect::<Result<_>>()?;
        let admin = Admin::new(parse(admin_url)?, target.admin_token.clone(), settings);
        let report = admin.call("report", None).await?;
        let groups = report["partitioning"]["groups"]
            .as_array()
            .map_or(1, Vec::len)
            .max(1);
        ensure!(
            settings.groups <= groups,
            "the cluster has too few groups; pass --groups {groups}"
        );
        let deployed = &report["deployment"];
        ensure!(
            deployed.is_null() || deployed["hash"] == sha256(application.as_bytes()),
            "the cluster runs another application, which the benchmark would replace; use an empty cluster"
        );
        if deployed.is_null() {
            admin
                .call(
                    "deploy",
                    Some(json!({ "fence": {}, "source": application })),
                )
                .await?;
        }
        let connections = settings.customers().div_ceil(CUSTOMERS_PER_CONNECTION);
        let client = Client::new(endpoints, connections.max(CONNECTIONS_PER_URL), settings);
        Ok((
            Self {
                groups: Vec::new(),
                client,
                tenants: Vec::new(),
            },
            admin,
        ))
    }
}

/// A SHA-256 hash in hexadecimal.
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

struct Admin {
    client: Client,
    token: Option<String>,
}

impl Admin {
    fn new(endpoint: Endpoint, token: Option<String>, settings: &Settings) -> Self {
        let patient = Settings {
            routing: Routing::Proxied,
            request_timeout_ms: TIMEOUT.as_millis() as u64,
            ..settings.clone()
        };
        Self {
            client: Client::new(vec![endpoint], 1, &patient),
            token,
        }
    }

    async fn call(&self, action: &str, body: Option<Value>) -> Result<Value> {
        let method = if body.is_some() {
            Method::POST
        } else {
            Method::GET
        };
        let request = Request {
            route: &route(
                method,
                &format!("/v1/admin/{action}"),
                self.token.as_deref(),
                None,
            ),
            group: 0,
            key: None,
            body: body.map(|body| body.to_string()).unwrap_or_default().into(),
        };
        self.client.send(&request).await?.json()
    }
}

//! The HTTP client of actions. The egress policy applies to the resolved address of every connection.

use std::{
    error::Error,
    io,
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use dns_lookup::{AddrInfoHints, SockType};
use flower_api::egress::Policy;
use futures::{StreamExt, TryStreamExt};
use http_body_util::BodyExt;
use if_addrs::IfAddr;
use ipnet::IpNet;
use reqwest::{Certificate, Client, dns};
use tokio::sync::Mutex;

use super::{RequestBody, ResponseBody};
use crate::{
    config::ActionSettings,
    env::{Env, Mono, ThreadId, tls::files},
};

/// How long the additional CAs are used before their file is read again.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Node and Apache close a connection that has been idle for five seconds, which fails a request that
/// is sent at that moment.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// The `getaddrinfo` flag, which has this value on every supported system.
const AI_CANONNAME: i32 = 2;

/// The contents of the file of additional CAs, or why it cannot be read.
type CaFile = Option<Result<Vec<u8>, String>>;

#[derive(Clone)]
struct Pool {
    client: Client,
    /// The configured policy, with the node's own networks.
    policy: Arc<Policy>,
    ca_file: CaFile,
    /// Why the additional CAs are not in use.
    ca_error: Option<String>,
    checked: Mono,
}

pub(super) struct HttpClient {
    env: Env,
    policy: Policy,
    ca_path: Option<PathBuf>,
    /// For `http` and for `https`, each created on first use.
    pools: [Mutex<Option<Arc<Pool>>>; 2],
}

impl HttpClient {
    pub fn new(env: &Env, options: &ActionSettings) -> Self {
        Self {
            env: env.clone(),
            policy: options.egress.clone(),
            ca_path: options.egress_ca.clone(),
            pools: Default::default(),
        }
    }

    pub async fn send(
        &self,
        request: http::Request<RequestBody>,
    ) -> Result<http::Response<ResponseBody>, String> {
        let request = request.map(|body| match body {
            RequestBody::Whole(bytes) => reqwest::Body::from(bytes),
            RequestBody::Stream(chunks) => reqwest::Body::wrap_stream(chunks),
        });
        let request = reqwest::Request::try_from(request).map_err(cause)?;
        let pool = self.pool(request.url().scheme() == "https").await?;
        let host = request.url().host_str().unwrap_or_default();
        if let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
            pool.policy.check(None, None, address)?;
        }
        let response = pool.client.execute(request).await.map_err(|error| {
            let why = cause(error);
            let is_untrusted = why.contains("UnknownIssuer") || why.contains("BadSignature");
            match &pool.ca_error {
                _ if !is_untrusted => why,
                Some(error) => format!("{why}; the additional CAs are not in use: {error}"),
                None => format!(
                    "{why}; to trust a private CA, add it to spec.app.egress.caBundle or \
                     FLOWER_EGRESS_CA_FILE"
                ),
            }
        })?;
        let response = http::Response::<reqwest::Body>::from(response);
        Ok(response.map(|body| body.into_data_stream().map_err(cause).boxed()))
    }

    async fn pool(&self, secure: bool) -> Result<Arc<Pool>, String> {
        let mut current = self.pools[usize::from(secure)].lock().await;
        let ca_path = self.ca_path.clone().filter(|_| secure);
        let now = self.env.clock.mono();
        if let Some(pool) = &*current
            && (ca_path.is_none() || now - pool.checked < RELOAD_INTERVAL)
        {
            return Ok(pool.clone());
        }
        let previous = current.clone();
        let policy = self.policy.clone();
        // Building a client also reads the system's CAs.
        let load = move || {
            let read = |path: &Path| files::read(path).map_err(|why| why.to_string());
            let ca_file = ca_path.as_deref().map(read);
            match previous.filter(|pool| pool.ca_file == ca_file) {
                Some(pool) => Ok(Pool {
                    checked: now,
                    ..Pool::clone(&pool)
                }),
                None => Pool::new(policy, secure, ca_file, now),
            }
        };
        let loaded = self.env.run_on(ThreadId::Files, load).await;
        let pool = loaded.map_err(|gone| gone.to_string())??;
        Ok(current.insert(Arc::new(pool)).clone())
    }
}

impl Pool {
    /// An unusable CA file affects only the servers that need it.
    fn new(policy: Policy, secure: bool, ca_file: CaFile, now: Mono) -> Result<Self, String> {
        let cas = ca_file.clone().map(|file| parse_cas(&file?)).transpose();
        let ca_error = cas.as_ref().err().cloned();
        if let Some(why) = &ca_error {
            warn!(why, "cannot use FLOWER_EGRESS_CA_FILE");
        }
        let policy = Arc::new(policy.beside(own_addresses()));
        let builder = Client::builder()
            .user_agent("flower")
            .no_proxy()
            .redirect(reqwest::redirect::Policy::none())
            .dns_resolver(Arc::new(Resolver(policy.clone())))
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_max_idle_per_host(16);
        let builder = match secure {
            true => builder.tls_certs_merge(cas.unwrap_or_default().unwrap_or_default()),
            // Loading the system's CAs fails in an image that has none.
            false => builder.tls_certs_only([]),
        };
        Ok(Self {
            client: builder.build().map_err(cause)?,
            policy,
            ca_file,
            ca_error,
            checked: now,
        })
    }
}

/// The addresses of this host's interfaces, with their prefix lengths.
fn own_addresses() -> Vec<IpNet> {
    let interfaces = if_addrs::get_if_addrs().inspect_err(|why| {
        warn!(%why, "cannot list this node's addresses; add its networks to FLOWER_EGRESS_DENY");
    });
    let address = |interface: if_addrs::Interface| match interface.addr {
        IfAddr::V4(v4) => IpNet::new(v4.ip.into(), v4.prefixlen).ok(),
        IfAddr::V6(v6) => IpNet::new(v6.ip.into(), v6.prefixlen).ok(),
    };
    interfaces
        .into_iter()
        .flatten()
        .filter_map(address)
        .collect()
}

fn parse_cas(pem: &[u8]) -> Result<Vec<Certificate>, String> {
    let all = files::certificates(pem)?;
    files::roots(&all)?;
    all.iter()
        .map(|der| Certificate::from_der(der).map_err(cause))
        .collect()
}

/// Resolves names to the addresses that the policy allows.
struct Resolver(Arc<Policy>);

impl dns::Resolve for Resolver {
    fn resolve(&self, name: dns::Name) -> dns::Resolving {
        let policy = self.0.clone();
        Box::pin(async move {
            let lookup = move || allowed_addresses(&policy, name.as_str());
            let addresses = tokio::task::spawn_blocking(lookup).await??;
            Ok(Box::new(addresses.into_iter()) as dns::Addrs)
        })
    }
}

/// The canonical name shows when a search domain has turned `mail.shop` into a Service's name.
fn allowed_addresses(policy: &Policy, name: &str) -> io::Result<Vec<SocketAddr>> {
    let hints = AddrInfoHints {
        flags: AI_CANONNAME,
        socktype: SockType::Stream.into(),
        ..AddrInfoHints::default()
    };
    let found = dns_lookup::getaddrinfo(Some(name), None, Some(hints))?;
    let found = found.collect::<io::Result<Vec<_>>>()?;
    let canonical = found
        .iter()
        .find_map(|address| address.canonname.as_deref());
    let mut allowed = Vec::new();
    let mut refusal = None;
    for one in &found {
        match policy.check(Some(name), canonical, one.sockaddr.ip()) {
            Ok(()) => allowed.push(one.sockaddr),
            Err(why) => refusal = Some(why),
        }
    }
    match refusal.filter(|_| allowed.is_empty()) {
        Some(why) => Err(io::Error::other(why)),
        None => Ok(allowed),
    }
}

/// The innermost reason for a failure. The outer ones include the URL, which may hold a credential.
fn cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let chain = std::iter::successors(Some(&error as &dyn Error), |error| (*error).source());
    chain.last().map(ToString::to_string).unwrap_or_default()
}

//! Serves the web console on a local port.
//!
//! The browser cannot connect to a forwarded port directly: it trusts neither the cluster's CA nor
//! its server name, and the port closes with its pod. The plugin therefore relays each connection,
//! adds TLS if the cluster uses it, and moves to another pod when necessary.

use std::{io::Write, net::Ipv4Addr, process::Stdio, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tempfile::NamedTempFile;
use tokio::{
    io::{AsyncRead, AsyncWrite, copy_bidirectional},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::Mutex,
};
use tokio_rustls::TlsConnector;

use crate::{args::Console, cluster::Cluster, kubectl::Kubectl, tunnel::Tunnel};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(20);

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Prints the console's address and relays connections until the plugin is interrupted.
pub async fn run(cluster: Cluster, pod: Option<String>, args: &Console) -> Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, args.port))
        .await
        .with_context(|| {
            format!(
                "cannot listen on port {}; choose another with --port",
                args.port
            )
        })?;
    let (tokens, upstream) =
        tokio::try_join!(cluster.tokens(), Upstream::open(&cluster, pod.as_deref()))?;
    let url = format!(
        "http://{}/console/#token={}",
        listener.local_addr()?,
        percent_encode(&tokens.admin)
    );
    writeln!(std::io::stdout(), "{url}")?;
    eprintln!(
        "Connected to {}. The address contains your token. Press Ctrl-C to stop.",
        upstream.pod
    );
    let _redirect = (!args.no_open).then(|| {
        open_browser(&url).inspect_err(|error| {
            eprintln!("warning: cannot start a browser ({error}); open the address yourself");
        })
    });
    let relay = Arc::new(Relay {
        kubectl: cluster.kubectl,
        cluster: cluster.name,
        pod,
        upstream: Mutex::new(Arc::new(upstream)),
    });
    loop {
        let (mut browser, _) = listener.accept().await?;
        let relay = relay.clone();
        tokio::spawn(async move {
            match relay.connect().await {
                // Either side may close at any time, and the console reconnects by itself.
                Ok(mut node) => drop(copy_bidirectional(&mut browser, &mut node).await),
                Err(error) => eprintln!("warning: {error:#}"),
            }
        });
    }
}

struct Relay {
    kubectl: Kubectl,
    cluster: String,
    pod: Option<String>,
    upstream: Mutex<Arc<Upstream>>,
}

impl Relay {
    /// Connects through the current port forward, or through a new one if that fails.
    async fn connect(&self) -> Result<Box<dyn Stream>> {
        let tried = self.upstream.lock().await.clone();
        if let Ok(stream) = tried.connect().await {
            return Ok(stream);
        }
        let mut current = self.upstream.lock().await;
        // A concurrent connection may have replaced it already.
        if Arc::ptr_eq(&current, &tried) {
            let cluster = Cluster::find(&self.kubectl, &self.cluster).await?;
            *current = Arc::new(Upstream::open(&cluster, self.pod.as_deref()).await?);
            eprintln!("Reconnected to {}.", current.pod);
        }
        current.connect().await
    }
}

/// The admin port of one pod.
struct Upstream {
    pod: String,
    tunnel: Tunnel,
    tls: Option<(TlsConnector, ServerName<'static>)>,
}

impl Upstream {
    async fn open(cluster: &Cluster, pod: Option<&str>) -> Result<Self> {
        let pod = cluster.choose_pod(pod)?.name.clone();
        let tls = cluster.tls().map(tls_client).transpose();
        Ok(Self {
            tls: tls.context("the cluster's status.tls is invalid")?,
            tunnel: Tunnel::open(cluster, &pod).await?,
            pod,
        })
    }

    async fn connect(&self) -> Result<Box<dyn Stream>> {
        let connect = async {
            let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, self.tunnel.admin_port)).await?;
            stream.set_nodelay(true)?;
            anyhow::Ok(match &self.tls {
                Some((tls, name)) => Box::new(tls.connect(name.clone(), stream).await?),
                None => Box::new(stream) as Box<dyn Stream>,
            })
        };
        let connected = tokio::time::timeout(HANDSHAKE_TIMEOUT, connect).await;
        connected
            .context("timed out")
            .flatten()
            .with_context(|| format!("cannot connect to {}", self.pod))
    }
}

/// A client that trusts only the cluster's own CAs.
fn tls_client((bundle, name): (&str, &str)) -> Result<(TlsConnector, ServerName<'static>)> {
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(bundle.as_bytes()) {
        roots.add(certificate?)?;
    }
    let config =
        ClientConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
    Ok((Arc::new(config).into(), name.to_owned().try_into()?))
}

/// Opens `url` through a private file that redirects to it, because other users of this computer
/// can read a command's arguments. The file is deleted when the result is dropped.
fn open_browser(url: &str) -> std::io::Result<NamedTempFile> {
    let mut file = NamedTempFile::with_suffix(".html")?;
    writeln!(
        file,
        r#"<!doctype html><meta http-equiv="refresh" content="0; url={url}">"#
    )?;
    let default = match cfg!(target_os = "macos") {
        true => "open",
        false => "xdg-open",
    };
    let program = std::env::var_os("BROWSER").filter(|program| !program.is_empty());
    Command::new(program.unwrap_or(default.into()))
        .arg(file.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        // Ctrl-C must not close the browser.
        .process_group(0)
        .spawn()?;
    Ok(file)
}

fn percent_encode(text: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    text.bytes().map(encode).collect()
}

//! Connections to `http://` and `https://` URLs for the command-line tools.

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    task::{Context, Poll},
    time::Duration,
};

use flower_runtime::{
    env::{
        Fut,
        tls::{self, files},
    },
    net::dial::Dialed,
};
use http::Uri;
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use rustls::{ClientConfig, RootCertStore};
use tower::BoxError;

/// Applies to the TCP and the TLS handshake separately.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Flags for verifying a node's certificate.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct TlsArgs {
    /// PEM file with the CAs to trust for https URLs; by default the system's.
    #[arg(
        long,
        env = "FLOWER_CA_FILE",
        hide_env_values = true,
        value_name = "FILE"
    )]
    pub ca_file: Option<PathBuf>,
    /// Name to verify in the certificate instead of the URL's host, as for a port forward.
    #[arg(
        long,
        env = "FLOWER_TLS_SERVER_NAME",
        hide_env_values = true,
        value_name = "NAME"
    )]
    pub tls_server_name: Option<String>,
    /// The local node's TLS directory, which supplies the default CA file.
    #[arg(long, env = "FLOWER_TLS_DIR", hide = true)]
    pub tls_dir: Option<PathBuf>,
    /// The local node's peer address, whose host is the default name for 127.0.0.1.
    #[arg(long, env = "FLOWER_ADVERTISE", hide = true)]
    pub advertise: Option<String>,
}

impl TlsArgs {
    /// Reads the CA file, if there is one.
    ///
    /// # Errors
    /// If it is unreadable or holds no certificate.
    pub fn connector(&self) -> Result<Connector, String> {
        let mut config = OnceLock::new();
        let local = self
            .tls_dir
            .as_ref()
            .map(|dir| dir.join(flower_api::tls::file::CA));
        if let Some(path) = self.ca_file.as_ref().or(local.as_ref()) {
            let bytes = files::read(path).map_err(|error| format!("--ca-file: {error}"))?;
            let roots = files::certificates(&bytes).and_then(|all| files::roots(&all));
            let roots = roots.map_err(|why| format!("--ca-file {}: {why}", path.display()))?;
            config = trusting(roots).into();
        }
        Ok(Connector {
            config: Arc::new(config),
            server_name: self.tls_server_name.clone(),
            local_name: self.advertise.as_deref().map(tls::host).map(Into::into),
        })
    }
}

/// Opens connections. The default trusts the system's CAs, which it loads on first use.
#[derive(Debug, Clone, Default)]
pub struct Connector {
    config: Arc<OnceLock<Arc<ClientConfig>>>,
    server_name: Option<String>,
    local_name: Option<String>,
}

fn trusting(roots: RootCertStore) -> Arc<ClientConfig> {
    let builder = flower_runtime::env::tls::files::client_builder().with_root_certificates(roots);
    builder.with_no_client_auth().into()
}

fn trusting_system() -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    trusting(roots)
}

impl tower_service::Service<Uri> for Connector {
    type Response = TokioIo<Dialed>;
    type Error = BoxError;
    type Future = Fut<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let this = self.clone();
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        Box::pin(async move {
            let stream = tcp.call(to.clone()).await?.into_inner();
            if to.scheme_str() != Some("https") {
                return Ok(TokioIo::new(Dialed(Box::new(stream))));
            }
            let config = this.config.get_or_init(trusting_system).clone();
            let local = this.local_name.filter(|_| to.host() == Some("127.0.0.1"));
            let name = this
                .server_name
                .as_deref()
                .or(local.as_deref())
                .or(to.host());
            let handshake = tls::connect(config, name.unwrap_or_default(), stream);
            let stream = tokio::time::timeout(CONNECT_TIMEOUT, handshake).await;
            let stream = stream.map_err(|_| "the TLS handshake timed out")??;
            Ok(TokioIo::new(Dialed(stream)))
        })
    }
}

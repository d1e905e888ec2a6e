//! How the command-line tools verify a node's certificate.

use std::{
    path::PathBuf,
    sync::{Arc, LazyLock},
    time::Duration,
};

use flower_runtime::env::tls::{self, files};
use reqwest::{Client, Url, redirect, retry};
use rustls::{
    DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
};

/// Includes the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

static SYSTEM_ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots.into()
});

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
        if let Some(name) = &self.tls_server_name {
            tls::server_name(name).map_err(|why| format!("--tls-server-name: {why}"))?;
        }
        let mut trusted = None;
        let local = self
            .tls_dir
            .as_ref()
            .map(|dir| dir.join(flower_api::tls::file::CA));
        if let Some(path) = self.ca_file.as_ref().or(local.as_ref()) {
            let bytes = files::read(path).map_err(|error| format!("--ca-file: {error}"))?;
            let roots = files::certificates(&bytes).and_then(|all| files::roots(&all));
            let roots = roots.map_err(|why| format!("--ca-file {}: {why}", path.display()))?;
            trusted = Some(Arc::new(roots));
        }
        Ok(Connector {
            roots: trusted,
            server_name: self.tls_server_name.clone(),
            local_name: self.advertise.as_deref().map(tls::host).map(Into::into),
        })
    }
}

/// What to trust. The default is the system's CAs.
#[derive(Debug, Clone, Default)]
pub struct Connector {
    roots: Option<Arc<RootCertStore>>,
    server_name: Option<String>,
    local_name: Option<String>,
}

impl Connector {
    /// A client for `url` that connects directly, and neither retries nor follows redirects.
    pub(super) fn client(&self, url: &Url) -> Result<Client, Box<dyn std::error::Error>> {
        let client = Client::builder()
            .no_proxy()
            .no_decompression()
            .http1_only()
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .connect_timeout(CONNECT_TIMEOUT);
        if url.scheme() == "http" {
            return Ok(client.tls_certs_only([]).build()?);
        }
        let host = url.host_str().unwrap_or_default();
        let local = self.local_name.as_deref().filter(|_| host == "127.0.0.1");
        let name = tls::server_name(self.server_name.as_deref().or(local).unwrap_or(host))?;
        let roots = self.roots.clone().unwrap_or_else(|| SYSTEM_ROOTS.clone());
        let builder = files::client_builder();
        let chain =
            WebPkiServerVerifier::builder_with_provider(roots, builder.crypto_provider().clone())
                .build()
                .map_err(|_| "the system trusts no CA; name one with --ca-file")?;
        let verifier = Arc::new(Named { name, chain });
        let config = builder
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        Ok(client
            .tls_backend_preconfigured(config.with_no_client_auth())
            .build()?)
    }
}

/// The usual verification, for a name that may differ from the URL's host.
#[derive(Debug)]
struct Named {
    name: ServerName<'static>,
    chain: Arc<WebPkiServerVerifier>,
}

impl ServerCertVerifier for Named {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.chain
            .verify_server_cert(leaf, others, &self.name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chain.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chain.supported_verify_schemes()
    }
}

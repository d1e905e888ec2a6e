//! Reads and validates the files in `FLOWER_TLS_DIR`.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
    sync::Arc,
    time::Duration,
};

use flower_api::{
    limits::MIB,
    tls::{Mode, TlsStatus, file},
};
use rustls::{
    ClientConfig, ConfigBuilder, NamedGroup, RootCertStore, ServerConfig, WantsVerifier,
    client::{Resumption, WebPkiServerVerifier, danger::ServerCertVerifier},
    crypto::aws_lc_rs::default_provider,
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::{NoServerSessionStorage, WebPkiClientVerifier},
    sign::{CertifiedKey, SingleCertAndKey},
};
use sha2::{Digest, Sha256};
use x509_parser::{certificate::X509Certificate, parse_x509_certificate};

use super::reason;
use crate::host::text;

const VERSIONS: &str = "the provider supports TLS 1.2 and 1.3";

/// The contents of the directory.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Files {
    certificate: Vec<u8>,
    key: Vec<u8>,
    ca: Vec<u8>,
    mode: Mode,
}

/// The configurations built from valid [`Files`].
pub(super) struct Loaded {
    pub status: TlsStatus,
    pub client: Arc<ClientConfig>,
    pub peer_server: Arc<ServerConfig>,
    /// Without P-384, which rustls would prefer to X25519 at twice the cost and a round trip.
    pub http_server: Arc<ServerConfig>,
    /// For a client that offers no other key exchange.
    pub http_server_with_p384: Arc<ServerConfig>,
}

impl Loaded {
    /// The configuration for an HTTP client that offers these key exchanges.
    pub fn http_server_for(&self, offered: &[NamedGroup]) -> Arc<ServerConfig> {
        let cheap = &self.http_server.crypto_provider().kx_groups;
        match cheap.iter().any(|group| offered.contains(&group.name())) {
            true => self.http_server.clone(),
            false => self.http_server_with_p384.clone(),
        }
    }
}

/// Begins a client's configuration.
pub fn client_builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    let builder = ClientConfig::builder_with_provider(default_provider().into());
    builder
        .with_safe_default_protocol_versions()
        .expect(VERSIONS)
}

fn server_builder(with_p384: bool) -> ConfigBuilder<ServerConfig, WantsVerifier> {
    let mut provider = default_provider();
    (provider.kx_groups).retain(|group| with_p384 || group.name() != NamedGroup::secp384r1);
    let builder = ServerConfig::builder_with_provider(provider.into());
    builder
        .with_safe_default_protocol_versions()
        .expect(VERSIONS)
}

/// Reads a certificate or credential file of at most 1 MiB. Errors include the path.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let error = match File::open(path).and_then(|file| file.take(MIB + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 <= MIB => return Ok(bytes),
        Ok(_) => io::Error::other("the file is larger than 1 MiB"),
        Err(error) => error,
    };
    let why = format!("cannot read {}: {error}", path.display());
    Err(io::Error::new(error.kind(), why))
}

/// Like [`read`], for a file that may be absent.
pub fn read_optional(path: &Path) -> Result<Option<Vec<u8>>, String> {
    match read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some).map_err(|error| error.to_string()),
    }
}

/// Normalizes the encoding, line endings and indentation of a PEM file.
fn pem(bytes: &[u8]) -> Vec<u8> {
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    let lines = text.split(['\r', '\n']).map(str::trim);
    lines.collect::<Vec<_>>().join("\n").into_bytes()
}

/// Parses one or more PEM certificates.
pub fn certificates(bytes: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem(bytes)).collect();
    let all = all.ok().filter(|all| !all.is_empty());
    all.ok_or_else(|| "expected complete PEM certificates (-----BEGIN CERTIFICATE-----)".into())
}

/// A trust store with these certificates.
pub fn roots(certificates: &[CertificateDer<'static>]) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        let added = roots.add(certificate.clone());
        added.map_err(|error| format!("invalid CA certificate: {}", reason(&error)))?;
    }
    Ok(roots)
}

impl Files {
    pub fn read(dir: &Path) -> Result<Self, String> {
        let required = |name| read(&dir.join(name)).map_err(|error| error.to_string());
        let mode = match read_optional(&dir.join(file::MODE))? {
            Some(bytes) => text::decode(&bytes).unwrap_or_default().trim().parse(),
            None => Ok(Mode::RequireAll),
        };
        Ok(Self {
            certificate: required(file::CERTIFICATE)?,
            key: required(file::KEY)?,
            ca: required(file::CA)?,
            mode: mode.map_err(in_file(file::MODE))?,
        })
    }

    /// Verifies the certificate as peers would, so that a bad one never replaces a working one.
    pub fn load(&self, name: &ServerName, now_ms: u64) -> Result<Loaded, String> {
        let chain = certificates(&self.certificate).map_err(in_file(file::CERTIFICATE))?;
        check_order(&chain).map_err(in_file(file::CERTIFICATE))?;
        let cas = certificates(&self.ca).map_err(in_file(file::CA))?;
        let roots = Arc::new(roots(&cas).map_err(in_file(file::CA))?);
        let servers =
            WebPkiServerVerifier::builder_with_provider(roots.clone(), default_provider().into())
                .build();
        let servers = servers.map_err(in_file(file::CA))?;
        let clients =
            WebPkiClientVerifier::builder_with_provider(roots, default_provider().into()).build();
        let clients = clients.map_err(in_file(file::CA))?;
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now_ms));
        servers
            .verify_server_cert(&chain[0], &chain[1..], name, &[], now)
            .and_then(|_| clients.verify_client_cert(&chain[0], &chain[1..], now))
            .map_err(|error| in_file(file::CERTIFICATE)(reason(&error)))?;
        let status = self.status(&chain, &cas);
        let identity = Arc::new(self.identity(chain).map_err(in_file(file::KEY))?);

        let mut client = client_builder()
            .with_webpki_verifier(servers)
            .with_client_cert_resolver(identity.clone());
        let mut peer_server = server_builder(true)
            .with_client_cert_verifier(clients)
            .with_cert_resolver(identity.clone());
        // A resumed session would skip the check for expiry.
        client.resumption = Resumption::disabled();
        peer_server.session_storage = Arc::new(NoServerSessionStorage {});
        let http_server = |with_p384| {
            let mut server = server_builder(with_p384)
                .with_no_client_auth()
                .with_cert_resolver(identity.clone());
            server.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
            Arc::new(server)
        };
        Ok(Loaded {
            status,
            client: client.into(),
            peer_server: peer_server.into(),
            http_server: http_server(false),
            http_server_with_p384: http_server(true),
        })
    }

    fn identity(&self, chain: Vec<CertificateDer<'static>>) -> Result<SingleCertAndKey, String> {
        let key = PrivateKeyDer::from_pem_slice(&pem(&self.key))
            .map_err(|_| "expected an unencrypted PEM private key")?;
        match CertifiedKey::from_der(chain, key, &default_provider()) {
            Ok(key) => Ok(key.into()),
            Err(rustls::Error::InconsistentKeys(_)) => {
                Err("the key does not match the certificate".into())
            }
            Err(error) => Err(reason(&error)),
        }
    }

    fn status(&self, chain: &[CertificateDer], cas: &[CertificateDer]) -> TlsStatus {
        let expiry_ms = |certificate: X509Certificate| {
            certificate.validity().not_after.timestamp().max(0) as u64 * 1_000
        };
        let issuers = parsed(cas).filter(|ca| parsed(chain).any(|c| c.issuer() == ca.subject()));
        TlsStatus {
            mode: self.mode,
            certificate_sha256: hex::encode(Sha256::digest(&self.certificate)),
            ca_sha256: hex::encode(Sha256::digest(&self.ca)),
            expires_at_ms: parsed(chain).map(expiry_ms).min().unwrap_or(0),
            ca_expires_at_ms: issuers.map(expiry_ms).min().unwrap_or(0),
            handshake_failures: 0,
            error: None,
        }
    }
}

/// TLS requires the node's own certificate to come first.
fn check_order(chain: &[CertificateDer]) -> Result<(), String> {
    match parsed(chain).position(|certificate| !certificate.is_ca()) {
        None | Some(0) => Ok(()),
        Some(at) => Err(format!(
            "the chain is in the wrong order: it starts with a CA, and the node's certificate is \
             number {}; put the node's certificate first, followed by its intermediates",
            at + 1
        )),
    }
}

fn parsed<'a>(all: &'a [CertificateDer]) -> impl Iterator<Item = X509Certificate<'a>> {
    all.iter()
        .filter_map(|der| Some(parse_x509_certificate(der).ok()?.1))
}

fn in_file<E: std::fmt::Display>(name: &str) -> impl Fn(E) -> String {
    move |why| format!("{name}: {why}")
}

#[cfg(test)]
mod tests {
    use flower_store::fuzz::{Depth, fuzz};

    use super::*;

    fn self_signed() -> Files {
        let made = rcgen::generate_simple_self_signed(["db".to_owned()]).unwrap();
        Files {
            certificate: made.cert.pem().into(),
            key: made.signing_key.serialize_pem().into(),
            ca: made.cert.pem().into(),
            mode: Mode::Dial,
        }
    }

    fn loads(files: &Files) -> bool {
        files
            .load(&"db".try_into().unwrap(), 1_800_000_000_000)
            .is_ok()
    }

    /// The key exchange that a client with these gets from the HTTP server.
    fn negotiated(offered: &[NamedGroup]) -> NamedGroup {
        let (files, mut provider) = (self_signed(), default_provider());
        let loaded = files
            .load(&"db".try_into().unwrap(), 1_800_000_000_000)
            .unwrap();
        provider
            .kx_groups
            .retain(|group| offered.contains(&group.name()));
        provider
            .kx_groups
            .sort_by_key(|group| offered.iter().position(|name| *name == group.name()));
        let config = ClientConfig::builder_with_provider(provider.into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots(&certificates(&files.ca).unwrap()).unwrap())
            .with_no_client_auth();
        let mut client =
            rustls::ClientConnection::new(config.into(), "db".try_into().unwrap()).unwrap();
        let mut server = rustls::ServerConnection::new(loaded.http_server_for(offered)).unwrap();
        let mut hello = Vec::new();
        client.write_tls(&mut hello).unwrap();
        server.read_tls(&mut &hello[..]).unwrap();
        server.process_new_packets().unwrap();
        assert_eq!(server.handshake_kind(), Some(rustls::HandshakeKind::Full));
        server.negotiated_key_exchange_group().unwrap().name()
    }

    #[test]
    fn a_client_gets_its_first_key_exchange_without_a_retry() {
        use NamedGroup::{X25519, X25519MLKEM768, secp256r1, secp384r1};
        for offered in [
            &[X25519MLKEM768, X25519, secp384r1][..],
            &[X25519, secp256r1, secp384r1],
            &[secp256r1, secp384r1],
            &[secp384r1],
        ] {
            assert_eq!(negotiated(offered), offered[0]);
        }
    }

    #[test]
    fn pem_may_be_indented_and_saved_on_windows() {
        let mut files = self_signed();
        for file in [&mut files.certificate, &mut files.key, &mut files.ca] {
            let text =
                format!("\u{feff}{}", String::from_utf8_lossy(file)).replace('\n', " \r\n  ");
            *file = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        }
        assert!(loads(&files));
    }

    #[test]
    fn a_ca_in_place_of_the_certificate_is_explained() {
        let mut params = rcgen::CertificateParams::new(["db".to_owned()]).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().unwrap();
        let ca = params.self_signed(&key).unwrap().pem().into_bytes();
        let reversed = [ca.clone(), self_signed().certificate].concat();
        for (certificate, expected) in [(reversed, "wrong order"), (ca, "CA:FALSE")] {
            let files = Files {
                certificate,
                ..self_signed()
            };
            let loaded = files.load(&"db".try_into().unwrap(), 1_800_000_000_000);
            let why = loaded.err().unwrap();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn fuzz_pem_files() {
        let valid = self_signed();
        let fields: [fn(&mut Files) -> &mut Vec<u8>; 3] =
            [|f| &mut f.certificate, |f| &mut f.key, |f| &mut f.ca];
        for field in fields {
            let seeds = [field(&mut valid.clone()).clone()];
            // Changes one base64 digit, so that the damage reaches the DER parsers.
            let fix = |bytes: &mut Vec<u8>| {
                let at = bytes.iter().map(|byte| usize::from(*byte)).sum::<usize>();
                bytes.clone_from(&seeds[0]);
                bytes[at % seeds[0].len()] = b'A';
            };
            let tally = fuzz(1, &seeds, 200, fix, |bytes| {
                let mut files = valid.clone();
                *field(&mut files) = bytes.to_vec();
                let is_pem =
                    certificates(bytes).is_ok() || PrivateKeyDer::from_pem_slice(bytes).is_ok();
                match (loads(&files), is_pem) {
                    (true, _) => Depth::Whole,
                    (false, true) => Depth::Body,
                    (false, false) => Depth::Header,
                }
            });
            tally.must_be_deep();
        }
    }
}

//! TLS beneath all of a node's connections. Each port serves both TLS and plaintext, as far as
//! the mode allows, and the mode and certificates are reloaded while the node runs.

pub mod files;

use std::{
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use flower_api::tls::{Mode, TlsStatus};
use parking_lot::Mutex;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, pki_types::ServerName, server::Acceptor,
};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    sync::watch,
};
use tokio_rustls::{LazyConfigAcceptor, TlsConnector};

use crate::env::{ByteStream, Env, External, Fatal, Fut, Listener, Net};
use files::{Files, Loaded};

const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first byte from a TLS client. Peer handshakes start with 0 and HTTP with a letter.
const HANDSHAKE_RECORD: u8 = 0x16;

type Stream = Box<dyn ByteStream>;

/// An accepted connection.
pub enum Accepted {
    /// Its handshake has ended.
    Encrypted(Stream),
    /// The client did not start TLS.
    Plaintext(Stream),
}

/// A [`Net`] that dials with TLS. Servers reach it through [`Net::tls`] to accept connections.
#[derive(Clone)]
pub struct Tls(Arc<Inner>);

struct Inner {
    /// Has the underlying network.
    env: Env,
    loaded: watch::Sender<Loaded>,
    error: Mutex<Option<String>>,
    failures: AtomicU64,
}

impl Tls {
    /// Loads `dir` and keeps reloading it. The certificate must be valid for `advertise`.
    pub fn start(env: &Env, dir: PathBuf, advertise: &str) -> Result<Self, Fatal> {
        let fatal = |why| Fatal::new(format!("cannot use TLS: {why} [setting: FLOWER_TLS_DIR]"));
        let name = server_name(host(advertise)).map_err(fatal)?;
        let mut files = Files::read(&dir).map_err(fatal)?;
        let loaded = files.load(&name, env.clock.wall_ms()).map_err(fatal)?;
        let tls = Self(Arc::new(Inner {
            env: env.clone(),
            loaded: watch::Sender::new(loaded),
            error: Mutex::default(),
            failures: AtomicU64::new(0),
        }));
        let this = tls.clone();
        env.tasks.spawn("tls", async move {
            loop {
                tokio::select! {
                    () = this.0.env.tasks.stopping() => return Ok(()),
                    () = this.0.env.tick(RELOAD_INTERVAL) => {}
                }
                let reloaded =
                    Files::read(&dir).and_then(|new| this.reload(&mut files, new, &name));
                let mut error = this.0.error.lock();
                if let Err(why) = &reloaded
                    && error.as_ref() != Some(why)
                {
                    warn!(why, "cannot reload the TLS files; keeping the current ones");
                }
                *error = reloaded.err();
            }
        });
        Ok(tls)
    }

    fn reload(&self, current: &mut Files, new: Files, name: &ServerName) -> Result<(), String> {
        let now_ms = self.0.env.clock.wall_ms();
        // Loading an expired certificate again reports it.
        let expired = now_ms / 1_000 > self.0.loaded.borrow().status.expires_at_ms / 1_000;
        if new == *current && !expired {
            return Ok(());
        }
        let loaded = new.load(name, now_ms)?;
        if new != *current {
            info!(mode = %loaded.status.mode, "reloaded the TLS files");
            self.0.loaded.send_replace(loaded);
            *current = new;
        }
        Ok(())
    }

    /// The certificate and the mode in use, for the node's report.
    pub fn status(&self) -> TlsStatus {
        TlsStatus {
            error: self.0.error.lock().clone(),
            handshake_failures: self.0.failures.load(Relaxed),
            ..self.0.loaded.borrow().status.clone()
        }
    }

    /// Which connections must be encrypted.
    pub fn mode(&self) -> Mode {
        self.0.loaded.borrow().status.mode
    }

    /// Resolves once the mode is `mode` or stricter.
    pub async fn reaches(&self, mode: Mode) {
        let mut loaded = self.0.loaded.subscribe();
        let _ = loaded.wait_for(|now| now.status.mode >= mode).await;
    }

    /// The network without TLS.
    pub fn underlying(&self) -> &dyn Net {
        &*self.0.env.net
    }

    /// Starts TLS on a connection to `address`, if the mode calls for it.
    pub async fn secure(&self, stream: Stream, address: &str) -> io::Result<Stream> {
        if self.mode() < Mode::Dial {
            return Ok(stream);
        }
        let config = self.0.loaded.borrow().client.clone();
        self.count(connect(config, host(address), stream).await)
    }

    /// Completes the handshake if the client starts one. `mutual` requires its certificate.
    /// The future is boxed to keep its state out of every connection's task.
    pub fn accept(&self, stream: Stream, mutual: bool) -> Fut<'_, io::Result<Accepted>> {
        let handshake = async move {
            let mut stream = BufReader::with_capacity(1, stream);
            if stream.fill_buf().await? != [HANDSHAKE_RECORD] {
                return Ok(Accepted::Plaintext(Box::new(stream)));
            }
            let accepted = async {
                let start = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
                let config = match mutual {
                    true => self.0.loaded.borrow().peer_server.clone(),
                    false => {
                        let offered = start.client_hello().named_groups().unwrap_or_default();
                        self.0.loaded.borrow().http_server_for(offered)
                    }
                };
                start.into_stream(config).await
            };
            let accepted = accepted.await;
            let stream = self.count(accepted.map_err(handshake_error))?;
            Ok(Accepted::Encrypted(Box::new(stream)))
        };
        Box::pin(async move {
            let done = self.0.env.within(HANDSHAKE_TIMEOUT, handshake).await;
            done.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
        })
    }

    fn count<T>(&self, handshake: io::Result<T>) -> io::Result<T> {
        self.0
            .failures
            .fetch_add(handshake.is_err().into(), Relaxed);
        handshake
    }
}

impl Net for Tls {
    fn listen(&self, at: SocketAddr) -> Fut<'_, io::Result<Box<dyn Listener>>> {
        self.underlying().listen(at)
    }

    fn dial(&self, to: &str) -> Fut<'_, io::Result<Stream>> {
        let to = to.to_owned();
        Box::pin(async move { self.secure(self.underlying().dial(&to).await?, &to).await })
    }

    fn prefetch(&self, to: &str) {
        self.underlying().prefetch(to);
    }

    fn leads_to(&self, to: &str, at: SocketAddr) -> Fut<'_, bool> {
        self.underlying().leads_to(to, at)
    }

    fn tls(&self) -> Option<&Tls> {
        Some(self)
    }

    fn external(&self) -> Option<Arc<dyn External>> {
        self.underlying().external()
    }
}

/// Performs a client handshake and verifies the certificate for `host`.
pub async fn connect(
    config: Arc<ClientConfig>,
    host: &str,
    stream: impl ByteStream,
) -> io::Result<Stream> {
    let name = server_name(host).map_err(io::Error::other)?;
    let connected = TlsConnector::from(config).connect(name, stream).await;
    Ok(Box::new(connected.map_err(handshake_error)?))
}

/// The host part of `host:port`.
pub fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// A host as a certificate names it.
pub fn server_name(host: &str) -> Result<ServerName<'static>, String> {
    let bare = host.trim_matches(['[', ']']).trim_end_matches('.');
    ServerName::try_from(bare.to_owned())
        .map_err(|_| format!("'{host}' is not a valid DNS name or IP address"))
}

/// Explains an error that rustls caused, and returns any other unchanged.
pub fn explained(error: &io::Error) -> String {
    let inner = error.get_ref();
    match inner.and_then(|inner| inner.downcast_ref::<io::Error>()) {
        Some(wrapped) => explained(wrapped),
        None => match inner.and_then(|inner| inner.downcast_ref()) {
            Some(cause) => format!("TLS handshake failed: {}", reason(cause)),
            None => error.to_string(),
        },
    }
}

fn handshake_error(error: io::Error) -> io::Error {
    let cause = error.get_ref().and_then(|inner| inner.downcast_ref());
    let why = cause.map_or_else(|| error.to_string(), reason);
    io::Error::new(error.kind(), format!("TLS handshake failed: {why}"))
}

/// Explains the common failures, most of which rustls prints as enum variants.
fn reason(error: &rustls::Error) -> String {
    use CertificateError::{BadSignature, ExpiredContext, NotValidYetContext, UnknownIssuer};
    use rustls::Error::{AlertReceived, InvalidCertificate, InvalidMessage};
    let date = |time: &rustls::pki_types::UnixTime| {
        jiff::Timestamp::from_second(time.as_secs() as i64).unwrap_or(jiff::Timestamp::MAX)
    };
    match error {
        InvalidCertificate(UnknownIssuer | BadSignature) => {
            "the certificate is not signed by a trusted CA; add its CA to --ca-file, or to \
             ca.crt on a node"
                .into()
        }
        InvalidCertificate(ExpiredContext { not_after, .. }) => {
            format!("the certificate expired at {}; renew it", date(not_after))
        }
        InvalidCertificate(NotValidYetContext { not_before, .. }) => {
            format!(
                "the certificate is not valid until {}; check the clock",
                date(not_before)
            )
        }
        // rustls passes these on from webpki, which is not a direct dependency.
        InvalidCertificate(CertificateError::Other(cause)) => match cause.to_string().as_str() {
            "CaUsedAsEndEntity" => "the first certificate is a CA; put the server's own \
                 certificate first, and issue it with basicConstraints=CA:FALSE"
                .into(),
            "EndEntityUsedAsCa" => "the certificate is signed by one that is not a CA; issue \
                 that one with basicConstraints=CA:TRUE"
                .into(),
            "UnsupportedCertVersion" => "the certificate is not X.509 version 3; issue it with \
                 a subjectAltName extension"
                .into(),
            other => format!("the certificate is invalid ({other}); issue a new one"),
        },
        InvalidCertificate(other) => other.to_string(),
        AlertReceived(AlertDescription::UnknownCA) => {
            "the other side does not trust this node's CA".into()
        }
        InvalidMessage(_) => "the other side did not send valid TLS; is TLS enabled there?".into(),
        other => other.to_string(),
    }
}

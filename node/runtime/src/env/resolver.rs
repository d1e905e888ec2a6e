//! The system's sockets, with name resolution that survives a DNS outage.
//!
//! Every dial asks DNS first, because pod addresses are reused. The last known addresses are
//! used only when the lookup fails or is slow; a name that DNS says does not exist is forgotten.

use std::{
    collections::HashMap,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
    sync::Arc,
    time::Duration,
};

use dns_lookup::LookupErrorKind;
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use super::{ByteStream, Fut, Listener, Net, RealNet};

/// How long a lookup may run before known addresses are used. Well below an election timeout.
const REFRESH_WAIT: Duration = Duration::from_millis(100);
/// A lookup this old has probably lost a packet, so another may start beside it.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// Names unused for this long are dropped.
const FORGET_AFTER: Duration = Duration::from_secs(3_600);

/// A blocking lookup. An empty list means that the name does not exist.
type Lookup = dyn Fn(&str) -> io::Result<Vec<IpAddr>> + Send + Sync;

/// Real sockets that remember the addresses of names.
pub(super) struct ResolvingNet {
    lookup: Arc<Lookup>,
    names: Mutex<HashMap<String, watch::Sender<Name>>>,
}

struct Name {
    addresses: Vec<IpAddr>,
    /// Why the latest lookup failed.
    error: Option<String>,
    /// Start of the latest lookup.
    started: Instant,
    pending: bool,
}

impl ResolvingNet {
    /// Resolves names with the C library.
    pub(super) fn system() -> Self {
        Self::new(Arc::new(|host| match dns_lookup::lookup_host(host) {
            Ok(addresses) => Ok(addresses.collect()),
            Err(error) => match error.kind() {
                LookupErrorKind::NoName | LookupErrorKind::NoData => Ok(Vec::new()),
                _ => Err(error.into()),
            },
        }))
    }

    fn new(lookup: Arc<Lookup>) -> Self {
        Self {
            lookup,
            names: Mutex::default(),
        }
    }

    /// Starts a lookup of `host`, unless a recent one is still running.
    fn refresh(&self, host: &str) -> io::Result<watch::Receiver<Name>> {
        let now = Instant::now();
        let mut names = self.names.lock();
        names.retain(|_, name| now - name.borrow().started < FORGET_AFTER);
        let name = names.entry(host.to_owned()).or_insert_with(|| {
            watch::Sender::new(Name {
                addresses: Vec::new(),
                error: None,
                started: now,
                pending: false,
            })
        });
        let start = name.send_if_modified(|name| {
            let start = !name.pending || now - name.started >= RETRY_AFTER;
            if start {
                (name.started, name.pending) = (now, true);
            }
            start
        });
        if start {
            let (name, lookup, host) = (name.clone(), self.lookup.clone(), host.to_owned());
            // Not a blocking task: the runtime would wait for a stuck lookup at shutdown.
            std::thread::Builder::new()
                .name("flower-dns".into())
                .spawn(move || {
                    let found = lookup(&host);
                    name.send_modify(|name| {
                        name.pending &= name.started != now && found.is_err();
                        match found {
                            Ok(addresses) => (name.addresses, name.error) = (addresses, None),
                            Err(error) => name.error = Some(error.to_string()),
                        }
                    });
                })?;
        }
        Ok(name.subscribe())
    }

    async fn resolve(&self, to: &str) -> io::Result<Vec<SocketAddr>> {
        if let Ok(literal) = to.parse() {
            return Ok(vec![literal]);
        }
        let (host, port) = split(to)?;
        let mut name = self.refresh(host)?;
        let deadline = {
            let name = name.borrow();
            (!name.addresses.is_empty()).then(|| name.started + REFRESH_WAIT)
        };
        let done = async { name.wait_for(|name| !name.pending).await.is_ok() };
        match deadline {
            Some(deadline) => tokio::time::timeout_at(deadline, done).await.is_ok(),
            None => done.await,
        };
        let name = name.borrow();
        if name.addresses.is_empty() {
            let why = name.error.as_deref().unwrap_or("no such host");
            return Err(io::Error::other(format!("cannot resolve {host}: {why}")));
        }
        Ok(name.addresses.iter().map(|ip| (*ip, port).into()).collect())
    }
}

fn split(address: &str) -> io::Result<(&str, u16)> {
    let parts = address.rsplit_once(':');
    parts
        .and_then(|(host, port)| Some((host, port.parse().ok()?)))
        .ok_or_else(|| io::Error::other(format!("'{address}' is not HOST:PORT")))
}

/// Whether the routing table delivers `to` on this host. Connecting a UDP socket sends nothing.
fn is_local(to: SocketAddr) -> bool {
    let any = match to {
        SocketAddr::V4(_) => IpAddr::from(Ipv4Addr::UNSPECIFIED),
        SocketAddr::V6(_) => IpAddr::from(Ipv6Addr::UNSPECIFIED),
    };
    let from = UdpSocket::bind((any, 0)).and_then(|socket| {
        socket.connect(to)?;
        socket.local_addr()
    });
    to.ip().is_loopback() || from.is_ok_and(|from| from.ip() == to.ip())
}

impl Net for ResolvingNet {
    fn listen(&self, at: SocketAddr) -> Fut<'_, io::Result<Box<dyn Listener>>> {
        RealNet.listen(at)
    }

    fn dial(&self, to: &str) -> Fut<'_, io::Result<Box<dyn ByteStream>>> {
        let to = to.to_owned();
        Box::pin(async move {
            let mut failure = io::ErrorKind::AddrNotAvailable.into();
            for address in self.resolve(&to).await? {
                match RealNet.dial(&address.to_string()).await {
                    Ok(stream) => return Ok(stream),
                    Err(error) => failure = error,
                }
            }
            Err(failure)
        })
    }

    fn prefetch(&self, to: &str) {
        if to.parse::<SocketAddr>().is_err() {
            // The next dial reports any failure.
            let _ = split(to).and_then(|(host, _)| self.refresh(host));
        }
    }

    fn leads_to(&self, to: &str, at: SocketAddr) -> Fut<'_, bool> {
        let to = to.to_owned();
        let matches = move |to: SocketAddr| {
            to == at || to.port() == at.port() && at.ip().is_unspecified() && is_local(to)
        };
        Box::pin(async move { self.resolve(&to).await.into_iter().flatten().any(matches) })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn cached_addresses_survive_an_outage_but_not_a_dns_response() {
        let (response, responses) = mpsc::channel();
        let responses = Mutex::new(responses);
        let net = ResolvingNet::new(Arc::new(move |_| {
            responses.lock().recv().map_err(io::Error::other)?
        }));
        let at = |last| SocketAddr::from(([127, 0, 0, last], 7701));
        let outage = || Err(io::Error::other("timed out"));
        for (given, expected) in [
            (Ok(vec![at(1).ip()]), at(1)),
            (outage(), at(1)),
            (Ok(vec![at(2).ip()]), at(2)),
        ] {
            let mut name = net.refresh("peer").unwrap();
            response.send(given).unwrap();
            name.wait_for(|name| !name.pending).await.unwrap();
            // This lookup gets no answer.
            assert_eq!(net.resolve("peer:7701").await.unwrap(), [expected]);
        }
        let mut name = net.refresh("peer").unwrap();
        response.send(Ok(Vec::new())).unwrap();
        name.wait_for(|name| !name.pending).await.unwrap();
        response.send(outage()).unwrap();
        let error = net.resolve("peer:7701").await.unwrap_err();
        assert_eq!(error.to_string(), "cannot resolve peer: timed out");
    }

    #[tokio::test]
    async fn an_alias_leads_only_to_its_own_listener() {
        let net = ResolvingNet::system();
        for (to, at, expected) in [
            ("localhost:7701", "127.0.0.1:7701", true),
            ("localhost:7701", "0.0.0.0:7701", true),
            ("localhost:7701", "0.0.0.0:7801", false),
            ("127.0.0.2:7701", "127.0.0.1:7701", false),
        ] {
            assert_eq!(
                net.leads_to(to, at.parse().unwrap()).await,
                expected,
                "{to} {at}"
            );
        }
    }
}

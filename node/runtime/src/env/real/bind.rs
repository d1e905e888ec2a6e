//! Listening sockets, including the dual-stack wildcard address.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use socket2::SockRef;
use tokio::net::{TcpListener, TcpSocket};

/// Connections that the kernel queues until they are accepted.
const BACKLOG: u32 = 1024;

/// Listens on `at`. The address `::` accepts both IPv6 and IPv4, or only IPv4 on a host
/// without IPv6.
pub(super) fn bind(at: SocketAddr) -> io::Result<TcpListener> {
    if at.ip() != Ipv6Addr::UNSPECIFIED {
        return single_stack(at);
    }
    or_ipv4(dual_stack(at), at.port())
}

fn single_stack(at: SocketAddr) -> io::Result<TcpListener> {
    match at {
        SocketAddr::V4(_) => listen(TcpSocket::new_v4()?, at),
        SocketAddr::V6(_) => listen(TcpSocket::new_v6()?, at),
    }
}

fn dual_stack(at: SocketAddr) -> io::Result<TcpListener> {
    let socket = TcpSocket::new_v6()?;
    // The default depends on the `net.ipv6.bindv6only` sysctl.
    SockRef::from(&socket).set_only_v6(false)?;
    listen(socket, at)
}

fn listen(socket: TcpSocket, at: SocketAddr) -> io::Result<TcpListener> {
    socket.set_reuseaddr(true)?;
    socket.bind(at)?;
    socket.listen(BACKLOG)
}

/// Falls back to IPv4 unless the port is taken, which must stay an error.
fn or_ipv4(bound: io::Result<TcpListener>, port: u16) -> io::Result<TcpListener> {
    match bound {
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
            let listener = single_stack((Ipv4Addr::UNSPECIFIED, port).into())?;
            info!(%error, port, "IPv6 is unavailable; listening on IPv4 only");
            Ok(listener)
        }
        bound => bound,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn falls_back_to_ipv4_unless_the_port_is_taken() {
        let failed = |code| Err(io::Error::from_raw_os_error(code));
        let listener = or_ipv4(failed(libc::EAFNOSUPPORT), 0).unwrap();
        assert_eq!(listener.local_addr().unwrap().ip(), Ipv4Addr::UNSPECIFIED);
        let error = or_ipv4(failed(libc::EADDRINUSE), 0).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    }
}

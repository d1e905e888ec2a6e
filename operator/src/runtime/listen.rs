//! Binds the health and metrics listener.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
};

use socket2::{Domain, Socket, Type};
use tokio::net::TcpListener;

const BACKLOG: i32 = 128;

/// Binds `address`. `[::]:PORT` accepts both IP families, or only IPv4 on a host without IPv6.
pub(crate) async fn bind(address: &str) -> io::Result<TcpListener> {
    match address.parse::<SocketAddr>() {
        Ok(any) if any.is_ipv6() && any.ip().is_unspecified() => match dual_stack(any) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                tracing::info!(%error, "IPv6 is unavailable; listening on IPv4 only");
                TcpListener::bind((Ipv4Addr::UNSPECIFIED, any.port())).await
            }
            bound => bound,
        },
        _ => TcpListener::bind(address).await,
    }
}

fn dual_stack(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
    socket.set_only_v6(false)?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn the_wildcard_accepts_every_family_of_the_host() {
        let listener = bind("[::]:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(TcpStream::connect(("127.0.0.1", port)).await.is_ok());
        let has_ipv6 = TcpListener::bind("[::1]:0").await.is_ok();
        assert_eq!(TcpStream::connect(("::1", port)).await.is_ok(), has_ipv6);
    }
}

//! HTTP/1.1 with one write and usually one read per request.

use std::fmt::Write;

use anyhow::Result;
use bytes::{Buf, Bytes, BytesMut};
use http::StatusCode;

use super::{Route, Socket};

/// Sends a request and reads its response.
pub async fn send(
    socket: &mut Socket,
    route: &Route,
    key: Option<&str>,
    body: &[u8],
) -> Result<(StatusCode, Bytes)> {
    socket.output.extend_from_slice(route.head.as_bytes());
    if let Some(key) = key {
        write!(socket.output, "idempotency-key: {key}\r\n")?;
    }
    write!(socket.output, "content-length: {}\r\n\r\n", body.len())?;
    socket.output.extend_from_slice(body);
    socket.flush().await?;
    loop {
        socket.fill().await?;
        match take_head(socket)? {
            Some((status, Some(length))) => return Ok((status, socket.take(length).await?)),
            Some((status, None)) => return Ok((status, chunks(socket).await?)),
            None => {}
        }
    }
}

/// Consumes a complete response head. Returns the status and, unless it is chunked, the body's length.
fn take_head(socket: &mut Socket) -> Result<Option<(StatusCode, Option<usize>)>> {
    let mut headers = [httparse::EMPTY_HEADER; 24];
    let mut response = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(size) = response.parse(&socket.input)? else {
        return Ok(None);
    };
    let status = StatusCode::from_u16(response.code.unwrap_or_default())?;
    let mut length = Some(0);
    for header in response.headers.iter() {
        if header.name.eq_ignore_ascii_case("content-length") {
            length = Some(str::from_utf8(header.value)?.parse()?);
        } else if header.name.eq_ignore_ascii_case("transfer-encoding") {
            length = None;
        } else if header.name.eq_ignore_ascii_case("connection") {
            socket.closing = header.value.eq_ignore_ascii_case(b"close");
        }
    }
    socket.input.advance(size);
    Ok(Some((status, length)))
}

async fn chunks(socket: &mut Socket) -> Result<Bytes> {
    let mut body = BytesMut::new();
    loop {
        let size = usize::from_str_radix(str::from_utf8(&socket.line().await?)?, 16)?;
        body.extend_from_slice(&socket.take(size + 2).await?[..size]);
        if size == 0 {
            return Ok(body.freeze());
        }
    }
}

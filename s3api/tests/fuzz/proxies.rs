//! The header of the PROXY protocol at the start of a connection.

// The parser is private to the server, and uses nothing else of its crate.
#[path = "../../src/server/proxy_header.rs"]
mod proxy_header;

use futures_util::FutureExt;
use proxy_header::ProxyHeader;
use std::{
    io,
    net::IpAddr,
    pin::Pin,
    task::{Context, Poll},
};
use tokio::io::{AsyncRead, ReadBuf};

const VERSION_2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

struct Pieces<'a> {
    rest: &'a [u8],
    piece_len: usize,
}

impl AsyncRead for Pieces<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (piece, rest) = self.rest.split_at(self.piece_len.min(self.rest.len()).min(out.remaining()));
        out.put_slice(piece);
        self.rest = rest;
        Poll::Ready(Ok(()))
    }
}

/// The header, and the number of bytes that were consumed.
fn read(input: &[u8], piece_len: usize) -> (Option<ProxyHeader>, usize) {
    let mut stream = Pieces { rest: input, piece_len };
    let header = proxy_header::read(&mut stream).now_or_never().expect("the stream never waits");
    (header.ok(), input.len() - stream.rest.len())
}

/// Version 2, with the client's address for both ends.
fn encode(header: ProxyHeader) -> Vec<u8> {
    let Some(client) = header.client else { return [VERSION_2, b"\x20\0\0\0"].concat() };
    let (family, address) = match client.ip() {
        IpAddr::V4(address) => (0x11, address.octets().to_vec()),
        IpAddr::V6(address) => (0x21, address.octets().to_vec()),
    };
    let fields = [0x04, 0, 2, 0, 0, 0x20, 0, 5, u8::from(header.is_tls), 0, 0, 0, 0];
    let body = [&address.repeat(2)[..], &client.port().to_be_bytes().repeat(2), &fields].concat();
    let len = u16::try_from(body.len()).expect("it is short");
    [VERSION_2, &[0x21, family], &len.to_be_bytes(), &body].concat()
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let lines = ["TCP4 192.0.2.1 192.0.2.2 40000 443", "TCP6 2001:db8::1 ::1 40000 443", "UNKNOWN a b"];
    let clients = [("192.0.2.1:40000", false), ("[2001:db8::1]:40000", true), ("", false)];
    let binary = clients.map(|(client, is_tls)| encode(ProxyHeader { client: client.parse().ok(), is_tls }));
    let headers = lines.map(|line| format!("PROXY {line}\r\n").into_bytes()).into_iter().chain(binary);
    headers.map(|header| [&header[..], b"GET / HTTP/1.1\r\n"].concat()).collect()
}

pub(crate) fn run(input: &[u8]) -> Result<bool, String> {
    let outcomes = [usize::MAX, 5, 1].map(|piece_len| read(input, piece_len));
    if outcomes.iter().any(|outcome| *outcome != outcomes[0]) {
        return Err(format!("the outcome depends on how the stream is split: {outcomes:?}"));
    }
    let (header, consumed) = outcomes[0];
    let end = match input.strip_prefix(VERSION_2) {
        Some([_, _, high, low, ..]) => Some(16 + usize::from(u16::from_be_bytes([*high, *low]))),
        Some(_) => None,
        None if consumed > 107 => return Err(format!("{consumed} bytes were read in search of a line end")),
        None => input.windows(2).position(|pair| pair == b"\r\n").map(|at| at + 2),
    };
    let Some(header) = header else { return Ok(false) };
    if end != Some(consumed) || read(&input[..consumed - 1], usize::MAX).0.is_some() {
        return Err(format!("the header ends at {end:?}, and {consumed} bytes were read"));
    }
    let again = read(&encode(header), usize::MAX).0;
    if again != Some(header) {
        return Err(format!("{header:?} became {again:?} when it was encoded and read again"));
    }
    Ok(true)
}

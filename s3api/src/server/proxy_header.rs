//! The header of the PROXY protocol, versions 1 and 2, with which a trusted proxy begins a connection
//! (<https://www.haproxy.org/download/2.9/doc/proxy-protocol.txt>).

use std::{
    io,
    net::{IpAddr, SocketAddr},
};
use tokio::io::{AsyncRead, AsyncReadExt};

const VERSION_2: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
const LINE_LEN_MAX: usize = 107;
const TYPE_SSL: u8 = 0x20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct ProxyHeader {
    /// `None`: the proxy's own connection, such as a health check.
    pub(super) client: Option<SocketAddr>,
    /// The client used TLS up to the proxy.
    pub(super) is_tls: bool,
}

/// Reads no byte beyond the header.
pub(super) async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<ProxyHeader> {
    let mut start = [0; 12];
    stream.read_exact(&mut start).await?;
    let header = if start == *VERSION_2 {
        let (command, family) = (stream.read_u8().await?, stream.read_u8().await?);
        let mut rest = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut rest).await?;
        binary(command, family, &rest)
    } else {
        let mut line = start.to_vec();
        while line.starts_with(b"PROXY ") && !line.ends_with(b"\r\n") && line.len() < LINE_LEN_MAX {
            line.push(stream.read_u8().await?);
        }
        text(&line)
    };
    header.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "no valid PROXY protocol header"))
}

fn text(line: &[u8]) -> Option<ProxyHeader> {
    let line = std::str::from_utf8(line).ok()?.strip_prefix("PROXY ")?.strip_suffix("\r\n")?;
    let client = match line.split(' ').collect::<Vec<_>>()[..] {
        ["UNKNOWN", ..] => None,
        ["TCP4" | "TCP6", address, _, port, _] => {
            Some(SocketAddr::new(address.parse().ok()?, port.parse().ok()?))
        }
        _ => return None,
    };
    Some(ProxyHeader { client, is_tls: false })
}

fn binary(command: u8, family: u8, rest: &[u8]) -> Option<ProxyHeader> {
    let (address, len) = match (command, family) {
        (0x21, 0x11) => (IpAddr::from(*rest.first_chunk::<4>()?), 4),
        (0x21, 0x21) => (IpAddr::from(*rest.first_chunk::<16>()?), 16),
        (0x20 | 0x21, _) => return Some(ProxyHeader::default()),
        _ => return None,
    };
    let ([high, low, _, _], mut fields) = rest.get(2 * len..)?.split_first_chunk()?;
    let mut is_tls = false;
    while let [kind, high, low, after @ ..] = fields {
        let (value, after) = after.split_at_checked(u16::from_be_bytes([*high, *low]).into())?;
        is_tls |= *kind == TYPE_SSL && value.first().is_some_and(|flags| flags & 1 == 1);
        fields = after;
    }
    Some(ProxyHeader { client: Some(SocketAddr::new(address, u16::from_be_bytes([*high, *low]))), is_tls })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn both_versions_are_read_to_their_end_and_no_further() {
        let of = |client: &str, is_tls| ProxyHeader { client: client.parse().ok(), is_tls };
        let binary = |rest: &[u8]| [VERSION_2, rest].concat();
        for (header, expected) in [
            (b"PROXY TCP4 1.2.3.4 5.6.7.8 9 10\r\n".to_vec(), of("1.2.3.4:9", false)),
            (b"PROXY TCP6 ::2 ::1 9 10\r\n".to_vec(), of("[::2]:9", false)),
            (b"PROXY UNKNOWN\r\n".to_vec(), of("", false)),
            (binary(&[0x20, 0, 0, 0]), of("", false)),
            (binary(&[0x21, 0x11, 0, 12, 1, 2, 3, 4, 5, 6, 7, 8, 0, 9, 0, 10]), of("1.2.3.4:9", false)),
            (
                binary(&[0x21, 0x11, 0, 16, 1, 2, 3, 4, 5, 6, 7, 8, 0, 9, 0, 10, 0x20, 0, 1, 1]),
                of("1.2.3.4:9", true),
            ),
        ] {
            let bytes = [&header[..], b"GET"].concat();
            let mut stream = &bytes[..];
            assert_eq!((read(&mut stream).await.unwrap(), stream), (expected, &b"GET"[..]));
            for len in 0..header.len() {
                assert!(read(&mut &header[..len]).await.is_err());
            }
        }
        for wrong in [
            b"GET / HTTP/1.1\r\n".to_vec(),
            b"PROXY TCP4 x y 1 2\r\n".to_vec(),
            binary(&[0x21, 0x11, 0, 1, 1]),
        ] {
            assert!(read(&mut &wrong[..]).await.is_err());
        }
    }
}

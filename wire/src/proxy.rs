//! The PROXY protocol, version 2: a header in which a proxy names the original client. Format:
//! <https://www.haproxy.org/download/2.9/doc/proxy-protocol.txt>, section 2.2.
//!
//! The header may also name the branch that the connection is meant for. Health checks alone cannot keep branches apart: a load
//! balancer takes every server for healthy until its first check, and a compute can change its branch between two checks.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bytes::{Buf, BytesMut};
use sql::error::{SqlError, SqlState};
use tokio::io::AsyncRead;

use super::startup::{OpeningError, fill};

pub(crate) const SIGNATURE: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
/// Signature, version and command, family, length.
const HEAD_BYTES: usize = 16;
/// Longest rest: addresses, and what else proxies tell.
const MAX_REST_BYTES: usize = 4096;

/// Type of the optional field PP2_TYPE_UNIQUE_ID, the one that every HAProxy since 2.2 can fill with a text.
pub(crate) const UNIQUE_ID: u8 = 5;
/// Prefix of that field when it names a branch.
pub(crate) const BRANCH_PREFIX: &[u8] = b"alluvium-branch=";

/// The origin of a connection.
#[derive(Debug, PartialEq, Eq)]
pub struct Origin {
    /// The client's address. A proxy that connects for a health check has its own.
    pub client: SocketAddr,
    /// The branch that the proxy's address belongs to, if its header names one.
    branch: Option<String>,
}

impl Origin {
    /// Refuses a connection that was meant for another branch than `served`.
    pub fn check_branch(&self, served: &str) -> Result<(), SqlError> {
        let Some(wanted) = self.branch.as_ref().filter(|wanted| *wanted != served) else { return Ok(()) };
        let message = format!("this compute does not serve branch {wanted:?}: connect again");
        Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message))
    }
}

/// Reads the header; `None` when the connection was closed before. Unless `is_trusted`, the header is optional and the address in it is
/// not used, because any client can send one. A branch in it always counts: it can only cause a refusal.
pub async fn origin<S: AsyncRead + Unpin>(
    stream: &mut S,
    input: &mut BytesMut,
    peer: SocketAddr,
    is_trusted: bool,
) -> Result<Option<Origin>, OpeningError> {
    let violation = |message: &str| OpeningError::Tell(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
    let unknown = || violation("this server takes connections from a proxy that speaks the PROXY protocol, version 2");
    // A client that comes by itself sends less than a header at first, and waits for an answer.
    for bytes in 1..=HEAD_BYTES {
        if !fill(stream, input, bytes).await? {
            return Ok(None);
        }
        if input.iter().zip(SIGNATURE).any(|(found, expected)| found != expected) {
            return if is_trusted { Err(unknown()) } else { Ok(Some(Origin { client: peer, branch: None })) };
        }
    }
    if input[12] >> 4 != 2 {
        return Err(unknown());
    }
    let (command, family) = (input[12] & 0xF, input[13]);
    let length = usize::from(u16::from_be_bytes([input[14], input[15]]));
    if length > MAX_REST_BYTES {
        return Err(violation("the proxy's header is too long"));
    }
    if !fill(stream, input, HEAD_BYTES + length).await? {
        return Ok(None);
    }
    let mut rest = input.split_to(HEAD_BYTES + length);
    rest.advance(HEAD_BYTES);
    let (client, mut fields): (SocketAddr, &[u8]) = match (command, family) {
        // Both ends' addresses, then both ports.
        (1, 0x11) if length >= 12 => {
            let client = Ipv4Addr::from(rest.get_u32());
            rest.advance(4);
            ((IpAddr::V4(client), rest.get_u16()).into(), &rest[2..])
        }
        (1, 0x21) if length >= 36 => {
            let client = Ipv6Addr::from(rest.get_u128());
            rest.advance(16);
            ((IpAddr::V6(client), rest.get_u16()).into(), &rest[2..])
        }
        (0 | 1, 0) => (peer, &rest[..]),
        (0, _) => (peer, &[]),
        _ => return Err(violation("the proxy's header names no address that this server knows")),
    };
    let mut branch = None;
    while let [kind, high, low, tail @ ..] = fields {
        let field = tail.split_at_checked(usize::from(u16::from_be_bytes([*high, *low])));
        let (value, tail) = field.ok_or_else(|| violation("a field of the proxy's header is truncated"))?;
        if let Some(name) = value.strip_prefix(BRANCH_PREFIX).filter(|_| *kind == UNIQUE_ID) {
            branch = Some(String::from_utf8_lossy(name).into_owned());
        }
        fields = tail;
    }
    if !is_trusted && branch.is_none() {
        return Err(violation("this server takes client addresses from a proxy only with --proxy-protocol"));
    }
    Ok(Some(Origin { client: if is_trusted { client } else { peer }, branch }))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(bytes: &[u8]) -> Result<Option<SocketAddr>, String> {
        let peer = SocketAddr::from(([127, 0, 0, 1], 9));
        let mut input = BytesMut::new();
        let mut stream = bytes;
        let found = origin(&mut stream, &mut input, peer, true).await.map_err(|error| format!("{error:?}"))?;
        Ok(found.map(|found| found.client))
    }

    fn header(command: u8, family: u8, rest: &[u8]) -> Vec<u8> {
        let length = (rest.len() as u16).to_be_bytes();
        [&SIGNATURE[..], &[0x20 | command, family], &length, rest].concat()
    }

    #[tokio::test]
    async fn the_client_is_whom_the_proxy_names() {
        let v4 = [203, 0, 113, 7, 10, 0, 0, 1, 0x30, 0x39, 0x15, 0x38];
        assert_eq!(read(&header(1, 0x11, &v4)).await, Ok(Some("203.0.113.7:12345".parse().unwrap())));
        let with_more = [&v4[..], &[4, 0, 1, 0]].concat();
        assert_eq!(read(&header(1, 0x11, &with_more)).await, Ok(Some("203.0.113.7:12345".parse().unwrap())));
        let v6 =
            [&[0x20, 1, 0xd, 0xb8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1][..], &[0; 16], &[0x30, 0x39, 0, 1]].concat();
        assert_eq!(read(&header(1, 0x21, &v6)).await, Ok(Some("[2001:db8::1]:12345".parse().unwrap())));
        assert_eq!(read(&header(0, 0, &[])).await, Ok(Some("127.0.0.1:9".parse().unwrap())));
        assert_eq!(read(&header(1, 0x11, &v4)[..20]).await, Ok(None));
        for wrong in [header(1, 0x11, &v4[..8]), header(1, 0x31, &v4), header(2, 0x11, &v4), vec![0; 40]] {
            assert!(read(&wrong).await.is_err(), "{wrong:?}");
        }
    }
}

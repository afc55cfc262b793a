//! The PROXY protocol, version 2: a header in which a proxy names the original client. Format:
//! <https://www.haproxy.org/download/2.9/doc/proxy-protocol.txt>, section 2.2.
//!
//! The header may also name the branch that the connection is meant for. Health checks alone cannot keep branches apart: a load
//! balancer takes every server for healthy until its first check, and a compute can change its branch between two checks.

use std::net::SocketAddr;

use alluvium_base::error::{SqlError, SqlState};
use bytes::{Buf, BytesMut};
use ppp::v2::{Addresses, Builder, Command, Header, ParseError, Protocol, TypeLengthValues, Version};
use tokio::io::AsyncRead;

use super::peer_user::Ends;
use super::startup::{OpeningError, fill};

/// The maximum length of the variable part of a PROXY header, which holds the addresses and the optional fields.
const MAX_REST_BYTES: usize = 4096;

/// Type of the optional field PP2_TYPE_UNIQUE_ID, the one that every HAProxy since 2.2 can fill with a text.
const UNIQUE_ID: u8 = 5;
/// The prefix of the field PP2_TYPE_UNIQUE_ID when it names a branch.
const BRANCH_PREFIX: &[u8] = b"alluvium-branch=";
/// The type of an empty field which says that the client must not be trusted because of its address. The type is from
/// the range for applications.
const NEEDS_PASSWORD: u8 = 0xE0;

/// The origin of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The client's address. For a proxy's health check, this is the proxy's own address.
    pub client: SocketAddr,
    /// The branch that the proxy's address belongs to, if its header names one.
    pub branch: Option<String>,
    /// The way by which the client has come.
    pub channel: Channel,
    /// The client's connection to a proxy. A [`proxy_header`] names none, because its sender has examined the client itself.
    pub proxied: Option<Ends>,
}

/// The way by which a client has come, with the facts that its authentication may rely on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channel {
    /// PostgreSQL's protocol over TCP.
    Native {
        /// Both the peer and the client that its header names are on loopback, and the header does not ask for a password.
        is_local: bool,
        /// Whether the address is the client's own, so that a rule with the method `trust` may rely on it.
        may_be_trusted: bool,
    },
    /// HTTP or WebSocket, to this process or to a gateway. The client's address proves nothing, because any
    /// web page can make a browser connect from there.
    Web {
        /// Whether the peer is not on loopback, so that a password in clear text needs TLS.
        needs_tls: bool,
    },
}

impl Channel {
    /// The channel of a web client whose bytes come from `peer`.
    pub fn web(peer: SocketAddr) -> Channel {
        Channel::Web { needs_tls: !is_loopback(peer) }
    }

    /// Fails with 28000 if the client's password would cross the network in clear text.
    pub fn check_encryption(self, is_encrypted: bool) -> Result<(), SqlError> {
        if self == (Channel::Web { needs_tls: true }) && !is_encrypted {
            let message = "a client that is not on loopback must use HTTPS";
            return Err(SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message));
        }
        Ok(())
    }
}

/// Whether an address is on loopback, also in the form that an IPv6 socket reports for IPv4.
pub fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// The rules for the PROXY header of one peer: whether it is trusted, and whether it is required.
#[derive(Clone, Copy)]
pub struct Policy {
    /// Whether the client address in the peer's PROXY header is trusted.
    pub is_trusted: bool,
    /// Whether a connection without a trusted PROXY header is refused.
    pub is_required: bool,
}

/// The header with which a process connects on behalf of a client. Without `is_local`, the client needs a password even where
/// loopback is trusted.
pub fn proxy_header(client: SocketAddr, branch: &str, is_local: bool) -> Vec<u8> {
    let client = SocketAddr::new(client.ip().to_canonical(), client.port());
    // No real connection has two equal addresses, so they mark the header as ours.
    Builder::with_addresses(Version::Two | Command::Proxy, Protocol::Stream, (client, client))
        .write_tlv(UNIQUE_ID, &[BRANCH_PREFIX, branch.as_bytes()].concat())
        .and_then(|header| if is_local { Ok(header) } else { header.write_tlv(NEEDS_PASSWORD, &[]) })
        .and_then(Builder::build)
        .expect("a branch's name is shorter than 64 KiB")
}

impl Origin {
    /// Refuses a connection that was meant for another branch than `served`.
    pub fn check_branch(&self, served: &str) -> Result<(), SqlError> {
        let Some(wanted) = self.branch.as_ref().filter(|wanted| *wanted != served) else { return Ok(()) };
        let message = format!("this compute node does not serve branch {wanted:?}: connect again");
        Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message))
    }
}

/// Reads the header; `None` when the connection was closed before. The address in it is used only if the peer is trusted,
/// because any client can send one. A branch and a demand for a password always count: they can only cause a refusal.
pub async fn origin<S: AsyncRead + Unpin>(
    stream: &mut S,
    input: &mut BytesMut,
    peer: SocketAddr,
    Policy { is_trusted, is_required }: Policy,
) -> Result<Option<Origin>, OpeningError> {
    let violation = |message: &str| OpeningError::Tell(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
    let unknown = || violation("this server requires a PROXY protocol version 2 header");
    // A client that comes by itself sends less than a header at first, and waits for an answer.
    let header = loop {
        match Header::try_from(&input[..]) {
            Ok(header) if header.length() <= MAX_REST_BYTES => break header.to_owned(),
            Err(ParseError::Incomplete(_) | ParseError::Partial(_, ..=MAX_REST_BYTES)) => {}
            Ok(_) | Err(ParseError::Partial(..)) => return Err(violation("the PROXY header is too long")),
            Err(ParseError::Prefix) if !is_required => {
                let channel = Channel::Native { is_local: is_loopback(peer), may_be_trusted: true };
                return Ok(Some(Origin { client: peer, branch: None, channel, proxied: None }));
            }
            Err(_) => return Err(unknown()),
        }
        if !fill(stream, input, input.len() + 1).await? {
            return Ok(None);
        }
    };
    input.advance(header.len());
    let (client, fields): (SocketAddr, &[u8]) = match (header.command, header.protocol, header.addresses) {
        (Command::Proxy, Protocol::Stream, Addresses::IPv4(ends)) => {
            ((ends.source_address, ends.source_port).into(), header.tlv_bytes())
        }
        (Command::Proxy, Protocol::Stream, Addresses::IPv6(ends)) => {
            ((ends.source_address, ends.source_port).into(), header.tlv_bytes())
        }
        // Without an address family, `ppp` takes the fields for addresses.
        (_, Protocol::Unspecified, Addresses::Unspecified) => (peer, header.address_bytes()),
        (Command::Local, ..) => (peer, &[]),
        _ => return Err(violation("unsupported address family in the PROXY header")),
    };
    let dialed: Option<SocketAddr> = match header.addresses {
        Addresses::IPv4(ends) => Some((ends.destination_address, ends.destination_port).into()),
        Addresses::IPv6(ends) => Some((ends.destination_address, ends.destination_port).into()),
        _ => None,
    };
    // A header without addresses hides its client. The result then describes no socket, and so no user.
    let proxied = (dialed != Some(client)).then(|| Ends { client, server: dialed.unwrap_or(client) });
    let mut branch = None;
    let mut needs_password = false;
    for field in TypeLengthValues::from(fields) {
        let field = field.map_err(|_| violation("a field of the PROXY header is truncated"))?;
        if let Some(name) = field.value.strip_prefix(BRANCH_PREFIX).filter(|_| field.kind == UNIQUE_ID) {
            branch = Some(String::from_utf8_lossy(name).into_owned());
        }
        needs_password |= field.kind == NEEDS_PASSWORD;
    }
    if !is_trusted && (is_required || branch.is_none()) {
        return Err(violation("this server accepts client addresses only from its --trusted-proxies"));
    }
    let may_be_trusted =
        !needs_password && if is_loopback(client) { is_loopback(peer) } else { is_trusted && client != peer };
    let client = if is_trusted { client } else { peer };
    let is_local = is_loopback(peer) && is_loopback(client) && !needs_password;
    Ok(Some(Origin { client, branch, channel: Channel::Native { is_local, may_be_trusted }, proxied }))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(bytes: &[u8]) -> Result<Option<SocketAddr>, String> {
        let peer = SocketAddr::from(([127, 0, 0, 1], 9));
        let mut input = BytesMut::new();
        let mut stream = bytes;
        let found = origin(&mut stream, &mut input, peer, Policy { is_trusted: true, is_required: true })
            .await
            .map_err(|error| format!("{error:?}"))?;
        Ok(found.map(|found| found.client))
    }

    fn header(command: u8, family: u8, rest: &[u8]) -> Vec<u8> {
        let length = (rest.len() as u16).to_be_bytes();
        [ppp::v2::PROTOCOL_PREFIX, &[0x20 | command, family], &length, rest].concat()
    }

    #[tokio::test]
    async fn a_header_cannot_make_a_client_local() {
        let near = SocketAddr::from(([127, 0, 0, 1], 9));
        let far = SocketAddr::from(([203, 0, 113, 7], 9));
        for (peer, is_trusted, named, may_be_local, expected) in [
            (near, true, near, true, (near, true)),
            (near, true, far, true, (far, false)),
            (near, false, near, false, (near, false)),
            (far, true, near, true, (near, false)),
            (far, false, near, true, (far, false)),
        ] {
            let header = proxy_header(named, "main", may_be_local);
            let policy = Policy { is_trusted, is_required: false };
            let found = origin(&mut &header[..], &mut BytesMut::new(), peer, policy).await.unwrap().unwrap();
            let Channel::Native { is_local, may_be_trusted } = found.channel else { panic!("{found:?}") };
            assert_eq!((found.client, is_local), expected, "{peer} {is_trusted} {named} {may_be_local}");
            assert_eq!(may_be_trusted, peer == near && is_trusted, "{peer} {is_trusted} {named}");
            assert!(found.check_branch("main").is_ok() && found.check_branch("other").is_err());
        }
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
        let too_long = header(0, 0, &[0; MAX_REST_BYTES + 2]);
        assert!(read(&too_long).await.is_err() && read(&too_long[..16]).await.is_err());
        assert!(read(&header(0, 0, &[UNIQUE_ID, 0, 9])).await.is_err(), "fields count without an address too");
        for wrong in [header(1, 0x11, &v4[..8]), header(1, 0x31, &v4), header(2, 0x11, &v4), vec![0; 40]] {
            assert!(read(&wrong).await.is_err(), "{wrong:?}");
        }
    }
}

//! inet and cidr: an address of IPv4 or IPv6 with the length of its network's prefix.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::cmp::Ordering;
use std::io::Write;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::text::{TextSink, put_integer};

/// The length of the longest text of an IPv6 address.
const MAX_ADDRESS_BYTES: usize = 45;

/// A value of inet or cidr; the type says which.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Inet {
    pub address: IpAddr,
    /// Bits of the network's prefix.
    pub bits: u8,
}

fn invalid(type_name: &str, text: &str) -> SqlError {
    crate::text::invalid_input(type_name, text)
}

impl Inet {
    /// Parses the address and the port in text such as `127.0.0.1:5432` or `[::1]:5432`. A missing part is `None`.
    pub fn with_port(text: &str) -> (Option<Arc<Self>>, Option<i32>) {
        let Some((address, port)) = text.rsplit_once(':') else { return (None, None) };
        let address = address.trim_start_matches('[').trim_end_matches(']');
        (Self::parse(address, false).ok().map(Arc::new), port.parse().ok())
    }

    /// Returns the number of bits in an address of this value's family.
    pub fn width(&self) -> u8 {
        if self.address.is_ipv4() { 32 } else { 128 }
    }

    /// The address as a number, in the lowest `width` bits.
    pub fn number(&self) -> u128 {
        match self.address {
            IpAddr::V4(address) => u32::from(address).into(),
            IpAddr::V6(address) => u128::from(address),
        }
    }

    /// Returns a value with the same family and prefix length, but with the given address.
    #[must_use]
    pub fn with_number(&self, number: u128) -> Self {
        let address = match self.address {
            IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::from(number as u32)),
            IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::from(number)),
        };
        Self { address, ..*self }
    }

    /// The bits of a prefix of the given length.
    pub fn mask(&self, bits: u8) -> u128 {
        let width = self.width();
        let all = if width == 32 { u128::from(u32::MAX) } else { u128::MAX };
        let host = u32::from(width - bits);
        if host == 128 { 0 } else { all >> host << host }
    }

    /// The network: host bits are zero.
    #[must_use]
    pub fn network(&self) -> Self {
        self.with_number(self.number() & self.mask(self.bits))
    }

    /// Whether the first `bits` bits of both addresses agree.
    pub fn shares_prefix(&self, other: &Self, bits: u8) -> bool {
        self.address.is_ipv4() == other.address.is_ipv4() && (self.number() ^ other.number()) & self.mask(bits) == 0
    }

    /// Parses text such as `192.168.1.5/24`. Omitted trailing octets are zero. An abbreviated cidr without a prefix
    /// length gets the prefix of its address class, extended to cover all written octets.
    pub fn parse(text: &str, cidr: bool) -> Result<Self> {
        // Most values are the four numbers of a host.
        if let Ok(address) = text.parse::<Ipv4Addr>() {
            return Ok(Inet { address: address.into(), bits: 32 });
        }
        let name = if cidr { "cidr" } else { "inet" };
        let refuse = || invalid(name, text);
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => {
                let digits = !prefix.is_empty() && prefix.bytes().all(|byte| byte.is_ascii_digit());
                (address, Some(prefix.parse::<u8>().ok().filter(|_| digits).ok_or_else(refuse)?))
            }
            None => (text, None),
        };
        let parsed = if address.contains(':') {
            let address: Ipv6Addr = address.parse().map_err(|_| refuse())?;
            Inet { address: address.into(), bits: prefix.unwrap_or(128) }
        } else {
            let octets: Option<Vec<u8>> =
                address.split('.').map(|octet| octet.parse().ok().filter(|_| !octet.starts_with('+'))).collect();
            let octets = octets.filter(|octets| octets.len() <= 4).ok_or_else(refuse)?;
            let mut bytes = [0; 4];
            bytes[..octets.len()].copy_from_slice(&octets);
            let bits = match prefix {
                Some(bits) => bits,
                None if octets.len() == 4 => 32,
                None if cidr => {
                    // By the class of the address, and not less than what was written.
                    let class = match bytes[0] {
                        240.. => 32,
                        224.. => 8,
                        192.. => 24,
                        128.. => 16,
                        _ => 8,
                    };
                    class.max(octets.len() as u8 * 8)
                }
                None => return Err(refuse()),
            };
            Inet { address: Ipv4Addr::from(bytes).into(), bits }
        };
        if parsed.bits > parsed.width() {
            return Err(refuse());
        }
        if cidr && parsed.network() != parsed {
            let error = SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("invalid cidr value: \"{text}\""));
            return Err(error.with_detail("Value has bits set to right of mask."));
        }
        Ok(parsed)
    }

    /// Appends the address. The prefix length is included if `always` is set, or if the prefix is shorter than the
    /// address.
    pub fn format(&self, always: bool, out: &mut impl TextSink) {
        match self.address {
            IpAddr::V4(address) => {
                let [first, others @ ..] = address.octets();
                put_integer(first.into(), out);
                for octet in others {
                    out.push('.');
                    put_integer(octet.into(), out);
                }
            }
            IpAddr::V6(address) => {
                let parts = address.segments();
                let mut text = std::io::Cursor::new([0; MAX_ADDRESS_BYTES]);
                // Addresses that hold one of IPv4 show it.
                let written = if parts[..6] == [0; 6] && parts[6] != 0 {
                    write!(text, "::{}", Ipv4Addr::from(u128::from(address) as u32))
                } else {
                    write!(text, "{address}")
                };
                written.expect("the buffer holds any address");
                out.push_ascii(&text.get_ref()[..text.position() as usize]);
            }
        }
        if always || self.bits != self.width() {
            out.push('/');
            put_integer(self.bits.into(), out);
        }
    }

    /// Encodes the value in PostgreSQL's binary format: family, prefix length, cidr flag, address length and address.
    pub fn to_wire(self, cidr: bool) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.put_wire(cidr, &mut bytes);
        bytes
    }

    /// Appends what [`Inet::to_wire`] returns.
    pub(crate) fn put_wire(self, cidr: bool, out: &mut Vec<u8>) {
        let mut put = |family, address: &[u8]| {
            out.extend_from_slice(&[family, self.bits, u8::from(cidr), address.len() as u8]);
            out.extend_from_slice(address);
        };
        match self.address {
            IpAddr::V4(address) => put(2, &address.octets()),
            IpAddr::V6(address) => put(3, &address.octets()),
        }
    }

    /// Reads what [`Inet::to_wire`] writes.
    pub fn from_wire(bytes: &[u8]) -> Option<Self> {
        let (head, address) = bytes.split_first_chunk::<4>()?;
        let address = match (head[0], address.len()) {
            (2, 4) => IpAddr::from(<[u8; 4]>::try_from(address).ok()?),
            (3, 16) => IpAddr::from(<[u8; 16]>::try_from(address).ok()?),
            _ => return None,
        };
        let inet = Self { address, bits: head[1] };
        (usize::from(head[3]) == bytes.len() - 4 && inet.bits <= inet.width()).then_some(inet)
    }
}

/// IPv4 before IPv6; networks by their common prefix, the wider first; then by address.
impl Ord for Inet {
    fn cmp(&self, other: &Self) -> Ordering {
        if self.address.is_ipv4() != other.address.is_ipv4() {
            return self.width().cmp(&other.width());
        }
        let common = self.mask(self.bits.min(other.bits));
        (self.number() & common)
            .cmp(&(other.number() & common))
            .then(self.bits.cmp(&other.bits))
            .then(self.number().cmp(&other.number()))
    }
}

impl PartialOrd for Inet {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

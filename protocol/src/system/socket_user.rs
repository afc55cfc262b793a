//! The user of a TCP socket on Linux, from `sock_diag(7)` or else from the tables in `/proc/net`.
//!
//! A socket that has been closed has no inode, and may be listed as root's whoever has opened it. It has no user here.

use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Protocol, Socket, Type};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// The sizes of `nlmsghdr`, and of a request with it.
const HEADER_BYTES: usize = 16;
const REQUEST_BYTES: u32 = 72;
/// The offsets of fields in `inet_diag_msg`.
const REMOTE_PORT_AT: usize = 6;
const USER_AT: usize = 64;
const INODE_AT: usize = 68;

/// Returns the user of the socket that is bound to `local` and connected to `remote`.
pub(crate) async fn socket_user(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let user = match ask_kernel(local, remote) {
        Ok(user) => user,
        // Sandboxes and emulators lack the interface. The kernel takes milliseconds to write the tables.
        // UNSUPERVISED: the task only reads two files, before a session exists.
        Err(_) => tokio::task::spawn_blocking(move || search_tables(local, remote)).await.ok()?,
    };
    user.filter(|user| !stands_for_unmapped_users(*user))
}

fn ask_kernel(local: SocketAddr, remote: SocketAddr) -> io::Result<Option<u32>> {
    let protocol = Some(Protocol::from(libc::NETLINK_SOCK_DIAG));
    let mut socket = Socket::new(Domain::from(libc::AF_NETLINK), Type::DGRAM.nonblocking(), protocol)?;
    let family = if local.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let request = [
        &REQUEST_BYTES.to_ne_bytes()[..],
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &(libc::NLM_F_REQUEST as u16).to_ne_bytes(),
        // The sequence number and the sender.
        &[0; 8],
        &[family as u8, libc::IPPROTO_TCP as u8, 0, 0],
        // All states.
        &[0xFF; 4],
        &local.port().to_be_bytes(),
        &remote.port().to_be_bytes(),
        &padded(local.ip()),
        &padded(remote.ip()),
        // Any interface, and no cookie.
        &[0; 4],
        &[0xFF; 8],
    ];
    // The kernel has queued its answer when this call returns.
    socket.send(&request.concat())?;
    let mut answer = [0; 1024];
    let length = socket.read(&mut answer)?;
    if length < HEADER_BYTES + INODE_AT + 4 || answer[4..6] != SOCK_DIAG_BY_FAMILY.to_ne_bytes() {
        return Err(ErrorKind::NotFound.into());
    }
    let found = &answer[HEADER_BYTES..];
    let number = |at: usize| u32::from_ne_bytes(*found[at..].first_chunk().expect("the length has been checked"));
    // Without such a connection, the kernel describes a listener at the local address.
    let is_connected = remote.port() != 0 && found[REMOTE_PORT_AT..].starts_with(&remote.port().to_be_bytes());
    Ok((is_connected && number(INODE_AT) != 0).then(|| number(USER_AT)))
}

fn padded(address: IpAddr) -> [u8; 16] {
    match address {
        IpAddr::V4(address) => (u128::from(address.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(address) => address.octets(),
    }
}

fn search_tables(local: SocketAddr, remote: SocketAddr) -> Option<u32> {
    let user_in = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [_, own, other, _, _, _, _, user, _, inode, ..] = fields[..] else { return None };
        let is_wanted = table_address(own)? == local && table_address(other)? == remote && inode != "0";
        user.parse::<u32>().ok().filter(|_| is_wanted)
    };
    let mut tables =
        ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|path| std::fs::read_to_string(path).ok());
    tables.find_map(|table| table.lines().find_map(user_in))
}

/// Reads an address of a table, which consists of hexadecimal words in the machine's byte order.
fn table_address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut bytes = Vec::new();
    for at in (0..words.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    }
    let address = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(short) => IpAddr::from(short),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?).to_canonical(),
    };
    Some(SocketAddr::new(address, u16::from_str_radix(port, 16).ok()?))
}

/// Whether this is the ID that a user namespace shows for all the users that it does not map.
fn stands_for_unmapped_users(user: u32) -> bool {
    const USUAL_OVERFLOW_ID: u32 = 65_534;
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    user != 0
        && user == read("/proc/sys/kernel/overflowuid").trim().parse().unwrap_or(USUAL_OVERFLOW_ID)
        && !read("/proc/self/uid_map").split_whitespace().eq(["0", "0", "4294967295"])
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn the_tables_name_the_user_of_an_open_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let socket = TcpStream::connect(server).unwrap();
        let client = socket.local_addr().unwrap();
        // SAFETY: the call takes no arguments.
        assert_eq!(super::search_tables(client, server), Some(unsafe { libc::geteuid() }));
        drop(socket);
        assert_eq!(super::search_tables(client, server), None);
    }
}

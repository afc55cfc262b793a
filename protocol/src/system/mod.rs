//! The options and events of sockets that differ between operating systems.

#[cfg(target_os = "linux")]
mod socket_user;

use std::io;
use std::time::Duration;

use socket2::Socket;

#[cfg(target_os = "linux")]
pub(crate) use self::socket_user::socket_user;

/// The event of `poll(2)` for a peer that has closed its sending side. Other systems report that as `POLLHUP`.
#[cfg(target_os = "linux")]
pub(crate) const PEER_CLOSED: libc::c_short = libc::POLLRDHUP;
#[cfg(not(target_os = "linux"))]
pub(crate) const PEER_CLOSED: libc::c_short = libc::POLLHUP;

/// Sets the time after which unacknowledged data breaks a connection. Only Linux has this option.
pub(crate) fn set_user_timeout(_socket: &Socket, _timeout: Duration) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    _socket.set_tcp_user_timeout(Some(_timeout))?;
    Ok(())
}

pub(crate) const KNOWS_SOCKET_USERS: bool = cfg!(target_os = "linux");

/// Returns the user of a TCP socket, which only Linux reports.
#[cfg(not(target_os = "linux"))]
pub(crate) async fn socket_user(_local: std::net::SocketAddr, _remote: std::net::SocketAddr) -> Option<u32> {
    None
}

//! The options and events of sockets that differ between operating systems.

use std::io;
use std::time::Duration;

use socket2::Socket;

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

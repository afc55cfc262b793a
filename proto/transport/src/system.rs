//! The options of sockets that differ between operating systems.

use std::io;
use std::time::Duration;

use socket2::Socket;

/// Sets the time after which unacknowledged data breaks a connection. Only Linux has this option.
pub(crate) fn set_user_timeout(_socket: &Socket, _timeout: Duration) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    _socket.set_tcp_user_timeout(Some(_timeout))?;
    Ok(())
}

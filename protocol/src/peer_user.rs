//! The user of the operating system at the other end of a TCP connection on loopback.

use std::net::SocketAddr;

use crate::proxy::is_loopback;
use crate::system;

/// The two addresses of a TCP connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    /// The address of the side that has connected.
    pub client: SocketAddr,
    /// The address to which it has connected.
    pub server: SocketAddr,
}

impl Ends {
    /// Whether this operating system tells the users of sockets.
    pub const HAVE_KNOWN_USERS: bool = system::KNOWS_SOCKET_USERS;

    /// Whether the client's socket is open on this machine, and belongs to the user of this process or to root. A user that cannot
    /// be learnt is neither.
    pub async fn is_from_owner(self) -> bool {
        if !is_loopback(self.client) || !is_loopback(self.server) {
            return false;
        }
        let canonical = |address: SocketAddr| SocketAddr::new(address.ip().to_canonical(), address.port());
        let user = system::socket_user(canonical(self.client), canonical(self.server)).await;
        // SAFETY: the call takes no arguments, and cannot fail.
        user.is_some_and(|user| user == 0 || user == unsafe { libc::geteuid() })
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[tokio::test]
    async fn only_an_open_socket_has_an_owner() {
        for host in ["127.0.0.1:0", "[::1]:0"] {
            let Ok(listener) = TcpListener::bind(host) else { continue };
            let server = listener.local_addr().unwrap();
            let socket = TcpStream::connect(server).unwrap();
            let (_accepted, client) = listener.accept().unwrap();
            assert!(Ends { client, server }.is_from_owner().await, "{host}");
            // The kernel answers with a listener if no connection fits.
            assert!(!Ends { client: server, server }.is_from_owner().await, "{host}");
            // The kernel may report a closed socket as root's.
            drop(socket);
            assert!(!Ends { client, server }.is_from_owner().await, "{host}");
        }
    }
}

//! The bound on connections whose callers have not shown the cluster token.
//!
//! Any host that reaches a port can open connections, and each takes a file descriptor. A new connection therefore closes the oldest
//! one that is still waiting for its admission, once there are [`MAX_WAITING`]. A process of the cluster shows the token in its first
//! message, so it is delayed by no number of silent connections, and it is never closed afterwards.

use std::collections::VecDeque;
use std::io::Result;
use std::net::Shutdown;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use socket2::{SockRef, Socket};
use tokio::net::TcpStream;

/// The maximum number of unauthenticated connections on one port. It must be well below a log node's limit on framed
/// connections.
pub const MAX_WAITING: usize = if cfg!(test) { 8 } else { 256 };

/// A second descriptor of a connection's socket, until the connection is admitted. It can end the connection whichever task serves it.
type Handle = Mutex<Option<Socket>>;

/// A connection's entry in the list of unauthenticated connections. Clones share the entry, and the connection stays
/// open while any clone exists.
#[derive(Clone)]
pub struct Admission(Arc<Handle>);

impl Admission {
    /// Notes that the caller has shown the token.
    pub fn grant(&self) {
        self.0.lock().take();
    }
}

/// The waiting connections of a port, the oldest first.
#[derive(Default)]
pub(crate) struct Waiting(VecDeque<Weak<Handle>>);

impl Waiting {
    /// Adds a connection, and closes the oldest one if there is no room.
    pub fn add(&mut self, stream: &TcpStream) -> Result<Admission> {
        self.0.retain(|handle| handle.upgrade().is_some_and(|handle| handle.lock().is_some()));
        if self.0.len() >= MAX_WAITING
            && let Some(oldest) = self.0.pop_front().and_then(|handle| handle.upgrade())
            && let Some(socket) = oldest.lock().take()
        {
            // This fails only if the peer has closed the connection already.
            let _ = socket.shutdown(Shutdown::Both);
        }
        let handle = Arc::new(Mutex::new(Some(SockRef::from(stream).try_clone()?)));
        self.0.push_back(Arc::downgrade(&handle));
        Ok(Admission(handle))
    }
}

#[cfg(test)]
mod tests {
    use futures::StreamExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tonic::Request;
    use tonic::transport::server::Connected;

    use super::*;
    use crate::listener::incoming_calls;
    use crate::secret::Secret;

    #[tokio::test]
    async fn only_a_connection_without_the_token_gives_way() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let secret = Secret::new("token");
        let mut incoming = incoming_calls(listener, &secret);
        let mut connections = Vec::new();
        for number in 0..10 * MAX_WAITING {
            let mut caller = TcpStream::connect(address).await.unwrap();
            caller.write_all(b"P").await.unwrap();
            let served = incoming.next().await.unwrap().unwrap();
            let mut request = Request::new(());
            request.extensions_mut().insert(served.connect_info());
            let shown = if number == 0 { secret.clone() } else { Secret::new("wrong") };
            assert_eq!(crate::secret::tests::send(request, &shown, &secret).is_ok(), number == 0);
            connections.push((caller, served));
        }
        for (number, (caller, served)) in connections.iter_mut().enumerate() {
            let is_open = served.write_all(b"x").await.is_ok();
            assert_eq!(is_open, number == 0 || number >= 9 * MAX_WAITING, "connection {number}");
            assert_eq!(caller.read_u8().await.is_ok(), is_open, "connection {number}");
        }
    }
}

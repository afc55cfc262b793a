//! [`Stream`]: the bytes of a client's connection, by whichever way it has come.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};

use alluvium_base::connection::Encryption;
use rustls::ProtocolVersion;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;

use crate::gateway::trunk::{Channel, ChannelWatch};
use crate::peer_user::Ends;
use crate::proxy::Origin;
use crate::socket::{ClientStream, Socket};
use crate::tls::{ALPN_PROTOCOL, Tls};
use crate::web::WebStream;

/// A client's connection, encrypted or not.
pub enum Stream {
    /// A TCP connection.
    Plain(ClientStream),
    /// A TLS session, with the channel binding data of its certificate.
    Encrypted(Box<TlsStream<ClientStream>>, Option<Vec<u8>>),
    /// A connection whose bytes stay in memory, as in the simulator.
    Memory(tokio::io::DuplexStream),
    /// A connection of a [`WebEntrance`](crate::web::WebEntrance). It counts as encrypted if its client uses HTTPS.
    Web(WebStream),
    /// A connection of a gateway. It reports the encryption between the gateway and its client, and not its own.
    Gateway(Box<Stream>, Arc<crate::gateway::Client>),
    /// A channel of a gateway's trunk, which stands for a connection of that gateway.
    Shared(Channel, Arc<Carrier>),
    /// The connection was lost during the TLS handshake.
    Lost,
}

/// The facts about the connection of a trunk, which hold for all its channels.
pub struct Carrier {
    /// The origin that the connection's PROXY header has given.
    pub origin: Origin,
    /// Whether the connection uses TLS.
    pub is_encrypted: bool,
    /// The connection's socket.
    pub socket: Arc<Socket>,
}

impl Stream {
    /// Runs the TLS handshake that the client has requested. `begun` is the part of it that has been read already.
    pub async fn encrypt(&mut self, tls: &Tls, begun: Vec<u8>) -> io::Result<()> {
        let Stream::Plain(mut plain) = std::mem::replace(self, Stream::Lost) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        plain.put_back(begun);
        let encrypted = tls.postgres_acceptor.accept(plain).await?;
        *self = Stream::Encrypted(Box::new(encrypted), tls.binding.clone());
        Ok(())
    }

    /// Whether the client has chosen PostgreSQL's protocol in its TLS handshake.
    pub fn has_negotiated_protocol(&self) -> bool {
        matches!(self, Stream::Encrypted(encrypted, _) if encrypted.get_ref().1.alpn_protocol() == Some(ALPN_PROTOCOL))
    }

    /// The host name that the client has sent in its TLS handshake, in lower case.
    pub fn server_name(&self) -> Option<&str> {
        match self {
            Stream::Encrypted(encrypted, _) => encrypted.get_ref().1.server_name(),
            Stream::Web(web) => web.client.server_name(),
            _ => None,
        }
    }

    /// The channel binding data of the server's certificate.
    pub fn binding(&self) -> Option<&[u8]> {
        match self {
            Stream::Encrypted(_, binding) => binding.as_deref(),
            Stream::Gateway(_, client) => client.binding.as_deref(),
            _ => None,
        }
    }

    /// Whether the client uses TLS.
    pub fn is_encrypted(&self) -> bool {
        match self {
            Stream::Encrypted(..) => true,
            Stream::Gateway(_, client) => client.encryption.is_some(),
            Stream::Shared(_, carrier) => carrier.is_encrypted,
            Stream::Web(web) => web.client.encryption().is_some(),
            Stream::Plain(_) | Stream::Memory(_) | Stream::Lost => false,
        }
    }

    /// The TLS session, with the names that OpenSSL has for its version and cipher.
    pub fn encryption(&self) -> Option<Encryption> {
        if let Stream::Web(web) = self {
            return web.client.encryption().cloned();
        }
        if let Stream::Gateway(_, client) = self {
            return client.encryption.clone();
        }
        let Stream::Encrypted(encrypted, _) = self else { return None };
        let session = encrypted.get_ref().1;
        let version = if session.protocol_version()? == ProtocolVersion::TLSv1_3 { "TLSv1.3" } else { "TLSv1.2" };
        let cipher = format!("{:?}", session.negotiated_cipher_suite()?.suite());
        let bits = if cipher.contains("AES_128") { 128 } else { 256 };
        let certificate = session.peer_certificates().and_then(|chain| crate::certificate::names(chain.first()?));
        Some(Encryption { version, cipher: cipher.replace("TLS13_", "TLS_"), bits, certificate })
    }

    /// Whether the user of this process, or root, has opened every connection between the client and this stream. A proxy or a
    /// gateway of that user thus lends its identity to no other user.
    pub async fn is_from_owner(&self, origin: &Origin) -> bool {
        let (own, to_gateway) = match self {
            Stream::Gateway(own, client) => {
                (&**own, Some(client.reached.parse().ok().map(|server| Ends { client: client.address, server })))
            }
            own => (own, None),
        };
        let direct = match own.link() {
            Some(Link::Own(socket) | Link::Shared { socket, .. }) => socket.ends(),
            // Only this process can open a connection in memory.
            _ => return matches!(own, Stream::Memory(_)),
        };
        for ends in [Some(direct), origin.proxied.map(Some), to_gateway].into_iter().flatten() {
            match ends {
                Some(ends) if ends.is_from_owner().await => {}
                _ => return false,
            }
        }
        true
    }

    /// Returns the means to find out whether the client has left.
    pub fn link(&self) -> Option<Link> {
        match self {
            Stream::Plain(plain) => Some(Link::Own(plain.socket().clone())),
            Stream::Encrypted(encrypted, _) => Some(Link::Own(encrypted.get_ref().0.socket().clone())),
            Stream::Web(web) => Some(Link::Web { socket: web.client.socket().clone(), interest: web.interest.clone() }),
            Stream::Gateway(inner, _) => inner.link(),
            Stream::Shared(channel, carrier) => {
                Some(Link::Shared { socket: carrier.socket.clone(), channel: channel.watch() })
            }
            Stream::Memory(_) | Stream::Lost => None,
        }
    }
}

impl AsyncRead for Stream {
    #[inline]
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_read(context, out),
            Stream::Gateway(inner, _) => Pin::new(&mut **inner).poll_read(context, out),
            Stream::Shared(channel, _) => Pin::new(channel).poll_read(context, out),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_read(context, out),
            Stream::Memory(memory) | Stream::Web(WebStream { bytes: memory, .. }) => {
                Pin::new(memory).poll_read(context, out)
            }
            Stream::Lost => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncWrite for Stream {
    #[inline]
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_write(context, bytes),
            Stream::Gateway(inner, _) => Pin::new(&mut **inner).poll_write(context, bytes),
            Stream::Shared(channel, _) => Pin::new(channel).poll_write(context, bytes),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_write(context, bytes),
            Stream::Memory(memory) | Stream::Web(WebStream { bytes: memory, .. }) => {
                Pin::new(memory).poll_write(context, bytes)
            }
            Stream::Lost => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }

    #[inline]
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_flush(context),
            Stream::Gateway(inner, _) => Pin::new(&mut **inner).poll_flush(context),
            Stream::Shared(channel, _) => Pin::new(channel).poll_flush(context),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_flush(context),
            Stream::Memory(memory) | Stream::Web(WebStream { bytes: memory, .. }) => {
                Pin::new(memory).poll_flush(context)
            }
            Stream::Lost => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_shutdown(context),
            Stream::Gateway(inner, _) => Pin::new(&mut **inner).poll_shutdown(context),
            Stream::Shared(channel, _) => Pin::new(channel).poll_shutdown(context),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_shutdown(context),
            Stream::Memory(memory) | Stream::Web(WebStream { bytes: memory, .. }) => {
                Pin::new(memory).poll_shutdown(context)
            }
            Stream::Lost => Poll::Ready(Ok(())),
        }
    }
}

/// The connection between a session and its client.
pub enum Link {
    /// A socket that the session itself reads and writes.
    Own(Arc<Socket>),
    /// A socket that belongs to the HTTP server. That server can also give up the session while the socket stays open, by dropping
    /// its [`Interest`](crate::web::Interest).
    Web {
        /// The client's socket.
        socket: Arc<Socket>,
        /// The interest, which cannot be upgraded once it has been dropped.
        interest: Weak<()>,
    },
    /// A channel of a trunk, which can end while the socket stays open.
    Shared {
        /// The trunk's socket.
        socket: Arc<Socket>,
        /// The session's channel.
        channel: ChannelWatch,
    },
}

impl Link {
    /// The socket, if the session may wait for it and change its options.
    #[inline]
    pub fn own_socket(&self) -> Option<&Arc<Socket>> {
        match self {
            Link::Own(socket) => Some(socket),
            Link::Web { .. } | Link::Shared { .. } => None,
        }
    }

    /// The socket whose end shows that the client has left.
    pub fn socket(&self) -> &Socket {
        let (Link::Own(socket) | Link::Web { socket, .. } | Link::Shared { socket, .. }) = self;
        socket
    }

    /// Whether the HTTP server or the gateway has left the session, although the socket may be open.
    pub fn is_given_up(&self) -> bool {
        match self {
            Link::Own(_) => false,
            Link::Web { interest, .. } => interest.strong_count() == 0,
            Link::Shared { channel, .. } => channel.has_peer_left(),
        }
    }
}

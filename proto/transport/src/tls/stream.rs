//! A connection between two processes of a cluster, encrypted or not.

use std::io::{IoSlice, Result};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

use super::encrypted::Encrypted;
use super::session::Session;

/// A connection between two processes of a cluster, with or without encryption.
pub enum TierStream {
    /// An unencrypted TCP connection.
    Plain(TcpStream),
    /// A TLS connection.
    Encrypted(Arc<Encrypted>),
}

/// A connection that is registered with no runtime, so that it can move to another runtime.
pub struct Detached {
    pub(super) socket: std::net::TcpStream,
    pub(super) session: Option<Box<Session>>,
}

impl Detached {
    /// Registers the connection with the current runtime. Must be called within a tokio runtime.
    pub fn attach(self) -> Result<TierStream> {
        let socket = TcpStream::from_std(self.socket)?;
        Ok(match self.session {
            None => TierStream::Plain(socket),
            Some(session) => TierStream::encrypted(socket, *session),
        })
    }
}

impl TierStream {
    pub(super) fn encrypted(socket: TcpStream, session: Session) -> TierStream {
        TierStream::Encrypted(Arc::new(Encrypted { socket, session: Mutex::new(session) }))
    }

    pub fn socket(&self) -> &TcpStream {
        match self {
            TierStream::Plain(socket) => socket,
            TierStream::Encrypted(encrypted) => &encrypted.socket,
        }
    }

    pub fn detach(self) -> Result<Detached> {
        match self {
            TierStream::Plain(socket) => Ok(Detached { socket: socket.into_std()?, session: None }),
            TierStream::Encrypted(encrypted) => {
                let Encrypted { socket, session } =
                    Arc::into_inner(encrypted).expect("a stream that is not split has one owner");
                Ok(Detached { socket: socket.into_std()?, session: Some(Box::new(session.into_inner())) })
            }
        }
    }

    pub fn into_split(self) -> (ReadHalf, WriteHalf) {
        match self {
            TierStream::Plain(socket) => {
                let (read, write) = socket.into_split();
                (ReadHalf::Plain(read), WriteHalf::Plain(write))
            }
            TierStream::Encrypted(encrypted) => {
                (ReadHalf::Encrypted(encrypted.clone()), WriteHalf::Encrypted(encrypted))
            }
        }
    }
}

pub enum ReadHalf {
    Plain(OwnedReadHalf),
    Encrypted(Arc<Encrypted>),
}

pub enum WriteHalf {
    Plain(OwnedWriteHalf),
    Encrypted(Arc<Encrypted>),
}

impl WriteHalf {
    /// Writes what the connection takes at once.
    pub fn try_write(&self, bytes: &[u8]) -> Result<usize> {
        match self {
            WriteHalf::Plain(write) => write.try_write(bytes),
            WriteHalf::Encrypted(encrypted) => encrypted.try_write(&[IoSlice::new(bytes)]),
        }
    }

    /// Sends what was written and has not left this process. [`std::io::ErrorKind::WouldBlock`] when some is left.
    pub fn try_flush(&self) -> Result<()> {
        match self {
            WriteHalf::Plain(_) => Ok(()),
            WriteHalf::Encrypted(encrypted) => encrypted.try_flush(),
        }
    }

    /// Waits until the socket is writable.
    pub async fn writable(&self) -> Result<()> {
        match self {
            WriteHalf::Plain(write) => write.writable().await,
            WriteHalf::Encrypted(encrypted) => encrypted.socket.writable().await,
        }
    }
}

impl AsyncRead for TierStream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        match self.get_mut() {
            TierStream::Plain(socket) => Pin::new(socket).poll_read(context, out),
            TierStream::Encrypted(encrypted) => encrypted.poll_read(context, out),
        }
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<Result<()>> {
        match self.get_mut() {
            ReadHalf::Plain(read) => Pin::new(read).poll_read(context, out),
            ReadHalf::Encrypted(encrypted) => encrypted.poll_read(context, out),
        }
    }
}

/// Implements `AsyncWrite` for either of the two writable stream types.
macro_rules! writes {
    ($stream:ident) => {
        impl AsyncWrite for $stream {
            fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize>> {
                match self.get_mut() {
                    $stream::Plain(plain) => Pin::new(plain).poll_write(context, bytes),
                    $stream::Encrypted(encrypted) => encrypted.poll_write(context, &[IoSlice::new(bytes)]),
                }
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                context: &mut Context<'_>,
                pieces: &[IoSlice<'_>],
            ) -> Poll<Result<usize>> {
                match self.get_mut() {
                    $stream::Plain(plain) => Pin::new(plain).poll_write_vectored(context, pieces),
                    $stream::Encrypted(encrypted) => encrypted.poll_write(context, pieces),
                }
            }

            fn is_write_vectored(&self) -> bool {
                true
            }

            fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
                match self.get_mut() {
                    $stream::Plain(plain) => Pin::new(plain).poll_flush(context),
                    $stream::Encrypted(encrypted) => encrypted.poll_flush(context),
                }
            }

            fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<()>> {
                match self.get_mut() {
                    $stream::Plain(plain) => Pin::new(plain).poll_shutdown(context),
                    $stream::Encrypted(encrypted) => encrypted.poll_shutdown(context),
                }
            }
        }
    };
}

writes!(TierStream);
writes!(WriteHalf);

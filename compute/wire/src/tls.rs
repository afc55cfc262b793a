//! TLS for the PostgreSQL port: a replaceable certificate, and its channel binding data (RFC 5929, section 4).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::ProtocolVersion;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::client_gone::ClientStream;

/// A certificate with its key.
pub struct Tls {
    acceptor: TlsAcceptor,
    /// Hash of the certificate, where the standard says which one.
    binding: Option<Vec<u8>>,
}

impl Tls {
    /// Of a chain of certificates, the server's first, and its private key, both as PEM. Says what is wrong with them.
    pub fn new(certificates: &[u8], key: &[u8]) -> Result<Tls, String> {
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(certificates).collect();
        let chain = chain.map_err(|_| "the certificate is damaged or not in PEM format")?;
        let first = chain.first().ok_or("there is no certificate in the TLS certificate file")?;
        let binding = alluvium_base::scram::end_point(first);
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|error| {
            format!("the private key cannot be read (keys with a passphrase are not supported): {error}")
        })?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
            .map_err(|error| format!("the certificate and the key cannot be used: {error}"))?;
        Ok(Tls { acceptor: TlsAcceptor::from(Arc::new(config)), binding })
    }

    /// Encrypts a connection that does not begin with Postgres' own question for it.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> io::Result<TlsStream<S>> {
        self.acceptor.accept(stream).await
    }
}

/// A client's connection, encrypted or not.
pub(super) enum Stream {
    Plain(ClientStream),
    Encrypted(Box<TlsStream<ClientStream>>, Option<Vec<u8>>),
    /// It was lost while it was being encrypted.
    Lost,
}

impl Stream {
    /// Encrypts it, as the client has asked.
    pub(super) async fn encrypt(&mut self, tls: &Tls) -> io::Result<()> {
        let Stream::Plain(plain) = std::mem::replace(self, Stream::Lost) else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        let encrypted = tls.acceptor.accept(plain).await?;
        *self = Stream::Encrypted(Box::new(encrypted), tls.binding.clone());
        Ok(())
    }

    /// The channel binding data of the server's certificate.
    pub(super) fn binding(&self) -> Option<&[u8]> {
        match self {
            Stream::Encrypted(_, binding) => binding.as_deref(),
            _ => None,
        }
    }

    pub(super) fn is_encrypted(&self) -> bool {
        matches!(self, Stream::Encrypted(..))
    }

    /// Version of the protocol and cipher, as OpenSSL calls them.
    pub(super) fn encryption(&self) -> Option<(String, String)> {
        let Stream::Encrypted(encrypted, _) = self else { return None };
        let session = encrypted.get_ref().1;
        let version = if session.protocol_version()? == ProtocolVersion::TLSv1_3 { "TLSv1.3" } else { "TLSv1.2" };
        let cipher = format!("{:?}", session.negotiated_cipher_suite()?.suite());
        Some((version.to_owned(), cipher.replace("TLS13_", "TLS_")))
    }

    /// The connection itself.
    pub(super) fn socket(&self) -> Option<&ClientStream> {
        match self {
            Stream::Plain(plain) => Some(plain),
            Stream::Encrypted(encrypted, _) => Some(encrypted.get_ref().0),
            Stream::Lost => None,
        }
    }
}

impl AsyncRead for Stream {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_read(context, out),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_read(context, out),
            Stream::Lost => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_write(context, bytes),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_write(context, bytes),
            Stream::Lost => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_flush(context),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_flush(context),
            Stream::Lost => Poll::Ready(Ok(())),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Stream::Plain(plain) => Pin::new(plain).poll_shutdown(context),
            Stream::Encrypted(encrypted, _) => Pin::new(encrypted).poll_shutdown(context),
            Stream::Lost => Poll::Ready(Ok(())),
        }
    }
}

//! The connection of the SQL editor to a compute: a PROXY header that names the caller, then TLS if the compute offers it.
//!
//! The compute's certificate is for the address of clients, not for its name within the cluster, and is not verified: this is
//! libpq's `sslmode=prefer`.

use std::io;
use std::sync::Arc;

use alluvium_control::console::{SqlStream, SqlTarget};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f];

/// A connection on which the start-up packet comes next.
pub async fn connect(target: &SqlTarget, max_read_bytes: u64) -> io::Result<Box<dyn SqlStream>> {
    let mut socket = TcpStream::connect(&target.address).await?;
    socket.set_nodelay(true)?;
    let header = alluvium_wire::proxy_header(target.client, &target.port_branch, target.is_local);
    socket.write_all(&[&header[..], &SSL_REQUEST].concat()).await?;
    let (answer, name) = (socket.read_u8().await?, ServerName::from(socket.peer_addr()?.ip()));
    let (reading, writing) = socket.into_split();
    let limited = tokio::io::join(reading.take(max_read_bytes), writing);
    match answer {
        b'N' => Ok(Box::new(limited)),
        b'S' => {
            let provider = Arc::new(ring::default_provider());
            let verifier = Arc::new(AnyCertificate(provider.signature_verification_algorithms));
            let config = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
            let config = config.map_err(io::Error::other)?.dangerous().with_custom_certificate_verifier(verifier);
            Ok(Box::new(TlsConnector::from(Arc::new(config.with_no_client_auth())).connect(name, limited).await?))
        }
        _ => Err(io::Error::other("the compute node rejects this process: add it to the compute's --trusted-proxies")),
    }
}

#[derive(Debug)]
struct AnyCertificate(WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}

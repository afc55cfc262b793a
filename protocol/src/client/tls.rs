//! TLS with the checks of libpq's `sslmode`.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use alluvium_base::error::Result;
use rustls::ClientConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::ConnectionString;
use super::connection_string::invalid;
use super::options::{Options, SslMode, bad_value};
use crate::tls::chain::{Peer, Trust};
use crate::tls::servers::Expected;
use crate::tls::x509::Certificate;
use crate::tls::{ALPN_PROTOCOL, keys};

/// The TLS settings for a connection to one host.
pub struct ClientTls {
    pub(super) config: Arc<ClientConfig>,
    pub(super) name: ServerName<'static>,
}

impl ClientTls {
    /// Reads the settings of a connection string with one host, for a client that speaks the rest of the protocol itself.
    pub fn new(string: &ConnectionString) -> Result<ClientTls> {
        ClientTls::of(&Options::of(string)?)
    }

    pub(super) fn of(options: &Options<'_>) -> Result<ClientTls> {
        let builder = expected(options)?.client();
        let mut config = match options.identity {
            Some((chain, key)) => {
                let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|_| bad_value("sslkey"))?;
                let identity = keys::identity(certificates(chain, "sslcert")?, &key);
                builder.with_client_cert_resolver(identity.map_err(|_| bad_value("sslkey"))?)
            }
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = vec![ALPN_PROTOCOL.to_vec()];
        // The name serves only for SNI, which is not sent for an address.
        let unnamed = || ServerName::from(IpAddr::from(Ipv4Addr::UNSPECIFIED));
        let name = ServerName::try_from(options.host.to_owned()).unwrap_or_else(|_| unnamed());
        Ok(ClientTls { config: Arc::new(config), name })
    }

    /// Runs the handshake with a server that has agreed to TLS. Also returns the data for channel binding, if there are any.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        self,
        stream: S,
    ) -> io::Result<(TlsStream<S>, Option<Vec<u8>>)> {
        let stream = TlsConnector::from(self.config).connect(self.name, stream).await?;
        let binding =
            stream.get_ref().1.peer_certificates().and_then(|chain| alluvium_base::scram::end_point(chain.first()?));
        Ok((stream, binding))
    }

    /// Whether a handshake has failed for a certificate that libpq refuses too. Only then may `sslmode=prefer` go on in plain text.
    /// After any other failure, libpq might have encrypted the connection.
    pub fn is_rejection(error: &io::Error) -> bool {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
        matches!(cause, Some(rustls::Error::InvalidCertificate(_)))
    }
}

/// As in libpq, root certificates are used in every mode.
fn expected(options: &Options<'_>) -> Result<Expected> {
    let checks_name = options.ssl_mode == SslMode::VerifyFull;
    if checks_name && options.string.get("host").is_none() && options.string.get("hostaddr").is_some() {
        return Err(invalid("sslmode=verify-full needs \"host\" besides \"hostaddr\""));
    }
    let trusted = match options.roots {
        Some(pem) => {
            let parsed = certificates(pem, "sslrootcert")?.into_iter().map(|root| Certificate::parse(&root));
            parsed.collect::<Result<_, _>>().map_err(|_| bad_value("sslrootcert"))?
        }
        None if checks_name => {
            let of_system = rustls_native_certs::load_native_certs().certs;
            of_system.iter().filter_map(|root| Certificate::parse(root).ok()).collect()
        }
        None => return Ok(Expected::Any),
    };
    let trust = Trust::new(Peer::Server, trusted, options.revocations.map(str::as_bytes));
    let trust = trust.map_err(|error| bad_value("sslcrl").with_detail(error.to_string()))?;
    Ok(Expected::Trusted { trust, host: checks_name.then(|| options.host.to_owned()) })
}

fn certificates(pem: &str, keyword: &str) -> Result<Vec<CertificateDer<'static>>> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect();
    all.ok().filter(|all| !all.is_empty()).ok_or_else(|| bad_value(keyword))
}

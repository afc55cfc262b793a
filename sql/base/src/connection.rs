//! The facts about a client's connection that both the protocol and SQL need: its TLS session, its socket options and its loss.

use crate::error::{SqlError, SqlState};

/// The TLS session of a connection.
#[derive(Clone, Debug)]
pub struct Encryption {
    /// `TLSv1.2` or `TLSv1.3`.
    pub version: &'static str,
    /// The name of the cipher suite.
    pub cipher: String,
    /// The cipher's key length, in bits.
    pub bits: i32,
    /// The client's certificate, which has been verified.
    pub certificate: Option<ClientCertificate>,
}

/// The names in an X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The subject, in the form `/O=Example/CN=app`.
    pub subject: String,
    /// The subject in the form of RFC 2253, `CN=app,O=Example`.
    pub distinguished_name: String,
    /// The subject's common name, if it has exactly one.
    pub common_name: Option<String>,
    /// The issuer, in the form of the subject.
    pub issuer: String,
    /// The serial number, big-endian and in two's complement.
    pub serial: Vec<u8>,
}

/// Options of the client's socket. Zero selects the operating system's default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct TcpSettings {
    pub keepalive_idle_s: u64,
    pub keepalive_interval_s: u64,
    pub keepalive_count: u32,
    pub user_timeout_ms: u64,
}

/// Returns the error 40001 for work that was lost with its compute, and that has had no effect.
pub fn lost_request() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "transaction was rolled back because its compute was lost")
        .with_detail("The session continues on a new connection to a compute.")
        .with_hint("The transaction might succeed if retried.")
}

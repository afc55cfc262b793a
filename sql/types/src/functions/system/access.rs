//! The access rules and the TLS sessions of a server, as system views show them.

use alluvium_base::error::Result;
use num_bigint::BigInt;

use crate::Numeric;

/// A row of `pg_hba_file_rules`. For an invalid line, only the line number and the error are set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct RuleEntry {
    pub file_name: Option<String>,
    pub line_number: i32,
    pub kind: Option<String>,
    pub databases: Vec<String>,
    pub roles: Vec<String>,
    pub address: Option<String>,
    pub netmask: Option<String>,
    pub method: Option<String>,
    pub options: Vec<String>,
    pub error: Option<String>,
}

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

impl ClientCertificate {
    /// Returns `pg_stat_ssl.client_serial`. Fails with 22003 beyond the range of `numeric`.
    pub fn serial_number(&self) -> Result<Numeric> {
        Numeric::from_big(BigInt::from_signed_bytes_be(&self.serial), 0)
    }
}

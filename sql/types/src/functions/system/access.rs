//! The access rules and the TLS sessions of a server, as system views show them.

use alluvium_base::connection::ClientCertificate;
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

/// Returns `pg_stat_ssl.client_serial`. Fails with 22003 beyond the range of `numeric`.
pub fn serial_number(certificate: &ClientCertificate) -> Result<Numeric> {
    Numeric::from_big(BigInt::from_signed_bytes_be(&certificate.serial), 0)
}

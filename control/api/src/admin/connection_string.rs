//! The connection string of a branch.
//!
//! The branch is named twice: some clients drop the parameters of a URL, and others replace its user name.
//! `protocol/src/selector/mod.rs` explains and reads both forms.

use super::branches::MAIN;

/// Returns the URL of a branch for the role and the database `postgres`. `address` is `host:port`.
pub(super) fn connection_string(address: &str, branch: &str) -> String {
    if branch == MAIN {
        return format!("postgresql://postgres@{address}/postgres");
    }
    // Percent signs would not do, because some clients decode a URL twice, and others reserve that sign.
    let escaped = |byte: u8| match byte.is_ascii_alphanumeric() || b"-_".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("~{byte:02X}"),
    };
    let branch: String = branch.bytes().map(escaped).collect();
    format!("postgresql://pg_branch.{branch}.postgres@{address}/postgres?options=pg_branch.{branch}")
}

//! The release of PostgreSQL whose behaviour and catalogs the server follows.

/// The release as `server_version_num` shows it.
pub const NUMBER: u32 = 180_006;

/// Returns the release as `server_version` shows it.
pub fn text() -> String {
    format!("{}.{}", NUMBER / 10_000, NUMBER % 10_000)
}

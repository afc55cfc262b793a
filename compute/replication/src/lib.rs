//! A PostgreSQL client for logical replication.

pub mod client;

/// The monotonic clock.
#[expect(clippy::disallowed_methods, reason = "timeouts of sockets, and pauses between attempts")]
fn now() -> std::time::Instant {
    std::time::Instant::now()
}

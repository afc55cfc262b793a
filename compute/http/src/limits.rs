//! The limits of the HTTP port. `docs/reference/limits.md` lists them for users.

use std::time::Duration;

/// The maximum size of the request line and the headers together.
pub const HEAD_BYTES: usize = 64 << 10;
/// The maximum size of the body of a request.
pub const REQUEST_BYTES: usize = 64 << 20;
/// The maximum size of an answer, as JSON.
pub const ANSWER_BYTES: usize = 64 << 20;
/// The size at which a field of an error is truncated. A message can quote a value of any size.
pub const ERROR_FIELD_BYTES: usize = 64 << 10;
/// The maximum number of queries in a batch.
pub const QUERIES: usize = 1_000;
/// The number of connections that are kept open between requests, for each session that the server allows.
pub const KEPT_PER_SESSION: usize = 8;
/// The usual value of [`crate::HttpConfig::timeout`].
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// The usual value of [`crate::HttpConfig::stop_timeout`]. It is short, because a promotion waits for the stop.
pub const STOP_TIMEOUT: Duration = Duration::from_millis(250);
/// The memory of a request that does not count against a [`crate::MemoryLimit`], so that large requests cannot lock out small ones.
pub const UNCOUNTED_BYTES: usize = 32 << 10;
/// The room for one read from a session or from a WebSocket.
pub const READ_BYTES: usize = 16 << 10;

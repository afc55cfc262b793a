//! Limits of a connection that has not authenticated. Each size is checked before anything is allocated for it.

use std::time::Duration;

/// The maximum size of a start-up packet, as in PostgreSQL.
pub const STARTUP_PACKET_BYTES: usize = 10_000;
/// The maximum size of the key in a cancel request, as in PostgreSQL.
pub const CANCEL_KEY_BYTES: usize = 256;
/// The maximum size of any message before authentication has ended. PostgreSQL's `PG_MAX_AUTH_TOKEN_LENGTH` is of the
/// same order.
pub const AUTHENTICATION_MESSAGE_BYTES: usize = 16 * 1024;
/// The maximum time that a client may take to authenticate.
pub const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(60);

const _: () = assert!(STARTUP_PACKET_BYTES < AUTHENTICATION_MESSAGE_BYTES);

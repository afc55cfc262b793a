//! Limits of a session's messages and buffers, in bytes and counts. Each is checked before anything is allocated for it.

use std::time::Duration;

/// The maximum size of a message that carries no user data.
pub const SMALL_MESSAGE_BYTES: usize = 64 * 1024;
/// The maximum size of a message that carries statements or values. A value may have 256 MiB, and be written in
/// hexadecimal.
pub const LARGE_MESSAGE_BYTES: usize = 640 * 1024 * 1024;
/// While more than this many bytes of a Bind message are still missing, its values are checked by their declared
/// lengths.
pub const LARGE_VALUE_BYTES: usize = 16 * 1024 * 1024;
/// Output buffered before it is written to the socket.
pub const OUTPUT_FLUSH_BYTES: usize = 64 * 1024;
/// Room for one read while COPY takes data.
pub const COPY_READ_BYTES: usize = 128 * 1024;
/// Capacity that an idle connection keeps in each of its two buffers.
pub const IDLE_BUFFER_BYTES: usize = 32 * 1024;

const _: () = assert!(OUTPUT_FLUSH_BYTES < LARGE_MESSAGE_BYTES);
/// The length up to which a query string is parsed in well under a millisecond.
pub const QUICK_TEXT_BYTES: usize = 2 << 10;
/// The number of messages that a connection processes without a wait for its client before it yields to others.
pub const MESSAGES_BEFORE_YIELD: u32 = 16;

/// The interval at which a blocked write checks whether its session or its statement has been interrupted.
pub const END_CHECK: Duration = Duration::from_millis(250);

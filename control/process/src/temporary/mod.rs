//! The lifetime of a temporary server, which must leave neither a process nor a file behind.
//!
//! ```text
//!   owner: a test runner, or `alluvium run` ──pipe──► server ──lock──► directory
//! ```
//!
//! The server ends with its [`Owner`], and removes its [`TemporaryDirectory`]. If the server itself is killed, the kernel releases the
//! lock on the directory, and the next server removes it.

mod command;
mod directory;
mod owner;

pub use command::run_command;
pub use directory::{TemporaryDirectory, remove_abandoned};
pub use owner::Owner;

/// Returns 128 random bits as 32 hexadecimal digits.
#[expect(clippy::disallowed_methods, reason = "a secret must not be guessed")]
pub fn random_digits() -> String {
    format!("{:032x}", rand::random::<u128>())
}

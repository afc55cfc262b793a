//! The choice of PostgreSQL's format for the server log.
//!
//! All branches of a process share one log, and a reader needs the same prefix on every line. The choice is therefore made once for the
//! process. Sessions read it to word their messages as PostgreSQL does.

use std::sync::OnceLock;

static LINE_PREFIX: OnceLock<String> = OnceLock::new();

/// Records that the log has PostgreSQL's format, with this `log_line_prefix`. Panics if it is called twice.
pub fn choose_postgres(line_prefix: String) {
    LINE_PREFIX.set(line_prefix).expect("the format of the log is chosen once");
}

/// Returns the value of `log_line_prefix` if the log has PostgreSQL's format.
pub fn postgres_line_prefix() -> Option<&'static str> {
    LINE_PREFIX.get().map(String::as_str)
}

//! The server log on standard error, and banners on standard output.
//!
//! Lines that cannot be written, because the reader has gone or the disk is full, are dropped. `println!` and `eprintln!` would
//! panic, and end the statement or the task that had something to report.

use std::io::{IsTerminal, Write};

use tracing_subscriber::EnvFilter;

/// Sends `tracing`'s events to standard error, filtered by `ALLUVIUM_LOG`.
pub fn install() {
    let filter = EnvFilter::try_from_env("ALLUVIUM_LOG").unwrap_or_else(|_| EnvFilter::new("info,raft=warn,slog=warn"));
    tracing_subscriber::fmt()
        // The subscriber would report a failed write with `eprintln!`.
        .log_internal_errors(false)
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        .with_target(false)
        .with_ansi(std::io::stderr().is_terminal())
        .init();
}

/// Writes the reason why the process ends.
pub fn fatal(message: &str) {
    let _ = writeln!(std::io::stderr(), "alluvium: {message}");
}

/// Writes a line of a banner.
pub fn banner_line(line: std::fmt::Arguments<'_>) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// [`banner_line`] with the arguments of `println!`.
macro_rules! say {
    ($($argument:tt)*) => { $crate::server_log::banner_line(format_args!($($argument)*)) };
}
pub(crate) use say;

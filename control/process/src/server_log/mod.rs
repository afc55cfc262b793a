//! The server log on standard error, and banners on standard output.
//!
//! With `ALLUVIUM_LOG_FORMAT=json` every line of the log is a JSON object, panics and the reason for an exit included.
//! With `postgres` the lines have PostgreSQL's format (`postgres.rs`).
//!
//! Lines that cannot be written, because the reader has gone or the disk is full, are dropped. `println!` and `eprintln!` would
//! panic, and end the statement or the task that had something to report.
//!
//! A write to a pipe that is not read blocks. The log is therefore written by a thread of its own, from a bounded queue. Lines that
//! find the queue full are dropped, and a warning with their number takes their place.

mod postgres;
#[cfg(test)]
mod tests;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::io::{IsTerminal, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_base::log_format;
use parking_lot::{Condvar, Mutex};
use tracing_subscriber::EnvFilter;

use crate::{CommandError, command_error};

/// The size at which the queue of log lines is full. The writer holds at most one more such queue.
const QUEUE_LIMIT_BYTES: usize = 4 << 20;
/// The longest wait in [`flush`].
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

static QUEUE: Mutex<Queue> = Mutex::new(Queue { text: Vec::new(), dropped_lines: 0, is_writing: false });
/// Notified when a line is queued and when a write ends.
static CHANGED: Condvar = Condvar::new();
static IS_JSON: AtomicBool = AtomicBool::new(false);

struct Queue {
    text: Vec<u8>,
    /// The number of lines that were dropped after `text`.
    dropped_lines: u64,
    is_writing: bool,
}

/// Queues each write as one line. `tracing` writes an event with a single call.
struct QueueWriter;

impl Write for QueueWriter {
    fn write(&mut self, line: &[u8]) -> std::io::Result<usize> {
        enqueue(line, QUEUE_LIMIT_BYTES);
        Ok(line.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

fn enqueue(line: &[u8], limit_bytes: usize) {
    let mut queue = QUEUE.lock();
    if queue.text.len() < limit_bytes {
        queue.text.extend_from_slice(line);
        CHANGED.notify_all();
    } else {
        queue.dropped_lines += 1;
    }
}

fn write_queued() {
    loop {
        let (text, lines) = {
            let mut queue = QUEUE.lock();
            queue.is_writing = false;
            CHANGED.notify_all();
            CHANGED.wait_while(&mut queue, |queue| queue.text.is_empty());
            queue.is_writing = true;
            (std::mem::take(&mut queue.text), std::mem::take(&mut queue.dropped_lines))
        };
        if lines > 0 {
            tracing::warn!(lines, "log lines were dropped because standard error was not read in time");
        }
        // Short writes to a pipe are atomic, so processes that share one do not cut into each other's lines.
        for line in text.split_inclusive(|byte| *byte == b'\n') {
            let _ = std::io::stderr().write_all(line);
        }
    }
}

/// An error that bypasses `tracing` and its filter, in the log's format.
fn unfiltered_line(text: String) -> String {
    if let Some(prefix) = log_format::postgres_line_prefix() {
        return postgres::Entry::new("ERROR", text.trim_end()).lines(prefix, crate::shell::clock());
    }
    if !IS_JSON.load(Ordering::Relaxed) {
        return text;
    }
    let time = jiff::Timestamp::from_microsecond(crate::shell::clock_since_1970().cast_signed()).unwrap_or_default();
    format!("{}\n", serde_json::json!({ "timestamp": time.to_string(), "level": "ERROR", "message": text.trim_end() }))
}

/// Replaces the default panic hook, which would block on standard error.
fn report_panic(panic: &std::panic::PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let backtrace = Backtrace::capture();
    let frames = if backtrace.status() == BacktraceStatus::Captured { backtrace.to_string() } else { String::new() };
    let report = format!("thread '{}' {panic}\n{frames}", thread.name().unwrap_or("<unnamed>"));
    enqueue(unfiltered_line(report).as_bytes(), QUEUE_LIMIT_BYTES);
    // The process may end next.
    flush();
}

/// Waits for a limited time until the queued lines are written. To be called before the process ends.
pub fn flush() {
    CHANGED.wait_while_for(&mut QUEUE.lock(), |queue| queue.is_writing || !queue.text.is_empty(), FLUSH_TIMEOUT);
}

/// Sends panics and `tracing`'s events to standard error, filtered by `ALLUVIUM_LOG`, in the format `ALLUVIUM_LOG_FORMAT`. Fails
/// for an unknown format; [`fatal`] works even then. Without the variable, only a server logs more than warnings.
pub fn install(is_server: bool) -> Result<(), CommandError> {
    let writer = std::thread::Builder::new().name("server-log".to_owned());
    alluvium_base::thread::Thread::spawn(writer, write_queued).expect("a new process can start a thread");
    std::panic::set_hook(Box::new(report_panic));
    let default = if is_server { "info,raft=warn,slog=warn" } else { "warn" };
    let mut filter = EnvFilter::try_from_env("ALLUVIUM_LOG").unwrap_or_else(|_| EnvFilter::new(default));
    if is_server {
        // A quieter log must not turn off the audit of the admin API.
        filter = filter.add_directive("audit=info".parse().expect("the directive is valid"));
    }
    // The subscriber would report its own errors with `eprintln!`.
    let subscriber =
        tracing_subscriber::fmt().log_internal_errors(false).with_env_filter(filter).with_writer(|| QueueWriter);
    match std::env::var("ALLUVIUM_LOG_FORMAT").unwrap_or_default().as_str() {
        "" | "text" => subscriber.with_target(false).with_ansi(std::io::stderr().is_terminal()).init(),
        "json" => {
            IS_JSON.store(true, Ordering::Relaxed);
            subscriber.json().flatten_event(true).init();
        }
        "postgres" => {
            let prefix =
                std::env::var("ALLUVIUM_LOG_LINE_PREFIX").unwrap_or_else(|_| postgres::DEFAULT_PREFIX.to_owned());
            let format = postgres::Format::new(&prefix)?;
            log_format::choose_postgres(prefix);
            subscriber.event_format(format).init();
        }
        other => return Err(command_error!("ALLUVIUM_LOG_FORMAT must be text, json or postgres, not {other:?}")),
    }
    Ok(())
}

/// Queues the reason why the process ends, even if the queue is full.
pub fn fatal(error: &CommandError) {
    enqueue(unfiltered_line(format!("alluvium: {error}\n")).as_bytes(), usize::MAX);
}

/// Writes a line of a banner.
pub fn banner_line(line: std::fmt::Arguments<'_>) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

/// Writes a line of a banner, with the same arguments as `println!`.
#[macro_export]
macro_rules! say {
    ($($argument:tt)*) => { $crate::server_log::banner_line(format_args!($($argument)*)) };
}

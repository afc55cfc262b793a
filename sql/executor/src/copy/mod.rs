//! COPY: rows from and to bytes in the text, csv, JSON and binary formats.
//!
//! ```text
//! client bytes ──CopyIn::push──▶ lines ──▶ fields ──▶ values ──▶ rows with defaults ──▶ table
//! plan rows ──CopyOut::row──▶ bytes
//! ```
//!
//! Bytes come in pieces of any size; what is not yet a whole line waits, up to [`MAX_LINE_BYTES`]. Rows go to
//! the table as INSERT would put them, or, into a table made or truncated by the same transaction and still
//! empty, straight into its trees ([`crate::table::TableLoader`]).
//!
//! Files are split ([`LineSplitter`]) and parsed ([`LineParser`]) ahead on other threads. Their rows take the same path from there, in order.

mod attempts;
mod binary;
pub mod file_state;
mod input;
mod json_lines;
mod line_parser;
mod names;
mod options;
mod output;
mod progress;
mod skipped;
mod split;
#[cfg(test)]
mod tests;

pub use attempts::Attempts;
pub use input::{CopyIn, CopyTarget};
pub use line_parser::{BadRow, FieldColumn, LineBlock, LineParser, LineSplitter, utf8};
pub use names::{Compression, partition_value};
pub use options::{Columns, CopyFormat, CopyOptions, Header, IgnoreErrors, LogVerbosity};
pub use output::CopyOut;
pub use progress::{CopyProgress, Counter};

/// Longest line (of text and csv) or row (binary), bytes.
pub const MAX_LINE_BYTES: usize = 2 * alluvium_types::MAX_ROW_BYTES;

/// The memory limit for the values that other threads parse from one chunk of a file, ahead of the session. A short
/// field can become a large value, for example of type `char(n)`.
pub const AHEAD_BYTES: usize = 4 << 20;

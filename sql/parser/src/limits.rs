//! How long a query string may be. How deep it may nest is up to [`crate::stack`].

use crate::error::{Result, SqlError, SqlState};

/// Longest query string, bytes. Larger values come as parameters or by COPY.
pub const MAX_STATEMENT_BYTES: usize = 256 << 20;

pub(super) fn check_length(text: &str) -> Result<()> {
    if text.len() > MAX_STATEMENT_BYTES {
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "query string is too long")
            .with_detail(format!("It has {} bytes; at most {MAX_STATEMENT_BYTES} are allowed.", text.len())));
    }
    Ok(())
}

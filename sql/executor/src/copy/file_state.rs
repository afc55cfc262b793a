//! The rules by which `COPY … (NEW_FILES)` decides whether to load a file again, and how to record a failure.

use alluvium_base::error::SqlError;
use alluvium_catalog::persistence::ledger::{FileState, LedgerEntry};
use alluvium_storage::object::ForeignObject;

/// The maximum length of each line of the problem description that is recorded for a file. Longer lines are truncated.
const MAX_REASON_BYTES: usize = 1024;

/// Returns whether a listed file must be processed although the ledger of loaded files has an entry for it.
pub fn is_outdated(entry: &LedgerEntry, object: &ForeignObject) -> bool {
    match entry.state {
        FileState::Changed | FileState::Skipped => false,
        FileState::Unreadable => true,
        FileState::Loaded | FileState::Failed => {
            entry.bytes != object.bytes()
                || entry.e_tag.as_deref().zip(object.e_tag()).is_some_and(|(old, new)| old != new)
        }
    }
}

/// The state of a file whose load has failed; `None` if the cause is not the file: an outage, a lock, a privilege, a cancellation.
pub fn state_after(error: &SqlError, earlier_reason: Option<&str>) -> Option<FileState> {
    match (&error.code()[..2], error.code()) {
        (_, "58P01") => Some(FileState::Unreadable),
        // The cause may be the file or the moment, so the next run tries once more.
        (_, code @ ("53200" | "XX000")) => {
            let is_repeated = earlier_reason.is_some_and(|reason| reason.starts_with(code));
            Some(if is_repeated { FileState::Failed } else { FileState::Unreadable })
        }
        // Unsupported encodings, bad values, violations, limits, and the exceptions of triggers.
        ("0A" | "21" | "22" | "23" | "44" | "54" | "P0", _) => Some(FileState::Failed),
        // The columns of a Parquet file do not fit.
        (_, "42702" | "42703" | "42804") => Some(FileState::Failed),
        _ => None,
    }
}

/// Returns the text that the ledger records for an error: its SQLSTATE, message, detail and context.
pub fn reason(error: &SqlError) -> String {
    let fields = error.fields();
    let lines = [Some(error.message()), fields.detail.as_deref(), fields.context.as_deref()];
    let cut = lines.into_iter().flatten().map(|line| &line[..line.floor_char_boundary(MAX_REASON_BYTES)]);
    format!("{}: {}", error.code(), cut.collect::<Vec<_>>().join("\n")).replace('\0', "")
}

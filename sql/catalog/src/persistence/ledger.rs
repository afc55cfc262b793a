//! The rows of a table's ledger of files. The key is the file's URL, and the value a [`LedgerEntry`] as JSON.

use alluvium_base::error::{Result, SqlError, SqlState};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Table;

/// The column options that mark a table with a ledger of loaded files. `pg_attribute` shows one of them on one column.
/// Dumps preserve the mark, so a restored table can be distinguished from a new one. The marks are standard options
/// with their default values, because PostgreSQL rejects unknown options, and storage parameters on partitioned tables.
const LEDGER_MARKS: [&str; 2] = ["n_distinct_inherited=0.000", "n_distinct=0.000"];

impl Table {
    /// Returns the position of the column that displays the ledger mark, and the mark. The mark is not stored, so no
    /// change to the table can remove it.
    pub(crate) fn ledger_mark(&self) -> Option<(usize, &'static str)> {
        self.ledger.filter(|_| !self.stores_ledger_mark())?;
        LEDGER_MARKS.into_iter().find_map(|mark| {
            let is_set = |option: &String| option.split('=').next() == mark.split('=').next();
            let free = self.live_columns().find(|(_, column)| !column.tuning.options.iter().any(is_set));
            free.map(|(position, _)| (position, mark))
        })
    }

    /// Returns whether the table was restored from the dump of a table that had a ledger, the record of the files that
    /// `COPY … (NEW_FILES)` has read.
    pub fn stores_ledger_mark(&self) -> bool {
        let is_mark = |option: &String| LEDGER_MARKS.contains(&option.as_str());
        self.live_columns().any(|(_, column)| column.tuning.options.iter().any(is_mark))
    }
}

/// The outcome of loading a file with `COPY … (NEW_FILES)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FileState {
    /// The file's rows were inserted.
    Loaded,
    /// The file's rows were inserted, and the file has been replaced since. It is not read again.
    Changed,
    /// The file's contents were rejected. It is read again when it has been replaced.
    Failed,
    /// The store lists the file, but refuses to return it. Every run tries again.
    Unreadable,
    /// The file was named in `alluvium_skip_files`, and is not read.
    Skipped,
}

impl FileState {
    /// Returns the state's name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            Self::Loaded => "loaded",
            Self::Changed => "changed",
            Self::Failed => "failed",
            Self::Unreadable => "unreadable",
            Self::Skipped => "skipped",
        }
    }
}

/// The record of the version of a file that `COPY … (NEW_FILES)` has read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LedgerEntry {
    pub state: FileState,
    /// The file's ETag without quotes, or `None` if the store returned none.
    pub e_tag: Option<String>,
    pub bytes: u64,
    /// The number of rows inserted.
    pub rows: u64,
    /// The time at which the file was read, in microseconds since 2000-01-01 UTC.
    pub read_us: i64,
    /// The explanation of a problem.
    pub reason: Option<String>,
}

impl LedgerEntry {
    /// Returns the entry's stored form.
    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("an entry has only texts and numbers").into()
    }

    /// Reads the stored form. Fails with XX001 if it is damaged.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes)
            .map_err(|error| SqlError::new(SqlState::DATA_CORRUPTED, format!("ledger entry is damaged: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_stable_and_damage_is_found() {
        let stored = br#"{"state":"Loaded","e_tag":"7","bytes":4,"rows":2,"read_us":1,"reason":null}"#;
        assert_eq!(LedgerEntry::decode(stored).unwrap().encode(), stored[..]);
        assert_eq!(LedgerEntry::decode(&stored[..20]).unwrap_err().code(), "XX001");
    }
}

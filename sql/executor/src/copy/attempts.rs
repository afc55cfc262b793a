//! [`Attempts`]: the files whose load has begun and never ended.
//!
//! A load that ends its process or panics leaves no entry in the ledger, because its transaction never commits. Without another
//! record, every start of the server would read the same file again. So each attempt is counted before it begins, durably and
//! outside the transaction, and the count is removed when the attempt returns with any outcome.
//!
//! The record of a table is one row of the counters tree. The lock of the table's ledger orders its writers.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Store, Transaction};
use alluvium_catalog::{Catalog, Oid};
use alluvium_storage::object::ForeignObject;
use alluvium_storage::{Lsn, TreeId};

/// The number of unfinished attempts to load a file after which the file is given up. The first may have ended for any
/// reason, such as a failover.
const MAX_ATTEMPTS: u8 = 2;
/// The maximum number of files in one record. A further file evicts the oldest.
const MAX_FILES: usize = 64;

/// The stored record of the files whose load into a table has begun but never ended, with the number of attempts for
/// each file.
pub struct Attempts {
    store: Arc<dyn Store>,
    tree: TreeId,
    key: Vec<u8>,
    files: Vec<File>,
    /// Whether `files` differs from the stored record.
    is_changed: bool,
}

/// One version of a file.
#[derive(Debug, PartialEq, Eq)]
struct File {
    url: String,
    /// The file's size and ETag.
    version: String,
    attempts: u8,
}

impl Attempts {
    /// Reads a table's record of unfinished file loads. The caller must hold the lock of the table's ledger of loaded
    /// files.
    pub fn read(store: &Arc<dyn Store>, catalog: &Catalog, table: Oid) -> Result<Self> {
        let tree = catalog.counters();
        let key = [&b"file"[..], &catalog.database_oid().to_be_bytes(), &table.to_be_bytes()].concat();
        let files = decode(&store.get_newest(tree, &key)?.unwrap_or_default())?;
        Ok(Self { store: store.clone(), tree, key, files, is_changed: false })
    }

    /// Counts an attempt, and waits until the count is durable. Returns false without counting if this version of the
    /// file has used up its attempts.
    pub fn begin(&mut self, url: &str, object: &ForeignObject) -> Result<bool> {
        let version = format!("{} {}", object.bytes(), object.e_tag().unwrap_or_default());
        let known = self.files.iter().find(|file| file.url == url && file.version == version);
        let attempts = known.map_or(0, |file| file.attempts);
        if attempts >= MAX_ATTEMPTS {
            return Ok(false);
        }
        self.forget(url);
        if self.files.len() == MAX_FILES {
            self.files.remove(0);
        }
        self.files.push(File { url: url.to_owned(), version, attempts: attempts + 1 });
        let outcome = self.write().and_then(|lsn| self.store.block_until_durable(lsn));
        // The wait can be cancelled, and then the file has not been tried.
        outcome.map(|()| true).inspect_err(|_| self.forget(url))
    }

    /// Removes a file's count of load attempts. The next [`Attempts::begin`] or [`Attempts::finish`] stores that.
    pub fn forget(&mut self, url: &str) {
        let before = self.files.len();
        self.files.retain(|file| file.url != url);
        self.is_changed |= self.files.len() < before;
    }

    /// Stores the changed counts of load attempts. It must be called after an error too. An empty record is deleted if
    /// the transaction commits, so that a table that is dropped leaves nothing behind.
    pub fn finish(mut self, transaction: &Arc<dyn Transaction>) -> Result<()> {
        if !self.is_changed {
            return Ok(());
        }
        self.write()?;
        if self.files.is_empty() {
            let statement = transaction.begin_statement_at_newest()?;
            statement.delete(self.tree, &self.key)?;
            statement.finish();
        }
        Ok(())
    }

    #[expect(clippy::disallowed_methods, reason = "the row counts attempts, and a repeated request is one")]
    fn write(&mut self) -> Result<Lsn> {
        let lsn = self.store.put_immediate(self.tree, &self.key, encode(&self.files).into())?;
        self.is_changed = false;
        Ok(lsn)
    }
}

fn encode(files: &[File]) -> Vec<u8> {
    let mut out = Vec::new();
    for File { url, version, attempts } in files {
        out.push(*attempts);
        for text in [url, version] {
            out.extend((text.len() as u32).to_le_bytes());
            out.extend(text.as_bytes());
        }
    }
    out
}

fn decode(mut bytes: &[u8]) -> Result<Vec<File>> {
    let take_text = |bytes: &mut &[u8]| {
        let length = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
        String::from_utf8(bytes.split_off(..length as usize)?.to_vec()).ok()
    };
    let damaged = || SqlError::new(SqlState::DATA_CORRUPTED, "the record of unfinished loads is damaged");
    let mut files = Vec::new();
    while let Some(&attempts) = bytes.split_off_first() {
        let url = take_text(&mut bytes).ok_or_else(damaged)?;
        let version = take_text(&mut bytes).ok_or_else(damaged)?;
        files.push(File { url, version, attempts });
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_stable_and_damage_is_found() {
        let stored = b"\x02\x09\0\0\0store://a\x03\0\0\x004 7";
        let files = [File { url: "store://a".to_owned(), version: "4 7".to_owned(), attempts: 2 }];
        assert_eq!(encode(&files), stored);
        assert_eq!(decode(stored).unwrap(), files);
        for length in 1..stored.len() {
            assert_eq!(decode(&stored[..length]).unwrap_err().code(), "XX001");
        }
    }
}

//! [`TemporaryObjects`]: the name of a session's temporary schema, and its ON COMMIT actions.
//!
//! The definitions in that schema are in [`crate::temporary`].

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::Oid;

/// The name prefix of temporary schemas. No user may create such a schema.
pub const TEMPORARY_SCHEMA_PREFIX: &str = "pg_temp_";

/// The ON COMMIT action of a temporary table. Rows that stay need no entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnCommit {
    /// ON COMMIT DELETE ROWS.
    DeleteRows,
    /// ON COMMIT DROP.
    Drop,
}

/// The name of a session's temporary schema, and the session's ON COMMIT actions.
#[derive(Debug)]
pub struct TemporaryObjects {
    schema: String,
    used: AtomicBool,
    /// Tables with an ON COMMIT clause. An entry may outlive its table until the next commit, long before the OID is used again.
    on_commit: Mutex<Vec<(Oid, OnCommit)>>,
}

impl TemporaryObjects {
    /// Creates the state for the session with this number, which has no temporary objects yet.
    pub fn new(session: u32) -> Self {
        let schema = format!("{TEMPORARY_SCHEMA_PREFIX}{session}");
        Self { schema, used: AtomicBool::new(false), on_commit: Mutex::default() }
    }

    /// Name of the schema.
    pub fn schema(&self) -> &str {
        &self.schema
    }

    /// Whether the session has ever created a temporary object, so that the schema may exist.
    pub fn is_used(&self) -> bool {
        self.used.load(Ordering::Relaxed)
    }

    /// Returns the flag [`TemporaryObjects::is_used`], and clears it.
    pub fn take_used(&self) -> bool {
        self.used.swap(false, Ordering::Relaxed)
    }

    pub fn set_used(&self) {
        self.used.store(true, Ordering::Relaxed);
    }

    pub fn add_on_commit(&self, table: Oid, action: OnCommit) {
        self.on_commit.lock().push((table, action));
    }

    /// The ON COMMIT actions to run before a transaction commits.
    pub fn on_commit(&self) -> Vec<(Oid, OnCommit)> {
        self.on_commit.lock().clone()
    }

    /// Forgets tables that are gone for good.
    pub fn forget(&self, gone: impl Fn(Oid) -> bool) {
        self.on_commit.lock().retain(|(table, _)| !gone(*table));
    }
}

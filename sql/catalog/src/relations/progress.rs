//! Progress of running schema changes: the source of `alluvium_schema_changes` and of the progress views.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_types::functions::system::progress::SchemaChangeEntry;
use parking_lot::Mutex;

/// The running schema changes of all sessions, by process number.
#[derive(Clone, Default)]
pub struct SchemaChanges(Arc<Mutex<BTreeMap<u32, SchemaChangeEntry>>>);

/// The registration of a schema change, which ends when this is dropped.
#[must_use = "dropping it ends the registration"]
pub struct Registration(SchemaChanges, u32);

impl SchemaChanges {
    /// Registers a session's schema change, in place of any earlier one.
    pub fn register(&self, entry: SchemaChangeEntry) -> Registration {
        let process = entry.process;
        self.0.lock().insert(process, entry);
        Registration(self.clone(), process)
    }

    /// Changes the progress of a session, if it has one.
    pub fn update(&self, process: u32, change: impl FnOnce(&mut SchemaChangeEntry)) {
        if let Some(entry) = self.0.lock().get_mut(&process) {
            change(entry);
        }
    }

    /// Returns the progress of a session, if it has one.
    pub fn of(&self, process: u32) -> Option<SchemaChangeEntry> {
        self.0.lock().get(&process).cloned()
    }

    /// Returns the progress of all running schema changes.
    pub fn list(&self) -> Vec<SchemaChangeEntry> {
        self.0.lock().values().cloned().collect()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

//! Progress of running index builds: the source of `pg_stat_progress_create_index`.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_types::functions::system::information::IndexBuildEntry;
use parking_lot::Mutex;

/// The phases of an index build.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub enum Phase {
    Scanning,
    Loading,
    WaitingForWriters,
    CatchingUp,
}

impl Phase {
    /// The name of PostgreSQL's nearest phase.
    pub fn name(self) -> &'static str {
        match self {
            Self::Scanning => "building index: scanning table",
            Self::Loading => "building index: loading tuples in tree",
            Self::WaitingForWriters => "waiting for writers before validation",
            Self::CatchingUp => "index validation: scanning table",
        }
    }
}

/// The running index builds of all sessions, by process number.
#[derive(Clone, Default)]
pub struct IndexBuilds(Arc<Mutex<BTreeMap<u32, IndexBuildEntry>>>);

/// The registration of an index build, which ends when this is dropped.
#[must_use = "dropping it ends the registration"]
pub struct Registration(IndexBuilds, u32);

impl IndexBuilds {
    /// Registers a session's index build for `pg_stat_progress_create_index`.
    pub fn register(&self, entry: IndexBuildEntry) -> Registration {
        let process = entry.process;
        self.0.lock().insert(process, entry);
        Registration(self.clone(), process)
    }

    /// Changes the index build progress of a session, if it has one.
    pub fn update(&self, process: u32, change: impl FnOnce(&mut IndexBuildEntry)) {
        if let Some(entry) = self.0.lock().get_mut(&process) {
            change(entry);
        }
    }

    /// Returns the progress of all running index builds.
    pub fn list(&self) -> Vec<IndexBuildEntry> {
        self.0.lock().values().cloned().collect()
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

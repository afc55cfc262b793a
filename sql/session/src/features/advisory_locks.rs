//! [`AdvisoryLocks`]: the advisory locks that a session holds beyond its transactions.
//!
//! The engine knows in which modes a session holds a lock. This module counts how often the lock has been taken in each mode, because
//! it must be released as often.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::interrupt::Interrupt;
use alluvium_base::store::{AdvisoryKey, Store, WaitPolicy};
use hashbrown::HashMap;
use parking_lot::Mutex;

/// The session-level advisory locks of one session.
pub(crate) struct AdvisoryLocks {
    store: Arc<dyn Store>,
    /// The session's interrupt, which identifies the session as a lock owner in the store.
    owner: Arc<Interrupt>,
    /// The number of times that each lock is held, by its key and by whether it is exclusive.
    counts: Mutex<HashMap<(AdvisoryKey, bool), u32>>,
}

impl AdvisoryLocks {
    pub fn new(store: Arc<dyn Store>, owner: Arc<Interrupt>) -> Self {
        Self { store, owner, counts: Mutex::default() }
    }

    /// Acquires an advisory lock, or increments its hold count. Returns false if another session holds it and `wait`
    /// says to skip it.
    pub fn lock(&self, key: AdvisoryKey, exclusive: bool, wait: WaitPolicy) -> Result<bool> {
        // The counts must not stay locked during the wait.
        let is_held = self.counts.lock().contains_key(&(key, exclusive));
        if !is_held && !self.store.lock_for_session(&self.owner, key, exclusive, wait)? {
            return Ok(false);
        }
        *self.counts.lock().entry((key, exclusive)).or_default() += 1;
        Ok(true)
    }

    /// Releases one hold on an advisory lock. Returns false if the session does not hold it.
    pub fn unlock(&self, key: AdvisoryKey, exclusive: bool) -> bool {
        let mut counts = self.counts.lock();
        let Some(count) = counts.get_mut(&(key, exclusive)) else { return false };
        *count -= 1;
        if *count == 0 {
            counts.remove(&(key, exclusive));
            self.store.unlock_for_session(&self.owner, key, exclusive);
        }
        true
    }

    /// Whether the session holds any lock.
    pub fn holds_any(&self) -> bool {
        !self.counts.lock().is_empty()
    }

    /// Returns the estimated memory of the locks, here and in the engine.
    pub fn memory_bytes(&self) -> usize {
        const LOCK_BYTES: usize = 128;
        self.counts.lock().len() * LOCK_BYTES
    }

    /// Releases every lock, however often it has been taken.
    pub fn unlock_all(&self) {
        for (key, exclusive) in std::mem::take(&mut *self.counts.lock()).into_keys() {
            self.store.unlock_for_session(&self.owner, key, exclusive);
        }
    }
}

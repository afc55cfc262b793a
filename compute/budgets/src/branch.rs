//! [`Branch`]: the groups of one SQL server, behind their mutex.

use std::sync::Weak;
use std::task::Waker;

use alluvium_base::store::Store;
use parking_lot::Mutex;

use crate::groups::Groups;

/// A branch that the process serves.
pub(crate) struct Branch {
    pub name: String,
    pub is_hosted: bool,
    pub is_replica: bool,
    /// The source of the lock waits. A model has none.
    pub store: Option<Weak<dyn Store>>,
    pub groups: Mutex<Groups>,
}

impl Branch {
    /// Changes the groups at the time `now_us`, and then wakes the sessions that may run.
    pub fn update<T>(&self, now_us: u64, change: impl FnOnce(&mut Groups) -> T) -> T {
        let mut groups = self.groups.lock();
        groups.now_us = groups.now_us.max(now_us);
        let result = change(&mut groups);
        let woken = std::mem::take(&mut groups.woken);
        drop(groups);
        woken.into_iter().for_each(Waker::wake);
        result
    }
}

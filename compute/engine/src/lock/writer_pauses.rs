//! [`WriterPauses`]: keeps new writers away from a set of tables, while the present ones finish.
//!
//! Locking busy tables one by one may never succeed: a writer of the next table waits for one that is locked already. A pause serves
//! progress, not safety. It lasts only for a bounded time, so its waits are in no deadlock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::Result;
use alluvium_base::interrupt::Wait;
use alluvium_base::supervision::check_interrupt;
use parking_lot::{Condvar, Mutex};

use crate::blocking::{INTERRUPT_POLL, blocking, waiting};
use crate::threads;

/// The sets of tables whose new writers are paused.
#[derive(Default)]
pub(crate) struct WriterPauses {
    has_any: AtomicBool,
    /// Sets of lock keys, each ascending.
    paused: Mutex<Vec<Arc<[u64]>>>,
    resumed: Condvar,
}

/// Ends the pause of its tables when it is dropped.
struct WriterPause<'a>(&'a WriterPauses, Arc<[u64]>);

impl WriterPauses {
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Runs `work` while new writers of some tables are paused. The tables ascend.
    pub(crate) fn while_paused<T>(&self, tables: &[u64], work: impl FnOnce() -> T) -> T {
        let pause = WriterPause(self, tables.into());
        let mut paused = self.paused.lock();
        paused.push(pause.1.clone());
        self.has_any.store(true, Ordering::Relaxed);
        drop(paused);
        work()
    }

    /// Waits while new writers of `table` are paused. A pause does not apply if it also covers a table that the
    /// transaction has already `written`.
    #[cold]
    pub(crate) fn pass(&self, table: u64, written: &[u64]) -> Result<()> {
        let keeps_out = |set: &Arc<[u64]>| {
            set.binary_search(&table).is_ok() && written.iter().all(|held| set.binary_search(held).is_err())
        };
        if !self.paused.lock().iter().any(keeps_out) {
            return Ok(());
        }
        let _wait = waiting(Wait::Lock);
        blocking(|| {
            let mut paused = self.paused.lock();
            while paused.iter().any(keeps_out) {
                check_interrupt()?;
                threads::wait_for(&self.resumed, &mut paused, INTERRUPT_POLL);
            }
            Ok(())
        })
    }
}

impl Drop for WriterPause<'_> {
    fn drop(&mut self) {
        let mut paused = self.0.paused.lock();
        paused.retain(|set| !Arc::ptr_eq(set, &self.1));
        self.0.has_any.store(!paused.is_empty(), Ordering::Relaxed);
        self.0.resumed.notify_all();
    }
}

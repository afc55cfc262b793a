//! [`WriterPauses`]: keeps new writers away from a set of tables, while the present ones finish.
//!
//! Locking busy tables one by one may never succeed: a writer of the next table waits for one that is locked already. A pause serves
//! progress, not safety. It lasts only for a bounded time, so its waits are in no deadlock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::Result;
use alluvium_base::interrupt::Wait;
use alluvium_base::store::TableLockMode;
use alluvium_base::supervision::{check_interrupt, urgent};
use parking_lot::{Condvar, Mutex};

use crate::blocking::{INTERRUPT_POLL, blocking, waiting};
use crate::threads;

/// The sets of tables whose new writers are paused.
#[derive(Default)]
pub(crate) struct WriterPauses {
    has_any: AtomicBool,
    paused: Mutex<Vec<Arc<PausedSet>>>,
    resumed: Condvar,
}

/// The tables of one pause.
struct PausedSet {
    /// The lock keys, ascending.
    tables: Box<[u64]>,
    /// Whether readers count as writers: new ones wait, and present ones may go on to write.
    includes_readers: bool,
}

/// Ends the pause of its tables when it is dropped.
struct WriterPause<'a>(&'a WriterPauses, Arc<PausedSet>);

impl WriterPauses {
    #[inline]
    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Relaxed)
    }

    /// Runs `work` while new writers of some tables are paused. The tables ascend.
    pub(crate) fn while_paused<T>(&self, tables: &[u64], includes_readers: bool, work: impl FnOnce() -> T) -> T {
        let _urgent = urgent();
        let pause = WriterPause(self, Arc::new(PausedSet { tables: tables.into(), includes_readers }));
        let mut paused = self.paused.lock();
        paused.push(pause.1.clone());
        self.has_any.store(true, Ordering::Relaxed);
        drop(paused);
        work()
    }

    /// Waits while new writers of `table` are paused. A pause does not apply if it also covers a table that the
    /// transaction has already written, according to its `held` locks.
    #[cold]
    pub(crate) fn pass(&self, table: u64, mode: TableLockMode, held: &[(u64, TableLockMode)]) -> Result<()> {
        let keeps_out = |set: &Arc<PausedSet>| {
            let covers = |(table, mode): &(u64, TableLockMode)| {
                (set.includes_readers || *mode != TableLockMode::AccessShare) && set.tables.binary_search(table).is_ok()
            };
            covers(&(table, mode)) && !held.iter().any(covers)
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

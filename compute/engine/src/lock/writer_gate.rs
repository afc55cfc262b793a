//! [`WriterGate`]: keeps new writers away from a set of tables, while the present ones finish.
//!
//! Locking busy tables one by one may never succeed: a writer of the next table waits for one that is locked already. The gate serves
//! progress, not safety. It is closed only for a bounded time, so its waits are in no deadlock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::Result;
use alluvium_base::interrupt::Wait;
use alluvium_base::supervision::check_interrupt;
use parking_lot::{Condvar, Mutex};

use crate::blocking::{INTERRUPT_POLL, blocking, waiting};
use crate::threads;

/// See the module.
#[derive(Default)]
pub(crate) struct WriterGate {
    is_closed: AtomicBool,
    /// Sets of lock keys, each ascending.
    closed: Mutex<Vec<Arc<[u64]>>>,
    opened: Condvar,
}

/// Opens the gate for its tables when it is dropped.
struct Closure<'a>(&'a WriterGate, Arc<[u64]>);

impl WriterGate {
    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }

    /// Runs `work` with the gate closed for some tables, which ascend.
    pub(crate) fn while_closed<T>(&self, tables: &[u64], work: impl FnOnce() -> T) -> T {
        let closure = Closure(self, tables.into());
        let mut closed = self.closed.lock();
        closed.push(closure.1.clone());
        self.is_closed.store(true, Ordering::Relaxed);
        drop(closed);
        work()
    }

    /// Waits while a closed set has `table` and none of those that the transaction has `written`.
    #[cold]
    pub(crate) fn pass(&self, table: u64, written: &[u64]) -> Result<()> {
        let keeps_out = |set: &Arc<[u64]>| {
            set.binary_search(&table).is_ok() && written.iter().all(|held| set.binary_search(held).is_err())
        };
        if !self.closed.lock().iter().any(keeps_out) {
            return Ok(());
        }
        let _wait = waiting(Wait::Lock);
        blocking(|| {
            let mut closed = self.closed.lock();
            while closed.iter().any(keeps_out) {
                check_interrupt()?;
                threads::wait_for(&self.opened, &mut closed, INTERRUPT_POLL);
            }
            Ok(())
        })
    }
}

impl Drop for Closure<'_> {
    fn drop(&mut self) {
        let mut closed = self.0.closed.lock();
        closed.retain(|set| !Arc::ptr_eq(set, &self.1));
        self.0.is_closed.store(!closed.is_empty(), Ordering::Relaxed);
        self.0.opened.notify_all();
    }
}

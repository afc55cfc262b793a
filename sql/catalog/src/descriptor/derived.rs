//! [`Derived`]: a cache in a descriptor for what a higher crate computes from it.

use std::any::Any;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::memory::shortages;
use parking_lot::Mutex;

type Slot = Mutex<Option<Arc<dyn Any + Send + Sync>>>;

/// The descriptors' cache slots that hold a value, in all versions of all catalogs, and some that no longer exist.
static FILLED: Mutex<Vec<Weak<Slot>>> = Mutex::new(Vec::new());
/// The value of [`shortages`] when the cached values were last dropped.
static EMPTIED_AT: AtomicU64 = AtomicU64::new(0);

/// A value that is computed from a descriptor on first use, such as its bound expressions. It can be a hundred times as large as its
/// text and outlives the session that computed it, so it is dropped when the process is short of memory.
///
/// A clone is empty, because descriptors are cloned in order to change them.
#[derive(Debug, Default)]
pub struct Derived(OnceLock<Arc<Slot>>);

impl Derived {
    /// Returns the cached value, and computes it first if it is missing. Errors are not cached. All callers must ask
    /// for the same type.
    pub fn get_or_compute<T: Any + Send + Sync>(&self, compute: impl FnOnce() -> Result<T>) -> Result<Arc<T>> {
        let slot = self.0.get_or_init(Arc::default);
        let known = slot.lock().clone();
        let value = match known {
            Some(value) => value,
            None => fill(slot, Arc::new(compute()?)),
        };
        value.downcast().map_err(|_| SqlError::internal("a catalog entry caches a value of another type"))
    }

    /// Drops the cached value.
    pub fn clear(&self) {
        let value = self.0.get().and_then(|slot| slot.lock().take());
        drop(value);
    }
}

/// Stores `computed` in an empty cache slot, and returns the slot's value. Another session may have filled the slot
/// meanwhile.
#[cold]
fn fill(slot: &Arc<Slot>, computed: Arc<dyn Any + Send + Sync>) -> Arc<dyn Any + Send + Sync> {
    let value = slot.lock().get_or_insert_with(|| computed.clone()).clone();
    if Arc::ptr_eq(&value, &computed) {
        let mut filled = FILLED.lock();
        if filled.len() == filled.capacity() {
            // A slot that was cleared and filled again is listed twice.
            filled.retain(|slot| slot.strong_count() > 0);
            filled.sort_unstable_by_key(Weak::as_ptr);
            filled.dedup_by_key(|slot| slot.as_ptr());
            let live = filled.len();
            filled.reserve(live);
        }
        filled.push(Arc::downgrade(slot));
    }
    value
}

/// Drops all cached values if memory has been short since the last call. The values may be deeply nested, so the
/// calling thread needs as much stack as a statement.
#[inline]
pub(crate) fn drop_if_short() {
    if EMPTIED_AT.load(Ordering::Relaxed) != shortages() {
        drop_all();
    }
}

#[cold]
fn drop_all() {
    EMPTIED_AT.store(shortages(), Ordering::Relaxed);
    let filled = std::mem::take(&mut *FILLED.lock());
    for slot in filled.iter().filter_map(Weak::upgrade) {
        let value = slot.lock().take();
        drop(value);
    }
}

impl Clone for Derived {
    fn clone(&self) -> Self {
        Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_kept_until_memory_is_short() {
        let derived = Derived::default();
        let first = Arc::downgrade(&derived.get_or_compute(|| Ok(1)).unwrap());
        assert_eq!(*derived.get_or_compute(|| Ok(2)).unwrap(), 1);
        drop_all();
        assert!(first.upgrade().is_none());
        assert_eq!(*derived.get_or_compute(|| Ok(3)).unwrap(), 3);
    }
}

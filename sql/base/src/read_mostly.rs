//! [`ReadMostly`]: shared state that is read without a lock, and copied for each change.

use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;

/// Shared state that is read without a lock and copied for each change. Changing or dropping it visits every thread
/// that has ever read such a value. It is therefore suitable only for state that lives as long as the server.
#[derive(Default)]
pub struct ReadMostly<T> {
    current: ArcSwap<T>,
    updating: Mutex<()>,
}

impl<T: Clone> ReadMostly<T> {
    /// Calls `read` with the current value.
    #[inline]
    pub fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.current.load())
    }

    /// Changes a copy of the value, and publishes it. Updates run one at a time, so `update` must not wait.
    pub fn update<R>(&self, update: impl FnOnce(&mut T) -> R) -> R {
        let updating = self.updating.lock();
        let mut copy = self.read(T::clone);
        let result = update(&mut copy);
        let _replaced = self.current.swap(Arc::new(copy));
        // The replaced value may take long to drop.
        drop(updating);
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_update_is_lost_and_readers_do_not_wait_for_one() {
        let count = ReadMostly::<u32>::default();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..500).for_each(|_| count.update(|copy| *copy = count.read(|old| old + 1))));
            }
        });
        assert_eq!(count.read(|count| *count), 2000);
    }
}

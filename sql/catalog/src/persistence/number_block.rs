//! [`NumberBlock`]: a range of numbers that threads take without a lock.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};

/// An atomic number: the standard one, or that of loom.
pub(super) trait Atomic {
    fn get(&self, order: Ordering) -> u64;
    fn replace(&self, value: u64, order: Ordering) -> u64;
    fn exchange(&self, old: u64, new: u64, success: Ordering, failure: Ordering) -> Result<u64, u64>;
}

macro_rules! impl_atomic {
    ($atomic:ty) => {
        impl Atomic for $atomic {
            #[inline]
            fn get(&self, order: Ordering) -> u64 {
                self.load(order)
            }

            fn replace(&self, value: u64, order: Ordering) -> u64 {
                self.swap(value, order)
            }

            #[inline]
            fn exchange(&self, old: u64, new: u64, success: Ordering, failure: Ordering) -> Result<u64, u64> {
                self.compare_exchange(old, new, success, failure)
            }
        }
    };
}

impl_atomic!(AtomicU64);

/// A range of numbers that threads take without a lock. `next` is written before `end` and read after it, so no number
/// between two ranges is taken.
#[derive(Default)]
pub(super) struct NumberBlock<A = AtomicU64> {
    next: A,
    end: A,
}

impl<A: Atomic> NumberBlock<A> {
    /// The numbers that are left.
    #[inline]
    pub(super) fn remaining(&self) -> Range<u64> {
        let end = self.end.get(Ordering::Acquire);
        self.next.get(Ordering::Acquire)..end
    }

    /// Takes a number, and returns it with the end of its range.
    #[inline]
    pub(super) fn take(&self) -> Option<(u64, u64)> {
        let Range { start: mut next, end } = self.remaining();
        while next < end {
            match self.next.exchange(next, next + 1, Ordering::AcqRel, Ordering::Acquire) {
                Ok(_) => return Some((next, end)),
                Err(found) => next = found,
            }
        }
        None
    }

    /// Replaces the range by a higher one, and returns whether there is a gap between them. Calls must not overlap. Unless the range
    /// is used up, no number may be taken during the call.
    pub(super) fn refill(&self, numbers: Range<u64>) -> bool {
        let has_gap = self.next.replace(numbers.start, Ordering::AcqRel) != numbers.start;
        self.end.replace(numbers.end, Ordering::Release);
        has_gap
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use loom::sync::atomic::AtomicU64 as Modelled;

    use super::{Atomic, NumberBlock, Ordering};

    impl_atomic!(Modelled);

    #[test]
    fn loom_finds_each_number_taken_once_and_none_from_a_gap() {
        loom::model(|| {
            let block = Arc::new(NumberBlock { next: Modelled::new(3), end: Modelled::new(4) });
            let shared = Arc::clone(&block);
            let other = loom::thread::spawn(move || [shared.take(), shared.take()]);
            let mut taken = Vec::from_iter(block.take());
            assert!(block.refill(10..12));
            taken.extend(other.join().expect("a panic ends the model").into_iter().flatten());
            taken.extend(std::iter::from_fn(|| block.take()));
            taken.sort_unstable();
            assert_eq!(taken, [(3, 4), (10, 12), (11, 12)]);
        });
    }
}

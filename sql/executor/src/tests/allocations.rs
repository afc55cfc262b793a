//! An allocator that counts the allocations of each thread.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::Arc;

use alluvium_base::store::IsolationLevel;
use alluvium_planner::plan::Plan;

use super::bed::{Bed, eval_context};
use crate::{Execution, Prepared};

thread_local! {
    static ALLOCATIONS: Cell<usize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: all requests are passed to the system's allocator unchanged, and counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller's guarantees are the same.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: the memory came from the system's allocator, with this layout.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Returns the number of allocations that `work` makes on this thread.
pub(crate) fn allocations_of(work: impl FnOnce()) -> usize {
    let before = ALLOCATIONS.get();
    work();
    ALLOCATIONS.get() - before
}

/// Asserts that a plan returns `expected` in this order, with less than one allocation for ten rows.
#[track_caller]
pub(crate) fn check_few_allocations(bed: &Bed, plan: Plan, expected: &[alluvium_types::Row]) {
    let prepared = Arc::new(Prepared::new(Arc::new(plan), &eval_context()).unwrap());
    let transaction = bed.begin(IsolationLevel::ReadCommitted);
    let statement = transaction.begin_statement().unwrap();
    let mut execution = Execution::open(&prepared, bed.context(statement.handle(), &[])).unwrap();
    let mut row = Vec::new();
    let allocations = allocations_of(|| {
        for expected in expected {
            assert!(execution.next(&mut row).unwrap());
            assert_eq!(row, *expected);
        }
    });
    assert!(!execution.next(&mut row).unwrap());
    assert!(allocations < expected.len() / 10, "{allocations} allocations for {} rows", expected.len());
}

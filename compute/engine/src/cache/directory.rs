//! [`Directory`]: from a page number to the newest version in memory, as a tree of arrays.
//!
//! Three levels of 4096 cover 2^36 pages (512 TiB). Arrays come into being when a page of theirs is first
//! asked for and stay: 16 bytes for each page ever touched.

use std::ptr;
use std::sync::atomic::Ordering;

use alluvium_storage::PageNo;

use crate::sync::{AtomicPtr, AtomicU32, AtomicU64, Mutex};

const LEVEL_BITS: u32 = 12;
const LEVEL_SIZE: usize = 1 << LEVEL_BITS;

/// The number of pages that a directory can address.
pub(crate) const MAX_PAGES: u64 = 1 << (3 * LEVEL_BITS);

#[derive(Default)]
pub(super) struct Slot {
    /// Newest version's frame, or zero. Versions follow each other from newer to older.
    pub(super) newest: AtomicU32,
    /// Held while the chain is changed; readers do not take it.
    pub(super) chain: Mutex<()>,
    /// An upper bound on the LSNs of the page's changes that are not in memory.
    pub(super) evicted_lsn: AtomicU64,
}

type Leaf = [Slot; LEVEL_SIZE];
type Branch<T> = [AtomicPtr<T>; LEVEL_SIZE];

/// A map from a page number to its newest version in memory, stored as a tree of arrays.
pub(super) struct Directory {
    root: Box<Branch<Branch<Leaf>>>,
}

impl Directory {
    pub(super) fn new() -> Self {
        Self { root: new_branch() }
    }

    /// The page's slot, made if need be. Panics past [`MAX_PAGES`].
    #[inline]
    pub(super) fn slot(&self, page: PageNo) -> &Slot {
        assert!(page.0 < MAX_PAGES, "page {page} exceeds the maximum branch size");
        let index = |level: u32| (page.0 >> (level * LEVEL_BITS)) as usize % LEVEL_SIZE;
        let middle = child(&self.root[index(2)], new_branch::<Leaf>);
        let leaf = child(&middle[index(1)], new_leaf);
        &leaf[index(0)]
    }

    /// Visits every array of slots that exists, in ascending order, with the number of its first page.
    pub(super) fn for_each_leaf(&self, mut visit: impl FnMut(PageNo, &[Slot])) {
        for (high, middle) in children(&self.root) {
            for (low, leaf) in children(middle) {
                visit(PageNo((high << LEVEL_BITS | low) << LEVEL_BITS), leaf);
            }
        }
    }
}

fn children<T>(branch: &Branch<T>) -> impl Iterator<Item = (u64, &T)> {
    // SAFETY: set once, from a box that lives until the directory is dropped.
    (0..).zip(branch).filter_map(|(index, pointer)| Some((index, unsafe { pointer.load(Ordering::Acquire).as_ref() }?)))
}

#[inline]
fn child<T>(pointer: &AtomicPtr<T>, make: fn() -> Box<T>) -> &T {
    let found = pointer.load(Ordering::Acquire);
    // SAFETY: set once, from a box that lives until the directory is dropped.
    unsafe { found.as_ref() }.unwrap_or_else(|| make_child(pointer, make))
}

#[cold]
fn make_child<T>(pointer: &AtomicPtr<T>, make: fn() -> Box<T>) -> &T {
    let made = Box::into_raw(make());
    match pointer.compare_exchange(ptr::null_mut(), made, Ordering::AcqRel, Ordering::Acquire) {
        // SAFETY: ours, and now the directory's until it is dropped.
        Ok(_) => unsafe { &*made },
        Err(winner) => {
            // SAFETY: just made, and not shared yet.
            drop(unsafe { Box::from_raw(made) });
            // SAFETY: not null, as the exchange failed; lives until the directory is dropped.
            unsafe { &*winner }
        }
    }
}

fn new_branch<T>() -> Box<Branch<T>> {
    let pointers: Box<[AtomicPtr<T>]> = (0..LEVEL_SIZE).map(|_| AtomicPtr::new(ptr::null_mut())).collect();
    pointers.try_into().unwrap_or_else(|_| unreachable!("collected that many"))
}

fn new_leaf() -> Box<Leaf> {
    let slots: Box<[Slot]> = (0..LEVEL_SIZE).map(|_| Slot::default()).collect();
    slots.try_into().unwrap_or_else(|_| unreachable!("collected that many"))
}

impl Drop for Directory {
    fn drop(&mut self) {
        let take = |pointer: *mut Branch<Leaf>| {
            // SAFETY: not null, from `Box::into_raw`, and no reference to the directory is left.
            (!pointer.is_null()).then(|| unsafe { Box::from_raw(pointer) })
        };
        for middle in self.root.iter().filter_map(|pointer| take(pointer.load(Ordering::Relaxed))) {
            for leaf in middle.iter().map(|pointer| pointer.load(Ordering::Relaxed)).filter(|leaf| !leaf.is_null()) {
                // SAFETY: as above.
                drop(unsafe { Box::from_raw(leaf) });
            }
        }
    }
}

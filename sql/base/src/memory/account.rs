//! [`Account`]: the memory that one session holds, in granules of 64 KiB.
//!
//! Memory may outlive its session, as a cached plan does. The allocator therefore knows an account by a [`Key`]: a slot of a static
//! table, and the generation of that slot. A key of an earlier generation is ignored.

use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;

use super::LARGE_BYTES;

/// The unit of accounting is 2 to this power, in bytes.
pub(super) const GRANULE_BITS: u32 = 16;
/// The base-2 logarithm of the number of account slots. That number equals Linux's default limit on the sockets of a
/// process.
const SLOT_BITS: u32 = 20;
const GENERATIONS: u32 = 1 << (u32::BITS - SLOT_BITS);

/// The balances of all memory accounts. Each slot holds its generation in the high half, and the number of charged 64
/// KiB granules in the low half. Slot 0 is not used.
static SLOTS: [AtomicU64; 1 << SLOT_BITS] = [const { AtomicU64::new(0) }; 1 << SLOT_BITS];
/// The number of memory account slots that were ever used, and the keys of the slots that are free again.
static FREE: Mutex<(u32, Vec<Key>)> = Mutex::new((0, Vec::new()));
/// The total number of granules in all open accounts. A charge updates this total first and a credit updates it last,
/// so it is never below the sum of the accounts.
static TOTAL: AtomicUsize = AtomicUsize::new(0);

pub(super) fn total_bytes() -> usize {
    TOTAL.load(Relaxed) << GRANULE_BITS
}

/// The identifier of a memory account: a slot in the table of accounts and the generation of that slot. A key is
/// never 0.
#[derive(Clone, Copy)]
pub(super) struct Key(pub u32);

impl Key {
    fn slot(self) -> &'static AtomicU64 {
        &SLOTS[self.0 as usize % SLOTS.len()]
    }

    fn generation(self) -> u32 {
        self.0 >> SLOT_BITS
    }

    /// Subtracts a number of 64 KiB granules from the memory account, unless the account has been closed.
    pub fn credit(self, granules: u32) {
        let less = |slot: u64| {
            ((slot >> 32) as u32 == self.generation() && slot as u32 >= granules).then(|| slot - u64::from(granules))
        };
        if self.slot().try_update(Relaxed, Relaxed, less).is_ok() {
            TOTAL.fetch_sub(granules as usize, Relaxed);
        }
    }
}

/// The memory of one session. Only [`Account::open`] and the drop may allocate or lock: the allocator calls the rest.
#[derive(Default)]
pub(crate) struct Account {
    /// The account's [`Key`], or 0 until the account is opened.
    key: AtomicU32,
    /// The bytes that were held when the running statement began.
    baseline_bytes: AtomicUsize,
    /// The bytes allocated beyond the guaranteed amount since the memory limit was last checked.
    unexamined_bytes: AtomicUsize,
    /// The largest allocation of the running statement.
    largest_bytes: AtomicUsize,
}

impl Account {
    /// Assigns a slot to the account, if it has none.
    #[inline]
    pub fn open(&self) {
        if self.key.load(Relaxed) == 0 {
            self.take_slot();
        }
    }

    #[cold]
    fn take_slot(&self) {
        let (used, free) = &mut *FREE.lock();
        if self.key.load(Relaxed) == 0 {
            let key = free.pop().unwrap_or_else(|| {
                assert!((*used as usize) < SLOTS.len() - 1, "{used} sessions have memory accounts");
                *used += 1;
                Key(*used)
            });
            self.key.store(key.0, Relaxed);
        }
    }

    pub(super) fn key(&self) -> Key {
        Key(self.key.load(Relaxed))
    }

    #[inline]
    pub fn held_bytes(&self) -> usize {
        (self.key().slot().load(Relaxed) as u32 as usize) << GRANULE_BITS
    }

    pub fn statement_bytes(&self) -> usize {
        self.held_bytes().saturating_sub(self.baseline_bytes.load(Relaxed))
    }

    #[inline]
    pub fn begin_statement(&self) {
        self.baseline_bytes.store(self.held_bytes(), Relaxed);
        self.forget_largest();
    }

    #[inline]
    pub(super) fn forget_largest(&self) {
        self.largest_bytes.store(0, Relaxed);
    }

    pub(super) fn largest_bytes(&self) -> usize {
        self.largest_bytes.load(Relaxed)
    }

    /// Adds memory to an open account, in whole granules of 64 KiB. Returns true if the memory limit should be checked.
    /// `has_budget` says that the session has a limit besides that of the server.
    pub fn charge(&self, bytes: usize, has_budget: bool) -> bool {
        TOTAL.fetch_add(bytes >> GRANULE_BITS, Relaxed);
        self.largest_bytes.fetch_max(bytes, Relaxed);
        self.key().slot().fetch_add((bytes >> GRANULE_BITS) as u64, Relaxed);
        (has_budget || super::is_beyond_guarantee())
            && self.unexamined_bytes.fetch_add(bytes, Relaxed) + bytes >= LARGE_BYTES
    }

    /// Makes the next charge ask for a check, however small it is.
    pub fn examine_at_next_charge(&self) {
        self.unexamined_bytes.fetch_max(LARGE_BYTES, Relaxed);
    }

    /// Subtracts memory that [`Account::charge`] has added to the account.
    pub fn credit(&self, bytes: usize) {
        self.key().credit((bytes >> GRANULE_BITS) as u32);
    }

    /// Returns whether the statement has grown beyond the memory limit.
    pub fn examine(&self) -> bool {
        // A buffer that has just doubled is half empty.
        let untouched_bytes = self.unexamined_bytes.swap(0, Relaxed).min(self.statement_bytes()) / 2;
        super::is_refused(self, 0, untouched_bytes)
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        let key = self.key();
        if key.0 != 0 {
            let generation = (key.generation() + 1) % GENERATIONS;
            let left = key.slot().swap(u64::from(generation) << 32, Relaxed) as u32;
            TOTAL.fetch_sub(left as usize, Relaxed);
            FREE.lock().1.push(Key((generation << SLOT_BITS) | (key.0 % (1 << SLOT_BITS))));
        }
    }
}

//! The memory limit of statements. All sessions share one process, so a statement must fail before the process does.
//!
//! ```text
//! allocator ─ samples → account of the session ─ grows → interrupt ─ next poll → Limit::refuses → 53200
//! ```
//!
//! - Everything that a [supervised](crate::supervision) thread allocates counts for its session, until any thread frees it.
//!   No code has to report its allocations (`allocator.rs`, `account.rs`).
//! - An allocation cannot fail. A statement beyond the limit stops at its next poll of the interrupt.
//! - Code that allocates much in one step asks first, with [`reserve`], or with [`grow`] for output.
//! - One value has at most [`max_value_bytes`], which bounds the work and the memory of a step that does not poll.
//! - A statement with large values stops early enough to leave room for such a step.

mod account;
mod allocator;
mod buffer;
mod input;
#[cfg(test)]
mod tests;

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

pub(crate) use account::Account;
pub use allocator::Metered;
pub use buffer::{Buffer, grow, grow_escaped, pieces};
pub use input::PolledInput;

use crate::error::{Result, SqlError, SqlState};
use crate::supervision;

/// The size from which an allocation needs a call of [`reserve`]. Memory growth is also checked against the limit in
/// steps of this size.
pub const LARGE_BYTES: usize = 1 << 20;
/// The largest value in PostgreSQL (`MaxAllocSize`).
const LARGEST_VALUE_BYTES: usize = 0x3FFF_FFFF;
/// The approximate maximum memory of a step that does not poll, as a multiple of the largest earlier allocation. The
/// factor allows for a larger result and its copies.
const STEP_FACTOR: usize = 4;
/// The lowest allowed memory limit. Below it, the fixed costs of the process would leave nothing for statements.
const LEAST_LIMIT_BYTES: usize = 256 << 20;

static LIMIT_BYTES: AtomicUsize = AtomicUsize::new(usize::MAX / 2);
static RESIDENT_BYTES: OnceLock<fn() -> Option<u64>> = OnceLock::new();
/// The total size of all current memory reservations ([`Reserved`]).
static RESERVED_BYTES: AtomicUsize = AtomicUsize::new(0);
static REFUSALS: AtomicU64 = AtomicU64::new(0);
static SHORTAGES: AtomicU64 = AtomicU64::new(0);

/// Sets the memory limit of the process, and the function that reads its resident size. There is no limit until this is
/// called.
pub fn set_limit(limit_bytes: u64, resident_bytes: fn() -> Option<u64>) {
    RESIDENT_BYTES.get_or_init(|| resident_bytes);
    LIMIT_BYTES
        .store(usize::try_from(limit_bytes).unwrap_or(usize::MAX).clamp(LEAST_LIMIT_BYTES, usize::MAX / 2), Relaxed);
}

/// Returns the memory limit of the process, as set by [`set_limit`].
pub fn limit_bytes() -> usize {
    LIMIT_BYTES.load(Relaxed)
}

/// The estimated bytes that all sessions hold.
pub fn session_bytes() -> usize {
    account::total_bytes()
}

/// The estimated bytes that the session of this thread holds; 0 if the thread is not supervised.
pub fn held_bytes() -> usize {
    supervision::with_current(|interrupt| interrupt.account.held_bytes()).unwrap_or(0)
}

/// The number of times that a statement was refused memory, since the start.
pub fn refusals() -> u64 {
    REFUSALS.load(Relaxed)
}

/// Returns the maximum size of one value: a sixth of the memory limit, but at most 1 GB. A value and one copy then fit
/// in the memory that is guaranteed to sessions.
#[inline]
pub fn max_value_bytes() -> usize {
    (LIMIT_BYTES.load(Relaxed) / 6).min(LARGEST_VALUE_BYTES)
}

/// Fails with 54000 if `bytes` exceeds [`max_value_bytes`].
#[inline]
pub fn check_value_bytes(bytes: usize) -> Result<()> {
    if bytes < LARGE_BYTES || bytes <= max_value_bytes() { Ok(()) } else { Err(value_too_large()) }
}

/// Fails with 54000 if a row for the client exceeds 1 GB, and also fails if an interrupt is pending. Call this after
/// each column, because a row may repeat a large value many times.
#[inline]
pub fn check_output_row(bytes: usize) -> Result<()> {
    match bytes {
        ..LARGE_BYTES => Ok(()),
        LARGE_BYTES..=LARGEST_VALUE_BYTES => {
            // Nothing is computed from the row any more.
            supervision::with_current(|interrupt| interrupt.account.forget_largest());
            supervision::poll()
        }
        _ => Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("result row exceeds the limit of {LARGEST_VALUE_BYTES} bytes"),
        )),
    }
}

#[cold]
fn value_too_large() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large")
        .with_detail(format!("A value may take at most {} bytes of memory.", max_value_bytes()))
}

/// Memory that a statement is about to allocate. It counts against the limit until it is dropped.
#[must_use]
#[derive(Debug)]
pub struct Reserved(usize);

impl Drop for Reserved {
    #[inline]
    fn drop(&mut self) {
        if self.0 > 0 {
            RESERVED_BYTES.fetch_sub(self.0, Relaxed);
        }
    }
}

/// Reserves memory before it is allocated. Fails with 53200 if this thread's statement is refused the memory.
#[inline]
pub fn reserve(bytes: usize) -> Result<Reserved> {
    if bytes < LARGE_BYTES { Ok(Reserved(0)) } else { reserve_large(bytes.min(isize::MAX as usize >> 16)) }
}

/// Reserves memory with [`reserve`] for a new value that is built in a buffer and then copied. Fails with 54000 if
/// `bytes` exceeds [`max_value_bytes`].
#[inline]
pub fn reserve_value(bytes: usize) -> Result<Reserved> {
    check_value_bytes(bytes)?;
    reserve(2 * bytes)
}

fn reserve_large(bytes: usize) -> Result<Reserved> {
    // Filling so much memory takes long, and the work on such a value may have no poll.
    supervision::announce_long_work();
    // Other statements must not see, however briefly, a reservation that cannot be granted.
    if bytes > limit_bytes() + limit_bytes() / 5
        && supervision::with_current(|_| REFUSALS.fetch_add(1, Relaxed)).is_some()
    {
        return Err(out_of_memory());
    }
    if supervision::with_current(|interrupt| interrupt.budget.refuses_memory(bytes)) == Some(true) {
        return Err(crate::budget::out_of_memory());
    }
    RESERVED_BYTES.fetch_add(bytes, Relaxed);
    let reserved = Reserved(bytes);
    match supervision::with_current(|interrupt| is_refused(&interrupt.account, bytes, 0)) {
        Some(true) => Err(out_of_memory()),
        _ => Ok(reserved),
    }
}

/// Returns whether sessions hold more than their guaranteed share of the memory limit.
#[inline]
fn is_beyond_guarantee() -> bool {
    account::total_bytes() + RESERVED_BYTES.load(Relaxed) > Limit(LIMIT_BYTES.load(Relaxed)).guaranteed_bytes()
}

/// Returns whether a statement must fail for lack of memory. `wanted_bytes` are reserved for it; `untouched_bytes` are
/// allocated, but may not be resident yet.
pub(crate) fn is_refused(account: &Account, wanted_bytes: usize, untouched_bytes: usize) -> bool {
    if !is_beyond_guarantee() {
        return false;
    }
    let resident_bytes = resident_bytes();
    // A reservation says what the next step takes. An allocation beyond the largest value is a buffer that is not full.
    let step_bytes = if wanted_bytes > 0 { 0 } else { STEP_FACTOR * account.largest_bytes().min(max_value_bytes()) };
    let usage = Usage {
        process_bytes: (resident_bytes + untouched_bytes).max(account::total_bytes()) + RESERVED_BYTES.load(Relaxed),
        session_bytes: account.held_bytes() + wanted_bytes,
        statement_bytes: account.statement_bytes() + wanted_bytes,
        peak_bytes: resident_bytes + step_bytes,
    };
    let is_refused = Limit(LIMIT_BYTES.load(Relaxed)).refuses(usage);
    REFUSALS.fetch_add(is_refused.into(), Relaxed);
    is_refused
}

/// Returns how much of the memory that sessions retain between statements keeps the process above its limit. Failing a
/// statement cannot free this memory.
pub fn hoarded_bytes(retained_bytes: usize) -> usize {
    match retained_bytes.saturating_sub(Limit(limit_bytes()).guaranteed_bytes()) {
        excess_bytes @ 1.. if is_short() => excess_bytes.min(resident_bytes().saturating_sub(limit_bytes())),
        _ => 0,
    }
}

fn is_short() -> bool {
    resident_bytes() > limit_bytes() + limit_bytes() / 20
}

/// Increments the [`shortages`] counter if the process is beyond its memory limit. It should be called about once a
/// second.
pub fn note_shortage() {
    SHORTAGES.fetch_add(is_short().into(), Relaxed);
}

/// Returns a counter that rises while the process is beyond its memory limit. A shared cache without a bound of its own
/// empties itself then.
#[inline]
pub fn shortages() -> u64 {
    SHORTAGES.load(Relaxed)
}

/// Returns the resident memory, or 0 in a process that has set no limit. If the system does not report it, the memory of
/// the sessions stands in for it.
fn resident_bytes() -> usize {
    RESIDENT_BYTES.get().map_or(0, |read| read().map_or_else(account::total_bytes, |bytes| bytes as usize))
}

/// Returns the out-of-memory error, 53200.
#[cold]
pub fn out_of_memory() -> SqlError {
    SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(format!(
        "The statement would exceed the server's memory limit of {} MiB.",
        LIMIT_BYTES.load(Relaxed) >> 20
    ))
}

/// The memory limit of the process, in bytes.
#[derive(Clone, Copy)]
struct Limit(usize);

/// The memory in use when a statement grows.
#[derive(Clone, Copy)]
struct Usage {
    process_bytes: usize,
    session_bytes: usize,
    /// The part of `session_bytes` that the running statement has added.
    statement_bytes: usize,
    /// The estimated peak of resident memory until the statement's next poll.
    peak_bytes: usize,
}

impl Limit {
    /// Returns the memory that all sessions together may hold, however full the caches are. This is a quarter of the
    /// limit for hash tables and sorts, plus another eighth.
    fn guaranteed_bytes(self) -> usize {
        self.0 / 8 * 3
    }

    /// Returns whether a statement with this usage is refused memory. The further the process exceeds its limit, the
    /// smaller the statements that fail, so the largest statements fail first.
    fn refuses(self, usage: Usage) -> bool {
        let Self(limit) = self;
        match usage.process_bytes.saturating_sub(limit) {
            0 => usage.statement_bytes > limit / 4 && usage.peak_bytes > limit + limit / 5,
            excess if excess <= limit / 10 => usage.statement_bytes > limit / 4,
            _ if usage.session_bytes > limit / 4 => true,
            excess if excess <= limit / 5 => usage.statement_bytes > limit / 32,
            _ => usage.statement_bytes > (limit / 512).max(LARGE_BYTES),
        }
    }
}

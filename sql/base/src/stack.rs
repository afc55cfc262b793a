//! Stack depth guard. A statement gets 54001 beyond [`DEPTH_BYTES`] of stack.
//!
//! Syntax trees, plans, expressions and values are built, walked, copied and dropped by recursion. Code that builds them calls
//! [`check`] at each level. A loop can build a tree that is deeper than the stack ever was: it calls [`room_for`] with the
//! depth that it has reached.
//!
//! Walks, copies and drops have no checks. They take less stack for a level than building took, and more than half of the
//! stack lies beyond the guard. So whatever could be built can be walked at any depth that a statement can reach, as an
//! exception handler does at the end of a recursion.
//!
//! Deep stack counts against the memory limit, and is returned to the system when the statement leaves its thread.

use std::cell::Cell;

use crate::error::{Result, SqlError, SqlState};
use crate::interrupt::Interrupt;
use crate::supervision::{self, DEPTH};
use crate::system;

/// The approximate factor by which this build uses more stack than an optimised build.
const FRAME_FACTOR: usize = if cfg!(debug_assertions) { 4 } else { 1 };

/// The stack that guarded recursion may use.
pub const DEPTH_BYTES: usize = FRAME_FACTOR * (64 << 20);

/// Stack of the threads that run statements. Memory is used only as far as a statement reaches.
pub const STACK_BYTES: usize = 2 * DEPTH_BYTES + DEPTH_BYTES / 4;

/// The stack that stays free on a thread with less than [`DEPTH_BYTES`], for unguarded calls.
const RESERVE_BYTES: usize = 256 << 10;

/// The maximum stack space that any tree walk uses for one level.
const LEVEL_BYTES: usize = FRAME_FACTOR << 10;

/// The granularity with which stack usage is charged to a statement's memory, measured as optimised code would use the
/// stack.
const STEP_BYTES: usize = 1 << 20;

/// The stack thresholds of one thread, expressed in bytes of remaining stack.
pub(crate) struct Depth {
    /// The minimum stack space that must remain, or 0 until the first check.
    floor: Cell<usize>,
    /// The threshold below which a stack depth check takes its slow path.
    mark: Cell<usize>,
    /// The bytes of stack that are charged to the running statement.
    charged_bytes: Cell<usize>,
}

impl Depth {
    pub const fn new() -> Self {
        Self { floor: Cell::new(0), mark: Cell::new(usize::MAX), charged_bytes: Cell::new(0) }
    }

    fn floor(&self, remaining: usize) -> usize {
        if self.floor.get() == 0 {
            self.floor.set(remaining.saturating_sub(DEPTH_BYTES).max(RESERVE_BYTES));
            self.set_mark(remaining);
        }
        self.floor.get()
    }

    fn set_mark(&self, remaining: usize) {
        self.mark.set(remaining.saturating_sub(FRAME_FACTOR * STEP_BYTES).max(self.floor.get()));
    }

    #[cold]
    fn descend(&self, remaining: usize) -> Result<()> {
        if remaining < self.floor(remaining) {
            return Err(exhausted());
        }
        if remaining >= self.mark.get() {
            return Ok(());
        }
        let charge = |interrupt: &Interrupt| {
            self.set_mark(self.mark.get());
            self.charged_bytes.set(self.charged_bytes.get() + STEP_BYTES);
            interrupt.charge(STEP_BYTES);
            interrupt.check()
        };
        supervision::with_current(charge).unwrap_or(Ok(()))
    }

    #[cold]
    fn release(&self, interrupt: &Interrupt) {
        interrupt.account.credit(self.charged_bytes.take());
        let Some(remaining) = stacker::remaining_stack() else { return };
        self.set_mark(remaining);
        let here = (&raw const remaining).addr();
        let start = (here - remaining + RESERVE_BYTES).next_multiple_of(RESERVE_BYTES);
        let end = (here - RESERVE_BYTES) / RESERVE_BYTES * RESERVE_BYTES;
        if start < end {
            // SAFETY: the range lies in this thread's stack, well below the frames in use, so nothing refers to it. Its ends are
            // multiples of `RESERVE_BYTES`, and so of every system's page size.
            unsafe { system::memory::discard(start as *mut u8, end - start) };
        }
    }
}

/// Fails with 54001 when the stack is used up.
#[inline]
pub fn check() -> Result<()> {
    match stacker::remaining_stack() {
        Some(remaining) if remaining < DEPTH.with(|depth| depth.mark.get()) => {
            DEPTH.with(|depth| depth.descend(remaining))
        }
        _ => Ok(()),
    }
}

/// Fails with 54001 if the stack has no room to walk a tree of depth `levels`.
#[inline]
pub fn room_for(levels: usize) -> Result<()> {
    let needed = |remaining| DEPTH.with(|depth| depth.floor(remaining)) + levels.saturating_mul(LEVEL_BYTES);
    match stacker::remaining_stack() {
        Some(remaining) if remaining < needed(remaining) => Err(exhausted()),
        _ => Ok(()),
    }
}

/// Gives back the stack that was charged to a statement.
#[inline]
pub(crate) fn release(interrupt: &Interrupt) {
    DEPTH.with(|depth| {
        if depth.charged_bytes.get() > 0 {
            depth.release(interrupt);
        }
    });
}

/// The error of a statement that is too deep.
#[cold]
pub fn exhausted() -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded").with_hint(
        "The statement nests expressions or chains operators too deeply; use lists, arrays or parameters instead.",
    )
}

//! Stack depth guard. Statements nest as deep as the thread's stack allows, and get 54001 beyond that.
//!
//! Syntax trees, plans and expressions are built, walked, copied and dropped by recursion. Code that builds them calls
//! [`check`] at each level. Walks, copies and drops take less stack for a level than building took, so that whatever
//! could be built can be walked and dropped by a thread with a stack of the same size. A loop can build a tree that is
//! deeper than the stack ever was: it calls [`room_for`] with the depth that it has reached.

use crate::error::{Result, SqlError, SqlState};

/// Stack of the threads that run statements. Memory is used only as far as a statement reaches. Code without optimisation takes
/// several times as much for a level.
pub const STACK_BYTES: usize = if cfg!(debug_assertions) { 256 << 20 } else { 64 << 20 };

/// What stays free below the deepest guarded call, for the unguarded ones under it.
const RESERVE_BYTES: usize = 256 << 10;

/// Most that one level of a tree takes in any walk.
const LEVEL_BYTES: usize = if cfg!(debug_assertions) { 4 << 10 } else { 1 << 10 };

/// 54001 when the stack is nearly used up.
#[inline]
pub fn check() -> Result<()> {
    match stacker::remaining_stack() {
        Some(remaining) if remaining < RESERVE_BYTES => Err(exhausted()),
        _ => Ok(()),
    }
}

/// 54001 when the stack has no room to walk a tree of so many levels.
#[inline]
pub fn room_for(levels: usize) -> Result<()> {
    match stacker::remaining_stack() {
        Some(remaining) if remaining < RESERVE_BYTES + levels.saturating_mul(LEVEL_BYTES) => Err(exhausted()),
        _ => Ok(()),
    }
}

/// The error of a statement that is too deep.
#[cold]
pub fn exhausted() -> SqlError {
    SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded").with_hint(
        "The statement nests expressions or chains operators too deeply; use lists, arrays or parameters instead.",
    )
}

//! [`Cursor`]: the handle through which SQL and PL/pgSQL read a portal that DECLARE or OPEN has made.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::{CursorRows, Walk};
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::FetchDirection;
use alluvium_types::Row;
use alluvium_types::functions::EvalContext;
use parking_lot::{Mutex, MutexGuard};

use crate::plans::nested_statement::CursorTable;
use crate::plans::prepared::Prepared;

/// A cursor that DECLARE or OPEN has made.
pub(crate) struct Cursor {
    pub name: String,
    pub prepared: Arc<Prepared>,
    pub rows: Arc<Mutex<CursorRows>>,
    pub columns: Arc<[OutputColumn]>,
    /// WITH HOLD.
    pub hold: bool,
    pub binary: bool,
    /// The table that the cursor reads, if WHERE CURRENT OF may use the cursor.
    pub table: Option<CursorTable>,
    /// Whether the cursor has kept its rows beyond the end of its transaction.
    pub held: AtomicBool,
    /// Whether a FOR loop is reading the cursor. Such a cursor cannot be closed, and outlives COMMIT and ROLLBACK in
    /// the loop.
    pub pinned: AtomicBool,
}

impl Cursor {
    /// Locks the cursor's rows. Fails with 55000 if the cursor's own query asks for them, or if that query has failed.
    pub fn lock(&self) -> Result<MutexGuard<'_, CursorRows>> {
        lock_rows(&self.rows, &self.name)
    }

    pub fn is_held(&self) -> bool {
        self.held.load(Ordering::Relaxed)
    }

    pub fn is_pinned(&self) -> bool {
        self.pinned.load(Ordering::Relaxed)
    }
}

/// Locks the rows of the cursor `name`. Fails with 55000 if its own query asks for them, or if that query has failed.
pub(crate) fn lock_rows<'r>(rows: &'r Mutex<CursorRows>, name: &str) -> Result<MutexGuard<'r, CursorRows>> {
    rows.try_lock().filter(|rows| !rows.has_failed()).ok_or_else(|| cannot_run(name))
}

/// A FETCH or MOVE that is going on.
pub(crate) struct Fetching {
    pub cursor: Arc<Mutex<CursorRows>>,
    pub walk: Walk,
    /// Whether the statement is MOVE, which only counts the rows.
    pub moves: bool,
    pub(crate) name: String,
}

impl Fetching {
    pub fn of(cursor: &Cursor, direction: FetchDirection, moves: bool, eval: &Arc<EvalContext>) -> Result<Self> {
        cursor.lock()?.follow_settings(eval);
        Ok(Self { cursor: cursor.rows.clone(), walk: walk(direction), moves, name: cursor.name.clone() })
    }

    /// Puts the next row into `row`; false at the end.
    pub fn next(&mut self, row: &mut Row) -> Result<bool> {
        self.cursor.try_lock().ok_or_else(|| cannot_run(&self.name))?.step(&mut self.walk, row)
    }
}

/// Converts a FETCH direction to a cursor movement. A negative count reverses the direction, and a count of zero
/// fetches the current row.
pub(crate) fn walk(direction: FetchDirection) -> Walk {
    let forward = |count: i64| match count {
        0 => Walk::Relative(0),
        1.. => Walk::Forward(count.unsigned_abs()),
        _ => Walk::Backward(count.unsigned_abs()),
    };
    match direction {
        FetchDirection::Forward(count) => forward(count.into()),
        FetchDirection::Backward(count) => forward(-i64::from(count)),
        FetchDirection::ForwardAll => Walk::Forward(u64::MAX),
        FetchDirection::BackwardAll => Walk::Backward(u64::MAX),
        FetchDirection::Absolute(row) => Walk::Absolute(row.into()),
        FetchDirection::Relative(distance) => Walk::Relative(distance.into()),
    }
}

pub(crate) fn missing_cursor(name: &str) -> SqlError {
    let portal = missing_portal(name);
    SqlError::new(portal.state(), format!("cursor \"{name}\" does not exist"))
}

pub(crate) fn duplicate_cursor(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists"))
}

pub(crate) fn cannot_run(name: &str) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("portal \"{name}\" cannot be run"))
}

pub(crate) fn missing_portal(name: &str) -> SqlError {
    let message = format!("portal \"{name}\" does not exist");
    SqlError::new(SqlState::INVALID_CURSOR_NAME, message)
}

//! [`Cursors`]: the open cursors of a session, which SQL and PL/pgSQL share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::CursorRows;
use alluvium_planner::plan::OutputColumn;
use alluvium_types::functions::system::information::CursorEntry;
use hashbrown::HashMap;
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
    /// The text of the cursor's statement, as `pg_cursors` shows it.
    pub statement: String,
    /// The creation time, in microseconds since 2000-01-01 UTC.
    pub made_us: i64,
    /// The value of `Cursors::mark` before the cursor was opened.
    pub number: u64,
    /// Whether the cursor has kept its rows beyond the end of its transaction.
    pub held: AtomicBool,
    /// Whether a FOR loop is reading the cursor. Such a cursor cannot be closed, and outlives COMMIT and ROLLBACK in
    /// the loop.
    pub pinned: AtomicBool,
}

impl Cursor {
    /// Locks the cursor's rows. Fails with 55000 if the cursor's own query asks for them, or if that query has failed.
    pub fn lock(&self) -> Result<MutexGuard<'_, CursorRows>> {
        self.rows.try_lock().filter(|rows| !rows.has_failed()).ok_or_else(|| cannot_run(&self.name))
    }

    pub fn is_held(&self) -> bool {
        self.held.load(Ordering::Relaxed)
    }

    pub fn is_pinned(&self) -> bool {
        self.pinned.load(Ordering::Relaxed)
    }
}

/// The cursors that [`Cursors::hide`] has taken away.
pub(crate) struct HiddenCursors(HashMap<String, Arc<Cursor>>);

/// The open cursors of a session, which SQL and PL/pgSQL share. The map is never locked while a query runs.
#[derive(Default)]
pub(crate) struct Cursors {
    open: Mutex<HashMap<String, Arc<Cursor>>>,
    /// Whether `open` may have entries. Transactions without cursors take no lock.
    is_used: AtomicBool,
    opened: AtomicU64,
    unnamed: AtomicU64,
}

impl Cursors {
    /// Returns the serial number that the next cursor will get, as a mark for a later rollback.
    pub fn mark(&self) -> u64 {
        self.opened.load(Ordering::Relaxed)
    }

    pub fn get(&self, name: &str) -> Option<Arc<Cursor>> {
        self.is_used.load(Ordering::Relaxed).then(|| self.open.lock().get(name).cloned()).flatten()
    }

    /// Returns the cursor with this name. Fails with 34000 if there is none.
    pub fn require(&self, name: &str) -> Result<Arc<Cursor>> {
        self.get(name).ok_or_else(|| missing_cursor(name))
    }

    /// A name that no open cursor has.
    pub fn unused_name(&self) -> String {
        loop {
            let name = format!("<unnamed portal {}>", self.unnamed.fetch_add(1, Ordering::Relaxed) + 1);
            if self.get(&name).is_none() {
                return name;
            }
        }
    }

    pub fn insert(&self, cursor: Arc<Cursor>) {
        self.opened.fetch_add(1, Ordering::Relaxed);
        self.is_used.store(true, Ordering::Relaxed);
        self.open.lock().insert(cursor.name.clone(), cursor);
    }

    /// Executes CLOSE.
    pub fn close(&self, name: &str) -> Result<()> {
        if self.require(name)?.is_pinned() {
            let message = format!("cannot drop pinned portal \"{name}\"");
            return Err(SqlError::new(SqlState::INVALID_CURSOR_STATE, message));
        }
        self.retain(|cursor| cursor.name != name);
        Ok(())
    }

    /// Closes the cursors for which `keep` is false.
    #[inline]
    pub fn retain(&self, keep: impl Fn(&Cursor) -> bool) {
        if self.is_used.load(Ordering::Relaxed) {
            let mut open = self.open.lock();
            open.retain(|_, cursor| keep(cursor));
            self.is_used.store(!open.is_empty(), Ordering::Relaxed);
        }
    }

    /// Takes all cursors out of reach until [`Cursors::restore`].
    pub fn hide(&self) -> HiddenCursors {
        self.is_used.store(false, Ordering::Relaxed);
        HiddenCursors(std::mem::take(&mut *self.open.lock()))
    }

    /// Brings hidden cursors back, and closes all that have been opened meanwhile.
    pub fn restore(&self, HiddenCursors(hidden): HiddenCursors) {
        self.is_used.store(!hidden.is_empty(), Ordering::Relaxed);
        *self.open.lock() = hidden;
    }

    /// Closes the cursors opened since a mark.
    pub fn rollback_to(&self, mark: u64) {
        self.retain(|cursor| cursor.number < mark || cursor.is_held());
    }

    /// Reads the remaining rows of the chosen cursors while there is a snapshot, so that they outlive the transaction.
    #[inline]
    pub fn hold(&self, chosen: impl Fn(&Cursor) -> bool) -> Result<()> {
        if !self.is_used.load(Ordering::Relaxed) {
            return Ok(());
        }
        // Each further round needs a function in a cursor's query that opens another cursor.
        loop {
            let opened = self.mark();
            let mut held: Vec<_> = self.open.lock().values().filter(|cursor| chosen(cursor)).cloned().collect();
            held.retain(|cursor| cursor.lock().is_ok());
            held.iter().try_for_each(|cursor| cursor.lock()?.finish())?;
            if self.mark() == opened {
                held.iter().for_each(|cursor| cursor.held.store(true, Ordering::Relaxed));
                return Ok(());
            }
        }
    }

    /// Whether a cursor WITH HOLD has kept its rows beyond the end of its transaction.
    pub fn has_held(&self) -> bool {
        self.is_used.load(Ordering::Relaxed) && self.open.lock().values().any(|cursor| cursor.hold && cursor.is_held())
    }

    /// Returns the estimated memory of the open cursors. The rows of a cursor that is being read are left out.
    pub fn memory_bytes(&self) -> usize {
        let bytes = |cursor: &Arc<Cursor>| {
            cursor.prepared.memory_bytes() + cursor.rows.try_lock().map_or(0, |rows| rows.memory_bytes())
        };
        self.open.lock().values().map(bytes).sum()
    }

    /// The rows of `pg_cursors`.
    pub fn entries(&self) -> Vec<CursorEntry> {
        let entry = |cursor: &Arc<Cursor>| CursorEntry {
            name: cursor.name.clone(),
            statement: cursor.statement.clone(),
            holdable: cursor.hold,
            binary: cursor.binary,
            // One that is being read cannot be locked.
            scrollable: cursor.rows.try_lock().is_some_and(|rows| rows.is_scrollable()),
            creation_time_us: cursor.made_us,
        };
        self.open.lock().values().map(entry).collect()
    }

    /// Closes the cursors that read at the snapshots of a transaction that is about to end.
    #[inline]
    pub fn end_transaction(&self) {
        self.retain(Cursor::is_held);
    }

    /// Closes all cursors, including those WITH HOLD.
    pub fn close_all(&self) {
        self.retain(|_| false);
    }
}

pub(crate) fn missing_cursor(name: &str) -> SqlError {
    let portal = missing_portal(name);
    SqlError::new(portal.state(), format!("cursor \"{name}\" does not exist"))
}

pub(crate) fn cannot_run(name: &str) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("portal \"{name}\" cannot be run"))
}

pub(crate) fn missing_portal(name: &str) -> SqlError {
    let message = format!("portal \"{name}\" does not exist");
    SqlError::new(SqlState::INVALID_CURSOR_NAME, message)
}

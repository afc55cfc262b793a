//! [`Portals`]: the one table of a session's named portals, whether Bind, DECLARE or OPEN has made them.
//!
//! A message that runs a portal [takes](Portals::take) it out of its entry, and [puts it back](Portals::put_back) afterwards. The table
//! is thus never locked while a statement runs. A statement may close its own entry, as COMMIT does, and its portal then ends with it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::system::information::CursorEntry;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::cursors::{Cursor, cannot_run, missing_cursor};
use super::portal::Portal;

/// The name of the statement and the portal that run a FunctionCall message. No client can send it or see it.
pub(crate) const INTERNAL_NAME: &str = "\0";

struct Entry {
    /// The portal, or `None` while a message runs it.
    portal: Option<Portal>,
    /// The handle for routines. A portal that Bind has made has none, so that a routine cannot disturb the client's driver.
    cursor: Option<Arc<Cursor>>,
    /// A copy of [`Portal::number`].
    number: u64,
    /// The text of the statement, as `pg_cursors` shows it.
    text: String,
    made_us: i64,
}

impl Entry {
    fn is_held(&self) -> bool {
        self.cursor.as_deref().is_some_and(Cursor::is_held)
    }
}

/// Entries that have been taken out of the table for a while.
pub(crate) struct HiddenPortals(HashMap<String, Entry>);

/// The named portals of a session.
#[derive(Default)]
pub(crate) struct Portals {
    open: Mutex<HashMap<String, Entry>>,
    /// Whether `open` may have entries. Transactions without named portals take no lock.
    is_used: AtomicBool,
    next_number: AtomicU64,
    unnamed: AtomicU64,
}

impl Portals {
    /// Returns the next serial number, as a mark for a later rollback.
    pub fn mark(&self) -> u64 {
        self.next_number.load(Ordering::Relaxed)
    }

    /// Returns a new value for [`Portal::number`].
    #[inline]
    pub fn take_number(&self) -> u64 {
        // Only the session's own thread counts.
        let number = self.mark();
        self.next_number.store(number + 1, Ordering::Relaxed);
        number
    }

    fn with_entry<T>(&self, name: &str, access: impl FnOnce(&mut Entry) -> Option<T>) -> Option<T> {
        self.is_used.load(Ordering::Relaxed).then(|| self.open.lock().get_mut(name).and_then(access)).flatten()
    }

    pub fn contains(&self, name: &str) -> bool {
        self.with_entry(name, |_| Some(())).is_some()
    }

    /// Adds a portal, whose name must be free. `text` is its statement as `pg_cursors` shows it.
    pub fn insert(&self, name: String, text: String, portal: Portal, cursor: Option<Arc<Cursor>>) {
        let made_us = portal.made_us.expect("a named portal has a creation time");
        let entry = Entry { number: portal.number, portal: Some(portal), cursor, text, made_us };
        self.is_used.store(true, Ordering::Relaxed);
        self.open.lock().insert(name, entry);
    }

    /// Calls `read` with a portal that is not running. It must not use this table.
    pub fn peek<T>(&self, name: &str, read: impl FnOnce(&Portal) -> T) -> Option<T> {
        self.with_entry(name, |entry| entry.portal.as_ref().map(read))
    }

    /// Takes a portal out of its entry in order to run it. Fails with 55000 if it is running already.
    pub fn take(&self, name: &str) -> Result<Option<Portal>> {
        self.with_entry(name, |entry| Some(entry.portal.take().ok_or_else(|| cannot_run(name)))).transpose()
    }

    /// Returns whether a portal has been taken, and has not been closed since.
    pub fn is_running(&self, name: &str) -> bool {
        self.with_entry(name, |entry| Some(entry.portal.is_none())) == Some(true)
    }

    /// Puts a portal back into its entry, or drops it if that has been closed.
    pub fn put_back(&self, name: &str, portal: Portal) {
        if let Some(entry) = self.open.lock().get_mut(name).filter(|entry| entry.portal.is_none()) {
            entry.number = portal.number;
            entry.portal = Some(portal);
        }
    }

    /// Closes a portal if it exists.
    pub fn remove(&self, name: &str) {
        let mut open = self.open.lock();
        let removed = open.remove(name);
        self.is_used.store(!open.is_empty(), Ordering::Relaxed);
        drop(open);
        drop(removed);
    }

    /// Returns the cursor that DECLARE or OPEN has made under this name.
    pub fn cursor(&self, name: &str) -> Option<Arc<Cursor>> {
        self.with_entry(name, |entry| entry.cursor.clone())
    }

    /// Returns the cursor with this name. Fails with 34000 if there is none, and with 0A000 for a portal that Bind has made.
    pub fn require_cursor(&self, name: &str) -> Result<Arc<Cursor>> {
        self.cursor(name).ok_or_else(|| match self.contains(name) {
            true => SqlError::unsupported(
                "use of a portal of the extended query protocol in WHERE CURRENT OF or in a routine",
            ),
            false => missing_cursor(name),
        })
    }

    /// Returns a name that no portal has.
    pub fn unused_name(&self) -> String {
        loop {
            let name = format!("<unnamed portal {}>", self.unnamed.fetch_add(1, Ordering::Relaxed) + 1);
            if !self.contains(&name) {
                return name;
            }
        }
    }

    /// Executes CLOSE for a cursor.
    pub fn close_cursor(&self, name: &str) -> Result<()> {
        if self.require_cursor(name)?.is_pinned() {
            let message = format!("cannot drop pinned portal \"{name}\"");
            return Err(SqlError::new(SqlState::INVALID_CURSOR_STATE, message));
        }
        self.remove(name);
        Ok(())
    }

    /// Takes out the entries for which `is_chosen` holds.
    fn extract(&self, is_chosen: &dyn Fn(&Entry) -> bool) -> HiddenPortals {
        let mut open = self.open.lock();
        let chosen = open.extract_if(|_, entry| is_chosen(entry)).collect();
        self.is_used.store(!open.is_empty(), Ordering::Relaxed);
        HiddenPortals(chosen)
    }

    #[inline]
    fn retain(&self, keep: impl Fn(&Entry) -> bool) {
        if self.is_used.load(Ordering::Relaxed) {
            self.extract(&|entry| !keep(entry));
        }
    }

    /// Closes the cursors for which `keep` is false. The portals that Bind has made stay.
    pub fn retain_cursors(&self, keep: impl Fn(&Cursor) -> bool) {
        self.retain(|entry| entry.cursor.as_deref().is_none_or(&keep));
    }

    /// Takes all portals out of reach until [`Portals::restore`].
    pub fn hide(&self) -> HiddenPortals {
        self.is_used.store(false, Ordering::Relaxed);
        HiddenPortals(std::mem::take(&mut *self.open.lock()))
    }

    /// Brings hidden portals back, and closes all that have been opened meanwhile.
    pub fn restore(&self, HiddenPortals(hidden): HiddenPortals) {
        self.is_used.store(!hidden.is_empty(), Ordering::Relaxed);
        *self.open.lock() = hidden;
    }

    /// Takes the entry of the running portal out of reach until [`Portals::reveal`], so that it outlasts its transaction.
    pub fn hide_running(&self) -> HiddenPortals {
        self.extract(&|entry| entry.portal.is_none())
    }

    /// Brings hidden portals back beside the others.
    pub fn reveal(&self, HiddenPortals(hidden): HiddenPortals) {
        let mut open = self.open.lock();
        open.extend(hidden);
        self.is_used.store(!open.is_empty(), Ordering::Relaxed);
    }

    /// Closes the portals that were opened or started since a mark.
    pub fn rollback_to(&self, mark: u64) {
        self.retain(|entry| entry.number < mark || entry.is_held());
    }

    /// Fails the portal whose statement has failed during a pause, and closes those that cannot continue after a failure.
    pub fn statement_failed(&self) {
        if self.is_used.load(Ordering::Relaxed) {
            self.open.lock().values_mut().filter_map(|entry| entry.portal.as_mut()).for_each(Portal::fail_if_paused);
            self.retain(|entry| entry.portal.as_ref().is_none_or(Portal::outlasts_failure));
        }
    }

    fn cursors(&self) -> Vec<Arc<Cursor>> {
        self.open.lock().values().filter_map(|entry| entry.cursor.clone()).collect()
    }

    /// Returns false if there is no portal.
    #[inline]
    pub fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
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
            let mut held = self.cursors();
            held.retain(|cursor| chosen(cursor) && cursor.lock().is_ok());
            held.iter().try_for_each(|cursor| cursor.lock()?.finish())?;
            if self.mark() == opened {
                held.iter().for_each(|cursor| cursor.held.store(true, Ordering::Relaxed));
                return Ok(());
            }
        }
    }

    /// Whether a cursor WITH HOLD has kept its rows beyond the end of its transaction.
    pub fn has_held(&self) -> bool {
        self.is_used.load(Ordering::Relaxed) && self.cursors().iter().any(|cursor| cursor.hold && cursor.is_held())
    }

    /// Returns the estimated memory of the open cursors. The rows of a cursor that is being read are left out.
    pub fn memory_bytes(&self) -> usize {
        let bytes = |cursor: &Arc<Cursor>| {
            cursor.prepared.memory_bytes() + cursor.rows.try_lock().map_or(0, |rows| rows.memory_bytes())
        };
        self.cursors().iter().map(bytes).sum()
    }

    /// Returns the rows of `pg_cursors`.
    pub fn listing(&self) -> Vec<CursorEntry> {
        let mut listing = Vec::new();
        for (name, entry) in self.open.lock().iter().filter(|(name, _)| *name != INTERNAL_NAME) {
            let cursor = entry.cursor.as_deref();
            // One that is being read cannot be locked.
            let rows = cursor.and_then(|cursor| cursor.rows.try_lock());
            listing.push(CursorEntry {
                name: name.clone(),
                statement: entry.text.clone(),
                holdable: cursor.is_some_and(|cursor| cursor.hold),
                binary: cursor.is_some_and(|cursor| cursor.binary),
                scrollable: rows.is_some_and(|rows| rows.is_scrollable()),
                creation_time_us: entry.made_us,
            });
        }
        listing
    }

    /// Closes the portals that read at the snapshots of a transaction that is about to end.
    #[inline]
    pub fn end_transaction(&self) {
        self.retain(Entry::is_held);
    }

    /// Closes all portals, including the cursors WITH HOLD.
    pub fn close_all(&self) {
        self.retain(|_| false);
    }
}

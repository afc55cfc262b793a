//! The lookup of portals by name, and their end. The named ones are in the [table](crate::features::portals) of the session's context.

use std::borrow::Cow;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::OutputColumn;
use alluvium_types::functions::system::information::CursorEntry;

use crate::client::Session;
use crate::context::lifecycle::Savepoint;
use crate::features::cursors::missing_portal;
use crate::features::portal::Portal;
use crate::format::Format;

/// The place of the unnamed portal. SQL cannot name it and almost every statement uses it, so it needs neither the table's hash nor
/// its mutex.
#[derive(Default)]
pub(crate) struct UnnamedPortal {
    /// The portal, unless a message runs it.
    portal: Option<Portal>,
    /// Whether a message has taken the portal, and nothing has closed it since.
    is_running: bool,
    /// The row of the running portal in `pg_cursors`, if its statement may read that view.
    listing: Option<Box<CursorEntry>>,
}

impl UnnamedPortal {
    #[inline]
    fn close(&mut self) {
        self.portal = None;
        self.is_running = false;
        self.listing = None;
    }
}

fn listing_of_unnamed(portal: &Portal) -> Option<CursorEntry> {
    portal.made_us.map(|creation_time_us| CursorEntry {
        name: String::new(),
        statement: portal.statement.text().to_owned(),
        holdable: false,
        binary: false,
        scrollable: false,
        creation_time_us,
    })
}

impl Session {
    /// Adds a portal. The unnamed one is replaced, and any other name must be free.
    #[inline]
    pub(crate) fn insert_portal(&mut self, name: &str, portal: Portal) {
        if name.is_empty() {
            self.unnamed_portal.portal = Some(portal);
        } else {
            self.context.connection.portals.insert(name.to_owned(), portal.statement.text().to_owned(), portal, None);
        }
    }

    /// Returns the unnamed portal, unless it is running.
    #[inline]
    pub(crate) fn unnamed_portal(&self) -> Option<&Portal> {
        self.unnamed_portal.portal.as_ref()
    }

    /// Calls `read` with a portal that is not running. It must not look up another portal.
    #[inline]
    pub(crate) fn peek_portal<T>(&self, name: &str, read: impl FnOnce(&Portal) -> T) -> Option<T> {
        if name.is_empty() { self.unnamed_portal().map(read) } else { self.context.connection.portals.peek(name, read) }
    }

    /// Lends a portal to `run`, which may run statements. Returns `None` if there is no such portal.
    #[inline]
    pub(crate) fn with_portal<T>(
        &mut self,
        name: &str,
        run: impl FnOnce(&mut Self, &mut Portal) -> Result<T>,
    ) -> Result<Option<T>> {
        let taken = if name.is_empty() {
            self.unnamed_portal.is_running = self.unnamed_portal.portal.is_some();
            self.unnamed_portal.portal.take()
        } else {
            self.context.connection.portals.take(name)?
        };
        let Some(mut portal) = taken else { return Ok(None) };
        let outcome = run(self, &mut portal);
        if !name.is_empty() {
            self.context.connection.portals.put_back(name, portal);
        } else if std::mem::take(&mut self.unnamed_portal.is_running) {
            self.unnamed_portal.listing = None;
            self.unnamed_portal.portal = Some(portal);
        }
        outcome.map(Some)
    }

    /// Returns whether a portal that has been lent is still open. COMMIT, ROLLBACK, CLOSE and DISCARD ALL may close their own.
    pub(crate) fn is_portal_running(&self, name: &str) -> bool {
        if name.is_empty() { self.unnamed_portal.is_running } else { self.context.connection.portals.is_running(name) }
    }

    /// Keeps the running portal visible in `pg_cursors`. The table does that for the named ones.
    pub(super) fn show_running_portal(&mut self, name: &str, portal: &Portal) {
        if name.is_empty() {
            self.unnamed_portal.listing = listing_of_unnamed(portal).map(Box::new);
        }
    }

    /// Captures the unnamed portal for `pg_cursors`.
    pub(crate) fn list_portals(&self) {
        let running = self.unnamed_portal.listing.as_deref().cloned();
        *self.context.statement.unnamed_portal.lock() =
            running.or_else(|| self.unnamed_portal().and_then(listing_of_unnamed));
    }

    /// Returns a portal's columns and their formats.
    pub fn describe_portal(&self, name: &str) -> Result<Option<(Arc<[OutputColumn]>, Vec<Format>)>> {
        let describe = |portal: &Portal| portal.columns().map(|columns| (columns.clone(), portal.formats.clone()));
        self.peek_portal(name, describe).ok_or_else(|| missing_portal(name))
    }

    /// Appends the description of a portal to `output`, and returns false if it has no columns. `encode` writes the message. Its result
    /// is kept with the statement for later portals if the columns are in text format and `is_utf8`.
    #[inline]
    pub fn write_description(
        &self,
        name: &str,
        output: &mut Vec<u8>,
        is_utf8: bool,
        encode: impl FnOnce(&mut Vec<u8>, &[OutputColumn], &[Format]) -> Result<()>,
    ) -> Result<bool> {
        let write = |portal: &Portal| {
            let Some(columns) = portal.columns() else { return Ok(false) };
            let kept = &portal.statement.prepared.row_description;
            let is_usual = is_utf8 && portal.formats.is_empty() && portal.other_columns.is_none();
            if let Some(message) = kept.get().filter(|_| is_usual) {
                output.extend_from_slice(message);
                return Ok(true);
            }
            let start = output.len();
            encode(output, columns, &portal.formats)?;
            if is_usual {
                kept.get_or_init(|| output[start..].into());
            }
            Ok(true)
        };
        self.peek_portal(name, write).unwrap_or_else(|| Err(missing_portal(name)))
    }

    /// Handles a Close message for a portal. A missing portal is not an error.
    #[inline]
    pub fn close_portal(&mut self, name: &str) {
        if name.is_empty() { self.unnamed_portal.close() } else { self.context.connection.portals.remove(name) }
    }

    /// Whether a portal has an execution that has begun and not ended.
    pub fn portal_has_begun(&self, name: &str) -> bool {
        self.peek_portal(name, Portal::has_begun) == Some(true)
    }

    /// The portal's statement, for the log and the activity table.
    pub fn portal_text(&self, name: &str) -> Cow<'_, str> {
        if name.is_empty() {
            return Cow::Borrowed(self.unnamed_portal().map_or("", |portal| portal.statement.text()));
        }
        Cow::Owned(self.peek_portal(name, |portal| portal.statement.text().to_owned()).unwrap_or_default())
    }

    /// Closes the portals that end with a transaction, which are all but the held cursors.
    #[inline]
    pub(crate) fn end_portals(&mut self) {
        self.unnamed_portal.close();
        self.context.connection.portals.end_transaction();
        self.spare_eval.release();
    }

    /// Runs `end`, which ends the transaction from within a procedure. The procedure's own portal stays open.
    pub(crate) fn keeping_running_portal<T>(&mut self, end: impl FnOnce(&mut Self) -> T) -> T {
        let unnamed = self.unnamed_portal.is_running.then(|| std::mem::take(&mut self.unnamed_portal));
        let named = self.context.connection.portals.hide_running();
        let outcome = end(self);
        self.context.connection.portals.reveal(named);
        if let Some(unnamed) = unnamed {
            self.unnamed_portal = unnamed;
        }
        outcome
    }

    /// Fails the portal whose statement has failed during a pause, and closes those that cannot continue after a failure.
    pub(crate) fn fail_portals(&mut self) {
        self.unnamed_portal.portal.iter_mut().for_each(Portal::fail_if_paused);
        self.unnamed_portal.portal.take_if(|portal| !portal.outlasts_failure());
        self.context.connection.portals.statement_failed();
    }

    /// Closes the unnamed portal if it was made or started after a savepoint. The rollback itself closes the named ones.
    pub(crate) fn end_unnamed_portal_after(&mut self, savepoint: &Savepoint) {
        // A running portal is that of the ROLLBACK TO itself.
        if self.unnamed_portal().is_none_or(|portal| savepoint.precedes(portal)) {
            self.unnamed_portal.close();
        }
    }
}

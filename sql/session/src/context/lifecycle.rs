//! The one place where the features of a session learn of commits, rollbacks, savepoints, DISCARD ALL and the end of the session.
//!
//! The patterns in this file name every field of [`TransactionState`], [`ConnectionState`] and [`Savepoint`], and none of them has `..`.
//! So a new field does not compile until the events either handle it or are stated to leave it alone.

use std::sync::Arc;

use alluvium_base::budget::Event;
use alluvium_base::error::Result;
use alluvium_base::store::{SavepointId, Transaction};
use alluvium_catalog::CatalogChanges;
use alluvium_executor::events::DeferredMark;
use alluvium_executor::large_objects::Descriptors;
use alluvium_notifications::{Announcements, AnnouncementsMark, Announcing};
use alluvium_settings::{Scope, Settings};
use alluvium_storage::Lsn;

use super::SessionContext;
use super::connection::ConnectionState;
use super::mobility::CommitKind;
use super::transaction::TransactionState;
use crate::features::portal::Portal;
use crate::features::settings::OptionalFeature;

/// A point to which a transaction and the state of its session can return.
pub struct Savepoint {
    id: SavepointId,
    is_read_only: bool,
    settings: Settings,
    catalog: usize,
    portals: u64,
    audit: u64,
    deferred: DeferredMark,
    announcements: AnnouncementsMark,
    descriptors: u64,
    /// The number of savepoints that enclose this one.
    depth: usize,
    numbered_subtransactions: usize,
}

impl Savepoint {
    /// Returns whether a portal was made or started after this point.
    pub(crate) fn precedes(&self, portal: &Portal) -> bool {
        portal.number >= self.portals
    }
}

impl SessionContext {
    /// Makes the state of a new transaction. It replaces that of a transaction which SET TRANSACTION has ended before its first statement.
    pub(crate) fn begin_transaction(&self, handle: Arc<dyn Transaction>) {
        // The clock is read under the mutex, so a reader that has missed the transaction has looked before its start.
        let mut now = self.activity.now.lock();
        let now_us = (self.server.clock)();
        now.begin_transaction(now_us);
        drop(now);
        let mut state = self.transaction.lock();
        let timer = state.take().and_then(|replaced| replaced.timer);
        *state = Some(TransactionState { timer, ..TransactionState::new(handle) });
        drop(state);
        self.transaction_summary.reset(Some(now_us));
        if self.uses(OptionalFeature::TransactionTimeout) {
            self.follow_transaction_timeout();
        }
    }

    /// Lets the services add their writes to a transaction in which no statement of the user runs any more. `on_commit` does the
    /// ON COMMIT actions of temporary tables. After an error the caller must roll back.
    #[inline]
    pub(crate) fn prepare_commit(self: &Arc<Self>, on_commit: impl FnOnce() -> Result<()>) -> Result<()> {
        for extension in self.connection.extensions.list() {
            extension.before_commit(self)?;
        }
        on_commit()?;
        if self.running().extensions.is_empty() {
            return Ok(());
        }
        // The hooks run statements, so the state must not be locked meanwhile.
        let mut extensions = std::mem::take(&mut self.running().extensions);
        extensions.iter_mut().try_for_each(|extension| extension.before_commit(self))?;
        self.running().extensions.append(&mut extensions);
        Ok(())
    }

    /// Commits the running transaction, which has ended afterwards in any case. `awaited` is the LSN whose durability the client's next
    /// answer must wait for. A synchronous commit raises it.
    pub(crate) fn commit(&self, kind: CommitKind, awaited: &mut Option<Lsn>) -> Result<()> {
        let TransactionState {
            handle,
            timer,
            number,
            announcements,
            descriptors,
            exports,
            last_load,
            extensions,
            subtransactions: _,
            numbered_subtransactions: _,
            first_revision: _,
            as_of: _,
            adapted_plans: _,
            deferred: _,
        } = self.take_transaction();
        // Cursors and descriptors read at the transaction's snapshots, so they end first.
        self.connection.portals.end_transaction();
        drop(descriptors);
        let announcing = match announcements.map_or(Ok(None), |announcements| self.begin_announcing(*announcements)) {
            Ok(announcing) => announcing,
            // The notifications could not be spooled, or the statement was cancelled meanwhile.
            Err(error) => {
                drop(exports);
                handle.rollback();
                self.end_rolled_back(number);
                return Err(error);
            }
        };
        // Notifications are passed on by the session that has waited for their commit.
        let is_asynchronous = announcing.is_none() && self.uses(OptionalFeature::AsynchronousCommit);
        if is_asynchronous {
            handle.allow_asynchronous_commit();
        }
        let listed_load = last_load.map(|entry| self.server.copies.enter_again(*entry));
        let committed = self.commit_with_receipt(&*handle, kind, announcing.as_ref());
        drop(timer);
        drop(listed_load);
        drop(exports);
        let changes = self.end_transaction(number, committed.as_ref().ok().map(|lsn| lsn.unwrap_or(Lsn::ZERO)));
        let store = &self.server.store;
        *awaited = committed?.filter(|lsn| !is_asynchronous || *lsn > store.visible_lsn()).max(*awaited);
        if let Some(announcing) = announcing {
            announcing.committed(awaited.unwrap_or_else(|| store.durable_lsn()));
        }
        if !changes.is_empty() {
            self.server.catalogs.take_over(self.database, changes);
        }
        for extension in extensions {
            extension.committed(self);
        }
        Ok(())
    }

    #[cold]
    fn begin_announcing(&self, announcements: Announcements) -> Result<Option<Announcing<'_>>> {
        self.connection.listener.begin_announcing(announcements, &self.server.new_spill_space(), &self.interrupt)
    }

    /// Rolls back the store's transaction, which frees its locks and ends it for other sessions. [`SessionContext::end_aborted`] must
    /// follow. In a transaction block that has failed, it follows only when the client ends the block.
    pub(crate) fn abort(&self) {
        self.connection.portals.end_transaction();
        let mut state = self.running();
        state.exports = None;
        state.timer = None;
        let handle = state.handle.clone();
        let number = state.number.take();
        drop(state);
        handle.rollback();
        if let Some(number) = number {
            self.server.catalogs.transactions().end(self.activity.process, number, None);
        }
        self.activity.now.lock().abort_transaction();
    }

    /// Ends a transaction after [`SessionContext::abort`]. The transaction's other state needs no cleanup, because it
    /// is dropped.
    pub(crate) fn end_aborted(&self) {
        let number = self.take_transaction().number;
        self.end_rolled_back(number);
    }

    #[inline]
    fn take_transaction(&self) -> TransactionState {
        self.transaction_summary.reset(None);
        self.transaction.lock().take().expect("a transaction that ends has begun")
    }

    fn end_rolled_back(&self, number: Option<u64>) {
        // This returns the transaction's OIDs. A commit that fails keeps them, because its outcome may be unknown.
        self.connection.changes.lock().rollback_to(0);
        self.end_transaction(number, None);
    }

    /// Applies the outcome of a transaction to the state that outlasts it, and returns the transaction's catalog
    /// changes. `commit` is the LSN of the commit, which is 0 if it wrote nothing. It is `None` after a rollback.
    fn end_transaction(&self, number: Option<u64>, commit: Option<Lsn>) -> CatalogChanges {
        let ConnectionState {
            settings,
            changes,
            audit,
            usage,
            sequences: _,
            temporary: _,
            named_statements: _,
            portals: _,
            advisory_locks: _,
            listener: _,
            notices: _,
            past: _,
            tid_aliases: _,
            generator: _,
            is_replay: _,
            spill_space: _,
            mobility: _,
            extensions: _,
        } = &self.connection;
        let committed = commit.is_some();
        audit.record_end(0, committed);
        if let Some(number) = number {
            self.server.catalogs.transactions().end(self.activity.process, number, commit);
        }
        let changes = changes.lock().end(committed);
        let have_settings_changed = settings.end_transaction(committed);
        if have_settings_changed {
            self.settings_changed();
        }
        self.server.usage.end_transaction(usage, &self.server.catalogs);
        self.report_kept_memory();
        self.activity.now.lock().end_transaction(commit, self.server.store.visible_lsn());
        changes
    }

    /// Keeps or undoes the settings of a group of statements that needed no transaction.
    pub(crate) fn end_settings(&self, committed: bool) {
        let changed = self.connection.settings.end_transaction(committed);
        if changed {
            self.settings_changed();
        }
        self.report_kept_memory();
    }

    /// Marks a point in the running transaction to return to.
    pub fn savepoint(&self) -> Savepoint {
        let ConnectionState {
            settings,
            changes,
            portals,
            audit,
            sequences: _,
            temporary: _,
            named_statements: _,
            advisory_locks: _,
            listener: _,
            notices: _,
            past: _,
            usage: _,
            tid_aliases: _,
            generator: _,
            is_replay: _,
            spill_space: _,
            mobility: _,
            extensions: _,
        } = &self.connection;
        let settings = settings.lock().clone();
        let catalog = changes.lock().mark();
        let mut state = self.running();
        let TransactionState {
            handle,
            deferred,
            announcements,
            descriptors,
            subtransactions,
            numbered_subtransactions,
            timer: _,
            number: _,
            first_revision: _,
            as_of: _,
            adapted_plans: _,
            exports: _,
            last_load: _,
            extensions: _,
        } = &mut *state;
        subtransactions.push(None);
        Savepoint {
            depth: subtransactions.len() - 1,
            numbered_subtransactions: *numbered_subtransactions,
            id: handle.savepoint(),
            is_read_only: handle.options().read_only,
            settings,
            catalog,
            portals: portals.mark(),
            audit: audit.mark(),
            deferred: deferred.savepoint(),
            announcements: announcements.as_deref().map(Announcements::mark).unwrap_or_default(),
            descriptors: descriptors.as_deref().map_or(0, Descriptors::mark),
        }
    }

    /// Undoes everything since a savepoint, which stays. The statements that have begun since then end.
    pub fn rollback_to(&self, savepoint: &Savepoint) {
        let Savepoint {
            id,
            is_read_only,
            settings,
            catalog,
            portals,
            audit,
            deferred,
            announcements,
            descriptors,
            depth,
            numbered_subtransactions: kept,
        } = savepoint;
        self.connection.portals.rollback_to(*portals);
        let mut state = self.running();
        if let Some(open) = &mut state.descriptors {
            open.rollback_to(*descriptors);
        }
        if let Some(actions) = &mut state.announcements {
            actions.rollback_to(*announcements);
        }
        state.deferred.rollback_to(*deferred);
        state.subtransactions.truncate(*depth);
        state.subtransactions.push(None);
        let has_undone_ids = std::mem::replace(&mut state.numbered_subtransactions, *kept) > *kept;
        let top = state.number.filter(|_| has_undone_ids);
        let handle = state.handle.clone();
        drop(state);
        if let Some(top) = top {
            self.server.catalogs.transactions().roll_back_within(self.activity.process, top, *kept);
        }
        handle.rollback_to(*id);
        self.settings().rollback_to(settings);
        self.restore_access_mode(&*handle, *is_read_only);
        self.settings_changed();
        self.connection.changes.lock().rollback_to(*catalog);
        self.connection.audit.record_end(*audit, false);
    }

    /// Undoes the writes and frees the locks since a savepoint, after a statement has failed. The client's ROLLBACK TO does the rest.
    pub(crate) fn abort_to(&self, savepoint: &Savepoint) {
        self.connection.portals.rollback_to(savepoint.portals);
        let handle = self.running().handle.clone();
        handle.rollback_to(savepoint.id);
    }

    /// Forgets a savepoint and those after it.
    pub fn release(&self, savepoint: &Savepoint) {
        let handle = self.running().handle.clone();
        handle.release(savepoint.id);
        self.running().subtransactions.truncate(savepoint.depth);
        self.deferred().release(savepoint.deferred);
        self.restore_access_mode(&*handle, savepoint.is_read_only);
    }

    /// Undoes a SET TRANSACTION READ ONLY since a savepoint. As in PostgreSQL, it lasts only as long as its subtransaction.
    fn restore_access_mode(&self, handle: &dyn Transaction, was_read_only: bool) {
        if !was_read_only && handle.options().read_only {
            handle.set_read_only(false);
            let shown = if handle.options().read_only { "on" } else { "off" };
            self.settings().overwrite("transaction_read_only", shown);
        }
    }

    /// Notifies the server's services that a statement of the client has failed, and clears the interrupt that may have
    /// ended it.
    pub(crate) fn statement_failed(&self) {
        self.connection.extensions.list().iter().for_each(|extension| extension.statement_failed());
        self.interrupt.clear();
    }

    /// Executes DISCARD ALL. The caller closes the portals, and drops the temporary objects
    /// in a transaction.
    pub(crate) fn discard_all(&self) -> Result<()> {
        let ConnectionState {
            settings,
            sequences,
            named_statements,
            advisory_locks,
            listener,
            extensions,
            changes: _,
            temporary: _,
            portals: _,
            notices: _,
            audit: _,
            past: _,
            usage: _,
            tid_aliases: _,
            generator: _,
            is_replay: _,
            spill_space: _,
            mobility: _,
        } = &self.connection;
        named_statements.lock().clear();
        settings.lock().reset("session_authorization", Scope::Session)?;
        settings.lock().reset_all();
        advisory_locks.unlock_all();
        listener.stop_listening_to_all();
        sequences.lock().discard();
        extensions.list().iter().for_each(|extension| extension.discard());
        self.settings_changed();
        Ok(())
    }

    /// Whether [`SessionContext::close`] may take more than microseconds.
    pub(crate) fn close_may_wait(&self) -> bool {
        self.connection.temporary.is_used()
            || self.connection.extensions.list().iter().any(|extension| extension.close_may_wait())
    }

    /// Frees all that the session holds in the server, after its last transaction has ended. A second call does nothing.
    pub(crate) fn close(&self) {
        let ConnectionState {
            changes,
            temporary,
            portals,
            advisory_locks,
            listener,
            usage,
            extensions,
            settings: _,
            sequences: _,
            named_statements: _,
            notices: _,
            audit: _,
            past: _,
            tid_aliases: _,
            generator: _,
            is_replay: _,
            spill_space: _,
            mobility: _,
        } = &self.connection;
        // Cursors and the instances of routines refer to this context, and would keep it alive.
        portals.close_all();
        self.caches.instances.clear();
        if temporary.take_used() {
            *changes.lock() = CatalogChanges::default();
            self.server.store.drop_temporary_trees(&self.interrupt);
        }
        for extension in extensions.take() {
            extension.close(self);
        }
        advisory_locks.unlock_all();
        listener.stop_listening_to_all();
        // A session that is parked remains idle since its last request.
        let idle = alluvium_monitoring::activity::ActivityState::Idle;
        let idle_since_us =
            Some(self.activity.now.lock()).filter(|now| now.state == idle).map(|now| now.state_changed_us);
        let now_us = (self.server.clock)();
        self.activity.enter_state(idle, now_us).state_changed_us = idle_since_us.unwrap_or(now_us);
        self.server.usage.leave(usage, &self.server.catalogs);
        self.server.activity.leave(&self.activity, self.server.store.visible_lsn());
        self.interrupt.budget.note(Event::SessionEnds);
    }
}

//! [`UniqueChecks`]: the checks of deferrable unique keys and of exclusion constraints.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{KeyBatch, OpenStatement, Statement, StatementMode};
use alluvium_catalog::Table;
use alluvium_executor::events::Event;
use alluvium_executor::table::{Exclusion, IndexAccess, RunContext, WrittenKey};
use alluvium_types::functions::EvalContext;

use crate::context::identity::restricted;
use crate::runner::Runner;

/// The state that consecutive checks of deferrable unique keys and exclusion constraints share.
pub(super) struct UniqueChecks<'a> {
    runner: &'a Runner,
    /// The statement through which the checks read, and whether its snapshot is valid for permanent tables.
    statement: Option<(OpenStatement, bool)>,
    /// Whether a statement of this round of checks has waited for all commits so far.
    has_seen_newest: bool,
    /// The unique index that was checked last.
    index: Option<IndexAccess>,
    /// The exclusion constraint that was checked last.
    exclusion: Option<(Exclusion, Arc<EvalContext>)>,
}

impl<'a> UniqueChecks<'a> {
    pub(super) fn new(runner: &'a Runner) -> Self {
        Self { runner, statement: None, has_seen_newest: false, index: None, exclusion: None }
    }

    /// Makes the next check see all commits so far.
    pub(super) fn begin_round(&mut self) {
        self.release();
        self.has_seen_newest = false;
    }

    /// Ends the statement of the checks. That must precede any other statement, which may write rows or change indexes.
    pub(super) fn release(&mut self) {
        self.statement = None;
        self.index = None;
        self.exclusion = None;
    }

    /// Begins a statement, unless the open statement is sufficient. Only checks of permanent tables must wait for the
    /// commits of other transactions.
    fn open_statement(&mut self, is_permanent: bool) -> Result<()> {
        if self.statement.as_ref().is_some_and(|(_, is_recent)| *is_recent || !is_permanent) {
            return Ok(());
        }
        self.statement = None;
        let transaction = &self.runner.transaction;
        // REPEATABLE READ would return to the snapshot of the transaction.
        let is_recent = self.has_seen_newest && transaction.options().isolation.is_by_statement();
        let mode = if is_permanent && !is_recent { StatementMode::WriteAtNewest } else { StatementMode::Write };
        self.statement = Some((transaction.begin(mode)?, is_permanent));
        self.has_seen_newest |= is_permanent;
        Ok(())
    }

    /// Fails with 23505 or 23P01 if two rows conflict on a key.
    pub(super) fn check(&mut self, key: &WrittenKey) -> Result<()> {
        let session = &self.runner.context;
        let catalog = session.catalog()?;
        let Some(found) = catalog.index_by_oid(key.index) else { return Ok(()) };
        let Some(definition) = &found.index else { return Ok(()) };
        self.open_statement(!found.table.tree.is_temporary())?;
        let (statement, _) = self.statement.as_ref().expect("opened above");
        let (work_mem_bytes, spill_space) = session.work_space();
        let eval = session.eval_context();
        let context = RunContext {
            statement,
            table: &found.table,
            eval: &eval,
            work_mem_bytes,
            spill_space: &spill_space,
            on_entry: &|| Ok(()),
        };
        if definition.is_exclusion() {
            if self.exclusion.as_ref().is_none_or(|(open, _)| open.index().index().oid != key.index) {
                self.exclusion = Some((Exclusion::new(&found.table, definition, &eval)?, eval.clone()));
            }
            let (constraint, eval) = self.exclusion.as_ref().expect("made above");
            return constraint.check_written(&context, key, eval);
        }
        if self.index.as_ref().is_none_or(|open| open.index().oid != key.index) {
            self.index = Some(IndexAccess::new(&found.table, definition, &eval));
        }
        self.index.as_ref().expect("made above").check_written(&context, key)
    }

    /// Loads the pages that [`UniqueChecks::check`] will read for some events.
    pub(super) fn load(&self, statement: &Statement, events: &[Event]) -> Result<()> {
        let keys = || events.iter().filter_map(|event| if let Event::Unique(key) = event { Some(key) } else { None });
        let session = &self.runner.context;
        let catalog = session.catalog()?;
        let eval = session.eval_context();
        let (work_mem_bytes, spill_space) = session.work_space();
        let mut ends = KeyBatch::default();
        for index in keys().map(|key| key.index).collect::<BTreeSet<_>>() {
            let Some(found) = catalog.index_by_oid(index) else { continue };
            let Some(definition) = &found.index else { continue };
            let keys = keys().filter(|key| key.index == index).map(|key| &key.key[..]);
            if !definition.is_exclusion() {
                keys.for_each(|key| ends.push(definition.tree(), key));
                continue;
            }
            let context = RunContext {
                statement,
                table: &found.table,
                eval: &eval,
                work_mem_bytes,
                spill_space: &spill_space,
                on_entry: &|| Ok(()),
            };
            let batch_pages = session.server.store.batch_pages();
            Exclusion::new(&found.table, definition, &eval)?.load_written(&context, keys, batch_pages)?;
        }
        statement.load(&ends)
    }
}

fn is_conflict(error: &SqlError) -> bool {
    matches!(error.state(), SqlState::UNIQUE_VIOLATION | SqlState::EXCLUSION_VIOLATION)
}

impl Runner {
    /// Runs the deferred checks of a table's indexes, and returns whether one fails. They stay queued.
    pub(crate) fn has_pending_conflict(&self, table: &Table) -> Result<bool> {
        let is_wanted = |event: &Event| matches!(event, Event::Unique(key) if table.index(key.index).is_some());
        let mut checks = UniqueChecks::new(self);
        let mut position = self.context.deferred().first_unfinished();
        loop {
            let next = self.context.deferred().find_pending(&mut position, &is_wanted, &self.context.interrupt)?;
            let Some(Event::Unique(key)) = next else { return Ok(false) };
            match checks.check(&key) {
                Err(error) if is_conflict(&error) => return Ok(true),
                outcome => outcome?,
            }
        }
    }

    /// Whether the check of a key that a statement has written waits for the commit.
    pub(super) fn defers_unique(&self, key: &WrittenKey) -> Result<bool> {
        let catalog = self.context.catalog()?;
        let Some(index) = catalog.index_by_oid(key.index).and_then(|found| found.index) else { return Ok(false) };
        // The stream of a subscription does not tell where the source's statements end.
        if index.is_plain() && self.context.statement.frames.is_apply() {
            return Ok(true);
        }
        // A security-restricted operation cannot defer. As in PostgreSQL, only a key with a conflict needs to, so the key is checked now.
        let is_deferred = self.context.deferred().defers(index.constraint_oid, index.deferral);
        Ok(is_deferred && !self.context.statement.frames.is_confined())
    }

    /// Returns the error for a check that has failed at the end of a statement. If a security-restricted operation kept
    /// the check from being deferred, the error reports that instead.
    pub(super) fn explain_conflict(&self, key: &WrittenKey, error: SqlError) -> SqlError {
        let index = self.context.catalog().ok().and_then(|catalog| catalog.index_by_oid(key.index)?.index);
        let is_deferred =
            index.is_some_and(|index| self.context.deferred().defers(index.constraint_oid, index.deferral));
        if is_conflict(&error) && is_deferred && self.context.statement.frames.is_confined() {
            restricted("fire deferred trigger")
        } else {
            error
        }
    }
}

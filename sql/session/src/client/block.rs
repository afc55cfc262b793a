//! Transaction blocks: implicit and explicit transactions, savepoints, failure.

use std::sync::Arc;

use alluvium_base::connection::lost_request;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::log_writes::LogWrites;
use alluvium_base::store::{IsolationLevel, Transaction, TransactionOptions};
use alluvium_catalog::Catalog;
use alluvium_storage::Lsn;
use alluvium_syntax::ast::{DiscardTarget, ParsedStatement, Statement, TransactionModes};

use super::Session;
use super::lost_block::Loss;
use crate::context::SessionContext;
use crate::context::lifecycle::Savepoint;
use crate::context::mobility::CommitKind;
use crate::format::{Severity, TransactionStatus, isolation_name};
use crate::runner::Runner;

/// The transaction state of a session.
#[derive(Default)]
pub(crate) enum Block {
    /// No transaction.
    #[default]
    Idle,
    /// An implicit transaction, which ends at Sync or at the end of the Query message.
    Implicit(Open),
    /// A transaction block that BEGIN has started.
    Explicit(Open),
    /// A transaction block in which a statement has failed. If the transaction has savepoints, it stays open for a
    /// rollback to one of them.
    Failed(Option<Open>),
}

/// The open transaction of a session.
pub(crate) struct Open {
    runner: Runner,
    savepoints: Vec<(String, Savepoint)>,
    /// The number of savepoints of the PL/pgSQL exception blocks that are running.
    subtransactions: usize,
    /// Whether a statement has run: the isolation level is fixed from then on.
    started: bool,
    is_serializable: bool,
}

/// The effect of an executed statement on the later ones before the next Sync message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PipelineEffect {
    /// The later statements are in an implicit transaction block.
    BeginsBlock,
    /// The statement controls transactions, so it begins no implicit block.
    EndsBlock,
    /// The statement is DDL that cannot run in a block. The caller must commit at once, so that a later error does not undo it.
    Commits,
}

/// The properties with which a transaction starts. The next one has the same if its modes and the settings are the same.
#[derive(Clone, Copy)]
pub(super) struct TransactionStart {
    modes: TransactionModes,
    /// The number of changes to the settings, after they have been made to show the modes.
    settings_changes: u64,
    options: TransactionOptions,
    read_after: Lsn,
    max_lag_ms: u64,
}

impl Block {
    pub fn status(&self) -> TransactionStatus {
        match self {
            Block::Idle | Block::Implicit(_) => TransactionStatus::Idle,
            Block::Explicit(_) => TransactionStatus::InTransaction,
            Block::Failed(_) => TransactionStatus::Failed,
        }
    }

    /// How many savepoints there are.
    pub fn savepoints(&self) -> usize {
        match self {
            Block::Implicit(open) | Block::Explicit(open) => open.savepoints.len() + open.subtransactions,
            Block::Idle | Block::Failed(_) => 0,
        }
    }

    /// Returns the statement runner of the transaction, if statements can run in it.
    pub fn runner(&self) -> Option<&Runner> {
        match self {
            Block::Implicit(open) | Block::Explicit(open) => Some(&open.runner),
            Block::Idle | Block::Failed(_) => None,
        }
    }

    /// Records that a PL/pgSQL block with exception handlers begins (1) or ends (-1).
    pub fn count_subtransaction(&mut self, change: isize) {
        if let Some(open) = self.open() {
            open.subtransactions = open.subtransactions.saturating_add_signed(change);
        }
    }

    /// Whether a statement has run in the transaction.
    pub fn has_started(&self) -> bool {
        matches!(self, Block::Implicit(open) | Block::Explicit(open) if open.started)
    }

    pub fn is_idle(&self) -> bool {
        matches!(self, Block::Idle)
    }

    fn open(&mut self) -> Option<&mut Open> {
        match self {
            Block::Implicit(open) | Block::Explicit(open) => Some(open),
            Block::Idle | Block::Failed(_) => None,
        }
    }
}

fn no_transaction(statement: &str) -> SqlError {
    SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, format!("{statement} can only be used in transaction blocks"))
}

impl Session {
    /// Fails with 25P02 in a failed transaction block, and with 40001 in a block or a request that was lost.
    pub fn check_not_failed(&self) -> Result<()> {
        if self.refuses_statements { Err(lost_request()) } else { self.check_block() }
    }

    /// Like [`Session::check_not_failed`], for BEGIN, to which [`Session::refuse_statements`] does not apply.
    pub(super) fn check_block(&self) -> Result<()> {
        match self.block {
            Block::Failed(_) if self.loss.is_some() => Err(lost_request()),
            Block::Failed(_) => Err(SqlError::new(
                SqlState::IN_FAILED_SQL_TRANSACTION,
                "current transaction is aborted, commands ignored until end of transaction block",
            )),
            _ => Ok(()),
        }
    }

    /// The running transaction, begun implicitly when there is none.
    pub fn transaction(&mut self) -> Result<&Arc<dyn Transaction>> {
        Ok(&self.runner()?.transaction)
    }

    /// Returns the statement runner of the running transaction, which is begun implicitly if there is none.
    #[inline]
    pub fn runner(&mut self) -> Result<&Runner> {
        self.check_not_failed()?;
        self.context.catch_up()?;
        self.begin_implicit()?;
        if self.context.uses_past() {
            let is_started = self.block.open().is_some_and(|open| open.started);
            self.follow_as_of(is_started)?;
        }
        let open = self.block.open().expect("neither idle nor failed");
        if open.is_serializable && (!open.started || self.context.current_read_limit().is_some()) {
            self.context.identify_transaction();
            defer_snapshot(&self.context, &*open.runner.transaction, self.deferrable)?;
        }
        open.started = true;
        Ok(&open.runner)
    }

    /// Like [`Session::runner`], for a statement that takes no snapshot on the primary. With current reads it must not fix the safe
    /// snapshot of a serializable transaction, because the first query would then miss the commits in between.
    pub(crate) fn runner_without_snapshot(&mut self) -> Result<&Runner> {
        if self.context.current_read_limit().is_none() {
            return self.runner();
        }
        self.check_not_failed()?;
        self.context.catch_up()?;
        self.begin_implicit()?;
        Ok(&self.block.open().expect("neither idle nor failed").runner)
    }

    /// Whether a statement runs in a transaction block, explicit or implicit.
    pub(crate) fn is_in_block(&self, parsed: &ParsedStatement) -> bool {
        parsed.in_implicit_block || self.in_pipeline || self.block.status() != TransactionStatus::Idle
    }

    /// Returns the effect of a portal's statement for [`Session::note_executed`]. It must be called before the portal runs, because
    /// COMMIT, ROLLBACK, CLOSE and DISCARD ALL may close their own portals.
    #[inline]
    pub fn pipeline_effect(&self, portal: &str) -> PipelineEffect {
        let effect = self.peek_portal(portal, |portal| match portal.statement.ast() {
            Some(Statement::Transaction(_) | Statement::Discard(DiscardTarget::All)) => PipelineEffect::EndsBlock,
            Some(Statement::Ddl(ddl)) if alluvium_ddl::forbidden_in_block(ddl).is_some() => PipelineEffect::Commits,
            _ => PipelineEffect::BeginsBlock,
        });
        effect.unwrap_or(PipelineEffect::BeginsBlock)
    }

    /// Notes that an Execute message has completed a portal, has suspended it, or has begun a COPY.
    #[inline]
    pub fn note_executed(&mut self, effect: PipelineEffect) {
        self.in_pipeline = effect == PipelineEffect::BeginsBlock;
    }

    /// Begins an implicit transaction if none is running. Its modes can still be changed.
    #[inline]
    pub(crate) fn begin_implicit(&mut self) -> Result<()> {
        if self.block.is_idle() {
            self.block = Block::Implicit(self.start_transaction(TransactionModes::default())?);
        }
        Ok(())
    }

    fn check_writable(&self, modes: TransactionModes) -> Result<()> {
        if modes.read_only == Some(false) && self.context.server.store.is_standby() {
            let message = "cannot set transaction read-write mode during recovery";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        Ok(())
    }

    /// Completes the modes of a new transaction with the defaults, and shows them in the settings.
    fn show_modes(&mut self, modes: TransactionModes) -> Result<TransactionStart> {
        self.check_writable(modes)?;
        let mut settings = self.context.settings();
        let isolation = modes.isolation.unwrap_or(settings.typed().default_isolation);
        let standby = self.context.server.store.is_standby();
        let read_only = standby || modes.read_only.unwrap_or(settings.typed().default_read_only);
        settings.overwrite_transaction_modes(isolation_name(isolation), read_only);
        let is_deferrable = modes.deferrable.unwrap_or_else(|| settings.raw("default_transaction_deferrable") == "on");
        settings.overwrite("transaction_deferrable", if is_deferrable { "on" } else { "off" });
        let typed = settings.typed();
        Ok(TransactionStart {
            modes,
            settings_changes: settings.changes(),
            options: TransactionOptions { isolation, read_only },
            read_after: typed.read_after,
            // A current read has no lag, and the setting limits its wait instead.
            max_lag_ms: if typed.reads_current { 0 } else { typed.max_lag_ms },
        })
    }

    fn start_transaction(&mut self, modes: TransactionModes) -> Result<Open> {
        let settings_changes = self.context.connection.settings.changes();
        let start = match self.last_start {
            Some(last) if (last.modes, last.settings_changes) == (modes, settings_changes) => last,
            _ => self.show_modes(modes)?,
        };
        self.last_start = Some(start);
        self.deferrable = modes.deferrable;
        let TransactionStart { options, read_after, max_lag_ms, .. } = start;
        if self.context.server.store.is_standby() && read_after > self.context.server.store.durable_lsn() {
            self.context.server.store.block_until_durable(read_after)?;
        }
        if max_lag_ms > 0 {
            self.context.require_lag_within(std::time::Duration::from_millis(max_lag_ms))?;
        }
        let transaction = self.context.server.store.begin(options, self.context.interrupt.clone())?;
        self.context.begin_transaction(transaction.clone());
        let runner = Runner { context: self.context.clone(), transaction };
        let is_serializable = options.isolation == IsolationLevel::Serializable;
        Ok(Open { runner, savepoints: Vec::new(), subtransactions: 0, started: false, is_serializable })
    }

    /// Executes BEGIN.
    pub(crate) fn begin(&mut self, mut modes: TransactionModes) -> Result<()> {
        match std::mem::take(&mut self.block) {
            Block::Idle => {
                if self.context.settings().raw("default_transaction_deferrable") == "on" {
                    modes.deferrable.get_or_insert(true);
                }
                self.block = Block::Explicit(self.start_transaction(modes)?);
            }
            Block::Implicit(open) => {
                // BEGIN amid a group of statements: what ran before it belongs to the block, as in Postgres.
                self.block = Block::Explicit(open);
                self.set_transaction_modes(modes)?;
            }
            explicit @ Block::Explicit(_) => {
                self.block = explicit;
                let message = "there is already a transaction in progress";
                self.notify(Severity::Warning, SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
                self.set_transaction_modes(modes)?;
            }
            failed @ Block::Failed(_) => {
                self.block = failed;
                self.check_not_failed()?;
            }
        }
        Ok(())
    }

    /// Executes SET TRANSACTION.
    pub(crate) fn set_transaction_modes(&mut self, modes: TransactionModes) -> Result<()> {
        self.check_block()?;
        let options = match &self.block {
            Block::Explicit(open) | Block::Implicit(open) => open.runner.transaction.options(),
            Block::Idle | Block::Failed(_) => {
                let message = "SET TRANSACTION can only be used in transaction blocks";
                self.notify(Severity::Warning, SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
                return Ok(());
            }
        };
        self.check_writable(modes)?;
        if let Some(deferrable) = modes.deferrable {
            self.deferrable = modes.deferrable;
            let shown = if deferrable { "on" } else { "off" };
            self.context.settings().overwrite("transaction_deferrable", shown);
        }
        let wanted = TransactionOptions {
            isolation: modes.isolation.unwrap_or(options.isolation),
            read_only: modes.read_only.unwrap_or(options.read_only),
        };
        if wanted == options {
            return Ok(());
        }
        let open = self.block.open().expect("checked above");
        if wanted.isolation == options.isolation && wanted.read_only {
            // Giving rights up is possible at any time.
            open.runner.transaction.set_read_only(true);
            self.context.settings().overwrite("transaction_read_only", "on");
            return Ok(());
        }
        if open.started || open.savepoints.len() + open.subtransactions > 0 {
            return Err(SqlError::new(
                SqlState::ACTIVE_SQL_TRANSACTION,
                if wanted.isolation == options.isolation {
                    "transaction read-write mode must be set before any query"
                } else {
                    "SET TRANSACTION ISOLATION LEVEL must be called before any query"
                },
            ));
        }
        // Nothing has run yet: a new transaction with the wanted options is the same one.
        open.runner.transaction.rollback();
        let isolation = Some(wanted.isolation);
        let read_only = Some(wanted.read_only);
        let modes = TransactionModes { isolation, read_only, deferrable: self.deferrable };
        let fresh = self.start_transaction(modes)?;
        *self.block.open().expect("checked above") = fresh;
        Ok(())
    }

    /// Executes SET TRANSACTION SNAPSHOT.
    pub(crate) fn import_snapshot(&mut self, name: &str) -> Result<()> {
        self.check_not_failed()?;
        let Some(open) = self.block.open() else { return Err(no_transaction("SET TRANSACTION SNAPSHOT")) };
        if open.started || !open.savepoints.is_empty() {
            let message = "SET TRANSACTION SNAPSHOT must be called before any query";
            return Err(SqlError::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
        }
        if open.runner.transaction.options().isolation.is_by_statement() {
            let message = "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        open.started = true;
        let transaction = &open.runner.transaction;
        let is_deferrable = self.deferrable == Some(true);
        self.context.server.exported_snapshots.import(self.context.database, name, transaction, is_deferrable)?;
        self.context.pin_catalog(transaction)
    }

    /// Runs COMMIT, and returns the command tag. The tag is ROLLBACK if the transaction had failed. A lost block ends with 40001.
    pub(crate) fn commit(&mut self, chain: bool) -> Result<&'static str> {
        let modes = self.chain_modes("COMMIT AND CHAIN", chain)?;
        if let Some(error) = self.error_of_lost_block() {
            self.loss = None;
            self.abort_transaction();
            return Err(error);
        }
        self.has_open_work = false;
        if chain {
            self.note_block_modes();
        }
        let kind = CommitKind::Statement { chain };
        self.before_commit(kind)?;
        let tag = match std::mem::take(&mut self.block) {
            Block::Idle => {
                self.warn_no_transaction();
                self.context.end_settings(true);
                "COMMIT"
            }
            Block::Implicit(open) => {
                self.warn_no_transaction();
                self.commit_open(open, kind)?;
                "COMMIT"
            }
            Block::Explicit(open) => {
                self.commit_open(open, kind)?;
                "COMMIT"
            }
            Block::Failed(open) => {
                self.roll_back_open(open);
                "ROLLBACK"
            }
        };
        if chain {
            self.block = Block::Explicit(self.start_transaction(modes)?);
        }
        Ok(tag)
    }

    /// Executes ROLLBACK.
    pub(crate) fn rollback(&mut self, chain: bool) -> Result<()> {
        let modes = self.chain_modes("ROLLBACK AND CHAIN", chain)?;
        self.loss = None;
        self.has_open_work = false;
        match std::mem::take(&mut self.block) {
            Block::Idle => {
                self.warn_no_transaction();
                self.context.end_settings(false);
            }
            Block::Implicit(open) => {
                self.warn_no_transaction();
                self.roll_back_open(Some(open));
            }
            Block::Explicit(open) => self.roll_back_open(Some(open)),
            Block::Failed(open) => self.roll_back_open(open),
        }
        if chain {
            self.block = Block::Explicit(self.start_transaction(modes)?);
        }
        Ok(())
    }

    /// Runs the work deferred to the end of the transaction. An error rolls it back.
    fn before_commit(&mut self, kind: CommitKind) -> Result<()> {
        if !matches!(self.block, Block::Implicit(_) | Block::Explicit(_)) {
            return Ok(());
        }
        let finished = match kind {
            CommitKind::Inner => self.finish_deferred_work(),
            // As in PostgreSQL, the client's statement is over when its transaction begins to commit.
            CommitKind::Group | CommitKind::Statement { .. } => {
                self.context.without_statement_timeout(|| self.finish_deferred_work())
            }
        };
        let prepared = finished.and_then(|()| self.context.prepare_commit(|| self.run_on_commit()));
        prepared.inspect_err(|_| self.abort_transaction())
    }

    /// Runs the deferred constraint checks and triggers, and reads the cursors that outlive the transaction to their
    /// ends. No statement of the user runs afterwards.
    fn finish_deferred_work(&self) -> Result<()> {
        let runner = self.block.runner().expect("a transaction is open");
        let has_checks = || !self.context.deferred().is_empty();
        if !self.context.connection.portals.is_used() && !has_checks() {
            return Ok(());
        }
        // A trigger may open a cursor, and a function in a cursor's query may defer further events.
        loop {
            if has_checks() {
                runner.check_deferred(None)?;
            }
            self.context.connection.portals.hold(|cursor| cursor.hold || cursor.is_pinned())?;
            if !has_checks() {
                return Ok(());
            }
        }
    }

    /// Returns the modes that AND CHAIN passes to the next transaction. They come from the settings, which hold them
    /// even for a failed transaction.
    fn chain_modes(&self, statement: &str, chain: bool) -> Result<TransactionModes> {
        if !chain {
            return Ok(TransactionModes::default());
        }
        if !matches!(self.block, Block::Explicit(_) | Block::Failed(_)) {
            return Err(no_transaction(statement));
        }
        Ok(self.current_modes())
    }

    fn current_modes(&self) -> TransactionModes {
        let settings = self.context.settings();
        let isolation = Some(alluvium_settings::isolation(settings.raw("transaction_isolation")));
        let read_only = Some(settings.raw("transaction_read_only") == "on");
        TransactionModes { isolation, read_only, deferrable: self.deferrable }
    }

    fn warn_no_transaction(&self) {
        let message = "there is no transaction in progress";
        self.notify(Severity::Warning, SqlError::new(SqlState::NO_ACTIVE_SQL_TRANSACTION, message));
    }

    fn commit_open(&mut self, open: Open, kind: CommitKind) -> Result<()> {
        // Portals read at the transaction's snapshots.
        self.end_portals();
        open.runner.context.commit(kind, &mut self.commit_lsn)
    }

    /// Rolls back the session's transaction. `open` is `None` for a failed block whose transaction has been aborted
    /// already.
    fn roll_back_open(&mut self, open: Option<Open>) {
        self.end_portals();
        if open.is_some() {
            self.context.abort();
        }
        self.context.end_aborted();
    }

    /// Rolls back any open transaction, as at the end of the session.
    pub(crate) fn abort_transaction(&mut self) {
        match std::mem::take(&mut self.block) {
            Block::Idle => {}
            Block::Implicit(open) | Block::Explicit(open) => self.roll_back_open(Some(open)),
            Block::Failed(open) => self.roll_back_open(open),
        }
    }

    /// Whether [`Session::end_statement_group`] has a transaction to commit. Otherwise it neither waits nor runs a statement.
    pub fn has_implicit_transaction(&self) -> bool {
        matches!(self.block, Block::Implicit(_))
    }

    /// Commits the implicit transaction, if there is one. Call this at Sync and at the end of a Query message.
    pub fn end_statement_group(&mut self) -> Result<()> {
        self.has_open_work = false;
        self.fetches_in_group = 0;
        self.commit_implicit(CommitKind::Group)
    }

    fn commit_implicit(&mut self, kind: CommitKind) -> Result<()> {
        self.in_pipeline = false;
        let writes_before = LogWrites::of_thread();
        if self.has_implicit_transaction() {
            self.begin_timing_commit();
            self.before_commit(kind)?;
        }
        match std::mem::take(&mut self.block) {
            Block::Implicit(open) => {
                self.commit_open(open, kind)?;
                self.add_commit_writes(LogWrites::of_thread() - writes_before);
            }
            // SET alone needs no transaction, and no later one may undo it.
            Block::Idle => {
                self.end_portals();
                self.context.end_settings(true);
            }
            other => self.block = other,
        }
        Ok(())
    }

    /// Handles the failure of a statement, and discards its writes. An implicit transaction is rolled back, and a
    /// transaction block is marked as failed.
    pub fn statement_failed(&mut self) {
        self.has_open_work = false;
        self.fetches_in_group = 0;
        let is_lost = self.loss.is_some() || self.refuses_statements;
        let loss = if self.loss == Some(Loss::AfterError) { Loss::AfterError } else { Loss::Told };
        self.loss = (is_lost && self.block.status() != TransactionStatus::Idle).then_some(loss);
        self.in_pipeline = false;
        self.count_without_commit();
        self.copy_in = None;
        self.fail_portals();
        self.context.statement_failed();
        self.context.forget_catch_up();
        match std::mem::take(&mut self.block) {
            Block::Idle => {
                self.end_portals();
                self.context.end_settings(false);
            }
            Block::Implicit(open) => self.roll_back_open(Some(open)),
            Block::Explicit(open) if open.savepoints.is_empty() => {
                // Nothing can be gone back to: give the locks back at once.
                self.end_portals();
                self.context.abort();
                self.block = Block::Failed(None);
            }
            Block::Explicit(open) => {
                // What came after the last savepoint is lost in any case: others need not wait for its locks.
                if let Some((_, savepoint)) = open.savepoints.last() {
                    self.end_unnamed_portal_after(savepoint);
                    self.context.abort_to(savepoint);
                }
                self.block = Block::Failed(Some(open));
            }
            failed @ Block::Failed(_) => self.block = failed,
        }
    }

    /// Executes SAVEPOINT.
    pub(crate) fn savepoint(&mut self, name: &str) -> Result<()> {
        self.check_not_failed()?;
        let Block::Explicit(open) = &mut self.block else { return Err(no_transaction("SAVEPOINT")) };
        open.savepoints.push((name.to_owned(), self.context.savepoint()));
        Ok(())
    }

    /// Executes RELEASE SAVEPOINT.
    pub(crate) fn release_savepoint(&mut self, name: &str) -> Result<()> {
        if self.is_loss_untold() {
            return Ok(());
        }
        self.check_not_failed()?;
        let Block::Explicit(open) = &mut self.block else { return Err(no_transaction("RELEASE SAVEPOINT")) };
        let position = position_of(&open.savepoints, name)?;
        self.context.release(&open.savepoints[position].1);
        open.savepoints.truncate(position);
        Ok(())
    }

    /// Runs ROLLBACK TO SAVEPOINT, which also makes a failed transaction usable again.
    pub(crate) fn rollback_to_savepoint(&mut self, name: &str) -> Result<()> {
        if self.loss == Some(Loss::AfterError) {
            self.loss = Some(Loss::Untold);
            return Ok(());
        }
        self.error_of_lost_block().map_or(Ok(()), Err)?;
        let mut open = match std::mem::take(&mut self.block) {
            Block::Explicit(open) | Block::Failed(Some(open)) => open,
            Block::Failed(None) => {
                self.block = Block::Failed(None);
                return Err(missing_savepoint(name));
            }
            other => {
                self.block = other;
                return Err(no_transaction("ROLLBACK TO SAVEPOINT"));
            }
        };
        let found = position_of(&open.savepoints, name);
        if let Ok(position) = found {
            self.end_unnamed_portal_after(&open.savepoints[position].1);
            open.savepoints.truncate(position + 1);
            self.context.rollback_to(&open.savepoints[position].1);
            self.block = Block::Explicit(open);
            return Ok(());
        }
        self.block = Block::Failed(Some(open));
        found.map(drop)
    }

    /// COMMIT or ROLLBACK in a procedure or a DO block: ends the implicit transaction and begins another.
    pub(crate) fn restart_transaction(&mut self, commit: bool, chain: bool) -> Result<()> {
        let modes = if chain { self.current_modes() } else { TransactionModes::default() };
        self.context.connection.portals.hold(|cursor| cursor.is_pinned())?;
        // A procedure that has committed cannot be repeated, so a switchover must also wait between its transactions.
        let bridge = self.context.server.store.begin(TransactionOptions::default(), Arc::default())?;
        bridge.delay_handover()?;
        let has_written = self.block.runner().is_some_and(|runner| runner.transaction.has_logged_writes());
        let ended = self.keeping_running_portal(|session| {
            if commit {
                return session.commit_implicit(CommitKind::Inner);
            }
            session.abort_transaction();
            Ok(())
        });
        // As in PostgreSQL, the procedure goes on only when its commit is durable.
        let durable = self.commit_lsn.map_or(Ok(()), |lsn| self.context.server.store.block_until_durable(lsn));
        self.context.server.pass_on_notifications();
        self.context.forget_catch_up();
        // An exception handler may go on after a failed commit.
        let next = self.start_transaction(modes)?;
        let delayed = next.runner.transaction.delay_handover();
        self.block = Block::Implicit(next);
        ended.and(durable).and(delayed)?;
        if commit && has_written {
            let extensions = self.context.connection.extensions.list();
            extensions.iter().try_for_each(|extension| extension.after_inner_commit(&self.context))?;
        }
        Ok(())
    }

    /// Makes the running transaction read at the time in `alluvium.as_of`, if that setting has a value and no statement
    /// has run yet.
    #[cold]
    fn follow_as_of(&mut self, is_started: bool) -> Result<()> {
        let transaction = |session: &Session| session.block.runner().expect("a transaction runs").transaction.clone();
        let wanted = self.context.settings().typed().as_of.clone();
        let Some(text) = wanted.filter(|_| !is_started) else {
            return self.context.require_same_time(&*transaction(self));
        };
        let past = self.context.usable_past(&text)?;
        let isolation = Some(IsolationLevel::RepeatableRead);
        let read_only = Some(true);
        self.set_transaction_modes(TransactionModes { isolation, read_only, deferrable: None })?;
        self.context.enter_past(&*transaction(self), &past)
    }
}

fn position_of(savepoints: &[(String, Savepoint)], name: &str) -> Result<usize> {
    savepoints.iter().rposition(|(known, _)| known == name).ok_or_else(|| missing_savepoint(name))
}

fn missing_savepoint(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_SAVEPOINT_SPECIFICATION, format!("savepoint \"{name}\" does not exist"))
}

/// Waits for the safe snapshot that DEFERRABLE, `alluvium.read_after` or a current read asks of a serializable transaction. It precedes
/// the first table lock, for which the awaited transactions might wait in turn.
#[cold]
fn defer_snapshot(context: &SessionContext, transaction: &dyn Transaction, deferrable: Option<bool>) -> Result<()> {
    if !transaction.options().read_only {
        return Ok(());
    }
    let store = &context.server.store;
    let settings = context.settings();
    let is_deferrable = deferrable.unwrap_or_else(|| settings.raw("default_transaction_deferrable") == "on");
    let read_after = if store.is_standby() { settings.typed().read_after } else { Lsn::ZERO };
    drop(settings);
    let limit = context.current_read_limit();
    let must_be_current =
        is_deferrable || limit.is_some() || store.is_standby() && has_outdated_guards(context, transaction)?;
    let at_least = if must_be_current { read_after.max(store.durable_lsn()) } else { read_after };
    if at_least == Lsn::ZERO {
        Ok(())
    } else {
        transaction.take_safe_snapshot(at_least, limit.filter(|_| !is_deferrable))
    }
}

/// Whether a row policy, view or routine has changed since a replica's safe snapshot, which any role can hold back. A new
/// transaction then waits as if it were DEFERRABLE.
fn has_outdated_guards(context: &SessionContext, transaction: &dyn Transaction) -> Result<bool> {
    let store = &*context.server.store;
    let probe = store.begin(transaction.options(), Arc::default())?;
    let statement = probe.begin_query()?;
    if store.schema_version() <= statement.snapshot_lsn()?.0 {
        return Ok(false);
    }
    let today = context.server.catalogs.committed(context.database)?;
    Ok(!Catalog::load(&statement, store, context.database)?.has_same_guards(&today))
}

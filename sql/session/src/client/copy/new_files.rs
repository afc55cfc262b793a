//! `COPY … FROM 'store://…' (NEW_FILES)`: loads the files that the table's ledger lacks.
//!
//! A file's rows and its entry are in one transaction. Each run lists all names, since a file may appear late, and looks them up one
//! batch at a time. Each file is a COPY of its own in a subtransaction, so a bad one leaves no rows and stops no other. A file
//! whose load never returns is given up by its count of [`Attempts`].

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyRange, TableLockMode, WaitPolicy};
use alluvium_catalog::persistence::ledger::{FileState, LedgerEntry};
use alluvium_catalog::{Oid, Privilege, Table};
use alluvium_executor::copy::file_state::{is_outdated, reason, state_after};
use alluvium_executor::copy::{Attempts, CopyOptions};
use alluvium_executor::engine::Listing;
use alluvium_storage::TreeId;
use alluvium_storage::object::ForeignObject;
use alluvium_syntax::ast::{CopyRelation, CopyStatement, Ident, QualifiedName};

use super::from::column_positions;
use super::ledger::{MAX_URL_BYTES, lock_ledger};
use super::stores::StoreUrl;
use crate::client::Session;
use crate::format::Severity;
use crate::runner::Runner;

/// The failure reason that is recorded for a file that has used up its attempts.
const UNFINISHED: &str = "XX000: the server or the session has ended twice while this file was being loaded";

/// The files that a session has recorded as failed. A job has no client that could read the warnings, so its run reports them.
#[derive(Default)]
pub(crate) struct FailedFiles {
    count: u64,
    /// The URL and the failure reason of the first failed file.
    first: Option<String>,
}

impl FailedFiles {
    fn note(&mut self, url: &str, reason: &str) {
        self.count += 1;
        self.first.get_or_insert_with(|| format!("The first is \"{url}\": {reason}"));
    }

    /// Returns an error that reports the failed files, if there are any. `tag` is the outcome of the command, whose
    /// work has committed.
    pub(crate) fn error(&self, tag: &str) -> Option<SqlError> {
        let files = if self.count == 1 { "1 file".to_owned() } else { format!("{} files", self.count) };
        let message = format!("{files} could not be loaded; the rest of the command has committed ({tag})");
        Some(SqlError::new(SqlState::BAD_COPY_FILE_FORMAT, message).with_detail(self.first.clone()?))
    }
}

impl Session {
    /// Runs `COPY … (NEW_FILES)`, and returns the number of rows.
    pub(super) fn import_new_files(
        &mut self,
        url: &StoreUrl<'_>,
        statement: &CopyStatement,
        options: &CopyOptions,
        max_files: u32,
    ) -> Result<u64> {
        let CopyRelation::Table { name, columns } = &statement.relation else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "COPY query cannot be used with FROM"));
        };
        let runner = self.runner()?.clone();
        let engine = Arc::clone(self.engine_for("COPY from the object store")?);
        let table = self.lock_for_new_files(name, columns)?;
        let listing = engine.list(url.path(), &self.context.interrupt)?;
        let ledger = match table.ledger {
            Some(ledger) => ledger,
            None => {
                require_new(&runner, &table)?;
                runner.with_ddl(|context| alluvium_ddl::create_ledger(&table, context))?
            }
        };
        let attempts = Attempts::read(&self.context.server.store, &*self.context.catalog()?, table.oid)?;
        let table = (name, table.oid);
        let mut run = Run { session: self, runner, statement, options, listing, table, ledger, attempts, rows: 0 };
        let outcome = run.load_all(url.root, max_files);
        let finished = run.attempts.finish(&run.runner.transaction);
        outcome.and(finished).map(|()| run.rows)
    }

    /// Looks up the table, and locks its ledger of loaded files. Privileges are checked first, because a run without
    /// files plans no INSERT.
    fn lock_for_new_files(&self, name: &QualifiedName, columns: &[Ident]) -> Result<Arc<Table>> {
        let table = self.copied_table(name, "to")?;
        let catalog = self.context.catalog()?;
        let role = self.context.role();
        if catalog.table(table.oid).is_none() || table.tree.is_temporary() {
            return Err(SqlError::unsupported("COPY with NEW_FILES into a view or a temporary table"));
        }
        catalog.require_schema_privilege(role, table.schema, Privilege::Usage)?;
        let positions = column_positions(&table, columns)?;
        let may_insert = |column: &usize| catalog.has_column_privilege(role, table.oid, *column, Privilege::Insert);
        if positions.is_empty() || !positions.iter().all(may_insert) {
            catalog.require_privilege(role, table.oid, Privilege::Insert)?;
        }
        lock_ledger(&self.context, table.oid, "COPY FROM")
    }
}

/// Fails with 55000 if a table without a ledger of loaded files has rows, or once had a ledger. Neither a dump nor a
/// subscription copies the ledger, so files could be loaded twice.
fn require_new(Runner { context, transaction }: &Runner, table: &Table) -> Result<()> {
    let refusal = |problem: &str| {
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("table \"{}\" {problem}", table.name))
            .with_detail("If it is a copy of another table, files would be loaded a second time.")
            .with_hint("Call alluvium_skip_files() with the files that have been loaded, or with an empty array.")
    };
    let catalog = context.catalog()?;
    if table.stores_ledger_mark() {
        return Err(refusal("was restored without its ledger of files"));
    }
    for oid in catalog.descendants(table.oid).into_iter().map(|part| part.oid).chain([table.oid]) {
        transaction.lock_table(context.lock_space | u64::from(oid), TableLockMode::AccessShare, WaitPolicy::Block)?;
        let Some(tree) = context.catalog()?.table(oid).map(|part| part.tree) else { continue };
        let statement = transaction.begin_statement_at_newest()?;
        let has_rows = statement.scan(tree, KeyRange::ALL, Direction::Forward)?.advance()?;
        statement.finish();
        if has_rows {
            return Err(refusal("has rows, but no ledger of files"));
        }
    }
    Ok(())
}

/// One execution of `COPY … (NEW_FILES)`.
struct Run<'a> {
    session: &'a mut Session,
    runner: Runner,
    statement: &'a CopyStatement,
    options: &'a CopyOptions,
    listing: Box<dyn Listing>,
    table: (&'a QualifiedName, Oid),
    ledger: TreeId,
    attempts: Attempts,
    rows: u64,
}

/// A file that is to be loaded, or marked as changed.
struct Candidate {
    url: String,
    object: ForeignObject,
    known: Option<LedgerEntry>,
}

impl Run<'_> {
    fn load_all(&mut self, root: &str, max_files: u32) -> Result<()> {
        let mut recorded = 0;
        loop {
            let batch = self.listing.next_batch()?;
            if batch.is_empty() {
                return Ok(());
            }
            for candidate in self.candidates(root, batch)? {
                if recorded == max_files {
                    self.warn(
                        format!("COPY has stopped after {max_files} files"),
                        "The next run loads more. See MAX_FILES.",
                    );
                    return Ok(());
                }
                recorded += u32::from(self.settle(candidate)?);
            }
        }
    }

    fn candidates(&self, root: &str, batch: Vec<ForeignObject>) -> Result<Vec<Candidate>> {
        // An older snapshot could miss the entries of the run that held the lock before.
        let statement = self.runner.transaction.begin_statement_at_newest()?;
        let mut candidates = Vec::new();
        for object in batch {
            let url = format!("{root}{}", object.key());
            if url.len() > MAX_URL_BYTES {
                self.warn(format!("skipping file \"{url}\""), "Its name is too long.");
                continue;
            }
            let known =
                statement.get(self.ledger, url.as_bytes())?.map(|value| LedgerEntry::decode(&value)).transpose()?;
            if known.as_ref().is_none_or(|entry| is_outdated(entry, &object)) {
                candidates.push(Candidate { url, object, known });
            }
        }
        statement.finish();
        Ok(candidates)
    }

    /// Loads a file, or marks it as changed. Returns whether the file's entry in the ledger of loaded files has
    /// changed.
    fn settle(&mut self, Candidate { url, object, known }: Candidate) -> Result<bool> {
        let unreadable = known.as_ref().filter(|entry| entry.state == FileState::Unreadable);
        let earlier_reason = unreadable.map(|entry| entry.reason.clone().unwrap_or_default());
        let entry = match known.filter(|entry| entry.state == FileState::Loaded) {
            Some(loaded) => {
                let reason = Some("the file was replaced after it had been loaded".to_owned());
                LedgerEntry { state: FileState::Changed, reason, ..loaded }
            }
            None => self.load(&url, object, earlier_reason.as_deref())?,
        };
        if let Some(reason) = &entry.reason {
            self.warn(format!("skipping file \"{url}\""), reason);
        }
        if entry.state == FileState::Unreadable && earlier_reason == entry.reason {
            return Ok(false);
        }
        if entry.state == FileState::Failed {
            self.session.failed_files.note(&url, entry.reason.as_deref().unwrap_or_default());
        }
        // A trigger, or the renaming of a schema, may have given the name another meaning.
        let table = self.session.copied_table(self.table.0, "to")?;
        if table.oid != self.table.1 || table.ledger != Some(self.ledger) {
            let message = format!("table \"{}\" was replaced during COPY", table.name);
            return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
        }
        let statement = self.runner.transaction.begin_statement()?;
        statement.put(self.ledger, url.as_bytes(), entry.encode())?;
        statement.finish();
        Ok(true)
    }

    /// Attempts to load a file, unless it has used up its attempts. An error that is not caused by the file ends the
    /// run. `earlier_reason` is the reason in the file's ledger entry, if the file was unreadable.
    fn load(&mut self, url: &str, object: ForeignObject, earlier_reason: Option<&str>) -> Result<LedgerEntry> {
        let context = self.runner.context.clone();
        let entry = LedgerEntry {
            state: FileState::Failed,
            e_tag: object.e_tag().map(str::to_owned),
            bytes: object.bytes(),
            rows: 0,
            read_us: (context.server.clock)(),
            reason: None,
        };
        if !self.attempts.begin(url, &object)? {
            return Ok(LedgerEntry { reason: Some(UNFINISHED.to_owned()), ..entry });
        }
        let outcome = self.copy(object);
        self.attempts.forget(url);
        let entry = match outcome? {
            Ok(rows) => LedgerEntry { state: FileState::Loaded, rows, ..entry },
            Err(error) => match state_after(&error, earlier_reason) {
                Some(state) => LedgerEntry { state, reason: Some(reason(&error)), ..entry },
                None => return Err(error),
            },
        };
        // The memory of a file that has failed is free again.
        context.interrupt.recheck_memory();
        context.interrupt.check()?;
        self.rows += entry.rows;
        Ok(entry)
    }

    /// Copies one file in a subtransaction. The outer error means that the COPY could not begin. The inner error comes
    /// from loading its rows.
    fn copy(&mut self, object: ForeignObject) -> Result<Result<u64>> {
        let context = self.runner.context.clone();
        let savepoint = self.runner.context.savepoint();
        // A violation that is found at commit would fail every run.
        let was_overridden = std::mem::replace(&mut context.deferred().is_overridden, true);
        let outcome = self.session.start_copy_in(self.statement, self.options.clone()).map(|mut load| {
            self.listing.import(object, &mut load.copy).and_then(|()| self.session.finish_copy_in(load))
        });
        context.deferred().is_overridden = was_overridden;
        if !matches!(outcome, Ok(Ok(_))) {
            self.runner.context.rollback_to(&savepoint);
        }
        self.runner.context.release(&savepoint);
        outcome
    }

    fn warn(&self, message: String, detail: &str) {
        self.session.notify(Severity::Warning, SqlError::new(SqlState::WARNING, message).with_detail(detail));
    }
}

//! Deferred constraints, checked at commit or by SET CONSTRAINTS … IMMEDIATE.
//!
//! A check is kept as the key that it is about, not as the row that raised it, and looks at the tables as they are when it is
//! made. It takes its locks then, and not before. ROLLBACK TO SAVEPOINT forgets the checks that were added since, so that they wait for
//! nothing. Deferred triggers are different, see [`DeferredTriggers`].

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{KeyBatch, OpenStatement, Statement, StatementMode};
use alluvium_catalog::{Deferral, ForeignKeyAction, Oid};
use alluvium_executor::table::{Exclusion, IndexAccess, RunContext, WrittenKey};
use alluvium_executor::{DeletedKeys, KeysMark, TakenKey, Window};
use alluvium_syntax::ast::QualifiedName;
use alluvium_types::DataType;

use crate::runner::Runner;
use crate::security::identity::restricted;
use crate::triggers::{DeferredTriggers, TriggerMark};

/// Deferred constraints of the running transaction.
#[derive(Default)]
pub(crate) struct Deferred {
    keys: Option<Box<DeletedKeys>>,
    pub triggers: DeferredTriggers,
    /// Whether all constraints count as IMMEDIATE, whatever their mode.
    pub is_overridden: bool,
    /// The number of savepoints.
    savepoints: usize,
    /// SET CONSTRAINTS commands in order: the constraints (`None` for all), and whether they are deferred.
    modes: Vec<(Option<Vec<Oid>>, bool)>,
}

/// The state of [`Deferred`] before a savepoint.
#[derive(Clone, Copy)]
pub(crate) struct DeferredMark {
    savepoints: usize,
    modes: usize,
    keys: KeysMark,
    triggers: TriggerMark,
}

impl Deferred {
    /// Whether nothing waits to be checked.
    pub fn is_empty(&self) -> bool {
        self.keys.is_none() && self.triggers.is_empty()
    }

    pub fn savepoint(&mut self) -> DeferredMark {
        self.savepoints += 1;
        let keys = self.keys.as_deref().map(DeletedKeys::mark).unwrap_or_default();
        DeferredMark {
            savepoints: self.savepoints - 1,
            modes: self.modes.len(),
            keys,
            triggers: self.triggers.savepoint(),
        }
    }

    pub fn rollback_to(&mut self, mark: DeferredMark) {
        self.savepoints = mark.savepoints + 1;
        self.modes.truncate(mark.modes);
        if let Some(keys) = &mut self.keys {
            keys.truncate(mark.keys);
        }
        self.triggers.rollback_to(mark.triggers);
    }

    pub fn release(&mut self, mark: DeferredMark) {
        self.savepoints = mark.savepoints;
        self.triggers.release(mark.triggers);
    }

    /// Whether a constraint waits for the commit.
    pub fn defers(&self, constraint: Oid, deferral: Deferral) -> bool {
        let named = |constraints: &Option<Vec<Oid>>| {
            constraints.as_ref().is_none_or(|constraints| constraints.contains(&constraint))
        };
        match self.modes.iter().rev().find(|(constraints, _)| named(constraints)) {
            _ if deferral == Deferral::Never || self.is_overridden => false,
            Some((_, deferred)) => *deferred,
            None => deferral == Deferral::Deferred,
        }
    }
}

impl Runner {
    fn no_keys(&self) -> DeletedKeys {
        let (limit_bytes, space) = self.context.work_space();
        DeletedKeys::new(limit_bytes, &space)
    }

    /// Adds to the keys that wait for their constraints to be checked.
    pub(crate) fn defer(&self, add: impl FnOnce(&mut DeletedKeys) -> Result<()>) -> Result<()> {
        // A check evaluates expressions of the table's owner.
        self.context.require_unrestricted("fire deferred trigger")?;
        self.defer_plain(add)
    }

    /// [`Runner::defer`] for keys whose check evaluates no expression.
    fn defer_plain(&self, add: impl FnOnce(&mut DeletedKeys) -> Result<()>) -> Result<()> {
        // The commit has work to do.
        self.context.note_work(true, false);
        let keys = self.context.deferred().keys.take();
        let mut keys = keys.unwrap_or_else(|| Box::new(self.no_keys()));
        let added = add(&mut keys);
        self.context.deferred().keys = Some(keys);
        added
    }

    /// Looks at the keys of deferrable unique constraints that a statement wrote, or keeps them.
    pub(crate) fn settle_unique(&self, keys: &mut DeletedKeys) -> Result<()> {
        let (mut at_once, mut undeferrable) = (self.no_keys(), None);
        while let Some(key) = keys.next_unique()? {
            let found = self.context.catalog()?.index_by_oid(key.index).and_then(|found| found.index);
            let Some(found) = found else { continue };
            if found.deferral.is_deferrable() && found.is_plain() && self.context.frames.is_apply() {
                // The stream does not tell where the source's statements end.
                self.defer_plain(|deferred| deferred.push_unique(key))?;
            } else if !self.context.deferred().defers(found.constraint_oid, found.deferral) {
                at_once.push_unique(key)?;
            } else if self.context.frames.is_confined() {
                undeferrable.get_or_insert_with(|| self.no_keys()).push_unique(key)?;
            } else {
                self.defer(|deferred| deferred.push_unique(key))?;
            }
        }
        self.check_unique(&mut at_once, None)?;
        // A security-restricted operation cannot defer. As in PostgreSQL, only a key with a conflict needs to.
        let Some(mut keys) = undeferrable else { return Ok(()) };
        self.check_unique(&mut keys, None).map(drop).map_err(|error| match error.state() {
            SqlState::UNIQUE_VIOLATION | SqlState::EXCLUSION_VIOLATION => restricted("fire deferred trigger"),
            _ => error,
        })
    }

    /// 23505 or 23P01 for the first key that two rows conflict on. Answers with the keys of other constraints than `only`.
    fn check_unique(&self, keys: &mut DeletedKeys, only: Option<&[Oid]>) -> Result<DeletedKeys> {
        let (mut others, mut open, mut statement) = (self.no_keys(), None, None::<OpenStatement>);
        let (mut exclusion, mut mode) = (None, StatementMode::Write);
        let transaction = &self.transaction;
        let mut window = Window::new(false);
        loop {
            if let Some(wanted) = window.advance(&*self.context.server.store)
                && let Some(statement) = &statement
            {
                let coming = keys.coming_unique(wanted)?;
                self.load_unique(statement, &coming, only)?;
                window.cover(coming.len());
            }
            let Some(key) = keys.next_unique()? else { break };
            let index = key.index;
            let catalog = self.context.catalog()?;
            let Some(found) = catalog.index_by_oid(index) else { continue };
            let Some(definition) = &found.index else { continue };
            if only.is_some_and(|only| !only.contains(&definition.constraint_oid)) {
                others.push_unique(key)?;
                continue;
            }
            // Only permanent tables need the wait for the commits of others.
            if mode == StatementMode::Write && !found.table.tree.is_temporary() {
                (mode, statement) = (StatementMode::WriteAtNewest, None);
            }
            let statement = match &statement {
                Some(statement) => statement,
                None => statement.insert(transaction.begin(mode)?),
            };
            let (work_mem_bytes, spill_space) = self.context.work_space();
            let context = RunContext {
                statement,
                table: &found.table,
                eval: &self.context.eval_context(),
                work_mem_bytes,
                spill_space: &spill_space,
                on_entry: &|| Ok(()),
            };
            if definition.is_exclusion() {
                let (constraint, eval) =
                    match exclusion.take().filter(|(open, _): &(Exclusion, _)| open.index().index().oid == index) {
                        Some(open) => open,
                        None => {
                            let eval = self.context.eval_context();
                            (Exclusion::new(&found.table, definition, &eval)?, eval)
                        }
                    };
                constraint.check_written(&context, &key, &eval)?;
                exclusion = Some((constraint, eval));
                continue;
            }
            if open.as_ref().is_none_or(|open: &IndexAccess| open.index().oid != index) {
                open = Some(IndexAccess::new(&found.table, definition, &self.context.eval_context()));
            }
            open.as_ref().expect("made above").check_written(&context, &key)?;
        }
        Ok(others)
    }

    /// Loads the pages that [`Runner::check_unique`] will read for some keys.
    fn load_unique(&self, statement: &Statement, keys: &[WrittenKey], only: Option<&[Oid]>) -> Result<()> {
        let (catalog, eval) = (self.context.catalog()?, self.context.eval_context());
        let (work_mem_bytes, spill_space) = self.context.work_space();
        let mut ends = KeyBatch::default();
        for index in keys.iter().map(|key| key.index).collect::<BTreeSet<_>>() {
            let Some(found) = catalog.index_by_oid(index) else { continue };
            let Some(definition) = &found.index else { continue };
            if only.is_some_and(|only| !only.contains(&definition.constraint_oid)) {
                continue;
            }
            let keys = keys.iter().filter(|key| key.index == index).map(|key| &key.key[..]);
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
            let batch_pages = self.context.server.store.batch_pages();
            Exclusion::new(&found.table, definition, &eval)?.load_written(&context, keys, batch_pages)?;
        }
        statement.load(&ends)
    }

    /// Fires and checks what was deferred, of some constraints or of all: 23503 for the first key that does not hold.
    pub(crate) fn check_deferred(&self, only: Option<&[Oid]>) -> Result<()> {
        // Triggers come first, because they may defer more checks.
        self.fire_deferred_triggers(only)?;
        let Some(mut keys) = self.context.deferred().keys.take() else { return Ok(()) };
        let checked = self.check_keys(&mut keys, only);
        let mut deferred = self.context.deferred();
        // A return to a savepoint may take back what has made a check hold, or follow one that failed: it is made again.
        if deferred.savepoints > 0 {
            keys.rewind();
            deferred.keys = Some(keys);
            return checked.map(drop);
        }
        deferred.keys = Some(Box::new(checked?));
        Ok(())
    }

    /// Returns the keys of other constraints than `only`.
    fn check_keys(&self, keys: &mut DeletedKeys, only: Option<&[Oid]>) -> Result<DeletedKeys> {
        let eval = self.context.eval_context();
        let (mut others, mut first) = (self.check_unique(keys, only)?, true);
        let mut window = Window::new(false);
        loop {
            keys.read_ahead(&mut window, &self.transaction, &*self.context.server.store, &eval)?;
            let Some(key) = keys.next_key()? else { break };
            if only.is_some_and(|only| !only.contains(&key.constraint.constraint().oid)) {
                others.push(key)?;
            } else if let Some(key) = self.key_as_of_now(key)? {
                self.follow_key(&key, ForeignKeyAction::NoAction, first, &eval, &mut None)?;
                first &= key.is_new_reference || key.constraint.child().tree.is_temporary();
            }
        }
        Ok(others)
    }

    /// The key with its constraint as it is now; `None`: that has been dropped, or validated for all rows.
    fn key_as_of_now(&self, key: TakenKey) -> Result<Option<TakenKey>> {
        let catalog = self.context.catalog()?;
        let known = key.constraint.constraint();
        let Some(child) = catalog.table(key.constraint.child().oid) else { return Ok(None) };
        let Some(constraint) = child.foreign_keys.iter().find(|found| found.oid == known.oid) else { return Ok(None) };
        let Some(parent) = catalog.table(constraint.parent) else { return Ok(None) };
        // Every row that was written under a deferred constraint comes here, and its tables have seldom changed.
        if key.is_new_reference
            && Arc::ptr_eq(child, key.constraint.child())
            && Arc::ptr_eq(parent, key.constraint.parent())
        {
            return Ok(Some(key));
        }
        let constraint =
            alluvium_executor::table::ForeignKeyAccess::new(constraint, child, parent, &self.context.eval_context())?;
        // ALTER TYPE has validated the constraint if it has converted the referenced values, and the key has the old type.
        let is_text =
            |data_type: DataType| data_type.same_type(DataType::TEXT) || data_type.same_type(DataType::VARCHAR);
        let converted = |(old, new): (DataType, DataType)| !(old.same_type(new) || is_text(old) && is_text(new));
        if key.constraint.parent_types().zip(constraint.parent_types()).any(converted) {
            return Ok(None);
        }
        Ok(Some(TakenKey { constraint: constraint.into(), ..key }))
    }

    /// SET CONSTRAINTS; without names, of all.
    pub(crate) fn set_constraints(&self, names: &[QualifiedName], deferred: bool) -> Result<()> {
        let catalog = self.context.catalog()?;
        let mut constraints = Vec::new();
        for name in names {
            let shown = name.dotted();
            if name.database().is_some() {
                return Err(SqlError::unsupported(format!("the cross-database reference \"{shown}\"")));
            }
            let found = catalog.constraints_named(name.schema(), &name.name, &self.context.search_path());
            if found.is_empty() {
                let message = format!("constraint \"{shown}\" does not exist");
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            }
            if found.iter().any(|(_, deferral)| !deferral.is_deferrable()) {
                let message = format!("constraint \"{shown}\" is not deferrable");
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
            }
            constraints
                .extend(found.into_iter().flat_map(|(oid, _)| catalog.constraint_parts(oid).into_iter().chain([oid])));
        }
        let constraints = (!names.is_empty()).then_some(constraints);
        if !deferred {
            self.check_deferred(constraints.as_deref())?;
        }
        let mut state = self.context.deferred();
        if constraints.is_none() && state.savepoints == 0 {
            state.modes.clear();
        }
        state.modes.push((constraints, deferred));
        Ok(())
    }
}

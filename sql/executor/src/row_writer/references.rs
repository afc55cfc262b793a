//! Foreign key state of one execution: the references that it has written, and the referenced keys that it has deleted or changed.
//!
//! As in PostgreSQL, a new reference is checked when the statement has written all its rows, and the referenced row is not locked before
//! that. The references of a deferrable constraint are left to the [`StatementRunner`](crate::StatementRunner), which knows when they
//! are due. So are the rows that refer to a deleted key.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::HashMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Direction, KeyBatch, Store, TableLockMode, Transaction};
use alluvium_base::usage::AccessPath;
use alluvium_catalog::{ForeignKeyAction, Oid};
use alluvium_storage::spill::SpillSpace;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};

use super::cascade_order::{KeyChange, in_cascade_order};
use crate::read_ahead::{RowLoader, Window};
use crate::spill::{RowBuffer, RowCursor, RowPosition};
use crate::table::{ForeignKeyAccess, KeyPlace, RunContext, TableAccess, Wanted, WrittenKey};
use crate::{AfterTriggers, Context};

/// The number of keys of one constraint that a statement remembers, so that it checks each of them only once.
const MAX_REMEMBERED: usize = 10_000;

/// The state of an execution.
#[derive(Default)]
pub(crate) struct References {
    /// The values of the referencing columns of each reference that has yet to be checked.
    unchecked: RefCell<Option<Kept>>,
    /// For each constraint, some keys of those references, each with the number of further rows that refer to it.
    repetitions: RefCell<HashMap<Oid, HashMap<Vec<u8>, u64>>>,
    has_called_trigger: Cell<bool>,
    taken: RefCell<Option<Kept>>,
    /// The [`WrittenKey`]s.
    unique: RefCell<Option<RowBuffer>>,
    pub(crate) triggers: RefCell<Option<Box<AfterTriggers>>>,
}

/// A written key in the form in which it is kept.
fn row_of(WrittenKey { index, key, is_reserved }: WrittenKey) -> Row {
    vec![Datum::Oid(index), Datum::Bytea(key), Datum::Bool(is_reserved)]
}

/// Rows set aside, each with its constraint.
struct Kept {
    constraints: Vec<Arc<ForeignKeyAccess>>,
    rows: RowBuffer,
}

impl Kept {
    fn new(cx: &Context) -> Self {
        let (limit, space) = (cx.exec().work_mem_bytes, cx.spill_space());
        Self { constraints: Vec::new(), rows: RowBuffer::new(limit, space) }
    }

    /// `is_new_reference` is given back by [`Kept::next`].
    fn push(
        &mut self,
        constraint: &Arc<ForeignKeyAccess>,
        is_new_reference: bool,
        values: impl Iterator<Item = Datum>,
    ) -> Result<()> {
        let known = self.constraints.iter().rposition(|known| known.is_same(constraint));
        let number = known.unwrap_or_else(|| {
            self.constraints.push(Arc::clone(constraint));
            self.constraints.len() - 1
        });
        let head = [Datum::Int8(number as i64), Datum::Bool(is_new_reference)];
        self.rows.push(head.into_iter().chain(values).collect())
    }

    /// The change of a referenced key that a row records, if it cascades. The keys begin with the constraint's OID.
    fn cascading_change(&self, row: &[Datum]) -> Result<Option<KeyChange>> {
        let [Datum::Int8(number), Datum::Bool(false), values @ ..] = row else { return Ok(None) };
        let access = &self.constraints[*number as usize];
        let (old, new) = values.split_at(access.constraint().parent_columns.len());
        if new.is_empty() || access.constraint().on_update != ForeignKeyAction::Cascade {
            return Ok(None);
        }
        let qualified = |key: Vec<u8>| [&access.constraint().oid.to_be_bytes()[..], &key[..]].concat();
        let (old, new) = (access.key_of_values(old)?.map(qualified), access.key_of_values(new)?.map(qualified));
        Ok(if old == new { None } else { old.map(|old| (old, new)) })
    }

    /// The next of the unchecked references, with a row of the referencing table that has only the referencing columns.
    fn next_reference(&self, position: &mut RowPosition) -> Result<Option<(Arc<ForeignKeyAccess>, Row)>> {
        let mut values = Row::new();
        let Some((reference, _)) = self.next(position, &mut values)? else { return Ok(None) };
        let mut row = vec![Datum::Null; reference.child().columns.len()];
        reference.constraint().columns.iter().zip(values).for_each(|(column, value)| row[*column] = value);
        Ok(Some((reference, row)))
    }

    fn next(&self, position: &mut RowPosition, row: &mut Row) -> Result<Option<(Arc<ForeignKeyAccess>, bool)>> {
        if !position.next(&self.rows, row)? {
            return Ok(None);
        }
        let values = row.split_off(2);
        match std::mem::replace(row, values).as_slice() {
            [Datum::Int8(number), Datum::Bool(is_new_reference)] => {
                Ok(self.constraints.get(*number as usize).map(|constraint| (Arc::clone(constraint), *is_new_reference)))
            }
            other => Err(SqlError::internal(format!("a key of a foreign key begins with {other:?}"))),
        }
    }
}

/// A statement's pending checks: referenced keys that it removed or referred to, in order, and possible duplicates in
/// deferrable unique constraints. Its AFTER triggers come with them.
pub struct DeletedKeys {
    kept: Kept,
    position: RowPosition,
    unique: RowBuffer,
    unique_position: RowPosition,
    triggers: Option<Box<AfterTriggers>>,
}

/// The number of checks in [`DeletedKeys`] at one time.
#[derive(Clone, Copy, Default)]
pub struct KeysMark {
    referenced: usize,
    unique: usize,
}

/// A referenced key that was taken away, or that a written row refers to.
pub struct TakenKey {
    /// Between which tables.
    pub constraint: Arc<ForeignKeyAccess>,
    /// Whether a row was written that refers to the key. Otherwise the key was taken away.
    pub is_new_reference: bool,
    /// Values of the referenced columns, in the constraint's order.
    pub old: Row,
    /// Their values after an UPDATE; `None`: the row was deleted.
    pub new: Option<Row>,
}

impl DeletedKeys {
    /// None; beyond `limit_bytes` they go to a temporary file.
    pub fn new(limit_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        let kept = Kept { constraints: Vec::new(), rows: RowBuffer::new(limit_bytes, space) };
        let unique = RowBuffer::new(limit_bytes, space);
        Self { kept, position: RowPosition::default(), unique, unique_position: RowPosition::default(), triggers: None }
    }

    /// Removes the queued AFTER triggers.
    pub fn take_triggers(&mut self) -> Option<Box<AfterTriggers>> {
        self.triggers.take()
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.kept.rows.len() == 0 && self.unique.len() == 0
    }

    /// The next key of a unique constraint.
    pub fn next_unique(&mut self) -> Result<Option<WrittenKey>> {
        Self::unique_at(&self.unique, &mut self.unique_position)
    }

    /// The next `count` results of [`DeletedKeys::next_unique`], which stay in place.
    pub fn coming_unique(&self, count: usize) -> Result<Vec<WrittenKey>> {
        let mut position = self.unique_position.fork();
        std::iter::from_fn(|| Self::unique_at(&self.unique, &mut position).transpose()).take(count).collect()
    }

    fn unique_at(keys: &RowBuffer, position: &mut RowPosition) -> Result<Option<WrittenKey>> {
        let mut row = Row::new();
        if !position.next(keys, &mut row)? {
            return Ok(None);
        }
        match row.as_slice() {
            [Datum::Oid(index), Datum::Bytea(key), Datum::Bool(is_reserved)] => {
                Ok(Some(WrittenKey { index: *index, key: key.clone(), is_reserved: *is_reserved }))
            }
            other => Err(SqlError::internal(format!("a key of a unique constraint is {other:?}"))),
        }
    }

    /// Adds a key of a unique constraint.
    pub fn push_unique(&mut self, key: WrittenKey) -> Result<()> {
        self.unique.push(row_of(key))
    }

    /// A position for [`DeletedKeys::truncate`].
    pub fn mark(&self) -> KeysMark {
        KeysMark { referenced: self.kept.rows.len(), unique: self.unique.len() }
    }

    /// Forgets the keys that were added after a mark, and goes back to the first one.
    pub fn truncate(&mut self, mark: KeysMark) {
        self.kept.rows.truncate(mark.referenced);
        self.unique.truncate(mark.unique);
        self.rewind();
    }

    /// Goes back to the first one.
    pub fn rewind(&mut self) {
        self.position = RowPosition::default();
        self.unique_position = RowPosition::default();
    }

    /// Adds one.
    pub fn push(&mut self, key: TakenKey) -> Result<()> {
        self.kept.push(&key.constraint, key.is_new_reference, key.old.into_iter().chain(key.new.into_iter().flatten()))
    }

    /// The next one.
    pub fn next_key(&mut self) -> Result<Option<TakenKey>> {
        let mut row = Row::new();
        let Some((constraint, is_new_reference)) = self.kept.next(&mut self.position, &mut row)? else {
            return Ok(None);
        };
        let width = constraint.constraint().parent_columns.len();
        let new = row.split_off(width);
        Ok(Some(TakenKey { constraint, is_new_reference, old: row, new: (!new.is_empty()).then_some(new) }))
    }

    /// To be called before each [`DeletedKeys::next_key`] that is acted on: loads the rows that refer to the coming keys.
    pub fn read_ahead(
        &self,
        window: &mut Window,
        transaction: &Arc<dyn Transaction>,
        store: &dyn Store,
        eval: &EvalContext,
    ) -> Result<()> {
        let Some(wanted) = window.advance(store) else { return Ok(()) };
        let (mut position, mut coming) = (self.position.fork(), Vec::new());
        let mut row = Row::new();
        while coming.len() < wanted
            && let Some((constraint, is_new_reference)) = self.kept.next(&mut position, &mut row)?
        {
            row.truncate(constraint.constraint().parent_columns.len());
            coming.push((constraint, is_new_reference, std::mem::take(&mut row)));
        }
        if coming.len() < 2 {
            return Ok(());
        }
        let (statement, mut covered) = (transaction.begin_query()?, coming.len());
        let mut parents = KeyBatch::default();
        for constraint in &self.kept.constraints {
            let keys = || coming.iter().enumerate().filter(|(_, (of, ..))| Arc::ptr_eq(of, constraint));
            // The key of a new reference usually exists, and then needs no search for references.
            keys().filter(|(_, key)| key.1).for_each(|(_, key)| constraint.add_key(&key.2, &mut parents));
            let keys = || keys().filter(|(_, key)| !key.1);
            let access = TableAccess::new(constraint.child(), eval);
            let Some((index, columns)) = constraint.referring_index(&access) else { continue };
            let ranges: Vec<_> = keys().map(|(_, key)| constraint.referring_range(columns, &key.2, eval)).collect();
            let loader = RowLoader {
                statement: &statement,
                access: &access,
                long_columns: &[],
                batch_pages: store.batch_pages(),
            };
            let loaded = loader.load_searches(index, &ranges, Direction::Forward, usize::MAX)?;
            covered = keys().nth(loaded).map_or(covered, |(number, _)| covered.min(number));
        }
        window.cover(covered);
        statement.load(&parents)
    }

    /// Adds what another statement took away.
    pub fn append(&mut self, mut other: DeletedKeys) -> Result<()> {
        while let Some(key) = other.next_key()? {
            self.push(key)?;
        }
        while let Some(key) = other.next_unique()? {
            self.push_unique(key)?;
        }
        Ok(())
    }
}

impl Context {
    /// A row has been written that refers to other rows. `old` is what it was before, if it was.
    pub(crate) fn refer(
        &self,
        references: &[Arc<ForeignKeyAccess>],
        old: Option<&[Datum]>,
        row: &[Datum],
    ) -> Result<()> {
        for reference in references {
            let wanted = reference.wanted(row, self.eval())?;
            if wanted == Wanted::Nothing {
                continue;
            }
            if let Some(old) = old
                && reference.wanted(old, self.eval())? == wanted
            {
                continue;
            }
            if let Wanted::Key(key) = wanted
                && self.is_repeated(reference, key)
            {
                continue;
            }
            let values = reference.constraint().columns.iter().map(|column| row[*column].clone());
            let mut unchecked = self.references.unchecked.borrow_mut();
            unchecked.get_or_insert_with(|| Kept::new(self)).push(reference, true, values)?;
        }
        Ok(())
    }

    /// Counts a reference, and returns whether an earlier one to the same key is known.
    fn is_repeated(&self, reference: &ForeignKeyAccess, key: Vec<u8>) -> bool {
        let mut repetitions = self.references.repetitions.borrow_mut();
        let repetitions = repetitions.entry(reference.constraint().oid).or_default();
        if let Some(count) = repetitions.get_mut(&key) {
            *count += 1;
            return true;
        }
        if repetitions.len() < MAX_REMEMBERED {
            repetitions.insert(key, 0);
        }
        false
    }

    /// Keeps a key of a deferrable unique constraint or of an exclusion constraint for its check.
    pub(super) fn keep_unique(&self, key: WrittenKey) -> Result<()> {
        let new = || RowBuffer::new(self.exec().work_mem_bytes, self.spill_space());
        self.references.unique.borrow_mut().get_or_insert_with(new).push(row_of(key))
    }

    /// Notes that a trigger has run. Its statements may have changed or deleted rows that this one has written.
    pub(crate) fn note_trigger_call(&self) {
        self.references.has_called_trigger.set(true);
    }

    /// The queue of AFTER triggers.
    pub(crate) fn after_triggers(&self) -> RefMut<'_, AfterTriggers> {
        let new = || Box::new(AfterTriggers::new(self.exec()));
        RefMut::map(self.references.triggers.borrow_mut(), |queue| &mut **queue.get_or_insert_with(new))
    }

    /// Locks the row that a row refers to by a key, and returns whether it exists.
    fn finds(&self, reference: &ForeignKeyAccess, key: &[u8], row: &[Datum]) -> Result<bool> {
        let path: Option<AccessPath> = match reference.constraint().has_period {
            true => self.finds_period(reference, row)?.then(|| reference.path()),
            false => self.place(reference, key, row)?.lock(self)?,
        };
        let Some(path) = path else { return Ok(false) };
        // The statistics count a search for each row, as those of PostgreSQL do.
        let mut repetitions = self.references.repetitions.borrow_mut();
        let count = repetitions.get_mut(&reference.constraint().oid).and_then(|keys| keys.remove(key));
        (0..count.unwrap_or(0)).for_each(|_| self.tally.count_lookup(path, true));
        Ok(true)
    }

    #[cold]
    fn finds_period(&self, reference: &ForeignKeyAccess, row: &[Datum]) -> Result<bool> {
        let Some(values) = reference.referenced_values(row, self.eval()) else { return Ok(false) };
        let context = RunContext {
            statement: self.statement(),
            table: reference.parent(),
            work_mem_bytes: self.exec().work_mem_bytes,
            spill_space: self.spill_space(),
            eval: self.eval(),
            on_entry: &|| self.poll(),
        };
        let open = |table| self.lock_and_read_catalog(table, TableLockMode::RowShare);
        reference.period_reference(&values, open, &context)?.is_covered(&context)
    }

    /// The place of the key that a row refers to. Partitions on the way to it are locked.
    #[inline]
    fn place<'a>(&self, reference: &ForeignKeyAccess, key: &'a [u8], row: &[Datum]) -> Result<KeyPlace<'a>> {
        reference.place(
            key,
            || reference.referenced_values(row, self.eval()),
            |table| self.lock_and_read_catalog(table, TableLockMode::RowShare),
            self.eval(),
        )
    }

    /// The statement has written all its rows: 23503 for a reference to what is not there, unless the runner must decide that.
    pub(crate) fn finish_references(&self) -> Result<()> {
        let Some(unchecked) = self.references.unchecked.take() else { return Ok(()) };
        let mut position = RowPosition::default();
        let mut window = Window::new(false);
        loop {
            if let Some(count) = window.advance(&*self.exec().store) {
                self.load_referenced(&unchecked, position.fork(), count)?;
                window.cover(count);
            }
            let Some((reference, row)) = unchecked.next_reference(&mut position)? else { return Ok(()) };
            self.poll()?;
            self.check_reference(&reference, &row)?;
        }
    }

    /// Loads the keys that so many references from a position on will look up.
    fn load_referenced(&self, unchecked: &Kept, mut position: RowPosition, count: usize) -> Result<()> {
        if unchecked.rows.len() < 2 {
            return Ok(());
        }
        let mut keys = KeyBatch::default();
        for _ in 0..count {
            let Some((reference, row)) = unchecked.next_reference(&mut position)? else { break };
            if !reference.constraint().deferral.is_deferrable()
                && let Wanted::Key(key) = reference.wanted(&row, self.eval())?
            {
                self.place(&reference, &key, &row)?.add_to(&mut keys);
            }
        }
        self.statement().load(&keys)
    }

    fn check_reference(&self, reference: &Arc<ForeignKeyAccess>, row: &[Datum]) -> Result<()> {
        let wanted = reference.wanted(row, self.eval())?;
        let Wanted::Key(key) = &wanted else {
            return Err(reference.missing(row, wanted == Wanted::Mixed, self.eval()));
        };
        let is_deferrable = reference.constraint().deferral.is_deferrable();
        if !is_deferrable && self.finds(reference, key, row)? {
            return Ok(());
        }
        // A nested statement may have removed the row together with its parent. The runner fails only if a row still refers to the key.
        let may_be_gone = self.calls_volatile_routine || self.references.has_called_trigger.get();
        if (is_deferrable || may_be_gone)
            && let Some(values) = reference.referenced_values(row, self.eval())
        {
            return self.keep_key(reference, true, values.into_iter());
        }
        self.place(reference, key, row)?.check_concurrent_removal(&**self.statement())?;
        reference.check_concurrent_move(self.statement(), key)?;
        Err(reference.missing(row, false, self.eval()))
    }

    /// A row that others may refer to is deleted (`new` is `None`) or changed.
    pub(crate) fn record_deleted_keys(
        &self,
        by: &[Arc<ForeignKeyAccess>],
        old: &[Datum],
        new: Option<&[Datum]>,
    ) -> Result<()> {
        for constraint in by {
            let Some(key) = constraint.key_of_parent(old)? else { continue };
            if let Some(new) = new
                && constraint.key_of_parent(new)?.as_ref() == Some(&key)
                && !(constraint.constraint().on_update == ForeignKeyAction::Cascade
                    && constraint.looks_different(old, new, self.eval()))
            {
                continue;
            }
            let columns = constraint.referenced_columns();
            let old = columns.iter().map(|column| old[*column].clone());
            let new = new.iter().flat_map(|new| columns.iter().map(|column| new[*column].clone()));
            self.keep_key(constraint, false, old.chain(new))?;
        }
        Ok(())
    }

    /// Reorders the recorded keys as [`super::cascade_order`] describes.
    #[cold]
    pub(super) fn order_cascades(&self) -> Result<()> {
        let mut taken = self.references.taken.borrow_mut();
        let Some(kept) = taken.as_mut() else { return Ok(()) };
        let (mut ordered, mut reading, mut copying) =
            (Kept::new(self).rows, RowCursor::default(), RowCursor::default());
        in_cascade_order(
            kept.rows.len(),
            |number| kept.cascading_change(kept.rows.row(number, &mut reading)?),
            |number| ordered.push(kept.rows.row(number, &mut copying)?.to_vec()),
            self,
        )?;
        kept.rows = ordered;
        Ok(())
    }

    fn keep_key(
        &self,
        constraint: &Arc<ForeignKeyAccess>,
        is_new_reference: bool,
        values: impl Iterator<Item = Datum>,
    ) -> Result<()> {
        let mut taken = self.references.taken.borrow_mut();
        taken.get_or_insert_with(|| Kept::new(self)).push(constraint, is_new_reference, values)
    }

    /// The referenced keys taken away, and the references that are left to the runner.
    pub(crate) fn take_deleted_keys(&self) -> Option<DeletedKeys> {
        let (taken, unique) = (self.references.taken.borrow_mut().take(), self.references.unique.borrow_mut().take());
        let triggers = self.references.triggers.take();
        if taken.is_none() && unique.is_none() && triggers.is_none() {
            return None;
        }
        let mut keys = DeletedKeys::new(self.exec().work_mem_bytes, self.spill_space());
        keys.kept = taken.unwrap_or(keys.kept);
        keys.unique = unique.unwrap_or(keys.unique);
        keys.triggers = triggers;
        Some(keys)
    }
}

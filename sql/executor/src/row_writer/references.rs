//! Foreign key state of one execution: references not yet found, and referenced keys that it deleted or changed.
//!
//! A new reference is looked up at once. One that is not found is kept and looked up again when the statement has done
//! all its work, since a later row of the same statement may be what it refers to. A deleted key is locked and
//! recorded, and the rows that refer to it are left to the [`StatementRunner`](crate::StatementRunner). So is the key
//! that a reference of a deferrable constraint did not find: it may still come before the commit.
//!
//! A statement that only inserts cannot remove a referenced key. Once it has missed a page, it gathers its references
//! and looks them up together.

use std::cell::{RefCell, RefMut};
use std::collections::HashMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{Direction, KeyBatch, RowLockMode, Store, TableLockMode, Transaction, WaitPolicy};
use alluvium_base::usage::AccessPath;
use alluvium_catalog::{ForeignKeyAction, Oid};
use alluvium_storage::spill::SpillSpace;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
use bytes::Bytes;

use super::cascade_order::{KeyChange, in_cascade_order};
use crate::read_ahead::{RowLoader, Window};
use crate::spill::{RowBuffer, RowCursor, RowPosition};
use crate::table::{ForeignKeyAccess, KeyPlace, RunContext, TableAccess, Wanted};
use crate::{AfterTriggers, Context, ExecContext};

/// Keys of one constraint that a statement remembers to have found, so that it does not look for them again.
const MAX_REMEMBERED: usize = 10_000;

/// The state of an execution.
#[derive(Default)]
pub(crate) struct References {
    /// The keys of each constraint that are known to exist, and the paths on which they were found.
    found: RefCell<HashMap<Oid, HashMap<Vec<u8>, AccessPath>>>,
    open: RefCell<Option<Kept>>,
    gathered: RefCell<Option<Box<Gathered>>>,
    taken: RefCell<Option<Kept>>,
    /// Keys of deferrable unique constraints that were written: the index' OID, and the key.
    unique: RefCell<Option<RowBuffer>>,
    pub(crate) triggers: RefCell<Option<Box<AfterTriggers>>>,
}

impl References {
    pub(crate) fn keep_unique(&self, key: Row, exec: &ExecContext) -> Result<()> {
        let new = || RowBuffer::new(exec.work_mem_bytes, &exec.spill_space);
        self.unique.borrow_mut().get_or_insert_with(new).push(key)
    }
}

/// References that are looked up together. Of their rows only the referring columns are kept.
struct Gathered {
    window: Window,
    /// The size of the batch being gathered.
    wanted: usize,
    references: Vec<(Arc<ForeignKeyAccess>, Wanted, Row)>,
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

    /// `missing` is given back by [`Kept::next`].
    fn push(
        &mut self,
        constraint: &Arc<ForeignKeyAccess>,
        missing: bool,
        values: impl Iterator<Item = Datum>,
    ) -> Result<()> {
        let known = self.constraints.iter().position(|known| Arc::ptr_eq(known, constraint));
        let number = known.unwrap_or_else(|| {
            self.constraints.push(Arc::clone(constraint));
            self.constraints.len() - 1
        });
        let head = [Datum::Int8(number as i64), Datum::Bool(missing)];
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

    fn next(&self, position: &mut RowPosition, row: &mut Row) -> Result<Option<(Arc<ForeignKeyAccess>, bool)>> {
        if !position.next(&self.rows, row)? {
            return Ok(None);
        }
        let values = row.split_off(2);
        match std::mem::replace(row, values).as_slice() {
            [Datum::Int8(number), Datum::Bool(missing)] => {
                Ok(self.constraints.get(*number as usize).map(|constraint| (Arc::clone(constraint), *missing)))
            }
            other => Err(SqlError::internal(format!("a key of a foreign key begins with {other:?}"))),
        }
    }
}

/// A statement's pending checks: referenced keys that it removed or did not find, in order, and possible duplicates in
/// deferrable unique constraints. Its AFTER triggers come with them.
pub struct DeletedKeys {
    kept: Kept,
    position: RowPosition,
    unique: RowBuffer,
    unique_position: RowPosition,
    triggers: Option<Box<AfterTriggers>>,
}

/// A referenced key that was taken away, or not found.
pub struct TakenKey {
    /// Between which tables.
    pub constraint: Arc<ForeignKeyAccess>,
    /// It was not there when a row was written that refers to it.
    pub missing: bool,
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

    /// The next key of a unique constraint, with the OID of its index.
    pub fn next_unique(&mut self) -> Result<Option<(Oid, Bytes)>> {
        Self::unique_at(&self.unique, &mut self.unique_position)
    }

    /// The next `count` results of [`DeletedKeys::next_unique`], which stay in place.
    pub fn coming_unique(&self, count: usize) -> Result<Vec<(Oid, Bytes)>> {
        let mut position = self.unique_position.fork();
        std::iter::from_fn(|| Self::unique_at(&self.unique, &mut position).transpose()).take(count).collect()
    }

    fn unique_at(keys: &RowBuffer, position: &mut RowPosition) -> Result<Option<(Oid, Bytes)>> {
        let mut row = Row::new();
        if !position.next(keys, &mut row)? {
            return Ok(None);
        }
        match row.as_slice() {
            [Datum::Oid(index), Datum::Bytea(key)] => Ok(Some((*index, key.clone()))),
            other => Err(SqlError::internal(format!("a key of a unique constraint is {other:?}"))),
        }
    }

    /// Adds a key of a unique constraint.
    pub fn push_unique(&mut self, index: Oid, key: Bytes) -> Result<()> {
        self.unique.push(vec![Datum::Oid(index), Datum::Bytea(key)])
    }

    /// Goes back to the first one.
    pub fn rewind(&mut self) {
        self.position = RowPosition::default();
        self.unique_position = RowPosition::default();
    }

    /// Adds one.
    pub fn push(&mut self, key: TakenKey) -> Result<()> {
        self.kept.push(&key.constraint, key.missing, key.old.into_iter().chain(key.new.into_iter().flatten()))
    }

    /// The next one.
    pub fn next_key(&mut self) -> Result<Option<TakenKey>> {
        let mut row = Row::new();
        let Some((constraint, missing)) = self.kept.next(&mut self.position, &mut row)? else { return Ok(None) };
        let width = constraint.constraint().parent_columns.len();
        let new = row.split_off(width);
        Ok(Some(TakenKey { constraint, missing, old: row, new: (!new.is_empty()).then_some(new) }))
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
            && let Some((constraint, missing)) = self.kept.next(&mut position, &mut row)?
        {
            row.truncate(constraint.constraint().parent_columns.len());
            coming.push((constraint, missing, std::mem::take(&mut row)));
        }
        if coming.len() < 2 {
            return Ok(());
        }
        let (statement, mut covered) = (transaction.begin_query()?, coming.len());
        let mut parents = KeyBatch::default();
        for constraint in &self.kept.constraints {
            let keys = || coming.iter().enumerate().filter(|(_, (of, ..))| Arc::ptr_eq(of, constraint));
            // A key that was missing has usually been inserted since, and then needs no search for references.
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
        while let Some((index, key)) = other.next_unique()? {
            self.push_unique(index, key)?;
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
            if !self.gathers() {
                self.look_up(reference, &wanted, row)?;
                continue;
            }
            let mut referring = vec![Datum::Null; row.len()];
            reference.constraint().columns.iter().for_each(|column| referring[*column].clone_from(&row[*column]));
            let is_full = self.references.gathered.borrow_mut().as_mut().is_some_and(|gathered| {
                gathered.references.push((Arc::clone(reference), wanted, referring));
                gathered.references.len() >= gathered.wanted
            });
            if is_full {
                self.look_up_gathered()?;
            }
        }
        Ok(())
    }

    /// Lets references be looked up in batches, for a statement that inserts and runs neither triggers nor volatile routines.
    pub(crate) fn batch_references(&self) {
        if !self.has_several_writers {
            let gathered = Gathered { window: Window::new(false), wanted: 0, references: Vec::new() };
            self.references.gathered.replace(Some(Box::new(gathered)));
        }
    }

    /// Whether the next reference joins a batch.
    fn gathers(&self) -> bool {
        let mut gathered = self.references.gathered.borrow_mut();
        let Some(gathered) = gathered.as_mut() else { return false };
        if gathered.references.is_empty() {
            gathered.wanted = gathered.window.advance(&*self.exec().store).unwrap_or(0);
        }
        gathered.wanted > 0
    }

    fn look_up_gathered(&self) -> Result<()> {
        let taken =
            self.references.gathered.borrow_mut().as_mut().map(|gathered| std::mem::take(&mut gathered.references));
        let Some(references) = taken else { return Ok(()) };
        let mut keys = KeyBatch::default();
        for (reference, wanted, row) in &references {
            self.add_referenced_key(reference, wanted, row, &mut keys)?;
        }
        self.statement().load(&keys)?;
        references.iter().try_for_each(|(reference, wanted, row)| self.look_up(reference, wanted, row))
    }

    /// Adds the key that a row refers to.
    pub(crate) fn add_referenced_key(
        &self,
        reference: &ForeignKeyAccess,
        wanted: &Wanted,
        row: &[Datum],
        keys: &mut KeyBatch,
    ) -> Result<()> {
        if let Wanted::Key(key) = wanted {
            self.place(reference, key, row)?.add_to(keys);
        }
        Ok(())
    }

    /// Looks up a reference, and keeps it for the end of the statement if it is not found.
    fn look_up(&self, reference: &Arc<ForeignKeyAccess>, wanted: &Wanted, row: &[Datum]) -> Result<()> {
        if self.finds(reference, wanted, row)? {
            return Ok(());
        }
        let mut open = self.references.open.borrow_mut();
        open.get_or_insert_with(|| Kept::new(self)).push(reference, true, row.iter().cloned())
    }

    /// Forgets which referenced keys exist: a nested statement may have deleted some.
    pub(crate) fn forget_found_keys(&self) {
        self.references.found.borrow_mut().values_mut().for_each(HashMap::clear);
    }

    /// The queue of AFTER triggers.
    pub(crate) fn after_triggers(&self) -> RefMut<'_, AfterTriggers> {
        let new = || Box::new(AfterTriggers::new(self.exec()));
        RefMut::map(self.references.triggers.borrow_mut(), |queue| &mut **queue.get_or_insert_with(new))
    }

    /// Locks the referenced key and returns whether it exists.
    fn finds(&self, reference: &ForeignKeyAccess, wanted: &Wanted, row: &[Datum]) -> Result<bool> {
        let Wanted::Key(key) = wanted else { return Ok(*wanted == Wanted::Nothing) };
        let mut found = self.references.found.borrow_mut();
        let found = found.entry(reference.constraint().oid).or_default();
        if let Some(path) = found.get(key) {
            self.tally.count_lookup(*path, true);
            return Ok(true);
        }
        reference.lock(self.write_context(), key, RowLockMode::Share, WaitPolicy::Block)?;
        let path = match reference.constraint().has_period {
            true => self.finds_period(reference, row)?.then(|| reference.path()),
            false => self.place(reference, key, row)?.find(self)?,
        };
        let Some(path) = path else { return Ok(false) };
        // A volatile function may delete the key before the next row refers to it.
        if !self.calls_volatile_routine && found.len() < MAX_REMEMBERED {
            found.insert(key.clone(), path);
        }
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

    /// The statement has done all its work: 23503 for a reference to what is not there, unless that can wait.
    pub(crate) fn finish_references(&self) -> Result<()> {
        if self.references.gathered.borrow().is_some() {
            self.look_up_gathered()?;
        }
        let Some(open) = self.references.open.borrow_mut().take() else { return Ok(()) };
        let (mut position, mut row) = (RowPosition::default(), Row::new());
        while let Some((reference, _)) = open.next(&mut position, &mut row)? {
            let wanted = reference.wanted(&row, self.eval())?;
            if self.finds(&reference, &wanted, &row)? {
                continue;
            }
            let deferrable = reference.constraint().deferral.is_deferrable() && matches!(wanted, Wanted::Key(_));
            match reference.referenced_values(&row, self.eval()).filter(|_| deferrable) {
                Some(values) => self.keep_key(&reference, true, values.into_iter())?,
                None => {
                    if let Wanted::Key(key) = &wanted {
                        self.place(&reference, key, &row)?.check_concurrent_removal(&**self.statement())?;
                        reference.check_concurrent_move(self.statement(), key)?;
                    }
                    return Err(reference.missing(&row, wanted == Wanted::Mixed, self.eval()));
                }
            }
        }
        Ok(())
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
            constraint.lock(self.write_context(), &key, RowLockMode::Exclusive, WaitPolicy::Block)?;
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
        missing: bool,
        values: impl Iterator<Item = Datum>,
    ) -> Result<()> {
        let mut taken = self.references.taken.borrow_mut();
        taken.get_or_insert_with(|| Kept::new(self)).push(constraint, missing, values)
    }

    /// The referenced keys taken away, and those that deferrable constraints did not find.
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

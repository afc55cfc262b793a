//! UPDATE, and what all data changes share.

use std::sync::Arc;

use super::{Factory, Node, Operator, eval_into, passes};
use crate::catalog::Table;
use crate::error::{Result, SqlError};
use crate::executor::rows::{RowBuffer, RowPosition};
use crate::executor::{CompiledExpr, Context};
use crate::store::{LockedRow, RowLockMode, WaitPolicy};
use crate::table::{
    ColumnDecoder, ForeignKeyAccess, LongValues, RowCheck, TableAccess, check_not_null, decode_columns, same_value,
};
use crate::types::{Datum, Row};

/// Rows changed so far, and what RETURNING gives for them. A data change runs to its end before its first
/// row is given, so that a client that reads only some rows has changed all of them.
pub(super) struct Changes {
    pub(super) complete: bool,
    main: bool,
    returned: Option<RowBuffer>,
    position: RowPosition,
}

impl Changes {
    pub(super) fn new(main: bool) -> Self {
        Self { complete: false, main, returned: None, position: RowPosition::default() }
    }

    /// Counts a changed row; `row` is what RETURNING reads.
    pub(super) fn add(&mut self, returning: Option<&[CompiledExpr]>, row: &[Datum], cx: &Context) -> Result<()> {
        if self.main {
            cx.rows_affected.set(cx.rows_affected.get() + 1);
        }
        let Some(returning) = returning else { return Ok(()) };
        let mut out = Row::new();
        eval_into(returning, row, cx, &mut out)?;
        let buffer = &mut self.returned;
        let buffer = buffer.get_or_insert_with(|| RowBuffer::new(cx.exec().work_mem_bytes, cx.temporary_directory()));
        buffer.push(out)
    }

    /// The next row of RETURNING.
    pub(super) fn next(&mut self, out: &mut Row) -> Result<bool> {
        let Some(buffer) = &self.returned else { return Ok(false) };
        self.position.next(buffer, out)
    }
}

/// NOT NULL and CHECK constraints of a table row.
#[inline]
pub(super) fn check_row(table: &Table, row: &[Datum], checks: &[(RowCheck, CompiledExpr)], cx: &Context) -> Result<()> {
    check_not_null(table, row, cx.eval())?;
    for (name, check) in checks {
        // NULL passes.
        if check.logic(row, cx)? == Some(false) {
            return Err(crate::table::row_check_violation(name, table, row, cx.eval()));
        }
    }
    Ok(())
}

/// Puts new values into `new`, computed over `row`.
#[inline]
pub(super) fn apply_assignments(
    assignments: &[(usize, CompiledExpr)],
    row: &[Datum],
    cx: &Context,
    new: &mut [Datum],
) -> Result<()> {
    for (column, code) in assignments {
        new[*column] = code.eval(row, cx)?;
    }
    Ok(())
}

/// The table row behind an input row of UPDATE or DELETE, locked.
pub(super) struct Target {
    pub(super) key: bytes::Bytes,
    pub(super) long_values: LongValues,
}

/// Locks the table row of an input row of UPDATE or DELETE and brings its columns up to date, which `decoders` read.
/// None: it is to be left alone.
pub(super) fn lock_target(
    access: &TableAccess,
    decoders: &[ColumnDecoder],
    row: &mut [Datum],
    mode: RowLockMode,
    recheck: Option<&CompiledExpr>,
    cx: &Context,
) -> Result<Option<Target>> {
    let (mut key, is_long) = access.locate(&row[decoders.len()])?;
    let transaction = cx.transaction();
    let long_values = match transaction.follow_row(access.tree(), &mut key, mode, WaitPolicy::Block)? {
        LockedRow::Unchanged if is_long => {
            let gone = || SqlError::internal("a locked row is gone");
            access.codec().long_values(&transaction.get(access.tree(), &key)?.ok_or_else(gone)?)?
        }
        LockedRow::Unchanged => LongValues::default(),
        LockedRow::Changed(bytes) => {
            let mut latest = Row::new();
            decode_columns(&access.codec().reader(&bytes)?, decoders, transaction, &mut latest)?;
            for (old, new) in row.iter_mut().zip(latest) {
                *old = new;
            }
            row[decoders.len()] = access.locator(&key, is_long);
            if !passes(recheck, row, cx)? {
                return Ok(None);
            }
            access.codec().long_values(&bytes)?
        }
        LockedRow::Deleted | LockedRow::WrittenByThisStatement | LockedRow::Skipped => return Ok(None),
    };
    Ok(Some(Target { key, long_values }))
}

pub(crate) struct UpdateCode {
    pub(crate) change: RowUpdate,
    pub(crate) input: Node,
    pub(crate) recheck: Option<CompiledExpr>,
    /// Read a changed row anew.
    pub(crate) decoders: Vec<ColumnDecoder>,
    pub(crate) returning: Option<Vec<CompiledExpr>>,
    pub(crate) main: bool,
}

/// What is done with a row that is updated.
pub(crate) struct RowUpdate {
    pub(crate) access: Arc<TableAccess>,
    pub(crate) assignments: Vec<(usize, CompiledExpr)>,
    /// Assigned columns that are part of a unique key.
    pub(crate) keys: Vec<usize>,
    pub(crate) checks: Vec<(RowCheck, CompiledExpr)>,
    pub(crate) references: Vec<Arc<ForeignKeyAccess>>,
    pub(crate) referenced: Vec<Arc<ForeignKeyAccess>>,
}

impl RowUpdate {
    /// Updates a locked row. `row` begins with its columns, which are the new ones afterwards; the old ones are left in `new`.
    pub(super) fn apply(&self, row: &mut [Datum], target: Target, new: &mut Row, cx: &Context) -> Result<()> {
        let Target { key, long_values } = target;
        let columns = self.access.table().columns.len();
        new.clear();
        new.extend_from_slice(&row[..columns]);
        apply_assignments(&self.assignments, row, cx, new)?;
        self.access.generate(new, cx.eval())?;
        if let Err(error) = check_row(self.access.table(), new, &self.checks, cx) {
            return Err(self.show_long_values(error, &long_values, new, cx));
        }
        if self.keys.iter().any(|column| !same_value(&row[*column], &new[*column])) {
            // Now those must wait who need the row's keys to stay.
            cx.transaction().lock_key(self.access.tree(), &key)?;
        }
        cx.take_away(&self.referenced, &row[..columns], Some(new))?;
        let old = (&row[..columns], long_values);
        self.access.update(cx.write_context(), &key, old, new, |column| self.assigns(column))?;
        cx.refer(&self.references, Some(&row[..columns]), new)?;
        cx.note_unique(&self.access, Some(&row[..columns]), new)?;
        row[..columns].swap_with_slice(new);
        Ok(())
    }

    /// Whether a column gets a new value.
    fn assigns(&self, column: usize) -> bool {
        self.assignments.iter().any(|(assigned, _)| *assigned == column)
            || self.access.table().columns[column].generated.is_some()
    }

    /// The error of a row that fails its checks, which shows the row: with the long values that were not read.
    #[cold]
    fn show_long_values(&self, error: SqlError, long_values: &LongValues, new: &mut Row, cx: &Context) -> SqlError {
        let assigned = (0..new.len()).filter(|column| self.assigns(*column));
        let assigned: Vec<_> = assigned.map(|column| (column, new[column].clone())).collect();
        if let Err(error) = self.access.codec().read_long(long_values, cx.transaction(), new) {
            return error;
        }
        assigned.into_iter().for_each(|(column, value)| new[column] = value);
        check_row(self.access.table(), new, &self.checks, cx).err().unwrap_or(error)
    }
}

struct Update {
    code: Arc<UpdateCode>,
    input: Box<dyn Operator>,
    changes: Changes,
}

impl Factory for UpdateCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(Update { input: self.input.open(cx), changes: Changes::new(self.main), code: self })
    }
}

impl Operator for Update {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if !self.changes.complete {
            self.run(cx)?;
            self.changes.complete = true;
        }
        self.changes.next(out)
    }
}

impl Update {
    fn run(&mut self, cx: &Context) -> Result<()> {
        let code = &*self.code;
        let access = &code.change.access;
        let (mut row, mut new) = (Row::new(), Row::new());
        while self.input.next(cx, &mut row)? {
            cx.poll()?;
            let mode = RowLockMode::NoKeyUpdate;
            let target = lock_target(access, &code.decoders, &mut row, mode, code.recheck.as_ref(), cx)?;
            let Some(target) = target else { continue };
            code.change.apply(&mut row, target, &mut new, cx)?;
            self.changes.add(code.returning.as_deref(), &row, cx)?;
        }
        Ok(())
    }
}

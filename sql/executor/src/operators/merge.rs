//! MERGE.

use std::sync::Arc;

use bytes::Bytes;

use super::update::{Changes, RowUpdate, Target, check_row};
use super::{Factory, Node, Operator, eval_into, passes};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::{CompiledExpr, Context};
use crate::store::{LockedRow, RowLockMode, WaitPolicy};
use crate::table::{ColumnDecoder, ForeignKeyAccess, LongValues, RowCheck, TableAccess, decode_columns};
use crate::types::{Datum, Row};

pub(crate) struct MergeCode {
    pub(crate) access: Arc<TableAccess>,
    pub(crate) input: Node,
    /// The condition of ON.
    pub(crate) recheck: Option<CompiledExpr>,
    /// Read a changed row anew.
    pub(crate) decoders: Vec<ColumnDecoder>,
    pub(crate) clauses: Vec<MergeClauseCode>,
    pub(crate) checks: Vec<(RowCheck, CompiledExpr)>,
    pub(crate) references: Vec<Arc<ForeignKeyAccess>>,
    pub(crate) referenced: Vec<Arc<ForeignKeyAccess>>,
    pub(crate) main: bool,
}

pub(crate) struct MergeClauseCode {
    pub(crate) matched: bool,
    pub(crate) condition: Option<CompiledExpr>,
    pub(crate) action: MergeActionCode,
}

pub(crate) enum MergeActionCode {
    Nothing,
    Delete,
    Update(RowUpdate),
    Insert(Vec<CompiledExpr>),
}

struct Merge {
    code: Arc<MergeCode>,
    input: Box<dyn Operator>,
    changes: Changes,
}

impl Factory for MergeCode {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        Box::new(Merge { input: self.input.open(cx), changes: Changes::new(self.main), code: self })
    }
}

impl Operator for Merge {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if !self.changes.complete {
            self.run(cx)?;
            self.changes.complete = true;
        }
        self.changes.next(out)
    }
}

/// The row of the table that an input row matches, as far as it still does.
enum Matched {
    /// Locked, for this action.
    Row(Target, usize),
    /// It is gone or meets the condition no more: the source's row matches nothing.
    Gone,
    /// Nothing is to be done with it.
    Left,
}

impl Merge {
    fn run(&mut self, cx: &Context) -> Result<()> {
        let code = &*self.code;
        let columns = code.access.table().columns.len();
        let (mut row, mut new) = (Row::new(), Row::new());
        while self.input.next(cx, &mut row)? {
            cx.poll()?;
            let matched = if row[columns].is_null() { Matched::Gone } else { code.lock(&mut row, cx)? };
            match matched {
                Matched::Left => continue,
                Matched::Row(target, clause) => match &code.clauses[clause].action {
                    MergeActionCode::Update(change) => change.apply(&mut row, target, &mut new, cx)?,
                    _ => {
                        cx.take_away(&code.referenced, &row[..columns], None)?;
                        let old = (&row[..columns], target.long_values);
                        code.access.delete(cx.write_context(), &target.key, old)?;
                    }
                },
                Matched::Gone => {
                    row[..=columns].fill(Datum::Null);
                    let Some(clause) = code.clause(false, &row, cx)? else { continue };
                    let MergeActionCode::Insert(values) = &code.clauses[clause].action else { continue };
                    eval_into(values, &row, cx, &mut new)?;
                    code.access.generate(&mut new, cx.eval())?;
                    check_row(code.access.table(), &new, &code.checks, cx)?;
                    code.access.insert(cx.write_context(), &new)?;
                    cx.refer(&code.references, None, &new)?;
                    cx.note_unique(&code.access, None, &new)?;
                }
            }
            self.changes.add(None, &row, cx)?;
        }
        Ok(())
    }
}

impl MergeCode {
    /// The clause that applies to a row.
    fn clause(&self, matched: bool, row: &[Datum], cx: &Context) -> Result<Option<usize>> {
        for (at, clause) in self.clauses.iter().enumerate().filter(|(_, clause)| clause.matched == matched) {
            if passes(clause.condition.as_ref(), row, cx)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// The clause that changes a matched row, with the lock that it takes.
    fn change(&self, row: &[Datum], cx: &Context) -> Result<Option<(usize, RowLockMode)>> {
        let clause = self.clause(true, row, cx)?;
        Ok(clause.and_then(|at| match self.clauses[at].action {
            MergeActionCode::Update(_) => Some((at, RowLockMode::NoKeyUpdate)),
            MergeActionCode::Delete => Some((at, RowLockMode::Exclusive)),
            MergeActionCode::Nothing | MergeActionCode::Insert(_) => None,
        }))
    }

    /// Locks the row of the table that `row` matches and brings its columns up to date.
    fn lock(&self, row: &mut Row, cx: &Context) -> Result<Matched> {
        let columns = self.decoders.len();
        let Some((mut clause, mode)) = self.change(row, cx)? else { return Ok(Matched::Left) };
        let (mut key, is_long) = self.access.locate(&row[columns])?;
        let transaction = cx.transaction();
        let long_values = match transaction.follow_row(self.access.tree(), &mut key, mode, WaitPolicy::Block)? {
            LockedRow::Unchanged if is_long => {
                let gone = || SqlError::internal("a locked row is gone");
                self.long_values(&transaction.get(self.access.tree(), &key)?.ok_or_else(gone)?)?
            }
            LockedRow::Unchanged => LongValues::default(),
            LockedRow::Changed(bytes) => {
                let mut latest = Row::new();
                decode_columns(&self.access.codec().reader(&bytes)?, &self.decoders, transaction, &mut latest)?;
                row.iter_mut().zip(latest).for_each(|(old, new)| *old = new);
                row[columns] = self.access.locator(&key, is_long);
                if !passes(self.recheck.as_ref(), row, cx)? {
                    return Ok(Matched::Gone);
                }
                let Some((now, mode)) = self.change(row, cx)? else { return Ok(Matched::Left) };
                clause = now;
                if mode == RowLockMode::Exclusive {
                    transaction.lock_row(self.access.tree(), &key, mode, WaitPolicy::Block)?;
                }
                self.long_values(&bytes)?
            }
            LockedRow::Deleted => return Ok(Matched::Gone),
            LockedRow::Skipped => return Ok(Matched::Left),
            LockedRow::WrittenByThisStatement => {
                let message = "MERGE command cannot affect row a second time";
                return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message)
                    .with_hint("Ensure that not more than one source row matches any one target row."));
            }
        };
        Ok(Matched::Row(Target { key, long_values }, clause))
    }

    fn long_values(&self, bytes: &Bytes) -> Result<LongValues> {
        self.access.codec().long_values(bytes)
    }
}

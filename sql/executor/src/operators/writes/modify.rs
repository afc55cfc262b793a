//! The operator of INSERT, UPDATE, DELETE and MERGE: counts the changed rows and keeps those of RETURNING.
//!
//! It runs to its end before it returns a row, so that a client that reads only some rows has changed all of them.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::changes::RowAction;
use alluvium_types::{Datum, Row};

use crate::context::WrittenRow;
use crate::operators::{Factory, Node, Operator, eval_into};
use crate::read_ahead::LookAheadBuffer;
use crate::row_writer::WriteForecast;
use crate::spill::{RowBuffer, RowPosition};
use crate::{CompiledExpr, Context, RowWriter};

pub(crate) struct ModifyCode<C> {
    pub(crate) command: C,
    pub(crate) writer: RowWriter,
    pub(crate) input: Node,
    /// A prediction of the rows that will be written. It is present if the input may be read ahead and the writes look
    /// up keys.
    pub(crate) forecast: Option<WriteForecast>,
    pub(crate) returning: Option<Vec<CompiledExpr>>,
    /// The position of the written row's locator in the input of RETURNING, if RETURNING reads it.
    pub(crate) returned_locator: Option<usize>,
    /// Whether this is the main statement rather than a WITH query. Only the main statement's rows are counted.
    pub(crate) main: bool,
}

/// The behaviour that differs between INSERT, UPDATE, DELETE and MERGE: which rows are written, and with which values.
pub(crate) trait Command: Send + Sync + 'static {
    /// Whether the statement may take an action on a row.
    fn may(&self, action: RowAction) -> bool;
    /// Reads all of `input` and adds each written row to `changes`.
    fn run(&self, input: &mut dyn Operator, writer: &RowWriter, changes: &mut Changes<'_>, cx: &Context) -> Result<()>;
}

/// The rows changed so far.
pub(crate) struct Changes<'a> {
    main: bool,
    returning: Option<&'a [CompiledExpr]>,
    returned: &'a mut Option<RowBuffer>,
    /// The position of the locator that RETURNING reads, and whether the locator identifies a table of a hierarchy.
    locator: Option<(usize, bool)>,
}

impl Changes<'_> {
    /// Whether the statement has RETURNING.
    pub(crate) fn returns_rows(&self) -> bool {
        self.returning.is_some()
    }

    /// Counts a changed row; RETURNING reads `row`.
    pub(crate) fn add(&mut self, row: &[Datum], cx: &Context) -> Result<()> {
        if self.main {
            cx.rows_affected.set(cx.rows_affected.get() + 1);
        }
        let written = cx.written.as_ref().and_then(|written| written.take());
        let Some(returning) = self.returning else { return Ok(()) };
        let mut out = Row::new();
        match self.locator.zip(written) {
            Some(((at, names_member), written)) => {
                eval_into(returning, &with_locator(row, at, names_member, written)?, cx, &mut out)?
            }
            None => eval_into(returning, row, cx, &mut out)?,
        }
        let new = || RowBuffer::of(cx);
        self.returned.get_or_insert_with(new).push(out)
    }
}

/// The input of a statement, read ahead to load the keys that its rows will look up.
struct InputAhead<'a> {
    input: &'a mut dyn Operator,
    ahead: LookAheadBuffer,
    writer: &'a RowWriter,
    forecast: &'a WriteForecast,
}

impl Operator for InputAhead<'_> {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let load = |rows: &[Row]| {
            if !cx.collects_keys.get() {
                cx.count_missed_keys(|| self.writer.load_keys(self.forecast, rows, cx))?;
            }
            Ok(rows.len())
        };
        self.ahead.next(cx, out, |row| self.input.next(cx, row), load)
    }
}

/// Returns a copy of `row` that contains the locator (key and version) of the newly written row.
fn with_locator(row: &[Datum], at: usize, names_member: bool, written: WrittenRow) -> Result<Row> {
    let (access, locator) = written;
    let mut row = row.to_vec();
    row.resize(row.len().max(at + 1), Datum::Null);
    row[at] = if names_member { access.member_locator(&locator)? } else { locator };
    Ok(row)
}

struct Modify<C> {
    code: Arc<ModifyCode<C>>,
    input: Box<dyn Operator>,
    complete: bool,
    returned: Option<RowBuffer>,
    position: RowPosition,
}

impl<C: Command> Factory for ModifyCode<C> {
    fn open(self: Arc<Self>, cx: &Context) -> Box<dyn Operator> {
        let input = self.input.open(cx);
        Box::new(Modify { code: self, input, complete: false, returned: None, position: RowPosition::default() })
    }
}

impl<C: Command> Operator for Modify<C> {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        if !self.complete {
            let ModifyCode { command, writer, returning, returned_locator, main, forecast, .. } = &*self.code;
            let locator = returned_locator.map(|at| (at, writer.members().is_some()));
            let mut changes =
                Changes { main: *main, returning: returning.as_deref(), returned: &mut self.returned, locator };
            writer.require_identity(|action| command.may(action), cx)?;
            writer.begin_statement(cx)?;
            let input = &mut *self.input;
            let write = || match forecast.as_ref().filter(|_| cx.allows_read_ahead) {
                None => command.run(input, writer, &mut changes, cx),
                Some(forecast) => {
                    let mut input = InputAhead { input, ahead: LookAheadBuffer::new(false), writer, forecast };
                    command.run(&mut input, writer, &mut changes, cx)
                }
            };
            let has_triggers = writer.has_triggers_between_rows();
            let may_be_observed = has_triggers || cx.calls_volatile_routine || cx.has_several_writers;
            cx.with_ordered_changes(may_be_observed, || cx.with_postponed_rows(writer, may_be_observed, write))?;
            writer.end_statement(cx)?;
            self.complete = true;
        }
        let Some(returned) = &self.returned else { return Ok(false) };
        self.position.next(returned, out)
    }
}

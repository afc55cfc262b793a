//! Blocks with their exception handlers, conditions and loops.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::WantedRows;
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{
    CASE_FIELD, PlBlock, PlHandler, PlKind, PlLoop, PlPlace, PlQueryId, PlStatement, PlTarget, PlVariableId,
};
use alluvium_types::{Datum, Parts, Row};

use crate::Rows;
use crate::convert::NULL;
use crate::frame::Phase;
use crate::interpreter::{Flow, Interpreter};

/// The statements of a loop, and the loop's position in the routine.
type Body<'a> = (&'a [PlStatement], PlPlace);

impl Interpreter<'_> {
    pub(crate) fn block(&mut self, block: &PlBlock, place: PlPlace) -> Result<Flow> {
        for &variable in &block.variables {
            let declared = &self.tree.variables[variable];
            self.frame.enter_phase(declared.place, Some(Phase::Initialization));
            let value = declared.default.map_or(Ok(NULL), |default| self.evaluate(default))?;
            self.assign(variable, value)?;
        }
        let flow =
            if block.handlers.is_empty() { self.statements(&block.statements)? } else { self.guarded(block, place)? };
        Ok(if flow == Flow::Exit(place) { Flow::Next } else { flow })
    }

    /// Runs a block with an EXCEPTION clause in a subtransaction. If it fails, runs the matching handler.
    fn guarded(&mut self, block: &PlBlock, place: PlPlace) -> Result<Flow> {
        self.frame.enter_phase(Some(place), Some(Phase::BlockEntry));
        self.host.begin_subtransaction();
        let result = self.statements(&block.statements);
        self.host.end_subtransaction(result.as_ref().err());
        let Err(error) = result else { return result };
        let catches = |handler: &&PlHandler| handler.conditions.iter().any(|set| set.matches(error.state()));
        let Some(handler) = block.handlers.iter().find(catches).filter(|_| self.interrupt.allows_handlers()) else {
            return Err(error);
        };
        if error.state() == SqlState::QUERY_CANCELED {
            self.interrupt.clear();
        }
        self.interrupt.recheck_memory();
        self.refresh();
        self.values[block.sqlstate] = Datum::text(error.code());
        self.values[block.sqlstate + 1] = Datum::text(error.message());
        let error = self.in_context(error);
        self.caught.push(error);
        let flow = self.statements(&handler.statements);
        self.caught.pop();
        flow
    }

    /// Runs the first branch whose condition holds. 20000 if there is none and no `otherwise`.
    pub(crate) fn choose(
        &mut self,
        branches: &[(PlQueryId, Vec<PlStatement>)],
        otherwise: Option<&[PlStatement]>,
    ) -> Result<Flow> {
        for (condition, statements) in branches {
            if self.holds(*condition)? {
                return self.statements(statements);
            }
        }
        match otherwise {
            Some([]) => Ok(Flow::Next),
            Some(statements) => self.statements(statements),
            None => Err(SqlError::new(SqlState::CASE_NOT_FOUND, "case not found")
                .with_hint("CASE statement is missing ELSE part.")),
        }
    }

    pub(crate) fn case(
        &mut self,
        operand: Option<(PlQueryId, PlVariableId)>,
        branches: &[(PlQueryId, Vec<PlStatement>)],
        otherwise: Option<&[PlStatement]>,
    ) -> Result<Flow> {
        if let Some((operand, variable)) = operand {
            let (value, data_type) = self.evaluate(operand)?;
            match &mut self.values[variable] {
                Datum::Record(record) if record.row_type.columns[0].1 == data_type => {
                    Arc::make_mut(record).values[0] = value
                }
                other => {
                    let column = OutputColumn::new(CASE_FIELD, data_type);
                    *other = Parts::of(vec![value])?.into_record(&self.instance.shape_of(&[column]))?;
                }
            }
        }
        self.choose(branches, otherwise)
    }

    pub(crate) fn exit(&mut self, continues: bool, target: PlPlace, condition: Option<PlQueryId>) -> Result<Flow> {
        Ok(match condition {
            Some(condition) if !self.holds(condition)? => Flow::Next,
            _ if continues => Flow::Continue(target),
            _ => Flow::Exit(target),
        })
    }

    /// Runs the body of a loop once. Returns how the loop ends, if it does.
    #[inline]
    fn iterate(&mut self, body: Body<'_>) -> Result<Option<Flow>> {
        let (statements, place) = body;
        let flow = self.statements(statements)?;
        self.frame.enter(place);
        Ok(match flow {
            Flow::Next => None,
            Flow::Continue(target) if target == place => None,
            Flow::Exit(target) if target == place => Some(Flow::Next),
            flow => Some(flow),
        })
    }

    /// Runs the body of a loop as long as `advance` is true. Returns how the loop has ended, and whether the body ran.
    #[inline]
    fn repeat(&mut self, body: Body<'_>, mut advance: impl FnMut(&mut Self) -> Result<bool>) -> Result<(Flow, bool)> {
        let mut has_run = false;
        while advance(self)? {
            has_run = true;
            if let Some(flow) = self.iterate(body)? {
                return Ok((flow, true));
            }
        }
        Ok((Flow::Next, has_run))
    }

    pub(crate) fn any_loop(&mut self, kind: &PlLoop, statements: &[PlStatement], place: PlPlace) -> Result<Flow> {
        let body = (statements, place);
        let (flow, has_run) = match kind {
            PlLoop::Endless => return Ok(self.repeat(body, |_| Ok(true))?.0),
            PlLoop::While(condition) => return Ok(self.repeat(body, |this| this.holds(*condition))?.0),
            PlLoop::Integers { variable, reverse, from, to, step } => {
                let from = self.integer(*from, "lower bound of FOR loop cannot be null")?;
                let to = self.integer(*to, "upper bound of FOR loop cannot be null")?;
                let step = step.map_or(Ok(1), |step| self.integer(step, "BY value of FOR loop cannot be null"))?;
                if step <= 0 {
                    let message = "BY value of FOR loop must be greater than zero";
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
                let mut next = Some(from);
                self.repeat(body, |this| {
                    let Some(value) = next.filter(|value| if *reverse { *value >= to } else { *value <= to }) else {
                        return Ok(false);
                    };
                    match &mut this.values[*variable] {
                        Datum::Int4(old) => *old = value,
                        other => *other = Datum::Int4(value),
                    }
                    next = value.checked_add(if *reverse { -step } else { step });
                    Ok(true)
                })?
            }
            PlLoop::Rows { targets, rows } => {
                let (statement, values, origin) = self.bound_rows(rows)?;
                let wanted = || if may_leave(statements) { WantedRows::Leading } else { WantedRows::All };
                self.host.expect_rows(&statement, &wanted);
                let may_commit = self.instance.program.may_commit;
                let rows = self.guard(&origin, |host| host.run_for_loop(&statement, values, may_commit))?;
                self.over_rows(body, targets, rows)?
            }
            PlLoop::Cursor { variable, cursor, arguments } => {
                let was_null = self.values[*cursor].is_null();
                let name = self.open_bound(*cursor, arguments)?;
                let rows = self.host.loop_over_cursor(&name)?;
                let ended = self.over_rows(body, &[PlTarget { variable: *variable, field: None }], rows)?;
                if was_null {
                    self.values[*cursor] = Datum::Null;
                }
                ended
            }
            PlLoop::Elements { targets, slice, array } => self.over_elements(body, targets, *slice, *array)?,
        };
        self.set_found(has_run);
        Ok(flow)
    }

    fn over_rows(&mut self, body: Body<'_>, targets: &[PlTarget], mut rows: Box<dyn Rows>) -> Result<(Flow, bool)> {
        let columns = rows.columns().cloned().unwrap_or_default();
        let mut row = Row::new();
        let mut shape = None;
        self.refresh();
        let ended = self.repeat(body, |this| match rows.next(&mut row)? {
            true => this.assign_row(targets, &columns, &mut row, &mut shape).map(|()| true),
            false => Ok(false),
        })?;
        if !ended.1 {
            self.assign_row(targets, &columns, &mut Row::new(), &mut shape)?;
        }
        self.refresh();
        Ok(ended)
    }

    /// FOREACH.
    fn over_elements(
        &mut self,
        body: Body<'_>,
        targets: &[PlTarget],
        slice: usize,
        array: PlQueryId,
    ) -> Result<(Flow, bool)> {
        let mismatch = |message: &str| Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        let (value, data_type) = self.evaluate(array)?;
        if value.is_null() {
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "FOREACH expression must not be null"));
        }
        let (Datum::Array(array), Some(element)) = (&value, data_type.element()) else {
            return mismatch(&format!(
                "FOREACH expression must yield an array, not type {}",
                data_type.name(self.eval())
            ));
        };
        let Some(outer) = array.dimensions.len().checked_sub(slice) else {
            let message = format!("slice dimension ({slice}) is out of the valid range 0..{}", array.dimensions.len());
            return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        };
        let takes_array = match targets {
            [PlTarget { variable, field: None }] => self.instance.slots[*variable].data_type.array,
            [PlTarget { variable, field: Some(field) }] => self.field(*variable, field)?.1.array,
            _ => false,
        };
        match (slice > 0, takes_array) {
            (true, false) => return mismatch("FOREACH ... SLICE loop variable must be of an array type"),
            (false, true) => return mismatch("FOREACH loop variable must not be of an array type"),
            _ => {}
        }
        let dimensions = &array.dimensions[outer..];
        let size: usize = dimensions.iter().map(|(length, _)| *length as usize).product();
        let mut parts = array.elements.chunks(size.max(1));
        self.repeat(body, |this| {
            let value = match parts.next() {
                None => return Ok(false),
                Some(part) if slice == 0 => (part[0].clone(), element),
                Some(part) => {
                    (Parts::concat([part])?.into_array(array.element, dimensions.to_vec())?, data_type.beneath())
                }
            };
            this.assign_element(targets, value).map(|()| true)
        })
    }
}

/// Returns whether the body of a loop has a statement that ends the loop before its last row. Errors do not count.
fn may_leave(body: &[PlStatement]) -> bool {
    let mut pending = Vec::from_iter(body);
    // The blocks and loops in the body. Each is visited before the statements in it.
    let mut inner = Vec::new();
    while let Some(statement) = pending.pop() {
        match &statement.kind {
            PlKind::Return(_) => return true,
            PlKind::Exit { continues: false, target, .. } if !inner.contains(target) => return true,
            PlKind::Block(block) => {
                inner.push(statement.place);
                pending.extend(block.handlers.iter().flat_map(|handler| &handler.statements).chain(&block.statements));
            }
            PlKind::Loop { body, .. } => {
                inner.push(statement.place);
                pending.extend(body);
            }
            PlKind::If { branches, otherwise } => {
                pending.extend(branches.iter().flat_map(|(_, body)| body).chain(otherwise))
            }
            PlKind::Case { branches, otherwise, .. } => {
                pending.extend(branches.iter().map(|(_, body)| body).chain(otherwise).flatten());
            }
            _ => {}
        }
    }
    false
}

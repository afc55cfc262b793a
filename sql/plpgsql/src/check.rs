//! The check of a body: each piece of its SQL is bound once, in the order of the text, and none is run.
//!
//! A variable of type `record` has the shape of the last query before it that assigns to it, whichever branch that is in.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::binder::Variables;
use alluvium_planner::plan::{Expr, OutputColumn};
use alluvium_syntax::ast::{
    CASE_FIELD, PlDynamic, PlInto, PlKind, PlLoop, PlQueryId, PlRows, PlStatement, PlTarget, PlVariableId,
};
use alluvium_types::{DataType, Datum, Parts};

use crate::expression::only_expression;
use crate::interpreter::Interpreter;
use crate::{Call, Host, Instance};

/// A finding of the static check of a routine's body: a statement that would fail, or that cannot be checked without
/// running the routine.
pub struct Problem {
    /// The statement's line in the body, if known.
    pub line: Option<u32>,
    /// The statement's text, or `None` if the problem concerns the whole body.
    pub statement: Option<String>,
    /// The error that running the statement would raise, or an error created by [`undecided`].
    pub error: SqlError,
}

/// Returns the error for a statement that cannot be checked without running the routine. It uses the SQLSTATE of
/// "record is not assigned yet".
pub fn undecided(reason: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, reason)
}

/// The columns of a result, if they are known.
type Columns = Option<Arc<[OutputColumn]>>;

impl Instance {
    /// Returns the problems in the body. At most one problem is reported for each piece of SQL.
    pub fn check(self: &Arc<Self>, host: &mut dyn Host) -> Result<Vec<Problem>> {
        self.interpret(&mut self.nothing_validated(host), host, Call::default(), &mut |_| Ok(()), |interpreter| {
            let tree = &self.program.tree;
            let cursors = vec![None; tree.variables.len()];
            let mut checker = Checker { interpreter, results: Vec::new(), cursors, problems: Vec::new() };
            checker.statement(&tree.body)?;
            if let Some(last) = tree.queries.len().checked_sub(1) {
                checker.bind_through(last)?;
            }
            Ok(checker.problems)
        })
    }
}

/// A walk over the statements that determine the row types of record variables. All other SQL is bound along the way in
/// numerical order, so none is missed.
struct Checker<'a, 'i> {
    interpreter: &'a mut Interpreter<'i>,
    /// The result of each piece of SQL that has been bound.
    results: Vec<Columns>,
    /// For each variable, the result of the query that it was last opened for.
    cursors: Vec<Columns>,
    problems: Vec<Problem>,
}

impl Checker<'_, '_> {
    /// Binds the body's SQL statements and expressions up to `last`, and returns the result columns of `last`.
    fn bind_through(&mut self, last: PlQueryId) -> Result<Columns> {
        for id in self.results.len()..=last {
            self.interpreter.interrupt.check()?;
            let planned = self.interpreter.bind(&self.interpreter.tree.queries[id]);
            let outcome = self.interpreter.host.check(&planned.statement);
            let columns = self.note(id, outcome);
            self.results.push(columns);
        }
        Ok(self.results[last].clone())
    }

    fn line_of(&self, id: PlQueryId) -> u32 {
        let tree = self.interpreter.tree;
        let before = tree.source.bytes().take(tree.queries[id].start.offset().unwrap_or_default());
        1 + before.filter(|byte| *byte == b'\n').count() as u32
    }

    /// Records the error of a piece of SQL.
    fn note(&mut self, id: PlQueryId, outcome: Result<Columns>) -> Columns {
        outcome.unwrap_or_else(|error| {
            // Another branch may give the record that field, and the function of several triggers may ask for its table first.
            let error = if error.message().starts_with("record \"") { undecided(error.message()) } else { error };
            let statement = Some(self.interpreter.tree.queries[id].parsed.text.clone());
            self.problems.push(Problem { line: Some(self.line_of(id)), statement, error });
            None
        })
    }

    fn statements(&mut self, statements: &[PlStatement]) -> Result<()> {
        alluvium_base::stack::check()?;
        statements.iter().try_for_each(|statement| self.statement(statement))
    }

    fn statement(&mut self, statement: &PlStatement) -> Result<()> {
        match &statement.kind {
            PlKind::Block(block) => {
                self.statements(&block.statements)?;
                block.handlers.iter().try_for_each(|handler| self.statements(&handler.statements))
            }
            PlKind::If { branches, otherwise } => self.branches(branches, otherwise),
            PlKind::Case { operand, branches, otherwise } => {
                if let Some((operand, variable)) = *operand {
                    let columns = self.type_of(operand)?.map(|found| Arc::from([OutputColumn::new(CASE_FIELD, found)]));
                    self.give_shape(variable, columns)?;
                }
                self.branches(branches, otherwise.as_deref().unwrap_or_default())
            }
            PlKind::Loop { kind, body } => self.loop_head(kind).and_then(|()| self.statements(body)),
            PlKind::Assign { variable, steps, value } if steps.is_empty() => {
                let row = self.type_of(*value)?.filter(|found| found.is_record() && !found.is_pseudo_record());
                let row = row.map(|row| self.interpreter.eval().row_type(row)).transpose()?;
                let column = |(name, data_type): &(String, DataType)| OutputColumn::new(name.clone(), *data_type);
                self.give_shape(*variable, row.map(|row| row.columns.iter().map(column).collect()))
            }
            PlKind::Sql { statement, into } => {
                let columns = self.bind_through(*statement)?;
                self.assign(targets_of(into.as_ref()), columns)
            }
            PlKind::Execute { statement, into } => {
                let columns = self.dynamic(statement)?;
                self.assign(targets_of(into.as_ref()), columns)
            }
            PlKind::ReturnQuery(rows) => self.rows(rows).map(drop),
            PlKind::Open { cursor, rows, .. } => self.rows(rows).map(|columns| self.cursors[*cursor] = columns),
            PlKind::Fetch { cursor, targets, .. } => {
                self.cursor(*cursor).and_then(|columns| self.assign(targets, columns))
            }
            _ => Ok(()),
        }
    }

    fn branches(&mut self, branches: &[(PlQueryId, Vec<PlStatement>)], otherwise: &[PlStatement]) -> Result<()> {
        branches.iter().try_for_each(|(_, statements)| self.statements(statements))?;
        self.statements(otherwise)
    }

    fn loop_head(&mut self, head: &PlLoop) -> Result<()> {
        match head {
            PlLoop::Rows { targets, rows } => self.rows(rows).and_then(|columns| self.assign(targets, columns)),
            PlLoop::Cursor { variable, cursor, .. } => {
                self.cursor(*cursor).and_then(|columns| self.give_shape(*variable, columns))
            }
            PlLoop::Elements { targets, array, .. } => {
                self.bind_through(*array).and_then(|_| self.assign(targets, None))
            }
            PlLoop::Endless | PlLoop::While(_) | PlLoop::Integers { .. } => Ok(()),
        }
    }

    fn type_of(&mut self, expression: PlQueryId) -> Result<Option<DataType>> {
        Ok(self.bind_through(expression)?.and_then(|columns| columns.first().map(|column| column.data_type)))
    }

    fn cursor(&mut self, variable: PlVariableId) -> Result<Columns> {
        match self.interpreter.tree.variables[variable].cursor.as_ref().map(|bound| bound.query) {
            Some(query) => self.bind_through(query),
            None => Ok(self.cursors[variable].clone()),
        }
    }

    fn rows(&mut self, rows: &PlRows) -> Result<Columns> {
        match rows {
            PlRows::Static(id) => self.bind_through(*id),
            PlRows::Dynamic(written) => self.dynamic(written),
        }
    }

    fn dynamic(&mut self, written: &PlDynamic) -> Result<Columns> {
        let types = written.using.iter().map(|value| self.type_of(*value)).collect::<Result<Option<Vec<_>>>>()?;
        // An expression without a type has been reported already.
        let Some((_, types)) = self.type_of(written.text)?.zip(types) else { return Ok(None) };
        let outcome = self.bind_text(written.text, &types);
        Ok(self.note(written.text, outcome))
    }

    /// Binds the statements of an EXECUTE whose text is a constant.
    fn bind_text(&mut self, text: PlQueryId, types: &[DataType]) -> Result<Columns> {
        let planned = self.interpreter.bind(&self.interpreter.tree.queries[text]);
        let host = &mut *self.interpreter.host;
        let (plan, _) = host.plan(&planned.statement)?;
        let Some(Expr::Literal { value: Datum::Text(text), .. }) = only_expression(&plan) else {
            return Err(undecided("the text of EXECUTE is not a constant"));
        };
        let mut columns = None;
        for parsed in alluvium_syntax::parse(&host.conforming(text))? {
            let variables = Variables::of_arguments("", &vec![None; types.len()]);
            let statement = host.statement(parsed, types.to_vec(), variables);
            columns = host.check(&statement)?;
        }
        Ok(columns)
    }

    fn assign(&mut self, targets: &[PlTarget], columns: Columns) -> Result<()> {
        match targets {
            [PlTarget { variable, field: None }] => self.give_shape(*variable, columns),
            _ => Ok(()),
        }
    }

    /// Gives a variable of type `record` a row of NULLs, or no value if the columns are unknown.
    fn give_shape(&mut self, variable: PlVariableId, columns: Columns) -> Result<()> {
        let instance = self.interpreter.instance;
        if instance.slots[variable].data_type.is_pseudo_record() {
            self.interpreter.values[variable] = match columns {
                Some(columns) => {
                    Parts::of(vec![Datum::Null; columns.len()])?.into_record(&instance.shape_of(&columns))?
                }
                None => Datum::Null,
            };
        }
        Ok(())
    }
}

fn targets_of(into: Option<&PlInto>) -> &[PlTarget] {
    into.map_or(&[], |into| &into.targets)
}

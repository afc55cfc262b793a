//! The plans of a body's SQL, and the evaluation of expressions.
//!
//! A plan holds for the shapes that the record variables in it had when it was made. It is made again when one differs.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::SimpleExpr;
use alluvium_planner::PlannedStatement;
use alluvium_planner::binder::{Variable, Variables};
use alluvium_planner::plan::{Expr, Node};
use alluvium_syntax::ast::{PlQuery, PlQueryId, PlReference, PlVariableId};
use alluvium_types::functions::{FunctionRef, Volatility, field_function};
use alluvium_types::{DataType, Datum, Row, RowType};

use crate::convert::convert;
use crate::element::{append, has_room};
use crate::frame::describe_query;
use crate::interpreter::{Interpreter, Typed};
use crate::planned::{Appended, Planned, Simple, Source};
use crate::row_types::may_hold_rows;

/// The OIDs of `array_append` and `array_cat`, which are also the functions of operators `||`.
const ARRAY_APPEND: u32 = 378;
const ARRAY_CAT: u32 = 383;

impl Interpreter<'_> {
    /// The fields of a row variable; `None` for a record without a value, and for any other variable.
    pub(crate) fn shape(&self, variable: PlVariableId) -> Option<&Arc<RowType>> {
        match (&self.slot(variable).row_type, &self.values[variable]) {
            (Some(_), Datum::Record(record)) if self.changed.slot(variable).is_some() => Some(&record.row_type),
            (Some(row_type), _) => Some(row_type),
            (None, Datum::Record(record)) => Some(&record.row_type),
            (None, _) => None,
        }
    }

    /// The position and the type of a row variable's field.
    pub(crate) fn field(&self, variable: PlVariableId, field: &str) -> Result<(usize, DataType)> {
        let name = &self.tree.variables[variable].name;
        let Some(shape) = self.shape(variable) else {
            if !self.instance.slots[variable].data_type.is_record() {
                return Err(SqlError::new(
                    SqlState::SYNTAX_ERROR,
                    format!("\"{name}.{field}\" is not a known variable"),
                ));
            }
            return Err(self.unassigned(variable));
        };
        match shape.columns.iter().position(|(known, _)| known == field) {
            Some(at) => Ok((at, shape.columns[at].1)),
            None => {
                Err(SqlError::new(SqlState::UNDEFINED_COLUMN, format!("record \"{name}\" has no field \"{field}\"")))
            }
        }
    }

    /// Returns the error for using the fields of a `record` variable that has not been assigned yet.
    pub(crate) fn unassigned(&self, variable: PlVariableId) -> SqlError {
        let message = format!("record \"{}\" is not assigned yet", self.tree.variables[variable].name);
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("The tuple structure of a not-yet-assigned record is indeterminate.")
    }

    #[inline]
    fn has_shapes(&self, planned: &Planned) -> bool {
        // Comparing equal pointers to a type with `Eq` reads no further.
        planned.shapes.iter().all(|(variable, shape)| self.shape(*variable) == shape.as_ref())
    }

    /// Puts a valid plan into `ready`. The SQL is planned immediately only if `may_be_simple` is set.
    #[inline]
    fn make_ready(&mut self, id: PlQueryId, may_be_simple: bool) -> Result<()> {
        if self.ready[id].as_ref().is_some_and(|planned| self.has_shapes(planned)) {
            return Ok(());
        }
        self.follow_row_types()?;
        let mut planned = self.validated(id, may_be_simple).map_err(|error| in_query(error, &self.tree.queries[id]))?;
        if let Some(simple) = &planned.simple
            && self.reads_changed_rows(&planned)?
        {
            // A variable may now hold old and new rows in turn, and a simple expression does not check each value.
            planned = Arc::new(Planned { changed_variable: simple.variable, ..planned.as_statement() });
        }
        self.ready[id] = Some(planned);
        Ok(())
    }

    /// Returns whether a value that a piece of SQL reads can hold rows whose types have changed during the call.
    fn reads_changed_rows(&self, planned: &Planned) -> Result<bool> {
        if !planned.sources.iter().any(|source| may_hold_rows(source.data_type)) {
            return Ok(false);
        }
        let Some(versions) = self.host.row_versions()? else { return Ok(false) };
        Ok(!planned.sources.iter().all(|source| versions.is_unchanged(&self.value_of(source), source.data_type)))
    }

    /// Returns the SQL statement `id`, bound to the variables in their current state.
    pub(crate) fn planned(&mut self, id: PlQueryId) -> Result<Arc<Planned>> {
        self.make_ready(id, false)?;
        Ok(self.ready[id].clone().expect("it was made ready"))
    }

    fn validated(&mut self, id: PlQueryId, may_be_simple: bool) -> Result<Arc<Planned>> {
        let is_shared = !self.reads_changed_variable(id);
        let kept = if is_shared { self.instance.plans[id].lock().clone() } else { None };
        let mut planned = match kept.filter(|kept| self.has_shapes(kept)) {
            None => self.bind(&self.tree.queries[id]),
            Some(kept) => match &kept.simple {
                Some(simple) if !self.host.is_current(&simple.plan)? => kept.as_statement(),
                _ => return Ok(kept),
            },
        };
        if may_be_simple {
            let (statement, plan) = match self.host.plan(&planned.statement) {
                // This plan is for the old fields of a record. The host plans with the upgraded ones when it runs the SQL as a statement.
                Err(error) if depends_on_fields(&error) && self.reads_changed_rows(&planned)? => {
                    return Ok(Arc::new(planned));
                }
                outcome => outcome?,
            };
            // The row types of a simple expression are checked once for each shape, and a shape does not show what an anonymous row holds.
            let is_checkable = |expr: &&Expr| matches!(expr, Expr::Parameter { .. }) || !planned.has_anonymous_fields();
            let only = only_expression(&statement).filter(|expr| !needs_snapshot(expr)).filter(is_checkable);
            if let Some(mut expr) = only.cloned() {
                let variable =
                    if let Expr::Parameter { index, .. } = expr { Some(planned.sources[index]) } else { None };
                self.read_slots(&mut expr, &planned.sources);
                let data_type = statement.plan.columns[0].data_type;
                let compile = |expr: &Expr| SimpleExpr::new(expr, self.host.eval());
                let appended = match appended(&expr).filter(|(variable, ..)| self.takes_elements(*variable, data_type))
                {
                    Some((variable, function, operand)) => compile(operand)?.map(|operand| {
                        let takes_array = function.oid() == Some(ARRAY_CAT);
                        Appended { variable, function: function.clone(), takes_array, operand }
                    }),
                    None => None,
                };
                planned.simple = compile(&expr)?.map(|expr| Simple { expr, data_type, variable, appended, plan });
            }
        }
        let planned = Arc::new(planned);
        if is_shared {
            *self.instance.plans[id].lock() = Some(planned.clone());
        }
        Ok(planned)
    }

    /// Assigns a parameter to each variable and field that a piece of SQL may reference.
    pub(crate) fn bind(&self, query: &PlQuery) -> Planned {
        let mut sources = Vec::<Source>::new();
        let mut shapes = Vec::new();
        let mut entries = Vec::new();
        for PlReference { names, target } in &query.references {
            let variable = target.variable;
            let data_type = self.instance.slots[target.variable].data_type;
            let source = match &target.field {
                None => Ok(Source { variable, field: None, data_type }),
                Some(_) if !data_type.is_record() => continue,
                Some(field) => match (self.field(variable, field), self.instance.program.system_slot(target)) {
                    (Err(_), Some(slot)) => {
                        Ok(Source { variable: slot, field: None, data_type: self.instance.slots[slot].data_type })
                    }
                    (found, _) => found.map(|(at, data_type)| Source { variable, field: Some(at), data_type }),
                },
            };
            let shape = self.shape(variable).cloned();
            let takes_shape_of_value = data_type.is_pseudo_record() || self.changed.slot(variable).is_some();
            if takes_shape_of_value && shapes.iter().all(|(known, _)| *known != variable) {
                shapes.push((variable, shape.clone()));
            }
            let slot = self.slot(variable);
            let collation = match source.as_ref().ok().and_then(|source| source.field) {
                Some(at) if slot.row_type.is_some() => slot.field_collations.get(at).copied().flatten(),
                Some(at) => shape.as_ref().and_then(|shape| *shape.collations.get(at)?),
                None => slot.collation,
            };
            let parameter = source.map(|source| {
                sources.iter().position(|known| *known == source).unwrap_or_else(|| {
                    sources.push(source);
                    sources.len() - 1
                })
            });
            entries.push(Variable {
                names: names.clone(),
                parameter,
                collation,
                row_type: shape.filter(|_| target.field.is_none()),
            });
        }
        let types = sources.iter().map(|source| source.data_type).collect();
        let variables = Variables { conflict: self.instance.conflict, entries };
        Planned {
            statement: self.host.statement(query.parsed.clone(), types, variables),
            sources,
            shapes,
            simple: None,
            changed_variable: None,
        }
    }

    /// Replaces each parameter in an expression by a direct reference to the variable or field that supplies it.
    fn read_slots(&self, expr: &mut Expr, sources: &[Source]) {
        let Expr::Parameter { index, data_type } = *expr else {
            return expr.for_each_child_mut(&mut |child| self.read_slots(child, sources));
        };
        let Source { variable, field, .. } = sources[index];
        *expr = match field {
            None => Expr::Column { index: variable, data_type },
            Some(at) => {
                let row = Expr::Column { index: variable, data_type: self.instance.slots[variable].data_type };
                let position = Expr::Literal { value: Datum::Int4(at as i32), data_type: DataType::INT4 };
                Expr::Call { function: field_function(), args: vec![row, position], data_type }
            }
        };
    }

    /// The values of a statement's parameters.
    pub(crate) fn parameters(&self, planned: &Planned) -> Arc<[Datum]> {
        planned.sources.iter().map(|source| self.value_of(source)).collect()
    }

    fn value_of(&self, source: &Source) -> Datum {
        match (source.field, &self.values[source.variable]) {
            (None, value) => value.clone(),
            (Some(at), Datum::Record(record)) => record.values.get(at).cloned().unwrap_or_default(),
            (Some(_), _) => Datum::Null,
        }
    }

    /// Evaluates the SQL `id` if it is a simple expression that reads no table. Returns `None` otherwise.
    #[inline]
    pub(crate) fn evaluate_simple(&mut self, id: PlQueryId) -> Result<Option<Result<Typed>>> {
        self.make_ready(id, true)?;
        let Some(simple) = self.ready[id].as_ref().and_then(|planned| planned.simple.as_ref()) else { return Ok(None) };
        let value = self.evaluator.evaluate(&simple.expr, &self.values).map(|value| (value, simple.data_type));
        if !simple.expr.is_pure() {
            self.refresh();
        }
        Ok(Some(value))
    }

    /// Assigns the result of integer arithmetic directly to a non-NULL variable of the same type. Returns false for any
    /// other assignment.
    #[inline]
    pub(crate) fn compute_in_place(&mut self, variable: PlVariableId, id: PlQueryId) -> bool {
        let planned = self.ready[id].as_ref().filter(|planned| planned.shapes.is_empty());
        let Some(simple) = planned.and_then(|planned| planned.simple.as_ref()) else { return false };
        let Some(value) = self.evaluator.integer(&simple.expr, &self.values) else { return false };
        if simple.data_type != self.instance.slots[variable].data_type {
            return false;
        }
        match &mut self.values[variable] {
            Datum::Int8(old) => *old = value,
            Datum::Int4(old) => *old = value as i32,
            _ => return false,
        }
        true
    }

    /// Whether an array variable can take any element of an array of this type, without a conversion or a check.
    fn takes_elements(&self, variable: PlVariableId, array: DataType) -> bool {
        let declared = self.instance.slots[variable].data_type;
        declared == array && declared.modifier < 0 && !declared.has_domain()
    }

    /// Runs `variable := variable || operand` without copying the array. False if the assignment is any other.
    pub(crate) fn append_in_place(&mut self, variable: PlVariableId, id: PlQueryId) -> Result<bool> {
        self.make_ready(id, true)?;
        let simple = self.ready[id].as_ref().and_then(|planned| planned.simple.as_ref());
        let appended = simple.and_then(|simple| simple.appended.as_ref()).filter(|own| own.variable == variable);
        let (Some(appended), Datum::Array(_)) = (appended, &self.values[variable]) else { return Ok(false) };
        let operand = self.evaluator.evaluate(&appended.operand, &self.values)?;
        let is_pure = appended.operand.is_pure();
        let elements = match &operand {
            element if !appended.takes_array => Some(std::slice::from_ref(element)),
            Datum::Array(other) if other.dimensions.len() == 1 => Some(&other.elements[..]),
            _ => None,
        };
        if let (Some(elements), Datum::Array(array)) = (elements, &mut self.values[variable])
            && has_room(array, elements.len())
        {
            append(array, elements)?;
        } else {
            let arguments = [self.values[variable].clone(), operand];
            let data_type = self.instance.slots[variable].data_type;
            let operand_type = data_type.element().filter(|_| !appended.takes_array).unwrap_or(data_type);
            self.values[variable] = appended.function.call(self.eval(), &arguments, &[data_type, operand_type])?;
        }
        if !is_pure {
            self.refresh();
        }
        Ok(true)
    }

    /// The value of an expression.
    #[inline]
    pub(crate) fn evaluate(&mut self, id: PlQueryId) -> Result<Typed> {
        match self.evaluate_simple(id)? {
            Some(Ok(value)) => Ok(value),
            Some(Err(error)) => Err(self.in_simple(error, id)),
            None => self.evaluate_query(id),
        }
    }

    /// The value of RETURN or RETURN NEXT. A variable that is returned as a row is not upgraded, because its present fields may be
    /// those that the caller expects.
    pub(crate) fn evaluate_result(&mut self, id: PlQueryId) -> Result<Typed> {
        self.make_ready(id, true)?;
        match self.ready[id].as_ref().and_then(|planned| planned.changed_variable) {
            Some(source) if may_hold_rows(self.instance.types.result) => Ok((self.value_of(&source), source.data_type)),
            _ => self.evaluate(id),
        }
    }

    /// Adds the expression to an error's context only if the expression is constant. PostgreSQL evaluates a constant
    /// expression during planning, and names the expression only then.
    #[cold]
    fn in_simple(&self, error: SqlError, id: PlQueryId) -> SqlError {
        let is_constant = |planned: &Arc<Planned>| planned.sources.is_empty();
        match self.ready[id].as_ref().is_some_and(is_constant) && error.fields().context.is_none() {
            true => in_query(error, &self.tree.queries[id]),
            false => error,
        }
    }

    fn evaluate_query(&mut self, id: PlQueryId) -> Result<Typed> {
        // No plan reads the fields of a lone variable, so a row is returned even if its fields have moved.
        if let Some(source) = self.ready[id].as_ref().and_then(|planned| planned.changed_variable) {
            return self.upgraded((self.value_of(&source), source.data_type));
        }
        let (mut rows, origin) = self.start(id)?;
        let query = &self.tree.queries[id];
        let columns = rows.columns().cloned().unwrap_or_default();
        let is_assignment = query.noun.ends_with("assignment");
        let wrong =
            |state, message: String| SqlError::new(state, message).add_context(format!("query: {}", query.parsed.text));
        let [column] = &*columns else {
            let message = |noun| format!("{noun} returned {} columns", columns.len());
            return Err(match is_assignment {
                true => in_query(SqlError::new(SqlState::SYNTAX_ERROR, message("assignment source")), query),
                false => wrong(SqlState::SYNTAX_ERROR, message("query")),
            });
        };
        let mut row = Row::new();
        let value = if self.next_row(&mut *rows, &mut row, &origin)? { row.pop() } else { None };
        if value.is_some() && self.next_row(&mut *rows, &mut row, &origin)? {
            return Err(wrong(SqlState::CARDINALITY_VIOLATION, "query returned more than one row".to_owned()));
        }
        self.refresh();
        Ok((value.unwrap_or_default(), column.data_type))
    }

    /// The value of an expression, converted as by an assignment.
    #[inline]
    pub(crate) fn evaluate_as(&mut self, id: PlQueryId, to: DataType) -> Result<Datum> {
        let (value, from) = self.evaluate(id)?;
        convert(value, from, to, self.eval())
    }

    /// Whether a condition is true.
    #[inline]
    pub(crate) fn holds(&mut self, id: PlQueryId) -> Result<bool> {
        Ok(matches!(self.evaluate_as(id, DataType::BOOL)?, Datum::Bool(true)))
    }

    /// The value of an expression as an integer. `what` names it in the error for NULL.
    pub(crate) fn integer(&mut self, id: PlQueryId, what: &str) -> Result<i32> {
        match self.evaluate_as(id, DataType::INT4)? {
            Datum::Int4(value) => Ok(value),
            _ => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, what)),
        }
    }

    /// The value of an expression in its type's output format.
    pub(crate) fn text(&mut self, id: PlQueryId) -> Result<Option<String>> {
        let (value, data_type) = self.evaluate(id)?;
        (!value.is_null()).then(|| alluvium_types::text::to_string(&value, data_type, self.eval())).transpose()
    }
}

/// Returns whether an error of planning is one that a missing field of a row can cause.
fn depends_on_fields(error: &SqlError) -> bool {
    [SqlState::UNDEFINED_COLUMN, SqlState::DATATYPE_MISMATCH, SqlState::CANNOT_COERCE].contains(&error.state())
}

/// The variable, the function and the operand of `variable || operand`, where the variable is an array.
fn appended(expr: &Expr) -> Option<(PlVariableId, &FunctionRef, &Expr)> {
    let Expr::Call { function, args, .. } = expr else { return None };
    let [Expr::Column { index, .. }, operand] = args.as_slice() else { return None };
    matches!(function.oid(), Some(ARRAY_APPEND | ARRAY_CAT)).then_some((*index, function, operand))
}

/// Whether an expression needs a statement with a snapshot, so that a STABLE routine in it does not see what a volatile one writes.
fn needs_snapshot(expr: &Expr) -> bool {
    fn calls(expr: &Expr, volatility: Volatility) -> bool {
        let mut found = matches!(expr, Expr::Call { function, .. }
            if !function.is_builtin() && function.volatility() == volatility);
        expr.for_each_child(&mut |child| found = found || calls(child, volatility));
        found
    }
    calls(expr, Volatility::Volatile) && calls(expr, Volatility::Stable)
}

/// The expression of a query that has one column and reads nothing.
pub(crate) fn only_expression(statement: &PlannedStatement) -> Option<&Expr> {
    let exprs = match &statement.plan.node {
        Node::Values { rows } if rows.len() == 1 => &rows[0],
        Node::Project { input, exprs } => match &input.node {
            Node::Values { rows } if rows.len() == 1 && rows[0].is_empty() => exprs,
            _ => return None,
        },
        _ => return None,
    };
    exprs.first().filter(|_| exprs.len() == 1 && statement.tables.is_empty() && !statement.writes)
}

/// Adds the SQL statement or expression that raised an error to that error.
#[cold]
pub(crate) fn in_query(error: SqlError, query: &PlQuery) -> SqlError {
    // The errors of `Interpreter::field` are about the variable, and not about a place in the text.
    let position = error.fields().position.filter(|_| !error.message().starts_with("record \""));
    match position.zip(query.start.character(&query.parsed.source)) {
        Some((position, start)) if position >= start => error.in_query(&query.parsed.text, position - start + 1),
        _ => error.without_position().add_context(describe_query(query)),
    }
}

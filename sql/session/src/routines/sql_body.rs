//! Bodies in LANGUAGE sql: a list of statements, the last of which gives the result.

use std::sync::{Arc, Weak};

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::stored::Deparser;
use alluvium_catalog::{Catalog, Function};
use alluvium_planner::WantedRows;
use alluvium_planner::binder::Variables;
use alluvium_plpgsql::{CallSite, CallSiteGuard, Problem};
use alluvium_syntax::ast::{ParsedStatement, Statement};
use alluvium_types::functions::{EvalContext, Routine};
use alluvium_types::{DataType, Datum, Row};
use parking_lot::Mutex;

use super::nested::{Nested, NestedRows};
use super::sql_result::ResultForm;
use super::{Emit, Invocation};
use crate::plans::nested_statement::NestedStatement;

/// The most combinations of argument types whose plans a polymorphic function keeps.
const MAX_VARIANTS: usize = 16;

/// The statements of an SQL function's body, for one combination of argument types.
struct Variant {
    types: Vec<DataType>,
    collation: Option<alluvium_catalog::Oid>,
    /// The catalog that supplied the object names of a body that is stored in bound form. `None` for a body that is
    /// stored as a string, which keeps its own names.
    catalog: Option<Weak<Catalog>>,
    statements: Arc<[NestedStatement]>,
}

/// Returns the statements of an SQL routine's body, each with its plans.
fn statements(nested: &Nested<'_>, function: &Function, call: &Routine) -> Result<Arc<[NestedStatement]>> {
    let types = call.args.as_slice();
    let collation = call.collation;
    let variants: Arc<Mutex<Vec<Variant>>> = function.compiled.get_or_compute(|| Ok(Mutex::default()))?;
    let catalog = function.body.as_ref().map(|_| nested.runner.context.catalog()).transpose()?;
    let is_current = |known: &Variant| known.catalog.as_ref().map(Weak::as_ptr) == catalog.as_ref().map(Arc::as_ptr);
    if let Some(known) =
        variants.lock().iter().find(|known| known.types == types && known.collation == collation && is_current(known))
    {
        return Ok(Arc::clone(&known.statements));
    }
    let parsed = match (&function.body, &catalog) {
        (Some(body), Some(catalog)) => {
            let deparser = Deparser { catalog, search_path: &[], eval: &nested.eval };
            let bound = body.statements().iter().map(|definition| {
                let ast = Statement::Dml(definition.statement(catalog)?);
                let text = deparser.body_statement(definition, function, false)?;
                Ok(ParsedStatement { text, ast, source: Arc::from(""), in_implicit_block: true })
            });
            bound.collect::<Result<_>>()?
        }
        _ => alluvium_syntax::parse(&function.source)?,
    };
    let names: Vec<_> =
        function.inputs().map(|input| Some(input.name.as_str()).filter(|name| !name.is_empty())).collect();
    let mut variables = Variables::of_arguments(&function.name, &names);
    variables.entries.iter_mut().for_each(|variable| variable.collation = collation);
    let variables = Arc::new(variables);
    let statements: Arc<[NestedStatement]> =
        parsed.into_iter().map(|parsed| NestedStatement::new(parsed, types.to_vec(), Arc::clone(&variables))).collect();
    if let Some(last) = statements.last().filter(|_| !function.returns_set && call.result != DataType::VOID) {
        last.wanted.get_or_init(|| WantedRows::First);
    }
    let mut variants = variants.lock();
    variants.truncate(if catalog.is_some() { 0 } else { MAX_VARIANTS - 1 });
    let catalog = catalog.as_ref().map(Arc::downgrade);
    variants.insert(0, Variant { types: types.to_vec(), collation, catalog, statements: Arc::clone(&statements) });
    Ok(statements)
}

/// Adds the routine to the context of an error. A position would refer to the body, not to the client's statement.
fn in_function(error: SqlError, function: &Function, place: &str) -> SqlError {
    error.without_position().add_context(format!("SQL function \"{}\"{place}", function.name))
}

/// Checks the syntax of an SQL routine's body and, unless its types depend on the call, its names and its result.
pub(super) fn validate(nested: &mut Nested<'_>, function: &Function) -> Result<()> {
    let check = || {
        let mut call = function.declared_call();
        let statements = statements(nested, function, &call)?;
        if function.is_polymorphic() {
            return Ok(());
        }
        let mut columns = None;
        for statement in &*statements {
            columns = nested.columns(statement)?;
        }
        if call.result.is_composite() {
            call.row_type = nested.runner.context.catalog()?.row_type(call.result);
        }
        ResultForm::of(function, &call, columns.as_deref(), &nested.eval).map(drop)
    };
    check().map_err(|error| match error.fields().position {
        Some(_) => error.without_position(),
        None => in_function(error, function, ""),
    })
}

/// Returns the statements of an SQL routine's body that would fail.
pub(super) fn problems(nested: &mut Nested<'_>, function: &Function) -> Result<Vec<Problem>> {
    let mut problems = Vec::new();
    for statement in &*statements(nested, function, &function.declared_call())? {
        // Calls share the plans of the original.
        if let Err(error) = nested.check_statement(&statement.with_tree(statement.parsed.ast.clone())) {
            problems.push(Problem { line: None, statement: Some(statement.parsed.text.clone()), error });
        }
    }
    Ok(problems)
}

/// Runs an SQL routine's body.
pub(super) fn call(nested: &mut Nested<'_>, invocation: &Invocation<'_>, emit: Emit<'_>) -> Result<Datum> {
    let Invocation { function, call, .. } = *invocation;
    let context = Arc::clone(&nested.runner.context);
    let site = context.statement.call_stack.enter(site_of(function, 1));
    let Some(mut last) = start(nested, invocation, &site)? else { return Ok(Datum::Null) };
    while let Some(value) = last.next(function, call)? {
        if !function.returns_set {
            return Ok(value);
        }
        emit(value).map_err(|error| in_statement(error, function, last.number))?;
    }
    Ok(Datum::Null)
}

/// The statement that gives the result of an SQL function, while its rows are read.
pub(super) struct LastStatement {
    rows: NestedRows,
    form: ResultForm,
    eval: Arc<EvalContext>,
    /// The statement's position in the body, from 1.
    pub number: usize,
}

impl LastStatement {
    /// Returns the function value for the statement's next row. The statement must be on the call stack.
    pub fn next(&mut self, function: &Arc<Function>, call: &Routine) -> Result<Option<Datum>> {
        let mut row = Row::new();
        let found = self.rows.next(&mut row);
        let value = found.and_then(|found| found.then(|| self.form.value(row, call, &self.eval)).transpose());
        value.map_err(|error| in_statement(error, function, self.number))
    }
}

/// Runs the statements of a body. If the last statement produces the result, it is only started. `site` must name
/// the first statement, and is moved to each further one.
pub(super) fn start(
    nested: &mut Nested<'_>,
    invocation: &Invocation<'_>,
    site: &CallSiteGuard<'_>,
) -> Result<Option<LastStatement>> {
    let Invocation { function, call, args, .. } = *invocation;
    let starting = |error| in_function(error, function, " during startup");
    let statements = statements(nested, function, call).map_err(starting)?;
    if statements.is_empty() {
        return ResultForm::of(function, call, None, &nested.eval).map(|_| None).map_err(starting);
    }
    let values = Arc::<[Datum]>::from(args);
    for (statement, number) in statements.iter().zip(1..) {
        if number > 1 {
            site.move_to(site_of(function, number));
        }
        let located = |error| in_statement(error, function, number);
        // A procedure that this one calls cannot end the transaction.
        let rows = match statement.parsed.ast {
            Statement::Call(_) | Statement::Do(_) => nested.inner(false).run(statement, Arc::clone(&values)),
            _ => nested.run(statement, Arc::clone(&values)),
        };
        let mut rows = rows.map_err(located)?;
        if number == statements.len() && call.result != DataType::VOID {
            let form = ResultForm::of(function, call, rows.columns.as_deref(), &nested.eval).map_err(located)?;
            return Ok(Some(LastStatement { rows, form, eval: Arc::clone(&nested.eval), number }));
        }
        let mut row = Row::new();
        while rows.next(&mut row).map_err(located)? {}
    }
    Ok(None)
}

/// Returns the call site of the statement with this position in a body, from 1.
pub(super) fn site_of(function: &Arc<Function>, number: usize) -> CallSite {
    CallSite::SqlFunction { function: Arc::clone(function), number }
}

fn in_statement(error: SqlError, function: &Arc<Function>, number: usize) -> SqlError {
    error.without_position().add_context(site_of(function, number).to_string())
}

//! Bodies in LANGUAGE sql: a list of statements, the last of which gives the result.

use std::sync::{Arc, Weak};

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Catalog, Function};
use alluvium_planner::binder::Variables;
use alluvium_syntax::Print;
use alluvium_syntax::ast::{ParsedStatement, Statement};
use alluvium_types::functions::Routine;
use alluvium_types::{DataType, Datum, Row};
use parking_lot::Mutex;

use super::sql_result::ResultForm;
use super::{Emit, Invocation};
use crate::nested::{Nested, NestedStatement};

/// The most combinations of argument types whose plans a polymorphic function keeps.
const MAX_VARIANTS: usize = 16;

/// The statements of a body for arguments of some types.
struct Variant {
    types: Vec<DataType>,
    collation: Option<alluvium_catalog::Oid>,
    /// The catalog whose names a bound body was given. A body in a string keeps its own.
    catalog: Option<Weak<Catalog>>,
    statements: Arc<[NestedStatement]>,
}

/// The statements of a body, each with its plans.
fn statements(nested: &Nested<'_>, function: &Function, call: &Routine) -> Result<Arc<[NestedStatement]>> {
    let (types, collation) = (call.args.as_slice(), call.collation);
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
            let bound = body.statements().iter().map(|definition| {
                let ast = Statement::Dml(definition.statement(catalog)?);
                Ok(ParsedStatement { text: ast.to_sql(), ast, source: Arc::from(""), in_implicit_block: true })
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

/// Checks the syntax of a body and, unless its types depend on the call, its names and its result.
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

/// Runs a body.
pub(super) fn call(nested: &mut Nested<'_>, invocation: &Invocation<'_>, emit: Emit<'_>) -> Result<Datum> {
    let Invocation { function, call, args, .. } = *invocation;
    let starting = |error| in_function(error, function, " during startup");
    let statements = statements(nested, function, call).map_err(starting)?;
    if statements.is_empty() {
        return ResultForm::of(function, call, None, &nested.eval).map(|_| Datum::Null).map_err(starting);
    }
    let (values, mut result) = (Arc::<[Datum]>::from(args), Datum::Null);
    for (at, statement) in statements.iter().enumerate() {
        let returns = (at + 1 == statements.len()).then_some((&**function, call));
        result = run(nested, statement, &values, returns, emit)
            .map_err(|error| in_function(error, function, &format!(" statement {}", at + 1)))?;
    }
    Ok(result)
}

/// Runs one statement. `returns` is the call whose result it gives, if it is the last.
fn run(
    nested: &mut Nested<'_>,
    statement: &NestedStatement,
    values: &Arc<[Datum]>,
    returns: Option<(&Function, &Routine)>,
    emit: Emit<'_>,
) -> Result<Datum> {
    // A procedure that this one calls cannot end the transaction.
    let mut rows = match statement.parsed.ast {
        Statement::Call(_) | Statement::Do(_) => nested.inner(false).run(statement, Arc::clone(values))?,
        _ => nested.run(statement, Arc::clone(values))?,
    };
    let (mut row, eval) = (Row::new(), &nested.eval);
    let Some((function, call)) = returns.filter(|(_, call)| call.result != DataType::VOID) else {
        while rows.next(&mut row)? {}
        return Ok(Datum::Null);
    };
    let form = ResultForm::of(function, call, rows.columns.as_deref(), eval)?;
    while rows.next(&mut row)? {
        let value = form.value(std::mem::take(&mut row), call, eval)?;
        if !function.returns_set {
            return Ok(value);
        }
        emit(value)?;
    }
    Ok(Datum::Null)
}

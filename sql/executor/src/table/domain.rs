//! Domain constraints: NOT NULL, and CHECK conditions over VALUE.

use crate::binder::{ScalarColumns, bind_scalar};
use crate::catalog::{Catalog, Check, CustomType, Domain, Oid};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::RowProgram;
use crate::functions::EvalContext;
use crate::planner::stored::detached_context;
use crate::types::{DataType, Datum};

/// The conditions of a domain, compiled on first use.
fn program<'a>(domain: &'a Domain, eval: &EvalContext) -> Result<&'a RowProgram> {
    domain.program.get_or_compute(|| {
        let columns = [("value".to_owned(), domain.data_type)];
        let columns = ScalarColumns { relation: "", columns: &columns };
        let context = detached_context(eval);
        let bind =
            |check: &Check| bind_scalar(&check.expression.expression(None)?, columns, Some(DataType::BOOL), &context);
        let conditions: Result<Vec<_>> = domain.checks.iter().map(bind).collect();
        RowProgram::new(&conditions?)
    })
}

/// Tests a value against the rules of its type, if that is a domain: 23502, 23514.
#[inline]
pub fn check_domain(value: &Datum, data_type: DataType, eval: &EvalContext) -> Result<()> {
    if data_type.is_domain() { check_domain_by_oid(value, data_type.custom, eval) } else { Ok(()) }
}

/// The same for the domain of an OID.
pub fn check_domain_by_oid(value: &Datum, oid: Oid, eval: &EvalContext) -> Result<()> {
    let dropped = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"));
    let found = Catalog::of_types(eval).and_then(|catalog| catalog.custom_type(oid));
    check_value(found.ok_or_else(dropped)?, value, eval)
}

/// Tests a value of the type beneath a domain against the domain's rules: 23502, 23514. Other types have none.
fn check_value(found: &CustomType, value: &Datum, eval: &EvalContext) -> Result<()> {
    let Some(domain) = found.domain() else { return Ok(()) };
    let name = || found.data_type().name(eval);
    if domain.not_null && value.is_null() {
        let message = format!("domain {} does not allow null values", name());
        return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message));
    }
    if domain.checks.is_empty() {
        return Ok(());
    }
    let row = std::slice::from_ref(value);
    program(domain, eval)?.run_with(eval, |codes, context| {
        for (check, code) in domain.checks.iter().zip(codes) {
            // NULL obeys.
            if matches!(code.eval(row, context)?, Datum::Bool(false)) {
                let message = format!("value for domain {} violates check constraint \"{}\"", name(), check.name);
                return Err(SqlError::new(SqlState::CHECK_VIOLATION, message).with_constraint(&check.name));
            }
        }
        Ok(())
    })
}

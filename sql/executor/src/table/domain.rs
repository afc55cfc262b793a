//! Domain constraints: NOT NULL, and CHECK conditions over VALUE.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Catalog, Check, CustomType, Domain, Oid};
use alluvium_planner::binder::{ScalarColumns, bind_scalar};
use alluvium_planner::stored::detached_context;
use alluvium_types::data_type::custom::{self, Elements};
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum};

use super::BuiltInCalls;
use crate::RowProgram;

/// The conditions of a domain, compiled on first use, and their calls.
fn program(domain: &Domain, eval: &EvalContext) -> Result<std::sync::Arc<(RowProgram, BuiltInCalls)>> {
    domain.program.get_or_compute(|| {
        let columns = [("value".to_owned(), domain.data_type)];
        let columns = ScalarColumns { relation: "", columns: &columns };
        let context = detached_context(eval);
        // As in PostgreSQL, VALUE has the collation of the type beneath and not the domain's own.
        let bind = |check: &Check| {
            bind_scalar(&check.expression.expression(None)?, columns, &[], Some(DataType::BOOL), &context)
        };
        let conditions = domain.checks.iter().map(bind).collect::<Result<Vec<_>>>()?;
        Ok((RowProgram::new(&conditions, eval)?, BuiltInCalls::of(&conditions)))
    })
}

/// Tests a value against the rules of its type, if that is a domain or an array of one: 23502, 23514.
#[inline]
pub fn check_domain(value: &Datum, data_type: DataType, eval: &EvalContext) -> Result<()> {
    if !data_type.has_domain() {
        return Ok(());
    }
    check_domain_by_oid(value, data_type.declared_oid(), Elements::Unchecked, eval)
}

/// Tests a value against the domain constraints of the type with this OID.
pub fn check_domain_by_oid(value: &Datum, oid: Oid, elements: Elements, eval: &EvalContext) -> Result<()> {
    let dropped = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"));
    let element = custom::element_of_array(oid);
    let found =
        Catalog::of_types(eval).and_then(|catalog| catalog.custom_type(element.unwrap_or(oid))).ok_or_else(dropped)?;
    match (element, value) {
        (None, _) => check_value(found, found, value, elements, eval),
        (Some(_), Datum::Array(array)) => {
            array.elements.iter().try_for_each(|item| check_value(found, found, item, Elements::Unchecked, eval))
        }
        (Some(_), _) => Ok(()),
    }
}

/// Tests a value of a domain's base type against the domain's constraints. The constraints of underlying domains are
/// tested first. Errors name the `outermost` domain.
fn check_value(
    found: &CustomType,
    outermost: &CustomType,
    value: &Datum,
    elements: Elements,
    eval: &EvalContext,
) -> Result<()> {
    let Some(domain) = found.domain() else { return Ok(()) };
    let name = || outermost.data_type().name(eval);
    if domain.not_null.is_some() && value.is_null() {
        let message = format!("domain {} does not allow null values", name());
        return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message));
    }
    if domain.data_type.has_domain() {
        alluvium_base::stack::check()?;
        let base = Catalog::of_types(eval).and_then(|catalog| catalog.custom_type(domain.data_type.custom));
        match base.filter(|_| domain.data_type.is_domain()) {
            Some(base) => check_value(base, outermost, value, elements, eval)?,
            None if elements == Elements::Checked => {}
            None => check_domain(value, domain.data_type, eval)?,
        }
    }
    if domain.checks.is_empty() || eval.has_session() && !eval.caller()?.checks_domains_of(found.owner)? {
        return Ok(());
    }
    let row = std::slice::from_ref(value);
    let (program, calls) = &*program(domain, eval)?;
    calls.require(eval)?;
    program.run_with(eval, |codes, context| {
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

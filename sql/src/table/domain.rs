//! The rules that values of domains obey: NOT NULL, and CHECK conditions over VALUE.

use std::sync::OnceLock;

use super::computed::{Program, detached_context};
use crate::binder::{ScalarColumns, bind_scalar};
use crate::catalog::{CustomType, Domain, Oid};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::RowProgram;
use crate::functions::EvalContext;
use crate::types::{DataType, Datum};

/// Where a [`Domain`] keeps its conditions once they are compiled. A copy of the domain, which is made to change it, begins
/// without.
#[derive(Debug, Default)]
pub struct DomainProgram(OnceLock<Program>);

impl Clone for DomainProgram {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Domain {
    fn program(&self) -> Result<&RowProgram> {
        if let Some(program) = self.program.0.get() {
            return Ok(&program.0);
        }
        let program = {
            let columns = [("value".to_owned(), self.data_type)];
            let columns = ScalarColumns { relation: "", columns: &columns };
            let context = detached_context();
            let bind = |text: &str| bind_scalar(text, columns, Some(DataType::BOOL), &context);
            let conditions: Result<Vec<_>> = self.checks.iter().map(|check| bind(&check.expression)).collect();
            Program(RowProgram::new(&conditions?)?)
        };
        Ok(&self.program.0.get_or_init(|| program).0)
    }
}

/// Tests a value against the rules of its type, if that is a domain: 23502, 23514.
#[inline]
pub(crate) fn check_domain(value: &Datum, data_type: DataType, eval: &EvalContext) -> Result<()> {
    if data_type.is_domain() { check_domain_by_oid(value, data_type.custom, eval) } else { Ok(()) }
}

/// The same for the domain of an OID.
pub(crate) fn check_domain_by_oid(value: &Datum, oid: Oid, eval: &EvalContext) -> Result<()> {
    let dropped = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"));
    eval.catalog().and_then(|catalog| catalog.custom_type(oid)).ok_or_else(dropped)?.check_value(value, eval)
}

impl CustomType {
    /// Tests a value of the type beneath a domain against the domain's rules: 23502, 23514. Other types have none.
    fn check_value(&self, value: &Datum, eval: &EvalContext) -> Result<()> {
        let Some(domain) = self.domain() else { return Ok(()) };
        let name = || self.data_type().name();
        if domain.not_null && value.is_null() {
            let message = format!("domain {} does not allow null values", name());
            return Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message));
        }
        if domain.checks.is_empty() {
            return Ok(());
        }
        let row = std::slice::from_ref(value);
        domain.program()?.run_with(eval, |codes, context| {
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
}

//! The arguments and the results of the functions of the extension `amcheck`.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::extensions::amcheck::TABLE_ARGUMENTS;
use alluvium_types::functions::framework::define::{oid, string};
use alluvium_types::{Datum, Row};

use super::check::{Verification, verify};
use crate::context::SessionContext;

/// Checks an index, and raises the first problem as error XX002.
pub(crate) fn verify_index(
    context: &SessionContext,
    function: &'static str,
    method: &'static str,
    args: &[Datum],
    eval: &EvalContext,
) -> Result<Datum> {
    let call =
        Verification { function, argument_count: args.len(), relation: oid(&args[0])?, index_method: Some(method) };
    let problems = verify(context, call, eval)?;
    let Some(first) = problems.first() else { return Ok(Datum::text("")) };
    Err(SqlError::new(SqlState::new("XX002"), first.as_str()).with_hint("alluvium_check() lists all problems."))
}

/// Checks a table, and returns a row for each problem. Pages are not numbered by table, so only the message locates a problem.
pub(super) fn verify_table(context: &SessionContext, args: &[Datum], eval: &EvalContext) -> Result<Vec<Row>> {
    let (options, blocks) = args.split_at(args.len().min(4));
    if let Some(at) = options.iter().position(Datum::is_null) {
        return Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("{} cannot be null", TABLE_ARGUMENTS[at]),
        ));
    }
    let skip = options.get(3).map_or(Ok("none"), string)?;
    if !["all-visible", "all-frozen", "none"].iter().any(|known| known.eq_ignore_ascii_case(skip)) {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid skip option")
            .with_hint("Valid skip options are \"all-visible\", \"all-frozen\", and \"none\"."));
    }
    if !blocks.iter().all(Datum::is_null) {
        return Err(SqlError::unsupported("checking a range of blocks"));
    }
    let relation = oid(&args[0])?;
    let call = Verification { function: "verify_heapam", argument_count: args.len(), relation, index_method: None };
    let mut problems = verify(context, call, eval)?;
    let stops_on_error = matches!(options.get(1), Some(Datum::Bool(true)));
    if stops_on_error {
        problems.truncate(1);
    }
    Ok(problems.into_iter().map(|text| vec![Datum::Null, Datum::Null, Datum::Null, Datum::text(text)]).collect())
}

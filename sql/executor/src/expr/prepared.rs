//! Calls whose function is [`PreparedFunction`] once for each execution. A plan could not hold the result for parameters and subqueries.

use alluvium_base::error::Result;
use alluvium_types::Datum;
use alluvium_types::functions::{FunctionRef, PreparedFunction};

use super::CompiledExpr;
use crate::Context;

/// Evaluates the constant arguments of a call, and prepares the function for them.
fn prepare(function: &FunctionRef, constants: &[CompiledExpr], cx: &Context) -> Result<Option<PreparedFunction>> {
    let constants = constants.iter().map(|constant| constant.eval(&[], cx)).collect::<Result<Vec<_>>>()?;
    Ok(function.prepare(&constants))
}

/// Calls a function on `value` and the `constants`. Returns `None` if it has to be called in the ordinary way.
pub(super) fn call(
    function: &FunctionRef,
    slot: u32,
    value: &Datum,
    constants: &[CompiledExpr],
    cx: &Context,
) -> Result<Option<Datum>> {
    let prepared = cx.prepared(slot as usize, || prepare(function, constants, cx))?;
    prepared.map_or(Ok(None), |prepared| prepared.call(cx.eval(), value))
}

//! `VARIADIC array` in a call of a built-in function: the elements become its last arguments when the call runs.

use alluvium_base::error::{Result, SqlError};

use super::define::{array, session, string, typed};
use super::registry;
use crate::functions::{EvalContext, FunctionRef, ScalarFunction, SessionFunction, ValueContext, Volatility};
use crate::{BaseType, DataType, Datum};

const ANY: DataType = DataType::new(BaseType::Any);
const SPREAD: ScalarFunction = typed("VARIADIC", &[ANY], ANY, spread).variadic().nullable();
static STABLE: ScalarFunction = SPREAD;
static IMMUTABLE: ScalarFunction = ScalarFunction { volatility: Volatility::Immutable, ..SPREAD };
static IN_SESSION: ScalarFunction = session(SessionFunction::Variadic, &[ANY], ANY).variadic().nullable().volatile();

/// Returns the built-in function with this name that takes any number of arguments.
pub fn variadic_function(name: &str) -> Option<&'static FunctionRef> {
    registry::functions(name).iter().find(|function| function.signature().variadic)
}

/// Returns the wrapper that passes the elements of a VARIADIC array to `called`. The wrapper's arguments are the
/// function's name, the fixed arguments and the array. It allows no use that `called` does not allow.
pub fn spread_function(called: &FunctionRef) -> FunctionRef {
    FunctionRef::builtin(match called {
        _ if called.may_be_folded() => &IMMUTABLE,
        _ if called.may_run_apart() => &STABLE,
        _ => &IN_SESSION,
    })
}

/// Implements the wrapper of a function that is volatile or reaches more than values. No such function reads the types of its
/// arguments.
pub fn spread_in_session(context: &EvalContext, args: &[Datum]) -> Result<Datum> {
    with_elements(args, &vec![ANY; args.len()], |function, values, types| function.call(context, values, types))
}

fn spread(context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
    with_elements(args, types, |function, values, types| function.call_with_values(context, values, types))
}

/// Passes the function that a wrapper names to `call`, with its arguments and their types.
fn with_elements(
    args: &[Datum],
    types: &[DataType],
    call: impl FnOnce(&FunctionRef, &[Datum], &[DataType]) -> Result<Datum>,
) -> Result<Datum> {
    let name = string(&args[0])?;
    let last = args.len() - 1;
    let function = variadic_function(name).ok_or_else(|| SqlError::internal(format!("{name} is not variadic")))?;
    let mut values = args[1..last].to_vec();
    let mut types = types[1..last].to_vec();
    match &args[last] {
        // Only `format` takes a null array for an empty one.
        Datum::Null if name == "format" => {}
        Datum::Null => return Ok(Datum::Null),
        elements => {
            let elements = array(elements)?;
            values.extend_from_slice(&elements.elements);
            types.resize(values.len(), elements.element);
        }
    }
    if function.is_strict() && values.iter().any(Datum::is_null) {
        Ok(Datum::Null)
    } else {
        call(function, &values, &types)
    }
}

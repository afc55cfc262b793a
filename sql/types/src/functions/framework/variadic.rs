//! `VARIADIC array` in a call of a built-in function: the elements become its last arguments when the call runs.

use alluvium_base::error::{Result, SqlError};

use super::define::{array, string, typed};
use super::registry;
use crate::functions::{EvalContext, FunctionRef, ScalarFunction, Volatility};
use crate::{BaseType, DataType, Datum};

const ANY: DataType = DataType::new(BaseType::Any);
const SPREAD: ScalarFunction = typed("VARIADIC", &[ANY], ANY, spread).variadic().nullable();
static STABLE: ScalarFunction = SPREAD;
static IMMUTABLE: ScalarFunction = ScalarFunction { volatility: Volatility::Immutable, ..SPREAD };

/// Returns the built-in function with this name that takes any number of arguments.
pub fn variadic_function(name: &str) -> Option<&'static FunctionRef> {
    registry::functions(name).iter().find(|function| function.signature().variadic)
}

/// Returns the wrapper that passes the elements of a VARIADIC array to `called`. The wrapper's arguments are the
/// function's name, the fixed arguments and the array.
pub fn spread_function(called: &FunctionRef) -> FunctionRef {
    FunctionRef::builtin(if called.volatility() == Volatility::Immutable { &IMMUTABLE } else { &STABLE })
}

fn spread(context: &EvalContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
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
        function.call(context, &values, &types)
    }
}

//! The operator `<->` of the extension `btree_gist`: the absolute difference of two numbers, dates, times or intervals.

use alluvium_base::error::Result;

use crate::functions::framework::define::scalar;
use crate::functions::{EvalContext, Overloads, ScalarFunction};
use crate::{DataType as T, Datum};

macro_rules! distances {
    ($($operand:ident $result:ident,)*) => {
        &[$(scalar("<->", &[T::$operand; 2], T::$result, |context, args| distance(T::$operand, args, context)).infix(),)*]
    };
}

/// The signatures.
pub static OPERATORS: &[ScalarFunction] = distances! {
    INT2 INT2, INT4 INT4, INT8 INT8, FLOAT4 FLOAT4, FLOAT8 FLOAT8, MONEY MONEY, DATE INT4, TIME INTERVAL,
    TIMESTAMP INTERVAL, TIMESTAMPTZ INTERVAL, INTERVAL INTERVAL,
};

fn distance(of: T, args: &[Datum], context: &EvalContext) -> Result<Datum> {
    let (greater, less) = if args[0].compare(&args[1]).is_lt() { (1, 0) } else { (0, 1) };
    let subtract = Overloads::builtin("-").operator(Some(of), of)?.function;
    subtract.call(context, &[args[greater].clone(), args[less].clone()], &[of; 2])
}

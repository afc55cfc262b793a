//! The extension `btree_gist`: GiST operator classes whose one term is the value, and the operator `<->`, the absolute difference of
//! two numbers, dates, times or intervals.

use alluvium_base::error::Result;

use super::btree_gin::scalar_classes;
use crate::datetime::is_infinite;
use crate::functions::extensions::AvailableExtension;
use crate::functions::framework::define::scalar;
use crate::functions::{Overloads, ScalarFunction, ValueContext};
use crate::{DataType as T, Datum, Interval};

/// The extension `btree_gist`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    functions: &[OPERATORS],
    operator_classes: scalar_classes! { "gist":
        Int2 "gist_int2_ops", Int4 "gist_int4_ops", Int8 "gist_int8_ops", Float4 "gist_float4_ops",
        Float8 "gist_float8_ops", Numeric "gist_numeric_ops", Money "gist_cash_ops", Oid "gist_oid_ops",
        Bool "gist_bool_ops", Text "gist_text_ops", Bpchar "gist_bpchar_ops", Bytea "gist_bytea_ops",
        Date "gist_date_ops", Time "gist_time_ops", Timetz "gist_timetz_ops", Timestamp "gist_timestamp_ops",
        Timestamptz "gist_timestamptz_ops", Interval "gist_interval_ops", Uuid "gist_uuid_ops",
        Enum "gist_enum_ops", Inet "gist_inet_ops", Cidr "gist_cidr_ops", Macaddr "gist_macaddr_ops",
        Macaddr8 "gist_macaddr8_ops", Bit "gist_bit_ops", Varbit "gist_vbit_ops",
    },
    ..AvailableExtension::new("btree_gist", "1.8", "support for indexing common datatypes in GiST")
};

macro_rules! distances {
    ($($operand:ident $result:ident,)*) => {
        &[$(scalar("<->", &[T::$operand; 2], T::$result, |context, args| distance(T::$operand, args, context)).infix(),)*]
    };
}

/// The signatures of the distance operators of `btree_gist`.
static OPERATORS: &[ScalarFunction] = distances! {
    INT2 INT2, INT4 INT4, INT8 INT8, FLOAT4 FLOAT4, FLOAT8 FLOAT8, MONEY MONEY, DATE INT4, TIME INTERVAL,
    TIMESTAMP INTERVAL, TIMESTAMPTZ INTERVAL, INTERVAL INTERVAL, OID OID,
};

fn distance(of: T, args: &[Datum], context: &ValueContext) -> Result<Datum> {
    let are_equal = args[0].compare(&args[1]).is_eq();
    match args {
        // OIDs have no subtraction.
        [Datum::Oid(left), Datum::Oid(right)] => return Ok(Datum::Oid(left.abs_diff(*right))),
        // A subtraction would give NaN or a negative zero for some of these.
        [Datum::Float4(_), _] if are_equal => return Ok(Datum::Float4(0.0)),
        [Datum::Float8(_), _] if are_equal => return Ok(Datum::Float8(0.0)),
        [Datum::Float4(left), Datum::Float4(right)] if left.is_nan() || right.is_nan() => {
            return Ok(Datum::Float4(f32::INFINITY));
        }
        [Datum::Float8(left), Datum::Float8(right)] if left.is_nan() || right.is_nan() => {
            return Ok(Datum::Float8(f64::INFINITY));
        }
        // An infinite time is infinitely far even from itself.
        [Datum::Timestamp(time) | Datum::Timestamptz(time), _] if is_infinite(*time) => {
            return Ok(Datum::Interval(Interval::infinite(true)));
        }
        _ => {}
    }
    let (greater, less) = if args[0].compare(&args[1]).is_lt() { (1, 0) } else { (0, 1) };
    let subtract = Overloads::builtin("-").operator(Some(of), of)?.function;
    subtract.call_with_values(context, &[args[greater].clone(), args[less].clone()], &[of; 2])
}

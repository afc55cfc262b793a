//! `=`, `<>`, `<`, `<=`, `>`, `>=`, for every pair of types that Postgres compares.

use alluvium_base::error::Result;

use super::super::{ScalarFunction, ValueContext};
use super::operator;
use crate::{BaseType, DataType, Datum};

macro_rules! evaluators {
    ($($name:ident: $test:ident;)*) => {
        $(fn $name(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
            Ok(Datum::Bool(args[0].compare(&args[1]).$test()))
        })*
    };
}

evaluators! {
    equal: is_eq;
    not_equal: is_ne;
    less: is_lt;
    less_equal: is_le;
    greater: is_gt;
    greater_equal: is_ge;
}

/// Defines the comparisons of arrays. The element type must support the comparison, unless different dimensions already
/// decide an equality test.
macro_rules! array_evaluators {
    ($($name:ident: $plain:ident $is_equality:literal;)*) => {
        $(fn $name(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
            match args {
                [Datum::Array(left), _] if !$is_equality => left.require_order()?,
                [Datum::Array(left), Datum::Array(right)] if left.dimensions == right.dimensions => left.require_equality()?,
                _ => {}
            }
            $plain(context, args)
        })*
    };
}

array_evaluators! {
    array_equal: equal true;
    array_not_equal: not_equal true;
    array_less: less false;
    array_less_equal: less_equal false;
    array_greater: greater false;
    array_greater_equal: greater_equal false;
}

/// Defines the comparisons among `date`, `timestamp` and `timestamptz`. The operands are first converted to a common
/// type.
macro_rules! mixed_evaluators {
    ($($name:ident: $test:ident;)*) => {
        $(fn $name(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
            let (left, right) = super::widening::common(&args[0], &args[1], context)?;
            Ok(Datum::Bool(left.compare(&right).$test()))
        })*
    };
}

mixed_evaluators! {
    mixed_equal: is_eq;
    mixed_not_equal: is_ne;
    mixed_less: is_lt;
    mixed_less_equal: is_le;
    mixed_greater: is_gt;
    mixed_greater_equal: is_ge;
}

/// The six comparison operators of two operands that [`Datum::compare`] orders.
pub const fn comparisons(operands: &'static [DataType; 2]) -> [ScalarFunction; 6] {
    [
        operator("=", operands, DataType::BOOL, equal),
        operator("<>", operands, DataType::BOOL, not_equal),
        operator("<", operands, DataType::BOOL, less),
        operator("<=", operands, DataType::BOOL, less_equal),
        operator(">", operands, DataType::BOOL, greater),
        operator(">=", operands, DataType::BOOL, greater_equal),
    ]
}

const ANY_ARRAY: DataType = DataType::new(BaseType::AnyArray);
const ANY_ENUM: DataType = DataType::new(BaseType::AnyEnum);

macro_rules! comparisons {
    (same { $($left:ident $right:ident;)* } mixed { $($mixed_left:ident $mixed_right:ident;)* }) => {
        /// Comparison operators.
        pub const OPERATORS: &[ScalarFunction] = &[
            $(
                operator("=", &[DataType::$left, DataType::$right], DataType::BOOL, equal),
                operator("<>", &[DataType::$left, DataType::$right], DataType::BOOL, not_equal),
                operator("<", &[DataType::$left, DataType::$right], DataType::BOOL, less),
                operator("<=", &[DataType::$left, DataType::$right], DataType::BOOL, less_equal),
                operator(">", &[DataType::$left, DataType::$right], DataType::BOOL, greater),
                operator(">=", &[DataType::$left, DataType::$right], DataType::BOOL, greater_equal),
            )*
            $(
                operator("=", &[DataType::$mixed_left, DataType::$mixed_right], DataType::BOOL, mixed_equal).in_zone(),
                operator("<>", &[DataType::$mixed_left, DataType::$mixed_right], DataType::BOOL, mixed_not_equal).in_zone(),
                operator("<", &[DataType::$mixed_left, DataType::$mixed_right], DataType::BOOL, mixed_less).in_zone(),
                operator("<=", &[DataType::$mixed_left, DataType::$mixed_right], DataType::BOOL, mixed_less_equal).in_zone(),
                operator(">", &[DataType::$mixed_left, DataType::$mixed_right], DataType::BOOL, mixed_greater).in_zone(),
                operator(">=", &[DataType::$mixed_left, DataType::$mixed_right], DataType::BOOL, mixed_greater_equal).in_zone(),
            )*
            operator("=", &[DataType::XID, DataType::XID], DataType::BOOL, equal),
            operator("<>", &[DataType::XID, DataType::XID], DataType::BOOL, not_equal),
            operator("=", &[ANY_ARRAY, ANY_ARRAY], DataType::BOOL, array_equal),
            operator("<>", &[ANY_ARRAY, ANY_ARRAY], DataType::BOOL, array_not_equal),
            operator("<", &[ANY_ARRAY, ANY_ARRAY], DataType::BOOL, array_less),
            operator("<=", &[ANY_ARRAY, ANY_ARRAY], DataType::BOOL, array_less_equal),
            operator(">", &[ANY_ARRAY, ANY_ARRAY], DataType::BOOL, array_greater),
            operator(">=", &[ANY_ARRAY, ANY_ARRAY], DataType::BOOL, array_greater_equal),
            operator("=", &[ANY_ENUM, ANY_ENUM], DataType::BOOL, equal),
            operator("<>", &[ANY_ENUM, ANY_ENUM], DataType::BOOL, not_equal),
            operator("<", &[ANY_ENUM, ANY_ENUM], DataType::BOOL, less),
            operator("<=", &[ANY_ENUM, ANY_ENUM], DataType::BOOL, less_equal),
            operator(">", &[ANY_ENUM, ANY_ENUM], DataType::BOOL, greater),
            operator(">=", &[ANY_ENUM, ANY_ENUM], DataType::BOOL, greater_equal),
            operator("=", &[DataType::ANYRANGE, DataType::ANYRANGE], DataType::BOOL, equal),
            operator("<>", &[DataType::ANYRANGE, DataType::ANYRANGE], DataType::BOOL, not_equal),
            operator("<", &[DataType::ANYRANGE, DataType::ANYRANGE], DataType::BOOL, less),
            operator("<=", &[DataType::ANYRANGE, DataType::ANYRANGE], DataType::BOOL, less_equal),
            operator(">", &[DataType::ANYRANGE, DataType::ANYRANGE], DataType::BOOL, greater),
            operator(">=", &[DataType::ANYRANGE, DataType::ANYRANGE], DataType::BOOL, greater_equal),
            operator("=", &[DataType::ANYMULTIRANGE, DataType::ANYMULTIRANGE], DataType::BOOL, equal),
            operator("<>", &[DataType::ANYMULTIRANGE, DataType::ANYMULTIRANGE], DataType::BOOL, not_equal),
            operator("<", &[DataType::ANYMULTIRANGE, DataType::ANYMULTIRANGE], DataType::BOOL, less),
            operator("<=", &[DataType::ANYMULTIRANGE, DataType::ANYMULTIRANGE], DataType::BOOL, less_equal),
            operator(">", &[DataType::ANYMULTIRANGE, DataType::ANYMULTIRANGE], DataType::BOOL, greater),
            operator(">=", &[DataType::ANYMULTIRANGE, DataType::ANYMULTIRANGE], DataType::BOOL, greater_equal),
        ];
    };
}

comparisons! {
    same {
        CITEXT CITEXT; HSTORE HSTORE; INT4RANGE INT4RANGE; INT8RANGE INT8RANGE; NUMRANGE NUMRANGE; DATERANGE DATERANGE; TSRANGE TSRANGE;
        TSTZRANGE TSTZRANGE; INT4MULTIRANGE INT4MULTIRANGE; INT8MULTIRANGE INT8MULTIRANGE;
        NUMMULTIRANGE NUMMULTIRANGE; DATEMULTIRANGE DATEMULTIRANGE; TSMULTIRANGE TSMULTIRANGE;
        TSTZMULTIRANGE TSTZMULTIRANGE;
        BOOL BOOL;
        INT2 INT2; INT2 INT4; INT2 INT8;
        INT4 INT2; INT4 INT4; INT4 INT8;
        INT8 INT2; INT8 INT4; INT8 INT8;
        FLOAT4 FLOAT4; FLOAT4 FLOAT8; FLOAT8 FLOAT4; FLOAT8 FLOAT8;
        NUMERIC NUMERIC;
        TEXT TEXT; BPCHAR BPCHAR; NAME NAME; NAME TEXT; TEXT NAME; INTERNAL_CHAR INTERNAL_CHAR;
        BYTEA BYTEA;
        DATE DATE; TIME TIME; TIMESTAMP TIMESTAMP; TIMESTAMPTZ TIMESTAMPTZ; INTERVAL INTERVAL;
        UUID UUID; JSONB JSONB; OID OID; TID TID; PG_LSN PG_LSN; RECORD RECORD;
        TIMETZ TIMETZ; INET INET; MONEY MONEY; BIT BIT; VARBIT VARBIT;
    }
    mixed {
        DATE TIMESTAMP; DATE TIMESTAMPTZ;
        TIMESTAMP DATE; TIMESTAMP TIMESTAMPTZ;
        TIMESTAMPTZ DATE; TIMESTAMPTZ TIMESTAMP;
    }
}

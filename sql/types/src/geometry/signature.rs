//! [`signatures!`]: tables of functions and operators that are written with Rust's types.

use alluvium_base::error::Result;

use crate::functions::ScalarFunction;
use crate::functions::framework::define::{float8, int4};
use crate::{DataType, Datum};

/// A Rust type that stands for an SQL type as a result.
pub(crate) trait Output {
    const TYPE: DataType;
    fn into_datum(self) -> Datum;
}

/// A Rust type that stands for an SQL type both as a result and as a non-NULL argument.
pub(crate) trait Argument: Output + Sized {
    fn from_datum(value: &Datum) -> Result<Self>;
}

macro_rules! outputs {
    ($($rust:ty: $sql:ident $variant:ident,)*) => {
        $(impl Output for $rust {
            const TYPE: DataType = DataType::$sql;

            fn into_datum(self) -> Datum {
                Datum::$variant(self)
            }
        })*
    };
}

outputs! { bool: BOOL Bool, i32: INT4 Int4, f64: FLOAT8 Float8, }

impl<T: Output> Output for Option<T> {
    const TYPE: DataType = T::TYPE;

    fn into_datum(self) -> Datum {
        self.map_or(Datum::Null, T::into_datum)
    }
}

impl Argument for i32 {
    fn from_datum(value: &Datum) -> Result<Self> {
        int4(value)
    }
}

impl Argument for f64 {
    fn from_datum(value: &Datum) -> Result<Self> {
        float8(value)
    }
}

/// Marks the function as an operator if its name is a symbol.
pub(crate) const fn by_name(function: ScalarFunction) -> ScalarFunction {
    if function.name.as_bytes()[0].is_ascii_alphabetic() { function } else { function.infix() }
}

/// Defines immutable, strict functions. A line is `"name" | "other name" (argument: Type, …) -> Type =
/// expression;`. The expression may use `?`.
macro_rules! signatures {
    ($($($name:literal)|+ ($($arguments:tt)*) -> $result:ty = $body:expr;)*) => {
        $crate::geometry::signature::signatures!(@all $([$($name)+] ($($arguments)*) $result, $body;)*)
    };
    (@all $([$($name:literal)+] $arguments:tt $result:ty, $body:expr;)*) => {
        &[$($($crate::geometry::signature::signatures!(@one $name $arguments $result, $body),)+)*]
    };
    (@one $name:literal ($($argument:ident: $of:ty),+) $result:ty, $body:expr) => {{
        use $crate::geometry::signature::{Argument, Output, by_name};
        let types = &[$(<$of as Output>::TYPE),+];
        by_name($crate::functions::framework::define::scalar($name, types, <$result as Output>::TYPE, |_, args| {
            let [$($argument),+] = args else {
                return Err(alluvium_base::error::SqlError::internal("a call has the wrong number of arguments"));
            };
            $(let $argument = <$of as Argument>::from_datum($argument)?;)+
            let result: $result = $body;
            Ok(result.into_datum())
        }))
    }};
}
pub(crate) use signatures;

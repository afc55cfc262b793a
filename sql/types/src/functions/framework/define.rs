//! Builders of function signatures: [`scalar`] defines an immutable strict function, and modifiers change those
//! properties.

use alluvium_base::error::{Result, SqlError};

use crate::functions::{
    Body, CatalogFunction, Prepare, ScalarFunction, SessionFunction, SnapshotFunction, ValueContext, Volatility,
};
use crate::{Array, BaseType, DataType, Datum, Interval, Numeric};

/// The implementation of a scalar function.
pub(crate) type Eval = fn(&ValueContext, &[Datum]) -> Result<Datum>;

/// Defines an immutable, strict function.
pub const fn scalar(name: &'static str, args: &'static [DataType], result: DataType, eval: Eval) -> ScalarFunction {
    ScalarFunction {
        name,
        operator: false,
        args,
        variadic: false,
        result,
        strict: true,
        volatility: Volatility::Immutable,
        body: Body::Plain(eval),
        prepare: None,
    }
}

/// Defines a stable, strict function that accepts values of any type and also receives their declared types.
pub(crate) const fn typed(
    name: &'static str,
    args: &'static [DataType],
    result: DataType,
    eval: fn(&ValueContext, &[Datum], &[DataType]) -> Result<Datum>,
) -> ScalarFunction {
    stable_with(name, args, result, Body::Typed(eval))
}

/// Defines a stable, strict function that reads the catalog, the current role or the settings.
pub(crate) const fn catalog(tag: CatalogFunction, args: &'static [DataType], result: DataType) -> ScalarFunction {
    stable_with(tag.name(), args, result, Body::Catalog(tag))
}

/// Defines a volatile, strict function that runs queries.
pub(crate) const fn snapshot(
    name: &'static str,
    args: &'static [DataType],
    result: DataType,
    tag: SnapshotFunction,
) -> ScalarFunction {
    stable_with(name, args, result, Body::Snapshot(tag)).volatile()
}

/// Defines a stable, strict function that the session implements.
pub(crate) const fn session(tag: SessionFunction, args: &'static [DataType], result: DataType) -> ScalarFunction {
    stable_with(tag.name(), args, result, Body::Session(tag))
}

/// Defines a stable, strict function with any body.
pub(crate) const fn stable_with(
    name: &'static str,
    args: &'static [DataType],
    result: DataType,
    body: Body,
) -> ScalarFunction {
    let volatility = Volatility::Stable;
    ScalarFunction {
        name,
        operator: false,
        args,
        variadic: false,
        result,
        strict: true,
        volatility,
        body,
        prepare: None,
    }
}

impl ScalarFunction {
    /// Marks the function as stable: its result does not change within a statement.
    pub(crate) const fn stable(self) -> Self {
        Self { volatility: Volatility::Stable, ..self }
    }

    /// Marks the function as stable if an argument is a timestamptz, whose fields depend on the TimeZone setting.
    /// Otherwise the function remains immutable.
    pub(crate) const fn in_zone(mut self) -> Self {
        let mut at = 0;
        while at < self.args.len() {
            if matches!(self.args[at].base, BaseType::Timestamptz) {
                self.volatility = Volatility::Stable;
            }
            at += 1;
        }
        self
    }

    /// Marks the function as volatile: its result may differ from call to call.
    pub const fn volatile(self) -> Self {
        Self { volatility: Volatility::Volatile, ..self }
    }

    /// Marks the function as not strict, so that it is also called with NULL arguments.
    pub const fn nullable(self) -> Self {
        Self { strict: false, ..self }
    }

    /// Marks the function as variadic: its last argument may be repeated any number of times.
    pub const fn variadic(self) -> Self {
        Self { variadic: true, ..self }
    }

    /// Gives a strict function its form for calls in which only the first argument varies.
    pub(crate) const fn prepared(self, prepare: Prepare) -> Self {
        assert!(self.strict, "a prepared function gets no NULL");
        Self { prepare: Some(prepare), ..self }
    }

    /// Marks the function as an operator.
    pub(crate) const fn infix(self) -> Self {
        Self { operator: true, ..self }
    }
}

macro_rules! accessors {
    ($($(#[$doc:meta])* $name:ident -> $type:ty { $($pattern:pat => $value:expr),* $(,)? })*) => {
        $($(#[$doc])*
        pub fn $name(value: &Datum) -> Result<$type> {
            match value {
                $($pattern => Ok($value),)*
                other => Err(unexpected(other)),
            }
        })*
    };
}

/// Creates the error for an argument that does not have the signature's type. This means that the binder has omitted a
/// conversion.
#[cold]
pub fn unexpected(value: &Datum) -> SqlError {
    SqlError::internal(format!("unexpected function argument {value:?}"))
}

accessors! {
    /// The characters of an argument.
    string -> &str { Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text) => text }
    /// Reads an argument as an int4.
    int4 -> i32 { Datum::Int4(value) => *value, Datum::Int2(value) => (*value).into() }
    /// Reads an argument as an int8 (or narrower).
    int8 -> i64 { Datum::Int8(value) => *value, Datum::Int4(value) => (*value).into(), Datum::Int2(value) => (*value).into() }
    /// Reads an argument as an OID.
    oid -> u32 { Datum::Oid(value) => *value }
    /// Reads an argument as a float8.
    float8 -> f64 { Datum::Float8(value) => *value, Datum::Float4(value) => (*value).into() }
    /// Reads an argument as a numeric.
    numeric -> &Numeric { Datum::Numeric(value) => value }
    /// Reads an argument as a bool.
    boolean -> bool { Datum::Bool(value) => *value }
    /// The bytes of a bytea.
    bytea -> &bytes::Bytes { Datum::Bytea(bytes) => bytes }
    /// Reads an argument as an interval.
    interval -> &Interval { Datum::Interval(value) => value }
    /// Reads an argument as an array.
    array -> &Array { Datum::Array(array) => array }
    /// Reads an argument as a jsonb.
    jsonb -> crate::json::JsonRef<'_> { Datum::Jsonb(document) => document.root() }
}

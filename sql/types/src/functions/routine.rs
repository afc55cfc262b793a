//! [`Routine`]: a function, operator or aggregate that is not compiled into the server.

use super::{AggregateState, EvalContext, FunctionKind, FunctionRows, Signature, Volatility};
use crate::error::Result;
use crate::types::{DataType, Datum};

/// One version of a function that the catalog holds. Plans share it, and keep it alive after the catalog has replaced it.
pub struct Routine {
    /// `pg_proc.oid`; of an operator, that of its function.
    pub oid: u32,
    /// The name, or the operator's symbol.
    pub name: String,
    /// Whether `name` is an operator.
    pub operator: bool,
    /// Argument types; the last repeats when `variadic`.
    pub args: Vec<DataType>,
    /// Takes any number of the last argument.
    pub variadic: bool,
    /// Result type; of a set-returning function, that of its first column.
    pub result: DataType,
    /// Returns NULL for a NULL argument, without a call.
    pub strict: bool,
    /// Volatility.
    pub volatility: Volatility,
    /// See [`super::FunctionRef::is_leakproof`].
    pub leakproof: bool,
    /// See [`super::FunctionRef::is_quick`].
    pub quick: bool,
    /// The implementation.
    pub body: RoutineBody,
}

/// A function of evaluated arguments.
pub type RoutineCall<T> = Box<dyn Fn(&EvalContext, &[Datum]) -> Result<T> + Send + Sync>;

/// The implementation of a [`Routine`].
pub enum RoutineBody {
    /// Returns one value.
    Scalar(RoutineCall<Datum>),
    /// Makes an empty state.
    Aggregate(Box<dyn Fn() -> Box<dyn AggregateState> + Send + Sync>),
    /// Returns rows.
    Table {
        /// Names and types of the output columns.
        columns: Vec<(String, DataType)>,
        /// Starts the function.
        open: RoutineCall<FunctionRows>,
    },
}

impl Routine {
    /// The kind of its body.
    pub fn kind(&self) -> FunctionKind {
        match self.body {
            RoutineBody::Scalar(_) => FunctionKind::Scalar,
            RoutineBody::Aggregate(_) => FunctionKind::Aggregate,
            RoutineBody::Table { .. } => FunctionKind::Table,
        }
    }

    /// Its signature.
    #[inline]
    pub fn signature(&self) -> Signature<'_> {
        let Self { operator, variadic, result, strict, volatility, .. } = *self;
        Signature { name: &self.name, operator, args: &self.args, variadic, result, strict, volatility }
    }
}

impl std::fmt::Debug for Routine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}#{}", self.name, self.oid)
    }
}

//! Functions, operators and aggregates: signatures, resolution of calls, and implementations.
//!
//! Built-in functions are entries of static tables, one for each topic ([`framework::registry`]). Others are [`Routine`]s. A call is resolved
//! among the [`Overloads`] that the catalog finds for its name, and bound trees and plans hold the result as a [`FunctionRef`].

pub mod aggregates;
pub mod containers;
pub(crate) mod datetime;
pub mod documents;
mod enumeration;
pub mod extensions;
pub mod framework;
#[cfg(test)]
mod golden_tests;
pub(crate) mod hash;
mod input;
mod misc;
mod network;
pub(crate) mod numbers;
mod operators;
pub mod strings;
pub mod system;
pub mod type_functions;
mod uuids;

pub use aggregates::basic::InlineState;
use alluvium_base::error::Result;
pub use containers::range::construct_range;
pub use datetime::extract::unit_name;
pub use documents::document_path::DocumentPath;
pub use documents::json::members as json_members;
pub use documents::json_build::{to_jsonb, write_json};
pub use documents::json_member::{json_member_value, member_function};
pub use documents::jsonpath::path_pattern;
pub use framework::context::{Dispatcher, EvalContext, HeldTypes, Lookups, ValueContext, ValueSetting, VectorSettings};
pub use framework::format_settings::{FormatSettings, Formats};
pub use framework::intrinsic::{Comparison, Intrinsic, Position};
pub use framework::overloads::Overloads;
pub use framework::polymorphic::Polymorphic;
pub use framework::prepared::{Prepare, PreparedFunction};
pub use framework::reach::Reach;
pub use framework::reference::{AggregateRef, Builtin, FunctionKind, FunctionRef, Signature, TableFunctionRef};
pub use framework::resolve::{Resolved, common_type};
pub use framework::routine::{AggregateSteps, Routine, RoutineBody, RoutineSite};
pub use framework::value_test::ValueTest;
pub use hash::{has_partition_hash, partition_hash};
pub use misc::{defined_field_function, domain_function, field_assignment, field_function, row_null_test};
pub use numbers::random::Generator;
pub use operators::comparison::comparisons;
pub use operators::datetime::{add_intervals, date_to_timestamp, divide_interval, scale_interval};
pub use operators::other::{concatenate_arrays, with_element};
pub use operators::text::like;
pub use operators::widening::widening;
pub use strings::string::quote_literal;
pub use system::administration::NAME_CHARACTER;
pub use system::hierarchy::{
    MEMBER_LOCATOR, MEMBER_POSITION, MEMBER_TABLE, member_locator, member_locator_of, split_member_locator,
};
pub use system::locator::{HIDDEN_ARGUMENT, ROW_POSITION, ROW_WRITER, split_locator};
pub use system::session::IDENTITY_NEXT;
pub use system::tags::{CatalogFunction, SessionFunction, SessionTable, SnapshotFunction, SnapshotTable, ViewColumn};

use crate::data_type::custom::Elements;
use crate::{BaseType, DataType, Datum, Row};

/// Order of day, month and year in ambiguous dates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

/// Volatility, as in `pg_proc.provolatile`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[allow(missing_docs)]
pub enum Volatility {
    Immutable,
    Stable,
    Volatile,
}

/// A built-in scalar function or operator with one signature.
pub struct ScalarFunction {
    /// Name as in `pg_proc`, or the operator's symbol.
    pub name: &'static str,
    /// Whether `name` is an operator.
    pub operator: bool,
    /// Argument types; the last repeats when `variadic`.
    pub args: &'static [DataType],
    /// Takes any number of the last argument.
    pub variadic: bool,
    /// Result type (polymorphic ones are resolved per call into `Expr::Call::data_type`).
    pub result: DataType,
    /// NULL in, NULL out, without a call.
    pub strict: bool,
    /// Volatility.
    pub volatility: Volatility,
    pub body: Body,
    /// The faster form of the function for calls in which only the first argument varies.
    pub prepare: Option<Prepare>,
}

/// The implementation of a scalar function. Arguments are as many as the call has. The variant decides the [`Reach`].
#[derive(Clone, Copy)]
pub enum Body {
    /// A function that needs only the argument values.
    Plain(fn(&ValueContext, &[Datum]) -> Result<Datum>),
    /// A function that accepts arguments of any type, and therefore also receives their declared types. For example, a
    /// regclass is stored as an OID but prints as a name.
    Typed(fn(&ValueContext, &[Datum], &[DataType]) -> Result<Datum>),
    /// A function that implements many signatures, and therefore also receives the signature that was called.
    Declared(fn(&ValueContext, &[Datum], &ScalarFunction) -> Result<Datum>),
    /// A function that also reads the catalog, the current role or the settings.
    Catalog(CatalogFunction),
    /// A function that also runs queries.
    Snapshot(SnapshotFunction),
    /// The check of a value against the domain whose OID is the second argument. The constraints may call routines.
    DomainCheck(Elements),
    /// A function that uses the state of the session or of its server.
    Session(SessionFunction),
}

/// A built-in aggregate with one signature.
pub struct AggregateFunction {
    /// Name.
    pub name: &'static str,
    /// Argument types; empty for `count(*)`.
    pub args: &'static [DataType],
    /// Result type.
    pub result: DataType,
    /// Makes an empty state.
    pub state: fn() -> Box<dyn AggregateState>,
}

/// State of one aggregate over one group. A built-in aggregate reaches only values.
pub trait AggregateState: Send + std::any::Any {
    /// Receives the declared types of the arguments, before the first row.
    fn declare(&mut self, _types: &[DataType]) {}
    /// Passes the number of rows whose last argument is not NULL to an aggregate over sorted input, before the first
    /// row.
    fn expect_values(&mut self, _count: usize) {}
    /// Takes one row's arguments, NULLs included.
    fn update(&mut self, context: &ValueContext, args: &[Datum]) -> Result<()>;
    /// Loads sums that another engine has computed, instead of reading rows. For [`Intrinsic::Variance`], they are the
    /// count, the sum and the sum of squares. For floats, the squares are those of the deviations from the mean. For
    /// [`Intrinsic::Regression`], these three values for Y are followed by the two sums for X and the sum of the
    /// deviations' products. Other aggregates return an internal error.
    fn restore(&mut self, sums: &[Datum]) -> Result<()> {
        Err(operators::mistyped("the state of an aggregate", sums))
    }
    /// The result. The state is not used afterwards, unless it is [`AggregateState::resumable`].
    fn finish(&mut self, context: &ValueContext) -> Result<Datum>;
    /// Whether more rows may be taken after `finish`: window frames that only grow are then folded once.
    fn resumable(&self) -> bool {
        false
    }
    /// Returns whether the state supports [`AggregateState::merge`]. Sums of floats do not, because their rounding depends on
    /// the order of the additions.
    fn is_mergeable(&self) -> bool {
        false
    }
    /// Takes the rows that another state of the same aggregate has taken. The result is exactly as if they had been passed to
    /// [`AggregateState::update`] in their order.
    fn merge(&mut self, _context: &ValueContext, _later: &dyn AggregateState) -> Result<()> {
        Err(operators::mistyped("the merge of an aggregate", &[]))
    }
    /// Returns a copy of the state that needs no box, if the state has such a form.
    fn to_inline(&self) -> Option<InlineState> {
        None
    }
    /// Returns the least number of bytes that a row adds to the result. A result that is too large can so be refused while its
    /// rows are put aside.
    fn least_added_bytes(&self, _args: &[Datum]) -> usize {
        0
    }
    /// Rough bytes held, for the memory limit.
    fn memory_bytes(&self) -> usize {
        64
    }
}

impl dyn AggregateState {
    /// Returns the state as its concrete type, or an internal error if it has another type.
    pub(crate) fn downcast<S: AggregateState>(&self) -> Result<&S> {
        (self as &dyn std::any::Any).downcast_ref().ok_or_else(|| operators::mistyped("the merge of an aggregate", &[]))
    }
}

/// Rows of a set-returning function, made as they are asked for.
pub type FunctionRows = Box<dyn Iterator<Item = Result<Row>> + Send>;

/// A built-in set-returning function.
pub struct TableFunction {
    /// Name.
    pub name: &'static str,
    /// Argument types.
    pub args: &'static [DataType],
    /// Output columns.
    pub columns: &'static [(&'static str, DataType)],
    pub body: TableBody,
}

/// The implementation of a set-returning function. Rows are produced on demand. The variant decides the [`Reach`].
#[derive(Clone, Copy)]
pub enum TableBody {
    /// A function that needs only the argument values.
    Plain(fn(&ValueContext, &[Datum]) -> Result<FunctionRows>),
    /// A function that also runs queries.
    Snapshot(SnapshotTable),
    /// A function that uses the state of the session or of its server.
    Session(SessionTable),
}

macro_rules! named_debug {
    ($($name:ident),*) => {
        $(impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, "{}", self.name)
            }
        })*
    };
}
named_debug!(ScalarFunction, AggregateFunction, TableFunction);

/// The placeholder for an arbitrary type in polymorphic signatures.
pub const ANY: DataType = DataType::new(BaseType::Unknown);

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

use std::any::Any;
use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

pub use aggregates::basic::InlineState;
use alluvium_base::error::Result;
use alluvium_storage::row::RowVersion;
pub use containers::range::construct_range;
pub use datetime::extract::unit_name;
pub use documents::document_path::DocumentPath;
pub use documents::json_build::to_jsonb;
pub use documents::json_member::member_function;
pub use documents::jsonpath::path_pattern;
pub use framework::format_settings::{FormatSettings, Formats};
pub use framework::intrinsic::{Comparison, Intrinsic, Position};
pub use framework::overloads::Overloads;
pub use framework::polymorphic::Polymorphic;
pub use framework::reference::{AggregateRef, Builtin, FunctionKind, FunctionRef, Signature, TableFunctionRef};
pub use framework::resolve::{Resolved, common_type};
pub use framework::routine::{AggregateSteps, Routine, RoutineBody};
pub use framework::value_test::ValueTest;
pub use hash::{has_partition_hash, partition_hash};
pub use misc::{defined_field_function, domain_function, field_assignment, field_function, row_null_test};
pub use numbers::random::Generator;
pub use operators::comparison::comparisons;
pub use operators::datetime::{add_intervals, date_to_timestamp, divide_interval, scale_interval};
pub use operators::other::{concatenate_arrays, with_element};
pub use operators::text::like;
pub use operators::widening::widening;
pub use system::administration::NAME_CHARACTER;
pub use system::hierarchy::{
    MEMBER_LOCATOR, MEMBER_POSITION, MEMBER_TABLE, member_locator, member_locator_of, split_member_locator,
};
pub use system::locator::{HIDDEN_ARGUMENT, ROW_POSITION, ROW_WRITER, split_locator};
pub use system::session::IDENTITY_NEXT;
pub use system::session_function::SessionFunction;

use crate::data_type::custom::Elements;
use crate::datetime::DateStyle;
use crate::text::encoding::Encoding;
use crate::{BaseType, DataType, Datum, Row, RowType, TypeLookup};

/// The context in which functions are evaluated. The session fills it once a statement.
#[derive(Clone)]
pub struct EvalContext {
    /// `transaction_timestamp()`: microseconds since 2000-01-01 UTC.
    pub transaction_timestamp_us: i64,
    /// `statement_timestamp()`.
    pub statement_timestamp_us: i64,
    /// Reads the clock (`clock_timestamp()`), microseconds since 2000-01-01 UTC.
    pub clock: Arc<dyn Fn() -> i64 + Send + Sync>,
    /// The settings that the text of values depends on.
    pub formats: FormatSettings,
    /// The client's encoding, which text is converted from and to.
    pub encoding: Encoding,
    /// The catalog, once it has been asked for: see [`EvalContext::types`].
    pub known_catalog: OnceLock<Option<Arc<dyn TypeLookup>>>,
    /// The buffer for the intermediate text of output functions and casts.
    pub scratch: crate::text::Scratch,
    /// Functions that need the session, the catalog or the store (nextval, current_user, pg_get_indexdef …).
    pub session: Arc<dyn SessionFunctions>,
    /// The running statement, if it calls routines: STABLE and IMMUTABLE ones read through it.
    pub statement: Option<alluvium_base::store::Statement>,
}

impl EvalContext {
    /// TimeZone setting.
    #[inline]
    pub fn time_zone(&self) -> Cow<'_, jiff::tz::TimeZone> {
        match self.formats.now() {
            Cow::Borrowed(formats) => Cow::Borrowed(&formats.time_zone),
            Cow::Owned(formats) => Cow::Owned(formats.time_zone),
        }
    }

    /// DateStyle setting.
    pub fn date_style(&self) -> DateStyle {
        let formats = self.formats.now();
        DateStyle { format: formats.date_format, order: formats.date_order }
    }

    /// Returns a copy of this context with the settings of `later`. This is for a query that continues in a later
    /// statement, as a cursor does.
    pub fn with_settings_of(&self, later: &Self) -> Self {
        Self { known_catalog: self.known_catalog.clone(), statement: self.statement.clone(), ..later.clone() }
    }

    /// Returns the schemas in which unqualified names are looked up. Without a session there are none: only built-in objects are
    /// found by such names, and all others are printed with their schemas.
    pub fn search_path(&self) -> Vec<String> {
        self.session.system_information().map_or_else(|_| Vec::new(), |session| session.search_path())
    }

    /// Returns the catalog, for looking up user-defined types. A statement always sees the same catalog, regardless of
    /// concurrent commits.
    pub fn types(&self) -> Option<&dyn TypeLookup> {
        self.known_catalog.get_or_init(|| self.session.types_catalog()).as_deref()
    }
}

/// Order of day, month and year in ambiguous dates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum DateOrder {
    #[default]
    Mdy,
    Dmy,
    Ymd,
}

/// Functions whose answer depends on session, catalog or store. Called with evaluated arguments;
/// their signatures are in the same registry as all others ([`Body::Session`]).
///
/// No method has a default body. Each kind of context states what it answers and what it refuses.
pub trait SessionFunctions: Send + Sync {
    /// Calls the function. Arguments have the types of the signature.
    fn call(&self, function: SessionFunction, args: &[Datum], context: &EvalContext) -> Result<Datum>;
    /// Calls a function that returns one record. `None` stands for a record of NULLs.
    fn call_for_record(&self, function: SessionFunction, args: &[Datum], context: &EvalContext) -> Result<Option<Row>>;
    /// Runs a function of the catalog that returns one value.
    fn call_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], context: &EvalContext) -> Result<Datum>;
    /// Runs a user-defined function, and returns its rows.
    fn open_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], context: &EvalContext) -> Result<FunctionRows>;
    /// Checks the body of a routine that has just been created.
    fn validate_function(self: Arc<Self>, oid: u32) -> Result<()>;
    /// Records that the binder has found catalog functions under a name. The plan then depends on all functions of that
    /// name.
    fn functions_were_read(&self, name: &str);
    /// Name → OID for regclass input; None when there is no such relation.
    fn relation_oid(&self, name: &str) -> Result<Option<u32>>;
    /// OID → name for regclass output, qualified where the search path would not find it.
    fn relation_name(&self, oid: u32) -> Option<String>;
    /// Returns the catalog, for looking up user-defined types. During planning, the access is recorded.
    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>>;
    /// Checks a value against the constraints of a domain, or of an array type's element domain. A violation raises
    /// 23502 or 23514.
    fn check_domain(&self, value: &Datum, domain: u32, elements: Elements, context: &EvalContext) -> Result<()>;
    /// Whether the CHECK constraints of a domain with this owner are evaluated. They are not while a superuser restores the definitions
    /// of a role whose rights that owner lacks, or while `alluvium.check_constraints` is off.
    fn checks_domains_of(&self, owner: u32) -> Result<bool>;
    /// The session's generator of random numbers, which `setseed` starts.
    fn generator(&self) -> Option<&Generator>;
    /// Records that a value depended on the transaction's time, as `'now'` and `'today'` do. A plan that contains such
    /// a value is not cached.
    fn clock_was_read(&self);
    /// Returns how often a read of the clock has been recorded with [`Self::clock_was_read`].
    fn clock_reads(&self) -> u64;
    /// Starts a query that cannot write, at the snapshot of the calling statement. Returns its columns and its rows.
    fn open_query(self: Arc<Self>, sql: &str, context: &EvalContext) -> Result<(RowType, FunctionRows)>;
    /// `work_mem` in bytes, and the space for temporary files beyond it.
    fn sort_space(&self) -> Result<(usize, Arc<alluvium_storage::spill::SpillSpace>)>;
    /// The settings of vector indexes.
    fn vector_settings(&self) -> VectorSettings;
    /// The rows of `alluvium_check_routine`.
    fn check_routine(self: Arc<Self>, routine: u32, context: &EvalContext) -> Result<Vec<Row>>;
    /// The session's interrupt, for threads that work for its statement.
    fn interrupt(&self) -> Option<&alluvium_base::interrupt::Interrupt>;
    /// The version of a row that the running transaction inserts. Its revision exceeds those of the
    /// [removed rows](Self::note_removed_row), so that a key that is used again gets another `ctid`.
    fn new_row_version(&self) -> Result<RowVersion>;
    /// Notes that the running transaction deletes a row, or moves it to another key.
    fn note_removed_row(&self, version: RowVersion) -> Result<()>;
    /// Returns the session's 6-byte aliases for tids that are too wide for PostgreSQL's type.
    fn tid_aliases(&self) -> Option<&crate::TidAliases>;
    /// Returns whether the session restores a dump or applies replicated changes. Its input may then contain the aliases of
    /// another server's tids.
    fn loads_foreign_data(&self) -> bool;
    /// Sends a NOTICE to the client, if there is one.
    fn notice(&self, notice: alluvium_base::error::SqlError);
    /// Sends a WARNING to the client, unless the session has sent one with this message. The session keeps each message, so there
    /// must be few of them.
    fn warn_once(&self, warning: alluvium_base::error::SqlError);
    /// Fails with 42501 if a name is qualified by a schema that the current role may not use.
    fn require_schema_usage(&self, name: &str) -> Result<()>;
    /// Name → OID of a schema (regnamespace) or a role (regrole). The name is already parsed.
    fn object_oid(&self, kind: BaseType, name: &str) -> Result<Option<u32>>;
    /// OID → name of a schema or a role.
    fn object_name(&self, kind: BaseType, oid: u32) -> Option<String>;
    /// Runs `run` with the rights of `owner`, as a security-restricted operation.
    fn as_owner(&self, owner: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()>;
    /// Runs `run` with the rights of `owner`, as a security-restricted operation, to evaluate index expressions. This
    /// is used where a query or a DELETE computes the index entry of a stored row.
    fn as_index_owner(&self, owner: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()>;
    /// Fails with 42501 inside [`SessionFunctions::as_owner`]. Call this for an `action` whose effect would outlast the
    /// restricted operation.
    fn require_unrestricted(&self, action: &str) -> Result<()>;

    /// Returns the OID of the extension whose script is running, if any.
    fn scripted_extension(&self) -> Option<u32>;
    /// Waits a few seconds for the sessions of another database to end, terminating them if `force`. Returns how many remain.
    fn vacate_database(&self, database: u32, force: bool) -> Result<usize>;
    /// The rows of `alluvium_check`: of one relation, or of everything.
    fn check(&self, relation: Option<u32>, context: &EvalContext) -> Result<Vec<Row>>;
    /// Runs a check of the extension `amcheck`, and returns a message for each problem.
    fn verify(&self, call: extensions::amcheck::Verification, context: &EvalContext) -> Result<Vec<String>>;
    /// Returns the rows of `pgrowlocks` for the table with this OID.
    fn locked_rows(&self, table: u32) -> Result<Vec<Row>>;
    /// Passes a request to the service that has registered its type. Returns `None` if no service has done so.
    /// [`EvalContext::ask_service`] is the typed form of this method.
    fn ask_service(
        self: Arc<Self>,
        request: &dyn Any,
        args: &[Datum],
        context: &EvalContext,
    ) -> Result<Option<Box<dyn Any>>>;
    /// Returns the role, the settings and the other state that is not in the catalog. Fails without a session.
    fn system_information(&self) -> Result<&dyn system::information::SystemInformation>;
}

impl dyn SessionFunctions {
    /// Returns an error if the statement was cancelled or has timed out. Functions that can run for a long time call
    /// this regularly.
    pub fn check_interrupt(&self) -> Result<()> {
        self.interrupt().map_or(Ok(()), alluvium_base::interrupt::Interrupt::check)?;
        // A thread of the columnar engine also works for its part.
        alluvium_base::supervision::poll()
    }
}

/// The settings that vector indexes obey.
#[derive(Clone, Copy, Debug)]
pub struct VectorSettings {
    /// The setting `hnsw.ef_search`.
    pub ef_search: u32,
    /// The setting `ivfflat.probes`.
    pub probes: u32,
    /// The setting `maintenance_work_mem`.
    pub build_bytes: usize,
}

impl Default for VectorSettings {
    fn default() -> Self {
        Self { ef_search: 40, probes: 1, build_bytes: 64 << 20 }
    }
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
}

/// The implementation of a scalar function. Arguments are as many as the call has.
#[derive(Clone, Copy)]
pub enum Body {
    /// A function that needs only the argument values.
    Plain(fn(&EvalContext, &[Datum]) -> Result<Datum>),
    /// A function that accepts arguments of any type, and therefore also receives their declared types. For example, a
    /// regclass is stored as an OID but prints as a name.
    Typed(fn(&EvalContext, &[Datum], &[DataType]) -> Result<Datum>),
    /// A function that implements many signatures, and therefore also receives the signature that was called.
    Declared(fn(&EvalContext, &[Datum], &ScalarFunction) -> Result<Datum>),
    /// A function that [`SessionFunctions::call`] implements.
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

/// State of one aggregate over one group.
pub trait AggregateState: Send + std::any::Any {
    /// Receives the declared types of the arguments, before the first row.
    fn declare(&mut self, _types: &[DataType]) {}
    /// Passes the number of rows whose last argument is not NULL to an aggregate over sorted input, before the first
    /// row.
    fn expect_values(&mut self, _count: usize) {}
    /// Takes one row's arguments, NULLs included.
    fn update(&mut self, context: &EvalContext, args: &[Datum]) -> Result<()>;
    /// Loads sums that another engine has computed, instead of reading rows. For [`Intrinsic::Variance`], they are the
    /// count, the sum and the sum of squares. For floats, the squares are those of the deviations from the mean. For
    /// [`Intrinsic::Regression`], these three values for Y are followed by the two sums for X and the sum of the
    /// deviations' products. Other aggregates return an internal error.
    fn restore(&mut self, sums: &[Datum]) -> Result<()> {
        Err(operators::mistyped("the state of an aggregate", sums))
    }
    /// The result. The state is not used afterwards, unless it is [`AggregateState::resumable`].
    fn finish(&mut self, context: &EvalContext) -> Result<Datum>;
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
    fn merge(&mut self, _context: &EvalContext, _later: &dyn AggregateState) -> Result<()> {
        Err(operators::mistyped("the merge of an aggregate", &[]))
    }
    /// Returns a copy of the state that needs no box, if the state has such a form.
    fn to_inline(&self) -> Option<InlineState> {
        None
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
    /// Starts the function. Rows are produced on demand.
    pub open: fn(&EvalContext, &[Datum]) -> Result<FunctionRows>,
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

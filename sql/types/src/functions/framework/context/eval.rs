//! [`EvalContext`]: the whole context of a statement, in which any function can be called.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::Result;
use alluvium_base::interrupt::Interrupt;
use alluvium_base::store::Statement;

use super::values::{Purpose, Source};
use super::{HeldTypes, Lookups, ValueContext};
use crate::data_type::custom::Elements;
use crate::functions::{
    CatalogFunction, Formats, FunctionRows, Reach, Routine, RoutineSite, SessionFunction, SessionTable,
    SnapshotFunction, SnapshotTable,
};
use crate::text::encoding::Encoding;
use crate::{DataType, Datum, TypeLookup};

/// The way from a call to a body that is in a crate above this one. It has one implementation, in `sql/catalog/src/reach/`, which
/// gives each body the context of its tag. The caller has checked that the context has the reach of the call.
pub trait Dispatcher: Any + Send + Sync {
    /// Returns the answers that the input and output of values need.
    fn lookups(&self) -> &dyn Lookups;
    /// Calls a function that reaches the catalog.
    fn call_with_catalog(&self, function: CatalogFunction, args: &[Datum], eval: &EvalContext) -> Result<Datum>;
    /// Calls a function that reaches the snapshot.
    fn call_with_snapshot(&self, function: SnapshotFunction, args: &[Datum], eval: &EvalContext) -> Result<Datum>;
    /// Starts a set-returning function that reaches the snapshot.
    fn open_with_snapshot(&self, function: SnapshotTable, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows>;
    /// Calls a function that reaches the session.
    fn call_with_session(&self, function: SessionFunction, args: &[Datum], eval: &EvalContext) -> Result<Datum>;
    /// Starts a set-returning function that reaches the session.
    fn open_with_session(&self, function: SessionTable, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows>;
    /// Runs a user-defined function that returns one value.
    fn call_routine(
        &self,
        routine: &Routine,
        args: &[Datum],
        eval: &EvalContext,
        site: Option<&mut RoutineSite>,
    ) -> Result<Datum>;
    /// Runs a user-defined function, and returns its rows.
    fn open_routine(&self, routine: &Routine, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows>;
    /// Checks a value against the constraints of a domain, or of an array type's element domain.
    fn check_domain(&self, value: &Datum, domain: u32, elements: Elements, eval: &EvalContext) -> Result<()>;
}

/// The context in which expressions are evaluated. The session fills it once a statement.
///
/// It does not implement `DerefMut`, because a function could then put its own [`ValueContext`] into one.
#[derive(Clone)]
pub struct EvalContext(pub(super) ValueContext);

impl std::ops::Deref for EvalContext {
    type Target = ValueContext;

    #[inline]
    fn deref(&self) -> &ValueContext {
        &self.0
    }
}

impl EvalContext {
    /// Creates the context of a session's statement. Its timestamps are 0 until [`Self::set_timestamps`] is called.
    #[inline]
    pub fn new(
        session: Arc<dyn Dispatcher>,
        clock: Arc<dyn Fn() -> i64 + Send + Sync>,
        formats: Formats,
        encoding: Encoding,
    ) -> Self {
        Self(ValueContext::new(Source::Session(session), clock, formats, encoding))
    }

    /// Creates a context in UTC, at 2000-01-01, with default settings and no session. It reaches only values.
    pub fn detached() -> Self {
        Self(ValueContext::detached())
    }

    /// Creates a context that has no session, but knows the user-defined types of a catalog.
    pub fn detached_with(types: Option<Arc<dyn TypeLookup>>) -> Self {
        Self(ValueContext { source: Source::Detached(types), ..ValueContext::detached() })
    }

    /// Returns a copy for planning. It reaches the catalog, and so fails instead of running a routine, a query or a domain check.
    pub fn without_code(&self) -> Self {
        self.restricted_to(Purpose::Planning)
    }

    /// Returns a copy that runs no user code, like [`Self::without_code`], and also sends no notices.
    pub fn without_effects(&self) -> Self {
        self.restricted_to(Purpose::Estimate)
    }

    fn restricted_to(&self, purpose: Purpose) -> Self {
        Self(ValueContext { purpose: purpose.max(self.0.purpose), statement: None, ..self.0.clone() })
    }

    /// Confines the context to a query that the primary has forwarded. It then reaches the snapshot, and any use of the session
    /// declines the query.
    pub fn confine_to_forwarded_query(&mut self) {
        self.0.is_forwarded = true;
    }

    /// Returns a copy with the settings of `later`. This is for a query that continues in a later statement, as a cursor does.
    pub fn with_settings_of(&self, later: &Self) -> Self {
        let known_catalog = self.0.known_catalog.clone();
        let first_catalog = self.0.first_catalog.clone();
        let statement = self.0.statement.clone();
        Self(ValueContext { known_catalog, first_catalog, statement, ..later.0.clone() })
    }

    /// Returns a copy with other formats.
    pub fn with_formats(&self, formats: Formats) -> Self {
        Self(ValueContext { formats: formats.into(), ..self.0.clone() })
    }

    /// Returns a copy with another client encoding.
    pub fn with_encoding(&self, encoding: Encoding) -> Self {
        Self(ValueContext { encoding, ..self.0.clone() })
    }

    /// Returns a copy that looks up user-defined types in `types`.
    pub fn with_types(&self, types: Arc<dyn TypeLookup>) -> Self {
        Self(ValueContext {
            known_catalog: OnceLock::from(Some(HeldTypes::Shared(types))),
            first_catalog: OnceLock::new(),
            ..self.0.clone()
        })
    }

    pub(super) fn with_text_semantics(self, semantics: crate::collation::TextSemantics) -> Self {
        Self(ValueContext { text_semantics: Some(semantics), ..self.0 })
    }

    /// Returns a copy that asks the session for its catalog again, and so sees the changes of the running statement.
    pub fn with_newest_types(&self) -> Self {
        Self(ValueContext { known_catalog: OnceLock::new(), first_catalog: OnceLock::new(), ..self.0.clone() })
    }

    /// Makes this context ask the session for its catalog again.
    #[inline]
    pub fn forget_types(&mut self) {
        self.0.known_catalog.take();
        self.0.first_catalog.take();
    }

    /// Sets `transaction_timestamp()` and `statement_timestamp()`.
    #[inline]
    pub fn set_timestamps(&mut self, transaction_us: i64, statement_us: i64) {
        self.0.transaction_timestamp_us = transaction_us;
        self.0.statement_timestamp_us = statement_us;
    }

    /// Returns the running statement, if it calls routines. STABLE and IMMUTABLE ones read through it.
    #[inline]
    pub fn statement(&self) -> Option<&Statement> {
        self.0.statement.as_ref()
    }

    /// Sets the running statement.
    #[inline]
    pub fn set_statement(&mut self, statement: Option<Statement>) {
        self.0.statement = statement;
    }

    /// Returns the session's interrupt, if there is a session.
    pub fn interrupt(&self) -> Option<&Interrupt> {
        self.0.lookups()?.interrupt()
    }

    /// Returns the way to the session. Fails with 0A000 if the context lacks `reach`.
    #[inline]
    pub fn dispatcher(&self, reach: Reach) -> Result<&dyn Dispatcher> {
        self.0.require(reach, None)
    }

    /// Returns the way to the body of a function. Fails with 0A000 if the context lacks `reach`.
    #[inline]
    pub(in crate::functions::framework) fn dispatcher_of(
        &self,
        function: &str,
        reach: Reach,
    ) -> Result<&dyn Dispatcher> {
        // The planner asks for the role, but it must not call a function that does. Its plan may serve other roles.
        self.0.require(reach.max(Reach::Snapshot), Some(function))
    }

    /// Checks a value as [`ValueContext::check_domain`] does, but without a copy of the context.
    pub fn check_domain(&self, value: &Datum, data_type: DataType) -> Result<()> {
        if !data_type.has_domain() {
            return Ok(());
        }
        self.check_domain_by_oid(value, data_type.declared_oid(), Elements::Unchecked)
    }

    pub(in crate::functions::framework) fn check_domain_by_oid(
        &self,
        value: &Datum,
        domain: u32,
        elements: Elements,
    ) -> Result<()> {
        self.dispatcher(Reach::Snapshot)?.check_domain(value, domain, elements, self)
    }
}

//! [`ValueContext`]: the context of the input and output of values, and of every function that needs no more.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::store::Statement;

use super::{Dispatcher, EvalContext, HeldTypes, Lookups, ValueSetting, VectorSettings};
use crate::collation::TextSemantics;
use crate::data_type::custom::Elements;
use crate::datetime::DateStyle;
use crate::functions::{FormatSettings, Formats, Reach};
use crate::text::encoding::Encoding;
use crate::text::split_qualified_name;
use crate::{BaseType, DataType, Datum, Record, RowType, TidAliases, TypeLookup};

/// The reason for declining a forwarded query that has used state of the session.
const READS_STATE: &str = "the query uses state that only the primary has";

/// The formats, the time and the names of objects, as one statement sees them.
///
/// The private fields lead to the session. No public method hands them out, or makes an [`EvalContext`] that has them.
#[derive(Clone)]
pub struct ValueContext {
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
    /// The buffer for the intermediate text of output functions and casts.
    pub scratch: crate::text::Scratch,
    /// The catalog, once it has been asked for: see [`ValueContext::types`].
    pub(super) known_catalog: OnceLock<Option<HeldTypes>>,
    /// The catalog with which the statement has begun: see [`ValueContext::first_types`].
    pub(super) first_catalog: OnceLock<Option<HeldTypes>>,
    /// The behaviour of text, in a context that belongs to a database but must not hold its catalog.
    pub(super) text_semantics: Option<TextSemantics>,
    pub(super) source: Source,
    pub(super) purpose: Purpose,
    /// Whether the primary has forwarded the query to this compute.
    pub(super) is_forwarded: bool,
    /// The running statement, if it calls routines: STABLE and IMMUTABLE ones read through it.
    pub(super) statement: Option<Statement>,
}

/// The source of the answers that a context does not hold itself.
#[derive(Clone)]
pub(super) enum Source {
    /// There is no session. The context knows at most the user-defined types of a catalog.
    Detached(Option<Arc<dyn TypeLookup>>),
    Session(Arc<dyn Dispatcher>),
}

/// The work that a context is for. Each purpose allows less than the one before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    Execution,
    /// Planning, which runs no code that a user has written.
    Planning,
    /// An estimate, whose values do not become part of the statement. The session gets no notices, and records no dependencies.
    Estimate,
}

impl ValueContext {
    /// Creates a context in UTC, at 2000-01-01, with default settings and no session.
    pub fn detached() -> Self {
        Self::new(Source::Detached(None), Arc::new(|| 0), Formats::default(), Encoding::default())
    }

    #[inline]
    pub(super) fn new(
        source: Source,
        clock: Arc<dyn Fn() -> i64 + Send + Sync>,
        formats: Formats,
        encoding: Encoding,
    ) -> Self {
        Self {
            transaction_timestamp_us: 0,
            statement_timestamp_us: 0,
            clock,
            formats: formats.into(),
            encoding,
            scratch: Default::default(),
            known_catalog: OnceLock::new(),
            first_catalog: OnceLock::new(),
            text_semantics: None,
            source,
            purpose: Purpose::Execution,
            is_forwarded: false,
            statement: None,
        }
    }

    /// Returns a context without a session that knows the same user-defined types as this one. Stored expressions are
    /// bound and evaluated in it, so that their results do not depend on a session.
    pub fn without_session(&self) -> EvalContext {
        EvalContext::detached_with(self.newest_types())
    }

    /// Returns the TimeZone setting.
    #[inline]
    pub fn time_zone(&self) -> Cow<'_, jiff::tz::TimeZone> {
        match self.formats.now() {
            Cow::Borrowed(formats) => Cow::Borrowed(&formats.time_zone),
            Cow::Owned(formats) => Cow::Owned(formats.time_zone),
        }
    }

    /// Returns the DateStyle setting.
    pub fn date_style(&self) -> DateStyle {
        let formats = self.formats.now();
        DateStyle { format: formats.date_format, order: formats.date_order }
    }

    /// Returns the catalog, for looking up user-defined types. A statement always sees the same catalog, regardless of
    /// concurrent commits.
    pub fn types(&self) -> Option<&dyn TypeLookup> {
        self.known_catalog.get_or_init(|| self.hold_newest_types()).as_deref()
    }

    /// Returns the behaviour of text in the context's database. A context that belongs to no database has that of a new one.
    pub fn text_semantics(&self) -> Result<TextSemantics> {
        match (self.types(), &self.source) {
            (Some(catalog), _) => Ok(catalog.text_semantics()),
            (None, Source::Detached(_)) => Ok(self.text_semantics.unwrap_or(TextSemantics::DEFAULT)),
            (None, Source::Session(_)) => Err(SqlError::internal("the text version of the database cannot be read")),
        }
    }

    /// Returns a context that has neither a session nor a catalog, but treats text as this one does. The catalog can cache it.
    pub fn without_catalog(&self) -> Result<EvalContext> {
        Ok(EvalContext::detached().with_text_semantics(self.text_semantics()?))
    }

    /// Records the catalog with which the statement begins. A statement that runs within another one, and shares its context, keeps the
    /// catalog of that one.
    #[inline]
    pub fn begin_with(&self, catalog: &(impl Clone + Into<HeldTypes>)) {
        self.first_catalog.get_or_init(|| Some(catalog.clone().into()));
    }

    /// Returns the catalog with which the statement has begun. If none has been recorded, the present one is recorded and returned.
    pub fn first_types(&self) -> Option<&dyn TypeLookup> {
        let present = || self.known_catalog.get().cloned().unwrap_or_else(|| self.hold_newest_types());
        self.first_catalog.get_or_init(present).as_deref()
    }

    /// Returns the fields of a named row type, or `None` if it has been dropped. The columns that another session has added since the
    /// statement began are left out, because the rows in the statement's plan lack them too. A transaction that has changed the catalog
    /// may have added the columns itself, and gets them. Its new rows must therefore pass [`Self::statement_row`].
    pub(crate) fn statement_row_type(&self, data_type: DataType) -> Option<Arc<RowType>> {
        let types = self.types()?;
        let first =
            self.first_catalog.get().and_then(Option::as_deref).filter(|first| !std::ptr::addr_eq(*first, types));
        let first = first.filter(|_| self.lookups().is_some_and(|session| !session.may_have_changed_catalog()));
        first.and_then(|first| first.row_type(data_type)).or_else(|| types.row_type(data_type))
    }

    /// Gives a new row the form in which it can be compared with the other rows of the statement. That form omits the attributes that
    /// have been added since the statement began, unless a value would be lost.
    pub(crate) fn statement_row(&self, row: Datum) -> Result<Datum> {
        let first = self.first_catalog.get().and_then(Option::as_deref);
        let older = first.filter(|first| self.types().is_some_and(|types| !std::ptr::addr_eq(*first, types)));
        match older.zip(self.lookups()) {
            Some((first, session)) => session.shortened_row(first, row),
            None => Ok(row),
        }
    }

    /// Returns a row as its output shows it, if the running transaction may have added or renamed attributes since the row was made.
    /// Fails with 54000 if that row is too large.
    #[inline]
    pub(crate) fn shown_row(&self, row: &Record) -> Result<Option<Arc<Record>>> {
        match (row.row_type.relation, self.lookups()) {
            (Some(_), Some(session)) => session.restored_row(self.first_catalog.get().and_then(Option::as_deref), row),
            _ => Ok(None),
        }
    }

    /// Returns the catalog as the session has it now, which may be newer than [`Self::types`].
    pub(crate) fn newest_types(&self) -> Option<Arc<dyn TypeLookup>> {
        match &self.source {
            Source::Detached(types) => types.clone(),
            Source::Session(session) => session.lookups().types_catalog(),
        }
    }

    fn hold_newest_types(&self) -> Option<HeldTypes> {
        match &self.source {
            Source::Detached(types) => types.clone().map(HeldTypes::Shared),
            Source::Session(session) => session.lookups().held_types(),
        }
    }

    /// Returns the schemas in which unqualified names are looked up. Without a session there are none: only built-in objects are
    /// found by such names, and all others are printed with their schemas.
    pub fn search_path(&self) -> Vec<String> {
        self.lookups().map_or_else(Vec::new, Lookups::search_path)
    }

    /// Returns the OID of a relation, or `None` if there is no such relation. Fails with 0A000 without a session.
    pub fn relation_oid(&self, name: &str) -> Result<Option<u32>> {
        self.required_lookups()?.relation_oid(name)
    }

    /// Returns the name of a relation, qualified if the search path would not find it.
    pub fn relation_name(&self, oid: u32) -> Option<String> {
        self.lookups()?.relation_name(oid)
    }

    /// Returns the OID for `regnamespace` or `regrole` input. Fails with 0A000 without a session.
    pub fn object_oid(&self, kind: BaseType, name: &str) -> Result<Option<u32>> {
        // The primary's session may have an empty temporary schema.
        self.decline_if_forwarded();
        self.required_lookups()?.object_oid(kind, name)
    }

    /// Returns the name for `regnamespace` or `regrole` output.
    pub(crate) fn object_name(&self, kind: BaseType, oid: u32) -> Option<String> {
        self.decline_if_forwarded();
        self.lookups()?.object_name(kind, oid)
    }

    /// Fails with 42501 if a name is qualified by a schema that may not be used.
    pub fn require_schema_usage(&self, name: &str) -> Result<()> {
        // Without a session, an unqualified name finds only built-in objects, and those need no privilege.
        if !self.has_session() && split_qualified_name(name)?.len() == 1 {
            return Ok(());
        }
        self.required_lookups()?.require_schema_usage(name)
    }

    /// Fails with 42501 if the name of a relation is qualified by a schema that may not be used.
    pub(crate) fn require_usage(&self, relation_name: &str) -> Result<()> {
        self.required_lookups()?.require_usage(relation_name)
    }

    /// Checks a value against the constraints of its domain, or of its elements' domain, if any. A violation raises
    /// 23502 or 23514.
    ///
    /// The check belongs to the input of a row, a range or an array. It may run routines, so it fails with 0A000 during planning.
    pub fn check_domain(&self, value: &Datum, data_type: DataType) -> Result<()> {
        if !data_type.has_domain() {
            return Ok(());
        }
        self.widened().check_domain_by_oid(value, data_type.declared_oid(), Elements::Unchecked)
    }

    /// Returns a setting as SHOW prints it. Fails with 0A000 without a session.
    pub(crate) fn setting(&self, setting: ValueSetting) -> Result<String> {
        self.required_lookups()?.value_setting(setting)
    }

    /// Returns the settings of vector indexes.
    pub fn vector_settings(&self) -> VectorSettings {
        self.lookups().map_or_else(VectorSettings::default, Lookups::vector_settings)
    }

    /// Returns the next number of the sequence that `setseed` has started, if it has been called.
    pub(crate) fn seeded_bits(&self) -> Option<u64> {
        // A draw during planning would change the numbers that the statement gets.
        if self.purpose != Purpose::Execution {
            return None;
        }
        self.decline_if_forwarded();
        self.lookups()?.generator()?.draw()
    }

    /// Returns the session's aliases for wide tids.
    pub(crate) fn tid_aliases(&self) -> Option<&TidAliases> {
        self.decline_if_forwarded();
        self.lookups()?.tid_aliases()
    }

    /// Returns whether input may contain the aliases of another server's tids.
    pub(crate) fn loads_foreign_data(&self) -> bool {
        self.lookups().is_some_and(Lookups::loads_foreign_data)
    }

    /// Returns whether a statement that reads `ctid` may compare such aliases as plain data.
    pub fn compares_foreign_tids(&self) -> bool {
        self.lookups().is_some_and(Lookups::compares_foreign_tids)
    }

    /// Returns an error if the statement was cancelled or has timed out. Functions that can run for a long time call
    /// this regularly.
    pub fn check_interrupt(&self) -> Result<()> {
        self.lookups().and_then(Lookups::interrupt).map_or(Ok(()), Interrupt::check)?;
        // A thread of the columnar engine also works for its part.
        alluvium_base::supervision::poll()
    }

    /// Sends a NOTICE to the client, if there is one.
    pub fn notice(&self, notice: SqlError) {
        if let Some(session) = self.receiver() {
            session.notice(notice);
        }
    }

    /// Records that the plan depends on all catalog functions of a name.
    pub fn functions_were_read(&self, name: &str) {
        if let Some(session) = self.receiver() {
            session.functions_were_read(name);
        }
    }

    /// Records that a value depended on the transaction's time, so that its plan is neither cached nor forwarded.
    pub(crate) fn clock_was_read(&self) {
        if let Some(session) = self.receiver() {
            session.clock_was_read();
        }
    }

    /// Returns how often a value has depended on the transaction's time.
    pub fn clock_reads(&self) -> u64 {
        self.lookups().map_or(0, Lookups::clock_reads)
    }

    /// Returns whether the context belongs to a session.
    #[inline]
    pub fn has_session(&self) -> bool {
        matches!(self.source, Source::Session(_))
    }

    /// Returns the whole context again, as a copy. This is for the user's code that runs beneath a function of values: the check
    /// of a domain, and the steps of a user-defined aggregate.
    pub(in crate::functions::framework) fn widened(&self) -> EvalContext {
        // Otherwise each copy would fetch the catalog again.
        self.types();
        EvalContext(self.clone())
    }

    /// Returns the widest reach that the context has.
    #[inline]
    fn reach(&self) -> Reach {
        match (&self.source, self.purpose) {
            (Source::Detached(_), _) => Reach::Values,
            (_, Purpose::Planning | Purpose::Estimate) => Reach::Catalog,
            (_, Purpose::Execution) if self.is_forwarded => Reach::Snapshot,
            (_, Purpose::Execution) => Reach::Session,
        }
    }

    /// Returns the way to the session if the context has `reach`. `function` is the function that needs it, if there is one.
    #[inline]
    pub(super) fn require(&self, reach: Reach, function: Option<&str>) -> Result<&dyn Dispatcher> {
        match &self.source {
            Source::Session(session) if reach <= self.reach() => Ok(&**session),
            _ => Err(self.refusal(reach, function)),
        }
    }

    /// Returns the error for a part that the context lacks. No other place makes it.
    #[cold]
    fn refusal(&self, reach: Reach, function: Option<&str>) -> SqlError {
        let place = match (self.lookups(), self.purpose) {
            (None, _) => "without a session",
            (Some(_), Purpose::Planning | Purpose::Estimate) => "during planning",
            (Some(session), Purpose::Execution) => {
                // An exception handler could catch the error, but it cannot undo this.
                session.decline(&function.map_or(READS_STATE.to_owned(), |name| format!("the query calls {name}()")));
                "in a forwarded query"
            }
        };
        SqlError::unsupported(match (function, reach) {
            (Some(name), _) => format!("calling {name}() {place}"),
            (None, Reach::Values) => format!("looking up a name or a setting {place}"),
            (None, Reach::Catalog) => format!("reading the role or a setting {place}"),
            (None, Reach::Snapshot) => format!("checking a domain or running a query {place}"),
            (None, Reach::Session) => format!("using the state of the session {place}"),
        })
    }

    #[inline]
    pub(super) fn lookups(&self) -> Option<&dyn Lookups> {
        match &self.source {
            Source::Detached(_) => None,
            Source::Session(session) => Some(session.lookups()),
        }
    }

    fn required_lookups(&self) -> Result<&dyn Lookups> {
        self.require(Reach::Values, None).map(Dispatcher::lookups)
    }

    /// Returns the session if it is to get notices, and to learn what the results depend on.
    fn receiver(&self) -> Option<&dyn Lookups> {
        self.lookups().filter(|_| self.purpose != Purpose::Estimate)
    }

    /// Declines a forwarded query before a lookup whose answer may differ on the primary. Only the value tells whether a function
    /// makes such a lookup, so its reach cannot.
    fn decline_if_forwarded(&self) {
        if self.is_forwarded
            && let Some(session) = self.lookups()
        {
            session.decline(READS_STATE);
        }
    }
}

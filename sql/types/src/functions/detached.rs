//! An evaluation context without a session: for constants, stored defaults of the catalog, and tests.

use std::sync::{Arc, OnceLock};

use super::{DateOrder, EvalContext, SessionFunction, SessionFunctions};
use crate::error::{Result, SqlError};
use crate::types::datetime::{DateFormat, IntervalStyle};
use crate::types::encoding::Encoding;
use crate::types::{Datum, TypeLookup};

struct NoSession;

impl SessionFunctions for NoSession {
    fn call(&self, function: SessionFunction, _: &[Datum], _: &EvalContext) -> Result<Datum> {
        Err(SqlError::unsupported(format!("{function}() outside of a session")))
    }

    fn relation_oid(&self, _: &str) -> Result<Option<u32>> {
        Ok(None)
    }

    fn relation_name(&self, _: u32) -> Option<String> {
        None
    }

    /// What the catalog keeps as text is compiled without a session, but on the thread of one.
    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        crate::types::custom::catalog_in_force()
    }

    fn check_domain(&self, value: &Datum, domain: u32, context: &EvalContext) -> Result<()> {
        let session = crate::types::custom::session();
        session
            .ok_or_else(|| SqlError::unsupported("checking a domain without a session"))?
            .check_domain(value, domain, context)
    }
}

impl EvalContext {
    /// A context in UTC, at 2000-01-01, with default settings and no session.
    pub fn detached() -> Self {
        Self {
            transaction_timestamp_us: 0,
            statement_timestamp_us: 0,
            clock: Arc::new(|| 0),
            time_zone: jiff::tz::TimeZone::UTC,
            date_order: DateOrder::default(),
            date_format: DateFormat::default(),
            interval_style: IntervalStyle::default(),
            encoding: Encoding::default(),
            extra_float_digits: 1,
            escapes_bytea: false,
            known_catalog: OnceLock::new(),
            session: Arc::new(NoSession),
        }
    }
}

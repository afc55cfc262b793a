//! An evaluation context without a session: for constants, stored defaults of the catalog, and tests.

use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError};

use crate::functions::{EvalContext, SessionFunction, SessionFunctions};
use crate::text::encoding::Encoding;
use crate::{Datum, TypeLookup};

struct NoSession {
    types: Option<Arc<dyn TypeLookup>>,
}

impl SessionFunctions for NoSession {
    fn call(&self, function: SessionFunction, _: &[Datum], _: &EvalContext) -> Result<Datum> {
        Err(SqlError::unsupported(format!("{function}() outside of a session")))
    }

    fn relation_oid(&self, _: &str) -> Result<Option<u32>> {
        Ok(None)
    }

    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        self.types.clone()
    }

    fn relation_name(&self, _: u32) -> Option<String> {
        None
    }
}

impl EvalContext {
    /// A context in UTC, at 2000-01-01, with default settings and no session.
    pub fn detached() -> Self {
        Self::detached_with(None)
    }

    /// Returns a context without a session that knows the same user-defined types as this one. Stored expressions are
    /// bound and evaluated in it, so that their results do not depend on a session.
    pub fn without_session(&self) -> Self {
        Self::detached_with(self.session.types_catalog())
    }

    /// Creates a context that has no session, but knows the user-defined types of a catalog.
    pub fn detached_with(types: Option<Arc<dyn TypeLookup>>) -> Self {
        Self {
            transaction_timestamp_us: 0,
            statement_timestamp_us: 0,
            clock: Arc::new(|| 0),
            formats: Default::default(),
            encoding: Encoding::default(),
            known_catalog: OnceLock::new(),
            scratch: Default::default(),
            statement: None,
            session: Arc::new(NoSession { types }),
        }
    }
}

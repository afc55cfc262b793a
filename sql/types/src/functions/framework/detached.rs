//! An evaluation context without a session, for constants and for the immutable expressions of the catalog.
//!
//! It has no role. Every question about privileges, settings or the state of the server therefore fails.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;

use super::refusals::{refuse, refuse_changes, refuse_code, without_client};
use crate::functions::system::information::SystemInformation;
use crate::functions::{
    EvalContext, FunctionRows, Generator, Routine, SessionFunction, SessionFunctions, VectorSettings,
};
use crate::text::encoding::Encoding;
use crate::text::split_qualified_name;
use crate::{BaseType, Datum, Row, TidAliases, TypeLookup};

const PLACE: &str = "without a session";

struct NoSession {
    types: Option<Arc<dyn TypeLookup>>,
}

impl SessionFunctions for NoSession {
    refuse_code!(PLACE);
    refuse_changes!(PLACE);
    without_client!();

    refuse! { PLACE;
        object_oid(&Self, BaseType, &str) -> Option<u32> = "looking up a schema or a role";
        relation_oid(&Self, &str) -> Option<u32> = "looking up a relation";
        system_information(&Self) -> &dyn SystemInformation = "reading the role, a setting or the state of the server";
    }

    fn require_schema_usage(&self, name: &str) -> Result<()> {
        // An unqualified name finds only built-in objects here, and those need no privilege.
        if split_qualified_name(name)?.len() == 1 {
            return Ok(());
        }
        Err(SqlError::unsupported(format!("looking into a schema {PLACE}")))
    }

    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        self.types.clone()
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

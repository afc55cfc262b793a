//! Evaluation contexts that can run no code of a role: for planning, and for values that the statement has not asked for.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;

use crate::functions::system::information::SystemInformation;
use crate::functions::{EvalContext, SessionFunction, SessionFunctions};
use crate::{BaseType, Datum, TidAliases, TypeLookup};

/// A wrapper around a session that forwards only lookups. The trait's defaults refuse to run code, also in methods that
/// are added later.
struct LookupsOnly {
    session: Arc<dyn SessionFunctions>,
    /// Whether the results become part of the statement. The session then gets the notices, and learns what the results depend on.
    reports: bool,
}

impl SessionFunctions for LookupsOnly {
    fn call(&self, function: SessionFunction, _: &[Datum], _: &EvalContext) -> Result<Datum> {
        Err(SqlError::unsupported(format!("{function}() during planning")))
    }

    fn relation_oid(&self, name: &str) -> Result<Option<u32>> {
        self.session.relation_oid(name)
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        self.session.relation_name(oid)
    }

    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        self.session.types_catalog()
    }

    fn interrupt(&self) -> Option<&Interrupt> {
        self.session.interrupt()
    }

    fn tid_aliases(&self) -> Option<&TidAliases> {
        self.session.tid_aliases()
    }

    fn loads_foreign_data(&self) -> bool {
        self.session.loads_foreign_data()
    }

    fn require_schema_usage(&self, name: &str) -> Result<()> {
        self.session.require_schema_usage(name)
    }

    fn object_oid(&self, kind: BaseType, name: &str) -> Result<Option<u32>> {
        self.session.object_oid(kind, name)
    }

    fn object_name(&self, kind: BaseType, oid: u32) -> Option<String> {
        self.session.object_name(kind, oid)
    }

    fn system_information(&self) -> &dyn SystemInformation {
        self.session.system_information()
    }

    fn notice(&self, notice: SqlError) {
        if self.reports {
            self.session.notice(notice);
        }
    }

    fn clock_was_read(&self) {
        if self.reports {
            self.session.clock_was_read();
        }
    }

    fn functions_were_read(&self, name: &str) {
        if self.reports {
            self.session.functions_were_read(name);
        }
    }
}

impl EvalContext {
    /// Returns a copy of the context that fails instead of running a routine, a query or a domain check.
    pub fn without_code(&self) -> Self {
        self.lookups_only(true)
    }

    /// Returns a context that runs no user code, like [`EvalContext::without_code`], and also sends no notices.
    pub fn without_effects(&self) -> Self {
        self.lookups_only(false)
    }

    fn lookups_only(&self, reports: bool) -> Self {
        let session = Arc::new(LookupsOnly { session: self.session.clone(), reports });
        Self { session, statement: None, ..self.clone() }
    }
}

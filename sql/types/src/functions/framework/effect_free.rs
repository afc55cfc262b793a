//! Evaluation contexts that can run no code of a role: for planning, and for values that the statement has not asked for.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;

use super::refusals::{refuse, refuse_changes, refuse_code};
use crate::functions::system::information::SystemInformation;
use crate::functions::{
    EvalContext, FunctionRows, Generator, Routine, SessionFunction, SessionFunctions, VectorSettings,
};
use crate::{BaseType, Datum, Row, TidAliases, TypeLookup};

const PLACE: &str = "during planning";

/// A wrapper around a session that forwards only lookups.
struct LookupsOnly {
    session: Arc<dyn SessionFunctions>,
    /// Whether the results become part of the statement. The session then gets the notices, and learns what the results depend on.
    reports: bool,
}

impl SessionFunctions for LookupsOnly {
    refuse_code!(PLACE);
    refuse_changes!(PLACE);

    // A draw would change the numbers that the statement gets after `setseed`.
    fn generator(&self) -> Option<&Generator> {
        None
    }

    fn checks_domains_of(&self, owner: u32) -> Result<bool> {
        self.session.checks_domains_of(owner)
    }

    fn clock_reads(&self) -> u64 {
        self.session.clock_reads()
    }

    fn scripted_extension(&self) -> Option<u32> {
        self.session.scripted_extension()
    }

    fn vector_settings(&self) -> VectorSettings {
        self.session.vector_settings()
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

    fn system_information(&self) -> Result<&dyn SystemInformation> {
        self.session.system_information()
    }

    fn notice(&self, notice: SqlError) {
        if self.reports {
            self.session.notice(notice);
        }
    }

    fn warn_once(&self, warning: SqlError) {
        if self.reports {
            self.session.warn_once(warning);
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

//! An evaluation context for values that the statement has not asked for, such as those of the planner's estimates.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;

use crate::functions::system::information::SystemInformation;
use crate::functions::{EvalContext, SessionFunction, SessionFunctions};
use crate::{BaseType, Datum, TidAliases, TypeLookup};

/// Passes on only the lookups of a session. The trait's defaults discard notices and refuse to run code.
struct LookupsOnly(Arc<dyn SessionFunctions>);

impl SessionFunctions for LookupsOnly {
    fn call(&self, function: SessionFunction, _: &[Datum], _: &EvalContext) -> Result<Datum> {
        Err(SqlError::unsupported(format!("{function}() in an estimate")))
    }

    fn relation_oid(&self, name: &str) -> Result<Option<u32>> {
        self.0.relation_oid(name)
    }

    fn relation_name(&self, oid: u32) -> Option<String> {
        self.0.relation_name(oid)
    }

    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        self.0.types_catalog()
    }

    fn interrupt(&self) -> Option<&Interrupt> {
        self.0.interrupt()
    }

    fn tid_aliases(&self) -> Option<&TidAliases> {
        self.0.tid_aliases()
    }

    fn require_schema_usage(&self, name: &str) -> Result<()> {
        self.0.require_schema_usage(name)
    }

    fn object_oid(&self, kind: BaseType, name: &str) -> Result<Option<u32>> {
        self.0.object_oid(kind, name)
    }

    fn object_name(&self, kind: BaseType, oid: u32) -> Option<String> {
        self.0.object_name(kind, oid)
    }

    fn system_information(&self) -> &dyn SystemInformation {
        self.0.system_information()
    }
}

impl EvalContext {
    /// The same context, except that it sends no notice, and fails where it would run a routine, a query or a domain's check.
    pub fn without_effects(&self) -> Self {
        Self { session: Arc::new(LookupsOnly(self.session.clone())), ..self.clone() }
    }
}

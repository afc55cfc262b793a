//! The parts of a session that a replica also has for a forwarded query: the catalog, the roles, the settings and the snapshot.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::reach::{CatalogAccess, SnapshotAccess};
use alluvium_catalog::{Catalog, Privilege};
use alluvium_settings::Definition;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::data_type::custom::Elements;
use alluvium_types::functions::{EvalContext, FunctionRows, Routine, RoutineSite};
use alluvium_types::{Datum, RowType};

use crate::context::SessionContext;
use crate::routines::{call_function, open_function, open_text};

impl CatalogAccess for SessionContext {
    fn current_role(&self) -> u32 {
        self.role()
    }

    fn may_read(&self, table: u32, column: Option<usize>) -> bool {
        self.catalog().is_ok_and(|catalog| match column {
            _ if catalog.table(table).is_some_and(|table| catalog.is_subject_to_policies(self.role(), table)) => false,
            Some(column) => catalog.has_column_privilege(self.role(), table, column, Privilege::Select),
            None => catalog.has_privilege(self.role(), table, Privilege::Select),
        })
    }

    fn setting(&self, name: &str) -> Result<String> {
        self.show_setting(name)
    }

    fn is_replica_session(&self) -> bool {
        self.settings().typed().is_replica_session
    }

    fn restricts_views(&self) -> bool {
        self.settings().typed().restricts_views
    }

    fn checks_constraints(&self) -> bool {
        self.settings().typed().checks_constraints
    }

    fn checks_domains_of(&self, owner: u32) -> Result<bool> {
        Ok(self.checks_constraints()
            && (!self.statement.frames.is_restoring() || self.catalog()?.acts_as(owner, self.role())))
    }

    fn is_applying_change(&self) -> bool {
        self.statement.frames.is_apply()
    }

    fn transition_table(&self, name: &str) -> Option<alluvium_types::functions::system::information::TransitionTable> {
        self.statement.frames.transition_names().into_iter().find(|(known, _)| known == name).map(|(_, table)| table)
    }

    fn catalog(&self) -> Result<Arc<Catalog>> {
        SessionContext::catalog(self)
    }

    fn database_name(&self) -> &str {
        &self.activity.database
    }

    fn session_role(&self) -> u32 {
        SessionContext::session_role(self)
    }

    fn invoker(&self) -> u32 {
        SessionContext::invoker(self)
    }

    fn setting_if_known(&self, name: &str) -> Result<Option<String>> {
        match self.show_setting(name) {
            Err(_) if Definition::find(name).is_none() => Ok(None),
            shown => shown.map(Some),
        }
    }
}

impl SnapshotAccess for SessionContext {
    fn open_query(self: Arc<Self>, sql: &str, context: &EvalContext) -> Result<(RowType, FunctionRows)> {
        open_text(self, sql, context)
    }

    fn sort_space(&self) -> Result<(usize, Arc<SpillSpace>)> {
        Ok(self.work_space())
    }

    fn call_routine(
        self: Arc<Self>,
        routine: &Routine,
        args: &[Datum],
        context: &EvalContext,
        site: Option<&mut RoutineSite>,
    ) -> Result<Datum> {
        self.with_formats_followed(context, || call_function(&self, routine, args, context, site))
    }

    fn open_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], context: &EvalContext) -> Result<FunctionRows> {
        self.with_formats_followed(context, || open_function(self.clone(), routine, args, context))
    }

    fn check_domain(&self, value: &Datum, domain: u32, elements: Elements, context: &EvalContext) -> Result<()> {
        alluvium_executor::table::check_domain_by_oid(value, domain, elements, context)
    }

    fn as_index_owner(&self, owner: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        self.compute_entry_as(owner, run)
    }
}

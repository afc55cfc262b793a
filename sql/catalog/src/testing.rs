//! An evaluation context for the tests of the crates below the session. The program must not use it, because it has every privilege.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_storage::TreeId;
use alluvium_storage::row::RowVersion;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::data_type::custom::Elements;
use alluvium_types::functions::system::information::{self, BOOTSTRAP_ROLE_OID};
use alluvium_types::functions::system::{access, ingest, progress};
use alluvium_types::functions::{
    EvalContext, Formats, FunctionRows, Generator, HeldTypes, Lookups, Routine, SessionFunction, SessionTable,
    ValueSetting, VectorSettings,
};
use alluvium_types::text::encoding::Encoding;
use alluvium_types::{BaseType, Datum, Record, RowType, TidAliases, TypeLookup};

use crate::Catalog;
use crate::reach::{CatalogAccess, SessionAccess, SnapshotAccess, SystemInformation, dispatcher_for};

/// Returns a context of the bootstrap superuser on an idle server. The rows that it writes are frozen.
pub fn superuser_context(catalog: Option<Arc<Catalog>>) -> EvalContext {
    let session = dispatcher_for(Arc::new(Superuser { catalog }));
    EvalContext::new(session, Arc::new(|| 0), Formats::default(), Encoding::default())
}

struct Superuser {
    catalog: Option<Arc<Catalog>>,
}

fn missing<T>(action: &str) -> Result<T> {
    Err(SqlError::unsupported(format!("{action} in a test without a server")))
}

/// Defines methods that ignore their arguments.
macro_rules! constant {
    ($($method:ident($receiver:ty $(, $type:ty)*) -> $result:ty = $value:expr;)*) => {
        $(fn $method(self: $receiver $(, _: $type)*) -> $result {
            $value
        })*
    };
}

impl Lookups for Superuser {
    constant! {
        clock_reads(&Self) -> u64 = 0;
        clock_was_read(&Self) -> () = ();
        compares_foreign_tids(&Self) -> bool = false;
        decline(&Self, &str) -> () = ();
        functions_were_read(&Self, &str) -> () = ();
        generator(&Self) -> Option<&Generator> = None;
        interrupt(&Self) -> Option<&Interrupt> = None;
        loads_foreign_data(&Self) -> bool = false;
        notice(&Self, SqlError) -> () = ();
        object_name(&Self, BaseType, u32) -> Option<String> = None;
        object_oid(&Self, BaseType, &str) -> Result<Option<u32>> = Ok(None);
        relation_name(&Self, u32) -> Option<String> = None;
        relation_oid(&Self, &str) -> Result<Option<u32>> = Ok(None);
        require_schema_usage(&Self, &str) -> Result<()> = Ok(());
        require_usage(&Self, &str) -> Result<()> = Ok(());
        search_path(&Self) -> Vec<String> = Vec::new();
        tid_aliases(&Self) -> Option<&TidAliases> = None;
        value_setting(&Self, ValueSetting) -> Result<String> = missing("reading a setting");
        vector_settings(&Self) -> VectorSettings = VectorSettings::default();
    }

    fn may_have_changed_catalog(&self) -> bool {
        false
    }

    fn restored_row(&self, _first: Option<&dyn TypeLookup>, _row: &Record) -> Result<Option<Arc<Record>>> {
        Ok(None)
    }

    fn shortened_row(&self, _first: &dyn TypeLookup, row: Datum) -> Result<Datum> {
        Ok(row)
    }

    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        Some(self.catalog.clone()?)
    }

    fn held_types(&self) -> Option<HeldTypes> {
        self.types_catalog().map(HeldTypes::Shared)
    }
}

impl CatalogAccess for Superuser {
    constant! {
        checks_constraints(&Self) -> bool = true;
        checks_domains_of(&Self, u32) -> Result<bool> = Ok(true);
        current_role(&Self) -> u32 = BOOTSTRAP_ROLE_OID;
        database_name(&Self) -> &str = "postgres";
        invoker(&Self) -> u32 = BOOTSTRAP_ROLE_OID;
        is_applying_change(&Self) -> bool = false;
        is_replica_session(&Self) -> bool = false;
        may_read(&Self, u32, Option<usize>) -> bool = true;
        restricts_views(&Self) -> bool = false;
        session_role(&Self) -> u32 = BOOTSTRAP_ROLE_OID;
        setting(&Self, &str) -> Result<String> = missing("reading a setting");
        setting_if_known(&Self, &str) -> Result<Option<String>> = missing("reading a setting");
        transition_table(&Self, &str) -> Option<information::TransitionTable> = None;
    }

    fn catalog(&self) -> Result<Arc<Catalog>> {
        self.catalog.clone().map_or_else(|| missing("reading the catalog"), Ok)
    }
}

impl SnapshotAccess for Superuser {
    constant! {
        call_routine(Arc<Self>, &Routine, &[Datum], &EvalContext, Option<&mut alluvium_types::functions::RoutineSite>) -> Result<Datum> = missing("calling a routine");
        check_domain(&Self, &Datum, u32, Elements, &EvalContext) -> Result<()> = missing("checking a domain");
        open_query(Arc<Self>, &str, &EvalContext) -> Result<(RowType, FunctionRows)> = missing("running a query");
        open_routine(Arc<Self>, &Routine, &[Datum], &EvalContext) -> Result<FunctionRows> = missing("calling a routine");
        sort_space(&Self) -> Result<(usize, Arc<SpillSpace>)> = missing("sorting");
    }

    fn as_index_owner(&self, _: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        run()
    }
}

impl SessionAccess for Superuser {
    constant! {
        call(&Self, SessionFunction, &[Datum], &EvalContext) -> Result<Datum> = missing("calling a function of the session");
        new_row_version(&Self) -> Result<RowVersion> = Ok(RowVersion::FROZEN);
        is_own_row(&Self, RowVersion) -> Result<bool> = Ok(true);
        note_removed_row(&Self, RowVersion) -> Result<()> = Ok(());
        open(Arc<Self>, SessionTable, &[Datum], &EvalContext) -> Result<FunctionRows> = missing("reading the session");
        pass_request(Arc<Self>, &dyn Any, &[Datum], &EvalContext) -> Result<Option<Box<dyn Any>>> = Ok(None);
        require_unrestricted(&Self, &str) -> Result<()> = Ok(());
        scripted_extension(&Self) -> Option<u32> = None;
        vacate_database(&Self, u32, bool) -> Result<usize> = Ok(0);
        validate_function(Arc<Self>, u32) -> Result<()> = Ok(());
    }

    fn as_owner(&self, _: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        run()
    }
}

impl SystemInformation for Superuser {
    constant! {
        access_rules(&Self) -> Result<Vec<access::RuleEntry>> = Ok(Vec::new());
        activity(&Self) -> Vec<information::Activity> = Vec::new();
        catalog_of(&Self, u32) -> Result<Arc<dyn TypeLookup>> = missing("reading another database");
        columnar_tables(&Self) -> Vec<information::EngineTable> = Vec::new();
        copies(&Self) -> Vec<information::CopyEntry> = Vec::new();
        cursors(&Self) -> Vec<information::CursorEntry> = Vec::new();
        database_usage(&Self, u32) -> DatabaseUsage = DatabaseUsage::default();
        io_usage(&Self) -> IoUsage = IoUsage::default();
        locks(&Self) -> Result<Vec<information::LockEntry>> = Ok(Vec::new());
        named_stores(&Self) -> Result<Vec<ingest::StoreEntry>> = Ok(Vec::new());
        prepared_statements(&Self) -> Vec<information::PreparedStatementEntry> = Vec::new();
        relation_usage(&Self, u32) -> Counters = Counters::default();
        schema_changes(&Self) -> Vec<progress::SchemaChangeEntry> = Vec::new();
        sequence_position(&Self, u32) -> Result<Option<information::SequencePosition>> = Ok(None);
        settings(&Self) -> Vec<information::Setting> = Vec::new();
        statement_removals(&Self) -> information::StatementRemovals = Default::default();
        statements(&Self) -> Vec<information::StatementTotals> = Vec::new();
        table_analyses(&Self, u32) -> Result<information::TableAnalyses> = Ok(Default::default());
        tree_pages(&Self, TreeId) -> Option<f64> = None;
        tree_rows(&Self, TreeId) -> Option<f64> = None;
        trigger_depth(&Self) -> i32 = 0;
    }
}

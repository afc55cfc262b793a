//! An evaluation context for the tests of the crates below the session. The program must not use it, because it has every privilege.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_storage::TreeId;
use alluvium_storage::row::RowVersion;

use crate::functions::framework::refusals::{refuse, refuse_code, without_client};
use crate::functions::system::information::{self, BOOTSTRAP_ROLE_OID, SystemInformation};
use crate::functions::system::{access, ingest, progress};
use crate::functions::{
    EvalContext, FunctionRows, Generator, Routine, SessionFunction, SessionFunctions, VectorSettings,
};
use crate::{BaseType, Datum, Row, TidAliases, TypeLookup};

const PLACE: &str = "in a test without a server";

/// Returns a context of the bootstrap superuser on an idle server. The rows that it writes are frozen.
pub fn superuser_context(types: Option<Arc<dyn TypeLookup>>) -> EvalContext {
    EvalContext { session: Arc::new(Superuser { types }), ..EvalContext::detached() }
}

struct Superuser {
    types: Option<Arc<dyn TypeLookup>>,
}

/// Defines methods that ignore their arguments.
macro_rules! constant {
    ($($method:ident($receiver:ty $(, $type:ty)*) -> $result:ty = $value:expr;)*) => {
        $(fn $method(self: $receiver $(, _: $type)*) -> $result {
            $value
        })*
    };
}

impl SessionFunctions for Superuser {
    refuse_code!(PLACE);
    without_client!();

    constant! {
        ask_service(Arc<Self>, &dyn Any, &[Datum], &EvalContext) -> Result<Option<Box<dyn Any>>> = Ok(None);
        new_row_version(&Self) -> Result<RowVersion> = Ok(RowVersion::FROZEN);
        note_removed_row(&Self, RowVersion) -> Result<()> = Ok(());
        object_oid(&Self, BaseType, &str) -> Result<Option<u32>> = Ok(None);
        relation_oid(&Self, &str) -> Result<Option<u32>> = Ok(None);
        require_schema_usage(&Self, &str) -> Result<()> = Ok(());
        require_unrestricted(&Self, &str) -> Result<()> = Ok(());
        vacate_database(&Self, u32, bool) -> Result<usize> = Ok(0);
        validate_function(Arc<Self>, u32) -> Result<()> = Ok(());
    }

    fn as_owner(&self, _: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        run()
    }

    fn as_index_owner(&self, _: u32, run: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        run()
    }

    fn types_catalog(&self) -> Option<Arc<dyn TypeLookup>> {
        self.types.clone()
    }

    fn system_information(&self) -> Result<&dyn SystemInformation> {
        Ok(self)
    }
}

impl SystemInformation for Superuser {
    constant! {
        access_rules(&Self) -> Result<Vec<access::RuleEntry>> = Ok(Vec::new());
        activity(&Self) -> Vec<information::Activity> = Vec::new();
        checks_constraints(&Self) -> bool = true;
        columnar_tables(&Self) -> Vec<information::EngineTable> = Vec::new();
        copies(&Self) -> Vec<information::CopyEntry> = Vec::new();
        current_role(&Self) -> u32 = BOOTSTRAP_ROLE_OID;
        cursors(&Self) -> Vec<information::CursorEntry> = Vec::new();
        database_usage(&Self, u32) -> DatabaseUsage = DatabaseUsage::default();
        io_usage(&Self) -> IoUsage = IoUsage::default();
        is_applying_change(&Self) -> bool = false;
        is_replica_session(&Self) -> bool = false;
        listening_channels(&Self) -> Vec<String> = Vec::new();
        locks(&Self) -> Result<Vec<information::LockEntry>> = Ok(Vec::new());
        may_read(&Self, u32, Option<usize>) -> bool = true;
        named_stores(&Self) -> Result<Vec<ingest::StoreEntry>> = Ok(Vec::new());
        prepared_statements(&Self) -> Vec<information::PreparedStatementEntry> = Vec::new();
        relation_usage(&Self, u32) -> Counters = Counters::default();
        require_usage(&Self, &str) -> Result<()> = Ok(());
        restricts_views(&Self) -> bool = false;
        schema_changes(&Self) -> Vec<progress::SchemaChangeEntry> = Vec::new();
        search_path(&Self) -> Vec<String> = Vec::new();
        sequence_position(&Self, u32) -> Result<Option<information::SequencePosition>> = Ok(None);
        settings(&Self) -> Vec<information::Setting> = Vec::new();
        statement_removals(&Self) -> information::StatementRemovals = Default::default();
        statements(&Self) -> Vec<information::StatementTotals> = Vec::new();
        table_analyses(&Self, u32) -> Result<information::TableAnalyses> = Ok(Default::default());
        transition_table(&Self, &str) -> Option<information::TransitionTable> = None;
        tree_pages(&Self, TreeId) -> Option<f64> = None;
        tree_rows(&Self, TreeId) -> Option<f64> = None;
        trigger_depth(&Self) -> i32 = 0;
    }

    refuse! { PLACE;
        catalog_of(&Self, u32) -> Arc<dyn TypeLookup> = "reading another database";
        ddl_commands(&Self, &EvalContext) -> Vec<Row> = "an event trigger";
        dropped_objects(&Self) -> Vec<Row> = "an event trigger";
        loaded_files(&Self, u32) -> FunctionRows = "reading a ledger of files";
        publication_tables(&Self, &[&str], &EvalContext) -> Vec<Row> = "reading a publication";
        read_sequence(&Self, u32) -> information::SequencePosition = "reading a sequence";
        setting(&Self, &str) -> String = "reading a setting";
        transition_rows(&Self, u32, bool) -> FunctionRows = "reading a transition table";
    }
}

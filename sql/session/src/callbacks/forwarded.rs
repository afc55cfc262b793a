//! The calls that the functions of a forwarded query may make to its session.
//!
//! A method is *portable* if its result depends only on the catalog, the snapshot, the roles and the settings. Every other method
//! declines the query. A new method of either trait does not compile until it is in one of these lists.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_catalog::Oid;
use alluvium_storage::TreeId;
use alluvium_storage::row::RowVersion;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::data_type::custom::Elements;
use alluvium_types::functions::extensions::amcheck::Verification;
use alluvium_types::functions::system::information::{self, SystemInformation};
use alluvium_types::functions::{
    EvalContext, FunctionRows, Generator, Routine, SessionFunction, SessionFunctions, VectorSettings, Volatility,
    system,
};
use alluvium_types::{BaseType, Datum, Row, RowType, TidAliases, TypeLookup};

use crate::context::forwarding::ForwardedSession;
use crate::plans::forwarding::{PORTABLE_FUNCTIONS, READS_CLOCK, calls};

const READS_STATE: &str = "the query uses state that only the primary has";

/// Defines methods that pass their calls on to the session.
macro_rules! portable {
    ($trait:ident: $($method:ident($($name:ident: $type:ty),*) $(-> $result:ty)?;)*) => {
        $(fn $method(&self, $($name: $type),*) $(-> $result)? {
            $trait::$method(&*self.0, $($name),*)
        })*
    };
}

/// Defines methods that decline the query, and cannot fail. They return true values, which may end up in a shared plan.
macro_rules! declining {
    ($trait:ident: $($method:ident($($name:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $method(&self, $($name: $type),*) -> $result {
            self.0.decline(READS_STATE);
            $trait::$method(&*self.0, $($name),*)
        })*
    };
}

/// Defines methods that decline the query, and fail.
macro_rules! failing {
    ($($method:ident($($type:ty),*) -> $result:ty;)*) => {
        $(fn $method(&self, $(_: $type),*) -> Result<$result> {
            self.fail(READS_STATE)
        })*
    };
}

impl ForwardedSession {
    fn fail<T>(&self, reason: &str) -> Result<T> {
        self.0.decline(reason);
        Err(SqlError::unsupported("this call in a forwarded query"))
    }

    /// Returns the session for the call of a routine. One that is not VOLATILE can run only queries, at its caller's snapshot.
    fn for_routine(&self, routine: &Routine) -> Result<Arc<dyn SessionFunctions>> {
        if routine.volatility == Volatility::Volatile { self.fail(&calls(&routine.name)) } else { Ok(self.0.clone()) }
    }
}

impl SessionFunctions for ForwardedSession {
    portable! { SessionFunctions:
        as_index_owner(owner: Oid, run: &mut dyn FnMut() -> Result<()>) -> Result<()>;
        check_domain(value: &Datum, domain: Oid, elements: Elements, eval: &EvalContext) -> Result<()>;
        checks_domains_of(owner: Oid) -> Result<bool>;
        functions_were_read(name: &str);
        interrupt() -> Option<&Interrupt>;
        loads_foreign_data() -> bool;
        notice(notice: SqlError);
        warn_once(warning: SqlError);
        relation_name(oid: Oid) -> Option<String>;
        relation_oid(name: &str) -> Result<Option<Oid>>;
        require_schema_usage(name: &str) -> Result<()>;
        sort_space() -> Result<(usize, Arc<SpillSpace>)>;
        types_catalog() -> Option<Arc<dyn TypeLookup>>;
        vector_settings() -> VectorSettings;
    }

    declining! { SessionFunctions:
        clock_reads() -> u64;
        generator() -> Option<&Generator>;
        // The primary's session may have an empty temporary schema.
        object_name(kind: BaseType, oid: Oid) -> Option<String>;
        scripted_extension() -> Option<Oid>;
        tid_aliases() -> Option<&TidAliases>;
    }

    failing! {
        as_owner(Oid, &mut dyn FnMut() -> Result<()>) -> ();
        call_for_record(SessionFunction, &[Datum], &EvalContext) -> Option<Row>;
        check(Option<Oid>, &EvalContext) -> Vec<Row>;
        locked_rows(Oid) -> Vec<Row>;
        new_row_version() -> RowVersion;
        note_removed_row(RowVersion) -> ();
        object_oid(BaseType, &str) -> Option<Oid>;
        require_unrestricted(&str) -> ();
        vacate_database(Oid, bool) -> usize;
        verify(Verification, &EvalContext) -> Vec<String>;
    }

    fn call(&self, function: SessionFunction, args: &[Datum], eval: &EvalContext) -> Result<Datum> {
        if !PORTABLE_FUNCTIONS.contains(&function) {
            return self.fail(&calls(function.name()));
        }
        SessionFunctions::call(&*self.0, function, args, eval)
    }

    fn call_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], eval: &EvalContext) -> Result<Datum> {
        self.for_routine(routine)?.call_routine(routine, args, eval)
    }

    fn open_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows> {
        self.for_routine(routine)?.open_routine(routine, args, eval)
    }

    fn open_query(self: Arc<Self>, sql: &str, eval: &EvalContext) -> Result<(RowType, FunctionRows)> {
        self.0.clone().open_query(sql, eval)
    }

    fn clock_was_read(&self) {
        self.0.decline(READS_CLOCK);
        self.0.clock_was_read();
    }

    fn validate_function(self: Arc<Self>, _: Oid) -> Result<()> {
        self.fail(READS_STATE)
    }

    fn check_routine(self: Arc<Self>, _: Oid, _: &EvalContext) -> Result<Vec<Row>> {
        self.fail(READS_STATE)
    }

    fn ask_service(self: Arc<Self>, _: &dyn Any, _: &[Datum], _: &EvalContext) -> Result<Option<Box<dyn Any>>> {
        self.fail(READS_STATE)
    }

    fn system_information(&self) -> Result<&dyn SystemInformation> {
        Ok(self)
    }
}

impl SystemInformation for ForwardedSession {
    portable! { SystemInformation:
        checks_constraints() -> bool;
        current_role() -> Oid;
        is_replica_session() -> bool;
        may_read(table: Oid, column: Option<usize>) -> bool;
        require_usage(relation_name: &str) -> Result<()>;
        restricts_views() -> bool;
        search_path() -> Vec<String>;
        setting(name: &str) -> Result<String>;
        // The statements of triggers are never forwarded.
        transition_table(name: &str) -> Option<information::TransitionTable>;
    }

    declining! { SystemInformation:
        activity() -> Vec<information::Activity>;
        columnar_tables() -> Vec<information::EngineTable>;
        copies() -> Vec<information::CopyEntry>;
        cursors() -> Vec<information::CursorEntry>;
        database_usage(database: Oid) -> DatabaseUsage;
        io_usage() -> IoUsage;
        is_applying_change() -> bool;
        listening_channels() -> Vec<String>;
        prepared_statements() -> Vec<information::PreparedStatementEntry>;
        relation_usage(relation: Oid) -> Counters;
        schema_changes() -> Vec<system::progress::SchemaChangeEntry>;
        settings() -> Vec<information::Setting>;
        statement_removals() -> information::StatementRemovals;
        statements() -> Vec<information::StatementTotals>;
        tree_pages(tree: TreeId) -> Option<f64>;
        tree_rows(tree: TreeId) -> Option<f64>;
        trigger_depth() -> i32;
    }

    failing! {
        access_rules() -> Vec<system::access::RuleEntry>;
        catalog_of(Oid) -> Arc<dyn TypeLookup>;
        ddl_commands(&EvalContext) -> Vec<Row>;
        dropped_objects() -> Vec<Row>;
        loaded_files(Oid) -> FunctionRows;
        locks() -> Vec<information::LockEntry>;
        named_stores() -> Vec<system::ingest::StoreEntry>;
        publication_tables(&[&str], &EvalContext) -> Vec<Row>;
        read_sequence(Oid) -> information::SequencePosition;
        sequence_position(Oid) -> Option<information::SequencePosition>;
        table_analyses(Oid) -> information::TableAnalyses;
        transition_rows(Oid, bool) -> FunctionRows;
    }
}

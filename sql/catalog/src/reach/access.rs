//! The methods of a session, divided by their reach. Each trait includes the one before it.
//!
//! No method has a default body, because a default could allow too much.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::row::RowVersion;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::data_type::custom::Elements;
use alluvium_types::functions::system::information::TransitionTable;
use alluvium_types::functions::{
    EvalContext, FunctionRows, Lookups, Routine, RoutineSite, SessionFunction, SessionTable,
};
use alluvium_types::{Datum, RowType};

use super::SystemInformation;
use crate::{Catalog, Oid};

/// The catalog, the roles and the settings. A replica gives the same answers for a forwarded query as the primary would.
pub trait CatalogAccess: Lookups {
    /// Returns the catalog as the session sees it.
    fn catalog(&self) -> Result<Arc<Catalog>>;
    /// Returns the name of the session's database.
    fn database_name(&self) -> &str;
    /// Returns the role whose privileges currently apply.
    fn current_role(&self) -> Oid;
    /// Returns the role of `session_user`.
    fn session_role(&self) -> Oid;
    /// Returns the role of `alluvium_invoker`.
    fn invoker(&self) -> Oid;
    /// Returns whether the current role may read a column of a table, or the whole table if `column` is `None`.
    fn may_read(&self, table: Oid, column: Option<usize>) -> bool;
    /// Returns a setting as SHOW prints it.
    fn setting(&self, name: &str) -> Result<String>;
    /// Returns a setting as SHOW prints it, or `None` if there is no such setting.
    fn setting_if_known(&self, name: &str) -> Result<Option<String>>;
    /// Whether `session_replication_role` is `replica`.
    fn is_replica_session(&self) -> bool;
    /// Whether `restrict_nonsystem_relation_kind` names views.
    fn restricts_views(&self) -> bool;
    /// Whether `alluvium.check_constraints` is on.
    fn checks_constraints(&self) -> bool;
    /// Whether the CHECK constraints of a domain with this owner are evaluated. They are not while a superuser restores the definitions
    /// of a role whose rights that owner lacks, or while `alluvium.check_constraints` is off.
    fn checks_domains_of(&self, owner: Oid) -> Result<bool>;
    /// Whether the running statement applies a change of a subscription. False in the routines that it calls. Such a statement is
    /// never forwarded.
    fn is_applying_change(&self) -> bool;
    /// The transition table that a name means in the running trigger function. The statements of triggers are never forwarded.
    fn transition_table(&self, name: &str) -> Option<TransitionTable>;
}

/// Queries and routines. A replica runs them for a forwarded query, and checks each call that they make.
pub trait SnapshotAccess: CatalogAccess {
    /// Starts a query that cannot write, at the snapshot of the calling statement. Returns its columns and its rows.
    fn open_query(self: Arc<Self>, sql: &str, eval: &EvalContext) -> Result<(RowType, FunctionRows)>;
    /// Returns `work_mem` in bytes, and the space for temporary files beyond it.
    fn sort_space(&self) -> Result<(usize, Arc<SpillSpace>)>;
    /// Runs a user-defined function that returns one value.
    fn call_routine(
        self: Arc<Self>,
        routine: &Routine,
        args: &[Datum],
        eval: &EvalContext,
        site: Option<&mut RoutineSite>,
    ) -> Result<Datum>;
    /// Runs a user-defined function, and returns its rows.
    fn open_routine(self: Arc<Self>, routine: &Routine, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows>;
    /// Checks a value against the constraints of a domain, or of an array type's element domain. A violation raises
    /// 23502 or 23514.
    fn check_domain(&self, value: &Datum, domain: Oid, elements: Elements, eval: &EvalContext) -> Result<()>;
    /// Runs `run` with the rights of `owner`, as a security-restricted operation, to evaluate index expressions. This
    /// is used where a query or a DELETE computes the index entry of a stored row.
    fn as_index_owner(&self, owner: Oid, run: &mut dyn FnMut() -> Result<()>) -> Result<()>;
}

/// The whole session. A forwarded query that asks for it runs again on the primary.
pub trait SessionAccess: SnapshotAccess + SystemInformation {
    /// Calls a scalar function. Arguments have the types of the signature.
    fn call(&self, function: SessionFunction, args: &[Datum], eval: &EvalContext) -> Result<Datum>;
    /// Starts a set-returning function.
    fn open(self: Arc<Self>, function: SessionTable, args: &[Datum], eval: &EvalContext) -> Result<FunctionRows>;
    /// Checks the body of a routine that has just been created.
    fn validate_function(self: Arc<Self>, oid: Oid) -> Result<()>;
    /// The version of a row that the running transaction inserts. Its revision exceeds those of the
    /// [removed rows](Self::note_removed_row), so that a key that is used again gets another `ctid`.
    fn new_row_version(&self) -> Result<RowVersion>;
    /// Returns whether the running transaction has written a version of a row, before or after any savepoint.
    fn is_own_row(&self, version: RowVersion) -> Result<bool>;
    /// Notes that the running transaction deletes a row, or moves it to another key.
    fn note_removed_row(&self, version: RowVersion) -> Result<()>;
    /// Runs `run` with the rights of `owner`, as a security-restricted operation.
    fn as_owner(&self, owner: Oid, run: &mut dyn FnMut() -> Result<()>) -> Result<()>;
    /// Fails with 42501 inside [`Self::as_owner`]. Call this for an `action` whose effect would outlast the restricted operation.
    fn require_unrestricted(&self, action: &str) -> Result<()>;
    /// Returns the OID of the extension whose script is running, if any.
    fn scripted_extension(&self) -> Option<Oid>;
    /// Waits a few seconds for the other sessions of a database to end, terminating them if `force`. Returns how many remain.
    fn vacate_database(&self, database: Oid, force: bool) -> Result<usize>;
    /// Passes a request to the service that has registered its type. Returns `None` if no service has done so.
    /// [`ReachesSession::ask_service`](super::ReachesSession::ask_service) is the typed form of this method.
    fn pass_request(
        self: Arc<Self>,
        request: &dyn Any,
        args: &[Datum],
        eval: &EvalContext,
    ) -> Result<Option<Box<dyn Any>>>;
}

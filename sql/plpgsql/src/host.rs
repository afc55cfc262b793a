//! [`Host`]: the services of the engine that the interpreter uses.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_catalog::Catalog;
use alluvium_planner::binder::Variables;
use alluvium_planner::plan::OutputColumn;
use alluvium_planner::{PlannedStatement, WantedRows};
use alluvium_syntax::ast::{FetchDirection, ParsedStatement, RaiseLevel};
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum, Row};

use crate::{CallStack, RowVersions};

/// An opaque statement or plan of the host, which the interpreter stores and passes back.
pub type Handle = Arc<dyn Any + Send + Sync>;

/// The result of a statement.
pub trait Rows {
    /// The columns; `None` if the statement returns no rows.
    fn columns(&self) -> Option<&Arc<[OutputColumn]>>;
    /// Puts the next row into `row`; false at the end.
    fn next(&mut self, row: &mut Row) -> Result<bool>;
    /// The rows that the statement has changed or processed, if these are not the rows that it returns.
    fn rows_affected(&self) -> Option<u64>;
}

/// The session and the transaction that one call runs in.
pub trait Host {
    /// The context of expressions. It may change with [`Host::refresh`].
    fn eval(&self) -> &Arc<EvalContext>;
    /// The session's interrupt.
    fn interrupt(&self) -> &Arc<Interrupt>;
    /// The session's running calls.
    fn call_stack(&self) -> &CallStack;
    /// The catalog as the transaction sees it.
    fn catalog(&self) -> Result<Arc<Catalog>>;
    /// The catalog at the beginning of the call.
    fn first_catalog(&self) -> Result<Arc<Catalog>>;
    /// The schemas in which unqualified names are looked up.
    fn search_path(&self) -> Vec<String>;
    /// The value of a setting that the server defines.
    fn setting(&self, name: &str) -> String;
    /// Adapts the text of dynamic SQL for the parser, according to `standard_conforming_strings`.
    fn conforming<'t>(&self, text: &'t str) -> std::borrow::Cow<'t, str>;
    /// A number that changes with the session's settings.
    fn settings_version(&self) -> u64;
    /// Picks up changes to the transaction, the settings and the catalog. Returns a generation number, which starts at
    /// 0 and changes whenever they do.
    fn refresh(&mut self) -> u64;

    /// A statement whose parameters have these types and names. It is planned on first use.
    fn statement(&self, parsed: ParsedStatement, types: Vec<DataType>, variables: Variables) -> Handle;
    /// Announces which rows of a statement will be read, before it runs. `wanted` is called once for each statement.
    fn expect_rows(&self, statement: &Handle, wanted: &dyn Fn() -> WantedRows);
    /// The plan of a query that the current role may run, and its handle.
    fn plan(&mut self, statement: &Handle) -> Result<(Arc<PlannedStatement>, Handle)>;
    /// Binds any statement without running it, and returns its columns if it has any. The error is one that a run would have.
    fn check(&mut self, statement: &Handle) -> Result<Option<Arc<[OutputColumn]>>>;
    /// Whether a plan is still valid. An error if the current role may not run it.
    fn is_current(&mut self, plan: &Handle) -> Result<bool>;
    /// Returns a number that is zero until a row type changes during the call, and grows with each change.
    fn row_type_changes(&self) -> u64;
    /// Returns the versions that the call's rows can have, or `None` if no row type has changed during the call. The methods that start a
    /// statement upgrade its parameters themselves, or fail with 40001.
    fn row_versions(&self) -> Result<Option<RowVersions<'_>>>;
    /// Starts a statement. A CALL or DO may end the transaction only if `may_commit`.
    fn run(&mut self, statement: &Handle, values: Arc<[Datum]>, may_commit: bool) -> Result<Box<dyn Rows>>;
    /// Starts a statement of EXECUTE, which names no variable and may not end the transaction.
    fn run_dynamic(&mut self, statement: &Handle, values: Arc<[Datum]>) -> Result<Box<dyn Rows>>;
    /// Starts the query of a FOR loop. If `may_commit` is set, its rows remain available after the transaction ends.
    fn run_for_loop(&mut self, statement: &Handle, values: Arc<[Datum]>, may_commit: bool) -> Result<Box<dyn Rows>>;
    /// For each output parameter of a CALL, its quoted name or its number, and the position of the argument that is written for it.
    fn call_outputs(&mut self, statement: &Handle) -> Result<Vec<(String, Option<usize>)>>;

    /// Opens a cursor and returns its name. A name is generated if `name` is `None`.
    fn open_cursor(
        &mut self,
        name: Option<&str>,
        scroll: Option<bool>,
        statement: &Handle,
        values: Arc<[Datum]>,
    ) -> Result<String>;
    /// Whether a cursor of this name is open.
    fn has_cursor(&self, cursor: &str) -> bool;
    /// Runs FETCH. When the result reaches its end, the caller's row is left unchanged.
    fn fetch(&mut self, cursor: &str, direction: FetchDirection) -> Result<Box<dyn Rows>>;
    /// Returns the remaining rows of a cursor, for a loop. Dropping the result closes the cursor.
    fn loop_over_cursor(&mut self, cursor: &str) -> Result<Box<dyn Rows>>;
    /// CLOSE.
    fn close_cursor(&mut self, cursor: &str) -> Result<()>;

    /// Marks the beginning of a block with exception handlers.
    fn begin_subtransaction(&mut self);
    /// Ends the innermost subtransaction, and undoes its work if it has met an error.
    fn end_subtransaction(&mut self, error: Option<&SqlError>);
    /// COMMIT or ROLLBACK.
    fn end_transaction(&mut self, commit: bool, chain: bool) -> Result<()>;
    /// Whether the client or the log takes messages of a level.
    fn is_reported(&self, level: RaiseLevel) -> bool;
    /// Sends a message below the level of an error, with the running calls as its context.
    fn notify(&self, level: RaiseLevel, message: SqlError);
}

//! [`Portal`]: a statement with its parameters, from its Bind message or its DECLARE to its last row.
//!
//! A portal has one of two [strategies](Strategy). A plain query is *streaming*: it takes its snapshot at Bind, and runs only as far as
//! its rows are fetched. Any other statement is *materialized*: it runs to its end at the first Execute message, and a row limit only
//! divides its stored rows. A statement with effects is thus never left half done.

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::log_writes::LogWrites;
use alluvium_base::page_reads::PageReads;
use alluvium_base::store;
use alluvium_catalog::Oid;
use alluvium_executor::{CursorRows, Execution, Keep, Source};
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{Dml, Statement};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
use parking_lot::Mutex;

use super::cursors::Fetching;
use crate::format::Format;
use crate::plans::decision::HeldPlan;
use crate::plans::prepared::{CachedPlan, HeldStatement};
use crate::plans::templates::Instance;

/// The result columns of a statement, or `None` if it returns no rows.
pub type Columns = Option<Arc<[OutputColumn]>>;

/// A statement that is bound to its parameters, and its progress.
pub(crate) struct Portal {
    pub statement: BoundStatement,
    /// The result columns, if they are not those of the prepared statement. Those of FETCH and EXECUTE are known only at Bind.
    pub other_columns: Option<Columns>,
    /// The formats of the columns. An empty list means text.
    pub formats: Vec<Format>,
    pub strategy: Strategy,
    pub state: State,
    /// The number of rows returned so far.
    pub rows: u64,
    /// The number of rows that earlier Execute messages have returned.
    pub earlier_rows: u64,
    /// Whether the portal's plan is read-only and reads a large amount of data.
    pub is_bulk: bool,
    /// Whether the last fetch has paused for its output to be written or for a lock, so that its statement is still running.
    pub is_paused: bool,
    /// The count of the changes of settings that the started portal knows.
    pub settings_changes: Option<u64>,
    /// The serial number of the portal's creation, or of its start. A rollback to an earlier savepoint closes the portal.
    pub number: u64,
    /// The creation time, in microseconds since 2000-01-01 UTC. It is `None` for a statement of a Query message, which is
    /// not a cursor.
    pub made_us: Option<i64>,
    pub meter: Meter,
}

/// The way in which a portal runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Strategy {
    /// The statement runs only as far as its rows are fetched.
    Streaming,
    /// The statement runs to its end before a row limit can suspend the portal.
    Materialized,
}

pub(crate) enum State {
    /// The statement has not begun.
    Ready,
    /// A plan has rows to give.
    Running(Box<Running>),
    /// The rows are shared with the SQL statements that read the portal as a cursor.
    Cursor(Arc<Mutex<CursorRows>>),
    /// A FETCH reads from a cursor.
    Fetch(Box<Fetching>),
    /// A COPY TO a file or an object is about to write. The call returns the command tag.
    Export(Box<dyn FnMut() -> Result<String> + Send>),
    /// A utility statement has left its rows.
    Rows { rows: VecDeque<Row>, tag: String, eval: Arc<EvalContext> },
    /// The statement has finished.
    Done,
    /// The statement has ended with an error.
    Failed,
}

/// A plan that has been started.
pub(crate) struct Running {
    pub source: Source,
    /// The context for formatting the values.
    pub eval: Arc<EvalContext>,
    /// The command tag, without the number of rows.
    pub tag: &'static str,
    /// The tables that a query keeps in use, once it has been suspended or if it may call routines.
    pub tables: Option<Arc<[Oid]>>,
}

impl Running {
    /// Returns the storage-level statement through which a running query reads.
    pub fn statement(&self) -> Option<&store::Statement> {
        self.source.execution().map(Execution::statement)
    }

    /// Returns the row source, and the context for formatting its values.
    pub fn into_parts(self) -> (Source, Arc<EvalContext>) {
        (self.source, self.eval)
    }

    /// Converts the plan to a cursor that SQL reads. `passed` is the number of rows that have already been returned.
    pub fn into_cursor(self, passed: u64) -> State {
        let rows = CursorRows::new(self.source, passed, Keep::Nothing, self.eval, self.tables);
        State::Cursor(Arc::new(Mutex::new(rows)))
    }
}

/// A statement with the values of its parameters, and the template that serves it.
pub(crate) struct BoundStatement {
    pub prepared: HeldStatement,
    pub parameters: Arc<[Datum]>,
    /// The client's statement, if `prepared` is that of a template.
    pub instance: Option<Arc<Instance>>,
    /// The parameter types of the Parse message, if the statement is to be the example for a template when it starts.
    pub example_hints: Option<Arc<[u32]>>,
    /// The plan to run, if it was chosen in advance. Its tables are then already locked.
    pub plan: Option<Arc<CachedPlan>>,
    /// The statement and the values of an EXECUTE.
    pub executed: Option<Box<(HeldStatement, Arc<[Datum]>)>>,
}

impl BoundStatement {
    pub fn new(prepared: HeldStatement, parameters: Arc<[Datum]>) -> Self {
        Self { prepared, parameters, instance: None, example_hints: None, plan: None, executed: None }
    }

    /// Returns the statement as the client has written it.
    pub fn text(&self) -> &str {
        self.instance.as_deref().map_or_else(|| self.prepared.text(), Instance::text)
    }

    /// Returns the syntax tree, or `None` for an empty query.
    pub fn ast(&self) -> Option<&Statement> {
        self.prepared.parsed.as_ref().map(|parsed| &parsed.ast)
    }

    /// Returns the statement whose plan runs, and its values. For an EXECUTE, that is the statement which it names.
    pub fn planned(&self) -> (&HeldStatement, &Arc<[Datum]>) {
        match self.executed.as_deref() {
            Some((prepared, values)) => (prepared, values),
            None => (&self.prepared, &self.parameters),
        }
    }
}

/// The measurements of a portal's statement, which enter the statistics when it ends.
#[derive(Default)]
pub(crate) struct Meter {
    /// Whether the statement is left out of the statistics, because the DECLARE or the routine that opened it was counted.
    pub is_off: bool,
    /// The plan with which the portal started.
    pub plan: Option<HeldPlan>,
    pub earlier: Option<Box<EarlierFetches>>,
}

/// The work of a portal's earlier fetches.
pub(crate) struct EarlierFetches {
    pub spent_us: i64,
    pub reads: PageReads,
    pub writes: LogWrites,
    /// The time at which the last fetch has queued for a lock. As in PostgreSQL, the wait counts for the statement.
    pub queued_us: Option<i64>,
}

impl Portal {
    /// Creates a portal that has not begun, and chooses its strategy. Only the plan shows whether a query writes rows, so the
    /// start may still change a streaming portal into a materialized one.
    pub fn new(statement: BoundStatement, other_columns: Option<Columns>, formats: Vec<Format>) -> Self {
        let is_query = matches!(statement.ast(), Some(Statement::Dml(Dml::Query(_))));
        Self {
            statement,
            other_columns,
            formats,
            strategy: if is_query { Strategy::Streaming } else { Strategy::Materialized },
            state: State::Ready,
            rows: 0,
            earlier_rows: 0,
            is_bulk: false,
            is_paused: false,
            settings_changes: None,
            number: 0,
            made_us: None,
            meter: Meter::default(),
        }
    }

    /// Returns the result columns, or `None` if the statement returns no rows.
    pub fn columns(&self) -> Option<&Arc<[OutputColumn]>> {
        self.other_columns.as_ref().unwrap_or(&self.statement.prepared.columns).as_ref()
    }

    /// Returns whether the portal has an execution that has begun and not ended.
    pub fn has_begun(&self) -> bool {
        matches!(self.state, State::Running(_) | State::Cursor(_) | State::Fetch(_) | State::Export(_))
    }

    /// Returns whether no Execute message has run the portal yet.
    pub fn is_at_start(&self) -> bool {
        self.rows == 0 && matches!(self.state, State::Ready | State::Running(_))
    }

    /// Fails a paused portal, and the cursor that it reads. Clients discard the rows of a failed statement, so a later fetch
    /// would skip them.
    pub fn fail_if_paused(&mut self) {
        if !self.is_paused {
            return;
        }
        match std::mem::replace(&mut self.state, State::Failed) {
            State::Cursor(rows) => rows.lock().fail(),
            State::Fetch(fetching) => fetching.cursor.lock().fail(),
            _ => {}
        }
    }

    /// Returns whether the portal can continue after another statement has failed.
    pub fn outlasts_failure(&self) -> bool {
        self.made_us.is_some() && !matches!(self.state, State::Fetch(_))
    }
}

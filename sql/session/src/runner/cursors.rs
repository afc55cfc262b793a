//! SQL cursors: DECLARE, FETCH, MOVE, CLOSE. Portals of the protocol can be read by SQL, too.
//!
//! A cursor keeps its statement open and runs only as far as rows are asked for. It sees its own snapshot, and what the
//! transaction wrote before it was declared.
//!
//! Rows that have been passed can be asked for again, unless NO SCROLL was said; without SCROLL only as long as they fit into
//! `work_mem`. A cursor WITH HOLD runs to its end when its transaction commits, and keeps its rows.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::snapshot::older_snapshot::Caller;
use alluvium_executor::{CursorRows, Execution, Finished, Keep, Source};
use alluvium_planner::WantedRows;
use alluvium_syntax::ast::{DeclareCursor, Dml, FetchDirection, ParsedStatement, Statement};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
use parking_lot::Mutex;

use super::Runner;
use crate::context::SessionContext;
use crate::features::cursors::{Cursor, Fetching, duplicate_cursor, walk};
use crate::features::portal::{BoundStatement, Portal, State};
use crate::plans::nested_statement::{CursorQuery, CursorTable, Parameters};
use crate::plans::prepared::HeldStatement;

/// The name and the options of a new cursor.
#[derive(Clone, Default)]
pub(crate) struct CursorOptions {
    pub name: String,
    pub scroll: Option<bool>,
    pub hold: bool,
    pub binary: bool,
    /// The text of the cursor's statement, as `pg_cursors` shows it.
    pub statement: String,
}

impl Fetching {
    /// Moves the cursor all the way, and keeps the rows of the FETCH. They no longer depend on the cursor afterwards.
    pub fn run_out(&mut self, context: &Arc<SessionContext>) -> Result<()> {
        let rows = keep_rows(context, |row| self.next(row))?;
        let kept = CursorRows::new(Source::Finished(rows), 0, Keep::All, context.eval_context(), None);
        self.cursor = Arc::new(Mutex::new(kept));
        self.walk = walk(FetchDirection::ForwardAll);
        Ok(())
    }
}

/// Returns all rows that `next` gives. Those beyond `work_mem` go to a temporary file.
pub(crate) fn keep_rows(context: &SessionContext, mut next: impl FnMut(&mut Row) -> Result<bool>) -> Result<Finished> {
    let (work_mem_bytes, space) = context.work_space();
    let mut rows = Finished::without_rows(work_mem_bytes, &space);
    let mut row = Row::new();
    while next(&mut row)? {
        context.interrupt.check()?;
        rows.push(std::mem::take(&mut row))?;
    }
    Ok(rows)
}

impl Runner {
    /// Executes DECLARE … CURSOR FOR query.
    pub(crate) fn declare_cursor(
        &self,
        declare: &DeclareCursor,
        parsed: &ParsedStatement,
        parameters: Parameters<'_>,
    ) -> Result<()> {
        check_options(declare)?;
        if declare.hold {
            self.context.require_unrestricted("create a cursor WITH HOLD")?;
        }
        let DeclareCursor { scroll, hold, binary, .. } = *declare;
        let name = declare.name.name.clone();
        let statement = parsed.source.to_string();
        let options = CursorOptions { name, scroll, hold, binary, statement };
        let query = parsed.part(Dml::Query(declare.query.clone()));
        // Each repetition needs a commit that changes the query's columns before its tables are locked.
        loop {
            let planned = self.prepare_cursor(&query, parameters)?;
            let eval = self.context.eval_context();
            if self.open_cursor(options.clone(), &planned, parameters.values.clone(), eval)?.is_some() {
                return Ok(());
            }
        }
    }

    /// Plans the statement of a cursor, with the key of its table's rows where WHERE CURRENT OF can use it.
    pub(crate) fn prepare_cursor(&self, parsed: &ParsedStatement, parameters: Parameters<'_>) -> Result<CursorQuery> {
        let query = match &parsed.ast {
            Statement::Dml(Dml::Query(query)) => Some(query),
            _ => None,
        };
        let locks_rows = query.is_some_and(|query| !query.locking.is_empty());
        let keyed = query.and_then(|query| self.with_key(query)).and_then(|(keyed, table)| {
            // Aggregates, for one, do not go with a key.
            Some((self.prepare_for(parsed.part(Dml::Query(keyed)), parameters, WantedRows::Leading).ok()?, Some(table)))
        });
        let (prepared, table) = match keyed {
            Some(keyed) => keyed,
            None => (self.prepare_for(parsed.clone(), parameters, WantedRows::Leading)?, None),
        };
        Ok(CursorQuery { prepared: Arc::new(prepared), table, locks_rows })
    }

    /// Starts a query as a cursor of the session. Returns `None` if the types of its result have changed since it was prepared.
    pub(crate) fn open_cursor(
        &self,
        options: CursorOptions,
        query: &CursorQuery,
        values: Arc<[Datum]>,
        eval: Arc<EvalContext>,
    ) -> Result<Option<Arc<Cursor>>> {
        let CursorOptions { name, scroll, hold, binary, statement } = options;
        let context = &self.context;
        let prepared = query.prepared.clone();
        let mut table = query.table.clone();
        if context.connection.portals.contains(&name) {
            return Err(duplicate_cursor(&name));
        }
        let keep = match scroll {
            Some(true) => Keep::All,
            Some(false) => Keep::Nothing,
            None => Keep::UpTo(context.settings().typed().work_mem_bytes),
        };
        let caller = eval.statement().map(|statement| Caller { statement, keeps_old_rows: false });
        let plan = self.locked_plan_if_same(&prepared, &values, caller)?;
        let Some(plan) = plan else { return Ok(None) };
        let source = match eval.statement() {
            // A STABLE routine reads through its caller's statement, which the cursor may outlive.
            Some(caller) => {
                let context = self.exec_context(caller.clone(), values.clone(), eval.clone())?;
                Source::Execution(Execution::open(&plan.compiled, context)?.owning(caller.hold()?))
            }
            None => self.start(&plan, values.clone(), eval.clone())?,
        };
        let mut tables = None;
        if let Source::Execution(execution) = &source {
            execution.statement().fix_snapshot()?;
            tables = Some(self.use_tables_of(&plan));
            if let Some(table) = &mut table {
                table.mark = execution.statement().mark_cursor(query.locks_rows)?;
            }
        }
        let key_columns = table.as_ref().map_or(0, CursorTable::key_columns);
        let mut rows = CursorRows::new(source, 0, keep, eval, tables);
        rows.key_columns = key_columns;
        let columns = prepared.columns.as_deref().unwrap_or_default();
        let cursor = Arc::new(Cursor {
            columns: Arc::from(&columns[..columns.len() - key_columns]),
            rows: Arc::new(Mutex::new(rows)),
            held: AtomicBool::new(false),
            pinned: AtomicBool::new(false),
            name,
            prepared,
            hold,
            binary,
            table,
        });
        if cursor.hold {
            context.check_room_to_keep()?;
        }
        let bound = BoundStatement::new(HeldStatement::shared(cursor.prepared.clone()), values);
        // BINARY applies only to FETCH in a Query message. An Execute message gets text, as in PostgreSQL.
        let mut portal = Portal::new(bound, Some(Some(cursor.columns.clone())), Vec::new());
        portal.state = State::Cursor(cursor.rows.clone());
        portal.meter.is_off = true;
        context.stamp_portal(&mut portal);
        context.connection.portals.insert(cursor.name.clone(), statement, portal, Some(cursor.clone()));
        Ok(Some(cursor))
    }
}

/// Refuses a query that writes, and options that contradict FOR UPDATE.
fn check_options(declare: &DeclareCursor) -> Result<()> {
    if declare.query.modifies_data() {
        let message = "DECLARE CURSOR must not contain data-modifying statements in WITH";
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let Some(lock) = declare.query.locking.first() else { return Ok(()) };
    let (option, detail) = match declare {
        DeclareCursor { hold: true, .. } => ("CURSOR WITH HOLD", "Holdable cursors must be READ ONLY."),
        DeclareCursor { scroll: Some(true), .. } => ("SCROLL CURSOR", "Scrollable cursors must be READ ONLY."),
        DeclareCursor { insensitive: true, .. } => ("INSENSITIVE CURSOR", "Insensitive cursors must be READ ONLY."),
        _ => return Ok(()),
    };
    let message = format!("DECLARE {option} ... {} is not supported", lock.strength.clause());
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail))
}

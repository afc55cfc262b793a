//! SQL cursors: DECLARE, FETCH, MOVE, CLOSE. Portals of the protocol can be read by SQL, too.
//!
//! A cursor keeps its statement open and runs only as far as rows are asked for. It sees its own snapshot, and what the
//! transaction wrote before it was declared.
//!
//! Rows that have been passed can be asked for again, unless NO SCROLL was said; without SCROLL only as long as they fit into
//! `work_mem`. A cursor WITH HOLD runs to its end when its transaction commits, and keeps its rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::{Execution, Keep};
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{DeclareCursor, Dml, FetchDirection, Ident, ParsedStatement, Statement};
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::information::{CursorEntry, PreparedStatementEntry};
use alluvium_types::{Datum, Row};
use parking_lot::Mutex;

use super::current_of::CursorTable;
use super::open_cursors::{Cursor, missing_cursor};
use super::rows::{CursorRows, Walk};
use crate::nested::Parameters;
use crate::runner::{Runner, Source};
use crate::statements::portal::{State, cannot_run};
use crate::utility::Utility;
use crate::{Prepared, Session};

/// The name and the options of a new cursor.
#[derive(Default)]
pub(crate) struct CursorOptions {
    pub name: String,
    pub scroll: Option<bool>,
    pub hold: bool,
    pub binary: bool,
    /// Its text, as `pg_cursors` shows it.
    pub statement: String,
}

/// The planned statement of a cursor.
pub(crate) struct CursorQuery {
    pub prepared: Arc<Prepared>,
    /// The table whose key follows the columns that were asked for.
    pub table: Option<CursorTable>,
    /// It has FOR UPDATE or the like.
    pub locks_rows: bool,
}

/// A FETCH or MOVE that is going on.
pub(crate) struct Fetching {
    pub cursor: Arc<Mutex<CursorRows>>,
    pub walk: Walk,
    /// MOVE: rows are counted only.
    pub moves: bool,
    name: String,
}

impl Fetching {
    pub fn of(cursor: &Cursor, direction: FetchDirection, moves: bool, eval: &Arc<EvalContext>) -> Result<Self> {
        cursor.lock()?.follow_settings(eval);
        Ok(Self { cursor: cursor.rows.clone(), walk: walk(direction), moves, name: cursor.name.clone() })
    }

    /// Puts the next row into `row`; false at the end.
    pub fn next(&mut self, row: &mut Row) -> Result<bool> {
        self.cursor.try_lock().ok_or_else(|| cannot_run(&self.name))?.step(&mut self.walk, row)
    }
}

impl Runner {
    /// DECLARE … CURSOR FOR query.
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
        let (name, statement) = (declare.name.name.clone(), parsed.source.to_string());
        let options = CursorOptions { name, scroll, hold, binary, statement };
        let query = parsed.part(Dml::Query(declare.query.clone()));
        let planned = self.prepare_cursor(&query, parameters)?;
        self.open_cursor(options, &planned, parameters.values.clone(), self.context.eval_context()).map(drop)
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
            Some((self.prepare_with(parsed.part(Dml::Query(keyed)), parameters).ok()?, Some(table)))
        });
        let (prepared, table) = match keyed {
            Some(keyed) => keyed,
            None => (self.prepare_with(parsed.clone(), parameters)?, None),
        };
        Ok(CursorQuery { prepared: Arc::new(prepared), table, locks_rows })
    }

    /// Starts a query as a cursor of the session.
    pub(crate) fn open_cursor(
        &self,
        options: CursorOptions,
        query: &CursorQuery,
        values: Arc<[Datum]>,
        eval: Arc<EvalContext>,
    ) -> Result<Arc<Cursor>> {
        let CursorOptions { name, scroll, hold, binary, statement } = options;
        let (context, prepared, mut table) = (&self.context, query.prepared.clone(), query.table.clone());
        if context.cursors.get(&name).is_some() {
            return Err(duplicate_cursor(&name));
        }
        let keep = match scroll {
            Some(true) => Keep::All,
            Some(false) => Keep::Nothing,
            None => Keep::UpTo(context.settings.lock().typed().work_mem_bytes),
        };
        let plan = self.locked_plan(&prepared, &values)?;
        let source = match &eval.statement {
            // A STABLE routine reads through its caller's statement, which the cursor may outlive.
            Some(caller) => {
                let context = self.exec_context(caller.clone(), values, eval.clone())?;
                Source::Execution(Execution::open(plan.compiled.clone(), context)?.owning(caller.hold()?))
            }
            None => self.start(&plan, values, eval.clone())?,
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
            made_us: (context.server.clock)(),
            number: context.cursors.mark(),
            held: AtomicBool::new(false),
            pinned: AtomicBool::new(false),
            name,
            prepared,
            hold,
            binary,
            table,
            statement,
        });
        context.cursors.insert(cursor.clone());
        Ok(cursor)
    }
}

impl Session {
    /// DECLARE by the client.
    pub(crate) fn declare_cursor(
        &mut self,
        declare: &DeclareCursor,
        parsed: &ParsedStatement,
        parameters: Parameters<'_>,
    ) -> Result<Utility> {
        if !declare.hold && !self.is_in_block(parsed) {
            return Err(SqlError::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "DECLARE CURSOR can only be used in transaction blocks",
            ));
        }
        if self.portals.contains_key(&declare.name.name) {
            return Err(duplicate_cursor(&declare.name.name));
        }
        // The query may read the session's statements and portals.
        self.list_for_views();
        self.runner()?.declare_cursor(declare, parsed, parameters)?;
        crate::utility::done("DECLARE CURSOR")
    }

    /// FETCH and MOVE.
    pub(crate) fn fetch_cursor(&mut self, name: &str, direction: FetchDirection, moves: bool) -> Result<Utility> {
        let eval = self.context.eval_context();
        let fetching = match self.context.cursors.get(name) {
            Some(cursor) => Fetching::of(&cursor, direction, moves, &eval)?,
            None => {
                let cursor = self.cursor(name)?;
                cursor.lock().follow_settings(&eval);
                Fetching { cursor, walk: walk(direction), moves, name: name.to_owned() }
            }
        };
        Ok(Utility::Running(State::Fetch(Box::new(fetching))))
    }

    /// The rows of a portal, to be read by SQL from now on.
    fn cursor(&mut self, name: &str) -> Result<Arc<Mutex<CursorRows>>> {
        let portal = self.portals.get(name).ok_or_else(|| missing_cursor(name))?;
        if let State::Cursor(rows) = &portal.state {
            return if rows.lock().has_failed() { Err(cannot_run(name)) } else { Ok(rows.clone()) };
        }
        if portal.columns.is_none() || !portal.prepared.has_plan() {
            return Err(cannot_run(name));
        }
        if matches!(portal.state, State::New) {
            let (prepared, parameters) = (portal.prepared.clone(), portal.parameters.clone());
            let keep = Keep::UpTo(self.context.settings.lock().typed().work_mem_bytes);
            let state = self.start_cursor(&prepared, parameters, keep)?;
            self.set_started(name, state);
        }
        let portal = self.portals.get_mut(name).expect("still there");
        portal.state = match std::mem::replace(&mut portal.state, State::Done) {
            State::Running(running) => running.into_cursor(portal.rows, Keep::Nothing),
            state => state,
        };
        match &portal.state {
            State::Cursor(rows) => Ok(rows.clone()),
            _ => Err(cannot_run(name)),
        }
    }

    /// Notes what `pg_prepared_statements` and `pg_cursors` show.
    pub(crate) fn list_for_views(&self) {
        let by_sql = self.context.sql_statements.lock().clone();
        let statements = self.statements.iter().chain(&by_sql).filter(|(name, _)| !name.is_empty());
        let statements = statements.map(|(name, statement)| PreparedStatementEntry {
            name: name.clone(),
            statement: statement.prepared.source().to_owned(),
            prepare_time_us: statement.prepared_us,
            parameter_types: statement.prepared.parameters.clone(),
            from_sql: statement.from_sql,
            generic_plans: statement.runs.generic.load(Ordering::Relaxed).cast_signed(),
            custom_plans: statement.runs.custom.load(Ordering::Relaxed).cast_signed(),
        });
        let cursors = self.portals.iter().filter_map(|(name, portal)| {
            let scrollable = match &portal.state {
                // One that is running is being read: no lock can be had, nor is it a cursor of SQL's.
                State::Cursor(rows) => rows.try_lock().is_some_and(|rows| rows.is_scrollable()),
                _ => false,
            };
            Some(CursorEntry {
                name: name.to_owned(),
                statement: portal.prepared.text().to_owned(),
                holdable: false,
                binary: false,
                scrollable,
                creation_time_us: portal.made_us?,
            })
        });
        let mut listed: (Vec<_>, Vec<_>) = (statements.collect(), cursors.collect());
        listed.0.sort_by(|a, b| a.name.cmp(&b.name));
        *self.context.listed.lock() = listed;
    }

    /// Columns that a FETCH from the cursor gives.
    pub(crate) fn cursor_columns(&self, name: &str) -> Result<Option<Arc<[OutputColumn]>>> {
        match self.portals.get(name) {
            Some(portal) => Ok(portal.columns.clone()),
            None => Ok(Some(self.context.cursors.require(name)?.columns.clone())),
        }
    }

    /// CLOSE; of all cursors for `None`.
    pub(crate) fn close_cursor(&mut self, cursor: Option<&Ident>) -> Result<()> {
        match cursor {
            None => {
                self.portals.retain(|portal| portal.is_simple());
                self.context.cursors.retain(|_| false);
            }
            Some(Ident { name, .. }) if self.portals.remove(name).is_some() => {}
            Some(Ident { name, .. }) => self.context.cursors.close(name)?,
        }
        Ok(())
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

fn duplicate_cursor(name: &str) -> SqlError {
    SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists"))
}

/// A negative count goes the other way, and none at all asks for the row that the cursor is on.
pub(crate) fn walk(direction: FetchDirection) -> Walk {
    let forward = |count: i64| match count {
        0 => Walk::Relative(0),
        1.. => Walk::Forward(count.unsigned_abs()),
        _ => Walk::Backward(count.unsigned_abs()),
    };
    match direction {
        FetchDirection::Forward(count) => forward(count.into()),
        FetchDirection::Backward(count) => forward(-i64::from(count)),
        FetchDirection::ForwardAll => Walk::Forward(u64::MAX),
        FetchDirection::BackwardAll => Walk::Backward(u64::MAX),
        FetchDirection::Absolute(row) => Walk::Absolute(row.into()),
        FetchDirection::Relative(distance) => Walk::Relative(distance.into()),
    }
}

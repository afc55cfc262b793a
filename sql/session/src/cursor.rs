//! SQL cursors: DECLARE, FETCH, MOVE, CLOSE. A cursor is a portal that is read by SQL; portals of the protocol can be, too.
//!
//! A cursor keeps its statement open and runs only as far as rows are asked for. It sees its own snapshot, and what the
//! transaction wrote before it was declared.
//!
//! Rows that have been passed can be asked for again, unless NO SCROLL was said; without SCROLL only as long as they fit into
//! `work_mem`. A cursor WITH HOLD runs to its end when its transaction commits, and keeps its rows.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use syntax::ast::{DeclareCursor, Dml, FetchDirection, Ident, ParsedStatement, Query};

use super::current_of::CursorTable;
use super::portal::{Portal, State, cannot_run, missing_portal};
use super::prepared::oids;
use super::utility::Utility;
use super::{Fetched, Format, Session};
use crate::catalog::{CursorEntry, Oid, PreparedStatementEntry};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::{Keep, Scroll, Scrolled};
use crate::functions::EvalContext;
use crate::plan::OutputColumn;
use crate::types::{DataType, Datum, Row};

/// What DECLARE said of a cursor.
pub(super) struct Declared {
    pub hold: bool,
    /// Its transaction has been committed.
    pub held: bool,
    pub binary: bool,
    /// The table that its rows are of, if WHERE CURRENT OF may name it.
    pub table: Option<CursorTable>,
    /// The whole DECLARE, as `pg_cursors` shows it.
    pub statement: String,
}

/// The rows of a cursor, and where it stands.
pub(super) struct CursorRows {
    scroll: Scroll,
    /// The row that it is on, counted from 1: 0 is before the first, one more than there are after the last.
    at: u64,
    eval: Arc<EvalContext>,
    /// The tables that its query keeps in use.
    tables: Option<Arc<[Oid]>>,
    /// A fetch has failed: the execution cannot go on.
    failed: bool,
    /// The last columns of each row, which are not given: the key of its table's row.
    key_columns: usize,
    /// The key of the row that it is on.
    key: Option<Vec<Datum>>,
}

/// A FETCH or MOVE that is going on.
pub(super) struct Fetching {
    pub cursor: Arc<Mutex<CursorRows>>,
    pub walk: Walk,
    /// MOVE: rows are counted only.
    pub moves: bool,
}

/// Where a cursor goes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Walk {
    /// So many rows on.
    Forward(u64),
    /// So many rows back.
    Backward(u64),
    /// To one row, from the first (1) or the last (-1).
    Absolute(i64),
    /// To one row, seen from here.
    Relative(i64),
}

/// How a walk ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Walked {
    /// The client is to be written to first.
    Paused,
    /// All rows asked for have been given, or there are no more.
    End,
}

impl CursorRows {
    pub fn new(scroll: Scroll, at: u64, eval: Arc<EvalContext>, tables: Option<Arc<[Oid]>>) -> Self {
        Self { scroll, at, eval, tables, failed: false, key_columns: 0, key: None }
    }

    /// The key of the table's row that it is on.
    pub fn key(&self) -> Option<Vec<Datum>> {
        self.key.clone()
    }

    /// Goes where `walk` says, which keeps what is left to go.
    pub fn walk(
        &mut self,
        walk: &mut Walk,
        give: &mut dyn FnMut(&[Datum], &EvalContext) -> Result<bool>,
    ) -> Result<Walked> {
        self.try_walk(walk, give).inspect_err(|_| (self.failed, self.key, self.tables) = (true, None, None))
    }

    fn try_walk(
        &mut self,
        walk: &mut Walk,
        give: &mut dyn FnMut(&[Datum], &EvalContext) -> Result<bool>,
    ) -> Result<Walked> {
        let mut row = Row::new();
        loop {
            let to = match walk {
                Walk::Forward(0) | Walk::Backward(0) => return Ok(Walked::End),
                Walk::Forward(left) => {
                    *left -= 1;
                    self.at.saturating_add(1)
                }
                Walk::Backward(left) => {
                    *left -= 1;
                    self.at.saturating_sub(1)
                }
                Walk::Absolute(number) => {
                    let to = match u64::try_from(*number) {
                        Ok(number) => number,
                        Err(_) => (self.scroll.finish()? + 1).saturating_sub(number.unsigned_abs()),
                    };
                    *walk = Walk::Forward(0);
                    to
                }
                Walk::Relative(distance) => {
                    let to = self.at.saturating_add_signed(*distance);
                    *walk = Walk::Forward(0);
                    to
                }
            };
            self.key = None;
            if !self.go_to(to, &mut row)? {
                return Ok(Walked::End);
            }
            if self.key_columns > 0 {
                self.key = Some(row.split_off(row.len() - self.key_columns));
            }
            if !give(&row, &self.eval)? {
                return Ok(Walked::Paused);
            }
        }
    }

    /// Whether there is a row `to`; the cursor stands there, or before or after all rows.
    fn go_to(&mut self, to: u64, row: &mut Row) -> Result<bool> {
        if to == 0 && (self.at == 0 || self.scroll.is_scrollable()) {
            self.at = 0;
            return Ok(false);
        }
        match self.scroll.row(to, row)? {
            Scrolled::Row => self.at = to,
            Scrolled::End => {
                self.at = self.scroll.finish()? + 1;
                return Ok(false);
            }
            Scrolled::Gone => {
                let message = "cursor can only scan forward";
                return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                    .with_hint("Declare it with SCROLL option to enable backward scan."));
            }
        }
        Ok(true)
    }

    pub fn has_failed(&self) -> bool {
        self.failed
    }

    pub fn is_scrollable(&self) -> bool {
        self.scroll.is_scrollable()
    }
}

impl Session {
    /// DECLARE … CURSOR FOR query.
    pub(super) fn declare_cursor(
        &mut self,
        declare: &DeclareCursor,
        parsed: &ParsedStatement,
        parameters: &Arc<[Datum]>,
        types: &[DataType],
    ) -> Result<Utility> {
        let (name, hold, query) = (declare.name.name.clone(), declare.hold, &declare.query);
        if !hold && !self.is_in_block(parsed) {
            return Err(SqlError::new(
                SqlState::NO_ACTIVE_SQL_TRANSACTION,
                "DECLARE CURSOR can only be used in transaction blocks",
            ));
        }
        check_options(declare)?;
        if self.portals.contains_key(&name) {
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already exists")));
        }
        self.transaction()?;
        let of = |query: Box<Query>| parsed.part(Dml::Query(query));
        let keyed = self.with_key(query).and_then(|(keyed, table)| {
            // Aggregates, for one, do not go with a key.
            let prepared = self.prepare_parsed(Some(of(keyed)), &oids(types)).ok()?;
            Some((prepared, table))
        });
        let (prepared, mut table) = match keyed {
            Some((prepared, table)) => (prepared, Some(table)),
            None => (self.prepare_parsed(Some(of(query.clone())), &oids(types))?, None),
        };
        let (prepared, key_columns) = (Arc::new(prepared), table.as_ref().map_or(0, |table| table.key.len()));
        let keep = match declare.scroll {
            Some(true) => Keep::All,
            Some(false) => Keep::Nothing,
            None => Keep::UpTo(self.context.settings.lock().typed().work_mem_bytes),
        };
        let state = self.start_cursor(&prepared, parameters.clone(), keep)?;
        if let State::Cursor(rows) = &state {
            let mut rows = rows.lock();
            rows.key_columns = key_columns;
            if let (Some(table), Some(statement)) = (&mut table, rows.scroll.statement()) {
                table.mark = statement.mark_cursor(!query.locking.is_empty())?;
            }
        }
        let binary = declare.binary;
        let formats = if binary { vec![Format::Binary] } else { Vec::new() };
        let statement = parsed.source.to_string();
        let declared = Some(Declared { hold, held: false, binary, table, statement });
        let columns = prepared.columns.as_ref().map(|columns| Arc::from(&columns[..columns.len() - key_columns]));
        let portal = Portal { state, declared, columns, ..self.new_portal(prepared, parameters.clone(), formats) };
        self.portals.insert(name, portal);
        Ok(Utility::Fetched(Fetched::Complete("DECLARE CURSOR".to_owned())))
    }

    /// FETCH and MOVE.
    pub(super) fn fetch_cursor(&mut self, name: &str, direction: FetchDirection, moves: bool) -> Result<Utility> {
        let walk = walk(direction);
        let cursor = self.cursor(name)?;
        Ok(Utility::Running(State::Fetch(Box::new(Fetching { cursor, walk, moves }))))
    }

    /// The rows of a portal, to be read by SQL from now on.
    fn cursor(&mut self, name: &str) -> Result<Arc<Mutex<CursorRows>>> {
        let portal = self.portals.get(name).ok_or_else(|| missing_cursor(name))?;
        if let State::Cursor(rows) = &portal.state {
            return if rows.lock().failed { Err(cannot_run(name)) } else { Ok(rows.clone()) };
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

    /// At COMMIT: cursors WITH HOLD read their rows while there is a snapshot.
    pub(super) fn hold_cursors(&mut self) -> Result<()> {
        let mut held = Vec::new();
        for portal in self.portals.values_mut() {
            if let (Some(declared), State::Cursor(rows)) = (&mut portal.declared, &portal.state)
                && declared.hold
                && let mut rows = rows.lock()
                && !rows.failed
            {
                rows.scroll.finish()?;
                rows.tables = None;
                held.push(declared);
            }
        }
        held.into_iter().for_each(|declared| declared.held = true);
        Ok(())
    }

    /// Notes what `pg_prepared_statements` and `pg_cursors` show.
    pub(super) fn list_for_views(&self) {
        let statements = self.statements.iter().filter(|(name, _)| !name.is_empty());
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
            let declared = portal.declared.as_ref();
            let scrollable = match &portal.state {
                // One that is running is being read: no lock can be had, nor is it a cursor of SQL's.
                State::Cursor(rows) => rows.try_lock().is_some_and(|rows| rows.is_scrollable()),
                _ => false,
            };
            Some(CursorEntry {
                name: name.clone(),
                statement: declared.map_or(portal.prepared.text(), |declared| &declared.statement).to_owned(),
                holdable: declared.is_some_and(|declared| declared.hold),
                binary: declared.is_some_and(|declared| declared.binary),
                scrollable,
                creation_time_us: portal.made_us?,
            })
        });
        let mut listed: (Vec<_>, Vec<_>) = (statements.collect(), cursors.collect());
        listed.0.sort_by(|a, b| a.name.cmp(&b.name));
        listed.1.sort_by(|a, b| a.name.cmp(&b.name));
        *self.context.listed.lock() = listed;
    }

    /// Columns that a FETCH from the cursor gives.
    pub(super) fn cursor_columns(&self, name: &str) -> Result<Option<Arc<[OutputColumn]>>> {
        self.portals.get(name).map(|portal| portal.columns.clone()).ok_or_else(|| missing_cursor(name))
    }

    /// CLOSE; of all cursors for `None`.
    pub(super) fn close_cursor(&mut self, cursor: Option<&Ident>) -> Result<()> {
        match cursor {
            None => self.portals.retain(|_, portal| portal.is_simple()),
            Some(Ident { name, .. }) => {
                self.portals.remove(name).ok_or_else(|| missing_cursor(name))?;
            }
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

pub(super) fn missing_cursor(name: &str) -> SqlError {
    let portal = missing_portal(name);
    SqlError::new(portal.state(), format!("cursor \"{name}\" does not exist"))
}

/// A negative count goes the other way, and none at all asks for the row that the cursor is on.
fn walk(direction: FetchDirection) -> Walk {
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

//! Portals: a statement with its parameters, running or about to run.

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::log_writes::LogWrites;
use alluvium_base::page_reads::PageReads;
use alluvium_base::store;
use alluvium_catalog::Oid;
use alluvium_executor::{CursorRows, Execution, Keep, Source, Walk, Walked};
use alluvium_monitoring::statement_statistics::Call;
use alluvium_planner::PlannedStatement;
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{Dml, Execute, ParsedStatement, Statement, TransactionControl};
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
use parking_lot::Mutex;

use super::Session;
use super::block::Block;
use super::copy::export::Export;
use super::timing::record_plan;
use super::utility::{Utility, done};
use crate::context::prospect::CommitProspect;
use crate::context::{EarlierEval, SessionContext};
use crate::features::cursors::{cannot_run, missing_portal};
use crate::format::Format;
use crate::plans::kinds::is_plannable;
use crate::plans::prepared::{CachedPlan, NamedStatement, PlanRuns, Prepared, tag_of};
use crate::plans::templates::Instance;
use crate::routines::nested::Nested;
use crate::runner::cursors::{Fetching, keep_rows};
use crate::runner::forwarding::Query;

/// A statement bound to its parameters.
pub struct Portal {
    pub(crate) prepared: Arc<Prepared>,
    /// The client's statement, if `prepared` is that of a template.
    pub(crate) instance: Option<Arc<Instance>>,
    /// The parameter types of the Parse message, if the portal is to be the example for a template when it starts.
    pub(crate) example_hints: Option<Arc<[u32]>>,
    pub(crate) parameters: Arc<[Datum]>,
    pub(crate) columns: Option<Arc<[OutputColumn]>>,
    pub(crate) formats: Vec<Format>,
    pub(crate) state: State,
    /// The number of rows returned so far, for the command tag.
    pub(crate) rows: u64,
    /// The number of rows that earlier Execute messages have returned.
    pub(crate) suspended_rows: u64,
    /// The portal's execution time so far, in microseconds.
    pub(crate) spent_us: i64,
    /// The page reads and the log writes of the portal's earlier fetches.
    pub(crate) io: Option<Box<(PageReads, LogWrites)>>,
    /// Whether the portal's plan is read-only and reads a large amount of data.
    pub(crate) is_bulk: bool,
    /// The plan to run, if it was chosen in advance. Its tables are then already locked.
    pub(crate) plan: Option<Arc<CachedPlan>>,
    /// The plan with which the portal started. It is kept until the statement is counted in the statistics.
    started_plan: Option<Arc<CachedPlan>>,
    /// The plan counters of the named statement from which the portal was bound.
    pub(crate) runs: Option<Arc<PlanRuns>>,
    /// The statement and the values of an EXECUTE.
    pub(crate) executed: Option<Box<(Arc<Prepared>, Arc<[Datum]>)>>,
    earlier_eval: Option<EarlierEval>,
    /// The count of the changes of settings that the started portal knows.
    settings_changes: Option<u64>,
    /// Whether [`Session::open_bound`] has started the portal, and no Execute message has come for it yet.
    pub(crate) awaits_execute: bool,
    /// Whether its last fetch has returned [`Fetched::Paused`], so that its statement is still running.
    is_paused: bool,
    /// The number of savepoints when the portal was created or started. A rollback to any of those savepoints drops the
    /// portal.
    pub(crate) savepoints: usize,
    /// Whether the portal represents an SQL cursor while an Execute message reads that cursor.
    of_cursor: bool,
    /// The creation time, in microseconds since 2000-01-01 UTC. It is `None` for the portal of a plain statement, which
    /// is not a cursor.
    pub(crate) made_us: Option<i64>,
}

pub(crate) enum State {
    /// Not run yet.
    New,
    /// A plan that has rows to give.
    Running(Box<Running>),
    /// A cursor that SQL reads.
    Cursor(Arc<Mutex<CursorRows>>),
    /// A FETCH from a cursor.
    Fetch(Box<Fetching>),
    /// COPY TO a file or an object, about to write.
    Export(Box<Export>),
    /// Rows of a utility statement.
    Rows { rows: VecDeque<Row>, tag: String, eval: Arc<EvalContext> },
    /// The statement has finished.
    Done,
    /// Ended with an error.
    Failed,
}

pub(crate) struct Running {
    source: Source,
    eval: Arc<EvalContext>,
    planned: Arc<PlannedStatement>,
    /// The tables that a query keeps in use, once it has been suspended or if it may call routines.
    tables: Option<Arc<[Oid]>>,
}

impl Running {
    /// Returns the storage-level statement through which a running query reads.
    pub(crate) fn statement(&self) -> Option<&store::Statement> {
        match &self.source {
            Source::Execution(execution) => Some(execution.statement()),
            Source::Finished(_) => None,
        }
    }

    /// Prepares a query to stay open while other statements run: its snapshot becomes final, and its tables are in use.
    fn suspend(&mut self, context: &SessionContext) -> Result<()> {
        if let Some(statement) = self.statement() {
            statement.fix_snapshot()?;
            self.tables
                .get_or_insert_with(|| context.statement.use_tables(self.planned.tables.iter().map(|(oid, _)| *oid)));
        }
        Ok(())
    }

    /// The row source, and the context for formatting its values.
    pub(crate) fn into_parts(self) -> (Source, Arc<EvalContext>) {
        (self.source, self.eval)
    }

    /// Converts the running query to a cursor that SQL reads. `passed` is the number of rows that have already been
    /// returned.
    pub(crate) fn into_cursor(self, passed: u64, keep: Keep) -> State {
        State::Cursor(Arc::new(Mutex::new(CursorRows::new(self.source, passed, keep, self.eval, self.tables))))
    }
}

/// How a fetch ended.
pub enum Fetched {
    /// The sink asked for a pause. The caller writes the output, and then fetches again.
    Paused,
    /// The row limit was reached and there may be more.
    Suspended,
    /// The statement has finished with this command tag.
    Complete(String),
    /// There was no statement.
    Empty,
    /// COPY FROM STDIN: send data with [`Session::copy_data`].
    CopyIn {
        /// Number of columns.
        columns: usize,
        /// Binary format.
        binary: bool,
    },
    /// COPY TO STDOUT: take data with [`Session::copy_out`].
    CopyOut {
        /// Number of columns.
        columns: usize,
        /// Binary format.
        binary: bool,
    },
}

/// The kind of thread on which a statement should run, according to its amount of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchedulingClass {
    /// Work that takes microseconds and may run on any thread: point work with small values and a cached plan, or a
    /// statement that touches no rows.
    Point,
    /// Work that may block, so nothing else may wait for its thread.
    Normal,
    /// Read-only work on a large amount of data. It runs on a low-priority thread, so that transactions take
    /// precedence.
    Bulk,
}

impl SchedulingClass {
    /// Returns the class for work that takes only microseconds if `is_quick`, or for longer work otherwise.
    pub fn of(is_quick: bool) -> SchedulingClass {
        if is_quick { SchedulingClass::Point } else { SchedulingClass::Normal }
    }
}

/// A receiver of result rows.
pub trait RowSink {
    /// Returns whether a statement that turns out to be `SchedulingClass::Bulk` pauses before its first row, so that it
    /// can continue on another thread.
    fn pauses_before_bulk(&self) -> bool {
        false
    }

    /// Receives one row of `columns`, to be encoded in `formats`. Returns false to ask for a pause after this row.
    fn row(&mut self, row: &[Datum], columns: &[OutputColumn], formats: &[Format], eval: &EvalContext) -> Result<bool>;
}

/// The maximum size of the text and values of a statement that may run on a thread shared with other sessions.
const MAX_QUICK_BYTES: usize = 8 << 10;

/// Returns whether the client has limited the rows of a fetch. Such a limit has 32 bits. Without one, the count runs down from the
/// greatest number of 64 bits.
fn is_limited(limit: u64) -> bool {
    u32::try_from(limit).is_ok()
}

impl Session {
    /// Returns whether the parameter values are small enough to be decoded in microseconds.
    pub fn is_quick_to_bind(parameters: &[Option<&[u8]>]) -> bool {
        parameters.iter().flatten().map(|value| value.len()).sum::<usize>() <= MAX_QUICK_BYTES
    }

    /// The text of a statement, if binding it begins the transaction and might wait for a lock.
    pub fn text_of_locking_bind(&self, statement: &str) -> Option<String> {
        let named = self.named_statement(statement).ok()?;
        named.prepared.has_custom_parameters().then(|| named.text().to_owned())
    }

    /// Handles a Bind message. `parameters` are the values on the wire, decoded by the statement's types.
    pub fn bind(
        &mut self,
        portal: &str,
        statement: &str,
        parameter_formats: &[Format],
        parameters: &[Option<&[u8]>],
        result_formats: &[Format],
    ) -> Result<()> {
        if self.must_plan(statement) {
            self.context.interrupt.begin_work();
            self.context.interrupt.announce_long_work();
            self.plan_unnamed()?;
        }
        self.has_open_work = true;
        let NamedStatement { prepared, runs, mut instance, example_hints, .. } = self.named_statement(statement)?;
        self.check_acceptable(prepared.parsed.as_ref().map(|parsed| &parsed.ast))?;
        if !portal.is_empty()
            && (self.portals.contains_key(portal) || self.context.connection.cursors.get(portal).is_some())
        {
            return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, format!("portal \"{portal}\" already exists")));
        }
        let given = parameters.len();
        let wanted = prepared.parameters.len();
        if parameter_formats.len() > 1 && parameter_formats.len() != given {
            return Err(SqlError::new(
                SqlState::PROTOCOL_VIOLATION,
                format!("bind message has {} parameter formats but {given} parameters", parameter_formats.len()),
            ));
        }
        if given != wanted {
            return Err(SqlError::new(
                SqlState::PROTOCOL_VIOLATION,
                format!(
                    "bind message supplies {given} parameters, but prepared statement \"{statement}\" requires {wanted}"
                ),
            ));
        }
        let present_columns = self.present_columns(&prepared);
        let columns = present_columns.as_ref().map_or(0, |columns| columns.len());
        if result_formats.len() > 1 && result_formats.len() != columns {
            return Err(SqlError::new(
                SqlState::PROTOCOL_VIOLATION,
                format!("bind message has {} result formats but query has {columns} columns", result_formats.len()),
            ));
        }
        let (values, earlier_eval): (Arc<[Datum]>, _) = if parameters.is_empty() {
            (instance.as_ref().map_or_else(|| Arc::from([]), |instance| instance.values.clone()), None)
        } else {
            if prepared.has_custom_parameters() {
                self.transaction()?;
            }
            let settings_changes = self.context.settings().changes();
            let eval = self.context.eval_context();
            let decode = |(position, value): (usize, &Option<&[u8]>)| {
                let Some(bytes) = value else { return Ok(Datum::Null) };
                let data_type = prepared.parameters[position];
                match Format::of_column(parameter_formats, position) {
                    Format::Binary => alluvium_types::binary::decode(bytes, data_type, &eval),
                    Format::Text => eval.encoding.decode(bytes).and_then(|foreign| match foreign {
                        Some(text) => alluvium_types::text::parse(&text, data_type, &eval),
                        None => std::str::from_utf8(bytes)
                            .map_err(|_| not_utf8())
                            .and_then(|text| alluvium_types::text::parse(text, data_type, &eval)),
                    }),
                }
                .map_err(|error| with_parameter_context(error, position))
            };
            let mut values: Arc<[Datum]> = (0..given).map(|_| Datum::Null).collect();
            let places = Arc::get_mut(&mut values).expect("it is new");
            for (place, parameter) in places.iter_mut().zip(parameters.iter().enumerate()) {
                *place = decode(parameter)?;
            }
            prepared.check_domains(&values, &eval)?;
            if let Some(instance) = &mut instance {
                *instance = Arc::new(instance.bind(&values, &eval));
                values = instance.values.clone();
            }
            (values, Some(EarlierEval { eval, settings_changes }))
        };
        // An empty list means text, and needs no allocation here or in Describe.
        let formats = if result_formats.contains(&Format::Binary) { result_formats.to_vec() } else { Vec::new() };
        let mut bound = self.new_portal(prepared, values, formats);
        bound.columns = present_columns;
        bound.instance = instance;
        if example_hints.is_some() {
            // A statement that is bound many times is still only one statement of its shape.
            bound.example_hints = self.unnamed_statement.as_mut().and_then(|named| named.example_hints.take());
        }
        bound.runs = Some(runs);
        bound.earlier_eval = earlier_eval;
        self.portals.insert(portal.to_owned(), bound);
        Ok(())
    }

    /// Returns whether a portal that has just been bound is a named query, for which [`Session::open_bound`] is due.
    pub fn is_named_query(&self, name: &str) -> bool {
        let parsed = self.portals.get(name).and_then(|portal| portal.prepared.parsed.as_ref());
        !name.is_empty() && parsed.is_some_and(|parsed| matches!(parsed.ast, Statement::Dml(Dml::Query(_))))
    }

    /// Locks the tables of a named query and takes its snapshot, as PostgreSQL does at Bind. Drivers use such a portal as a
    /// cursor, and may run other statements before its first Execute message. A query that writes rows begins only then.
    pub fn open_bound(&mut self, name: &str) -> Result<()> {
        self.context.interrupt.begin_work();
        self.leave_template(name)?;
        let portal = self.portals.get_mut(name).expect("it has just been bound");
        portal.example_hints = None;
        let prepared = portal.prepared.clone();
        let parameters = portal.parameters.clone();
        let plan = self.runner()?.locked_plan(&prepared, &parameters)?;
        if plan.compiled.writes_rows() {
            return Ok(());
        }
        if plan.recorded.get().is_none() {
            record_plan(&self.context, self.portals.get(name).expect("still there"), &prepared, &plan);
        }
        let execution = self.open_portal(name, &plan, parameters)?;
        let mut state = self.run_opened(&plan, execution)?;
        if let State::Running(running) = &mut state {
            running.suspend(&self.context)?;
        }
        let portal = self.set_started(name, state);
        portal.is_bulk = plan.bulk;
        portal.awaits_execute = true;
        portal.started_plan = Some(plan);
        Ok(())
    }

    /// Returns whether an Execute message for the portal `name` would overtake a query in the unnamed portal. Then
    /// [`Session::open_bound`] is due for that query, which must not see the effects of the other portal.
    pub fn overtakes_unnamed_query(&self, name: &str) -> bool {
        if name.is_empty() || matches!(self.block, Block::Failed(_)) {
            return false;
        }
        let unnamed = self.portals.get("").filter(|portal| matches!(portal.state, State::New));
        let parsed = unnamed.and_then(|portal| portal.prepared.parsed.as_ref());
        parsed.is_some_and(|parsed| matches!(parsed.ast, Statement::Dml(Dml::Query(_))))
    }

    /// Handles a Describe message for a portal. Returns the portal's columns and their formats.
    pub fn describe_portal(&self, name: &str) -> Result<Option<(Arc<[OutputColumn]>, Vec<Format>)>> {
        let describe = |portal: &Portal| portal.columns.clone().map(|columns| (columns, portal.formats.clone()));
        match self.portals.get(name) {
            Some(portal) => Ok(describe(portal)),
            None => self.portal_of_cursor(name).map(|portal| describe(&portal)),
        }
    }

    /// A portal through which the protocol reads a cursor of SQL.
    fn portal_of_cursor(&self, name: &str) -> Result<Portal> {
        let cursor = self.context.connection.cursors.get(name).ok_or_else(|| missing_portal(name))?;
        let formats = if cursor.binary { vec![Format::Binary] } else { Vec::new() };
        let state = State::Cursor(cursor.rows.clone());
        let columns = Some(cursor.columns.clone());
        Ok(Portal { state, columns, of_cursor: true, ..Portal::new(cursor.prepared.clone(), Arc::from([]), formats) })
    }

    /// Handles a Close message for a portal. A missing portal is not an error.
    pub fn close_portal(&mut self, name: &str) {
        self.portals.remove(name);
        self.context.connection.cursors.retain(|cursor| cursor.name != name);
    }

    /// Whether a portal or cursor has an execution that has begun and not ended.
    pub fn portal_has_begun(&self, name: &str) -> bool {
        match self.portals.get(name) {
            Some(portal) => {
                matches!(portal.state, State::Running(_) | State::Cursor(_) | State::Fetch(_) | State::Export(_))
            }
            None => self.context.connection.cursors.get(name).is_some(),
        }
    }

    /// The portal's statement, for the log and the activity table.
    pub fn portal_text(&self, name: &str) -> &str {
        self.portals.get(name).map_or("", Portal::text)
    }

    /// Returns the kind of thread on which the portal's next rows should be produced. The amount that its plan will
    /// read is known once the portal has started.
    pub fn scheduling_class(&self, name: &str) -> SchedulingClass {
        match self.portals.get(name) {
            Some(portal) if portal.is_bulk => self.bulk_scheduling_class(),
            Some(portal) => SchedulingClass::of(self.is_quick(portal)),
            None => SchedulingClass::of(self.context.connection.cursors.get(name).is_none()),
        }
    }

    /// Returns the scheduling class for large reads. They get low priority, unless this transaction holds locks that
    /// others may wait for.
    pub fn bulk_scheduling_class(&self) -> SchedulingClass {
        if self.context.holds_locks() { SchedulingClass::Normal } else { SchedulingClass::Bulk }
    }

    fn is_quick(&self, portal: &Portal) -> bool {
        let Some(parsed) = &portal.prepared.parsed else { return true };
        match (&portal.state, &parsed.ast) {
            (State::Running(_) | State::Cursor(_) | State::Fetch(_) | State::Export(_), _) => false,
            (State::Rows { .. } | State::Done | State::Failed, _) => true,
            (State::New, ast) if is_plannable(ast) => {
                let bytes = parsed.text.len() + portal.parameters.iter().map(Datum::heap_bytes).sum::<usize>();
                bytes <= MAX_QUICK_BYTES && self.has_point_plan(portal)
            }
            (
                State::New,
                Statement::Transaction(
                    TransactionControl::Commit { .. }
                    | TransactionControl::Rollback { .. }
                    | TransactionControl::RollbackTo(_),
                ),
            ) => !self.context.is_heavy(),
            (State::New, ast) => matches!(ast, Statement::Transaction(_) | Statement::Set(_) | Statement::Show(_)),
        }
    }

    fn has_point_plan(&self, portal: &Portal) -> bool {
        let is_point = |plan: &Arc<CachedPlan>| plan.point || portal.prepared.expects_short_ranges(plan);
        if let Some(plan) = &portal.plan {
            return is_point(plan);
        }
        if let Some(instance) = &portal.instance {
            return instance.plan.as_ref().is_some_and(is_point);
        }
        let Some(catalog) = self.context.catalog_at_hand() else { return false };
        let Some(plan) = self.context.generic_plan(&portal.prepared, &catalog) else { return false };
        plan.likely_variant(&self.context).is_some_and(|plan| is_point(&plan))
    }

    /// Returns whether the commit or the rollback of the transaction takes only microseconds.
    pub fn commit_is_quick(&self) -> bool {
        !self.context.is_heavy()
    }

    /// Handles an Execute message. It runs the portal, giving at most `limit` rows to `sink`; `limit` is counted down.
    /// On an error the caller must call [`Session::statement_failed`].
    pub fn fetch(&mut self, name: &str, limit: &mut u64, sink: &mut dyn RowSink) -> Result<Fetched> {
        self.count_without_commit();
        self.has_open_work = true;
        self.fetches_in_group = self.fetches_in_group.saturating_add(1);
        // COMMIT takes its portal with it.
        let prepared = self.portals.get_mut(name).map(|portal| {
            portal.awaits_execute = false;
            portal.is_paused = false;
            (portal.prepared.clone(), portal.spent_us, portal.io.take(), portal.suspended_rows)
        });
        let reads_before = self.context.server.store.page_reads();
        let writes_before = LogWrites::of_thread();
        let begun_us = (self.context.server.clock)();
        self.context.interrupt.begin_work();
        let fetched = self.advance(name, limit, sink).map_err(|error| self.with_schema_name(error))?;
        if !matches!(fetched, Fetched::Paused) {
            self.context.forget_catch_up();
        } else if let Some(portal) = self.portals.get_mut(name) {
            portal.is_paused = true;
        }
        let Some((prepared, before_us, earlier_io, suspended_rows)) = prepared else { return Ok(fetched) };
        if self.context.interrupt.has_run_long() {
            // The statement may have been taken for point work. Its next executions and its commit are not.
            prepared.note_long_execution();
            self.context.note_work(!matches!(self.block, Block::Idle), false);
        }
        let mut reads = self.context.server.store.page_reads() - reads_before;
        let mut writes = LogWrites::of_thread() - writes_before;
        if let Some(&(earlier_reads, earlier_writes)) = earlier_io.as_deref() {
            reads += earlier_reads;
            writes += earlier_writes;
        }
        let spent_us = before_us + (self.context.server.clock)().saturating_sub(begun_us).max(0);
        if let Fetched::Complete(tag) = &fetched {
            let space = tag.bytes().rposition(|byte| byte == b' ');
            let counted = space.and_then(|at| Some((&tag[..at], tag[at + 1..].parse::<u64>().ok()?)));
            if !prepared.unchecked {
                let plan = self.portals.get_mut(name).and_then(|portal| portal.started_plan.take());
                let rows = counted.map_or(0, |(_, rows)| rows);
                let call = Call { begun_us, spent_us, rows, reads, writes, ..Call::default() };
                self.count_statement(name, prepared, plan, call);
            }
            // As in PostgreSQL, the tag counts the rows of the last Execute message only.
            if let Some((command, rows)) = counted.filter(|_| suspended_rows > 0) {
                return Ok(Fetched::Complete(format!("{command} {}", rows.saturating_sub(suspended_rows))));
            }
        } else if let Some(portal) = self.portals.get_mut(name) {
            portal.spent_us = spent_us;
            portal.io = Some(Box::new((reads, writes)));
            if matches!(fetched, Fetched::Suspended) {
                portal.suspended_rows = portal.rows;
            }
        }
        Ok(fetched)
    }

    /// Adds the name of the schema to an error that knows its OID.
    pub(crate) fn with_schema_name(&self, error: SqlError) -> SqlError {
        let fields = error.fields();
        let (Some(oid), None) = (fields.schema_oid, &fields.schema) else { return error };
        let Ok(catalog) = self.context.catalog() else { return error };
        match catalog.schema_name(oid) {
            Some(name) => error.with_schema(name),
            None => error,
        }
    }

    fn advance(&mut self, name: &str, limit: &mut u64, sink: &mut dyn RowSink) -> Result<Fetched> {
        if !self.portals.contains_key(name) {
            // An error has ended the portals of its transaction.
            self.check_not_failed()?;
            self.portals.insert(name.to_owned(), self.portal_of_cursor(name)?);
        }
        let mut portal = self.portals.get(name).ok_or_else(|| missing_portal(name))?;
        if matches!(portal, Portal { state: State::New, instance: Some(_), plan: None, .. }) {
            self.lock_template_of(name)?;
            portal = self.portals.get(name).expect("still there");
        }
        if matches!(portal, Portal { state: State::New, example_hints: Some(_), .. }) {
            self.lock_example(name)?;
            portal = self.portals.get(name).expect("still there");
        }
        if portal.of_cursor {
            self.follow_settings(name);
            let fetched = self.pull(name, limit, sink);
            if !matches!(fetched, Ok(Fetched::Paused)) {
                self.portals.remove(name);
            }
            return fetched;
        }
        let Some(parsed) = &portal.prepared.parsed else { return Ok(Fetched::Empty) };
        // A paused statement keeps the prospect that its plan has given it.
        if matches!(portal.state, State::New) || self.context.commit_prospect() != CommitProspect::Later {
            self.foresee_statement(&parsed.ast);
        }
        if matches!(portal.state, State::New) {
            let prepared = portal.prepared.clone();
            let parameters = portal.parameters.clone();
            if is_plannable(&parsed_statement(&prepared).ast) {
                return self.first_fetch(name, &prepared, parameters, limit, sink);
            } else {
                // The cursor of a FETCH, or the statement of an EXECUTE, may have been replaced since the Bind message.
                if portal.columns != self.present_columns(&prepared) {
                    return Err(SqlError::result_type_changed());
                }
                let parsed = parsed_statement(&prepared);
                let ran = match &parsed.ast {
                    Statement::Execute(execute) => return self.execute_sql(name, execute, parsed, limit, sink),
                    Statement::Call(_) => self.run_call(&prepared, parsed, parameters),
                    Statement::Do(code) => {
                        Nested::in_session(self, parsed)?.run_do(code, &parsed.source).and_then(|()| done("DO"))
                    }
                    _ => self.run_utility(parsed, &parameters, &prepared.parameters),
                };
                match ran? {
                    Utility::Fetched(fetched) => {
                        // COMMIT and ROLLBACK have closed the portal already.
                        if let Some(portal) = self.portals.get_mut(name) {
                            portal.state = State::Done;
                        }
                        return Ok(fetched);
                    }
                    Utility::Running(mut state) => {
                        self.finish_before_suspension(&mut state, *limit)?;
                        let portal = self.set_started(name, state);
                        portal.is_bulk = matches!(portal.state, State::Export(_));
                        if portal.is_bulk && sink.pauses_before_bulk() {
                            return Ok(Fetched::Paused);
                        }
                    }
                    Utility::Rows { rows, tag } => {
                        let eval = self.context.eval_context();
                        self.portals.get_mut(name).expect("still there").state =
                            State::Rows { rows: rows.into(), tag, eval };
                    }
                }
            }
        } else {
            self.check_acceptable(Some(&parsed.ast))?;
            self.follow_settings(name);
        }
        self.pull(name, limit, sink).inspect_err(|_| {
            if let Some(Portal { state: state @ (State::Running(_) | State::Export(_)), .. }) =
                self.portals.get_mut(name)
            {
                *state = State::Failed;
            }
        })
    }

    /// Makes a started portal compute and show its further rows with the present settings. The client has been told of a new
    /// `client_encoding` or `DateStyle`, and reads the rows accordingly.
    fn follow_settings(&mut self, name: &str) {
        let changes = Some(self.context.settings().changes());
        let portal = self.portals.get_mut(name).expect("still there");
        if std::mem::replace(&mut portal.settings_changes, changes) == changes {
            return;
        }
        let present = self.context.eval_context();
        match &mut portal.state {
            State::Running(running) => {
                if let Source::Execution(execution) = &mut running.source {
                    execution.follow_settings(&present);
                }
                running.eval = Arc::new(running.eval.with_settings_of(&present));
            }
            State::Cursor(rows) => rows.lock().follow_settings(&present),
            State::Fetch(fetching) => fetching.cursor.lock().follow_settings(&present),
            State::Rows { eval, .. } => *eval = present,
            State::New | State::Export(_) | State::Done | State::Failed => {}
        }
    }

    /// Performs the first fetch of a portal whose statement is an SQL EXECUTE.
    fn execute_sql(
        &mut self,
        portal: &str,
        execute: &Execute,
        parsed: &ParsedStatement,
        limit: &mut u64,
        sink: &mut dyn RowSink,
    ) -> Result<Fetched> {
        self.check_acceptable(Some(&parsed.ast))?;
        let named = self.named_statement(&execute.name.name)?;
        let values = self.runner()?.execute_values(&named.prepared, execute, parsed)?;
        let own = self.portals.get_mut(portal).expect("still there");
        own.runs = Some(named.runs);
        own.executed = Some(Box::new((named.prepared.clone(), values.clone())));
        self.first_fetch(portal, &named.prepared, values, limit, sink)
    }

    /// Starts a portal's plan, and gives its first rows.
    fn first_fetch(
        &mut self,
        name: &str,
        prepared: &Prepared,
        parameters: Arc<[Datum]>,
        limit: &mut u64,
        sink: &mut dyn RowSink,
    ) -> Result<Fetched> {
        let plan = match self.portals.get_mut(name).expect("still there").plan.take() {
            Some(plan) => plan,
            None => self.runner()?.locked_plan(prepared, &parameters)?,
        };
        if plan.recorded.get().is_none() {
            let sent = self.portals.get(name).expect("still there");
            record_plan(&self.context, sent, prepared, &plan);
        }
        let execution = self.open_portal(name, &plan, parameters)?;
        let runner = self.block.runner().expect("an execution has a transaction");
        let started = match runner.wants_to_forward(&plan) {
            Ok(()) => self.forward_opened(name, &plan, execution, *limit),
            Err(_) => self.run_opened(&plan, execution),
        };
        let fetched = started.and_then(|mut state| {
            if self.portals.get(name).expect("still there").executed.is_some() {
                self.finish_before_suspension(&mut state, *limit)?;
            }
            self.set_started(name, state).is_bulk = plan.bulk;
            if plan.bulk && sink.pauses_before_bulk() { Ok(Fetched::Paused) } else { self.pull(name, limit, sink) }
        });
        let Some(portal) = self.portals.get_mut(name) else { return fetched };
        if fetched.is_ok() {
            portal.started_plan = Some(plan);
        } else if matches!(portal.state, State::Running(_)) {
            portal.state = State::Failed;
        }
        fetched
    }

    /// Runs a FETCH or an EXECUTE to its end if the client has limited its rows. As in PostgreSQL, only a plain query stops at that
    /// limit. The other statements have all their effects, even if the client never asks for the remaining rows.
    fn finish_before_suspension(&self, state: &mut State, limit: u64) -> Result<()> {
        if !is_limited(limit) {
            return Ok(());
        }
        match state {
            State::Fetch(fetching) if !fetching.moves => fetching.run_out(&self.context)?,
            State::Running(running) if matches!(running.source, Source::Execution(_)) => {
                running.source = Source::Finished(keep_rows(&self.context, |row| running.source.next(row))?);
                running.tables = None;
            }
            _ => {}
        }
        Ok(())
    }

    /// Counts the execution of a portal's plan, whose tables are locked, and begins its statement.
    fn open_portal(&mut self, name: &str, plan: &CachedPlan, parameters: Arc<[Datum]>) -> Result<Execution> {
        // The plan for an older snapshot may lack the index that makes the cached one quick.
        if !plan.point && !plan.reads_ranges {
            self.context.interrupt.announce_long_work();
        }
        let portal = self.portals.get_mut(name).expect("still there");
        if plan.reads_ranges {
            portal.prepared.note_range_read();
        }
        if let Some(runs) = &portal.runs {
            runs.note(plan);
        }
        let earlier = portal.earlier_eval.take();
        self.open_plan(plan, parameters, earlier)
    }

    /// Sets the state of a portal that has just started. A rollback to any savepoint that exists now ends the portal's
    /// statement.
    pub(crate) fn set_started(&mut self, name: &str, state: State) -> &mut Portal {
        let portal = self.portals.get_mut(name).expect("still there");
        portal.state = state;
        portal.savepoints = self.block.savepoints();
        portal.settings_changes = Some(self.context.settings().changes());
        portal
    }

    pub(crate) fn start_plan(&mut self, prepared: &Prepared, parameters: Arc<[Datum]>) -> Result<State> {
        let plan = self.runner()?.locked_plan(prepared, &parameters)?;
        let execution = self.open_plan(&plan, parameters, None)?;
        self.run_opened(&plan, execution)
    }

    /// Starts a query whose rows SQL reads.
    pub(crate) fn start_cursor(&mut self, prepared: &Prepared, parameters: Arc<[Datum]>, keep: Keep) -> Result<State> {
        let State::Running(mut running) = self.start_plan(prepared, parameters)? else {
            return Err(SqlError::internal("a plan must return rows"));
        };
        running.suspend(&self.context)?;
        Ok(running.into_cursor(0, keep))
    }

    fn open_plan(
        &mut self,
        plan: &CachedPlan,
        parameters: Arc<[Datum]>,
        earlier: Option<EarlierEval>,
    ) -> Result<Execution> {
        self.foresee_plan(plan);
        if plan.lists_portals {
            self.list_portals();
        }
        let runner = self.runner()?;
        runner.open_plan(plan, parameters, runner.context.renew_eval_context(earlier))
    }

    fn run_opened(&self, plan: &CachedPlan, execution: Execution) -> Result<State> {
        let runner = self.block.runner().expect("an execution has a transaction");
        let eval = execution.eval();
        let source = runner.run_opened(plan, execution)?;
        let tables = (!plan.point && matches!(source, Source::Execution(_))).then(|| runner.use_tables_of(plan));
        Ok(State::Running(Box::new(Running { source, eval, planned: plan.planned.clone(), tables })))
    }

    /// Lets a read replica run the query of a new portal. If none does, the execution runs here, at the same snapshot.
    #[cold]
    fn forward_opened(&self, name: &str, plan: &CachedPlan, execution: Execution, limit: u64) -> Result<State> {
        let runner = self.block.runner().expect("an execution has a transaction");
        let portal = self.portals.get(name).expect("still there");
        let (text, prepared, values) = match (portal.executed.as_deref(), &portal.instance) {
            (Some((prepared, values)), _) => (prepared.text(), prepared, values.clone()),
            (None, Some(instance)) => (instance.text(), &portal.prepared, instance.client_values()),
            (None, None) => (portal.text(), &portal.prepared, portal.parameters.clone()),
        };
        let eval = execution.eval();
        let query = Query {
            text,
            explain: None,
            parameters: &prepared.parameters,
            values: &values,
            plan,
            statement: execution.statement(),
            eval: &eval,
            is_fetched_in_parts: is_limited(limit),
        };
        let Ok(rows) = runner.forward(&query)?.rows() else { return self.run_opened(plan, execution) };
        let source = Source::Finished(rows);
        Ok(State::Running(Box::new(Running { source, eval, planned: plan.planned.clone(), tables: None })))
    }

    pub(crate) fn pull(&mut self, name: &str, limit: &mut u64, sink: &mut dyn RowSink) -> Result<Fetched> {
        let portal = self.portals.get_mut(name).ok_or_else(|| missing_portal(name))?;
        let columns = portal.columns.clone();
        let columns = columns.as_deref().unwrap_or_default();
        match &mut portal.state {
            State::New => unreachable!("a new portal has been started"),
            State::Export(export) => {
                let tag = export.run()?;
                portal.state = State::Done;
                Ok(Fetched::Complete(tag))
            }
            State::Done => {
                // A query that has given its last row gives none.
                if let Some(tag) = portal.prepared.tag().filter(|_| portal.columns.is_some()) {
                    return Ok(Fetched::Complete(complete_tag(tag, 0)));
                }
                // Running a finished data change again must not repeat it.
                Err(cannot_run(name))
            }
            State::Failed => Err(cannot_run(name)),
            State::Rows { rows, tag, eval } => {
                while let Some(row) = rows.pop_front() {
                    portal.rows += 1;
                    *limit -= 1;
                    let more = sink.row(&row, columns, &portal.formats, eval)?;
                    if *limit == 0 {
                        return Ok(Fetched::Suspended);
                    }
                    if !more {
                        return Ok(Fetched::Paused);
                    }
                }
                let tag = complete_tag(tag, portal.rows);
                portal.state = State::Done;
                Ok(Fetched::Complete(tag))
            }
            State::Running(running) => {
                if let Source::Execution(execution) = &mut running.source
                    && is_limited(*limit)
                {
                    execution.expect_suspension();
                }
                let mut row = Row::new();
                while running.source.next(&mut row)? {
                    portal.rows += 1;
                    *limit -= 1;
                    let more = sink.row(&row, columns, &portal.formats, &running.eval)?;
                    if *limit == 0 {
                        running.suspend(&self.context)?;
                        return Ok(Fetched::Suspended);
                    }
                    if !more {
                        return Ok(Fetched::Paused);
                    }
                }
                let affected = running.source.rows_affected().unwrap_or(portal.rows);
                let tag = complete_tag(tag_of(running.planned.kind), affected);
                portal.state = State::Done;
                Ok(Fetched::Complete(tag))
            }
            State::Cursor(rows) => {
                let rows = rows.clone();
                let mut rows = rows.lock();
                if rows.has_failed() {
                    return Err(cannot_run(name));
                }
                let given = rows.walk(&mut Walk::Forward(*limit), &mut |row, eval| {
                    portal.rows += 1;
                    *limit -= 1;
                    sink.row(row, columns, &portal.formats, eval)
                })?;
                let passed = portal.rows;
                match given {
                    _ if *limit == 0 => Ok(Fetched::Suspended),
                    Walked::Paused => Ok(Fetched::Paused),
                    Walked::End => Ok(Fetched::Complete(complete_tag("SELECT", passed))),
                }
            }
            State::Fetch(fetching) => {
                let Fetching { cursor, walk, moves, .. } = &mut **fetching;
                let cursor = cursor.clone();
                let moves = *moves;
                let mut rows = cursor.lock();
                let walked = rows.walk(walk, &mut |row, eval| {
                    portal.rows += 1;
                    if moves {
                        return Ok(true);
                    }
                    *limit -= 1;
                    Ok(sink.row(row, columns, &portal.formats, eval)? && *limit > 0)
                })?;
                let given = portal.rows;
                if walked == Walked::End {
                    portal.state = State::Done;
                }
                match walked {
                    Walked::Paused if *limit == 0 => Ok(Fetched::Suspended),
                    Walked::Paused => Ok(Fetched::Paused),
                    Walked::End => Ok(Fetched::Complete(complete_tag(if moves { "MOVE" } else { "FETCH" }, given))),
                }
            }
        }
    }

    /// Makes a portal that runs a plan.
    pub(crate) fn new_portal(&self, prepared: Arc<Prepared>, parameters: Arc<[Datum]>, formats: Vec<Format>) -> Portal {
        let made_us = Some((self.context.server.clock)());
        Portal { made_us, savepoints: self.block.savepoints(), ..Portal::new(prepared, parameters, formats) }
    }

    /// Fails the portal of a statement that has failed while its rows were being sent, and the cursor that it reads. Clients discard
    /// the rows of a failed statement, so a later fetch would skip them.
    pub(crate) fn fail_paused_portal(&mut self) {
        for portal in self.portals.values_mut().filter(|portal| portal.is_paused) {
            match std::mem::replace(&mut portal.state, State::Failed) {
                State::Cursor(rows) => rows.lock().fail(),
                State::Fetch(fetching) => fetching.cursor.lock().fail(),
                _ => {}
            }
        }
    }

    /// Drops the portals that cannot continue after a statement has failed. `savepoints` is the number of savepoints in
    /// the transaction.
    pub(crate) fn end_portals_of_failure(&mut self, savepoints: usize) {
        self.end_portals_after(savepoints);
        self.portals.retain(|portal| !portal.is_simple() && !matches!(portal.state, State::Fetch(_)));
    }

    /// Drops the portals that were created after the target of a ROLLBACK TO SAVEPOINT. `savepoints` counts the
    /// savepoints up to and including that target.
    pub(crate) fn end_portals_after(&mut self, savepoints: usize) {
        self.portals.retain(|portal| portal.savepoints < savepoints);
    }

    /// Reassigns the portals that were created since a released savepoint to the enclosing transaction level.
    pub(crate) fn release_portals(&mut self, savepoints: usize) {
        self.portals.values_mut().for_each(|portal| portal.savepoints = portal.savepoints.min(savepoints));
    }
}

impl Portal {
    pub(crate) fn new(prepared: Arc<Prepared>, parameters: Arc<[Datum]>, formats: Vec<Format>) -> Self {
        let columns = prepared.columns.clone();
        Self {
            prepared,
            instance: None,
            example_hints: None,
            parameters,
            columns,
            formats,
            state: State::New,
            rows: 0,
            spent_us: 0,
            io: None,
            suspended_rows: 0,
            is_bulk: false,
            plan: None,
            started_plan: None,
            runs: None,
            executed: None,
            earlier_eval: None,
            settings_changes: None,
            awaits_execute: false,
            is_paused: false,
            savepoints: 0,
            of_cursor: false,
            made_us: None,
        }
    }

    /// Returns the statement as the client has written it.
    pub(crate) fn text(&self) -> &str {
        self.instance.as_deref().map_or_else(|| self.prepared.text(), Instance::text)
    }

    /// Returns whether the portal belongs to a plain statement, so that CLOSE cannot name it.
    pub(crate) fn is_simple(&self) -> bool {
        self.made_us.is_none()
    }
}

fn parsed_statement(prepared: &Prepared) -> &ParsedStatement {
    prepared.parsed.as_ref().expect("an empty query has been answered")
}

fn complete_tag(tag: &str, rows: u64) -> String {
    let separator = match tag {
        "INSERT" => " 0 ",
        "SELECT" | "UPDATE" | "DELETE" | "MERGE" | "FETCH" | "MOVE" => " ",
        other => return other.to_owned(),
    };
    // `format!` would take 2 % of the instructions of a point query.
    let mut text = String::with_capacity(32);
    text.extend([tag, separator]);
    alluvium_types::text::put_integer(rows.cast_signed(), &mut text);
    text
}

fn not_utf8() -> SqlError {
    SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for encoding \"UTF8\"")
}

fn with_parameter_context(error: SqlError, position: usize) -> SqlError {
    if error.fields().context.is_some() {
        return error;
    }
    error.with_context(format!("unnamed portal parameter ${}", position + 1))
}

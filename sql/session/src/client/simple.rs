//! The simple query protocol. A statement in the plan cache runs without being parsed or planned. Its columns are
//! described only after its tables are locked, so that the description matches the rows.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::plan::OutputColumn;
use alluvium_syntax::ast::{ParsedStatement, Statement};
use alluvium_syntax::{Shape, ShapeValue};
use alluvium_types::{DataType, Datum};

use super::Session;
use super::portal::{Fetched, Portal, RowSink, SchedulingClass};
use crate::format::Format;
use crate::plans::cache::{KeyRef, MAX_TEXT_BYTES};
use crate::plans::kinds::takes_values;
use crate::plans::prepared::{CachedPlan, Prepared};
use crate::runner::planning::keep_known;

/// The name of the unnamed portal. A simple query runs in it, and replaces the unnamed portal that Bind has made.
const SIMPLE: &str = "";

/// Result columns of a statement that has been started; none for one without rows.
pub type Columns = Option<Arc<[OutputColumn]>>;

impl Session {
    /// Starts one statement of a simple query. Rows come from [`Session::fetch_simple`].
    pub fn run_statement(&mut self, parsed: ParsedStatement) -> Result<Columns> {
        self.log_statement(&parsed.ast, &parsed.text);
        self.check_acceptable(Some(&parsed.ast))?;
        // Part of a message, in a dump for example; a whole message has been looked up already.
        if alluvium_syntax::without_semicolon(&parsed.source).trim_start() != parsed.text
            && parsed.text.len() <= MAX_TEXT_BYTES
            && let Some((prepared, values)) = self.known_shape(&parsed.text)?
            && let Some(columns) = self.start_simple(&prepared, values)?
        {
            return Ok(columns);
        }
        let mut prepared = Arc::new(self.prepare_parsed(Some(parsed), &[])?);
        loop {
            if !prepared.parameters.is_empty() {
                return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
            }
            match self.start_simple(&prepared, Arc::from([]))? {
                Some(columns) => return self.keep_simple(&prepared).map(|()| columns),
                None => prepared = Arc::new(self.prepare_parsed(prepared.parsed.clone(), &[])?),
            }
        }
    }

    /// Starts the statement of a Query message if the plan cache has it: neither parses nor plans. `None`: parse the message
    /// and use [`Session::run_statement`].
    pub fn run_repeated(&mut self, text: &str) -> Result<Option<Columns>> {
        if text.len() > MAX_TEXT_BYTES || !self.context.is_catalog_at_hand() {
            return Ok(None);
        }
        let text = alluvium_syntax::without_semicolon(text);
        let (prepared, values) = match self.known(text, &[], false)? {
            Some(prepared) if prepared.parameters.is_empty() => (prepared, Arc::from([])),
            Some(_) => return Ok(None),
            None => match self.known_shape(text)? {
                Some(found) => found,
                None => return Ok(None),
            },
        };
        let started = self.start_simple(&prepared, values);
        if !matches!(started, Ok(None))
            && let Some(parsed) = &prepared.parsed
        {
            self.log_statement(&parsed.ast, text);
        }
        started
    }

    /// Returns a cached statement that differs from `text` only in its literal values, and the values in `text`.
    fn known_shape(&mut self, text: &str) -> Result<Option<(Arc<Prepared>, Arc<[Datum]>)>> {
        let Some(shape) = alluvium_syntax::shape(text) else { return Ok(None) };
        let Some(prepared) = self.known(&shape.text, &types(&shape), false)? else { return Ok(None) };
        let bound =
            self.bind_shape(&prepared, &shape).filter(|(plan, values)| plan.is_ready_for(values, &self.context));
        Ok(bound.map(|(_, values)| (prepared, values)))
    }

    /// Returns the generic plan of a normalized statement, and the literals of `shape` as its parameter values. Returns
    /// `None` unless the statement is point work and accepts those values.
    fn bind_shape(&self, prepared: &Prepared, shape: &Shape) -> Option<(Arc<CachedPlan>, Arc<[Datum]>)> {
        let plan = self.point_plan(prepared).filter(|_| prepared.takes_values())?;
        let eval = self.context.eval_context();
        let value = |(literal, data_type): (&ShapeValue, &DataType)| match literal {
            ShapeValue::Int4(number) => (*data_type == DataType::INT4).then_some(Datum::Int4(*number)),
            ShapeValue::Int8(number) => (*data_type == DataType::INT8).then_some(Datum::Int8(*number)),
            // One that does not read is an error: the ordinary way tells where.
            ShapeValue::Text(text) => alluvium_types::text::parse(text, *data_type, &eval).ok(),
        };
        let values = shape.literals.iter().zip(&prepared.parameters).map(value).collect::<Option<Arc<[Datum]>>>();
        Some((plan, values?))
    }

    /// Creates the portal of a statement, chooses its plan and locks its tables. Returns `None` if the statement's
    /// result columns changed during the wait for the locks.
    fn start_simple(&mut self, prepared: &Arc<Prepared>, values: Arc<[Datum]>) -> Result<Option<Columns>> {
        // A simple query cannot ask for formats, so FETCH uses those that the cursor was declared with.
        let is_binary = match prepared.parsed.as_ref().map(|parsed| &parsed.ast) {
            Some(Statement::Fetch(fetch)) => {
                self.context.connection.cursors.get(&fetch.cursor.name).is_some_and(|found| found.binary)
            }
            _ => false,
        };
        let formats = if is_binary { vec![Format::Binary] } else { Vec::new() };
        let mut portal = Portal::new(prepared.clone(), values, formats);
        if prepared.has_plan() {
            let locked = self.runner()?.locked_plan_if_same(prepared, &portal.parameters)?;
            let Some(plan) = locked else { return Ok(None) };
            if !self.still_means(prepared)? {
                return Ok(None);
            }
            portal.plan = Some(plan);
        }
        let columns = portal.columns.clone();
        self.portals.insert(SIMPLE.to_owned(), portal);
        Ok(Some(columns))
    }

    fn still_means(&self, prepared: &Prepared) -> Result<bool> {
        let catalog = self.context.catalog()?;
        Ok(prepared.still_means(&self.context.environment_in(&catalog), &catalog))
    }

    /// Result formats of the simple query's running statement. Empty for text.
    pub fn simple_formats(&self) -> &[Format] {
        self.portals.get(SIMPLE).map_or(&[], |portal| portal.formats.as_slice())
    }

    /// Puts a statement into the plan cache if it has been seen before. Point work is cached without its literal
    /// values, and any other statement verbatim.
    fn keep_simple(&mut self, prepared: &Arc<Prepared>) -> Result<()> {
        let Some(parsed) = &prepared.parsed else { return Ok(()) };
        if parsed.text.len() > MAX_TEXT_BYTES {
            return Ok(());
        }
        if prepared.has_plan()
            && self.point_plan(prepared).is_some()
            && let Some(shape) = alluvium_syntax::shape(&parsed.text)
            && takes_values(&parsed.ast, shape.literals.len())
        {
            return self.keep_shape(&shape);
        }
        // Positions in errors refer to the whole query string.
        if alluvium_syntax::without_semicolon(&parsed.source) == parsed.text {
            keep_known(&self.context, &parsed.text, &[], false, prepared);
        }
        Ok(())
    }

    fn keep_shape(&mut self, shape: &Shape) -> Result<()> {
        let types = types(shape);
        let environment = self.context.environment();
        let key = KeyRef { text: &shape.text, types: &types, internal: false, environment: &environment };
        if self.context.has_changed_catalog() || !self.context.server.plans.comes_again(key) {
            return Ok(());
        }
        if let Some(prepared) = self.known(&shape.text, &types, false)? {
            // The statement was parsed although its shape is known, so its values may be of a new class.
            let Some((generic, values)) = self.bind_shape(&prepared, shape) else { return Ok(()) };
            return self.runner()?.prepare_class(&prepared, &generic, &values);
        }
        // What cannot be prepared with parameters goes on as it is written.
        let parsed = self.parse_script(&shape.text).ok().and_then(|mut parsed| parsed.pop());
        if let Some(parsed) = parsed
            && let Ok(prepared) = self.prepare_parsed(Some(parsed), &types)
            && prepared.parameters.len() == shape.literals.len()
            && prepared.may_be_shared()
        {
            self.context.server.plans.insert(key, Arc::new(prepared));
        }
        Ok(())
    }

    /// Returns the generic plan of a statement, if the statement is expected to take only microseconds.
    fn point_plan(&self, prepared: &Prepared) -> Option<Arc<CachedPlan>> {
        let catalog = self.context.catalog().ok()?;
        self.context.generic_plan(prepared, &catalog).filter(|plan| plan.small)
    }

    /// Sends the rows of the simple query's current statement to `sink`.
    pub fn fetch_simple(&mut self, sink: &mut dyn RowSink) -> Result<Fetched> {
        let fetched = self.fetch(SIMPLE, &mut u64::MAX.clone(), sink)?;
        if !matches!(fetched, Fetched::Paused | Fetched::CopyOut { .. }) {
            self.portals.remove(SIMPLE);
        }
        Ok(fetched)
    }

    /// Ends the simple query's portal.
    pub fn close_simple(&mut self) {
        self.portals.remove(SIMPLE);
    }

    /// Returns the kind of thread on which the simple query's current statement should run.
    pub fn simple_scheduling_class(&self) -> SchedulingClass {
        self.scheduling_class(SIMPLE)
    }
}

/// Returns the type OIDs of the parameters that replace a statement's literals. Strings get 0, so that their type is
/// inferred from the context.
fn types(shape: &Shape) -> Vec<u32> {
    let data_type = |literal: &ShapeValue| match literal {
        ShapeValue::Int4(_) => DataType::INT4.oid(),
        ShapeValue::Int8(_) => DataType::INT8.oid(),
        ShapeValue::Text(_) => 0,
    };
    shape.literals.iter().map(data_type).collect()
}

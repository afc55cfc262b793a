//! The simple query protocol. A statement in the plan cache runs without being parsed or planned. Its columns are
//! described only after its tables are locked, so that the description matches the rows.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{ParsedStatement, Statement};

use super::Session;
use super::portal::{Fetched, RowSink, SchedulingClass};
use crate::features::portal::{BoundStatement, Columns, Portal};
use crate::format::Format;
use crate::plans::prepared::{HeldStatement, Prepared};
use crate::plans::templates::{Instance, MAX_SHAPED_BYTES};
use crate::runner::explain::explains_generic_plan;
use crate::runner::planning::keep_known;

/// The name of the unnamed portal. A simple query runs in it, and replaces the unnamed portal that Bind has made.
const SIMPLE: &str = "";

impl Session {
    /// Starts one statement of a simple query. Rows come from [`Session::fetch_simple`].
    pub fn run_statement(&mut self, parsed: ParsedStatement) -> Result<Columns> {
        self.log_statement(&parsed.ast, &parsed.text);
        self.foresee_statement(&parsed.ast);
        self.check_acceptable(Some(&parsed.ast))?;
        // Part of a message, in a dump for example; a whole message has been looked up already.
        if alluvium_syntax::without_semicolon(&parsed.source).trim_start() != parsed.text
            && let Some(instance) = self.find_instance(&parsed.text, &[])?
            && let Some(columns) = self.start_instance(instance)?
        {
            return Ok(columns);
        }
        let needs_values = !explains_generic_plan(&parsed.ast);
        let mut prepared = Arc::new(self.prepare_parsed(Some(parsed), &[])?);
        loop {
            if needs_values && !prepared.parameters.is_empty() {
                return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
            }
            match self.start_simple(&prepared)? {
                Some(columns) => return self.keep_simple(&prepared).map(|()| columns),
                None => prepared = Arc::new(self.prepare_parsed(prepared.parsed.clone(), &[])?),
            }
        }
    }

    /// Starts the statement of a Query message if the plan cache has it: neither parses nor plans. `None`: parse the message
    /// and use [`Session::run_statement`].
    pub fn run_repeated(&mut self, text: &str) -> Result<Option<Columns>> {
        if text.len() > MAX_SHAPED_BYTES || !self.context.is_catalog_at_hand() {
            return Ok(None);
        }
        let mut text = alluvium_syntax::without_semicolon(text);
        let (started, prepared) = match self.known(text, &[], false)? {
            Some(prepared) if prepared.parameters.is_empty() => (self.start_simple(&prepared), prepared),
            Some(_) => return Ok(None),
            None => {
                let Some(instance) = self.find_instance(text, &[])? else { return Ok(None) };
                text = &text[instance.range.clone()];
                let prepared = instance.template.prepared.clone();
                (self.start_instance(instance), prepared)
            }
        };
        if !matches!(started, Ok(None))
            && let Some(parsed) = &prepared.parsed
        {
            self.log_statement(&parsed.ast, text);
        }
        started
    }

    /// Creates the portal of a statement that a template serves, and locks its tables. Returns `None` if the template's
    /// plan turns out to be invalid, or if the statement has parameters and therefore no plan.
    fn start_instance(&mut self, instance: Arc<Instance>) -> Result<Option<Columns>> {
        instance.template.prepared.parsed.iter().for_each(|parsed| self.foresee_statement(&parsed.ast));
        if !self.runner()?.lock_instance(&instance)? {
            return Ok(None);
        }
        let mut statement =
            BoundStatement::new(HeldStatement::shared(instance.template.prepared.clone()), instance.values.clone());
        statement.plan = instance.plan.clone();
        statement.instance = Some(instance);
        Ok(Some(self.open_simple(statement, Vec::new())))
    }

    /// Makes a statement's portal, in place of the unnamed one.
    fn open_simple(&mut self, statement: BoundStatement, formats: Vec<Format>) -> Columns {
        let columns = statement.prepared.columns.clone();
        self.has_open_work = true;
        self.insert_portal(SIMPLE, Portal::new(statement, None, formats));
        columns
    }

    /// Creates the portal of a statement, chooses its plan and locks its tables. Returns `None` if the statement's
    /// result columns changed during the wait for the locks.
    fn start_simple(&mut self, prepared: &Arc<Prepared>) -> Result<Option<Columns>> {
        prepared.parsed.iter().for_each(|parsed| self.foresee_statement(&parsed.ast));
        // A simple query cannot ask for formats, so FETCH uses those that the cursor was declared with.
        let is_binary = match prepared.parsed.as_ref().map(|parsed| &parsed.ast) {
            Some(Statement::Fetch(fetch)) => {
                self.context.connection.portals.cursor(&fetch.cursor.name).is_some_and(|found| found.binary)
            }
            _ => false,
        };
        let formats = if is_binary { vec![Format::Binary] } else { Vec::new() };
        let mut statement = BoundStatement::new(HeldStatement::shared(prepared.clone()), Arc::from([]));
        if prepared.has_plan() {
            let locked = self.runner()?.locked_plan_if_same(prepared, &statement.parameters, None)?;
            let Some(plan) = locked else { return Ok(None) };
            if !self.still_means(prepared)? {
                return Ok(None);
            }
            statement.plan = Some(plan);
        }
        Ok(Some(self.open_simple(statement, formats)))
    }

    fn still_means(&self, prepared: &Prepared) -> Result<bool> {
        let catalog = self.context.held_catalog()?;
        Ok(prepared.still_means(&self.context.environment_in(&catalog), &catalog))
    }

    /// Result formats of the simple query's running statement. Empty for text.
    pub fn simple_formats(&self) -> &[Format] {
        self.unnamed_portal().map_or(&[], |portal| portal.formats.as_slice())
    }

    /// Puts a statement into the plan cache if its text has been seen before, or else a template if its shape has.
    fn keep_simple(&mut self, prepared: &Arc<Prepared>) -> Result<()> {
        // Positions in errors refer to the whole query string.
        let is_whole = alluvium_syntax::without_semicolon(prepared.source()) == prepared.text();
        if is_whole && keep_known(&self.context, prepared.text(), &[], false, prepared) {
            return Ok(());
        }
        self.keep_template(prepared)
    }

    /// Sends the rows of the simple query's current statement to `sink`.
    pub fn fetch_simple(&mut self, sink: &mut dyn RowSink) -> Result<Fetched> {
        let fetched = self.fetch(SIMPLE, &mut u64::MAX.clone(), sink)?;
        if !matches!(fetched, Fetched::Paused | Fetched::Queued(_) | Fetched::CopyOut { .. }) {
            self.close_portal(SIMPLE);
        }
        Ok(fetched)
    }

    /// Ends the simple query's portal.
    pub fn close_simple(&mut self) {
        self.close_portal(SIMPLE);
    }

    /// Returns the kind of thread on which the simple query's current statement should run.
    pub fn simple_scheduling_class(&self) -> SchedulingClass {
        self.scheduling_class(SIMPLE)
    }
}

//! SQL statements: static ones with INTO, PERFORM, EXECUTE and CALL.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_planner::WantedRows;
use alluvium_planner::binder::{Variable, Variables};
use alluvium_syntax::ast::{
    Dml, ParsedStatement, PlDynamic, PlInto, PlQueryId, PlRows, PlTarget, RaiseLevel, Statement,
};
use alluvium_types::{Datum, Row};

use crate::expression::in_query;
use crate::interpreter::{Interpreter, Typed};
use crate::{CallSite, Handle, Host, Rows};

/// The text that a statement comes from, for errors.
pub(crate) enum Origin {
    Static(PlQueryId),
    Dynamic(Arc<str>),
}

/// The statements of an EXECUTE, with its values.
struct Dynamic {
    statements: Vec<ParsedStatement>,
    using: Vec<Typed>,
    origin: Origin,
}

impl Dynamic {
    /// Prepares one statement of the EXECUTE, and returns it with its parameter values.
    fn bound(&self, parsed: ParsedStatement, host: &dyn Host) -> Result<(Handle, Arc<[Datum]>)> {
        if matches!(parsed.ast, Statement::Transaction(_)) {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                "EXECUTE of transaction commands is not implemented",
            ));
        }
        let variable = |(at, (value, _)): (usize, &Typed)| Variable {
            names: vec![format!("${}", at + 1)],
            parameter: Ok(at),
            collation: None,
            row_type: if let Datum::Record(record) = value { Some(record.row_type.clone()) } else { None },
        };
        let variables =
            Variables { entries: self.using.iter().enumerate().map(variable).collect(), ..Variables::default() };
        let types = self.using.iter().map(|(_, data_type)| *data_type).collect();
        let parsed = ParsedStatement { in_implicit_block: true, ..parsed };
        Ok((host.statement(parsed, types, variables), self.using.iter().map(|(value, _)| value.clone()).collect()))
    }
}

impl Interpreter<'_> {
    /// Runs `work` for an SQL statement, and names that statement in any error.
    #[inline]
    pub(crate) fn guard<T>(&mut self, origin: &Origin, work: impl FnOnce(&mut dyn Host) -> Result<T>) -> Result<T> {
        match origin {
            Origin::Static(id) => self.frame.set_query(Some(*id)),
            Origin::Dynamic(text) => self.frame.set_dynamic_query(text),
        }
        let result = work(self.host);
        self.frame.set_query(None);
        result.map_err(|error| match (origin, error.fields().position) {
            (Origin::Static(id), _) => in_query(error, &self.tree.queries[*id]),
            (Origin::Dynamic(text), Some(position)) => error.in_query(text, position),
            (Origin::Dynamic(text), None) => error.add_context(CallSite::Statement(Arc::clone(text)).to_string()),
        })
    }

    pub(crate) fn next_row(&mut self, rows: &mut dyn Rows, row: &mut Row, origin: &Origin) -> Result<bool> {
        self.guard(origin, |_| rows.next(row))
    }

    /// Starts a statement of the body.
    pub(crate) fn start(&mut self, id: PlQueryId) -> Result<(Box<dyn Rows>, Origin)> {
        self.start_for(id, WantedRows::All)
    }

    /// Starts a statement of the body, of which the `wanted` rows will be read.
    fn start_for(&mut self, id: PlQueryId, wanted: WantedRows) -> Result<(Box<dyn Rows>, Origin)> {
        let planned = self.planned(id)?;
        self.host.expect_rows(&planned.statement, &|| wanted);
        let origin = Origin::Static(id);
        let values = self.parameters(&planned);
        Ok((self.guard(&origin, |host| host.run(&planned.statement, values, true))?, origin))
    }

    fn dynamic(&mut self, written: &PlDynamic) -> Result<Dynamic> {
        let null = || SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "query string argument of EXECUTE is null");
        let text: Arc<str> = self.text(written.text)?.ok_or_else(null)?.into();
        let using = written.using.iter().map(|value| self.evaluate(*value)).collect::<Result<_>>()?;
        let origin = Origin::Dynamic(text.clone());
        Ok(Dynamic {
            statements: self.guard(&origin, |host| alluvium_syntax::parse(&host.conforming(&text)))?,
            using,
            origin,
        })
    }

    /// The one statement that gives the rows of a loop, a cursor or RETURN QUERY, with its parameters.
    pub(crate) fn bound_rows(&mut self, rows: &PlRows) -> Result<(Handle, Arc<[Datum]>, Origin)> {
        match rows {
            PlRows::Static(id) => {
                let planned = self.planned(*id)?;
                Ok((planned.statement.clone(), self.parameters(&planned), Origin::Static(*id)))
            }
            PlRows::Dynamic(written) => {
                let mut dynamic = self.dynamic(written)?;
                let Some(parsed) = dynamic.statements.pop().filter(|_| dynamic.statements.is_empty()) else {
                    return Err(SqlError::new(
                        SqlState::INVALID_CURSOR_DEFINITION,
                        "cannot open multi-query plan as cursor",
                    ));
                };
                let (statement, values) = dynamic.bound(parsed, self.host)?;
                Ok((statement, values, dynamic.origin))
            }
        }
    }

    /// Reads the remaining rows, and returns the count of the statement.
    fn drain(&mut self, rows: &mut dyn Rows, origin: &Origin) -> Result<u64> {
        let mut row = Row::new();
        let mut count = 0;
        while self.next_row(rows, &mut row, origin)? {
            count += 1;
        }
        Ok(rows.rows_affected().unwrap_or(count))
    }

    pub(crate) fn perform(&mut self, id: PlQueryId) -> Result<()> {
        self.frame.set_query(Some(id));
        let simple = self.evaluate_simple(id);
        self.frame.set_query(None);
        self.row_count = match simple? {
            Some(value) => value.map(|_| 1).map_err(|error| in_query(error, &self.tree.queries[id]))?,
            None => {
                let (mut rows, origin) = self.start(id)?;
                self.drain(&mut *rows, &origin).inspect(|_| self.refresh())?
            }
        };
        self.set_found(self.row_count > 0);
        Ok(())
    }

    /// A static statement.
    pub(crate) fn sql(&mut self, id: PlQueryId, into: Option<&PlInto>) -> Result<()> {
        let ast = &self.tree.queries[id].parsed.ast;
        if matches!(ast, Statement::Transaction(_)) {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "unsupported transaction command in PL/pgSQL"));
        }
        // STRICT succeeds only after it has seen the end of the rows.
        let wanted = if into.is_some_and(|into| !into.strict) { WantedRows::First } else { WantedRows::All };
        let (mut rows, origin) = self.start_for(id, wanted)?;
        let is_query = matches!(ast, Statement::Dml(Dml::Query(_)));
        if let Some(into) = into {
            let changes = matches!(ast, Statement::Dml(_)) && !is_query;
            let many = if changes { Some(RaiseLevel::Exception) } else { self.options().too_many_rows };
            self.select_into(&mut *rows, into, many, &origin, &[])?;
        } else {
            self.row_count = self.drain(&mut *rows, &origin)?;
            if rows.columns().is_some() {
                let error = SqlError::new(SqlState::SYNTAX_ERROR, "query has no destination for result data");
                let hint = "If you want to discard the results of a SELECT, use PERFORM instead.";
                return Err(if is_query { error.with_hint(hint) } else { error });
            }
        }
        if matches!(ast, Statement::Dml(_)) {
            self.set_found(self.row_count > 0);
        }
        self.refresh();
        Ok(())
    }

    /// Assigns the first row to the INTO targets. `many` is the level at which a second row is reported without STRICT.
    /// `using` holds the parameter values of EXECUTE.
    fn select_into(
        &mut self,
        rows: &mut dyn Rows,
        into: &PlInto,
        many: Option<RaiseLevel>,
        origin: &Origin,
        using: &[Typed],
    ) -> Result<()> {
        let Some(columns) = rows.columns().cloned() else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "INTO used with a command that cannot return data"));
        };
        let mut row = Row::new();
        let is_dynamic = matches!(origin, Origin::Dynamic(_));
        let found = self.next_row(rows, &mut row, origin)?;
        let mut count = u64::from(found);
        if !found {
            row.clear();
            if into.strict {
                let error = SqlError::new(SqlState::NO_DATA_FOUND, "query returned no rows");
                return Err(self.with_parameters(error, origin, using));
            }
        } else if let Some(level) = if into.strict { Some(RaiseLevel::Exception) } else { many }
            && self.next_row(rows, &mut Row::new(), origin)?
        {
            let error = SqlError::new(SqlState::TOO_MANY_ROWS, "query returned more than one row");
            let error = self.with_parameters(error, origin, using);
            let hint = "Make sure the query returns a single row, or use LIMIT 1.";
            self.report(level, if is_dynamic { error } else { error.with_hint(hint) })?;
            count += 1;
        } else if is_dynamic {
            count += self.drain(rows, origin)?;
        }
        self.row_count = rows.rows_affected().unwrap_or(count);
        self.assign_row(&into.targets, &columns, &mut row, &mut None)
    }

    /// Adds the values of a statement's parameters to an error, under `print_strict_params`.
    #[cold]
    fn with_parameters(&mut self, error: SqlError, origin: &Origin, using: &[Typed]) -> SqlError {
        if !self.tree.print_strict_params.unwrap_or_else(|| self.options().print_strict_params) {
            return error;
        }
        let mut named: Vec<(String, Typed)> =
            using.iter().enumerate().map(|(at, value)| (format!("${}", at + 1), value.clone())).collect();
        if let Origin::Static(id) = origin
            && let Ok(planned) = self.planned(*id)
        {
            let values = self.parameters(&planned);
            let mut sources: Vec<_> = planned.sources.iter().zip(values.iter()).collect();
            sources.sort_by_key(|(source, _)| source.variable);
            named.extend(sources.into_iter().map(|(source, value)| {
                (self.tree.variables[source.variable].name.clone(), (value.clone(), source.data_type))
            }));
        }
        let shown = |(name, (value, data_type)): &(String, Typed)| match value {
            Datum::Null => Ok(format!("{name} = NULL")),
            value => alluvium_types::text::to_string(value, *data_type, self.eval())
                .map(|text| format!("{name} = '{}'", text.replace('\'', "''"))),
        };
        match named.iter().map(shown).collect::<Result<Vec<_>>>() {
            Ok(list) if !list.is_empty() => error.with_detail(format!("parameters: {}", list.join(", "))),
            _ => error,
        }
    }

    /// EXECUTE. Of several statements the last one gives the result.
    pub(crate) fn execute(&mut self, written: &PlDynamic, into: Option<&PlInto>) -> Result<()> {
        let mut dynamic = self.dynamic(written)?;
        let mut statements = std::mem::take(&mut dynamic.statements).into_iter().peekable();
        if statements.peek().is_none() && into.is_some() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "INTO used with a command that cannot return data"));
        }
        self.row_count = 0;
        while let Some(parsed) = statements.next() {
            let (statement, values) = dynamic.bound(parsed, self.host)?;
            let mut rows = self.guard(&dynamic.origin, |host| host.run_dynamic(&statement, values))?;
            match into.filter(|_| statements.peek().is_none()) {
                Some(into) => self.select_into(&mut *rows, into, None, &dynamic.origin, &dynamic.using)?,
                None => self.row_count = self.drain(&mut *rows, &dynamic.origin)?,
            }
            self.refresh();
        }
        Ok(())
    }

    /// CALL and DO. `written` has the variable that each argument names.
    pub(crate) fn call(&mut self, id: PlQueryId, written: &[Option<PlTarget>]) -> Result<()> {
        let mut targets = Vec::new();
        if !written.is_empty() {
            let planned = self.planned(id)?;
            for (name, argument) in self.guard(&Origin::Static(id), |host| host.call_outputs(&planned.statement))? {
                let Some(target) = argument.and_then(|at| written[at].as_ref()) else {
                    let message = format!(
                        "procedure parameter {name} is an output parameter but corresponding argument is not writable"
                    );
                    return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
                };
                self.check_assignable(target.variable)?;
                targets.push(target);
            }
        }
        let (mut rows, origin) = self.start(id)?;
        self.refresh();
        let columns = rows.columns().cloned().unwrap_or_default();
        let mut row = Row::new();
        if self.next_row(&mut *rows, &mut row, &origin)? {
            let values = row.into_iter().zip(columns.iter().map(|column| column.data_type));
            targets.into_iter().zip(values).try_for_each(|(target, value)| self.assign_target(target, value))?;
        }
        Ok(())
    }

    pub(crate) fn check_assignable(&self, variable: usize) -> Result<()> {
        let declared = &self.tree.variables[variable];
        if declared.constant {
            let message = format!("variable \"{}\" is declared CONSTANT", declared.name);
            return Err(SqlError::new(SqlState::ERROR_IN_ASSIGNMENT, message));
        }
        Ok(())
    }
}

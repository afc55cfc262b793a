//! Cursors: OPEN, FETCH, MOVE and CLOSE. A cursor variable holds the name of one of the session's cursors.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{PlDirection, PlQueryId, PlRows, PlTarget, PlVariableId};
use alluvium_types::{DataType, Datum, Row, SqlString};

use crate::interpreter::Interpreter;

impl Interpreter<'_> {
    /// The value of a cursor variable.
    fn cursor_name(&self, variable: PlVariableId) -> Result<Option<SqlString>> {
        if !self.instance.slots[variable].data_type.same_type(DataType::REFCURSOR) {
            let message =
                format!("variable \"{}\" must be of type cursor or refcursor", self.tree.variables[variable].name);
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        Ok(if let Datum::Text(name) = &self.values[variable] { Some(name.clone()) } else { None })
    }

    fn open_cursor_name(&self, variable: PlVariableId) -> Result<SqlString> {
        self.cursor_name(variable)?.ok_or_else(|| {
            let message = format!("cursor variable \"{}\" is null", self.tree.variables[variable].name);
            SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message)
        })
    }

    /// OPEN of a bound cursor. Returns its name.
    pub(crate) fn open_bound(&mut self, variable: PlVariableId, arguments: &[PlQueryId]) -> Result<String> {
        let bound = self.tree.variables[variable].cursor.as_ref().expect("the parser has found its query");
        for (argument, value) in bound.arguments.iter().zip(arguments) {
            let value = self.evaluate(*value)?;
            self.assign(*argument, value)?;
        }
        self.open(variable, bound.scroll, &PlRows::Static(bound.query))
    }

    /// Runs OPEN and returns the cursor's name. If the cursor variable is NULL, it is set to that name.
    pub(crate) fn open(&mut self, variable: PlVariableId, scroll: Option<bool>, rows: &PlRows) -> Result<String> {
        let given = self.cursor_name(variable)?;
        match &given {
            None => self.check_assignable(variable)?,
            Some(name) if self.host.has_cursor(name) => {
                return Err(SqlError::new(SqlState::DUPLICATE_CURSOR, format!("cursor \"{name}\" already in use")));
            }
            Some(_) => {}
        }
        let (statement, values, origin) = self.bound_rows(rows)?;
        let name = self.guard(&origin, |host| host.open_cursor(given.as_deref(), scroll, &statement, values))?;
        self.values[variable] = Datum::text(&name);
        self.refresh();
        Ok(name)
    }

    /// FETCH, or MOVE if there are no targets.
    pub(crate) fn fetch(&mut self, variable: PlVariableId, direction: PlDirection, targets: &[PlTarget]) -> Result<()> {
        let name = self.open_cursor_name(variable)?;
        let direction = match direction {
            PlDirection::Fixed(direction) => direction,
            PlDirection::Counted(direction, count) => {
                direction(self.integer(count, "relative or absolute cursor position is null")?)
            }
        };
        let mut rows = self.host.fetch(&name, direction)?;
        let mut row = Row::new();
        let mut count = 0;
        while rows.next(&mut row)? {
            count += 1;
        }
        self.refresh();
        if !targets.is_empty() {
            self.assign_row(targets, &rows.columns().cloned().unwrap_or_default(), &mut row, &mut None)?;
        }
        self.row_count = count;
        self.set_found(count > 0);
        Ok(())
    }

    pub(crate) fn close(&mut self, variable: PlVariableId) -> Result<()> {
        let name = self.open_cursor_name(variable)?;
        self.host.close_cursor(&name)
    }
}

//! Results: RETURN, RETURN NEXT, RETURN QUERY and output parameters.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_executor::table::check_domain;
use alluvium_syntax::ast::{PlQueryId, PlResult, PlRows};
use alluvium_types::{DataType, Datum, Parts, Row, RowType};

use crate::RoutineKind;
use crate::convert::{check_structure, convert, fields_of, fit_row};
use crate::frame::Phase;
use crate::interpreter::{Flow, Interpreter, Typed};
use crate::sql::Origin;

const WRONG_RECORD: &str = "returned record type does not match expected record type";

fn types_of(row_type: &RowType) -> impl ExactSizeIterator<Item = DataType> {
    row_type.columns.iter().map(|(_, data_type)| *data_type)
}

impl Interpreter<'_> {
    pub(crate) fn return_value(&mut self, value: Option<PlQueryId>) -> Result<Flow> {
        if let Some(value) = value {
            let value = self.evaluate_result(value)?;
            self.check_composite(&value.0)?;
            self.returned = Some(value);
        }
        Ok(Flow::Return)
    }

    fn check_composite(&self, value: &Datum) -> Result<()> {
        if self.instance.types.result.is_record() && !matches!(value, Datum::Null | Datum::Record(_)) {
            let message = "cannot return non-composite value from function returning composite type";
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        Ok(())
    }

    /// The result of the call, once its body has ended.
    pub(crate) fn result(&mut self) -> Result<Datum> {
        let program = &self.instance.program;
        self.frame.enter_phase(None, Some(Phase::Casting));
        match (program.result, self.returned.take()) {
            _ if program.declaration.returns_set => Ok(Datum::Null),
            (PlResult::Void, _) => Ok(Datum::text("")),
            (PlResult::Procedure | PlResult::Outputs, _) => self.outputs(),
            (PlResult::Value, Some(value)) if program.declaration.kind == RoutineKind::Trigger => {
                self.frame.enter_phase(None, Some(Phase::Exit));
                match self.row_type {
                    Some(_) => self.as_result(
                        value,
                        "returned row structure does not match the structure of the triggering table",
                    ),
                    None => Ok(Datum::Null),
                }
            }
            (PlResult::Value, Some(value)) => self.as_result(value, WRONG_RECORD),
            (PlResult::Value, None) => {
                self.frame.enter_phase(None, None);
                let noun =
                    if program.declaration.kind == RoutineKind::Trigger { "trigger procedure" } else { "function" };
                let message = format!("control reached end of {noun} without RETURN");
                Err(SqlError::new(SqlState::FUNCTION_EXECUTED_NO_RETURN_STATEMENT, message))
            }
        }
    }

    /// Returns the output parameters as a row, or as a plain value if a function has only one.
    fn outputs(&self) -> Result<Datum> {
        let program = &self.instance.program;
        let slots = || (0..program.found()).filter(|at| program.declaration.parameters[*at].is_output);
        let mut values = slots().map(|at| (self.values[at].clone(), self.instance.slots[at].data_type));
        match self.row_type {
            _ if program.result == PlResult::Outputs && slots().count() == 1 => {
                self.as_result(values.next().expect("there is one"), WRONG_RECORD)
            }
            Some(row_type) => fit_row(values, row_type, self.eval()),
            None => {
                let (values, types): (Vec<_>, Vec<_>) = values.unzip();
                Parts::of(values)?.into_record(&Arc::new(RowType::anonymous(types)))
            }
        }
    }

    /// Converts a value to the result type. `message` is the error message for a row with the wrong fields.
    fn as_result(&self, typed: Typed, message: &str) -> Result<Datum> {
        let (value, from) = typed;
        let to = self.instance.types.result;
        match (&value, self.row_type) {
            (Datum::Record(record), Some(row_type)) if record.row_type != *row_type => {
                // The host adapts a function's result to its caller, with `AddedFields`.
                if self.instance.program.declaration.kind != RoutineKind::Trigger
                    && self.host.row_versions()?.is_some_and(|known| known.is_extension(&record.row_type, row_type))
                {
                    return check_domain(&value, to, self.eval()).map(|()| value);
                }
                check_structure(types_of(&record.row_type), &row_type.columns, message, self.eval())?;
                let row = fit_row(fields_of(record), row_type, self.eval())?;
                check_domain(&row, to, self.eval()).map(|()| row)
            }
            (Datum::Record(_), Some(_)) => check_domain(&value, to, self.eval()).map(|()| value),
            _ => convert(value, from, to, self.eval()),
        }
    }

    pub(crate) fn return_next(&mut self, value: Option<PlQueryId>) -> Result<()> {
        let value = match value {
            None => self.outputs()?,
            Some(id) => {
                let value = self.evaluate_result(id)?;
                let query = &self.tree.queries[id];
                self.check_composite(&value.0)?;
                let is_variable = matches!(&query.references[..], [only] if only.names == [query.parsed.text.as_str()]);
                if let ([only], true, Datum::Null) = (&query.references[..], is_variable, &value.0)
                    && self.instance.slots[only.target.variable].data_type == DataType::RECORD
                {
                    return Err(self.unassigned(only.target.variable));
                }
                match (&value.0, self.row_type) {
                    (Datum::Null, Some(row_type)) => {
                        Parts::of(vec![Datum::Null; row_type.columns.len()])?.into_record(row_type)?
                    }
                    _ if is_variable => self.as_result(value, "wrong record type supplied in RETURN NEXT")?,
                    _ => self.as_result(value, WRONG_RECORD)?,
                }
            }
        };
        (self.emit)(value)
    }

    pub(crate) fn return_query(&mut self, rows: &PlRows) -> Result<()> {
        const MESSAGE: &str = "structure of query does not match function result type";
        let (statement, values, origin) = self.bound_rows(rows)?;
        let mut rows = self.guard(&origin, |host| match origin {
            Origin::Static(_) => host.run(&statement, values, false),
            Origin::Dynamic(_) => host.run_dynamic(&statement, values),
        })?;
        let result = self.instance.types.result;
        let eval = self.host.eval().clone();
        let columns = self.guard(&origin, |_| {
            rows.columns().cloned().ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "query does not return tuples"))
        })?;
        let given = || columns.iter().map(|column| column.data_type);
        let row_type =
            result.is_record().then(|| self.row_type.cloned().unwrap_or_else(|| self.instance.shape_of(&columns)));
        self.guard(&origin, |_| match &row_type {
            Some(row_type) => check_structure(given(), &row_type.columns, MESSAGE, &eval),
            None => check_structure(given(), &[(String::new(), result)], MESSAGE, &eval),
        })?;
        let mut row = Row::new();
        let mut count = 0;
        while self.next_row(&mut *rows, &mut row, &origin)? {
            let value = match &row_type {
                Some(row_type) => fit_row(row.drain(..).zip(given()), row_type, &eval)?,
                None => convert(row.swap_remove(0), columns[0].data_type, result, &eval)?,
            };
            (self.emit)(value)?;
            count += 1;
        }
        self.refresh();
        self.row_count = count;
        self.set_found(count > 0);
        Ok(())
    }
}

//! Messages and diagnostics: RAISE, ASSERT and GET DIAGNOSTICS.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{PlDiagnostic, PlQueryId, PlRaise, PlTarget, RaiseLevel};
use alluvium_types::{DataType, Datum};

use crate::interpreter::{Interpreter, Typed};

/// The setting that has enabled an extra check at this level.
pub(crate) fn setting_of(level: RaiseLevel) -> &'static str {
    if level == RaiseLevel::Exception { "extra_errors" } else { "extra_warnings" }
}

/// Returns the SQLSTATE for an error code or a condition name.
fn state_of(condition: &str) -> Result<SqlState> {
    if SqlState::is_code(condition) {
        return Ok(SqlState::new(condition));
    }
    SqlState::of_condition(condition).next().ok_or_else(|| {
        SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized exception condition \"{condition}\""))
    })
}

impl Interpreter<'_> {
    /// Raises an error, or sends a message of a lower level.
    pub(crate) fn report(&self, level: RaiseLevel, message: SqlError) -> Result<()> {
        if level == RaiseLevel::Exception {
            return Err(message);
        }
        if self.host.is_reported(level) {
            self.host.notify(level, message);
        }
        Ok(())
    }

    /// The format of a RAISE with its values in place.
    fn formatted(&mut self, format: &str, values: &[PlQueryId]) -> Result<String> {
        let mut message = String::new();
        let mut values = values.iter();
        let mut characters = format.chars().peekable();
        while let Some(character) = characters.next() {
            if character != '%' || characters.next_if_eq(&'%').is_some() {
                message.push(character);
            } else if let Some(value) = values.next() {
                message.push_str(self.text(*value)?.as_deref().unwrap_or("<NULL>"));
            }
        }
        Ok(message)
    }

    pub(crate) fn raise(&mut self, raise: &PlRaise) -> Result<()> {
        let mut given: Vec<(&str, String)> = raise.condition.iter().map(|name| ("ERRCODE", name.clone())).collect();
        if let Some(format) = &raise.format {
            given.push(("MESSAGE", self.formatted(format, &raise.values)?));
        }
        for (option, value) in &raise.options {
            let null = || SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "RAISE statement option cannot be null");
            let value = self.text(*value)?.ok_or_else(null)?;
            if given.iter().any(|(known, _)| known == option) {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("RAISE option already specified: {option}")));
            }
            given.push((option, value));
        }
        let find = |option: &str| given.iter().find(|(known, _)| *known == option).map(|(_, value)| value.as_str());
        let state = match (find("ERRCODE").filter(|code| *code != "00000"), raise.level) {
            (Some(condition), _) => state_of(condition)?,
            (None, RaiseLevel::Exception) => SqlState::RAISE_EXCEPTION,
            (None, RaiseLevel::Warning) => SqlState::WARNING,
            (None, _) => SqlState::SUCCESSFUL_COMPLETION,
        };
        let mut error = SqlError::new(state, find("MESSAGE").or(find("ERRCODE")).unwrap_or(state.as_str()));
        for (option, value) in given {
            error = match option {
                "DETAIL" => error.with_detail(value),
                "HINT" => error.with_hint(value),
                "COLUMN" => error.with_column(value),
                "CONSTRAINT" => error.with_constraint(value),
                "DATATYPE" => error.with_data_type(value),
                "TABLE" => error.with_table(value),
                "SCHEMA" => error.with_schema(value),
                _ => error,
            };
        }
        self.report(raise.level, error)
    }

    pub(crate) fn reraise(&mut self) -> Result<()> {
        let error = self.handled("RAISE without parameters")?.clone();
        self.is_reraised = true;
        Err(error)
    }

    /// Returns the error whose handler is running. `statement` names the statement that requires it.
    fn handled(&self, statement: &str) -> Result<&SqlError> {
        self.caught.last().ok_or_else(|| {
            let message = format!("{statement} cannot be used outside an exception handler");
            SqlError::new(SqlState::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER, message)
        })
    }

    pub(crate) fn assert(&mut self, condition: PlQueryId, message: Option<PlQueryId>) -> Result<()> {
        if !self.options().check_asserts || self.holds(condition)? {
            return Ok(());
        }
        let message = message.map(|message| self.text(message)).transpose()?.flatten();
        Err(SqlError::new(SqlState::ASSERT_FAILURE, message.as_deref().unwrap_or("assertion failed")))
    }

    pub(crate) fn diagnostics(&mut self, stacked: bool, items: &[(PlTarget, PlDiagnostic)]) -> Result<()> {
        if stacked {
            self.handled("GET STACKED DIAGNOSTICS")?;
        }
        for (target, item) in items {
            let value = self.diagnostic(*item)?;
            self.assign_target(target, value)?;
        }
        Ok(())
    }

    fn diagnostic(&self, item: PlDiagnostic) -> Result<Typed> {
        let fields = || self.handled("GET STACKED DIAGNOSTICS").map(SqlError::fields);
        let text = match item {
            PlDiagnostic::RowCount => return Ok((Datum::Int8(self.row_count.cast_signed()), DataType::INT8)),
            PlDiagnostic::RoutineOid => return Ok((Datum::Oid(self.instance.oid), DataType::OID)),
            PlDiagnostic::Context => Some(self.host.call_stack().lines(0).join("\n")),
            PlDiagnostic::State => Some(fields()?.state.as_str().to_owned()),
            PlDiagnostic::Message => Some(fields()?.message.clone()),
            PlDiagnostic::Detail => fields()?.detail.clone(),
            PlDiagnostic::Hint => fields()?.hint.clone(),
            PlDiagnostic::Column => fields()?.column.clone(),
            PlDiagnostic::Constraint => fields()?.constraint.clone(),
            PlDiagnostic::DataType => fields()?.data_type.clone(),
            PlDiagnostic::Table => fields()?.table.clone(),
            PlDiagnostic::Schema => match (&fields()?.schema, fields()?.schema_oid) {
                (None, Some(oid)) => self.host.catalog()?.schema_name(oid).map(str::to_owned),
                (name, _) => name.clone(),
            },
            PlDiagnostic::ExceptionContext => {
                // The error has not passed the callers yet.
                let lines: Vec<_> =
                    fields()?.context.clone().into_iter().chain(self.host.call_stack().lines(1)).collect();
                Some(lines.join("\n"))
            }
        };
        Ok((Datum::text(text.unwrap_or_default()), DataType::TEXT))
    }
}

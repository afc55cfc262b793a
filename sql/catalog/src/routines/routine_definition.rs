//! User-defined routines as SQL text: `pg_get_functiondef` and its kin.

use std::fmt::Write;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::functions::{SessionFunction as F, Volatility};
use alluvium_types::text::{quote_identifier, split_identifiers};

use crate::stored::Deparser;
use crate::{Function, Language, Parameter, ParameterMode, RoutineKind, SqlBody};

/// The settings whose values are lists of names. Each name is shown as a literal of its own.
const LISTS_OF_NAMES: &[&str] = &["search_path", "temp_tablespaces", "local_preload_libraries"];

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// The names in the value of a setting that is a list. An empty or malformed list counts as one name.
fn list_items(value: &str) -> Vec<String> {
    split_identifiers(value, ',').filter(|names| !names.is_empty()).unwrap_or_else(|| vec![value.to_owned()])
}

impl Deparser<'_> {
    /// The answer of one of the `pg_get_function…` functions.
    pub(crate) fn show_function(&self, asked: F, function: &Function) -> Result<Option<String>> {
        match asked {
            F::PgGetFunctiondef => self.function_definition(function).map(Some),
            F::PgGetFunctionSqlbody => self.function_body(function),
            F::PgGetFunctionResult => Ok(self.function_result(function)),
            _ => self.function_arguments(function, asked == F::PgGetFunctionArguments).map(Some),
        }
    }

    fn parameter(&self, parameter: &Parameter) -> String {
        let data_type = self.catalog.signature_type(parameter.data_type, self.search_path);
        if parameter.name.is_empty() { data_type } else { format!("{} {data_type}", quote_identifier(&parameter.name)) }
    }

    fn function_arguments(&self, function: &Function, with_defaults: bool) -> Result<String> {
        let mut shown = Vec::new();
        for parameter in &function.parameters {
            let mode = match parameter.mode {
                ParameterMode::In if function.kind == RoutineKind::Procedure => "IN ",
                ParameterMode::In => "",
                ParameterMode::Out => "OUT ",
                ParameterMode::InOut => "INOUT ",
                ParameterMode::Variadic => "VARIADIC ",
                ParameterMode::Table => continue,
            };
            let default = match &parameter.default {
                Some(default) if with_defaults => format!(" DEFAULT {}", self.expression(default, None, false)?),
                _ => String::new(),
            };
            shown.push(format!("{mode}{}{default}", self.parameter(parameter)));
        }
        Ok(shown.join(", "))
    }

    fn function_result(&self, function: &Function) -> Option<String> {
        let columns = function.parameters.iter().filter(|parameter| parameter.mode == ParameterMode::Table);
        let columns: Vec<String> = columns.map(|column| self.parameter(column)).collect();
        let result = self.catalog.signature_type(function.result, self.search_path);
        Some(match function.kind {
            RoutineKind::Procedure => return None,
            _ if !columns.is_empty() => format!("TABLE({})", columns.join(", ")),
            _ if function.returns_set => format!("SETOF {result}"),
            _ => result,
        })
    }

    /// `RETURN …` or `BEGIN ATOMIC … END`, if the routine has such a body.
    pub(crate) fn function_body(&self, function: &Function) -> Result<Option<String>> {
        Ok(match &function.body {
            None => None,
            Some(SqlBody::Return(query)) => Some(format!("RETURN {}", self.body_statement(query, function, true)?)),
            Some(SqlBody::Atomic(statements)) => {
                let shown =
                    statements.iter().map(|found| Ok(format!(" {};\n", self.body_statement(found, function, false)?)));
                Some(format!("BEGIN ATOMIC\n{}END", shown.collect::<Result<String>>()?))
            }
        })
    }

    fn function_definition(&self, function: &Function) -> Result<String> {
        if function.kind == RoutineKind::Aggregate {
            let message = format!("\"{}\" is an aggregate function", function.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        let kind = function.kind.noun();
        let name = self.catalog.qualified_name(function.schema, &function.name);
        let arguments = self.function_arguments(function, true)?;
        let mut out = format!("CREATE OR REPLACE {} {name}({arguments})\n", kind.to_uppercase());
        if let Some(result) = self.function_result(function) {
            _ = writeln!(out, " RETURNS {result}");
        }
        _ = writeln!(out, " LANGUAGE {}", function.language.name());
        let default_cost = if function.language == Language::Internal { 1.0 } else { 100.0 };
        let cost = format!(" COST {}", function.cost);
        let rows = format!(" ROWS {}", function.rows);
        let options = [
            (function.volatility == Volatility::Immutable, " IMMUTABLE"),
            (function.volatility == Volatility::Stable, " STABLE"),
            (function.parallel == 's', " PARALLEL SAFE"),
            (function.parallel == 'r', " PARALLEL RESTRICTED"),
            (function.strict, " STRICT"),
            (function.security_definer, " SECURITY DEFINER"),
            (function.leakproof, " LEAKPROOF"),
            (function.cost != default_cost, cost.as_str()),
            (function.returns_set && function.rows != 1000.0, rows.as_str()),
        ];
        let options: String = options.into_iter().filter_map(|(is_set, text)| is_set.then_some(text)).collect();
        if !options.is_empty() {
            _ = writeln!(out, "{options}");
        }
        for (name, value) in &function.settings {
            let items = if LISTS_OF_NAMES.contains(&name.as_str()) { list_items(value) } else { vec![value.clone()] };
            let items: Vec<String> = items.iter().map(|item| literal(item)).collect();
            _ = writeln!(out, " SET {} TO {}", quote_identifier(name), items.join(", "));
        }
        let body = self.function_body(function)?.unwrap_or_else(|| {
            let mut quote = format!("${kind}");
            while function.source.contains(&quote) {
                quote.push('x');
            }
            format!("AS {quote}${}{quote}$", function.source)
        });
        Ok(out + &body + "\n")
    }
}

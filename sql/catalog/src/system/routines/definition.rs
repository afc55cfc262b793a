//! Built-in functions as SQL text: `pg_get_functiondef` and its kin. The text describes the function's row of `pg_proc`.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_types::DataType;
use alluvium_types::functions::{SessionFunction as F, Volatility};
use alluvium_types::text::quote_identifier;

use super::{Routine, extension_of, routine, type_name};
use crate::Oid;
use crate::stored::Deparser;

impl Deparser<'_> {
    /// Returns the answer of one of the `pg_get_function…` functions, or `None` if no built-in function has the OID.
    pub(crate) fn show_builtin_function(&self, asked: F, oid: Oid) -> Result<Option<String>> {
        let Some(routine) = routine(oid) else { return Ok(None) };
        match asked {
            F::PgGetFunctiondef => self.builtin_definition(routine),
            F::PgGetFunctionSqlbody => Ok(None),
            F::PgGetFunctionResult => Ok(Some(self.builtin_result(routine))),
            _ => Ok(Some(self.builtin_arguments(routine, asked == F::PgGetFunctionArguments))),
        }
    }

    fn builtin_type(&self, oid: Oid) -> String {
        let of_extension = DataType::from_oid(oid).filter(|found| found.extension().is_some());
        of_extension.map_or_else(|| type_name(oid), |found| self.catalog.signature_type(found, self.search_path))
    }

    fn builtin_result(&self, routine: &Routine) -> String {
        let name = self.builtin_type(routine.result);
        if routine.set { format!("SETOF {name}") } else { name }
    }

    fn builtin_arguments(&self, routine: &Routine, with_output: bool) -> String {
        let inputs = routine.args.iter().enumerate().map(|(at, data_type)| {
            let name = self.builtin_type(*data_type);
            if routine.variadic && at + 1 == routine.args.len() { format!("VARIADIC {name}") } else { name }
        });
        let outputs = routine.columns.iter().filter(|_| with_output);
        let outputs =
            outputs.map(|(name, of)| format!("OUT {} {}", quote_identifier(name), self.builtin_type(of.oid())));
        inputs.chain(outputs).collect::<Vec<_>>().join(", ")
    }

    fn builtin_definition(&self, routine: &Routine) -> Result<Option<String>> {
        let Some(schema) = self.catalog.schema_of_builtin(extension_of(routine)) else { return Ok(None) };
        let name = &routine.name;
        if routine.kind == "a" {
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is an aggregate function")));
        }
        let options = [
            (routine.kind == "w", " WINDOW"),
            (routine.volatility == Volatility::Immutable, " IMMUTABLE"),
            (routine.volatility == Volatility::Stable, " STABLE"),
            (true, " PARALLEL SAFE"),
            (routine.strict, " STRICT"),
            (routine.leakproof, " LEAKPROOF"),
        ];
        let options: String = options.into_iter().filter_map(|(is_set, text)| is_set.then_some(text)).collect();
        Ok(Some(format!(
            "CREATE OR REPLACE FUNCTION {}({})\n RETURNS {}\n LANGUAGE internal\n{options}\nAS $function${name}$function$\n",
            self.catalog.qualified_name(schema, name),
            self.builtin_arguments(routine, true),
            self.builtin_result(routine),
        )))
    }
}

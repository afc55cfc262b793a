//! `information_schema.routines` and `parameters`: the functions of `pg_proc` as the standard describes them.

use alluvium_base::error::Result;
use alluvium_types::functions::Volatility;
use alluvium_types::{DataType, relation_of_type};

use super::yes_or_no;
use crate::system::SystemContext;
use crate::system::routines::{Routine, routines as all_routines};
use crate::system::rows::{Rows, row, system_views};
use crate::system::types::type_name;
use crate::{Function, Language, RoutineKind};

system_views! {
    parameters,
    routines,
}

/// Returns a routine's specific name, which includes its OID to distinguish overloads.
fn specific_name(routine: &Routine) -> String {
    format!("{}_{}", routine.name, routine.oid)
}

/// `data_type` and `udt_name` of a type.
fn shown_type(oid: u32) -> (String, String) {
    match DataType::from_oid(oid) {
        Some(data_type) if data_type.array => ("ARRAY".to_owned(), data_type.builtin_internal_name()),
        Some(data_type) => (type_name(oid), data_type.builtin_internal_name()),
        None => (type_name(oid), type_name(oid)),
    }
}

/// The user-defined routines that the current role owns or may call, each with whether it owns it.
fn usable_functions<'a>(context: &SystemContext<'a>) -> impl Iterator<Item = (&'a Function, bool)> + use<'a> {
    let catalog = context.catalog;
    let role = context.information().current_role();
    let all = catalog.functions().map(move |function| (&**function, catalog.acts_as(role, function.owner)));
    all.filter(move |(function, is_owned)| *is_owned || catalog.may_execute(role, function))
}

/// `data_type`, `udt_schema` and `udt_name` of a type in the signature of a user-defined routine.
fn described_type(context: &SystemContext<'_>, data_type: DataType) -> (String, String, String) {
    let catalog = context.catalog;
    let of_rows = || catalog.relation_by_oid(relation_of_type(data_type.custom)?.0).map(|found| found.schema());
    let schema = catalog.custom_type(data_type.custom).map(|found| found.schema).or_else(of_rows);
    let schema = schema.or_else(|| catalog.extension_schema(data_type.extension()?));
    let shown = match schema {
        _ if data_type.array && !data_type.is_domain() => "ARRAY".to_owned(),
        Some(_) => "USER-DEFINED".to_owned(),
        None => data_type.builtin_name(),
    };
    let schema = schema.and_then(|schema| catalog.schema_name(schema)).unwrap_or("pg_catalog");
    (shown, schema.to_owned(), data_type.internal_name(context.eval))
}

fn routines(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    for routine in all_routines() {
        let (data_type, udt_name) = shown_type(routine.result);
        // Aggregates and window functions are none in the standard's sense.
        let kind = (routine.kind == "f").then_some("FUNCTION");
        row!(rows,
            specific_catalog: database, specific_schema: "pg_catalog", specific_name: specific_name(routine),
            routine_catalog: database, routine_schema: "pg_catalog", routine_name: &*routine.name,
            routine_type: kind, data_type: data_type, type_udt_catalog: database, type_udt_schema: "pg_catalog",
            type_udt_name: udt_name, dtd_identifier: "0", routine_body: "EXTERNAL", routine_definition: &*routine.name,
            external_language: "INTERNAL", parameter_style: "GENERAL",
            is_deterministic: yes_or_no(routine.volatility == Volatility::Immutable), sql_data_access: "MODIFIES",
            is_null_call: yes_or_no(routine.strict), schema_level_routine: "YES", max_dynamic_result_sets: 0i32,
            security_type: "INVOKER", as_locator: "NO", is_udt_dependent: "NO");
    }
    for (function, is_owned) in usable_functions(context) {
        let schema = context.catalog.schema_name(function.schema);
        let is_procedure = function.kind == RoutineKind::Procedure;
        let result = (!is_procedure).then(|| described_type(context, function.result));
        let kind = (function.kind != RoutineKind::Aggregate).then(|| function.kind.noun().to_uppercase());
        row!(rows,
            specific_catalog: database, specific_schema: schema, specific_name: format!("{}_{}", function.name, function.oid),
            routine_catalog: database, routine_schema: schema, routine_name: &function.name, routine_type: kind,
            data_type: result.as_ref().map(|found| &found.0), type_udt_catalog: result.as_ref().map(|_| database),
            type_udt_schema: result.as_ref().map(|found| &found.1), type_udt_name: result.as_ref().map(|found| &found.2),
            dtd_identifier: result.as_ref().map(|_| "0"),
            routine_body: if function.language == Language::Sql { "SQL" } else { "EXTERNAL" },
            routine_definition: is_owned.then_some(&function.source),
            external_language: function.language.name().to_uppercase(), parameter_style: "GENERAL",
            is_deterministic: yes_or_no(function.volatility == Volatility::Immutable), sql_data_access: "MODIFIES",
            is_null_call: (!is_procedure).then(|| yes_or_no(function.strict)), schema_level_routine: "YES",
            max_dynamic_result_sets: 0i32, security_type: if function.security_definer { "DEFINER" } else { "INVOKER" },
            as_locator: "NO", is_udt_dependent: "NO");
    }
    Ok(())
}

fn parameters(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let database = context.database_name();
    for routine in all_routines() {
        let inputs = routine.args.iter().map(|oid| ("IN", None, *oid));
        let outputs = routine.columns.iter().map(|(name, data_type)| ("OUT", Some(*name), data_type.oid()));
        for (position, (mode, name, data_type)) in (1i32..).zip(inputs.chain(outputs)) {
            let (data_type, udt_name) = shown_type(data_type);
            row!(rows,
                specific_catalog: database, specific_schema: "pg_catalog", specific_name: specific_name(routine),
                ordinal_position: position, parameter_mode: mode, is_result: "NO", as_locator: "NO",
                parameter_name: name, data_type: data_type, udt_catalog: database, udt_schema: "pg_catalog",
                udt_name: udt_name, dtd_identifier: position.to_string());
        }
    }
    for (function, is_owned) in usable_functions(context) {
        for (position, parameter) in (1i32..).zip(&function.parameters) {
            let (data_type, udt_schema, udt_name) = described_type(context, parameter.data_type);
            let mode = match (parameter.mode.is_input(), parameter.mode.is_output()) {
                (true, true) => "INOUT",
                (true, false) => "IN",
                (false, _) => "OUT",
            };
            let default = parameter.default.as_ref().filter(|_| is_owned);
            let default = default.map(|default| context.deparse(|shown| shown.expression(default, None, false)));
            row!(rows,
                specific_catalog: database, specific_schema: context.catalog.schema_name(function.schema),
                specific_name: format!("{}_{}", function.name, function.oid), ordinal_position: position,
                parameter_mode: mode, is_result: "NO", as_locator: "NO",
                parameter_name: Some(&parameter.name).filter(|name| !name.is_empty()), data_type: data_type,
                udt_catalog: database, udt_schema: udt_schema, udt_name: udt_name,
                dtd_identifier: position.to_string(), parameter_default: default.transpose()?);
        }
    }
    Ok(())
}

//! The trigger functions that are built in.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{BuiltinTrigger, TriggerEvent, TriggerTiming};
use alluvium_types::cast::cast;
use alluvium_types::{BaseType, DataType, Datum, Row, text};

use crate::TriggerCall;

/// A function that computes `to_tsvector` from the name of a configuration and a document.
type ToTsvector<'a> = &'a dyn Fn(String, String) -> Result<Datum>;

/// Calls a built-in trigger function, and returns the row to write, if any. The caller supplies `to_tsvector`, because
/// the name of a text search configuration is resolved by a query.
pub fn call_builtin_trigger(
    function: BuiltinTrigger,
    call: &TriggerCall<'_>,
    to_tsvector: ToTsvector<'_>,
) -> Result<Option<Row>> {
    match function {
        BuiltinTrigger::SuppressRedundantUpdates => suppress_redundant_update(call),
        BuiltinTrigger::TsvectorUpdate => update_tsvector(call, to_tsvector, false).map(Some),
        BuiltinTrigger::TsvectorUpdateColumn => update_tsvector(call, to_tsvector, true).map(Some),
        BuiltinTrigger::Moddatetime => set_modification_time(call).map(Some),
    }
}

/// Runs the built-in trigger that updates a tsvector column. The arguments name that column, the configuration or
/// the column that holds it, and the columns of the document.
fn update_tsvector(call: &TriggerCall<'_>, to_tsvector: ToTsvector<'_>, by_column: bool) -> Result<Row> {
    let (Some(new), TriggerTiming::Before) = (call.new, call.trigger.timing) else {
        return Err(misfired("tsvector_update_trigger", "must be fired BEFORE INSERT or UPDATE, for each row"));
    };
    let [target, configuration, sources @ ..] = call.trigger.arguments.as_slice() else { return Err(too_few()) };
    if sources.is_empty() {
        return Err(too_few());
    }
    let columns = &call.row_type.columns;
    let position = |kind: &str, name: &str| {
        let missing = || SqlError::new(SqlState::UNDEFINED_COLUMN, format!("{kind}column \"{name}\" does not exist"));
        columns.iter().position(|(column, _)| column == name).ok_or_else(missing)
    };
    let mismatch = |name: &str, expected: &str| {
        SqlError::new(SqlState::DATATYPE_MISMATCH, format!("column \"{name}\" is not of {expected} type"))
    };
    let vector = position("tsvector ", target)?;
    if columns[vector].1.beneath().name(call.eval) != "tsvector" {
        return Err(mismatch(target, "tsvector"));
    }
    let configuration = if by_column {
        let at = position("configuration ", configuration)?;
        if columns[at].1.beneath().name(call.eval) != "regconfig" {
            return Err(mismatch(configuration, "regconfig"));
        }
        if new[at].is_null() {
            let message = format!("configuration column \"{configuration}\" must not be null");
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
        }
        text::to_string(&new[at], columns[at].1, call.eval)?
    } else if configuration.contains('.') {
        configuration.clone()
    } else {
        let message = format!("text search configuration name \"{configuration}\" must be schema-qualified");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    };
    let mut document = Vec::new();
    for source in sources {
        let at = position("", source)?;
        let data_type = columns[at].1.beneath();
        if data_type.array || !matches!(data_type.base, BaseType::Text | BaseType::Varchar | BaseType::Bpchar) {
            return Err(mismatch(source, "a character"));
        }
        if !new[at].is_null() {
            document.push(text::to_string(&new[at], data_type, call.eval)?);
        }
    }
    let mut row = new.to_vec();
    row[vector] = to_tsvector(configuration, document.join(" "))?;
    Ok(row)
}

fn suppress_redundant_update(call: &TriggerCall<'_>) -> Result<Option<Row>> {
    let fault = match (call.event, call.trigger.timing, call.old.zip(call.new)) {
        (TriggerEvent::Update, TriggerTiming::Before, Some((old, new))) => {
            return Ok((!old.iter().zip(new).all(|(old, new)| old.is_identical(new))).then(|| new.to_vec()));
        }
        (TriggerEvent::Update, TriggerTiming::Before, None) => "must be called for each row",
        (TriggerEvent::Update, ..) => "must be called before update",
        _ => "must be called on update",
    };
    Err(misfired(BuiltinTrigger::SuppressRedundantUpdates.name(), fault))
}

/// Sets the column that the trigger's argument names to the transaction's timestamp.
fn set_modification_time(call: &TriggerCall<'_>) -> Result<Row> {
    let (Some((_, new)), TriggerTiming::Before) = (call.old.zip(call.new), call.trigger.timing) else {
        return Err(misfired("moddatetime", "must be fired BEFORE UPDATE, for each row"));
    };
    let [name] = call.trigger.arguments.as_slice() else {
        return Err(misfired("moddatetime", "a single argument was expected"));
    };
    let columns = &call.row_type.columns;
    let table = &call.table.name;
    let Some(at) = columns.iter().position(|(column, _)| column == name) else {
        return Err(SqlError::new(
            SqlState::TRIGGERED_ACTION_EXCEPTION,
            format!("\"{table}\" has no attribute \"{name}\""),
        ));
    };
    let data_type = columns[at].1;
    if !data_type.same_type(DataType::TIMESTAMP) && !data_type.same_type(DataType::TIMESTAMPTZ) {
        let message = format!("attribute \"{name}\" of \"{table}\" must be type TIMESTAMP or TIMESTAMPTZ");
        return Err(SqlError::new(SqlState::TRIGGERED_ACTION_EXCEPTION, message));
    }
    let mut row = new.to_vec();
    row[at] = cast(
        &Datum::Timestamptz(call.eval.transaction_timestamp_us),
        DataType::TIMESTAMPTZ,
        data_type,
        false,
        call.eval,
    )?;
    Ok(row)
}

fn too_few() -> SqlError {
    misfired("tsvector_update_trigger", "arguments must be tsvector_field, ts_config, text_field1, ...")
}

fn misfired(function: &str, fault: &str) -> SqlError {
    SqlError::new(SqlState::TRIGGER_PROTOCOL_VIOLATED, format!("{function}: {fault}"))
}

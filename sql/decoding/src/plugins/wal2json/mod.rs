//! `wal2json`: a JSON document for each transaction (format 1) or for each change (format 2).

mod by_change;
mod by_transaction;
mod json;
mod options;

use alluvium_base::error::Result;
use alluvium_catalog::ReplicaIdentity;
use alluvium_catalog::changes::{ColumnDescription, RowAction, RowChange, Value};
use alluvium_types::functions::EvalContext;

use self::json::Json;
use self::options::Options;
use super::text::Literal;
use super::{Plugin, PluginOption};

pub(super) fn start(options: &[PluginOption], eval: &EvalContext) -> Result<Box<dyn Plugin>> {
    let options = Options::new(options, eval)?;
    if options.is_by_change {
        return Ok(Box::new(by_change::ByChange(options)));
    }
    Ok(Box::new(by_transaction::ByTransaction::new(options)))
}

/// A column with its value in a row.
type Field<'a> = (&'a ColumnDescription, &'a Value);

/// The fields of a row, without long values that have not changed. A virtual generated column is NULL.
fn fields<'a>(change: &'a RowChange, row: &'a [Value]) -> impl Iterator<Item = Field<'a>> {
    let all = change.description.table.columns.iter().zip(row);
    all.map(|(column, value)| (column, column.shown(value))).filter(|(_, value)| !matches!(value, Value::Unchanged))
}

/// The fields that identify the row of an update or a deletion.
fn identity(change: &RowChange) -> impl Iterator<Item = Field<'_>> {
    let row = change.old.as_deref().or(change.new.as_deref()).unwrap_or_default();
    fields(change, row).filter(|(column, _)| column.is_identity)
}

/// Returns whether a change lacks a replica identity, so that it is skipped with a warning.
fn lacks_identity(change: &RowChange) -> bool {
    let table = &change.description.table;
    change.action != RowAction::Insert
        && table.identity != ReplicaIdentity::Full
        && !table.columns.iter().any(|column| column.is_identity)
}

fn action_name(action: RowAction) -> &'static str {
    match action {
        RowAction::Insert => "insert",
        RowAction::Update => "update",
        RowAction::Delete => "delete",
    }
}

fn put_value(json: &mut Json, field: Field<'_>, options: &Options, eval: &EvalContext) -> Result<()> {
    let (column, value) = field;
    let Value::Datum(value) = value else { return json.plain("null") };
    let (kind, text) = Literal::of(value, column, eval)?;
    match kind {
        Literal::Number if options.quotes_numbers => json.string(&text),
        Literal::Number if matches!(text.as_str(), "NaN" | "Infinity" | "-Infinity") => json.plain("null"),
        Literal::Number | Literal::Boolean => json.plain(&text),
        Literal::Bytes => json.string(text.strip_prefix("\\x").unwrap_or(&text)),
        Literal::Bits | Literal::String => json.string(&text),
    }
}

/// Writes the name of a column's type with its modifier. A name that is a single quoted identifier loses its quotes.
fn put_type(json: &mut Json, column: &ColumnDescription, options: &Options) -> Result<()> {
    let name = format!("{}{}", options.type_names.qualifier(column), column.full_type_name());
    let unquoted = name.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
    json.string(unquoted.filter(|inner| !inner.contains('"')).unwrap_or(&name))
}

fn put_default(json: &mut Json, column: &ColumnDescription) -> Result<()> {
    match &column.default {
        Some(text) if !column.is_generated => json.string(text),
        _ => json.plain("null"),
    }
}

/// Writes the members of a logical message. Its content ends at a zero byte.
fn put_message(json: &mut Json, is_transactional: bool, prefix: &str, content: &[u8]) -> Result<()> {
    json.key("transactional").plain(is_transactional)?;
    json.key("prefix").string(prefix)?;
    let text = content.split(|byte| *byte == 0).next().unwrap_or_default();
    json.key("content").string(&String::from_utf8_lossy(text))
}

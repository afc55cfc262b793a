//! `query_to_xml` and `table_to_xml`: the rows of a query as XML (SQL:2008 part 14, section 9.11).
//!
//! The query runs with the privileges of the caller, at the snapshot of the calling statement, and cannot write.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision;

use super::datum;
use super::escape::{Place, append, escape, name_of_identifier, write_value};
use crate::Datum;
use crate::functions::EvalContext;
use crate::functions::framework::define::{boolean, oid, string};

pub(super) fn query_to_xml(context: &EvalContext, args: &[Datum]) -> Result<Datum> {
    rows_to_xml(context, string(&args[0])?, None, &args[1..])
}

pub(super) fn table_to_xml(context: &EvalContext, args: &[Datum]) -> Result<Datum> {
    let table = oid(&args[0])?;
    let missing = || SqlError::new(SqlState::UNDEFINED_TABLE, format!("relation with OID {table} does not exist"));
    let written = context.session.relation_name(table).ok_or_else(missing)?;
    let name = crate::text::split_qualified_name(&written)?.pop().ok_or_else(missing)?;
    rows_to_xml(context, &format!("SELECT * FROM {written}"), Some(&name_of_identifier(&name, true)), &args[1..])
}

/// Runs a query and maps its rows. `table` is the XML name of the table that it reads. The options are the last three arguments:
/// whether NULL is shown, whether the rows are a forest without a root, and the namespace.
fn rows_to_xml(context: &EvalContext, sql: &str, table: Option<&str>, options: &[Datum]) -> Result<Datum> {
    let shows_nulls = boolean(&options[0])?;
    let is_forest = boolean(&options[1])?;
    let (row_type, rows) = context.session.clone().open_query(sql, context)?;
    let names: Vec<String> = row_type.columns.iter().map(|(name, _)| name_of_identifier(name, true)).collect();
    let outer_name = table.unwrap_or(if is_forest { "row" } else { "table" });
    let outer_start = start_tag(outer_name, string(&options[2])?)?;
    let (row_start, row_name) = if is_forest { (outer_start.as_str(), outer_name) } else { ("<row>\n", "row") };
    let mut out = if is_forest { String::new() } else { format!("{outer_start}\n") };
    for row in rows {
        supervision::poll()?;
        append(&mut out, row_start)?;
        for ((value, name), (_, data_type)) in row?.iter().zip(&names).zip(&row_type.columns) {
            if !value.is_null() {
                append(&mut out, &format!("  <{name}>"))?;
                write_value(context, value, *data_type, true, &mut out)?;
                append(&mut out, &format!("</{name}>\n"))?;
            } else if shows_nulls {
                append(&mut out, &format!("  <{name} xsi:nil=\"true\"/>\n"))?;
            }
        }
        append(&mut out, &format!("</{row_name}>\n\n"))?;
    }
    if !is_forest {
        append(&mut out, &format!("</{outer_name}>\n"))?;
    }
    datum(&out)
}

/// Returns the line that opens an outermost element, with the declarations of its namespaces.
fn start_tag(name: &str, namespace: &str) -> Result<String> {
    let mut tag = format!("<{name} xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\"");
    if !namespace.is_empty() {
        tag.push_str(" xmlns=\"");
        escape(namespace, Place::NodeAttribute, &mut tag)?;
        tag.push('"');
    }
    append(&mut tag, ">\n").map(|()| tag)
}

//! `query_to_xml` and `table_to_xml`: the rows of a query as XML (SQL:2008 part 14, section 9.11).

use alluvium_base::error::Result;
use alluvium_base::supervision;

use super::datum;
use super::escape::{Place, append, escape, name_of_identifier, write_value};
use crate::functions::framework::define::{boolean, string};
use crate::functions::{FunctionRows, ValueContext};
use crate::{Datum, RowType};

/// Maps the rows of a query. `table` is the XML name of the table that it reads. The options are the last three arguments:
/// whether NULL is shown, whether the rows are a forest without a root, and the namespace.
pub fn rows_to_xml(
    context: &ValueContext,
    query: (RowType, FunctionRows),
    table: Option<&str>,
    options: &[Datum],
) -> Result<Datum> {
    let shows_nulls = boolean(&options[0])?;
    let is_forest = boolean(&options[1])?;
    let (row_type, rows) = query;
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

//! Reading of catalog format 1, in which a definition is SQL text with names as they were written.
//!
//! Such a text becomes an unbound [`Definition`], which works as it did: its names are resolved at each use. Replicas and
//! snapshots of the past read it so. A primary binds it when it starts.

use serde_json::Value;
use syntax::ast::{ColumnRef, QualifiedName, TypeName};
use syntax::{Print, Visitor, VisitorMut, Walk};

use super::{Definition, Dependency, dependencies};
use crate::catalog::object::ObjectKind;
use crate::error::Result;

/// The body of a row of format 1 in the current format.
pub(crate) fn convert(kind: ObjectKind, body: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut row: Value = serde_json::from_slice(body)?;
    match kind {
        ObjectKind::Table => convert_table(&mut row)?,
        ObjectKind::View => convert_query(&mut row)?,
        ObjectKind::Type => {
            if let Some(domain) = row.pointer_mut("/kind/Domain") {
                convert_expression(domain, "default", &[])?;
                elements(domain, "checks").try_for_each(|check| convert_expression(check, "expression", &[]))?;
            }
        }
        _ => {}
    }
    serde_json::to_vec(&row)
}

fn elements<'a>(object: &'a mut Value, field: &str) -> impl Iterator<Item = &'a mut Value> + use<'a> {
    object.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten()
}

fn convert_table(table: &mut Value) -> serde_json::Result<()> {
    let name = |column: &mut Value| column["name"].as_str().filter(|_| column["dropped"] != true).map(str::to_owned);
    let names: Vec<Option<String>> = elements(table, "columns").map(name).collect();
    for column in elements(table, "columns") {
        convert_expression(column, "default", &names)?;
        convert_expression(column, "generated", &names)?;
    }
    elements(table, "checks").try_for_each(|check| convert_expression(check, "expression", &names))?;
    for index in elements(table, "indexes") {
        convert_expression(index, "predicate", &names)?;
        elements(index, "expressions").try_for_each(|key| convert_expression(key, "text", &names))?;
    }
    table.get_mut("materialized").map_or(Ok(()), convert_query)
}

/// Converts a field that is text. `columns` has the names of the table's columns that are not dropped.
fn convert_expression(object: &mut Value, field: &str, columns: &[Option<String>]) -> serde_json::Result<()> {
    let Some(Value::String(text)) = object.get(field) else { return Ok(()) };
    let text = respelled(text, syntax::parse_expression);
    let found = syntax::parse_expression(&text).and_then(|expr| {
        let mut named = NamedColumns { columns, found: Vec::new() };
        expr.walk(&mut named)?;
        dependencies(&expr, named.found)
    });
    // A text that does not parse fails where it is used, and must not make the whole catalog unreadable.
    let definition = Definition { text, dependencies: found.unwrap_or_default(), unbound: true };
    object[field] = serde_json::to_value(definition)?;
    Ok(())
}

/// Converts the query of a view. Format 1 lists the OIDs of its relations and types beside it.
fn convert_query(view: &mut Value) -> serde_json::Result<()> {
    let Some(Value::String(text)) = view.get("query") else { return Ok(()) };
    let text = respelled(text, syntax::parse_query);
    let mut found = syntax::parse_query(&text).and_then(|query| dependencies(&query, Vec::new())).unwrap_or_default();
    let listed: Vec<u32> = serde_json::from_value(view["dependencies"].clone())?;
    let relations: Vec<u32> = listed.into_iter().filter(|oid| !found.contains(&Dependency::Type(*oid))).collect();
    found.extend(relations.into_iter().map(Dependency::Relation));
    found.sort_unstable();
    let definition = Definition { text, dependencies: found, unbound: true };
    view["query"] = serde_json::to_value(definition)?;
    Ok(())
}

/// A text without the spellings of constants and types that only format 1 had. The grammar reads the others.
fn respelled<T: Walk + Print>(text: &str, parse: fn(&str) -> Result<T>) -> String {
    let mut text = text.to_owned();
    loop {
        let position = match parse(&text) {
            Ok(mut tree) => {
                let mut types = TypeSpellings { changed: false };
                return if tree.walk_mut(&mut types).is_ok() && types.changed { tree.to_sql() } else { text };
            }
            Err(error) => error.fields().position,
        };
        // The suffix of `1L` had no effect.
        let rest = position.and_then(|at| text.char_indices().nth(at as usize - 1)).map_or("", |(at, _)| &text[at..]);
        let suffix = rest.trim_start_matches(|digit: char| digit.is_ascii_digit() || digit == '.');
        if suffix.len() == rest.len() || !suffix.starts_with('L') {
            return text;
        }
        let at = text.len() - suffix.len();
        text.remove(at);
    }
}

struct TypeSpellings {
    changed: bool,
}

impl VisitorMut for TypeSpellings {
    fn type_name(&mut self, TypeName { name, modifiers, array_bounds, .. }: &mut TypeName) -> Result<()> {
        let element = name.name.strip_prefix('_');
        let current = match element.unwrap_or(&name.name) {
            _ if name.schema().is_some_and(|schema| schema != "pg_catalog") => return Ok(()),
            "double" => "float8",
            "int" | "integer" => "int4",
            "decimal" => "numeric",
            "char" | "nchar" if !modifiers.is_empty() => "bpchar",
            _ => return Ok(()),
        };
        array_bounds.extend(element.map(|_| None));
        *name = QualifiedName::system(current, name.pos);
        self.changed = true;
        Ok(())
    }
}

struct NamedColumns<'a> {
    columns: &'a [Option<String>],
    found: Vec<Dependency>,
}

impl Visitor for NamedColumns<'_> {
    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        if let Some(last) = column.parts.last().filter(|_| !column.star) {
            let position = self.columns.iter().position(|name| name.as_ref() == Some(&last.name));
            self.found.extend(position.map(Dependency::OwnColumn));
        }
        Ok(())
    }
}

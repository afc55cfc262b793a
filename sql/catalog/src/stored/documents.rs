//! Display of SQL/JSON and XMLTABLE. PostgreSQL shows paths in their canonical form, spells out some defaults and omits others.

use alluvium_base::error::Result;
use alluvium_syntax::VisitorMut;
use alluvium_syntax::ast::{
    Expr, ExprKind, FromItem, Ident, JsonBehavior, JsonColumn, JsonFunction, JsonOptions, JsonTablePath, JsonWrapper,
    Literal, XmlFunction,
};
use alluvium_types::{json, jsonpath};
use hashbrown::HashSet;

use super::annotations;

/// A visitor that gives these functions the clauses that PostgreSQL shows. It expects constants as text.
pub(super) struct DocumentForms;

impl VisitorMut for DocumentForms {
    /// Removes the parts of an alias that repeat the names which a table function has anyway.
    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        let FromItem::Functions(item) = item else { return Ok(()) };
        let ([(call, _)], Some(alias)) = (item.functions.as_slice(), &mut item.alias) else { return Ok(()) };
        let (function, columns): (_, Vec<&Ident>) = match &call.kind {
            ExprKind::Json(call) if let Some(table) = &call.table => {
                (call.function.name(), paths(table).into_iter().flat_map(column_names).collect())
            }
            ExprKind::Xml(call) if let XmlFunction::Table(columns) = &call.function => {
                (call.function.name(), columns.iter().map(|column| &column.name).collect())
            }
            _ => return Ok(()),
        };
        if alias.columns.iter().eq(columns) {
            alias.columns.clear();
            item.alias.take_if(|alias| alias.name.name == function);
        }
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        let ExprKind::Json(call) = &mut expr.kind else { return Ok(()) };
        match call.function {
            JsonFunction::Object => call.args.iter_mut().step_by(2).for_each(|key| omit_cast(&mut key.expr, "text")),
            JsonFunction::Exists | JsonFunction::Value | JsonFunction::Query => {
                omit_cast(&mut call.args[1].expr, "jsonpath")
            }
            _ => {}
        }
        show_options(call.function, &mut call.options);
        let Some(table) = &mut call.table else { return Ok(()) };
        let names = paths(table).into_iter().flat_map(|path| column_names(path).chain(&path.name));
        let taken: HashSet<String> = names.map(|name| name.name.clone()).collect();
        show_path(
            table,
            &mut (0..).map(|number| format!("json_table_path_{number}")).filter(|name| !taken.contains(name)),
        )
    }
}

/// Returns a path of JSON_TABLE and all paths that are nested in it, in the order of their columns in the result.
fn paths(table: &JsonTablePath) -> Vec<&JsonTablePath> {
    let mut open = vec![table];
    let mut found = Vec::new();
    while let Some(path) = open.pop() {
        found.push(path);
        for column in path.columns.iter().rev() {
            if let JsonColumn::Nested(nested) = column {
                open.push(nested);
            }
        }
    }
    found
}

fn column_names(path: &JsonTablePath) -> impl Iterator<Item = &Ident> {
    path.columns.iter().filter_map(|column| match column {
        JsonColumn::Ordinality(name) | JsonColumn::Value { name, .. } => Some(name),
        JsonColumn::Nested(_) => None,
    })
}

/// Removes the cast of a string constant to the built-in type that its place implies.
fn omit_cast(expr: &mut Expr, implied: &str) {
    if let ExprKind::Cast { operand, to } = &mut expr.kind
        && matches!(operand.as_literal(), Some(Literal::String(_)))
        && to.name.name == implied
        && to.array_bounds.is_empty()
    {
        *expr = annotations::take(operand);
    }
}

fn show_options(function: JsonFunction, options: &mut JsonOptions) {
    let default = match function {
        JsonFunction::Exists => JsonBehavior::False,
        JsonFunction::Table => JsonBehavior::EmptyArray,
        _ => JsonBehavior::Null,
    };
    options.on_empty.take_if(|behavior| *behavior == default);
    options.on_error.take_if(|behavior| *behavior == default);
    if function == JsonFunction::Query {
        options.wrapper.get_or_insert(JsonWrapper::Without);
        options.omit_quotes.get_or_insert(false);
    }
}

/// Completes a path of JSON_TABLE and its columns. A path without a name takes the next of `free_names`.
fn show_path(table: &mut JsonTablePath, free_names: &mut dyn Iterator<Item = String>) -> Result<()> {
    alluvium_base::stack::check()?;
    table.path = jsonpath::parse(&table.path)?.text()?;
    table.name = table.name.take().or_else(|| free_names.next().map(Ident::new));
    table.columns.sort_by_key(|column| matches!(column, JsonColumn::Nested(_)));
    for column in &mut table.columns {
        match column {
            JsonColumn::Ordinality(_) => {}
            JsonColumn::Nested(nested) => show_path(nested, free_names)?,
            JsonColumn::Value { name, returning, exists, path, options } => {
                let mut member = String::from("$.");
                json::quote(&name.name, &mut member)?;
                *path = Some(jsonpath::parse(path.as_ref().unwrap_or(&member))?.text()?);
                // A column of a user-defined type may be a query too. It means the same without the default clauses.
                let is_query = returning.format_json
                    || !returning.type_name.array_bounds.is_empty()
                    || matches!(returning.type_name.name.name.as_str(), "json" | "jsonb")
                    || options.wrapper.is_some()
                    || options.omit_quotes.is_some();
                let function = match exists {
                    true => JsonFunction::Exists,
                    false if is_query => JsonFunction::Query,
                    false => JsonFunction::Value,
                };
                show_options(function, options);
            }
        }
    }
    Ok(())
}

//! JSON_TABLE. A set-returning function gives each row's item and ordinal for every path; the columns are query functions of those.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Alias, Ident, JsonBehavior, JsonCall, JsonColumn, JsonFunction, JsonTablePath};
use alluvium_types::functions::documents::sql_json::table_rows;
use alluvium_types::{DataType, Datum, Parts, json};

use super::is_json;
use super::query::{PathQuery, path_constant};
use crate::binder::Binder;
use crate::binder::expressions::expr::integer;
use crate::binder::names::{Clause, Level, Namespace, Scope};
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;

/// The paths and columns of a JSON_TABLE that have been bound so far.
struct Layout {
    /// The output columns of the set-returning function that implements JSON_TABLE: items, ordinals and variables.
    row: [Scalar; 3],
    paths: Vec<Datum>,
    /// For each path, the position of the one that it is nested in; -1 for the first.
    parents: Vec<Datum>,
    columns: Vec<(String, Scalar)>,
    names: Vec<String>,
}

impl Layout {
    fn claim(&mut self, Ident { name, .. }: &Ident) -> Result<()> {
        if self.names.contains(name) {
            let message = format!("duplicate JSON_TABLE column or path name: {name}");
            return Err(SqlError::new(SqlState::DUPLICATE_ALIAS, message));
        }
        self.names.push(name.clone());
        Ok(())
    }
}

impl Binder<'_> {
    pub(in crate::binder) fn json_table(
        &mut self,
        call: &JsonCall,
        table: &JsonTablePath,
        alias: Option<&Alias>,
        lateral: Option<&Scope<'_>>,
    ) -> Result<(Rel, Namespace)> {
        let empty = Namespace::default();
        let level = Level::default();
        let scope = match lateral {
            Some(lateral) => lateral.in_clause(Clause::From),
            None => Scope { namespace: &empty, parent: None, level: &level, clause: Clause::From },
        };
        let fails = match call.options.on_error {
            None | Some(JsonBehavior::EmptyArray) => false,
            Some(JsonBehavior::Error) => true,
            Some(_) => return Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid ON ERROR behavior")),
        };
        let (document, variables) = self.json_inputs(call, &scope)?;
        let function = table_rows();
        let ids: Vec<_> =
            function.columns().into_iter().map(|(name, data_type)| self.columns.add(data_type, name)).collect();
        let row = [0, 1, 2].map(|at| self.columns.scalar(ids[at]));
        let mut layout = Layout { row, paths: Vec::new(), parents: Vec::new(), columns: Vec::new(), names: Vec::new() };
        self.json_table_path(table, -1, &mut layout, &scope)?;

        let list = |element: DataType, elements| -> Result<Scalar> {
            Ok(Scalar::Literal { value: Parts::of(elements)?.into_list(element), data_type: element.to_array() })
        };
        let args = vec![
            document,
            variables,
            list(DataType::TEXT, layout.paths)?,
            list(DataType::INT4, layout.parents)?,
            Scalar::bool(fails),
        ];
        let visible = alias.map_or_else(|| call.function.name().to_owned(), |alias| alias.name.name.clone());
        let rel = Rel::Function { function, args, ordinality: false, columns: ids, alias: visible.clone() };
        let mut computed = Vec::with_capacity(layout.columns.len());
        for (name, value) in &mut layout.columns {
            let id = self.columns.add(value.data_type(), name);
            computed.push((id, std::mem::replace(value, self.columns.scalar(id))));
        }
        Ok((rel.mapped(computed), self.listed(visible, None, layout.columns, alias)?))
    }

    /// Binds a path's own columns, then those of its nested paths.
    fn json_table_path(
        &mut self,
        table: &JsonTablePath,
        parent: i32,
        layout: &mut Layout,
        scope: &Scope<'_>,
    ) -> Result<()> {
        alluvium_base::stack::check()?;
        table.name.iter().try_for_each(|name| layout.claim(name))?;
        if table.columns.iter().filter(|column| matches!(column, JsonColumn::Ordinality(_))).count() > 1 {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "only one FOR ORDINALITY column is allowed"));
        }
        let own = layout.paths.len() as i32;
        layout.paths.push(Datum::text(alluvium_types::jsonpath::parse(&table.path)?.text()?));
        layout.parents.push(Datum::Int4(parent));
        let element = |array: &Scalar, data_type| Scalar::Subscript {
            array: Box::new(array.clone()),
            indexes: vec![integer(i64::from(own) + 1)],
            data_type,
        };
        for column in &table.columns {
            let (name, value) = match column {
                JsonColumn::Nested(_) => continue,
                JsonColumn::Ordinality(name) => (name, element(&layout.row[1], DataType::INT4)),
                JsonColumn::Value { name, returning, exists, path, options } => {
                    let result = self.data_type(&returning.type_name)?;
                    let is_structured = returning.format_json || result.array || result.is_record() || is_json(result);
                    let function = match exists {
                        true => JsonFunction::Exists,
                        false if is_structured || options.wrapper.is_some() || options.omit_quotes.is_some() => {
                            JsonFunction::Query
                        }
                        false => JsonFunction::Value,
                    };
                    let mut member = String::from("$.");
                    json::quote(&name.name, &mut member)?;
                    let path = path_constant(path.as_ref().unwrap_or(&member))?;
                    let inputs = [element(&layout.row[0], DataType::JSONB), path, layout.row[2].clone()];
                    (
                        name,
                        self.path_query(
                            PathQuery { function, inputs, result, options, column: Some(&name.name) },
                            scope,
                        )?,
                    )
                }
            };
            layout.claim(name)?;
            layout.columns.push((name.name.clone(), value));
        }
        table.columns.iter().try_for_each(|column| match column {
            JsonColumn::Nested(nested) => self.json_table_path(nested, own, layout, scope),
            _ => Ok(()),
        })
    }
}

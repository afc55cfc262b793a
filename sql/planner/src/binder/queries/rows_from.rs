//! `ROWS FROM (f(…), g(…))` and `unnest(a, b)`: functions side by side, the first rows of all in the first row.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Expr, FromFunctions, TypedColumn};
use alluvium_types::DataType;

use crate::binder::Binder;
use crate::binder::calls::overloads::Operator;
use crate::binder::names::{Namespace, Scope};
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Cte, Rel};
use crate::logical::scalar::{Order, Scalar};
use crate::plan::JoinKind;

/// Whether a function in FROM is bound to volatile expressions. Unlike a [`Rel::Function`], they are evaluated for each scan.
fn is_volatile_expression(rel: &Rel) -> bool {
    match rel {
        Rel::Map { input, .. } | Rel::Window { input, .. } => is_volatile_expression(input),
        other => matches!(other, Rel::Values { .. } | Rel::ProjectSet { .. }) && other.is_volatile(),
    }
}

impl Binder<'_> {
    fn materialized(&mut self, query: Rel) -> Rel {
        let id = self.next_cte;
        let name = "function".to_owned();
        let mut output = Vec::new();
        self.next_cte += 1;
        query.for_each_output(&mut |column| output.push(column));
        let input = Box::new(Rel::Cte { id, name: name.clone(), columns: output.clone() });
        Rel::With { ctes: vec![Cte { id, name, query, output, recursive: None, materialized: true }], input }
    }

    fn only_function(
        &mut self,
        call: &Expr,
        definitions: &[TypedColumn],
        item: &FromFunctions,
        lateral: Option<&Scope<'_>>,
    ) -> Result<(Rel, Namespace)> {
        let (rel, names) = self.function_in_from(call, definitions, item.ordinality, item.alias.as_ref(), lateral)?;
        self.record_function_end(definitions.is_empty().then_some(call));
        // A function that reads no row keeps its result when the query around it runs again.
        let is_kept = lateral.is_some() && is_volatile_expression(&rel) && ColumnSet::free(&rel).is_empty();
        Ok((if is_kept { self.materialized(rel) } else { rel }, names))
    }

    /// A function in FROM, or several in `ROWS FROM`.
    pub(crate) fn functions_in_from(
        &mut self,
        item: &FromFunctions,
        lateral: Option<&Scope<'_>>,
    ) -> Result<(Rel, Namespace)> {
        let calls = &item.functions;
        let ordinality = item.ordinality;
        let alias = item.alias.as_ref();
        let refused = match (calls.as_slice(), item.definitions.as_slice()) {
            ([(call, definitions)], []) => return self.only_function(call, definitions, item, lateral),
            ([(call, inner)], outer) if inner.is_empty() => {
                return self.only_function(call, outer, item, lateral);
            }
            ([_], _) => Some("multiple column definition lists are not allowed for the same function"),
            (_, [_, ..]) => Some("ROWS FROM() with multiple functions cannot have a column definition list"),
            _ => None,
        };
        if let Some(message) = refused {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        }
        let mut columns = Vec::new();
        let mut joined: Option<(Rel, Scalar)> = None;
        for (call, definitions) in calls {
            let (rel, names) = self.function_in_from(call, definitions, true, None, lateral)?;
            self.record_function_end(None);
            // A function without SETOF is an expression, which would be evaluated again for each row that another one reads.
            let rel =
                if rel.is_volatile() && !matches!(rel, Rel::Function { .. }) { self.materialized(rel) } else { rel };
            let mut own = names.visible();
            let (_, number) = own.pop().expect("the row's number is the last column");
            columns.extend(own);
            joined = Some(match joined {
                None => (rel, number),
                Some((left, counted)) => {
                    let on = vec![self.operator(Operator::builtin("="), counted.clone(), number.clone())?];
                    let rel = Rel::Join { kind: JoinKind::Full, left: Box::new(left), right: Box::new(rel), on };
                    (rel, Scalar::Coalesce { args: vec![counted, number], data_type: DataType::INT8 })
                }
            });
        }
        let Some((rel, number)) = joined else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "ROWS FROM takes at least one function"));
        };
        let keys = vec![Order { expr: number.clone(), descending: false, nulls_first: false }];
        if ordinality {
            columns.push(("ordinality".to_owned(), number));
        }
        let visible = match (alias, calls.first()) {
            (Some(alias), _) => alias.name.name.clone(),
            (None, Some((call, _))) => super::output_names::output_name(call),
            (None, None) => String::new(),
        };
        let rel = Rel::Sort { input: Box::new(rel), keys };
        Ok((rel, self.listed(visible, None, columns, alias)?))
    }
}

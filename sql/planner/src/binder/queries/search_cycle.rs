//! The SEARCH and CYCLE clauses of a recursive query. Each adds columns to both terms, computed from those of the parent row.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{self, ColumnRef, Expr, Ident, QueryBody};
use alluvium_syntax::{Visitor, Walk};
use alluvium_types::{DataType, Datum};

use crate::binder::Binder;
use crate::binder::calls::overloads::Operator;
use crate::binder::calls::resolve;
use crate::binder::expressions::constant;
use crate::binder::expressions::row::field_at;
use crate::binder::names::{Clause, Level, Namespace, Scope};
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};

/// The columns that SEARCH and CYCLE add to one recursive query.
pub(crate) struct Traversal {
    added: Vec<(String, Added)>,
    /// The column names that the recursive term mentions. A column added by SEARCH or CYCLE is visible there only by
    /// name, not through `*`.
    mentioned: Vec<String>,
    /// The SEARCH and CYCLE columns of the parent row. They are set once the recursive term has read the working table.
    parent: Vec<Scalar>,
}

/// A column that SEARCH or CYCLE adds, with the positions of the columns that it is computed from.
enum Added {
    /// A record that holds the recursion depth and the listed columns.
    Depth(Vec<usize>),
    /// An array with one record for each ancestor row and for the current row. Each record holds the listed columns.
    Path(Vec<usize>),
    /// The cycle mark. Its value is `found` if the parent's path contains the row. The path is the next added column.
    Mark { columns: Vec<usize>, found: Scalar, otherwise: Scalar },
}

impl Traversal {
    /// Records the SEARCH and CYCLE columns of a reference to the working table, and hides those that the recursive
    /// term does not name.
    pub(crate) fn read_working_table(&mut self, columns: &mut Vec<(String, Scalar)>) {
        let added = columns.split_off(columns.len() - self.added.len());
        self.parent = added.iter().map(|(_, scalar)| scalar.clone()).collect();
        columns.extend(added.into_iter().filter(|(name, _)| self.mentioned.contains(name)));
    }
}

impl Binder<'_> {
    /// Validates the SEARCH and CYCLE clauses of a query with these columns. Returns `None` if the query has neither
    /// clause.
    pub(crate) fn traversal(
        &mut self,
        cte: &ast::Cte,
        term: &ast::Query,
        columns: &[(String, DataType)],
    ) -> Result<Option<Traversal>> {
        let mut added = Vec::new();
        let mut add = |name: &Ident, kind: &str, column: Added| {
            let message = match added.iter().any(|(present, _)| *present == name.name) {
                true => format!("{kind} column name \"{}\" is the name of another added column", name.name),
                false if columns.iter().any(|(present, _)| *present == name.name) => {
                    format!("{kind} column name \"{}\" already used in WITH query column list", name.name)
                }
                false => {
                    added.push((name.name.clone(), column));
                    return Ok(());
                }
            };
            Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
        };
        if let Some(search) = &cte.search {
            let keys = positions(&search.columns, columns, "search")?;
            add(
                &search.sequence,
                "search sequence",
                if search.breadth_first { Added::Depth(keys) } else { Added::Path(keys) },
            )?;
        }
        if let Some(cycle) = &cte.cycle {
            let keys = positions(&cycle.columns, columns, "cycle")?;
            let (found, otherwise) = self.mark_values(cycle.values.as_ref())?;
            add(&cycle.mark, "cycle mark", Added::Mark { columns: keys.clone(), found, otherwise })?;
            add(&cycle.path, "cycle path", Added::Path(keys))?;
        }
        if added.is_empty() {
            return Ok(None);
        }
        let QueryBody::Select(select) = &term.body else {
            let message = "with a SEARCH or CYCLE clause, the right side of the UNION must be a SELECT";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        };
        if select.distinct.is_some() || !select.group_by.is_empty() || select.having.is_some() {
            return Err(SqlError::unsupported("SEARCH or CYCLE with DISTINCT or GROUP BY in the recursive term"));
        }
        let mut mentioned = Mentioned(Vec::new());
        term.walk(&mut mentioned)?;
        Ok(Some(Traversal { added, mentioned: mentioned.0, parent: Vec::new() }))
    }

    fn mark_values(&mut self, values: Option<&(Expr, Expr)>) -> Result<(Scalar, Scalar)> {
        let Some((found, otherwise)) = values else { return Ok((Scalar::bool(true), Scalar::bool(false))) };
        let namespace = Namespace::default();
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent: None, level: &level, clause: Clause::Values };
        let both = vec![self.expr(found, &scope)?, self.expr(otherwise, &scope)?];
        let (mut both, _) = self.unify(both, "CYCLE")?;
        Ok((both.remove(0), both.remove(0)))
    }

    /// Adds the SEARCH and CYCLE columns to the non-recursive term, and adds their names to `columns`.
    pub(crate) fn begin_traversal(
        &mut self,
        traversal: &Traversal,
        rel: Rel,
        output: &mut Vec<ColumnId>,
        columns: &mut Vec<(String, DataType)>,
    ) -> Result<Rel> {
        let mut values = Vec::with_capacity(traversal.added.len());
        for (name, added) in &traversal.added {
            let value = match added {
                Added::Depth(keys) => self.key_row(Some(depth(0)), keys, output),
                Added::Path(keys) => self.key_path(keys, output),
                Added::Mark { otherwise, .. } => otherwise.clone(),
            };
            columns.push((name.clone(), value.data_type()));
            values.push(value);
        }
        Ok(self.with_added(traversal, rel, values, output))
    }

    /// Adds the SEARCH and CYCLE columns to the recursive term. The term does not recurse from a row that has closed a
    /// cycle.
    pub(crate) fn continue_traversal(
        &mut self,
        traversal: &Traversal,
        mut rel: Rel,
        output: &mut Vec<ColumnId>,
    ) -> Result<Rel> {
        let mut available = Vec::new();
        rel.for_each_output(&mut |id| available.push(id));
        if !matches!(traversal.parent.first(), Some(Scalar::Column { id, .. }) if available.contains(id)) {
            let message = "with a SEARCH or CYCLE clause, the recursive reference must be at the top level of its right-hand SELECT";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        let mut values = Vec::with_capacity(traversal.added.len());
        for (at, ((_, added), parent)) in traversal.added.iter().zip(&traversal.parent).enumerate() {
            values.push(match added {
                Added::Depth(keys) => {
                    let deeper =
                        self.operator(Operator::builtin("+"), field_at(parent.clone(), 0, DataType::INT8), depth(1))?;
                    self.key_row(Some(deeper), keys, output)
                }
                Added::Path(keys) => self.named("array_cat", vec![parent.clone(), self.key_path(keys, output)])?,
                Added::Mark { columns, found, otherwise } => {
                    rel = rel.filtered(vec![self.operator(Operator::builtin("<>"), parent.clone(), found.clone())?]);
                    let is_visited = Scalar::Quantified {
                        expr: Box::new(self.key_row(None, columns, output)),
                        operator: resolve::builtin_operator("=", Some(DataType::RECORD), DataType::RECORD)?.function,
                        array: Box::new(traversal.parent[at + 1].clone()),
                        all: false,
                    };
                    constant::case(
                        vec![(is_visited, found.clone())],
                        Some(Box::new(otherwise.clone())),
                        found.data_type(),
                    )
                }
            });
        }
        Ok(self.with_added(traversal, rel, values, output))
    }

    fn with_added(&mut self, traversal: &Traversal, rel: Rel, values: Vec<Scalar>, output: &mut Vec<ColumnId>) -> Rel {
        let mut exprs = Vec::with_capacity(values.len());
        for ((name, _), value) in traversal.added.iter().zip(values) {
            let id = self.columns.add(value.data_type(), name);
            output.push(id);
            exprs.push((id, value));
        }
        rel.mapped(exprs)
    }

    fn key_row(&self, first: Option<Scalar>, keys: &[usize], output: &[ColumnId]) -> Scalar {
        let fields = first.into_iter().chain(keys.iter().map(|at| self.columns.scalar(output[*at])));
        Scalar::Record { fields: fields.collect(), names: None }
    }

    fn key_path(&self, keys: &[usize], output: &[ColumnId]) -> Scalar {
        Scalar::ArrayLiteral {
            elements: vec![self.key_row(None, keys, output)],
            data_type: DataType::RECORD.to_array(),
        }
    }
}

fn depth(depth: i64) -> Scalar {
    Scalar::Literal { value: Datum::Int8(depth), data_type: DataType::INT8 }
}

fn positions(names: &[Ident], columns: &[(String, DataType)], clause: &str) -> Result<Vec<usize>> {
    let mut found = Vec::with_capacity(names.len());
    for Ident { name, .. } in names {
        let Some(at) = columns.iter().position(|(column, _)| column == name) else {
            let message = format!("{clause} column \"{name}\" not in WITH query column list");
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        };
        if found.contains(&at) {
            let message = format!("{clause} column \"{name}\" specified more than once");
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        found.push(at);
    }
    Ok(found)
}

/// Collects the names of column references.
struct Mentioned(Vec<String>);

impl Visitor for Mentioned {
    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        self.0.extend(column.parts.last().filter(|_| !column.star).map(|part| part.name.clone()));
        Ok(())
    }
}

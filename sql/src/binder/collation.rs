//! COLLATE, and orders by a language, which are refused: text is ordered by its bytes.
//!
//! Equality does not depend on a collation here (see [`crate::catalog::collation`]), so a statement is only looked through when
//! it reads a table that has a column of a language: for sorts, comparisons by `<` and the like, and smallest and largest values
//! of such text.

use hashbrown::HashMap;
use sqlparser::ast::{Expr, ObjectName};

use super::logical::{Rel, WindowFunction};
use super::names::Scope;
use super::scalar::{Aggregate, ColumnId, Scalar, SubqueryKind};
use super::{Binder, Columns};
use crate::catalog::{Oid, collation};
use crate::error::{Result, SqlError};
use crate::functions::ScalarFunction;
use crate::functions::define::scalar;
use crate::types::DataType;

/// `x COLLATE "C"` where it matters.
static BY_BYTES: ScalarFunction =
    scalar("collate", &[DataType::TEXT], DataType::TEXT, |_, args| Ok(args.first().cloned().unwrap_or_default()));

impl Columns {
    /// Whether a table of the statement has a column of a language.
    fn has_languages(&self) -> bool {
        let is_language = |collation: Option<Oid>| collation.is_some_and(|oid| !collation::is_by_bytes(oid));
        self.tables.iter().any(|(table, _)| table.columns.iter().any(|column| is_language(column.collation)))
    }
}

impl Binder<'_> {
    pub(super) fn collate(&mut self, expr: &Expr, name: &ObjectName, scope: &Scope<'_>) -> Result<Scalar> {
        let (_, name) = super::split_name(name)?;
        if !collation::is_by_bytes(collation::find(&name)?) {
            return Err(SqlError::unsupported(format!("collation \"{name}\" in an expression")));
        }
        let scalar = self.expr(expr, scope)?;
        if !self.columns.has_languages() || !collation::is_collatable(scalar.data_type()) {
            return Ok(scalar);
        }
        let data_type = scalar.data_type();
        Ok(Scalar::Call { function: &BY_BYTES, args: vec![scalar], data_type })
    }

    /// 0A000 where the statement orders text of a language.
    pub(super) fn refuse_language_order(&self, rel: &Rel) -> Result<()> {
        if !self.columns.has_languages() {
            return Ok(());
        }
        let mut languages =
            Languages { columns: &self.columns, computed: HashMap::new(), ctes: HashMap::new(), found: None };
        languages.visit(rel);
        match languages.found.and_then(collation::name) {
            Some(name) => Err(SqlError::unsupported(format!("ordering by collation \"{name}\""))),
            None => Ok(()),
        }
    }
}

/// Which computed columns hold text of a language.
struct Languages<'a> {
    columns: &'a Columns,
    computed: HashMap<ColumnId, Oid>,
    /// Outputs of common table expressions.
    ctes: HashMap<usize, &'a [ColumnId]>,
    /// The first one that something is ordered by.
    found: Option<Oid>,
}

impl<'a> Languages<'a> {
    fn column(&self, id: ColumnId) -> Option<Oid> {
        let of_table = || self.columns.table_column(id).and_then(|(table, at)| table.columns[at].collation);
        self.computed.get(&id).copied().or_else(of_table).filter(|oid| !collation::is_by_bytes(*oid))
    }

    /// The language of an expression: that of what it is made from.
    fn of(&self, scalar: &Scalar) -> Option<Oid> {
        if !collation::is_collatable(scalar.data_type()) {
            return None;
        }
        match scalar {
            Scalar::Column { id, .. } => self.column(*id),
            Scalar::Call { function, .. } if std::ptr::eq(*function, &BY_BYTES) => None,
            Scalar::Subquery(subquery) => subquery.output.first().and_then(|id| self.column(*id)),
            scalar => {
                let mut found = None;
                scalar.for_each_child(&mut |child| found = found.or_else(|| self.of(child)));
                found
            }
        }
    }

    fn ordered(&mut self, scalar: &Scalar) {
        self.found = self.found.or_else(|| self.of(scalar));
    }

    fn aggregate(&mut self, aggregate: &Aggregate) {
        aggregate.order_by.iter().for_each(|key| self.ordered(&key.expr));
        // DISTINCT sorts the input, which shows in the aggregates that collect it.
        let sorts = aggregate.distinct && aggregate.function.name.ends_with("_agg");
        if sorts || matches!(aggregate.function.name, "min" | "max") {
            aggregate.args.iter().for_each(|arg| self.ordered(arg));
        }
    }

    fn scalar(&mut self, scalar: &'a Scalar) {
        let is_order = |function: &ScalarFunction| matches!(function.name, "<" | "<=" | ">" | ">=");
        match scalar {
            Scalar::Call { function, args, .. } if is_order(function) => args.iter().for_each(|arg| self.ordered(arg)),
            Scalar::Extremum { args, .. } if args.len() > 1 => args.iter().for_each(|arg| self.ordered(arg)),
            Scalar::Quantified { expr, operator, array, .. } if is_order(operator) => {
                self.ordered(expr);
                self.ordered(array);
            }
            Scalar::Subquery(subquery) => {
                self.visit(&subquery.query);
                if let SubqueryKind::Quantified { left, operators, .. } = &subquery.kind
                    && operators.iter().any(|operator| is_order(operator))
                {
                    left.iter().for_each(|value| self.ordered(value));
                    self.found = self.found.or_else(|| subquery.output.iter().find_map(|id| self.column(*id)));
                }
            }
            _ => {}
        }
        scalar.for_each_child(&mut |child| self.scalar(child));
    }

    fn visit(&mut self, rel: &'a Rel) {
        if let Rel::With { ctes, .. } = rel {
            ctes.iter().for_each(|cte| _ = self.ctes.insert(cte.id, &cte.output));
        }
        rel.for_each_input(&mut |input| self.visit(input));
        rel.for_each_scalar(&mut |scalar| self.scalar(scalar));
        match rel {
            Rel::Sort { keys, .. } => keys.iter().for_each(|key| self.ordered(&key.expr)),
            Rel::Aggregate { keys, aggregates, .. } => {
                aggregates.iter().for_each(|(_, aggregate)| self.aggregate(aggregate));
                keys.iter().for_each(|(id, key)| self.compute(*id, self.of(key)));
                for (id, aggregate) in aggregates {
                    self.compute(*id, aggregate.args.first().and_then(|arg| self.of(arg)));
                }
            }
            Rel::Window { calls, .. } => {
                for (id, call) in calls {
                    call.order_by.iter().for_each(|key| self.ordered(&key.expr));
                    let mut args = call.args.as_slice();
                    if let WindowFunction::Aggregate(aggregate) = &call.function {
                        self.aggregate(aggregate);
                        args = &aggregate.args;
                    }
                    self.compute(*id, args.first().and_then(|arg| self.of(arg)));
                }
            }
            Rel::Map { exprs, .. } => exprs.iter().for_each(|(id, scalar)| self.compute(*id, self.of(scalar))),
            Rel::Values { rows, columns } => {
                for row in rows {
                    columns.iter().zip(row).for_each(|(id, scalar)| self.compute(*id, self.of(scalar)));
                }
            }
            Rel::SetOp { columns, left_columns, right_columns, .. } => {
                for (at, id) in columns.iter().enumerate() {
                    self.compute(*id, self.column(left_columns[at]).or_else(|| self.column(right_columns[at])));
                }
            }
            Rel::Cte { id, columns, .. } => {
                let output = self.ctes.get(id).copied().unwrap_or_default();
                columns.iter().zip(output).for_each(|(id, from)| self.compute(*id, self.column(*from)));
            }
            _ => {}
        }
    }

    fn compute(&mut self, id: ColumnId, language: Option<Oid>) {
        if let Some(language) = language {
            self.computed.insert(id, language);
        }
    }
}

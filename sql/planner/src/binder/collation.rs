//! COLLATE. Ordering by a linguistic collation is refused, because text is ordered by its bytes.
//!
//! Equality does not depend on a collation here (see [`crate::catalog::collation`]), so a statement is only looked through when
//! it reads a table that has a column of a language: for sorts, comparisons by `<` and the like, and smallest and largest values
//! of such text.

use std::sync::Arc;

use hashbrown::HashMap;
use syntax::ast::{CollationName, Expr};

use super::logical::{Cte, Rel, Scan, WindowFunction};
use super::names::{Clause, Item, ItemColumns, Level, Namespace, Scope};
use super::scalar::{Aggregate, ColumnId, Scalar, SubqueryKind};
use super::{Binder, Columns, Query};
use crate::catalog::{Oid, Table, collation};
use crate::error::{Result, SqlError};
use crate::functions::define::scalar;
use crate::functions::{FunctionRef, Intrinsic, ScalarFunction};
use crate::types::{BaseType, DataType};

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
    pub(super) fn collate(&mut self, expr: &Expr, name: &CollationName, scope: &Scope<'_>) -> Result<Scalar> {
        let name = &name.0.name;
        if !collation::is_by_bytes(collation::find(name)?) {
            return Err(SqlError::unsupported(format!("collation \"{name}\" in an expression")));
        }
        let scalar = self.expr(expr, scope)?;
        if !self.columns.has_languages() || !collation::is_collatable(scalar.data_type()) {
            return Ok(scalar);
        }
        let data_type = scalar.data_type();
        Ok(Scalar::Call { function: FunctionRef::builtin(&BY_BYTES), args: vec![scalar], data_type })
    }

    /// 0A000 where the query orders text of a language. Otherwise the language of each output column; empty if none has one.
    pub(super) fn refuse_language_order(&self, query: &Query) -> Result<Vec<Option<Oid>>> {
        if !self.columns.has_languages() {
            return Ok(Vec::new());
        }
        let mut languages =
            Languages { columns: &self.columns, computed: HashMap::new(), ctes: HashMap::new(), found: None };
        // A recursive query hands a language on from one iteration to the next.
        let mut known = None;
        while known.replace(languages.computed.len()) != Some(languages.computed.len()) {
            languages.visit(&query.rel);
        }
        if let Some(name) = languages.found.and_then(collation::name) {
            return Err(SqlError::unsupported(format!("ordering by collation \"{name}\"")));
        }
        Ok(query.output.iter().map(|output| languages.of(&self.columns.scalar(output.id))).collect())
    }

    /// 0A000 where an expression in a table's definition orders text of a language.
    pub fn refuse_language_order_in(mut self, expr: &Expr, table: &Table) -> Result<()> {
        if table.columns.iter().all(|column| column.collation.is_none()) {
            return Ok(());
        }
        let (alias, table) = (table.name.clone(), Arc::new(table.clone()));
        let scan = Scan { inherit: false, first: self.columns.add_table(&table, &alias), table, alias: alias.clone() };
        let namespace = Namespace { items: vec![Item::new(alias, None, ItemColumns::Table(scan), None)], merged: None };
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent: None, level: &level, clause: Clause::Check };
        let scalar = self.expr(expr, &scope)?;
        self.refuse_language_order(&Query { rel: Rel::unit().filtered(vec![scalar]), output: Vec::new() }).map(drop)
    }
}

/// Which computed columns hold text of a language.
struct Languages<'a> {
    columns: &'a Columns,
    computed: HashMap<ColumnId, Oid>,
    /// Common table expressions by id.
    ctes: HashMap<usize, &'a Cte>,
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
        // Rows are ordered by their fields.
        if !collation::is_collatable(scalar.data_type()) && scalar.data_type().base != BaseType::Record {
            return None;
        }
        match scalar {
            Scalar::Column { id, .. } => self.column(*id),
            Scalar::Call { function, .. } if function.is(&BY_BYTES) => None,
            Scalar::Subquery(subquery) => subquery.output.first().and_then(|id| self.column(*id)),
            scalar => {
                let mut found = None;
                scalar.for_each_child(&mut |child| found = found.or_else(|| self.of(child)));
                found
            }
        }
    }

    fn of_any(&self, scalars: &[Scalar]) -> Option<Oid> {
        scalars.iter().find_map(|scalar| self.of(scalar))
    }

    fn ordered(&mut self, scalar: &Scalar) {
        self.found = self.found.or_else(|| self.of(scalar));
    }

    fn aggregate(&mut self, aggregate: &Aggregate) {
        aggregate.order_by.iter().for_each(|key| self.ordered(&key.expr));
        // DISTINCT sorts the input, which shows in the aggregates that collect it.
        let function = &aggregate.function;
        let sorts = aggregate.distinct && (function.intrinsic() == Some(Intrinsic::Collect) || !function.is_builtin());
        if sorts || matches!(function.intrinsic(), Some(Intrinsic::Min | Intrinsic::Max)) {
            aggregate.args.iter().for_each(|arg| self.ordered(arg));
        }
    }

    fn scalar(&mut self, scalar: &'a Scalar) {
        let is_order =
            |function: &FunctionRef| function.comparison().is_some_and(|by| by.is_upper_bound() || by.is_lower_bound());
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
                    && operators.iter().any(is_order)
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
            ctes.iter().for_each(|cte| _ = self.ctes.insert(cte.id, cte));
        }
        rel.for_each_input(&mut |input| self.visit(input));
        rel.for_each_scalar(&mut |scalar| self.scalar(scalar));
        match rel {
            Rel::Sort { keys, .. } => keys.iter().for_each(|key| self.ordered(&key.expr)),
            Rel::Aggregate { keys, aggregates, .. } => {
                aggregates.iter().for_each(|(_, aggregate)| self.aggregate(aggregate));
                keys.iter().for_each(|(id, key)| self.compute(*id, self.of(key)));
                for (id, aggregate) in aggregates {
                    self.compute(*id, self.of_any(&aggregate.args));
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
                    self.compute(*id, self.of_any(args));
                }
            }
            Rel::Map { exprs, .. } => self.compute_all(exprs),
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
                let Some(cte) = self.ctes.get(id).copied() else { return };
                for output in cte.recursive.iter().map(|(_, output, _)| output).chain([&cte.output]) {
                    columns.iter().zip(output).for_each(|(id, from)| self.compute(*id, self.column(*from)));
                }
            }
            Rel::Function { args, columns, .. } => columns.iter().for_each(|id| self.compute(*id, self.of_any(args))),
            Rel::ProjectSet { sets, .. } => {
                sets.iter().for_each(|set| self.compute(set.column, self.of_any(&set.args)))
            }
            Rel::Insert(insert) => self.compute_all(insert.returning.as_deref().unwrap_or_default()),
            Rel::Update(update) => self.compute_all(update.returning.as_deref().unwrap_or_default()),
            Rel::Delete(delete) => self.compute_all(delete.returning.as_deref().unwrap_or_default()),
            _ => {}
        }
    }

    fn compute_all(&mut self, exprs: &[(ColumnId, Scalar)]) {
        exprs.iter().for_each(|(id, scalar)| self.compute(*id, self.of(scalar)));
    }

    fn compute(&mut self, id: ColumnId, language: Option<Oid>) {
        if let Some(language) = language {
            self.computed.insert(id, language);
        }
    }
}

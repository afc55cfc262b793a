//! [`Scalar`] → [`Expr`]: column ids become positions in the operator's input row, or in the row of a
//! query around it.

use std::borrow::Cow;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::DataType;

use crate::Planner;
use crate::logical::scalar::{Aggregate, ColumnId, Order, Scalar};
use crate::plan::{AggregateCall, Expr, Recheck, RecheckStep, SortKey};
use crate::rewrite::barriers::prechecked_operand;
use crate::rewrite::condition_order::{cheapest_first, postpone_join_conditions};

impl Planner<'_> {
    /// Converts a column id to an expression for an operator whose input columns are `layout`.
    fn column(&self, id: ColumnId, data_type: DataType, layout: &[ColumnId]) -> Result<Expr> {
        if let Some(index) = layout.iter().position(|column| *column == id) {
            return Ok(Expr::Column { index, data_type });
        }
        for (above, outer) in self.outer.iter().rev().enumerate() {
            if let Some(index) = outer.iter().position(|column| *column == id) {
                return Ok(Expr::Outer { depth: above + 1, index, data_type });
            }
        }
        Err(SqlError::internal(format!("column {} is not available where it is read", self.columns.qualified_name(id))))
    }

    /// Converts a logical expression to a plan expression over rows with the columns `layout`.
    pub(crate) fn lower(&mut self, scalar: &Scalar, layout: &[ColumnId]) -> Result<Expr> {
        if let Some((id, value)) = prechecked_operand(scalar) {
            // A columnar part has no precheck, and an equality may have carried the operand out of its barrier.
            let is_below_precheck = self.outer.iter().any(|row| row.contains(&id));
            return if is_below_precheck {
                self.column(id, scalar.data_type(), layout)
            } else {
                self.lower(value, layout)
            };
        }
        Ok(match scalar {
            _ if let Some((_, shared)) = self.shared_values.iter().find(|(value, _)| value.same(scalar)) => {
                shared.clone()
            }
            Scalar::Literal { value, data_type } => Expr::Literal { value: value.clone(), data_type: *data_type },
            Scalar::Column { id, data_type } => self.column(*id, *data_type, layout)?,
            Scalar::Parameter { index, data_type } => {
                // A reference bound before the type was known.
                let known = self.parameters.get(*index).copied().unwrap_or(*data_type);
                Expr::Parameter { index: *index, data_type: if data_type.is_unknown() { known } else { *data_type } }
            }
            Scalar::Call { function, args, data_type } => {
                Expr::Call { function: function.clone(), args: self.lower_all(args, layout)?, data_type: *data_type }
            }
            Scalar::Cast { expr, to, explicit } => {
                Expr::Cast { expr: self.boxed(expr, layout)?, to: *to, explicit: *explicit }
            }
            Scalar::And(terms) => Expr::And(self.lower_all(terms, layout)?),
            Scalar::Or(terms) => Expr::Or(self.lower_all(terms, layout)?),
            Scalar::Not(inner) => Expr::Not(self.boxed(inner, layout)?),
            Scalar::IsNull { expr, negated } => Expr::IsNull { expr: self.boxed(expr, layout)?, negated: *negated },
            Scalar::BooleanTest { expr, value, negated } => {
                Expr::BooleanTest { expr: self.boxed(expr, layout)?, value: *value, negated: *negated }
            }
            Scalar::Distinct { left, right, negated } => {
                Expr::Distinct { left: self.boxed(left, layout)?, right: self.boxed(right, layout)?, negated: *negated }
            }
            Scalar::Case { branches, otherwise, data_type } => {
                let mut lowered = Vec::with_capacity(branches.len());
                for (condition, result) in branches {
                    lowered.push((self.lower(condition, layout)?, self.lower(result, layout)?));
                }
                let otherwise = match otherwise {
                    Some(otherwise) => Some(self.boxed(otherwise, layout)?),
                    None => None,
                };
                Expr::Case { branches: lowered, otherwise, data_type: *data_type }
            }
            Scalar::Coalesce { args, data_type } => {
                Expr::Coalesce { args: self.lower_all(args, layout)?, data_type: *data_type }
            }
            Scalar::Extremum { args, greatest, data_type } => {
                Expr::Extremum { args: self.lower_all(args, layout)?, greatest: *greatest, data_type: *data_type }
            }
            Scalar::InList { expr, list, negated } => {
                Expr::InList { expr: self.boxed(expr, layout)?, list: self.lower_all(list, layout)?, negated: *negated }
            }
            Scalar::Quantified { expr, operator, array, all } => Expr::Quantified {
                expr: self.boxed(expr, layout)?,
                operator: operator.clone(),
                array: self.boxed(array, layout)?,
                all: *all,
            },
            Scalar::ArrayLiteral { elements, data_type } => {
                Expr::ArrayLiteral { elements: self.lower_all(elements, layout)?, data_type: *data_type }
            }
            Scalar::Subscript { array, indexes, data_type } => Expr::Subscript {
                array: self.boxed(array, layout)?,
                indexes: self.lower_all(indexes, layout)?,
                data_type: *data_type,
            },
            Scalar::Record { fields, names } => {
                Expr::Record { fields: self.lower_all(fields, layout)?, names: names.clone() }
            }
            Scalar::Subquery(subquery) => {
                self.with_lookup_columns(&[], |planner| planner.lower_subquery(subquery, layout))?
            }
        })
    }

    /// Lowers the right side of a parameterized join whose left side has these columns.
    pub(crate) fn with_lookup_columns<T>(&mut self, left: &[ColumnId], lower: impl FnOnce(&mut Self) -> T) -> T {
        let around = std::mem::replace(&mut self.lookup_columns, left.iter().copied().collect());
        let lowered = lower(self);
        self.lookup_columns = around;
        lowered
    }

    fn boxed(&mut self, scalar: &Scalar, layout: &[ColumnId]) -> Result<Box<Expr>> {
        self.lower(scalar, layout).map(Box::new)
    }

    pub(crate) fn lower_all(&mut self, scalars: &[Scalar], layout: &[ColumnId]) -> Result<Vec<Expr>> {
        scalars.iter().map(|scalar| self.lower(scalar, layout)).collect()
    }

    /// Lowers predicates to one conjunction, cheapest first. Returns `None` if there are no predicates. All predicates
    /// must come from the same side of a security barrier.
    pub(crate) fn lower_conjunction(&mut self, predicates: &[Scalar], layout: &[ColumnId]) -> Result<Option<Expr>> {
        Ok(match predicates {
            [] => None,
            [one] => Some(self.lower(one, layout)?),
            several => {
                let lowered =
                    self.conjunction_order(several).into_iter().map(|predicate| self.lower(predicate, layout));
                Some(Expr::And(lowered.collect::<Result<_>>()?))
            }
        })
    }

    /// Returns predicates in the order in which [`Planner::lower_conjunction`] has them tested.
    pub(crate) fn conjunction_order<'p>(&self, predicates: &'p [Scalar]) -> Vec<&'p Scalar> {
        let mut ordered = cheapest_first(predicates, self.has_barriers);
        postpone_join_conditions(&mut ordered, &self.lookup_columns);
        ordered
    }

    /// Lowers a recheck over input rows with the columns `layout`. A column that is not in `layout` is never read, so
    /// it is not set.
    pub(crate) fn lower_recheck(&mut self, recheck: &Recheck<Scalar>, layout: &[ColumnId]) -> Result<Recheck<Expr>> {
        let position = |id: &ColumnId| layout.iter().position(|column| column == id);
        let mut row = Cow::Borrowed(layout);
        let mut steps = Vec::with_capacity(recheck.steps.len());
        for step in &recheck.steps {
            steps.push(match step {
                RecheckStep::Filter(condition) => RecheckStep::Filter(self.lower(condition, &row)?),
                RecheckStep::UnionFilter(condition) => RecheckStep::UnionFilter(self.lower(condition, &row)?),
                RecheckStep::Compute(id, value) => match position(id) {
                    Some(at) => RecheckStep::Compute(at, self.lower(value, &row)?),
                    None => continue,
                },
                RecheckStep::BeginNullable => RecheckStep::BeginNullable,
                RecheckStep::EndNullable { columns, matched } => {
                    row.to_mut().push(*matched);
                    let columns = columns.iter().filter_map(position).collect();
                    RecheckStep::EndNullable { columns, matched: row.len() - 1 }
                }
            });
        }
        Ok(Recheck { steps })
    }

    pub(crate) fn lower_aggregate(&mut self, aggregate: &Aggregate, layout: &[ColumnId]) -> Result<AggregateCall> {
        Ok(AggregateCall {
            function: aggregate.function.clone(),
            args: self.lower_all(&aggregate.args, layout)?,
            distinct: aggregate.distinct,
            filter: match &aggregate.filter {
                Some(filter) => Some(self.lower(filter, layout)?),
                None => None,
            },
            order_by: self.lower_order(&aggregate.order_by, layout)?,
            data_type: aggregate.data_type,
        })
    }

    pub(crate) fn lower_order(&mut self, keys: &[Order], layout: &[ColumnId]) -> Result<Vec<SortKey>> {
        keys.iter()
            .map(|key| {
                Ok(SortKey {
                    expr: self.lower(&key.expr, layout)?,
                    descending: key.descending,
                    nulls_first: key.nulls_first,
                })
            })
            .collect()
    }
}

//! [`Scalar`]: a bound expression before planning. It is [`crate::plan::Expr`] with two differences:
//! columns are named by statement-wide unique [`ColumnId`]s, so that predicates can be moved between
//! operators (and out of subqueries) without renumbering, and subqueries are still logical.

use std::sync::Arc;

use alluvium_types::functions::{AggregateRef, FunctionRef, Volatility};
use alluvium_types::{DataType, Datum};

use super::column_set::ColumnSet;
use super::rel::Rel;
use crate::plan::RowNames;

/// A column of some relation of the statement, at any query level.
pub type ColumnId = usize;

/// A bound expression.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Scalar {
    Literal { value: Datum, data_type: DataType },
    Column { id: ColumnId, data_type: DataType },
    Parameter { index: usize, data_type: DataType },
    Call { function: FunctionRef, args: Vec<Scalar>, data_type: DataType },
    Cast { expr: Box<Scalar>, to: DataType, explicit: bool },
    And(Vec<Scalar>),
    Or(Vec<Scalar>),
    Not(Box<Scalar>),
    IsNull { expr: Box<Scalar>, negated: bool },
    BooleanTest { expr: Box<Scalar>, value: bool, negated: bool },
    Distinct { left: Box<Scalar>, right: Box<Scalar>, negated: bool },
    Case { branches: Vec<(Scalar, Scalar)>, otherwise: Option<Box<Scalar>>, data_type: DataType },
    Coalesce { args: Vec<Scalar>, data_type: DataType },
    Extremum { args: Vec<Scalar>, greatest: bool, data_type: DataType },
    InList { expr: Box<Scalar>, list: Vec<Scalar>, negated: bool },
    Quantified { expr: Box<Scalar>, operator: FunctionRef, array: Box<Scalar>, all: bool },
    ArrayLiteral { elements: Vec<Scalar>, data_type: DataType },
    Subscript { array: Box<Scalar>, indexes: Vec<Scalar>, data_type: DataType },
    Record { fields: Vec<Scalar>, names: Option<Arc<RowNames>> },
    Subquery(Box<Subquery>),
}

/// A subquery in an expression.
#[derive(Clone, Debug)]
pub struct Subquery {
    pub kind: SubqueryKind,
    /// The query.
    pub query: Rel,
    /// The output columns of the subquery, in order.
    pub output: Vec<ColumnId>,
    /// The type of the result.
    pub data_type: DataType,
    /// Whether the subquery was written in a form that PostgreSQL does not turn into a join, even if simplification has
    /// since removed that form. A recheck evaluates such a subquery again.
    pub is_subplan: bool,
}

#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum SubqueryKind {
    Scalar,
    Exists { negated: bool },
    Quantified { left: Vec<Scalar>, operators: Vec<FunctionRef>, all: bool },
    Array,
}

/// An aggregate call.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Aggregate {
    pub function: AggregateRef,
    pub args: Vec<Scalar>,
    pub distinct: bool,
    pub filter: Option<Scalar>,
    pub order_by: Vec<Order>,
    pub data_type: DataType,
}

/// One key of an ordering.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Order {
    pub expr: Scalar,
    pub descending: bool,
    pub nulls_first: bool,
}

/// Visits the direct operands of an expression. With `iter_mut, mut`, they are visited mutably.
macro_rules! visit_children {
    ($of:expr, $visit:ident, $iter:ident $(, $mut:tt)?) => {
        match $of {
            Scalar::Literal { .. } | Scalar::Column { .. } | Scalar::Parameter { .. } => {}
            Scalar::Call { args, .. }
            | Scalar::And(args)
            | Scalar::Or(args)
            | Scalar::Coalesce { args, .. }
            | Scalar::Extremum { args, .. }
            | Scalar::ArrayLiteral { elements: args, .. }
            | Scalar::Record { fields: args, .. } => args.$iter().for_each($visit),
            Scalar::Cast { expr, .. }
            | Scalar::Not(expr)
            | Scalar::IsNull { expr, .. }
            | Scalar::BooleanTest { expr, .. } => $visit(expr),
            Scalar::Distinct { left, right, .. } => {
                $visit(left);
                $visit(right);
            }
            Scalar::Case { branches, otherwise, .. } => {
                for (condition, result) in branches {
                    $visit(condition);
                    $visit(result);
                }
                otherwise.$iter().for_each(|otherwise| $visit(otherwise));
            }
            Scalar::InList { expr, list, .. } => {
                $visit(expr);
                list.$iter().for_each($visit);
            }
            Scalar::Quantified { expr, array, .. } => {
                $visit(expr);
                $visit(array);
            }
            Scalar::Subscript { array, indexes, .. } => {
                $visit(array);
                indexes.$iter().for_each($visit);
            }
            Scalar::Subquery(subquery) => {
                if let SubqueryKind::Quantified { left, .. } = &$($mut)? subquery.kind {
                    left.$iter().for_each($visit);
                }
            }
        }
    };
}

impl Scalar {
    /// The largest expression that a rewrite copies. Copies of copies would otherwise double with each level of a statement.
    pub const MAX_COPIED_SIZE: usize = 1000;

    /// A NULL of a type.
    pub fn null(data_type: DataType) -> Self {
        Scalar::Literal { value: Datum::Null, data_type }
    }

    /// A boolean literal.
    pub fn bool(value: bool) -> Self {
        Scalar::Literal { value: Datum::Bool(value), data_type: DataType::BOOL }
    }

    /// Returns the type of the expression.
    pub fn data_type(&self) -> DataType {
        match self {
            Scalar::Literal { data_type, .. }
            | Scalar::Column { data_type, .. }
            | Scalar::Parameter { data_type, .. }
            | Scalar::Call { data_type, .. }
            | Scalar::Case { data_type, .. }
            | Scalar::Coalesce { data_type, .. }
            | Scalar::Extremum { data_type, .. }
            | Scalar::ArrayLiteral { data_type, .. }
            | Scalar::Subscript { data_type, .. } => *data_type,
            Scalar::Cast { to, .. } => *to,
            Scalar::Record { names, .. } => names.as_ref().map_or(DataType::RECORD, |names| names.data_type),
            Scalar::Subquery(subquery) => subquery.data_type,
            Scalar::And(_)
            | Scalar::Or(_)
            | Scalar::Not(_)
            | Scalar::IsNull { .. }
            | Scalar::BooleanTest { .. }
            | Scalar::Distinct { .. }
            | Scalar::InList { .. }
            | Scalar::Quantified { .. } => DataType::BOOL,
        }
    }

    /// Returns the expression without a cast from `varchar` or a domain to `text`, which changes no value. The binder adds no such
    /// cast where a function takes text, but a dump spells it out.
    pub(crate) fn as_text(&self) -> &Scalar {
        let is_text = |from: DataType| from.same_type(DataType::VARCHAR) || from.same_type(DataType::TEXT);
        match self {
            Scalar::Cast { expr, to, .. } if *to == DataType::TEXT && is_text(expr.data_type()) => expr.as_text(),
            other => other,
        }
    }

    /// Calls `visit` on each direct operand. A subquery's operands are those outside its query.
    pub fn for_each_child<'a>(&'a self, visit: &mut dyn FnMut(&'a Scalar)) {
        visit_children!(self, visit, iter)
    }

    /// Calls `visit` on each direct operand, like [`Scalar::for_each_child`] but mutably.
    pub fn for_each_child_mut(&mut self, visit: &mut dyn FnMut(&mut Scalar)) {
        visit_children!(self, visit, iter_mut, mut)
    }

    /// Visits every column that the expression references, including references inside subqueries.
    pub fn for_each_column(&self, visit: &mut dyn FnMut(ColumnId)) {
        match self {
            Scalar::Column { id, .. } => visit(*id),
            Scalar::Subquery(subquery) => {
                subquery.query.for_each_scalar_deep(&mut |scalar| scalar.for_each_column(visit));
                self.for_each_child(&mut |child| child.for_each_column(visit));
            }
            _ => self.for_each_child(&mut |child| child.for_each_column(visit)),
        }
    }

    /// Rewrites bottom-up, inside subqueries as well: `rewrite` may replace the scalar it is given.
    pub fn rewrite(&mut self, rewrite: &mut dyn FnMut(&mut Scalar)) {
        self.for_each_child_mut(&mut |child| child.rewrite(rewrite));
        if let Scalar::Subquery(subquery) = self {
            subquery.query.for_each_scalar_deep_mut(&mut |scalar| scalar.rewrite(rewrite));
        }
        rewrite(self);
    }

    /// Returns whether `test` holds for the expression or for any of its operands. The queries of subqueries are not
    /// searched.
    pub fn any(&self, test: &dyn Fn(&Scalar) -> bool) -> bool {
        if test(self) {
            return true;
        }
        let mut found = false;
        self.for_each_child(&mut |child| found = found || child.any(test));
        found
    }

    /// Returns the number of nodes in the expression, including the nodes inside subqueries.
    pub fn size(&self) -> usize {
        let mut size = 1;
        self.for_each_child(&mut |child| size += child.size());
        if let Scalar::Subquery(subquery) = self {
            subquery.query.for_each_scalar_deep(&mut |scalar| size += scalar.size());
        }
        size
    }

    /// Returns the depth of the expression tree, including subqueries.
    fn depth(&self) -> usize {
        let mut below = 0;
        self.for_each_child(&mut |child| below = below.max(child.depth()));
        if let Scalar::Subquery(subquery) = self {
            subquery.query.for_each_scalar_deep(&mut |scalar| below = below.max(scalar.depth()));
        }
        below + 1
    }

    /// Returns whether the expression stays shallow if its columns are replaced with these expressions. Substitution
    /// adds depth without recursing, so the stack guard does not limit the result.
    pub fn stays_shallow_with<'a>(&self, replacements: impl IntoIterator<Item = &'a Scalar>) -> bool {
        const MAX_DEPTH: usize = 1000;
        let added = replacements.into_iter().map(|replacement| replacement.depth() - 1).max().unwrap_or(0);
        added == 0 || self.depth() + added <= MAX_DEPTH
    }

    /// Returns whether the expression contains a subquery.
    pub fn has_subquery(&self) -> bool {
        self.any(&|scalar| matches!(scalar, Scalar::Subquery(_)))
    }

    /// Returns whether the expression contains a subquery that reads outer columns.
    pub(crate) fn has_correlated_subquery(&self) -> bool {
        self.any(&|scalar| matches!(scalar, Scalar::Subquery(subquery) if !ColumnSet::free(&subquery.query).is_empty()))
    }

    /// Returns whether the expression or one of its subqueries calls a user-defined function.
    pub(crate) fn calls_routine(&self) -> bool {
        self.any(&|scalar| match scalar {
            Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => !function.is_builtin(),
            Scalar::Subquery(subquery) => subquery.query.calls_routine(),
            _ => false,
        })
    }

    /// Whether two evaluations may differ, or an evaluation has effects.
    pub fn is_volatile(&self) -> bool {
        self.any(&|scalar| match scalar {
            Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => {
                function.volatility() == Volatility::Volatile
            }
            Scalar::Subquery(subquery) => {
                let volatile = |operator: &FunctionRef| operator.volatility() == Volatility::Volatile;
                matches!(&subquery.kind, SubqueryKind::Quantified { operators, .. } if operators.iter().any(volatile))
                    || subquery.query.is_volatile()
            }
            _ => false,
        })
    }

    /// Returns whether the expression has the same value for every row and every execution.
    pub fn is_constant(&self) -> bool {
        !self.any(&|scalar| match scalar {
            Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => !function.may_be_stored(),
            Scalar::Column { .. } | Scalar::Parameter { .. } | Scalar::Subquery(_) => true,
            _ => false,
        })
    }

    /// Returns whether the expression reads no row and keeps its value while a statement runs. Such an expression
    /// consists of literals, parameters and calls on them.
    pub fn is_stable_constant(&self) -> bool {
        !self.any(&|scalar| match scalar {
            Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => {
                function.volatility() == Volatility::Volatile
            }
            Scalar::Column { .. } | Scalar::Subquery(_) => true,
            _ => false,
        })
    }
}

impl Aggregate {
    /// Visits the expressions of the aggregate call.
    pub fn for_each_scalar<'a>(&'a self, visit: &mut dyn FnMut(&'a Scalar)) {
        self.args.iter().for_each(&mut *visit);
        self.filter.iter().for_each(&mut *visit);
        self.order_by.iter().for_each(|order| visit(&order.expr));
    }

    /// Visits the expressions of the aggregate call mutably.
    pub fn for_each_scalar_mut(&mut self, visit: &mut dyn FnMut(&mut Scalar)) {
        self.args.iter_mut().for_each(&mut *visit);
        self.filter.iter_mut().for_each(&mut *visit);
        self.order_by.iter_mut().for_each(|order| visit(&mut order.expr));
    }
}

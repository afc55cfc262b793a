//! Structural equality of bound expressions, as `GROUP BY`, `ORDER BY` and `DISTINCT ON` ask for it.
//!
//! Each subquery is bound with columns of its own, so two copies of one text differ in their column ids, and in nothing
//! else: ids are given in the order of binding, hence all own ids of the second copy are those of the first plus one
//! constant.

use alluvium_types::DataType;
use alluvium_types::functions::Volatility;
use alluvium_types::functions::framework::operand;

use super::rel::{Rel, Scan, WindowCall, WindowFunction};
use super::scalar::{Aggregate, ColumnId, Order, Scalar, Subquery, SubqueryKind};

/// The mapping between the subquery columns of two compared expressions. On the right side, the ids from `first` on are
/// shifted by `offset`.
#[derive(Clone, Copy)]
struct Renaming {
    first: ColumnId,
    offset: usize,
    /// Whether calls of volatile functions may match.
    volatile: bool,
}

impl Renaming {
    const NONE: Self = Self { first: ColumnId::MAX, offset: 0, volatile: false };

    fn column(self, left: ColumnId, right: ColumnId) -> bool {
        left == right || left >= self.first && left.wrapping_add(self.offset) == right
    }

    fn columns(self, left: &[ColumnId], right: &[ColumnId]) -> bool {
        left.len() == right.len() && left.iter().zip(right).all(|(left, right)| self.column(*left, *right))
    }

    fn scalar(self, left: &Scalar, right: &Scalar) -> bool {
        use Scalar as S;
        match (left, right) {
            (S::Literal { value: a, data_type: s }, S::Literal { value: b, data_type: t }) => {
                s == t && a.is_identical(b)
            }
            (S::Column { id: a, .. }, S::Column { id: b, .. }) => self.column(*a, *b),
            (S::Parameter { index: a, .. }, S::Parameter { index: b, .. }) => a == b,
            (S::Call { function: f, args: a, .. }, S::Call { function: g, args: b, .. }) => {
                // Slots are numbered in the order of binding.
                let from = usize::from(operand::takes_slot(f));
                f == g
                    && (self.volatile || f.volatility() != Volatility::Volatile)
                    && a.len() == b.len()
                    && (from..a.len()).all(|at| match f.args().get(at) == Some(&DataType::TEXT) {
                        true => self.scalar(a[at].as_text(), b[at].as_text()),
                        false => self.scalar(&a[at], &b[at]),
                    })
            }
            (S::Cast { expr: a, to: s, explicit: e }, S::Cast { expr: b, to: t, explicit: f }) => {
                // An explicit cast differs only in how it treats a length.
                s == t && (e == f || s.modifier < 0) && self.scalar(a, b)
            }
            (S::And(a), S::And(b)) | (S::Or(a), S::Or(b)) => self.scalars(a, b),
            (S::Record { fields: a, names: s }, S::Record { fields: b, names: t }) => s == t && self.scalars(a, b),
            (S::Not(a), S::Not(b)) => self.scalar(a, b),
            (S::IsNull { expr: a, negated: s }, S::IsNull { expr: b, negated: t }) => s == t && self.scalar(a, b),
            (S::BooleanTest { expr: a, value: v, negated: s }, S::BooleanTest { expr: b, value: w, negated: t }) => {
                v == w && s == t && self.scalar(a, b)
            }
            (S::Distinct { left: a, right: b, negated: s }, S::Distinct { left: c, right: d, negated: t }) => {
                s == t && self.scalar(a, c) && self.scalar(b, d)
            }
            (S::Case { branches: a, otherwise: e, .. }, S::Case { branches: b, otherwise: f, .. }) => {
                a.len() == b.len()
                    && a.iter().zip(b).all(|((a, b), (c, d))| self.scalar(a, c) && self.scalar(b, d))
                    && self.option(e.as_deref(), f.as_deref())
            }
            (S::Coalesce { args: a, .. }, S::Coalesce { args: b, .. }) => self.scalars(a, b),
            (S::ArrayLiteral { elements: a, data_type: s }, S::ArrayLiteral { elements: b, data_type: t }) => {
                s.same_type(*t) && self.scalars(a, b)
            }
            (S::Extremum { args: a, greatest: s, .. }, S::Extremum { args: b, greatest: t, .. }) => {
                s == t && self.scalars(a, b)
            }
            (S::InList { expr: a, list: l, negated: s }, S::InList { expr: b, list: m, negated: t }) => {
                s == t && self.scalar(a, b) && self.scalars(l, m)
            }
            (
                S::Quantified { expr: a, operator: f, array: c, all: s },
                S::Quantified { expr: b, operator: g, array: d, all: t },
            ) => s == t && f == g && self.scalar(a, b) && self.scalar(c, d),
            (S::Subscript { array: a, indexes: i, .. }, S::Subscript { array: b, indexes: j, .. }) => {
                self.scalar(a, b) && self.scalars(i, j)
            }
            (S::Subquery(a), S::Subquery(b)) => self.subquery(a, b),
            _ => false,
        }
    }

    fn scalars(self, left: &[Scalar], right: &[Scalar]) -> bool {
        left.len() == right.len() && left.iter().zip(right).all(|(left, right)| self.scalar(left, right))
    }

    fn option(self, left: Option<&Scalar>, right: Option<&Scalar>) -> bool {
        match (left, right) {
            (Some(left), Some(right)) => self.scalar(left, right),
            (None, None) => true,
            _ => false,
        }
    }

    fn order(self, left: &[Order], right: &[Order]) -> bool {
        left.len() == right.len()
            && left.iter().zip(right).all(|(a, b)| {
                a.descending == b.descending && a.nulls_first == b.nulls_first && self.scalar(&a.expr, &b.expr)
            })
    }

    fn aggregate(self, left: &Aggregate, right: &Aggregate) -> bool {
        left.function == right.function
            && left.distinct == right.distinct
            && self.scalars(&left.args, &right.args)
            && self.option(left.filter.as_ref(), right.filter.as_ref())
            && self.order(&left.order_by, &right.order_by)
    }

    fn subquery(self, left: &Subquery, right: &Subquery) -> bool {
        let kind = match (&left.kind, &right.kind) {
            (SubqueryKind::Scalar, SubqueryKind::Scalar) | (SubqueryKind::Array, SubqueryKind::Array) => true,
            (SubqueryKind::Exists { negated: s }, SubqueryKind::Exists { negated: t }) => s == t,
            (
                SubqueryKind::Quantified { left: a, operators: f, all: s },
                SubqueryKind::Quantified { left: b, operators: g, all: t },
            ) => s == t && f == g && self.scalars(a, b),
            _ => false,
        };
        if !kind || !left.data_type.same_type(right.data_type) {
            return false;
        }
        let own = match (first_own(&left.query), first_own(&right.query)) {
            (Some(a), Some(b)) => Self { first: a.min(self.first), offset: b.wrapping_sub(a), ..self },
            _ => self,
        };
        own.columns(&left.output, &right.output) && own.rel(&left.query, &right.query)
    }

    fn rel(self, left: &Rel, right: &Rel) -> bool {
        use Rel as R;
        let alike = match (left, right) {
            (R::Values { rows: a, .. }, R::Values { rows: b, .. }) => a.len() == b.len(),
            (R::Scan(a @ Scan { .. }), R::Scan(b)) => (a.table.oid, a.inherit) == (b.table.oid, b.inherit),
            (R::System { view: a, .. }, R::System { view: b, .. }) => std::ptr::eq(*a, *b),
            (R::Function { function: a, ordinality: s, .. }, R::Function { function: b, ordinality: t, .. }) => {
                a == b && s == t
            }
            (R::Cte { id: a, .. }, R::Cte { id: b, .. }) => a == b,
            (R::Join { kind: a, .. }, R::Join { kind: b, .. }) => a == b,
            (R::Filter { .. }, R::Filter { .. })
            | (R::Map { .. }, R::Map { .. })
            | (R::Barrier { .. }, R::Barrier { .. }) => true,
            (R::ProjectSet { sets: a, .. }, R::ProjectSet { sets: b, .. }) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.function == b.function)
            }
            (R::Aggregate { aggregates: a, sets: s, .. }, R::Aggregate { aggregates: b, sets: t, .. }) => {
                s == t && a.len() == b.len() && a.iter().zip(b).all(|((_, a), (_, b))| self.aggregate(a, b))
            }
            (R::Distinct { columns: a, on: s, .. }, R::Distinct { columns: b, on: t, .. }) => {
                s.is_some() == t.is_some() && self.columns(a, b)
            }
            (R::Sort { keys: a, .. }, R::Sort { keys: b, .. }) => self.order(a, b),
            (R::Limit { limit: a, offset: s, ties: u, .. }, R::Limit { limit: b, offset: t, ties: v, .. }) => {
                self.option(a.as_ref(), b.as_ref()) && self.option(s.as_ref(), t.as_ref()) && self.order(u, v)
            }
            (
                R::SetOp { operation: a, all: s, left_columns: c, right_columns: e, .. },
                R::SetOp { operation: b, all: t, left_columns: d, right_columns: f, .. },
            ) => a == b && s == t && self.columns(c, d) && self.columns(e, f),
            // Windows, WITH, row locks and writes are too rare there to be worth a comparison.
            _ => false,
        };
        if !alike {
            return false;
        }
        let output = |rel: &Rel| {
            let mut columns = Vec::new();
            rel.for_each_output(&mut |id| columns.push(id));
            columns
        };
        if !self.columns(&output(left), &output(right)) {
            return false;
        }
        let mut a = Vec::new();
        let mut b = Vec::new();
        left.for_each_scalar(&mut |scalar| a.push(scalar));
        right.for_each_scalar(&mut |scalar| b.push(scalar));
        if a.len() != b.len() || !a.iter().zip(&b).all(|(a, b)| self.scalar(a, b)) {
            return false;
        }
        let mut a = Vec::new();
        let mut b = Vec::new();
        left.for_each_input(&mut |input| a.push(input));
        right.for_each_input(&mut |input| b.push(input));
        a.len() == b.len() && a.iter().zip(&b).all(|(a, b)| self.rel(a, b))
    }
}

/// Returns the first column that the operators of a query or of its subqueries define.
fn first_own(rel: &Rel) -> Option<ColumnId> {
    let mut first: Option<ColumnId> = None;
    let mut add = |id: Option<ColumnId>| first = [first, id].into_iter().flatten().min();
    rel.for_each_output(&mut |id| add(Some(id)));
    rel.for_each_scalar(&mut |scalar| add(first_within(scalar)));
    rel.for_each_input(&mut |input| add(first_own(input)));
    first
}

fn first_within(scalar: &Scalar) -> Option<ColumnId> {
    let mut first = match scalar {
        Scalar::Subquery(subquery) => first_own(&subquery.query),
        _ => None,
    };
    scalar.for_each_child(&mut |child| first = [first, first_within(child)].into_iter().flatten().min());
    first
}

impl Scalar {
    /// Tests structural equality. An expression that may give a different value at each evaluation equals nothing.
    pub fn same(&self, other: &Scalar) -> bool {
        Renaming::NONE.scalar(self, other)
    }

    /// Structural equality that includes volatile calls: a grouping or sort key that repeats an expression of the select list
    /// stands for the same evaluation of it.
    pub fn same_key(&self, other: &Scalar) -> bool {
        Renaming { volatile: true, ..Renaming::NONE }.scalar(self, other)
    }
}

impl Order {
    /// Whether both sort by the same expression in the same direction.
    pub fn same(&self, other: &Order) -> bool {
        Renaming::NONE.order(std::slice::from_ref(self), std::slice::from_ref(other))
    }
}

impl Aggregate {
    /// Whether both are the same call.
    pub fn same(&self, other: &Aggregate) -> bool {
        Renaming::NONE.aggregate(self, other)
    }
}

impl WindowCall {
    /// Whether both are the same call over the same window.
    pub fn same(&self, other: &WindowCall) -> bool {
        let function = match (&self.function, &other.function) {
            (WindowFunction::Plain(a), WindowFunction::Plain(b)) => {
                std::mem::discriminant(a) == std::mem::discriminant(b)
            }
            (WindowFunction::Aggregate(a), WindowFunction::Aggregate(b)) => a.same(b),
            _ => false,
        };
        let shape = |call: &WindowCall| call.frame.try_map(&mut |_| Ok(())).ok();
        function
            && Renaming::NONE.scalars(&self.args, &other.args)
            && Renaming::NONE.scalars(&self.partition_by, &other.partition_by)
            && Renaming::NONE.order(&self.order_by, &other.order_by)
            && shape(self) == shape(other)
            && self.frame.exprs().zip(other.frame.exprs()).all(|(a, b)| a.same(b))
    }
}

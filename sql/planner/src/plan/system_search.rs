//! The choice of the conditions by which a system view is searched. The same code reads the planner's predicates and the executor's
//! filter, so that an estimate describes the search that will run.

use alluvium_catalog::SystemView;
use alluvium_catalog::system::KeyKind;
use alluvium_types::functions::{ValueTest, Volatility};
use alluvium_types::{BaseType, DataType};

use super::Expr;
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::{ColumnId, Scalar};

/// The elements that an array is assumed to have when conditions are compared.
const ARRAY_LENGTH: f64 = 10.0;

/// The weight of a pattern. It may turn out to need all rows, so every other key is preferred.
const PATTERN_WEIGHT: f64 = 1e9;

/// A value, or an array of values, that a key column is searched for. A row can pass the filter only if it has one of a search's keys.
pub struct SystemKey<'e, E> {
    /// The position of the column in the view.
    pub column: usize,
    /// The kind of the key column.
    pub kind: KeyKind,
    /// Equality, or the kind of a pattern. A pattern is searched for only if it matches a few whole names, as `^(a|b)$` does.
    pub test: ValueTest,
    /// The value to search for. It reads no row of the view and is not volatile.
    pub value: &'e E,
}

/// The matcher that finds the search keys of a system view in a plan's filter expression.
struct Lowered<'v> {
    view: &'v SystemView,
    /// The positions in the view of the columns that the filter's row has.
    columns: &'v [usize],
}

/// The rows of a system view as the planner's predicates read them.
struct Logical<'v> {
    view: &'v SystemView,
    columns: &'v [ColumnId],
}

impl<'e> SystemKey<'e, Expr> {
    /// Extracts the search keys from the filter of a system view scan. Returns `None` if all rows must be computed.
    pub fn of_filter(view: &SystemView, columns: &[usize], filter: &'e Expr) -> Option<Vec<Self>> {
        Lowered { view, columns }.keys(filter)
    }
}

impl<'e> SystemKey<'e, Scalar> {
    /// Extracts the search keys of a system view from the predicates that will become the scan's filter.
    pub(crate) fn of_predicates(
        view: &SystemView,
        columns: &[ColumnId],
        predicates: &'e [Scalar],
    ) -> Option<Vec<Self>> {
        Logical { view, columns }.cheapest(predicates)
    }
}

impl Lowered<'_> {
    fn position(&self, expr: &Expr) -> Option<usize> {
        if let Expr::Column { index, .. } = expr { Some(self.columns[*index]) } else { None }
    }

    fn is_correlated(expr: &Expr) -> bool {
        matches!(expr, Expr::Subquery(subquery) if subquery.correlated)
    }
}

impl Logical<'_> {
    fn position(&self, scalar: &Scalar) -> Option<usize> {
        let Scalar::Column { id, .. } = scalar else { return None };
        self.columns.iter().position(|column| column == id)
    }

    fn is_correlated(scalar: &Scalar) -> bool {
        matches!(scalar, Scalar::Subquery(subquery) if !ColumnSet::free(&subquery.query).is_empty())
    }
}

/// Generates the code that finds the search keys of a system view, for one expression type.
macro_rules! matcher {
    ($rows:ident, $expr:ident) => {
        impl $rows<'_> {
            fn keys<'e>(&self, condition: &'e $expr) -> Option<Vec<SystemKey<'e, $expr>>> {
                alluvium_base::stack::check().ok()?;
                match condition {
                    $expr::And(terms) => self.cheapest(terms),
                    $expr::Or(arms) => {
                        let keys = arms.iter().map(|arm| self.keys(arm)).collect::<Option<Vec<_>>>()?;
                        Some(keys.into_iter().flatten().collect())
                    }
                    $expr::Call { function, args, .. } if function.is_equality() => {
                        let [left, right] = args.as_slice() else { return None };
                        Some(vec![self.key(left, right).or_else(|| self.key(right, left))?])
                    }
                    $expr::Call { function, args, .. } => {
                        let test = function.value_test(0).filter(|test| test.is_pattern())?;
                        Some(vec![SystemKey { test, ..self.key(&args[0], &args[1])? }])
                    }
                    $expr::InList { expr, list, negated: false } => {
                        list.iter().map(|value| self.key(expr, value)).collect()
                    }
                    $expr::Quantified { expr, operator, array, all: false } if operator.is_equality() => {
                        Some(vec![self.key(expr, array)?])
                    }
                    _ => None,
                }
            }

            /// Returns the search keys of the condition in `terms` that selects the fewest catalog objects.
            fn cheapest<'e>(&self, terms: &'e [$expr]) -> Option<Vec<SystemKey<'e, $expr>>> {
                let total = |keys: &[SystemKey<'e, $expr>]| -> f64 {
                    keys.iter().map(|key| weight(key.kind, key.test, key.value.data_type())).sum()
                };
                terms.iter().filter_map(|term| self.keys(term)).min_by(|a, b| total(a).total_cmp(&total(b)))
            }

            fn key<'e>(&self, mut column: &$expr, value: &'e $expr) -> Option<SystemKey<'e, $expr>> {
                while let $expr::Cast { expr, to, .. } = column
                    && keeps_key(expr.data_type(), *to)
                {
                    column = &**expr;
                }
                let column = self.position(column)?;
                let kind = self.view.key(column)?;
                let is_zero = matches!(value, $expr::Literal { value, .. } if value.as_i64() == Some(0));
                let is_unbounded = is_zero && kind.may_be_zero();
                (!is_unbounded && self.is_fixed(value)).then_some(SystemKey { column, kind, test: ValueTest::EQUAL, value })
            }

            /// Whether an expression has one value throughout a scan.
            fn is_fixed(&self, value: &$expr) -> bool {
                let mut is_fixed = match value {
                    _ if alluvium_base::stack::check().is_err() => false,
                    $expr::Call { function, .. } | $expr::Quantified { operator: function, .. } => {
                        function.volatility() != Volatility::Volatile
                    }
                    _ => self.position(value).is_none() && !Self::is_correlated(value),
                };
                value.for_each_child(&mut |child| is_fixed = is_fixed && self.is_fixed(child));
                is_fixed
            }
        }
    };
}

matcher!(Lowered, Expr);
matcher!(Logical, Scalar);

/// The relative work of a search. A value that turns out to be 0 may need all rows, so other keys are preferred.
fn weight(kind: KeyKind, test: ValueTest, value: DataType) -> f64 {
    if test.is_pattern() {
        return PATTERN_WEIGHT;
    }
    let values = if value.element().is_some() { ARRAY_LENGTH } else { 1.0 };
    values * kind.owners() * if kind.may_be_zero() { 1.5 } else { 1.0 }
}

/// Whether a cast leaves an OID the same number, or a name the same text.
fn keeps_key(from: DataType, to: DataType) -> bool {
    use BaseType::{Int4, Int8, Name, Oid, Regclass, Regnamespace, Regproc, Regtype, Text, Varchar};
    let both = |bases: &[BaseType]| bases.contains(&from.base) && bases.contains(&to.base);
    let is_alike = both(&[Oid, Regclass, Regnamespace, Regproc, Regtype, Int4, Int8]) || both(&[Name, Text, Varchar]);
    is_alike && !to.array && to.modifier < 0
}

//! Filter pushdown into system views: finds the relation OIDs or names that a filter compares with.

use alluvium_catalog::SystemView;
use alluvium_catalog::system::RelationKey;
use alluvium_planner::plan::Expr;
use alluvium_types::{BaseType, DataType};

use super::expression::columns_read;

/// A column that a filter holds against values which read no row of the view: how it names relations, and the values.
pub(super) fn relations<'f>(view: &SystemView, filter: &'f Expr) -> Option<(RelationKey, Vec<&'f Expr>)> {
    let conditions = match filter {
        Expr::And(conditions) => conditions.as_slice(),
        condition => std::slice::from_ref(condition),
    };
    conditions.iter().find_map(|condition| {
        let (column, values) = match condition {
            Expr::Call { function, args, .. } if function.is_equality() => match args.as_slice() {
                [value, column] if is_fixed(value) => (column, vec![value]),
                [column, value] => (column, vec![value]),
                _ => return None,
            },
            Expr::InList { expr, list, negated: false } => (&**expr, list.iter().collect()),
            Expr::Quantified { expr, operator, array, all: false } if operator.is_equality() => {
                (&**expr, vec![&**array])
            }
            _ => return None,
        };
        let key = view.relation_key(column_of(column)?)?;
        values.iter().all(|value| is_fixed(value)).then_some((key, values))
    })
}

fn is_fixed(expr: &Expr) -> bool {
    columns_read(expr).is_some_and(|columns| columns.is_empty())
}

/// The column that an expression is, for comparisons: names compare as text, OIDs as numbers.
fn column_of(expr: &Expr) -> Option<usize> {
    let same = |to: &DataType| !to.array && matches!(to.base, BaseType::Text | BaseType::Varchar | BaseType::Int8);
    match expr {
        Expr::Column { index, .. } => Some(*index),
        Expr::Cast { expr, to, .. } if same(to) => column_of(expr),
        _ => None,
    }
}

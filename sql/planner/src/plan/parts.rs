//! The subexpressions and the columns of expressions.

use std::collections::BTreeSet;

use super::Expr;

/// Returns some expressions together with all their subexpressions.
pub fn parts_of<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> impl Iterator<Item = &'e Expr> {
    let mut unvisited = Vec::from_iter(exprs);
    std::iter::from_fn(move || {
        let part = unvisited.pop()?;
        part.for_each_child(&mut |child| unvisited.push(child));
        Some(part)
    })
}

/// Returns the positions of the columns that some expressions read.
pub fn columns_of<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> BTreeSet<usize> {
    let column = |part: &Expr| if let Expr::Column { index, .. } = part { Some(*index) } else { None };
    parts_of(exprs).filter_map(column).collect()
}

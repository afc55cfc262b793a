//! The items of a select list, and the names of output columns without an alias.

use alluvium_syntax::ast::{Expr, ExprKind, Query, QueryBody, Step};

use crate::logical::scalar::Scalar;

/// An item of a select list, bound.
pub(crate) struct Item {
    pub name: String,
    pub scalar: Scalar,
    /// The position of the item's expression in the written list, or `None` for a column of a star.
    pub target: Option<usize>,
}

/// Name of an output column, as Postgres chooses it.
pub(crate) fn output_name(expr: &Expr) -> String {
    name(expr).map_or("?column?", |(name, _)| name).to_owned()
}

/// Name of the first column of a query.
fn name_in(mut query: &Query) -> Option<(&str, bool)> {
    loop {
        match &query.body {
            QueryBody::Select(select) => {
                let first = select.targets.first()?;
                return first.alias.as_ref().map_or_else(|| name(&first.expr), |alias| Some((&alias.name, true)));
            }
            QueryBody::Values(_) => return Some(("column1", true)),
            QueryBody::SetOperation { left, .. } => query = left,
        }
    }
}

/// Returns the output name of an expression, and whether the name is strong. A type name is weak, so the name of a
/// cast's operand takes precedence.
fn name(expr: &Expr) -> Option<(&str, bool)> {
    let strong = match &expr.kind {
        ExprKind::Column(column) => &column.parts.last()?.name,
        ExprKind::Indirection { base, steps } => match steps.iter().rfind(|step| matches!(step, Step::Field(_))) {
            Some(Step::Field(field)) => &field.name,
            _ => return name(base),
        },
        ExprKind::Collate { operand, .. } | ExprKind::Annotated { operand, .. } => return name(operand),
        ExprKind::Cast { operand, to } => return strong_name(operand).or(Some((&to.name.name, false))),
        ExprKind::Case { otherwise, .. } => {
            return otherwise.as_deref().and_then(strong_name).or(Some(("case", false)));
        }
        ExprKind::Subquery(query) => return name_in(query),
        ExprKind::Call(call) => &call.name.0.name,
        ExprKind::Special { form, .. } => form.name(),
        ExprKind::Json(call) => call.function.name(),
        ExprKind::Xml(call) => call.function.name(),
        ExprKind::Value { function, .. } => function.name(),
        ExprKind::Exists(_) => "exists",
        ExprKind::Array(_) | ExprKind::ArrayQuery(_) => "array",
        ExprKind::Row { .. } => "row",
        _ => return None,
    };
    Some((strong, true))
}

fn strong_name(expr: &Expr) -> Option<(&str, bool)> {
    name(expr).filter(|(_, is_strong)| *is_strong)
}

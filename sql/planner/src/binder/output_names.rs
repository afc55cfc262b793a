//! Names of output columns without an alias.

use sqlparser::ast::{self, AccessExpr, Expr, SelectItem, SetExpr};

use super::data_types::column_name;
use super::fold;

/// Name of an output column, as Postgres chooses it.
pub(super) fn output_name(expr: &Expr) -> String {
    name(expr).map_or_else(|| "?column?".to_owned(), |(name, _)| name)
}

/// Name of the first column of a query in parentheses.
fn name_in(body: &SetExpr) -> Option<(String, bool)> {
    match body {
        SetExpr::Select(select) => match select.projection.first()? {
            SelectItem::UnnamedExpr(expr) => name(expr),
            SelectItem::ExprWithAlias { alias, .. } => Some((fold(alias), true)),
            _ => None,
        },
        SetExpr::Values(_) => Some(("column1".to_owned(), true)),
        SetExpr::Query(query) => name_in(&query.body),
        _ => None,
    }
}

/// The name, and whether it is a strong one (a type's name is weak: a cast's operand goes first).
fn name(expr: &Expr) -> Option<(String, bool)> {
    let strong = |text: &str| Some((text.to_owned(), true));
    match expr {
        Expr::Identifier(ident) => Some((fold(ident), true)),
        Expr::QualifiedWildcard(name, _) => name.0.last()?.as_ident().map(|ident| (fold(ident), true)),
        Expr::CompoundIdentifier(parts) => parts.last().map(|part| (fold(part), true)),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let fields = access_chain.iter().rev().find_map(|access| match access {
                AccessExpr::Dot(Expr::Identifier(field)) => Some((fold(field), true)),
                _ => None,
            });
            fields.or_else(|| name(root))
        }
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => name(inner),
        Expr::Function(function) => function.name.0.last()?.as_ident().map(|ident| (fold(ident), true)),
        Expr::Cast { expr, data_type: to, .. } => match name(expr) {
            Some((name, true)) => Some((name, true)),
            _ => column_name(to).map(|name| (name, false)),
        },
        Expr::TypedString(typed) => column_name(&typed.data_type).map(|name| (name, false)),
        Expr::Interval(_) => Some(("interval".to_owned(), false)),
        Expr::Case { else_result, .. } => match else_result.as_deref().and_then(name) {
            Some((name, true)) => Some((name, true)),
            _ => Some(("case".to_owned(), false)),
        },
        Expr::Exists { .. } => strong("exists"),
        Expr::Array(_) => strong("array"),
        Expr::Tuple(_) => strong("row"),
        Expr::Subquery(query) => name_in(&query.body),
        Expr::Extract { .. } => strong("extract"),
        Expr::Ceil { .. } => strong("ceil"),
        Expr::Floor { .. } => strong("floor"),
        Expr::Position { .. } => strong("position"),
        Expr::Substring { shorthand, .. } => strong(if *shorthand { "substr" } else { "substring" }),
        Expr::Overlay { .. } => strong("overlay"),
        Expr::Trim { trim_where, .. } => strong(match trim_where {
            Some(ast::TrimWhereField::Leading) => "ltrim",
            Some(ast::TrimWhereField::Trailing) => "rtrim",
            _ => "btrim",
        }),
        Expr::AtTimeZone { .. } => strong("timezone"),
        _ => None,
    }
}

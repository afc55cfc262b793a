//! The text of `pg_attrdef.adbin`.
//!
//! PostgreSQL stores a tree of nodes there, and tools read the tag of its root to tell a constant from a computed default.
//! Here the tree has only a root, whose one field is the SQL text that `pg_get_expr` returns: `{FUNCEXPR :sql now()}`.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{Expr, ExprKind, Literal, SpecialForm};

use super::Definition;

const SQL_FIELD: &str = " :sql ";

impl Definition {
    /// Returns the node tree of an expression whose SQL text is `sql`.
    pub(crate) fn node_tree(&self, sql: &str) -> Result<String> {
        Ok(format!("{{{}{SQL_FIELD}{sql}}}", tag(&self.named_expression(None, false)?)))
    }
}

/// Returns the SQL text of a value of the type `pg_node_tree`. In the other catalogs, the value is that text itself.
pub(crate) fn sql_of(tree: &str) -> &str {
    let fields = tree.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    fields.and_then(|fields| fields.split_once(SQL_FIELD)).map_or(tree, |(_, sql)| sql)
}

/// Returns the tag of PostgreSQL's node for an expression. The rarer kinds are all shown as calls of functions.
fn tag(expr: &Expr) -> &'static str {
    match &expr.kind {
        ExprKind::Literal(_) => "CONST",
        ExprKind::Cast { operand, .. } => match operand.kind {
            ExprKind::Literal(Literal::Null | Literal::String(_) | Literal::Value(_)) => "CONST",
            _ => "FUNCEXPR",
        },
        ExprKind::Column(_) => "VAR",
        ExprKind::Value { .. } => "SQLVALUEFUNCTION",
        ExprKind::Unary { .. } | ExprKind::Binary { .. } | ExprKind::Like { .. } => "OPEXPR",
        ExprKind::And(_) | ExprKind::Or(_) | ExprKind::Not(_) | ExprKind::Between { .. } => "BOOLEXPR",
        ExprKind::Case { .. } => "CASEEXPR",
        ExprKind::Array(_) => "ARRAYEXPR",
        ExprKind::Row { .. } => "ROWEXPR",
        ExprKind::Special { form: SpecialForm::Coalesce, .. } => "COALESCEEXPR",
        _ => "FUNCEXPR",
    }
}

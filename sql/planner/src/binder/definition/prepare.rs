//! Replacement of forms that have no stored form by equivalent ones, before a definition is bound.

use alluvium_base::error::Result;
use alluvium_catalog::stored::{annotations, entries};
use alluvium_syntax::ast::{
    Annotation, ColumnRef, Expr, ExprKind, FromItem, Literal, OperatorName, Origin, Pos, QualifiedName, Query,
    QueryBody, Select, Target,
};
use alluvium_syntax::{VisitorMut, Walk};

use super::casts::reads_column;

/// Returns the origin of a syntax tree, and removes the tree's list of casts. A copied tree, as in CREATE TABLE LIKE,
/// originates from the catalog.
pub(super) fn take_origin(tree: &mut dyn Walk) -> Result<Origin> {
    struct Found(Origin);
    impl VisitorMut for Found {
        fn expr(&mut self, expr: &mut Expr) -> Result<()> {
            if let ExprKind::Annotated { annotation, operand } = &mut expr.kind
                && let Annotation::Casts(casts) = &mut **annotation
            {
                self.0 = Origin::Stored { casts: std::mem::take(casts) };
                *expr = annotations::take(operand);
            } else if expr.pos.is_stored() && self.0 == Origin::Written {
                self.0 = Origin::Stored { casts: Vec::new() };
            }
            Ok(())
        }
    }
    let mut found = Found(Origin::Written);
    tree.walk_mut(&mut found)?;
    Ok(found.0)
}

/// Repeats a string constant for each of its comparisons, as PostgreSQL does: each may read it as another type.
pub(super) struct RepeatConstants;

fn is_string(expr: &Expr) -> bool {
    matches!(expr.as_literal(), Some(Literal::String(_)))
}

/// The AND or the OR of some terms.
pub(super) fn connected(mut terms: Vec<Expr>, is_and: bool, pos: Pos) -> Expr {
    match terms.len() {
        1 => terms.remove(0),
        _ => Expr::new(if is_and { ExprKind::And(terms) } else { ExprKind::Or(terms) }, pos),
    }
}

/// A call of the operator of this symbol.
pub(super) fn compare(left: &Expr, symbol: &str, right: &Expr, pos: Pos) -> Expr {
    let op = OperatorName(QualifiedName::new(None, symbol));
    Expr::new(ExprKind::Binary { left: Box::new(left.clone()), op, right: Box::new(right.clone()) }, pos)
}

/// The comparisons that BETWEEN stands for.
pub(super) fn between(operand: &Expr, [low, high]: [&Expr; 2], negated: bool, symmetric: bool, pos: Pos) -> Expr {
    let (above, below) = if negated { ("<", ">") } else { (">=", "<=") };
    let within = |low: &Expr, high: &Expr| {
        connected(vec![compare(operand, above, low, pos), compare(operand, below, high, pos)], !negated, pos)
    };
    let mut terms = vec![within(low, high)];
    terms.extend(symmetric.then(|| within(high, low)));
    connected(terms, negated, pos)
}

impl VisitorMut for RepeatConstants {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        let pos = expr.pos;
        let has_string = |operand: &Expr| match &operand.kind {
            ExprKind::Row { fields, .. } => fields.iter().any(is_string) && !repeats(operand),
            _ => is_string(operand),
        };
        *expr = match &expr.kind {
            ExprKind::Between { operand, low, high, negated, symmetric }
                if has_string(operand) && !(*symmetric && (repeats(low) || repeats(high))) =>
            {
                between(operand, [low, high], *negated, *symmetric, pos)
            }
            ExprKind::InList { operand, list, negated } if has_string(operand) && list.len() > 1 => {
                let is_alone = |item: &&Expr| !is_string(operand) || reads_column(item);
                let (alone, constants): (Vec<&Expr>, Vec<&Expr>) = list.iter().partition(is_alone);
                if alone.is_empty() {
                    return Ok(());
                }
                let mut terms = Vec::new();
                if !constants.is_empty() {
                    let list = constants.into_iter().cloned().collect();
                    terms.push(Expr::new(ExprKind::InList { operand: operand.clone(), list, negated: *negated }, pos));
                }
                terms.extend(
                    alone.into_iter().map(|item| compare(operand, if *negated { "<>" } else { "=" }, item, pos)),
                );
                connected(terms, *negated, pos)
            }
            _ => return Ok(()),
        };
        Ok(())
    }
}

/// Returns whether an expression contains BETWEEN or an IN list. Copying such expressions could double the tree at each
/// level.
fn repeats(expr: &Expr) -> bool {
    struct Finder(bool);
    impl alluvium_syntax::Visitor for Finder {
        fn expr(&mut self, expr: &Expr) -> Result<()> {
            self.0 |= matches!(expr.kind, ExprKind::Between { .. } | ExprKind::InList { .. });
            Ok(())
        }
    }
    let mut finder = Finder(false);
    expr.walk(&mut finder).is_err() || finder.0
}

/// Turns the joins with this alias into subqueries, whose whole rows can be stored.
pub(super) struct JoinsToSubqueries<'a> {
    pub alias: &'a str,
    pub found: bool,
}

impl VisitorMut for JoinsToSubqueries<'_> {
    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        let FromItem::Join(join) = item else { return Ok(()) };
        let Some(alias) = join.alias.take_if(|alias| alias.name.name == self.alias) else { return Ok(()) };
        self.found = true;
        let from = vec![item.clone()];
        let lateral = entries(&from)
            .into_iter()
            .any(|entry| matches!(entry, FromItem::Functions(_) | FromItem::Subquery { lateral: true, .. }));
        let star = ExprKind::Column(ColumnRef { parts: Vec::new(), star: true }).into();
        let select = Select { targets: vec![Target { expr: star, alias: None }], from, ..Select::default() };
        let query = Box::new(Query::new(QueryBody::Select(Box::new(select)), Pos::NONE));
        *item = FromItem::Subquery { lateral, query, pos: alias.name.pos, alias: Some(alias) };
        Ok(())
    }
}

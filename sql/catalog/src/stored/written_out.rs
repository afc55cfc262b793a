//! The form in which a definition keeps its meaning when columns get other types.
//!
//! PostgreSQL prints such a definition and parses it again, so the implicit casts that it shows become explicit. The same is done here
//! on the tree. The parts that read no changed column stay as they are, so that they still match the expressions of queries.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{Annotation, ColumnRef, Expr, ExprKind, Pos};
use alluvium_syntax::{Visitor, VisitorMut, Walk};

use super::annotations::{self, RemoveAnnotations};
use super::casts::with_casts;
use super::equivalents::{Parts, binary, equivalent, in_list};
use super::{Definition, Dependency, identity, names};
use crate::{Oid, Table};

/// A change of the types of some columns of a table.
#[derive(Clone, Copy)]
pub struct Retyping<'a> {
    /// The positions of the columns.
    pub columns: &'a [usize],
    /// Whether the constants of IN may follow the type of the column. Otherwise they become an array of their present type.
    pub keeps_lists: bool,
}

impl Definition {
    /// Returns the expression with a node for each comparison that BETWEEN or IN implies. Each of them may cast the operand to
    /// another type, which the binder can then annotate.
    pub fn with_separate_comparisons(&self, table: &Table, change: Retyping<'_>) -> Result<Expr> {
        let mut expr = self.stored_expression()?;
        expr.walk_mut(&mut RemoveAnnotations { shows_casts: false })?;
        if !self.has_operators() {
            expr.walk_mut(&mut SeparateComparisons(change))?;
        }
        names::of_expression(&mut expr, table)?;
        Ok(with_casts(expr, self.casts().collect()))
    }

    /// Returns the expression with explicit casts wherever the change could select other operators or functions. The `allowed`
    /// user-defined casts may be applied when it is bound.
    pub fn written_out(&self, table: &Table, change: Retyping<'_>, allowed: Vec<Oid>) -> Result<Expr> {
        let mut expr = self.stored_expression()?;
        let keeps_lists = change.keeps_lists || self.has_operators();
        expr.walk_mut(&mut WriteOut(Retyping { keeps_lists, ..change }))?;
        expr.walk_mut(&mut RemoveAnnotations { shows_casts: false })?;
        names::of_expression(&mut expr, table)?;
        Ok(with_casts(expr, allowed))
    }

    /// Returns whether the definition has user-defined operators. A node that implies one must keep its form.
    fn has_operators(&self) -> bool {
        self.dependencies.iter().any(|on| matches!(on, Dependency::Operator(_)))
    }
}

impl Retyping<'_> {
    /// Returns whether an expression reads a changed column.
    fn affects(self, expr: &Expr) -> Result<bool> {
        struct Columns(Vec<(Oid, usize)>);
        impl Visitor for Columns {
            fn column(&mut self, column: &ColumnRef) -> Result<()> {
                self.0.extend(column.parts.iter().filter_map(identity::column_of));
                Ok(())
            }
        }
        let mut read = Columns(Vec::new());
        expr.walk(&mut read)?;
        Ok(self.columns.iter().any(|at| read.0.contains(&(identity::OWN_TABLE, *at))))
    }
}

struct SeparateComparisons<'a>(Retyping<'a>);

impl VisitorMut for SeparateComparisons<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        let separate = match &expr.kind {
            ExprKind::Between { operand, low, high, negated, symmetric: true } if self.0.affects(expr)? => {
                both_orders(operand, [low, high], *negated)?
            }
            ExprKind::Between { .. } if self.0.affects(expr)? => equivalent(expr)?,
            ExprKind::InList { operand, list, negated } if self.0.affects(expr)? => {
                separate_items(operand, list, *negated)?
            }
            _ => None,
        };
        if let Some(separate) = separate {
            *expr = separate;
        }
        Ok(())
    }
}

/// Splits BETWEEN SYMMETRIC into a plain BETWEEN for each order of its bounds. Returns `None` if it stays as it is.
fn both_orders(operand: &Expr, bounds: [&Expr; 2], negated: bool) -> Result<Option<Expr>> {
    for part in bounds.into_iter().chain([operand]) {
        if Parts::of(part)?.is_complex {
            return Ok(None);
        }
    }
    let between = |first: usize| {
        let [operand, low, high] = [operand, bounds[first], bounds[1 - first]].map(|part| Box::new(part.clone()));
        Expr::from(ExprKind::Between { operand, low, high, negated, symmetric: false })
    };
    let terms = vec![between(0), between(1)];
    Ok(Some(Expr::from(if negated { ExprKind::And(terms) } else { ExprKind::Or(terms) })))
}

/// Splits IN into a list of constants, and one comparison for each other item. Returns `None` if it stays as it is.
fn separate_items(operand: &Expr, list: &[Expr], negated: bool) -> Result<Option<Expr>> {
    let mut constants = Vec::new();
    let mut others = Vec::new();
    for item in list {
        let is_alone = Parts::of(item)?.reads_column || matches!(item.kind, ExprKind::Row { .. });
        if is_alone { others.push(item) } else { constants.push(item.clone()) }
    }
    if others.is_empty() || Parts::of(operand)?.is_complex {
        return Ok(None);
    }
    let mut terms = Vec::new();
    if constants.len() > 1 {
        terms.push(Expr::from(ExprKind::InList { operand: Box::new(operand.clone()), list: constants, negated }));
    } else {
        others = list.iter().collect();
    }
    terms
        .extend(others.into_iter().map(|item| binary(operand.clone(), if negated { "<>" } else { "=" }, item.clone())));
    Ok(match terms.len() {
        1 => terms.pop(),
        _ if negated => Some(ExprKind::And(terms).into()),
        _ => Some(ExprKind::Or(terms).into()),
    })
}

struct WriteOut<'a>(Retyping<'a>);

impl VisitorMut for WriteOut<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        // The mark of an extension's operator has the form of a cast, but converts nothing.
        while annotations::is_extension_operand(expr)
            && let ExprKind::Annotated { operand, .. } = &mut expr.kind
        {
            *expr = annotations::take(operand);
        }
        if let ExprKind::Annotated { annotation, operand } = &mut expr.kind
            && let Annotation::ImplicitCast(to) = &**annotation
        {
            let to = Box::new(to.clone());
            *expr = annotations::take(operand);
            // The cast goes below COLLATE, because the new type may have no collation.
            let value = match expr {
                Expr { kind: ExprKind::Collate { operand, .. }, .. } if to.name.name == "text" => &mut **operand,
                _ => &mut *expr,
            };
            *value = Expr::new(ExprKind::Cast { operand: Box::new(annotations::take(value)), to }, Pos::STORED);
        }
        // The casts of a row's fields belong to the comparison above the row.
        if !matches!(expr.kind, ExprKind::Row { .. }) && !self.0.affects(expr)? {
            expr.walk_mut(&mut RemoveAnnotations { shows_casts: false })?;
        }
        Ok(())
    }

    fn after_expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let ExprKind::InList { operand, list, negated } = &expr.kind
            && !self.0.keeps_lists
            && annotations::cast_type(operand).is_none()
            && self.0.affects(operand)?
            && let Some(comparison) = in_list(operand, list, *negated)?
        {
            *expr = comparison;
        }
        Ok(())
    }
}

//! Expressions that the catalog keeps as text: defaults and check conditions.

use syntax::ast::{self, ColumnRef, Expr, ExprKind, Literal, TypeName};
use syntax::{Printer, VisitorMut, Walk};

use super::work::{QualifiedName, Work};
use crate::catalog::custom_type::reference;
use crate::catalog::stored_expression::{literal_text, sequence_argument};
pub(super) use crate::catalog::stored_expression::{mentions_column, sequences_of};
use crate::catalog::{Oid, Relation};
use crate::error::{Result, SqlError, SqlState};

/// DEFAULT as the catalog keeps it. Sequences named by text are kept by OID, so that renaming one does not
/// break the default.
pub(super) fn default_text(work: &Work<'_>, expr: &Expr) -> Result<String> {
    let mut expr = expr.clone();
    expr.walk_mut(&mut SequenceNames { work })?;
    expr.walk_mut(&mut TypesByOid { work })?;
    Ok(print_default(&expr))
}

/// An expression with the parentheses that it needs after DEFAULT, where a dump puts it.
pub(super) fn print_default(expr: &Expr) -> String {
    let mut out = Printer::default();
    out.restricted_expr(expr);
    out.finish()
}

impl Work<'_> {
    /// An expression as the catalog keeps it: types that users have made stand there by OID.
    pub fn text_to_keep(&self, expr: &Expr) -> Result<String> {
        self.print_to_keep(expr, Printer::default())
    }

    /// The same in the style of a given printer.
    pub fn print_to_keep(&self, expr: &Expr, mut out: Printer) -> Result<String> {
        let mut expr = expr.clone();
        expr.walk_mut(&mut TypesByOid { work: self })?;
        out.node(&expr);
        Ok(out.finish())
    }
}

/// Names types that users have made by their OIDs.
pub(super) struct TypesByOid<'a, 'b> {
    pub work: &'a Work<'b>,
}

impl VisitorMut for TypesByOid<'_, '_> {
    fn type_name(&mut self, name: &mut TypeName) -> Result<()> {
        if let Some(found) = self.work.custom_type_of(name) {
            *name = reference(found);
        }
        Ok(())
    }
}

/// The same expression with a column renamed.
pub(super) fn rename_column(text: &str, from: &str, to: &str) -> Result<String> {
    let mut expr = syntax::parse_expression(text)?;
    expr.walk_mut(&mut Rename { from, to })?;
    Ok(expr.to_string())
}

struct SequenceNames<'a> {
    work: &'a Work<'a>,
}

impl VisitorMut for SequenceNames<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        let Some(argument) = sequence_argument(expr) else { return Ok(()) };
        let Some(text) = literal_text(argument).map(str::to_owned) else { return Ok(()) };
        let found = match text.parse::<Oid>() {
            Ok(oid) => self.work.catalog.relation_by_oid(oid),
            Err(_) => self.work.catalog.relation_by_text(&text, self.work.context.search_path),
        };
        match found {
            Some(Relation::Sequence(sequence)) => {
                *argument = regclass(sequence.oid);
                Ok(())
            }
            Some(_) => Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{text}\" is not a sequence"))),
            None => Err(super::work::undefined_relation(&QualifiedName { schema: None, name: text })),
        }
    }
}

/// `'<oid>'::regclass`
fn regclass(oid: Oid) -> Expr {
    let to = Box::new(TypeName::new(ast::QualifiedName::new(None, "regclass")));
    ExprKind::Cast { operand: Box::new(Literal::String(oid.to_string()).into()), to }.into()
}

struct Rename<'a> {
    from: &'a str,
    to: &'a str,
}

impl VisitorMut for Rename<'_> {
    fn column(&mut self, column: &mut ColumnRef) -> Result<()> {
        if let Some(last) = column.parts.last_mut().filter(|last| !column.star && last.name == self.from) {
            self.to.clone_into(&mut last.name);
        }
        Ok(())
    }
}

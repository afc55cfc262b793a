//! Expressions that the catalog keeps as text: defaults and check conditions.

use sqlparser::ast::{CastKind, DataType as TypeName, Expr, Value};

use super::work::{QualifiedName, Work};
use crate::catalog::custom_type::reference;
use crate::catalog::stored_expression::{column_name, literal_text, sequence_argument};
pub(super) use crate::catalog::stored_expression::{mentions_column, sequences_of};
use crate::catalog::{Oid, Relation};
use crate::error::{Result, SqlError, SqlState};
use crate::parser::{TreeVisitor, visit};

/// DEFAULT as the catalog keeps it. Sequences named by text are kept by OID, so that renaming one does not
/// break the default.
pub(super) fn default_text(work: &Work<'_>, expr: &Expr) -> Result<String> {
    let mut expr = expr.clone();
    visit(&mut expr, &mut SequenceNames { work })?;
    work.text_to_keep(&expr)
}

/// Definitions show conditions in parentheses: those of the text would add up with each dump.
pub(super) fn without_parentheses(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

impl Work<'_> {
    /// An expression as the catalog keeps it: types that users have made stand there by OID.
    pub fn text_to_keep(&self, expr: &Expr) -> Result<String> {
        let mut expr = expr.clone();
        visit(&mut expr, &mut TypesByOid { work: self })?;
        Ok(expr.to_string())
    }
}

/// Names types that users have made by their OIDs.
pub(super) struct TypesByOid<'a, 'b> {
    pub work: &'a Work<'b>,
}

impl TreeVisitor for TypesByOid<'_, '_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Expr::Cast { data_type, .. } = expr {
            if let Some(found) = self.work.custom_type_of(data_type) {
                *data_type = reference(found);
            }
        } else if let Expr::TypedString(typed) = expr
            && let Some(found) = self.work.custom_type_of(&typed.data_type)
        {
            *expr = Expr::Cast {
                kind: CastKind::DoubleColon,
                expr: Box::new(Expr::Value(typed.value.clone())),
                data_type: reference(found),
                array: false,
                format: None,
            };
        }
        Ok(())
    }
}

/// The same expression with a column renamed.
pub(super) fn rename_column(text: &str, from: &str, to: &str) -> Result<String> {
    let mut expr = crate::parser::parse_expression(text)?;
    visit(&mut expr, &mut Rename { from, to })?;
    Ok(expr.to_string())
}

struct SequenceNames<'a> {
    work: &'a Work<'a>,
}

impl TreeVisitor for SequenceNames<'_> {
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
    Expr::Cast {
        kind: CastKind::DoubleColon,
        expr: Box::new(Expr::Value(Value::SingleQuotedString(oid.to_string()).into())),
        data_type: TypeName::Regclass,
        array: false,
        format: None,
    }
}

struct Rename<'a> {
    from: &'a str,
    to: &'a str,
}

impl TreeVisitor for Rename<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let Some(ident) = column_name(expr)
            && super::work::identifier(ident) == self.from
        {
            *ident = sqlparser::ast::Ident::with_quote('"', self.to);
        }
        Ok(())
    }
}

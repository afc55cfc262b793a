//! `argument.field` in the bound body of a routine, which is stored as `($n).field`.

use alluvium_base::error::Result;
use alluvium_catalog::Function;
use alluvium_syntax::ast::{ColumnRef, Dml, Expr, ExprKind, FromItem, JoinCondition, Step};
use alluvium_syntax::{Visitor, VisitorMut, Walk};

use super::recorder::written_name;

/// The arguments that are rows, with their numbers.
struct RowArguments<'a>(Vec<(&'a str, u32)>);

/// Rewrites the references to fields of routine arguments. An argument is hidden by a relation of the same name
/// anywhere in the statement.
pub(crate) fn select_fields(statement: &mut Dml, function: &Function) -> Result<()> {
    let rows = function.inputs().zip(1..).filter(|(input, _)| input.data_type.is_record());
    let mut arguments = RowArguments(rows.map(|(input, number)| (input.name.as_str(), number)).collect());
    arguments.hide(&function.name);
    statement.walk(&mut arguments)?;
    statement.walk_mut(&mut arguments)
}

impl RowArguments<'_> {
    fn hide(&mut self, name: &str) {
        self.0.retain(|(own, _)| *own != name);
    }
}

impl Visitor for RowArguments<'_> {
    fn dml(&mut self, statement: &Dml) -> Result<()> {
        if let Some((target, _)) = statement.target_and_sources() {
            self.hide(target.alias.as_ref().map_or(&target.relation.name.name, |alias| &alias.name));
            self.hide("excluded");
        }
        Ok(())
    }

    fn from_item(&mut self, item: &FromItem) -> Result<()> {
        self.hide(&written_name(item));
        if let FromItem::Join(join) = item {
            join.alias.iter().for_each(|alias| self.hide(&alias.name.name));
            if let JoinCondition::Using { alias: Some(alias), .. } = &join.condition {
                self.hide(&alias.name);
            }
        }
        Ok(())
    }
}

impl VisitorMut for RowArguments<'_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        let ExprKind::Column(ColumnRef { parts, star }) = &expr.kind else { return Ok(()) };
        let (argument, step) = match (parts.as_slice(), *star) {
            ([argument], true) => (argument, Step::Star),
            ([argument, field], false) => (argument, Step::Field(field.clone())),
            _ => return Ok(()),
        };
        if let Some((_, number)) = self.0.iter().find(|(name, _)| *name == argument.name) {
            let base = Box::new(Expr { pos: expr.pos, kind: ExprKind::Parameter(*number) });
            expr.kind = ExprKind::Indirection { base, steps: vec![step] };
        }
        Ok(())
    }
}

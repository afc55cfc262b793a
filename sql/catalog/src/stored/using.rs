//! Display of joins that were written with USING or NATURAL.
//!
//! Such a join is stored with its equalities. It is shown with USING as long as that still means them: a rename or an added
//! column can make a name differ between the sides or occur twice on one, and then the join is shown with ON. So is one whose
//! operator needs its schema.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{ColumnRef, Expr, ExprKind, FromItem, Ident, JoinCondition, Select};
use alluvium_syntax::{Visitor, VisitorMut, Walk};

use super::{annotations, entries, identity};
use crate::{Catalog, Oid};

/// A visitor that turns annotated join conditions back into USING, in a query whose stored references have not been
/// replaced by names yet.
pub(super) struct ShowUsing<'a> {
    pub catalog: &'a Catalog,
    pub search_path: &'a [String],
}

/// The columns that USING has merged: the stored alias of the entry and the stored name of the column.
#[derive(Default)]
struct Merged(Vec<(Ident, Ident)>);

impl Visitor for Merged {
    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        if let [entry, name] = column.parts.as_slice() {
            self.0.push((entry.clone(), name.clone()));
        }
        Ok(())
    }
}

impl ShowUsing<'_> {
    /// The stored name of a relation's column that has this name now.
    fn column_named(&self, relation: Oid, name: &str) -> Option<Ident> {
        let position = match self.catalog.table(relation) {
            Some(table) => table.column(name),
            None => self.catalog.view(relation)?.columns.iter().position(|(column, _)| column == name),
        };
        Some(identity::column(relation, position?))
    }

    /// Whether an equality compares columns that all have this name now, by an operator that the search path finds.
    fn compares(&self, equality: &Expr, name: &str, merged: &mut Merged) -> Result<bool> {
        let first = merged.0.len();
        equality.walk(merged)?;
        let has_name = |(_, stored): &(Ident, Ident)| match identity::column_of(stored) {
            Some((relation, _)) => self.column_named(relation, name).is_some_and(|found| found == *stored),
            None => stored.name == name,
        };
        let ExprKind::Binary { op, .. } = &equality.kind else { return Ok(false) };
        let is_visible = match op.0.oid().and_then(|oid| self.catalog.operator(oid)) {
            Some(operator) => self.catalog.is_operator_visible(operator, self.search_path),
            None => {
                op.0.extension().is_none_or(|name| self.catalog.extension_qualifier(name, self.search_path).is_none())
            }
        };
        Ok(is_visible && merged.0[first..].iter().all(has_name))
    }

    /// Returns whether a FROM item has an unmerged column with this name. Only a relation can have gained such a
    /// column.
    fn has_another(&self, entry: &FromItem, name: &str, merged: &[(Ident, Ident)]) -> bool {
        let FromItem::Relation { relation, alias: Some(alias), .. } = entry else { return false };
        let column = relation.name.oid().and_then(|oid| self.column_named(oid, name));
        column.is_some_and(|column| !merged.contains(&(alias.name.clone(), column)))
    }

    /// Restores USING from the bottom up. Returns whether all annotated joins in the item have it.
    fn restore(&self, item: &mut FromItem, merged: &mut Merged) -> Result<bool> {
        alluvium_base::stack::check()?;
        let FromItem::Join(join) = item else { return Ok(true) };
        let left = self.restore(&mut join.left, merged)?;
        let right = self.restore(&mut join.right, merged)?;
        let JoinCondition::On(condition) = &join.condition else { return Ok(left && right) };
        let Some((names, equalities)) = annotations::using_columns(condition) else { return Ok(left && right) };
        if names.is_empty() || !left || !right {
            return Ok(false);
        }
        let sides = [entries(std::slice::from_ref(&join.left)), entries(std::slice::from_ref(&join.right))].concat();
        for (name, equality) in names.iter().zip(equalities) {
            if !self.compares(equality, &name.name, merged)?
                || sides.iter().any(|entry| self.has_another(entry, &name.name, &merged.0))
            {
                return Ok(false);
            }
        }
        join.condition = JoinCondition::Using { columns: names.to_vec(), alias: None };
        Ok(true)
    }
}

impl VisitorMut for ShowUsing<'_> {
    fn select(&mut self, select: &mut Select) -> Result<()> {
        select.from.iter_mut().try_for_each(|item| self.restore(item, &mut Merged::default()).map(drop))
    }
}

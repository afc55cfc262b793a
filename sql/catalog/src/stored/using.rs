//! Display of joins that were written with USING or NATURAL.
//!
//! Such a join is stored with its equalities. It is shown with USING as long as that still means them: a rename or an added
//! column can make a name differ between the sides or occur twice on one, and then the join is shown with ON. So is one whose
//! operator needs its schema.

use alluvium_base::error::Result;
use alluvium_syntax::ast::{ColumnRef, Expr, ExprKind, FromItem, Ident, JoinCondition, Select};
use alluvium_syntax::{Visitor, VisitorMut, Walk};

use super::{entries, identity, markers};
use crate::{Catalog, Oid};

/// Turns marked conditions back into USING, in a query that still has its identities.
pub(super) struct ShowUsing<'a> {
    pub catalog: &'a Catalog,
    pub search_path: &'a [String],
}

/// The columns that USING has merged: the stored alias of the entry and the stored name of the column.
#[derive(Default)]
struct Merged(Vec<(String, String)>);

impl Visitor for Merged {
    fn column(&mut self, column: &ColumnRef) -> Result<()> {
        if let [entry, name] = column.parts.as_slice() {
            self.0.push((entry.name.clone(), name.name.clone()));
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
        let has_name = |(_, stored): &(String, String)| match identity::column_of(stored) {
            Some((relation, _)) => self.column_named(relation, name).is_some_and(|found| found.name == *stored),
            None => stored == name,
        };
        let ExprKind::Binary { op, .. } = &equality.kind else { return Ok(false) };
        let extension = op.0.schema().and_then(identity::extension_of);
        let is_visible =
            extension.is_none_or(|name| self.catalog.extension_qualifier(name, self.search_path).is_none());
        Ok(is_visible && merged.0[first..].iter().all(has_name))
    }

    /// Whether an entry has a column of this name that has not been merged. Only those of relations can be new.
    fn has_another(&self, entry: &FromItem, name: &str, merged: &[(String, String)]) -> bool {
        let FromItem::Relation { relation, alias: Some(alias), .. } = entry else { return false };
        let column = identity::relation_of(&relation.name).and_then(|oid| self.column_named(oid, name));
        column.is_some_and(|column| !merged.contains(&(alias.name.name.clone(), column.name)))
    }

    /// Restores USING from the bottom up. Returns whether all marked joins in the item have it.
    fn restore(&self, item: &mut FromItem, merged: &mut Merged) -> Result<bool> {
        alluvium_base::stack::check()?;
        let FromItem::Join(join) = item else { return Ok(true) };
        let (left, right) = (self.restore(&mut join.left, merged)?, self.restore(&mut join.right, merged)?);
        let JoinCondition::On(condition) = &mut join.condition else { return Ok(left && right) };
        let Some(equalities) = markers::using_columns(condition) else { return Ok(left && right) };
        let sides = [entries(std::slice::from_ref(&join.left)), entries(std::slice::from_ref(&join.right))].concat();
        let mut columns = Vec::new();
        for equality in equalities {
            let Some(name) = equality.name.as_ref().filter(|_| left && right) else { return Ok(false) };
            if !self.compares(&equality.value, &name.name, merged)?
                || sides.iter().any(|entry| self.has_another(entry, &name.name, &merged.0))
            {
                return Ok(false);
            }
            columns.push(name.clone());
        }
        join.condition = JoinCondition::Using { columns, alias: None };
        Ok(true)
    }
}

impl VisitorMut for ShowUsing<'_> {
    fn select(&mut self, select: &mut Select) -> Result<()> {
        select.from.iter_mut().try_for_each(|item| self.restore(item, &mut Merged::default()).map(drop))
    }
}

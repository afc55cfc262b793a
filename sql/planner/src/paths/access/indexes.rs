//! The indexes of a table as the planner sees them: lists of key expressions over a scan. The primary key is one of them.

use std::sync::Arc;

use alluvium_catalog::Index;
use alluvium_catalog::access_method::{self, AccessMethod, KeyColumn, Ranges};
use alluvium_types::collation::{Collator, key_holds_value};

use crate::Planner;
use crate::conditions::{Operand, normal_form};
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;
use crate::proofs::implication::implies;
use crate::proofs::keys::unique_width;
use crate::proofs::nulls::is_declared_not_null;
use crate::stored::BoundIndex;
use crate::what_if::IndexChanges;

/// An index that may be read.
pub(super) struct IndexInfo {
    /// The secondary index, or `None` for the primary key.
    pub index: Option<Arc<Index>>,
    pub method: &'static dyn AccessMethod,
    /// The declared keys, and then those of the primary key: see [`alluvium_catalog::Table::entry_columns`].
    pub keys: Vec<IndexKey>,
    /// The number of declared keys.
    pub width: usize,
    pub is_unique: bool,
    /// The condition of a partial index.
    pub condition: Option<Scalar>,
}

/// One key of an index.
pub(super) struct IndexKey {
    pub expr: Scalar,
    /// The key's type, sort order, collation and operator class.
    pub column: KeyColumn,
    pub is_never_null: bool,
    /// Whether an earlier key determines the value of this key.
    pub is_repeat: bool,
}

impl IndexKey {
    pub fn operand(&self) -> Operand<'_> {
        Operand { expr: &self.expr, data_type: self.column.data_type, collator: self.column.collator.as_ref() }
    }
}

impl IndexInfo {
    pub fn is_ordered(&self) -> bool {
        self.method.ranges() == Ranges::Ordered
    }

    /// Returns whether this is the order index of a primary key, and none of the scalars has a sort key of its columns. The table
    /// itself then serves the same searches, and its keys are cheaper to read.
    pub fn is_idle_order_index<'s>(&self, mut scalars: impl Iterator<Item = &'s Scalar>) -> bool {
        let is_key = |part: &Scalar| self.keys.iter().any(|key| key.expr.same(part));
        let sorts_key = |part: &Scalar| part.as_sort_key().is_some_and(|(operand, _)| operand.any(&is_key));
        self.index.as_ref().is_some_and(|index| index.orders_key) && !scalars.any(|scalar| scalar.any(&sorts_key))
    }

    /// Returns whether the index contains all rows that meet the predicates.
    pub fn has_rows_of(&self, predicates: &[Scalar]) -> bool {
        self.condition.as_ref().is_none_or(|condition| implies(predicates, condition))
    }

    /// Returns the key columns that are part of every entry's key. For a unique index, these are only the declared
    /// keys.
    pub fn searchable_keys(&self) -> &[IndexKey] {
        if self.is_unique { &self.keys[..self.width] } else { &self.keys }
    }

    /// Returns the columns that can be read from the index's first `keys` keys and its included columns. Returns `None`
    /// if the index does not support index-only scans.
    pub fn held(&self, scan: &Scan, keys: usize) -> Option<ColumnSet> {
        let index = self.index.as_ref().filter(|_| self.is_ordered())?;
        let columns = self.keys[..keys].iter().map(|key| &key.column).filter(|key| {
            key.column < scan.table.columns.len() && key_holds_value(key.data_type, key.collator.as_ref())
        });
        let positions = columns.map(|key| key.column).chain(index.stored_columns().iter().copied());
        // The locator is not among them: only the row has its version.
        Some(positions.map(|position| scan.first + position).collect())
    }
}

impl Planner<'_> {
    /// The indexes of a table, the primary key first.
    pub(super) fn indexes<'a>(&'a self, scan: &'a Scan) -> impl Iterator<Item = IndexInfo> + 'a {
        let changes: Option<&'a IndexChanges> = self.what_if.map(|what_if| what_if.changes);
        let is_shown = move |oid| changes.is_none_or(|changes| !changes.hidden.contains(&oid));
        let added =
            changes.map_or(&[][..], |changes| &changes.added).iter().filter(|index| index.table == scan.table.oid);
        let secondary = scan.table.indexes.iter().chain(added);
        let secondary = secondary.filter(move |index| index.is_usable() && is_shown(scan.table.shown_oid(index)));
        let primary = scan.table.primary_key.iter().filter(move |key| is_shown(key.oid));
        let all = primary.map(|_| None).chain(secondary.map(Some));
        let is_enabled = self.scans.index || self.scans.bitmap;
        all.filter(move |_| is_enabled).filter_map(move |index| self.index_info(scan, index))
    }

    fn index_info(&self, scan: &Scan, shared: Option<&Arc<Index>>) -> Option<IndexInfo> {
        let table = &*scan.table;
        let index = shared.map(|index| &**index);
        // An expression that no longer binds is not used here; the next write to the table reports the error.
        let bound =
            index.filter(|index| !index.is_plain()).map(|index| BoundIndex::of(index, table, &self.context.eval));
        let bound = bound.transpose().ok()?;
        let mut keys: Vec<IndexKey> = Vec::new();
        for (at, column) in table.entry_columns(index).into_iter().enumerate() {
            let expr = match index.and_then(|index| index.columns.get(at)?.expression()) {
                Some(number) => over(scan, &bound.as_ref()?.expressions[number]),
                None => Scalar::Column { id: scan.first + column.column, data_type: column.data_type },
            };
            let is_never_null = is_declared_not_null(table, column.column);
            let is_repeat = keys.iter().any(|earlier| {
                earlier.expr.same(&expr) && earlier.column.collator.as_ref().is_none_or(Collator::is_deterministic)
            });
            keys.push(IndexKey { expr, column, is_never_null, is_repeat });
        }
        Some(IndexInfo {
            index: shared.cloned(),
            method: access_method::of(index),
            width: index.map_or(keys.len(), |index| index.columns.len()),
            keys,
            is_unique: unique_width(table, index).is_some(),
            condition: bound
                .and_then(|bound| bound.predicate.as_ref().map(|condition| normal_form(over(scan, condition)))),
        })
    }
}

/// Rewrites an expression over a table's row to use the column ids of a scan of that table.
fn over(scan: &Scan, expression: &Scalar) -> Scalar {
    let mut expression = expression.clone();
    expression.rewrite(&mut |part| {
        if let Scalar::Column { id, .. } = part {
            *id += scan.first;
        }
    });
    expression
}

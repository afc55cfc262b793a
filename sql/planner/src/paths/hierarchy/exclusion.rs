//! Constraint exclusion: a child table is not scanned if one of its CHECK constraints is false for all wanted rows.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::Table;
use alluvium_types::functions::Volatility;
use alluvium_types::{DataType, cast};

use crate::Planner;
use crate::binder::bind_over_row;
use crate::conditions::negation;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;
use crate::proofs::implication::implies;
use crate::rewrite::simplify::substitute;

impl Planner<'_> {
    /// Returns those of a table and its descendants that may have rows which meet the predicates.
    pub(super) fn possible_children(&mut self, scan: &Scan, predicates: &[Scalar]) -> Result<Vec<Arc<Table>>> {
        let catalog = &self.context.catalog;
        // A rewritten table shows an older snapshot rows to which its present constraints do not apply. As in PostgreSQL, a
        // constraint that was merely added after the snapshot does exclude its table.
        let may_exclude = !catalog.has_adapted_descendant(scan.table.oid);
        let mut tables = vec![scan.table.clone()];
        for child in catalog.descendants(scan.table.oid) {
            if may_exclude && self.is_excluded(scan, child, predicates)? {
                self.excluded_children.insert(child.oid);
            } else {
                tables.push(child.clone());
            }
        }
        Ok(tables)
    }

    fn is_excluded(&self, scan: &Scan, child: &Table, predicates: &[Scalar]) -> Result<bool> {
        let mut tested = ColumnSet::default();
        predicates.iter().for_each(|predicate| tested.add(predicate));
        let pairs: Vec<_> =
            scan.columns().zip(scan.table.positions_in(child)).filter_map(|(id, at)| Some((at?, id))).collect();
        let inherited: Vec<_> = pairs.iter().map(|(at, id)| (*at, self.columns.scalar(*id))).collect();
        // A mutable condition held when a row was written, but need not hold now.
        let is_unusable = |part: &Scalar| match part {
            Scalar::Column { id, .. } => !pairs.iter().any(|(at, _)| at == id),
            Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => {
                function.volatility() != Volatility::Immutable
            }
            Scalar::Cast { expr, to, .. } => !cast::is_immutable(expr.data_type(), *to),
            _ => false,
        };
        for check in child.checks.iter().filter(|check| !check.not_valid && !check.expression.calls_routines()) {
            if !pairs.iter().any(|(at, id)| tested.contains(*id) && check.expression.reads(*at)) {
                continue;
            }
            let written = check.expression.expression(Some(child))?;
            let mut condition = bind_over_row(&written, child, Some(DataType::BOOL), self.context)?;
            if condition.any(&is_unusable) {
                continue;
            }
            substitute(&mut condition, &inherited);
            // NULL meets a check, so only its being false excludes a row.
            if implies(predicates, &negation(condition)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

//! Paths of `ORDER BY distance LIMIT k` over vector indexes.
//!
//! ```text
//! Limit → Sort (top k) → filters, projections, joins, Append → Vector Scan
//! ```
//!
//! The scan promises no order, so the Sort stays. It tells the scan the k-th distance so far, and the scan ends when the rest of its rows
//! is unlikely to be nearer. While the Sort has fewer than k rows the scan goes on, so no operator between them can make the result short.
//!
//! The Sort's input is planned a second time, in a mode in which a vector scan *counts* as sorted by the distance. The search for joins
//! then prefers the plans that stream its rows. No operator that relies on an order is planned in that mode.

use alluvium_base::error::Result;
use alluvium_catalog::Table;
use alluvium_types::DataType;

use super::Demand;
use super::cost::{self, Estimate};
use super::path::{Path, PathRef, cheapest};
use crate::Planner;
use crate::logical::rel::Rel;
use crate::plan::{JoinKind, SetOperation};

impl Planner<'_> {
    /// The top-N sort of `input` over vector scans, if the demanded order begins with a distance that an index has.
    pub(super) fn nearest_path<'r>(&mut self, input: &'r Rel, demand: &Demand<'_>) -> Result<Option<Path<'r>>> {
        let is_distance = demand
            .order
            .first()
            .is_some_and(|key| !key.descending && !key.nulls_first && key.expr.data_type().same_type(DataType::FLOAT8));
        if !is_distance || demand.top.is_none() || !self.scans.index || !self.reaches_vector_index(input)? {
            return Ok(None);
        }
        let streamed = Demand { order: &demand.order[..1], top: None, ..*demand };
        let mut paths = self.with_approximation(true, |planner| planner.paths(input, &streamed))?;
        paths.retain(|path| path.has_vector_scan && path.sorted_keys > 0);
        if paths.is_empty() {
            return Ok(None);
        }
        let input = cheapest(&paths, demand.limit);
        let sorted = self.full_sort_path(&input, demand);
        let rows = sorted.estimate.rows;
        let startup = input.estimate.cost_to(demand.limit) + cost::sort(rows, None);
        let estimate = Estimate::new(rows, startup, startup + rows * cost::OPERATOR);
        // To the user this is an index that gives the order, whatever `enable_sort` says.
        Ok(Some(Path { estimate, penalty: input.penalty, ..sorted }))
    }

    /// The path that the input of a limit would have without its offset of `skipped` rows, if that path is a vector search.
    ///
    /// Another plan may find other rows. So a later page keeps the plan of the first, even where reading the table would cost less.
    pub(super) fn first_page_search<'r>(
        &mut self,
        input: &'r Rel,
        demand: &Demand<'_>,
        skipped: f64,
    ) -> Result<Option<PathRef<'r>>> {
        let mut below = input;
        while let Rel::Map { input, .. } = below {
            below = input;
        }
        let Rel::Sort { input: sorted, .. } = below else { return Ok(None) };
        if skipped < 1.0 || demand.top.is_none() || !self.reaches_vector_index(sorted)? {
            return Ok(None);
        }
        let path = self.cheapest_path(input, &Demand { limit: demand.limit.map(|rows| rows - skipped), ..*demand })?;
        Ok(path.has_vector_scan.then_some(path))
    }

    /// Runs `plan` with approximate ordering turned on or off. When it is on, a vector scan counts as sorted by
    /// distance.
    pub(super) fn with_approximation<T>(&mut self, is_approximate: bool, plan: impl FnOnce(&mut Self) -> T) -> T {
        let around = std::mem::replace(&mut self.is_approximate, is_approximate);
        let planned = plan(self);
        self.is_approximate = around;
        planned
    }

    /// Returns whether the distance bound of a top-N sort can be passed down to a table that has a vector index.
    fn reaches_vector_index(&self, rel: &Rel) -> Result<bool> {
        alluvium_base::supervision::descend()?;
        let has_index = |table: &Table| table.indexes.iter().any(|index| index.method.is_vector());
        if let Rel::Scan(scan) = rel {
            let descendants = || self.context.catalog.descendants(scan.table.oid);
            return Ok(
                has_index(&scan.table) || scan.inherit && descendants().into_iter().any(|table| has_index(table))
            );
        }
        let mut found = Ok(false);
        if passes_bound(rel) {
            rel.for_each_input(&mut |input| {
                if matches!(found, Ok(false)) {
                    found = self.reaches_vector_index(input);
                }
            });
        }
        found
    }
}

/// Returns whether a distance bound can pass through an operator. The operator must not rely on an order, and omitting
/// an input row must remove only the rows derived from it.
pub(super) fn passes_bound(rel: &Rel) -> bool {
    match rel {
        Rel::Join { kind, .. } => *kind != JoinKind::Full,
        Rel::SetOp { operation, all, .. } => *operation == SetOperation::Union && *all,
        // A filter is planned together with the operator below it.
        Rel::Filter { input, .. } | Rel::Map { input, .. } => passes_bound(input),
        other => matches!(other, Rel::Scan(_) | Rel::Barrier { .. }),
    }
}

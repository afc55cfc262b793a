//! Paths of WITH, for the CTEs that were not merged into their readers.

use std::rc::Rc;

use alluvium_base::error::Result;

use super::Demand;
use super::cost::{self, Estimate};
use super::path::{Path, PathRef, Step};
use crate::Planner;
use crate::logical::rel::{Cte, Rel};
use crate::rewrite::ctes::{count_readers, has_effects};

/// The rows of a recursive CTE for each row of its first term, as a guess.
const RECURSION_GROWTH: f64 = 10.0;

impl Planner<'_> {
    pub(super) fn with_paths<'r>(
        &mut self,
        ctes: &'r [Cte],
        input: &'r Rel,
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let mut planned = Vec::with_capacity(ctes.len());
        let mut readers = Vec::new();
        count_readers(input, &mut readers);
        for cte in ctes {
            let query = self.cheapest_path(&cte.query, &Demand::all(&cte.output))?;
            count_readers(&cte.query, &mut readers);
            if self.cte_rows.len() <= cte.id {
                self.cte_rows.resize(cte.id + 1, cost::FUNCTION_ROWS);
            }
            self.cte_rows[cte.id] = query.estimate.rows;
            let mut recursive = None;
            if let Some((term, output, _)) = &cte.recursive {
                self.cte_rows[cte.id] *= RECURSION_GROWTH;
                count_readers(term, &mut readers);
                recursive = Some(self.by_rows(|planner| planner.cheapest_path(term, &Demand::all(output)))?);
            } else if self.is_single_row(&cte.query) {
                self.derived.single_ctes.insert(cte.id);
            }
            planned.push((cte, query, recursive));
        }
        let planned: Rc<[_]> = planned.into();
        let with = |input: &PathRef<'r>| {
            // Rows are computed on demand, so a LIMIT over the only scan of a CTE saves a part of its cost.
            let costs = planned.iter().map(|(cte, query, _)| match readers.get(cte.id) {
                Some(1) if !has_effects(&cte.query) => query.estimate.cost_of(share_read(input, cte.id)),
                _ => query.estimate.total,
            });
            let added = costs.sum::<f64>();
            let Estimate { rows, startup, total } = input.estimate;
            let step = Step::With { ctes: planned.clone(), input: input.clone() };
            // Its CTEs would be computed again with each repetition.
            Rc::new(Path {
                has_full_scan: true,
                ..Path::over(input, step, Estimate::new(rows, startup + added, total + added))
            })
        };
        Ok(self.paths(input, demand)?.iter().map(with).collect())
    }
}

/// The share of a CTE's rows that a path reads.
fn share_read(mut path: &Path<'_>, cte: usize) -> f64 {
    let mut share = 1.0;
    loop {
        path = match &path.step {
            Step::Source { rel: Rel::Cte { id, .. }, .. } if *id == cte => return share,
            Step::Limit { input, share: read, .. } => {
                share *= read;
                input
            }
            Step::Project { input, .. }
            | Step::Filter { input, .. }
            | Step::OneTimeFilter { input, .. }
            | Step::Subtree { input, .. } => input,
            _ => return 1.0,
        };
    }
}

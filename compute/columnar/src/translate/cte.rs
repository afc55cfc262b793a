//! Common table expressions.
//!
//! One that only filters and projects tables is read anew for each reference, with the columns that this needs. Any other is computed
//! once, so that all references see the same rows, and is kept in memory or on disk.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::{Cte, Node, Plan};
use datafusion_physical_plan::materialized_cte::{MaterializedCteBuffer, MaterializedCteExec, MaterializedCteScanExec};

use super::branches::Branches;
use super::{Output, Piece, Source, Translator};
use crate::copies::layout::refused;

/// How the references to a CTE are translated.
pub(super) enum Reference {
    /// References are replaced by the CTE's query. The set holds the columns that have been requested.
    Inlined(Arc<Plan>, BTreeSet<usize>),
    /// References scan the CTE's materialized result.
    Kept(Arc<Plan>, Box<Kept>),
}

/// The result of a CTE.
pub(super) struct Kept {
    scan: MaterializedCteScanExec,
    buffer: Arc<MaterializedCteBuffer>,
    outputs: Vec<Output>,
}

fn only_scans(plan: &Plan) -> bool {
    let mut found =
        matches!(plan.node, Node::SeqScan { .. } | Node::Filter { .. } | Node::Project { .. } | Node::Append { .. });
    plan.for_each_input(&mut |input| found &= only_scans(input));
    found
}

impl Translator<'_> {
    pub(super) fn with(&mut self, plan: &Plan, ctes: &[Cte], input: &Plan, wanted: &BTreeSet<usize>) -> Result<Piece> {
        if ctes.iter().any(|cte| cte.recursive.is_some()) {
            return Err(refused("a recursive CTE"));
        }
        let is_kept = |cte: &Cte| !self.inlines_ctes && !only_scans(&cte.plan);
        let kept: Vec<bool> = ctes.iter().map(is_kept).collect();
        let survey = kept.contains(&true).then(|| self.survey(plan, wanted)).flatten();
        let mut bodies = Vec::new();
        for (cte, is_kept) in ctes.iter().zip(kept) {
            if !is_kept {
                let copy = Arc::new(cte.plan.clone());
                self.documents.add_cte(cte.id, &copy);
                self.ctes.insert(cte.id, Reference::Inlined(copy, BTreeSet::new()));
                continue;
            }
            let read = match survey.as_ref().and_then(|survey| survey.ctes.get(&cte.id)) {
                Some(Reference::Inlined(_, read)) => read.clone(),
                _ => (0..cte.plan.columns.len()).collect(),
            };
            let body = self.node(&cte.plan, &read)?.narrowed(&read)?;
            let buffer = Arc::new(MaterializedCteBuffer::new(cte.id as u64, &cte.name));
            let scan = MaterializedCteScanExec::new(cte.id as u64, &cte.name, body.operator.schema(), self.partitions);
            let kept = Box::new(Kept { scan, buffer: buffer.clone(), outputs: body.outputs });
            self.ctes.insert(cte.id, Reference::Kept(Arc::new(cte.plan.clone()), kept));
            bodies.push((body.operator, buffer));
        }
        let Piece { mut operator, outputs } = self.node(input, wanted)?;
        for (body, buffer) in bodies.into_iter().rev() {
            operator = Arc::new(MaterializedCteExec::new(body, operator, buffer));
        }
        Ok(Piece { operator, outputs })
    }

    /// Finds the columns that are read from each CTE, by a trial translation with all CTEs inlined. Returns `None` if
    /// that plan would be too large.
    fn survey(&self, plan: &Plan, wanted: &BTreeSet<usize>) -> Option<Translator<'static>> {
        let mut survey = Translator::new(Source::Nothing, self.partitions);
        survey.inlines_ctes = true;
        for (id, reference) in &self.ctes {
            let (Reference::Inlined(plan, _) | Reference::Kept(plan, ..)) = reference;
            survey.ctes.insert(*id, Reference::Inlined(plan.clone(), BTreeSet::new()));
        }
        survey.node(plan, wanted).is_ok().then_some(survey)
    }

    pub(super) fn cte_scan(&mut self, id: usize, wanted: &BTreeSet<usize>) -> Result<Branches> {
        match self.ctes.get_mut(&id) {
            Some(Reference::Inlined(plan, read)) => {
                read.extend(wanted);
                let plan = plan.clone();
                self.branches(&plan, wanted)
            }
            Some(Reference::Kept(_, kept)) => {
                let operator = Arc::new(kept.scan.bind(kept.buffer.clone()));
                Piece { operator, outputs: kept.outputs.clone() }.narrowed(wanted).map(Branches::from)
            }
            None => Err(refused("a CTE that the row engine computes")),
        }
    }
}

//! UNION ALL and partitioned tables, and the other set operations.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use alluvium_planner::plan::{Expr, JoinKind, Node, Plan, Pruning, SetOperation};
use arrow::datatypes::DataType;

use super::branches::{Branches, common_forms};
use super::{Piece, Source, Translator, has_one_value};
use crate::columns::values::BYTES;
use crate::copies::layout::refused;

/// Returns the Arrow column types that the most rows have. Each input is given as its types and its row count.
fn prevailing(inputs: &[(Vec<DataType>, f64)]) -> Option<Vec<DataType>> {
    let mut totals: Vec<(&Vec<DataType>, f64)> = Vec::new();
    for (forms, rows) in inputs {
        match totals.iter_mut().find(|(known, _)| *known == forms) {
            Some((_, total)) => *total += rows,
            None => totals.push((forms, *rows)),
        }
    }
    totals.into_iter().max_by(|one, other| one.1.total_cmp(&other.1)).map(|(forms, _)| forms.clone())
}

impl Translator<'_> {
    /// Translates UNION ALL or a partitioned table. Some columns would have to be held as bytes if all inputs were
    /// combined. The inputs that have the usual Arrow types for those columns form the ordinary branch.
    pub(super) fn append(
        &mut self,
        plan: &Plan,
        inputs: &[Plan],
        pruning: Option<&Pruning>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Branches> {
        let chosen = self.chosen_inputs(inputs.len(), pruning)?;
        let known_reads = self.reads.len();
        // All are tried, so that the columns of all are built if some are missing. Those of partitions that are never chosen are not.
        let all: Vec<_> = chosen.iter().map(|at| self.branches(&inputs[*at], wanted)).collect();
        if pruning.is_some() {
            self.reads.truncate(known_reads);
        }
        let all = all.into_iter().collect::<Result<Vec<_>>>()?;
        let has_odd_times = all.iter().any(|branches| branches.has_odd_times);
        let pieces = all.iter().flat_map(|branches| std::iter::once(&branches.ordinary).chain(&branches.odd));
        let common = common_forms(pieces, plan, wanted)?;
        let mut narrow = Vec::new();
        for (branches, at) in all.iter().zip(chosen) {
            let own = branches.ordinary.forms(plan, wanted)?.into_iter().zip(&common);
            let forms = own.map(|(own, common)| if *common == BYTES { own } else { common.clone() });
            narrow.push((forms.collect(), inputs[at].rows));
        }
        let usual = prevailing(&narrow).unwrap_or_else(|| common.clone());
        let mut ordinary = Vec::new();
        let mut odd = Vec::new();
        for (branches, (forms, _)) in all.into_iter().zip(narrow) {
            let side = if forms == usual { &mut ordinary } else { &mut odd };
            side.push(branches.ordinary);
            odd.extend(branches.odd);
        }
        let odd = (!odd.is_empty()).then(|| self.appended(odd, &common, plan, wanted)).transpose()?;
        Ok(Branches { ordinary: self.appended(ordinary, &usual, plan, wanted)?, odd, has_odd_times })
    }

    /// Returns the Append inputs that remain after partition pruning. The pruned partitions might not be locked.
    fn chosen_inputs(&self, inputs: usize, pruning: Option<&Pruning>) -> Result<Vec<usize>> {
        let operands = pruning.iter().flat_map(|pruning| &pruning.operands).map(|operand| &operand.expr);
        if !operands.clone().all(has_one_value) {
            return Err(refused("partition pruning uses an expression that requires the row engine"));
        }
        match (pruning, &self.source) {
            (Some(pruning), Source::Tables { context, .. }) => pruning
                .choose(&operands.map(|operand| self.value_of(operand)).collect::<Result<Vec<_>>>()?, &context.eval),
            _ => Ok((0..inputs).collect()),
        }
    }

    /// UNION, INTERSECT or EXCEPT, as the distinct rows of both inputs, of a semijoin or of an antijoin.
    pub(super) fn set_operation(
        &mut self,
        plan: &Plan,
        operation: SetOperation,
        [left, right]: [&Plan; 2],
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        let keys = |side: &Plan| {
            let columns = side.columns.iter().enumerate();
            columns.map(|(index, column)| Expr::Column { index, data_type: column.data_type }).collect()
        };
        let join = |kind| Node::HashJoin {
            kind,
            left: Box::new(left.clone()),
            right: Box::new(right.clone()),
            left_keys: keys(left),
            right_keys: keys(right),
            null_safe: vec![true; plan.columns.len()],
            filter: None,
        };
        let node = match operation {
            SetOperation::Union => Node::append(vec![left.clone(), right.clone()]),
            SetOperation::Intersect => join(JoinKind::Semi),
            SetOperation::Except => join(JoinKind::Anti),
        };
        let like = |node| Plan { node, columns: plan.columns.clone(), ..*plan };
        let distinct = like(Node::Distinct { input: Box::new(like(node)), on: None });
        self.documents.add(&distinct);
        self.node(&distinct, wanted)
    }
}

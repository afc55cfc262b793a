//! Rows with odd values take a branch of their own.
//!
//! An operator has one form for each column, so one NaN would make bytes of all values. Instead a scan gives the ordinary rows in their
//! narrow forms and the odd rows apart, and the operators that work row by row are translated once for each branch:
//!
//! ```text
//! ordinary rows ──▶ filters, projections, probes ──▶ partial groups or first rows ──▶ converted ──┐
//! odd rows      ──▶ filters, projections, probes ──▶ partial groups or first rows ────────────────┴──▶ all rows
//! ```
//!
//! The branches meet as soon as their columns have the same forms, and at the latest below an operator that needs all rows together.
//! Only the rows and columns that get so far are converted. A column of the odd branch has the form that it would have without branches.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::Result;
use alluvium_planner::plan::Plan;
use arrow::array::Array;
use arrow::datatypes::{DataType, Field, Schema};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::empty::EmptyExec;

use super::by_rows::result_form;
use super::forms::{Keep, Operand, alike};
use super::{Output, Physical, Piece, Source, Translator, column, projected};
use crate::columns::values::BYTES;
use crate::expressions::function::Function;
use crate::operators::append::AppendExec;
use crate::operators::streaming::unordered;

/// The rows of an operator, split into ordinary rows and rows with odd values such as NaN. Each row is in exactly one
/// of these two branches. Ordered rows are never split.
pub(super) struct Branches {
    pub(super) ordinary: Piece,
    pub(super) odd: Option<Piece>,
    /// Whether the plan branch for rows with exceptional values may contain infinite dates or timestamps.
    /// [`Translator::reads_odd_times`] is set only once the two branches are merged.
    pub(super) has_odd_times: bool,
}

impl From<Piece> for Branches {
    fn from(ordinary: Piece) -> Branches {
        Branches { ordinary, odd: None, has_odd_times: false }
    }
}

impl Piece {
    /// Returns the operand for a column of the plan from which this piece was translated.
    pub(super) fn operand(&self, plan: &Plan, index: usize) -> Result<Operand> {
        let schema = self.operator.schema();
        Operand::new(column(&schema, self.outputs[index].column()?), plan.columns[index].data_type, &schema)
    }

    /// Returns the Arrow types of the wanted columns.
    pub(super) fn forms(&self, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Vec<DataType>> {
        wanted.iter().map(|index| Ok(self.operand(plan, *index)?.form)).collect()
    }
}

/// Returns, for each wanted column, an Arrow type that holds the values of all pieces.
pub(super) fn common_forms<'p>(
    pieces: impl Iterator<Item = &'p Piece> + Clone,
    plan: &Plan,
    wanted: &BTreeSet<usize>,
) -> Result<Vec<DataType>> {
    let form = |index: &usize| {
        let values = pieces.clone().map(|piece| piece.operand(plan, *index)).collect::<Result<Vec<_>>>()?;
        let first = alike(&values, Keep::Scale)?.into_iter().next();
        first.map_or_else(|| result_form(plan.columns[*index].data_type), |value| Ok(value.form))
    };
    wanted.iter().map(form).collect()
}

impl Translator<'_> {
    /// Returns whether rows with odd values may get separate operators.
    pub(super) fn may_branch(&self) -> bool {
        matches!(self.source, Source::Tables { .. }) && !self.is_frugal
    }

    /// Runs `translate`, treating the input as possibly containing infinite dates or timestamps if `has_odd_times` is
    /// set.
    pub(super) fn with_odd_times<T>(&mut self, has_odd_times: bool, translate: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.reads_odd_times;
        self.reads_odd_times |= has_odd_times;
        let found = translate(self);
        self.reads_odd_times = before;
        found
    }

    /// Applies `translate` to both plan branches: the one for ordinary rows, and the one for rows with exceptional
    /// values such as NaN.
    pub(super) fn in_each(
        &mut self,
        Branches { ordinary, odd, has_odd_times }: Branches,
        translate: impl Fn(&mut Self, Piece) -> Result<Piece>,
    ) -> Result<Branches> {
        let ordinary = translate(self, ordinary)?;
        let seen = self.seen.len();
        let odd = odd.map(|odd| self.with_odd_times(has_odd_times, |this| translate(this, odd))).transpose()?;
        self.seen.truncate(seen);
        Ok(Branches { ordinary, odd, has_odd_times })
    }

    /// Keeps ordinary and odd rows apart only if further operators would be faster on the ordinary rows. Otherwise
    /// merges them.
    pub(super) fn apart_if_unlike(
        &mut self,
        branches: Branches,
        plan: &Plan,
        wanted: &BTreeSet<usize>,
    ) -> Result<Branches> {
        let Some(odd) = &branches.odd else { return Ok(branches) };
        let forms = odd.forms(plan, wanted)?;
        let has_odd_times = branches.has_odd_times && forms.iter().any(DataType::is_temporal);
        match self.may_branch() && (has_odd_times || forms != branches.ordinary.forms(plan, wanted)?) {
            true => Ok(branches),
            false => self.reunited(branches, plan, wanted).map(Branches::from),
        }
    }

    /// Merges the ordinary and the odd rows of a plan into one stream.
    pub(super) fn reunited(&mut self, branches: Branches, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Piece> {
        self.reads_odd_times |= branches.has_odd_times;
        let Some(odd) = branches.odd else { return Ok(branches.ordinary) };
        let both = vec![branches.ordinary, odd];
        let forms = common_forms(both.iter(), plan, wanted)?;
        self.appended(both, &forms, plan, wanted)
    }

    /// Concatenates the rows of all pieces, with the wanted columns converted to the Arrow types in `forms`.
    pub(super) fn appended(
        &self,
        pieces: Vec<Piece>,
        forms: &[DataType],
        plan: &Plan,
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        let mut outputs = vec![Output::Left; plan.columns.len()];
        wanted.iter().enumerate().for_each(|(at, index)| outputs[*index] = Output::Column(at));
        let mut inputs: Vec<Arc<dyn ExecutionPlan>> = Vec::new();
        for piece in pieces {
            let result = |(index, form): (&usize, _)| Ok((*index, self.counted(&piece.operand(plan, *index)?, form)));
            let results = wanted.iter().zip(forms).map(result).collect::<Result<_>>()?;
            inputs.push(projected(piece.operator, results, outputs.len())?.operator);
        }
        let field = |(at, form): (usize, &DataType)| {
            let is_nullable = inputs.is_empty() || inputs.iter().any(|input| input.schema().field(at).is_nullable());
            Field::new(format!("p{at}"), form.clone(), is_nullable)
        };
        let schema = Arc::new(Schema::new(forms.iter().enumerate().map(field).collect::<Vec<_>>()));
        let operator: Arc<dyn ExecutionPlan> = match inputs.is_empty() {
            true => Arc::new(EmptyExec::new(schema)),
            false => Arc::new(AppendExec { inputs, properties: unordered(schema, self.partitions) }),
        };
        Ok(Piece { operator, outputs })
    }

    /// Converts values to another Arrow type, and counts the values that are widened to bytes.
    fn counted(&self, value: &Operand, to: &DataType) -> Physical {
        let converted = value.converted(to).expr;
        if *to != BYTES || value.form == BYTES {
            return converted;
        }
        let widened = self.widened.clone();
        Function::total("counted", vec![converted], BYTES, move |arrays| {
            widened.fetch_add(arrays[0].len() - arrays[0].null_count(), Ordering::Relaxed);
            Ok(arrays[0].clone())
        })
    }
}

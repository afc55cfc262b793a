//! Aggregates over a table of which a few segments have odd values.
//!
//! A scan gives a column in one form, so one NaN would make bytes of all segments. Instead, the operators below the aggregate are translated twice:
//!
//! ```text
//! ordinary segments ──▶ filters, joins ──▶ partial groups ──▶ converted ──┐
//! odd segments      ──▶ filters, joins ──▶ partial groups ────────────────┴──▶ final groups
//! ```

use std::mem::take;
use std::sync::Arc;

use arrow::datatypes::{DataType, Schema};
use datafusion_physical_plan::ExecutionPlan;
use datafusion_physical_plan::projection::{ProjectionExec, ProjectionExpr};
use sql::error::{Result, SqlError};
use sql::plan::{Node, Plan};

use super::aggregate::Groups;
use super::forms::Operand;
use super::{Source, Translator, column, untranslated};
use crate::aggregates::Primitive;
use crate::append::AppendExec;
use crate::copy::refused;
use crate::fragments::divisible;
use crate::scan::Input;
use crate::streaming::unordered;
use crate::values::{BYTES, comes_back};

/// Joined tables are read twice. Together they may cost so much of the table that is split.
const MOST_JOINED_SHARE: f64 = 0.25;

/// The scan that is split.
pub(super) struct Split {
    /// By its address.
    pub(super) scan: *const Plan,
    /// The first translation leaves these segments here, and the second one takes them.
    pub(super) ordinary: Option<Input>,
}

/// The cost of the scans below an operator. None if there are other operators than filters, projections and hash joins.
fn cost_of_scans(plan: &Plan) -> Option<f64> {
    match &plan.node {
        Node::SeqScan { .. } => Some(plan.total_cost),
        Node::Filter { input, .. } | Node::Project { input, .. } => cost_of_scans(input),
        Node::HashJoin { left, right, .. } => Some(cost_of_scans(left)? + cost_of_scans(right)?),
        _ => None,
    }
}

impl Translator<'_> {
    /// The groups that `translate` makes of `input`. If they are only those of the odd segments, also the partial groups of the others.
    pub(super) fn split_groups(
        &mut self,
        (aggregate, input): (&Plan, &Plan),
        translate: impl Fn(&mut Self) -> Result<Groups>,
    ) -> Result<(Groups, Option<Arc<dyn ExecutionPlan>>)> {
        let may_split =
            matches!(self.source, Source::Tables { .. }) && !self.is_frugal && self.divided_at(aggregate).is_none();
        let dominates =
            |scan: &&Plan| cost_of_scans(input).is_some_and(|all| all <= scan.total_cost * (1.0 + MOST_JOINED_SHARE));
        let Some(scan) = divisible(aggregate).filter(|_| may_split).map(|(scan, _)| scan).filter(dominates) else {
            return Ok((translate(self)?, None));
        };
        self.split = Some(Split { scan, ordinary: None });
        let (odd, split) = (translate(self), self.split.take().filter(|split| split.ordinary.is_some()));
        let odd = odd?;
        if split.is_none() {
            return Ok((odd, None));
        }
        let (seen, reads_odd_times) = (self.seen.len(), take(&mut self.reads_odd_times));
        self.split = split;
        let ordinary = translate(self).and_then(|ordinary| partial_like(&ordinary, &odd));
        self.split = None;
        self.reads_odd_times |= reads_odd_times;
        let found = match ordinary {
            Ok(ordinary) => (odd, Some(ordinary)),
            // All segments are read in one form.
            Err(_) => (translate(self)?, None),
        };
        self.seen.truncate(seen);
        Ok(found)
    }

    /// The partial groups of both kinds of segments.
    pub(super) fn reunited(
        &self,
        ordinary: Arc<dyn ExecutionPlan>,
        odd: Arc<dyn ExecutionPlan>,
    ) -> Arc<dyn ExecutionPlan> {
        let fields: Vec<_> = odd.schema().fields().iter().map(|field| (**field).clone().with_nullable(true)).collect();
        let properties = unordered(Arc::new(Schema::new(fields)), self.partitions);
        Arc::new(AppendExec { inputs: vec![ordinary, odd], properties })
    }
}

fn unlike() -> SqlError {
    refused("partial groups that cannot be converted")
}

/// The partial groups of `ordinary`, with the columns that those of `odd` have: the keys, then a state for each call.
fn partial_like(ordinary: &Groups, odd: &Groups) -> Result<Arc<dyn ExecutionPlan>> {
    let partial = ordinary.partial()?;
    let (schema, wanted, keys) = (partial.schema(), odd.partial()?.schema(), odd.values.len());
    let as_bytes = |at: usize, of: Option<sql::types::DataType>, to: &DataType| match of {
        Some(of) if *to == BYTES && comes_back(of) => Ok(Operand::new(column(&schema, at), of, &schema)?.converted(to)),
        _ => Err(unlike()),
    };
    let mut columns = vec![None; wanted.fields().len()];
    for (at, (own, other)) in ordinary.values.iter().zip(&odd.values).enumerate() {
        columns[at] = Some(match own.form == other.form {
            true => column(&schema, at),
            false => as_bytes(at, own.is_own_key().then_some(own.of), &other.form)?.key(&schema)?,
        });
    }
    let mut state = |call: usize, at: usize, of: Option<sql::types::DataType>| -> Result<()> {
        let to = wanted.field(keys + call).data_type();
        let is_alike = schema.field(at).data_type() == to;
        columns[keys + call] = Some(if is_alike { column(&schema, at) } else { as_bytes(at, of, to)?.expr });
        Ok(())
    };
    for ((index, own), (_, others)) in ordinary.uses.iter().zip(&odd.uses) {
        match (ordinary.values.get(*index), &others[..]) {
            // The value that a group shows, where it is not its own key.
            (Some(value), [first]) => state(*first, own.first().map_or(*index, |own| keys + own), Some(value.of))?,
            _ if own.len() != others.len() => return Err(unlike()),
            _ => {
                for (own, other) in own.iter().zip(others) {
                    let of = match ordinary.calls.calls[*own].primitive {
                        primitive if primitive != odd.calls.calls[*other].primitive => return Err(unlike()),
                        Primitive::Sum(of) | Primitive::Extreme(_, of) => Some(of),
                        _ => None,
                    };
                    state(*other, keys + own, of)?;
                }
            }
        }
    }
    let named = columns.into_iter().zip(wanted.fields());
    let named = named.map(|(expr, field)| Some(ProjectionExpr { expr: expr?, alias: field.name().clone() }));
    let named: Vec<_> = named.collect::<Option<_>>().ok_or_else(unlike)?;
    Ok(Arc::new(ProjectionExec::try_new(named, partial).map_err(untranslated)?))
}

//! UNION ALL and partitioned tables, and the other set operations.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::datatypes::{Field, Schema};
use datafusion_physical_plan::empty::EmptyExec;
use sql::error::Result;
use sql::plan::{Expr, JoinKind, Node, Plan, Pruning, SetOperation};

use super::by_rows::result_form;
use super::forms::{Keep, Operand, alike};
use super::{Output, Piece, Source, Translator, column, has_one_value, projected};
use crate::append::AppendExec;
use crate::copy::refused;
use crate::streaming::unordered;

impl Translator<'_> {
    pub(super) fn append(
        &mut self,
        plan: &Plan,
        inputs: &[Plan],
        pruning: Option<&Pruning>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        let chosen = self.chosen_inputs(inputs.len(), pruning)?;
        let known_reads = self.reads.len();
        // All are tried, so that the columns of all are built if some are missing. Those of partitions that are never chosen are not.
        let pieces: Vec<_> = chosen.into_iter().map(|at| self.node(&inputs[at], wanted)).collect();
        if pruning.is_some() {
            self.reads.truncate(known_reads);
        }
        let pieces = pieces.into_iter().collect::<Result<Vec<_>>>()?;
        let (mut fields, mut outputs) = (Vec::new(), vec![Output::Left; plan.columns.len()]);
        let mut results = vec![Vec::new(); pieces.len()];
        for (at, index) in wanted.iter().copied().enumerate() {
            let of = plan.columns[index].data_type;
            let operand = |piece: &Piece| {
                let schema = piece.operator.schema();
                Operand::new(column(&schema, piece.outputs[index].column()?), of, &schema)
            };
            let values = alike(&pieces.iter().map(operand).collect::<Result<Vec<_>>>()?, Keep::Scale)?;
            let form = values.first().map_or_else(|| result_form(of), |value| Ok(value.form.clone()))?;
            results.iter_mut().zip(values).for_each(|(results, value)| results.push((index, value.expr)));
            fields.push(Field::new(format!("p{at}"), form, true));
            outputs[index] = Output::Column(at);
        }
        let schema = Arc::new(Schema::new(fields));
        if pieces.is_empty() {
            return Ok(Piece { operator: Arc::new(EmptyExec::new(schema)), outputs });
        }
        let inputs =
            pieces.into_iter().zip(results).map(|(piece, results)| projected(piece.operator, results, outputs.len()));
        let inputs = inputs.map(|piece| piece.map(|piece| piece.operator)).collect::<Result<_>>()?;
        Ok(Piece { operator: Arc::new(AppendExec { inputs, properties: unordered(schema, self.partitions) }), outputs })
    }

    /// The inputs that may have rows. The partitions of the others may not be locked.
    fn chosen_inputs(&self, inputs: usize, pruning: Option<&Pruning>) -> Result<Vec<usize>> {
        let operands = pruning.iter().flat_map(|pruning| &pruning.operands).map(|operand| &operand.expr);
        if !operands.clone().all(has_one_value) {
            return Err(refused("partitions that are chosen by an expression of the row engine"));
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

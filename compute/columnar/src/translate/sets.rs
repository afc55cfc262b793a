//! Set-returning functions of a row's values, such as `unnest`, in a select list or in a lateral join.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::{Expr, Node, Plan, ProjectSetItem};
use alluvium_types::Datum;
use alluvium_types::functions::TableFunctionRef;
use arrow::datatypes::SchemaRef;
use datafusion_physical_plan::filter::FilterExec;

use super::by_rows::result_form;
use super::{Output, Physical, Piece, Translator, columns_of, projected, untranslated};
use crate::columns::values::{BYTES, comes_back};
use crate::copies::layout::refused;
use crate::expressions::function::sets;
use crate::operators::flatten::flattened;

/// A call of a set-returning function, and the position and type of its result among the columns of an operator.
struct SetCall<'p> {
    function: &'p TableFunctionRef,
    args: &'p [Expr],
    position: usize,
    of: alluvium_types::DataType,
}

/// Makes an argument of a lateral call read the left row as its input.
fn read_as_input(expr: &mut Expr) {
    if let Expr::Outer { depth: 1, index, data_type } = *expr {
        *expr = Expr::Column { index, data_type };
    }
    expr.for_each_child_mut(&mut read_as_input);
}

impl Translator<'_> {
    /// Translates a select list with one set-returning function.
    pub(super) fn project_set(
        &mut self,
        plan: &Plan,
        input: &Plan,
        items: &[ProjectSetItem],
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        let mut scalars = Vec::new();
        let mut calls = Vec::new();
        for (position, item) in items.iter().enumerate() {
            match item {
                ProjectSetItem::Scalar(expr) => {
                    scalars.extend(wanted.contains(&position).then(|| (position, expr.clone())))
                }
                ProjectSetItem::Set { function, args, .. } => {
                    calls.push(SetCall { function, args, position, of: plan.columns[position].data_type });
                }
            }
        }
        let [call] = &calls[..] else { return Err(refused("several set-returning functions require the row engine")) };
        self.with_set(input, &scalars, call, items.len())
    }

    /// Translates an inner join with a set-returning function of the left row.
    pub(super) fn lateral_set(
        &mut self,
        left: &Plan,
        mut right: &Plan,
        on: Option<&Expr>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        if let Node::Memoize { input, is_volatile: false, .. } = &right.node {
            right = input;
        }
        let (Node::FunctionScan { function, args, ordinality: false }, [result]) = (&right.node, &right.columns[..])
        else {
            return Err(refused("a plan node requires the row engine"));
        };
        let mut args = args.clone();
        args.iter_mut().for_each(read_as_input);
        let position = left.columns.len();
        let mut needed = wanted.clone();
        on.iter().for_each(|on| columns_of(on, &mut needed));
        let passed =
            |index: &usize| (*index, Expr::Column { index: *index, data_type: left.columns[*index].data_type });
        let scalars: Vec<_> = needed.range(..position).map(passed).collect();
        let piece = self.with_set(
            left,
            &scalars,
            &SetCall { function, args: &args, position, of: result.data_type },
            position + 1,
        )?;
        let Some(on) = on else { return Ok(piece) };
        let predicate = self.expr(on, &piece.outputs, &piece.operator.schema())?;
        Ok(Piece { operator: Arc::new(FilterExec::try_new(predicate, piece.operator).map_err(untranslated)?), ..piece })
    }

    /// Returns a row for each result of a call. `scalars` are the others of its `width` columns that are needed.
    fn with_set(&mut self, input: &Plan, scalars: &[(usize, Expr)], call: &SetCall<'_>, width: usize) -> Result<Piece> {
        let mut needed = BTreeSet::new();
        scalars.iter().map(|(_, expr)| expr).chain(call.args).for_each(|expr| columns_of(expr, &mut needed));
        let piece = self.node(input, &needed)?;
        let schema = piece.operator.schema();
        let results = scalars.iter().map(|(position, expr)| Ok((*position, self.expr(expr, &piece.outputs, &schema)?)));
        let mut results = results.collect::<Result<Vec<_>>>()?;
        results.push((call.position, self.lists(call, &piece.outputs, &schema)?));
        let piece = projected(piece.operator, results, width)?;
        Ok(Piece { operator: flattened(piece.operator), ..piece })
    }

    /// Translates a call to the list of its results for each row.
    fn lists(&self, call: &SetCall<'_>, outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        let SetCall { function, args, of, .. } = *call;
        let unsupported = || refused(format!("function {} requires the row engine", function.name()));
        if !function.may_run_apart() || function.columns().len() != 1 || args.is_empty() || of.is_record() {
            return Err(unsupported());
        }
        // The split of a text needs no array in between.
        let split = match (function.name(), args) {
            ("unnest", [Expr::Call { function, args, .. }])
                if function.is_builtin() && function.name() == "string_to_array" =>
            {
                args
            }
            ("string_to_table", _) => args,
            _ => &[][..],
        };
        if let [text, separator] = split
            && let Some(Datum::Text(separator)) = self.known(separator)
            && let text = self.operand(text, outputs, schema)?
            && text.is_plain_text()
        {
            return Ok(sets::fields(text.expr, &separator));
        }
        let mut arguments = Vec::new();
        for operand in self.operands(args, outputs, schema)? {
            if !comes_back(operand.of) && operand.form != BYTES || operand.of.custom != 0 {
                return Err(unsupported());
            }
            arguments.push((operand.expr, operand.of));
        }
        self.has_row_work.set(true);
        Ok(sets::by_rows(function.clone(), arguments, result_form(of)?, self.eval()))
    }
}

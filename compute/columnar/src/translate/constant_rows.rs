//! VALUES and built-in set-returning functions, such as the series of days that a table is joined with.
//!
//! The row engine computes their rows before the operators start.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_executor::{ExecContext, Execution, Prepared};
use alluvium_planner::plan::Plan;
use alluvium_types::Row;
use alluvium_types::value::hash::row_bytes;
use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::datatypes::{Field, Schema};
use datafusion_physical_plan::empty::EmptyExec;
use futures::{StreamExt, stream};

use super::by_rows::result_form;
use super::{Output, Piece, Source, Translator, reads_outer_cte, untranslated};
use crate::columns::forms::narrowed;
use crate::columns::values::{BYTES, Builder};
use crate::copies::layout::refused;
use crate::execution::part::withheld;
use crate::operators::streaming::StreamingExec;

/// The maximum number of constant rows. With more rows, or larger ones, the subplan runs in the row engine.
const MAX_ROWS: usize = 1 << 16;
const MAX_BYTES: usize = 16 << 20;
const TOO_MANY: &str = "VALUES or a function has too many rows";

fn rows_of(plan: &Plan, context: &ExecContext) -> Result<Vec<Row>> {
    let prepared = Arc::new(Prepared::new(Arc::new(plan.clone()), &context.eval)?);
    let mut execution = Execution::open(&prepared, context.clone())?;
    let mut rows = Vec::new();
    let mut row = Row::new();
    let mut bytes = 0;
    while execution.next(&mut row).map_err(|error| withheld(error.state()))? {
        bytes += row_bytes(&row);
        if rows.len() == MAX_ROWS || bytes > MAX_BYTES {
            return Err(refused(TOO_MANY));
        }
        rows.push(std::mem::take(&mut row));
    }
    Ok(rows)
}

impl Translator<'_> {
    pub(super) fn constant_rows(&self, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Piece> {
        let rows = match &self.source {
            _ if reads_outer_cte(plan) => return Err(refused("a subquery that reads a CTE")),
            _ if plan.rows > MAX_ROWS as f64 => return Err(refused(TOO_MANY)),
            Source::Nothing => Vec::new(),
            Source::Tables { context, .. } => rows_of(plan, context)?,
        };
        let mut fields = Vec::new();
        let mut arrays = Vec::new();
        let mut outputs = vec![Output::Left; plan.columns.len()];
        for index in wanted.iter().copied() {
            let of = plan.columns[index].data_type;
            result_form(of)?;
            let mut values = Builder::new(&BYTES);
            rows.iter()
                .try_for_each(|row| values.push(&row[index]))
                .map_err(|_| refused("a value has no columnar representation"))?;
            let array = narrowed(values.finish(), of);
            outputs[index] = Output::Column(arrays.len());
            fields.push(Field::new(format!("v{index}"), array.data_type().clone(), true));
            arrays.push(array);
        }
        let schema = Arc::new(Schema::new(fields));
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        let batch = RecordBatch::try_new_with_options(schema.clone(), arrays, &options)
            .map_err(|error| untranslated(error.into()))?;
        let nothing = Arc::new(EmptyExec::new(schema.clone()));
        let operator = StreamingExec::over("ValuesExec", nothing, schema, move |_, _, _| {
            stream::iter([Ok(batch.clone())]).boxed()
        });
        Ok(Piece { operator, outputs })
    }
}

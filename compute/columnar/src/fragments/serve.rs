//! Runs a fragment of a query that another compute runs.

use alluvium_base::error::{Result, SqlError};
use alluvium_executor::ExecContext;
use alluvium_executor::engine::FragmentBatches;
use alluvium_storage::Lsn;

use super::{Request, encode_batch};
use crate::Columnar;
use crate::copies::layout::refused;
use crate::execution::part::Batches;
use crate::execution::yielding::with_yields;
use crate::operators::join_filters::push_down;
use crate::translate::{Source, Translator};

/// Starts the requested fragment. Fails at once if a table's columns are not in memory. They will then be available for
/// a later query.
pub(crate) fn serve(
    engine: &Columnar,
    request: &[u8],
    open: &dyn Fn(u32, Lsn) -> Result<ExecContext>,
) -> Result<FragmentBatches> {
    let (asked, context) = Request::read(request, |snapshot| {
        let context = open(snapshot.database, snapshot.lsn)?;
        Ok((context.catalog.clone(), context))
    })?;
    let Columnar { tables, workers, .. } = engine;
    let mut tried = Translator::new(Source::Nothing, workers.partitions);
    tried.fragment(&asked.plan, &asked.wanted, asked.range.clone())?;
    let mut is_ready = true;
    for (table, columns) in &tried.reads {
        is_ready &= tables.prepare(table, columns, &context)?;
    }
    if !is_ready {
        return Err(refused("its columnar copy is being built"));
    }
    let source = Source::Tables { tables, context: &context, waits: false, workers: None };
    let mut translator = Translator::new(source, workers.partitions);
    let operators = translator.fragment(&asked.plan, &asked.wanted, asked.range)?;
    let failed =
        |error: &dyn std::fmt::Display| SqlError::internal(format!("a part of a distributed query failed: {error}"));
    let operators = push_down(operators).and_then(with_yields).map_err(|error| failed(&error))?;
    let mut batches = Batches::start(operators, &translator, workers, &context);
    Ok(Box::new(std::iter::from_fn(move || {
        let batch = batches.next().transpose()?;
        Some(batch.and_then(|batch| encode_batch(&batch).map_err(|error| failed(&error))))
    })))
}

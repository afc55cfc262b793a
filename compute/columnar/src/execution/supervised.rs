//! Supervision of a running part: its memory counts against the limit of statements, and it stops when its query has ended.
//!
//! A part has an [`Interrupt`] of its own. Beyond the limit it therefore fails alone, and the row engine, which holds one row at a time,
//! takes over. The allocator counts what its tasks allocate. Arrays of views can also stand for much more than they hold, because many
//! rows may point to one long value; [`reserve_copy`] asks for that memory before an operator copies them.

use std::any::Any;
use std::sync::Arc;

use alluvium_base::error::SqlError;
use alluvium_base::memory::{self, Reserved};
use alluvium_base::store::Interrupt;
use alluvium_base::supervision;
use arrow::array::{Array, ArrayRef, AsArray, GenericListArray, OffsetSizeTrait};
use arrow::datatypes::DataType;
use datafusion_common::{DataFusionError, Result};
use datafusion_common_runtime::{JoinSetTracer, set_join_set_tracer};
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::columns::values::compacted;
use crate::copies::segment::SEGMENT_BYTES;
use crate::expressions::function::{Function, Physical};

/// The views of a computed key are copied beyond this size.
const SMALL_KEY_BYTES: usize = 64 << 10;

tokio::task_local! {
    /// The interrupt of the part that the running task belongs to.
    static PART: Arc<Interrupt>;
}

/// Runs a task for the part of `interrupt`, and so the tasks that its operators spawn.
pub(crate) async fn supervised<T>(interrupt: Arc<Interrupt>, task: impl Future<Output = T>) -> T {
    let mut task = std::pin::pin!(PART.scope(interrupt.clone(), task));
    std::future::poll_fn(|context| step(&interrupt, || task.as_mut().poll(context))).await
}

/// Runs work for a part on a thread of the engine.
fn step<T>(part: &Interrupt, work: impl FnOnce() -> T) -> T {
    supervision::supervise(part, || match part.worker_cpu.get() {
        Some(meter) => meter.measure(work),
        None => work(),
    })
}

/// Has DataFusion's tasks inherit the part of the task that spawns them.
pub(crate) fn supervise_spawned_tasks() {
    // It fails only if an earlier engine of this process has set it.
    let _ = set_join_set_tracer(&Inherit);
}

struct Inherit;

type Outcome = Box<dyn Any + Send>;

impl JoinSetTracer for Inherit {
    fn trace_future(&self, task: BoxFuture<'static, Outcome>) -> BoxFuture<'static, Outcome> {
        match PART.try_with(Arc::clone) {
            Ok(interrupt) => supervised(interrupt, task).boxed(),
            Err(_) => task,
        }
    }

    fn trace_block(&self, work: Box<dyn FnOnce() -> Outcome + Send>) -> Box<dyn FnOnce() -> Outcome + Send> {
        match PART.try_with(Arc::clone) {
            Ok(interrupt) => Box::new(move || step(&interrupt, work)),
            Err(_) => work,
        }
    }
}

pub(crate) fn external(error: SqlError) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Fails if the part has ended or is beyond the memory limit.
#[inline]
pub(crate) fn poll() -> Result<()> {
    supervision::poll().map_err(external)
}

/// [`poll`], and a reservation for copying each value of the arrays into a buffer that doubles. The first 16 MiB need no reservation.
pub(crate) fn reserve_copy(arrays: &[ArrayRef]) -> Result<Reserved> {
    poll()?;
    let own_bytes = |array: &ArrayRef| array.len() * array.data_type().primitive_width().unwrap_or(size_of::<u128>());
    let bytes: usize = arrays.iter().map(|array| own_bytes(array) + viewed_bytes(array)).sum();
    memory::reserve(2 * bytes.saturating_sub(SEGMENT_BYTES)).map_err(external)
}

/// The bytes that an array's views point to, counted once for each view.
pub(crate) fn viewed_bytes(array: &ArrayRef) -> usize {
    match array.data_type() {
        DataType::Utf8View if !array.as_string_view().data_buffers().is_empty() => {
            array.as_string_view().total_buffer_bytes_used()
        }
        DataType::BinaryView if !array.as_binary_view().data_buffers().is_empty() => {
            array.as_binary_view().total_buffer_bytes_used()
        }
        DataType::List(_) => viewed_bytes(&elements(array.as_list::<i32>())),
        DataType::LargeList(_) => viewed_bytes(&elements(array.as_list::<i64>())),
        DataType::Struct(_) => array.as_struct().columns().iter().map(viewed_bytes).sum(),
        _ => 0,
    }
}

/// The elements of these lists, which may be a slice of many more.
fn elements<O: OffsetSizeTrait>(lists: &GenericListArray<O>) -> ArrayRef {
    let [start, end] = [0, lists.len()].map(|row| lists.value_offsets()[row].as_usize());
    lists.values().slice(start, end - start)
}

/// A computed key of groups, whose values are copied so that they count. An aggregate copies all of its keys in one step, and any
/// number of them may point to the same values.
pub(crate) fn counted_key(key: Physical, of: DataType) -> Physical {
    Function::total("counted", vec![key], of, |arrays| match viewed_bytes(&arrays[0]) {
        ..SMALL_KEY_BYTES => Ok(arrays[0].clone()),
        _ => Ok(compacted(arrays[0].clone())),
    })
}

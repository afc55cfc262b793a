//! Supervision of a running part: its memory counts against the limit of statements, and it stops when its query has ended.
//!
//! A part has an interrupt and a memory account of its own. Beyond the limit it therefore fails alone, and the row engine, which holds one row at a time,
//! takes over. The allocator counts what its tasks allocate. Arrays of views can also stand for much more than they hold, because many
//! rows may point to one long value; [`reserve_copy`] asks for that memory before an operator copies them.

use alluvium_base::error::SqlError;
use alluvium_base::memory::{self, Reserved};
use alluvium_base::supervision;
use arrow::array::{Array, ArrayRef, AsArray, GenericListArray, OffsetSizeTrait};
use arrow::datatypes::DataType;
use datafusion_common::{DataFusionError, Result};

use crate::columns::values::compacted;
use crate::copies::segment::SEGMENT_BYTES;
use crate::expressions::function::{Function, Physical};

/// The size above which the data behind the Arrow views of a computed key is copied.
const SMALL_KEY_BYTES: usize = 64 << 10;

pub(crate) fn external(error: SqlError) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Fails if the running columnar subplan has been stopped or exceeds its memory limit.
#[inline]
pub(crate) fn poll() -> Result<()> {
    supervision::poll().map_err(external)
}

/// Calls [`poll`], and reserves memory for copying each value of the arrays into a buffer that grows by doubling. The
/// first 16 MiB need no reservation.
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

/// Wraps a computed grouping key so that its values are copied and count against the memory limit. An aggregate copies
/// all of its keys in one step, and any number of them may point to the same values.
pub(crate) fn counted_key(key: Physical, of: DataType) -> Physical {
    Function::total("counted", vec![key], of, |arrays| match viewed_bytes(&arrays[0]) {
        ..SMALL_KEY_BYTES => Ok(arrays[0].clone()),
        _ => Ok(compacted(arrays[0].clone())),
    })
}

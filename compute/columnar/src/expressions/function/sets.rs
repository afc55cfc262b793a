//! Kernels for set-returning functions. Each gives the list of a row's results, which [`crate::operators::flatten`] turns into rows.

use std::sync::Arc;

use alluvium_types::functions::strings::text_parts::Needle;
use alluvium_types::functions::{EvalContext, TableFunctionRef};
use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringViewBuilder};
use arrow::buffer::OffsetBuffer;
use arrow::datatypes::{DataType, Field};
use datafusion_common::Result;

use super::{Function, MAX_BATCH_BYTES, Physical, failure, no_result};
use crate::columns::values::{Builder, datum};
use crate::execution::supervised::poll;

/// The memory that an element takes besides its bytes.
const ELEMENT_BYTES: usize = size_of::<u128>();

fn list_of(element: &DataType) -> DataType {
    DataType::new_list(element.clone(), true)
}

fn lists(lengths: Vec<usize>, elements: ArrayRef) -> Result<ArrayRef> {
    let field = Arc::new(Field::new_list_field(elements.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), elements, None)?))
}

/// Adds the size of an element to that of a batch. The row engine takes over from a large batch, because it makes one row at a time.
fn count(batch_bytes: &mut usize, bytes: usize) -> Result<()> {
    *batch_bytes += ELEMENT_BYTES + bytes;
    if *batch_bytes > MAX_BATCH_BYTES { Err(no_result().into()) } else { poll() }
}

/// The parts of each text between a separator.
pub(crate) fn fields(text: Physical, separator: &str) -> Physical {
    let name = format!("fields between {separator:?}");
    let separator = Needle::kept(separator);
    Function::nullable(name, vec![text], list_of(&DataType::Utf8View), move |arrays| {
        let mut elements = StringViewBuilder::with_capacity(arrays[0].len());
        let mut lengths = Vec::with_capacity(arrays[0].len());
        let mut bytes = 0;
        for text in arrays[0].as_string_view() {
            let mut length = 0;
            for field in separator.fields(text.unwrap_or_default()) {
                count(&mut bytes, field.len())?;
                elements.append_value(field);
                length += 1;
            }
            lengths.push(length);
        }
        lists(lengths, Arc::new(elements.finish()))
    })
}

/// The results of any built-in function that returns one column and reads only its arguments, by the row engine's code.
pub(crate) fn by_rows(
    function: TableFunctionRef,
    arguments: Vec<(Physical, alluvium_types::DataType)>,
    element: DataType,
    eval: Arc<EvalContext>,
) -> Physical {
    let (arguments, types): (Vec<_>, Vec<_>) = arguments.into_iter().unzip();
    let name = format!("rows of {} {types:?}", function.name());
    Function::nullable(name, arguments, list_of(&element), move |arrays| {
        let mut elements = Builder::new(&element);
        let mut lengths = vec![0; arrays[0].len()];
        let mut values = Vec::with_capacity(arrays.len());
        let mut bytes = 0;
        for (row, length) in lengths.iter_mut().enumerate() {
            poll()?;
            values.clear();
            for (array, of) in arrays.iter().zip(&types) {
                values.push(datum(array, row, *of).ok_or_else(no_result)?);
            }
            for result in function.open(&eval, &values).map_err(failure)? {
                let [value] = &result.map_err(failure)?[..] else { return Err(no_result().into()) };
                count(&mut bytes, value.heap_bytes())?;
                elements.push(value).map_err(|_| no_result())?;
                *length += 1;
            }
        }
        lists(lengths, elements.finish())
    })
}

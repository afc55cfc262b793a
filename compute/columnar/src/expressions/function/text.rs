//! Kernels for text. Most are the [`PreparedFunction`]s of the row engine, which state a function's meaning for both engines.

use core::fmt::NumBuffer;
use std::sync::Arc;

use alluvium_types::functions::PreparedFunction;
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, StringViewArray, StringViewBuilder};
use arrow::compute::kernels::concat_elements::concat_elements_string_view_array;
use arrow::datatypes::{DataType, Int64Type};
use datafusion_common::{Result, internal_err};

use super::{Function, MAX_BATCH_BYTES, Physical, failure, no_result};
use crate::execution::supervised::{poll, viewed_bytes};
use crate::expressions::memo::{Memo, by_distinct_views};

/// Calls a prepared function on each text. Returns `None` unless the function borrows its argument. The results of a costly one are kept
/// from one batch to the next.
pub(crate) fn prepared(function: PreparedFunction, text: Physical, is_costly: bool) -> Option<Physical> {
    let result = match function {
        PreparedFunction::Part(_) | PreparedFunction::Rewrite(_) => DataType::Utf8View,
        PreparedFunction::Test(_) => DataType::Boolean,
        PreparedFunction::Position(_) => DataType::Int32,
        PreparedFunction::Float(_) | PreparedFunction::Value(_) => return None,
    };
    let function = Box::new(function);
    // Two functions may have the same name and constants, and differ in their collation.
    let name = format!("prepared function {:p}", &*function);
    let memo = Memo::default();
    Some(Function::scanning(name, vec![text], result, move |arrays| {
        let compute = |arrays: &[ArrayRef]| apply(&function, arrays[0].as_string_view());
        if is_costly { memo.results(arrays, compute) } else { by_distinct_views(arrays, compute) }
    }))
}

fn apply(function: &PreparedFunction, texts: &StringViewArray) -> Result<ArrayRef> {
    fn each<'t, T, A: FromIterator<Option<T>>>(
        texts: &'t StringViewArray,
        call: impl Fn(&'t str) -> alluvium_base::error::Result<T>,
    ) -> Result<A> {
        texts.iter().map(|text| text.map(&call).transpose().map_err(failure)).collect()
    }
    let mut built = StringViewBuilder::with_capacity(texts.len());
    match function {
        PreparedFunction::Test(test) => return Ok(Arc::new(each::<_, BooleanArray>(texts, test)?)),
        PreparedFunction::Position(position) => return Ok(Arc::new(each::<_, Int32Array>(texts, position)?)),
        PreparedFunction::Part(part) => {
            for text in texts {
                built.append_option(text.map_or(Ok(None), part).map_err(failure)?);
            }
        }
        PreparedFunction::Rewrite(rewrite) => {
            let mut out = String::new();
            let mut bytes = 0;
            for text in texts {
                poll()?;
                out.clear();
                let text = text.map(|text| rewrite(text, &mut out)).transpose().map_err(failure)?;
                bytes += out.len();
                if bytes > MAX_BATCH_BYTES {
                    return Err(no_result().into());
                }
                built.append_option(text.map(|()| &out));
            }
        }
        PreparedFunction::Float(_) | PreparedFunction::Value(_) => {
            return internal_err!("a function of values is applied to texts");
        }
    }
    Ok(Arc::new(built.finish()))
}

/// `||` of two texts.
pub(crate) fn concatenation(both: Vec<Physical>) -> Physical {
    Function::total("concatenation", both, DataType::Utf8View, |arrays| {
        if arrays.iter().map(viewed_bytes).sum::<usize>() > MAX_BATCH_BYTES {
            return Err(no_result().into());
        }
        Ok(Arc::new(concat_elements_string_view_array(arrays[0].as_string_view(), arrays[1].as_string_view())?))
    })
}

/// The cast of a `bigint` to text.
pub(crate) fn of_integer(value: Physical) -> Physical {
    Function::total("integer to text", vec![value], DataType::Utf8View, |arrays| {
        let mut texts = StringViewBuilder::with_capacity(arrays[0].len());
        let mut digits = NumBuffer::new();
        for value in arrays[0].as_primitive::<Int64Type>() {
            texts.append_option(value.map(|value| value.format_into(&mut digits)));
        }
        Ok(Arc::new(texts.finish()))
    })
}

/// The code of the first character, or 0.
pub(crate) fn ascii(text: Physical) -> Physical {
    Function::total("ascii", vec![text], DataType::Int32, |arrays| {
        let code = |text: &str| text.chars().next().map_or(0, |first| first as i32);
        Ok(Arc::new(arrays[0].as_string_view().iter().map(|text| text.map(code)).collect::<Int32Array>()))
    })
}

/// The number of characters.
pub(crate) fn length(text: Physical) -> Physical {
    Function::total("length", vec![text], DataType::Int32, |arrays| {
        let count = |text: &str| if text.is_ascii() { text.len() } else { text.chars().count() };
        Ok(Arc::new(Int32Array::from_unary(arrays[0].as_string_view(), |text| count(text) as i32)))
    })
}

/// The number of bytes.
pub(crate) fn octet_length(text: Physical) -> Physical {
    Function::total("octet_length", vec![text], DataType::Int32, |arrays| {
        Ok(Arc::new(Int32Array::from_unary(arrays[0].as_string_view(), |text| text.len() as i32)))
    })
}

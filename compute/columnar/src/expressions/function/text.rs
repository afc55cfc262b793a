//! Kernels for text.

use std::sync::Arc;

use arrow::array::{AsArray, Int32Array, StringViewArray};
use arrow::datatypes::DataType;

use super::{Function, Physical};

fn part(text: &str, skipped: usize, length: usize) -> &str {
    let from = text.char_indices().nth(skipped).map_or(text.len(), |(at, _)| at);
    let rest = &text[from..];
    rest.char_indices().nth(length).map_or(rest, |(at, _)| &rest[..at])
}

/// At most `length` characters, after the first `skipped`.
pub(crate) fn substring(text: Physical, skipped: usize, length: usize) -> Physical {
    Function::total(format!("substring {skipped} {length}"), vec![text], DataType::Utf8View, move |arrays| {
        let texts = arrays[0].as_string_view().iter();
        Ok(Arc::new(texts.map(|text| text.map(|text| part(text, skipped, length))).collect::<StringViewArray>()))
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

#[cfg(test)]
mod tests {
    #[test]
    fn parts_of_texts_are_counted_in_characters() {
        for (skipped, length, expected) in [(0, 2, "hé"), (1, 1, "é"), (3, 9, "lo"), (5, 1, ""), (9, 9, ""), (0, 0, "")]
        {
            assert_eq!(super::part("héllo", skipped, length), expected, "{skipped} {length}");
        }
    }
}

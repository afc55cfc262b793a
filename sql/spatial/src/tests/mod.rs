//! Tests of the whole crate, through its public functions.

mod answers;
mod extents;
mod hostile;
mod values;

/// Returns the stored form of a text.
fn shape(text: &str) -> Vec<u8> {
    crate::formats::input(text).unwrap()
}

//! Tests of segment files.

mod encryption_tests;
mod recycling_tests;
pub(crate) mod segment_change_tests;
pub(crate) mod segment_size_tests;
pub(crate) mod segment_tests;

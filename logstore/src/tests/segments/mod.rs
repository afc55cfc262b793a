//! Tests of segment files.

pub(crate) mod segment_change_tests;
pub(crate) mod segment_size_tests;
pub(crate) mod segment_tests;

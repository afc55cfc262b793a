//! Operators over plans built by hand; the golden scripts test them from SQL.

mod allocations;
pub(crate) mod bed;
mod dml;
mod draining;
mod hash_tables;
mod index_ranges;
mod joins;
mod output;
mod queries;
mod rewinding;
mod sort_keys;
mod spilling;
mod stored_rows;
mod streaming;
mod unread_rows;

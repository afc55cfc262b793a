//! Rows of the catalog tree, and the counters stored in it.

pub(crate) mod abandoned_states;
pub(crate) mod catalog_oids;
pub(crate) mod counter;
pub(crate) mod datum_codec;
pub mod large_object;
pub mod ledger;
mod number_block;
pub mod object;
pub mod oid_cycle;
pub(crate) mod row_history;
pub(crate) mod statistics;
pub mod transaction_number;

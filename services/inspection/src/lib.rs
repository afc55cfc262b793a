//! Inspection of a running server: the consistency check `alluvium_check`, and the sessions, locks and sizes that the console shows.
//!
//! Nothing in this crate writes to the store.

mod check;
mod overview;

pub use check::InspectionService;
pub use overview::{
    IndexSize, NamedLock, RunningStatement, TableSize, TableStructure, database_names, named_locks, relation_trees,
    running_statements, table_sizes, table_structure,
};

//! Inspection of a running server: the sessions, locks and sizes that the console shows.
//!
//! Nothing in this crate writes to the store. It answers no SQL, so it registers no service.

mod overview;

pub use overview::{
    IndexSize, NamedLock, RunningStatement, TableSize, TableStructure, database_names, named_locks, relation_trees,
    running_statements, table_sizes, table_structure,
};

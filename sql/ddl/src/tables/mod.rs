//! DDL of tables and their columns.

mod action_order;
pub(crate) mod alter_column;
pub(crate) mod alter_relation;
pub(crate) mod alter_table;
pub(crate) mod create_table;
pub(crate) mod create_table_as;
pub(crate) mod generated;
pub(crate) mod hierarchy;
mod in_use;
pub(crate) mod ledger;
pub(crate) mod like;
pub(crate) mod lock_level;
pub(crate) mod options;
pub(crate) mod recluster;
pub(crate) mod reencode;
pub(crate) mod relabel;
pub(crate) mod retyped;
mod storage_key;
pub(crate) mod temporary;
pub(crate) mod truncate;
pub(crate) mod tuning;
pub(crate) mod typed_table;

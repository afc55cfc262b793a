//! The records that a server keeps about the work of its sessions. Sessions write them, and system views and the console read them.
//!
//! | module | records | shown by |
//! |---|---|---|
//! | [`activity`] | the connected sessions | `pg_stat_activity` |
//! | [`audit`] | logins and DDL | the audit log |
//! | [`copies`] | the running COPY statements | `pg_stat_progress_copy` |
//! | [`locks`] | the locks of the store | `pg_locks` |
//! | [`plan_history`] | the plans with which statements have run | `alluvium_statement_plans` |
//! | [`roster`] | the sessions of gateways, including the parked ones | `pg_stat_activity` |
//! | [`statement_statistics`] | the executions of statements | `pg_stat_statements` |
//! | [`usage`] | the use of tables, indexes and databases | `pg_stat_user_tables` and related views |
//!
//! # Invariants
//!
//! - The statistics are kept only in memory. They begin at zero when the compute starts.
//! - The records of statements and plans have a bounded size, and one role cannot evict all records of another ([`fair_share`]).
//! - **Absent:** sessions and privileges. The caller decides which records a role may read or reset.

pub mod activity;
pub mod audit;
pub mod copies;
pub mod fair_share;
pub mod locks;
pub mod plan_history;
pub mod roster;
pub mod statement_statistics;
pub mod usage;

//! Answers, plans and isolation, compared with PostgreSQL and between the engines.

pub(crate) mod analytic;
pub(crate) mod as_of;
pub(crate) mod budgets;
pub(crate) mod columnar;
pub(crate) mod columnar_parts;
pub(crate) mod crossing;
pub(crate) mod differential;
pub(crate) mod interleavings;
pub(crate) mod isolation;
mod locales;
pub(crate) mod lock_oracle;
pub(crate) mod migrations;
pub(crate) mod operator_classes;
pub(crate) mod options;
pub(crate) mod parquet;
pub(crate) mod patterns;
pub(crate) mod plan_oracle;
pub(crate) mod privileges;
pub(crate) mod query_forms;
pub(crate) mod queued_locks;
mod replay;
pub(crate) mod routines;
pub(crate) mod schema_changes;
pub(crate) mod surface;
pub(crate) mod threads;
pub(crate) mod time_zones;
pub(crate) mod work_oracle;

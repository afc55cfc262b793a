//! DDL of views and materialized views.

pub(crate) mod materialized_view;
pub(crate) mod refresh_changes;
pub(crate) mod view;

//! Prepared statements, their plans, and the cache through which sessions share them. The runner makes the plans.

pub(crate) mod adapted;
pub(crate) mod cache;
pub(crate) mod carried;
pub(crate) mod decision;
pub(crate) mod forwarding;
pub(crate) mod kinds;
pub(crate) mod named;
pub(crate) mod nested_statement;
pub(crate) mod prepared;
pub(crate) mod templates;
pub(crate) mod validated;
pub(crate) mod variants;

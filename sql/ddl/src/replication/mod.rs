//! Publications and subscriptions.

mod capture;
mod members;
mod options;
pub(crate) mod publication;
mod row_filter;
pub(crate) mod statements;
pub(crate) mod subscription;

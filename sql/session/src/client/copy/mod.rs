//! The COPY statement.

mod attempts;
pub(crate) mod export;
pub(crate) mod from;
pub(crate) mod ledger;
pub(crate) mod new_files;
mod stores;
mod to;

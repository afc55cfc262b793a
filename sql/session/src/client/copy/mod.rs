//! The COPY statement.

pub(crate) mod export;
pub(crate) mod from;
pub(crate) mod ledger;
pub(crate) mod new_files;
mod stores;
mod to;

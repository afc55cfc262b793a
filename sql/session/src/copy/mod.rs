//! The COPY statement.

mod attempts;
pub(crate) mod export;
pub(crate) mod from;
pub(crate) mod ledger;
pub(crate) mod new_files;
pub(crate) mod progress;
pub(crate) mod stores;
pub(crate) mod to;

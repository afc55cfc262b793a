//! The compute's side of the log: group commit, shipping, and the checks that it may still write.

pub(crate) mod contact;
pub(crate) mod group_commit;
mod in_flight;
pub(crate) mod load_window;
pub(crate) mod lone_session;
pub(crate) mod receipts;
pub(crate) mod shipper;

//! The parts of a session that lie beyond values, and the contexts that expose them.
//!
//! `sql/types` cannot name these traits, so none of its functions can ask for a role. A context that lacks a part answers with the
//! one error of `ValueContext`: planning has no snapshot, a forwarded query has no session, and a stored expression has neither,
//! nor a role.

mod access;
mod contexts;
mod dispatch;
mod information;

pub use access::{CatalogAccess, SessionAccess, SnapshotAccess};
pub use contexts::{CatalogContext, ReachesCatalog, ReachesSession, SnapshotContext};
pub use dispatch::dispatcher_for;
pub use information::SystemInformation;

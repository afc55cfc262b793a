//! The features that keep state in a session. Each is a type that owns its state, and knows nothing of the session that holds it.
//!
//! `sql/session/src/context/lifecycle.rs` tells them of commits, rollbacks, savepoints and the end of the session.

pub(crate) mod advisory_locks;
pub(crate) mod cursors;
pub(crate) mod exported_snapshots;
pub(crate) mod notices;
pub(crate) mod portal;
pub(crate) mod portals;
pub(crate) mod settings;

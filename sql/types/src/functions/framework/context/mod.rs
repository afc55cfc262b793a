//! The contexts in which functions are evaluated.
//!
//! A body gets one of four contexts, and the type of that context is its [`Reach`](super::reach::Reach):
//!
//! | reach | the body gets | the body is in |
//! |---|---|---|
//! | `Values` | [`ValueContext`] | this crate, as a function pointer |
//! | `Catalog` | `CatalogContext` | `sql/catalog/src/functions/role_functions.rs` |
//! | `Snapshot` | `SnapshotContext` | `sql/catalog/src/functions/queries/` |
//! | `Session` | the session, and [`EvalContext`] | `sql/session/src/functions/`, or a service |
//!
//! A statement holds an [`EvalContext`]. The narrower contexts are references into it, so a call copies nothing.

mod eval;
mod held_types;
mod lookups;
mod values;

pub use eval::{Dispatcher, EvalContext};
pub use held_types::HeldTypes;
pub use lookups::{Lookups, ValueSetting, VectorSettings};
pub use values::ValueContext;

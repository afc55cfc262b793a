//! Descriptions of stored objects and of their failures, for components that have no access to an object store.
//!
//! The stores themselves are in `storage/objects`.

pub mod finding;

mod error;
mod foreign;
mod handle;

pub use error::ObjectError;
pub use finding::{Finding, FindingSink};
pub use foreign::ForeignObject;
pub use handle::StoreHandle;

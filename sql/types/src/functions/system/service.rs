//! [`ServiceRequest`]: the way from a built-in function or a system view to the service that implements it.
//!
//! The signatures and the OIDs of built-in objects are the same on every server, so they are declared in this crate and in the catalog.
//! Their implementations may be in a service, which is a crate above the session. The service registers a handler for each type of
//! request, and the session passes requests on without knowing their types.

use std::any::Any;

use alluvium_base::error::Result;

/// A request that a service of the server answers.
pub trait ServiceRequest: Any {
    /// The type of the answer.
    type Answer: Any;

    /// Returns the fallback result for a server that does not have the service. A context without a session fails instead.
    fn without_service() -> Result<Self::Answer>;
}

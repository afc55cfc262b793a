//! [`Attached`]: the result of a gateway's start-up, which the port hands to the connection.

use std::sync::Arc;
use std::time::Duration;

use alluvium_protocol::gateway::Resume;

use super::attachments::Handle;
use super::card::Issuer;
use super::seal::Sealer;
use crate::branches::Hosted;

/// The things that a connection needs to serve a gateway.
pub(crate) struct Attached {
    pub handle: Arc<Handle>,
    pub sealer: Sealer,
    pub resume: Option<Resume>,
    pub park_after: Duration,
    pub hosted: Option<Arc<Hosted>>,
    /// The source of the session's cards, if it is in the roster.
    pub issuer: Option<Issuer>,
    /// Whether the roster could not take the session, which must therefore stay on this compute.
    pub is_unlisted: bool,
}

//! Operations on instances. An operation is stored with its result before it takes effect, so that any reader can complete it:
//! it survives the process that began it.
//!
//! ```text
//!   written ──► instance changed ──► nodes follow ──► ended: done, or failed with a reason
//!          any reader goes on from here     any reader sees this and notes the end
//! ```

use serde::{Deserialize, Serialize};

use crate::health::actor::Actor;
use crate::instances::record::{Instance, OrderKind};

/// The reason why a request was refused, classified by what the caller can do about it. The names are those of gRPC's
/// status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum RefusalKind {
    /// The request is invalid, and must be changed.
    InvalidArgument,
    /// The object does not exist.
    NotFound,
    /// The object already exists.
    AlreadyExists,
    /// Bring the cluster into another state first.
    FailedPrecondition,
    /// A concurrent change came first: read again and retry.
    Aborted,
    /// The change takes effect, but has not done so in time.
    DeadlineExceeded,
    /// Try again later.
    Unavailable,
    /// Tell the operator.
    Internal,
}

/// The reason why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub kind: RefusalKind,
    /// A human-readable description.
    pub message: String,
}

impl Refusal {
    /// Creates a refusal of this kind with a message.
    pub fn new(kind: RefusalKind, message: impl Into<String>) -> Refusal {
        Refusal { kind, message: message.into() }
    }
}

/// The kind of operation on an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Verb {
    Create,
    Update,
    Delete,
    /// A standby takes over; transactions in progress may end first.
    Switchover,
    /// A standby takes over at once.
    Failover,
    /// All nodes restart.
    Restart,
    /// A node ends as if its machine had died.
    InjectFault,
}

impl Verb {
    /// The order sent to nodes; `None` if they need none.
    pub fn order(self) -> Option<OrderKind> {
        match self {
            Verb::Create | Verb::Update | Verb::Delete => None,
            Verb::Switchover => Some(OrderKind::Drain),
            Verb::Failover => Some(OrderKind::Yield),
            Verb::Restart => Some(OrderKind::Restart),
            Verb::InjectFault => Some(OrderKind::Crash),
        }
    }
}

/// A change that is asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    pub verb: Verb,
    /// The instance, by its id.
    pub instance: String,
    /// The desired state, for a creation or an update. Its `order`, `changed_by` and times are ignored.
    pub wanted: Option<Instance>,
    /// The version of the instance that the caller has seen. The request is refused if the current version differs.
    pub etag: Option<String>,
    /// The caller's idempotency key. A repeated request with the same key is the same operation.
    pub request_id: Option<String>,
    /// The node into which a fault is injected. `None` means the primary, or the first node of a read pool.
    pub node: Option<String>,
}

/// A change to an instance that is in progress or has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The name of the operation.
    pub id: String,
    pub verb: Verb,
    /// The instance that the operation changes.
    pub instance: String,
    /// The target state; `None` for a deletion.
    pub wanted: Option<Instance>,
    /// The version of the instance that the operation changes, or `None` if the instance did not exist.
    pub base: Option<u64>,
    /// The start time of the operation, in microseconds since 1970 UTC.
    pub created_us: u64,
    /// The end time of the operation, in microseconds since 1970 UTC.
    pub ended_us: Option<u64>,
    /// The reason why the operation failed, if it did.
    pub error: Option<Refusal>,
    /// The number of nodes that were ready at the end of the operation, and the number that were wanted.
    pub nodes: Option<(usize, usize)>,
    /// The caller or process that started the operation.
    #[serde(default)]
    pub actor: Actor,
}

/// The progress of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The number of nodes that have reached the desired state.
    pub ready: usize,
    /// The number of nodes that must reach the desired state.
    pub wanted: usize,
    /// A description of the condition that is not met yet. Empty at the end.
    pub waits_for: String,
}

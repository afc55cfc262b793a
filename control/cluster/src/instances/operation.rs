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

/// Why something is not done, by what the caller can do about it. The names are those of gRPC's status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum RefusalKind {
    /// Ask for something else.
    InvalidArgument,
    /// There is no such thing.
    NotFound,
    /// There is one already.
    AlreadyExists,
    /// Bring the cluster into another state first.
    FailedPrecondition,
    /// A concurrent change came first: read again and retry.
    Aborted,
    /// It takes effect, but not in time.
    DeadlineExceeded,
    /// Try again later.
    Unavailable,
    /// Tell the operator.
    Internal,
}

/// Why something was not done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    pub kind: RefusalKind,
    /// For people.
    pub message: String,
}

impl Refusal {
    /// With its reason.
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
    /// All nodes begin anew.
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
    /// Of a creation or an update: what it is to be. `order`, `changed_by` and the times do not count.
    pub wanted: Option<Instance>,
    /// The version of the instance that the caller has seen; another one is refused.
    pub etag: Option<String>,
    /// The caller's name for this request: the same again is the same operation.
    pub request_id: Option<String>,
    /// Of a fault: the node that it hits; none: the primary, or the first of a pool.
    pub node: Option<String>,
}

/// A change on its way, or ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// Its name.
    pub id: String,
    pub verb: Verb,
    /// To which instance.
    pub instance: String,
    /// The target state; `None` for a deletion.
    pub wanted: Option<Instance>,
    /// The version of the instance that it changes; `None`: there was none.
    pub base: Option<u64>,
    /// Wall clock at its begin, in microseconds since 1970 UTC.
    pub created_us: u64,
    /// The same at its end.
    pub ended_us: Option<u64>,
    /// Why it failed, if it did.
    pub error: Option<Refusal>,
    /// Nodes that were ready at its end, and how many were wanted.
    pub nodes: Option<(usize, usize)>,
    /// The caller or process that has begun it.
    #[serde(default)]
    pub actor: Actor,
}

/// How far an operation is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Nodes that are as they are to be.
    pub ready: usize,
    /// Nodes that are to be so.
    pub wanted: usize,
    /// A description of the condition that is not met yet. Empty at the end.
    pub waits_for: String,
}

//! The cause of an event: a caller of the admin API, or a process and the policy that it follows.
//!
//! Every event takes the actor of the task that makes it, so none can lack one. The admin API runs each request in the
//! [scope](Actor::scope) of its caller. Outside any scope the actor is the process.

use std::fmt;
use std::sync::OnceLock;

use serde::{Deserialize, Serialize};

/// Longer descriptions are truncated, because events are bounded in size.
const MAX_ACTOR_BYTES: usize = 160;

/// The name of this process. It is set once, at its start.
static PROCESS: OnceLock<String> = OnceLock::new();

tokio::task_local! {
    static CURRENT: Actor;
}

/// A human-readable description of the cause of an event, such as `10.0.0.7 with the token alice` or
/// `control host:8430 (expiry)`. The default is empty, and only occurs in records that were stored without an actor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Actor(String);

/// Names this process in the events that it causes. Only the first call has an effect.
pub fn name_process(name: String) {
    PROCESS.get_or_init(|| name);
}

/// Wraps `work` so that its events are attributed to the current actor even if it runs in another task.
pub fn carry<Work: Future>(work: Work) -> impl Future<Output = Work::Output> {
    Actor::current().scope(work)
}

impl Actor {
    /// An actor with this description.
    pub fn new(description: &str) -> Actor {
        Actor(description[..description.floor_char_boundary(MAX_ACTOR_BYTES)].to_owned())
    }

    /// This process. A program that has not named it, such as a test, is `alluvium`.
    pub fn process() -> Actor {
        Actor::new(PROCESS.get().map_or("alluvium", String::as_str))
    }

    /// Returns the actor for events that this process causes while carrying out `policy`.
    pub fn policy(policy: &str) -> Actor {
        Actor::new(&format!("{} ({policy})", Actor::process()))
    }

    /// The actor of the innermost scope of this task, or else the process.
    pub fn current() -> Actor {
        CURRENT.try_with(Actor::clone).unwrap_or_else(|_| Actor::process())
    }

    /// Runs `work` with its events attributed to this actor.
    pub fn scope<Work: Future>(self, work: Work) -> impl Future<Output = Work::Output> {
        CURRENT.scope(self, work)
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

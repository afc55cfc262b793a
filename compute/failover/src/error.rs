//! Errors that end a node's role.

use std::error::Error;

use alluvium_cluster::Refusal;
use alluvium_compute::StartError;

/// The reason why a node cannot go on in its role. A node of a pool starts its role again; any other node ends.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The branch does not exist, or the directory does not answer.
    #[error("{0}")]
    Branch(String),
    /// The cluster's directory refuses the node's name or the size of a pool.
    #[error(transparent)]
    Cluster(#[from] Refusal),
    /// The compute did not start.
    #[error("cannot start the compute node: {0}")]
    Start(#[from] StartError),
    /// The standby was elected and did not become the primary.
    #[error("this compute node cannot take over as the primary: {0}")]
    Promotion(StartError),
    /// The primary accepts no more writes, most often because another one has fenced it.
    #[error("{0}")]
    PrimaryFailed(String),
    /// The log did not confirm all commits before the primary stopped.
    #[error("the last commits may not be durable: {0}")]
    NotDurable(String),
    /// An error of the [`crate::Host`] or its front end.
    #[error(transparent)]
    Host(HostError),
    /// The task of the cluster agent has ended.
    #[error("the cluster membership task has stopped, so this node cannot become a primary or a replica")]
    AgentEnded,
    /// The replicas of a [`crate::LocalPool`] took too long to start.
    #[error("the read replicas did not become ready")]
    PoolNotReady,
}

/// A failure of the process around a node. The node cannot mend it, so it gives up the role or the branch.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// One step of the host has failed.
    #[error("{context}: {source}")]
    Step {
        /// The beginning of the message, such as "cannot open the catalog".
        context: &'static str,
        /// The cause.
        source: Box<dyn Error + Send + Sync>,
    },
    /// An error whose own message names the step.
    #[error(transparent)]
    Other(Box<dyn Error + Send + Sync>),
}

impl HostError {
    /// Returns a function for `map_err` that makes a [`HostError::Step`].
    pub fn context<E: Into<Box<dyn Error + Send + Sync>>>(context: &'static str) -> impl FnOnce(E) -> HostError {
        move |source| HostError::Step { context, source: source.into() }
    }

    /// Makes a [`HostError::Other`].
    pub fn other(error: impl Into<Box<dyn Error + Send + Sync>>) -> HostError {
        HostError::Other(error.into())
    }
}

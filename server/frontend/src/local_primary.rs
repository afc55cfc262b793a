//! The primary of `alluvium dev`. It serves the branch named `main`, and starts again after a restore in place or on request.

use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::status::Served;
use alluvium_cluster::instances::agent::PRIMARY;
use alluvium_compute::{Compute, ComputeConfig};
use alluvium_directory::record::MAIN_NAME;
use alluvium_failover::{Branch, FrontEnd, Host, start_local_primary};
use alluvium_process::{CommandError, Context};
use futures::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::{Front, Port, PostgresHost};

/// The parts of the primary that outlive a restore.
pub struct Primary {
    pub host: PostgresHost,
    pub config: ComputeConfig,
    /// The port. It stays open between two front ends, so that clients wait and are not refused.
    pub listener: std::net::TcpListener,
    pub served: watch::Sender<Served>,
}

/// The primary's compute and front end.
pub struct Serving {
    pub branch: Branch,
    compute: Arc<Compute>,
    front: Front,
}

impl Primary {
    /// Opens the branch that is named `main` now.
    pub fn open(&self) -> BoxFuture<'_, Result<Serving, CommandError>> {
        Box::pin(async move {
            let (branch, compute) = start_local_primary(&self.host.process.node.clients, &self.config).await?;
            let listener = self.listener.try_clone().and_then(TcpListener::from_std);
            *self.host.port.listener.lock() = Some(listener.context("cannot use the SQL port")?);
            // The HTTP port also stays open between two front ends.
            let next_listener = self.host.http_port.as_ref().map(Port::duplicate_listener).transpose();
            let next_listener = next_listener.context("cannot use the HTTP port")?;
            let front = self.host.open(&compute, &branch)?;
            if let Some(port) = &self.host.http_port {
                *port.listener.lock() = next_listener;
            }
            self.served.send_replace(Served {
                branch_name: MAIN_NAME.to_owned(),
                instance: PRIMARY.to_owned(),
                compute: Some(compute.clone()),
                server: Some(front.server()),
                ..Served::new(branch.id, branch.log.clone())
            });
            Ok(Serving { branch, compute, front })
        })
    }

    /// Replaces the compute of a branch. The computes of all other branches end with that of `main`, as they do in a cluster.
    pub async fn restart(&self, serving: Serving, branch: &str) -> Result<Serving, CommandError> {
        tracing::info!(branch, "restarting a compute on request; terminating its sessions");
        if branch != MAIN_NAME {
            serving.front.branches.as_ref().expect("the primary of main hosts the branches").restart(branch).await;
            return Ok(serving);
        }
        self.replace(serving).await
    }

    /// Stops serving a branch that an in-place restore has renamed, and opens the branch that replaced it.
    pub async fn reopen(&self, serving: Serving) -> Result<Serving, CommandError> {
        tracing::info!("branch {MAIN_NAME} was restored; terminating its sessions");
        self.replace(serving).await
    }

    async fn replace(&self, serving: Serving) -> Result<Serving, CommandError> {
        self.served.send_modify(|served| (served.compute, served.server) = (None, None));
        serving.front.stop(Duration::ZERO).await?;
        // A restore may have fenced it. Commits that are not durable have not been acknowledged.
        let _ = serving.compute.shutdown().await;
        self.open().await
    }
}

impl Serving {
    /// Ends all sessions, and waits until all commits are durable.
    pub async fn stop(self) -> Result<(), CommandError> {
        self.front.stop(Duration::ZERO).await?;
        self.compute.shutdown().await.context("the last commits may not be durable")
    }
}

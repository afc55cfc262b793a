//! [`Services`]: the work that a SQL server does without a client.

use std::sync::Arc;

use alluvium_failover::HostError;
use alluvium_session::Server;

use crate::Node;
use crate::launcher::Launcher;
use crate::maintenance::MaintenanceTasks;
use crate::slots::SlotTask;

/// The background services of one SQL server. Dropping this value interrupts them, in the order of the fields.
pub struct Services {
    _maintenance: MaintenanceTasks,
    /// The subscriptions and the jobs. A replica has none.
    launcher: Option<Launcher>,
    _slots: SlotTask,
}

impl Services {
    /// Starts the services of a server that `node` has opened. The call must be made within a tokio runtime.
    pub fn start(node: &Node, server: &Arc<Server>) -> Result<Services, HostError> {
        Ok(Services {
            launcher: Launcher::start(server).map_err(HostError::context("cannot start subscriptions or jobs"))?,
            _maintenance: MaintenanceTasks::start(&node.environment, server),
            _slots: SlotTask::start(&node.environment, server),
        })
    }

    /// Whether a subscription is running or a job is scheduled. The compute must not be suspended then.
    pub fn has_work(&self) -> bool {
        self.launcher.as_ref().is_some_and(Launcher::has_workers)
    }
}

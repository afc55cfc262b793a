//! [`FollowedLimits`]: passes the limits in a branch's record to the parts of a compute that enforce them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::budget::Limits;
use alluvium_budgets::{DEFAULT_BRANCH_WEIGHT, set_branch_limits};
use alluvium_compute::Compute;
use alluvium_directory::Directory;
use alluvium_directory::record::MAIN_NAME;
use alluvium_directory::terms::ResourceLimits;
use alluvium_failover::{Branch, Clients};
use alluvium_maintenance::MaintenanceService;
use alluvium_session::Server;
use alluvium_wire::ConnectionLimit;
use tokio::task::JoinSet;

/// The interval at which a running compute reads the record of its branch.
const READ_EVERY: Duration = Duration::from_millis(750);

/// The limits of one compute. They follow the branch's record until this value is dropped.
pub(crate) struct FollowedLimits {
    /// The limit that the port must apply to the compute's sessions.
    pub(crate) connections: Arc<ConnectionLimit>,
    _task: JoinSet<()>,
}

/// The parts of a compute that enforce limits.
struct Enforcers {
    compute: Weak<Compute>,
    server: Weak<Server>,
    connections: Arc<ConnectionLimit>,
}

impl Enforcers {
    fn apply(&self, limits: ResourceLimits) {
        let ResourceLimits { connections, cpu_weight, size_bytes, active, memory_bytes, time_ms, log_bytes_per_second } =
            limits;
        let Some((compute, server)) = self.compute.upgrade().zip(self.server.upgrade()) else { return };
        let narrow = |number: u64| u32::try_from(number).unwrap_or(u32::MAX);
        let budget = Limits {
            cpu_weight: cpu_weight.map_or(DEFAULT_BRANCH_WEIGHT, narrow),
            active: active.map_or(0, narrow),
            memory_bytes: memory_bytes.unwrap_or(0),
            time_ms: time_ms.unwrap_or(0),
            log_bytes_per_s: log_bytes_per_second.unwrap_or(0),
        };
        set_branch_limits(&server, budget);
        compute.set_size_limit(size_bytes);
        MaintenanceService::set_size_limited(&server, size_bytes.is_some());
        self.connections.set(connections);
    }
}

impl FollowedLimits {
    /// Applies the limits of a branch. The server must not have a session yet.
    pub(crate) fn start(clients: &Clients, branch: &Branch, compute: &Arc<Compute>, server: &Arc<Server>) -> Self {
        let connections = Arc::<ConnectionLimit>::default();
        let mut task = JoinSet::new();
        if branch.name != MAIN_NAME {
            let enforcers = Enforcers {
                compute: Arc::downgrade(compute),
                server: Arc::downgrade(server),
                connections: connections.clone(),
            };
            let directory = Directory::new(clients.metadata.clone());
            let id = branch.id;
            let mut applied = branch.limits;
            enforcers.apply(applied);
            // UNSUPERVISED: the task belongs to the compute.
            task.spawn(async move {
                loop {
                    // While the log service is away, the last limits stay in force.
                    if let Ok(Some(record)) = directory.branch_record(id).await
                        && record.limits != applied
                    {
                        applied = record.limits;
                        enforcers.apply(applied);
                    }
                    tokio::time::sleep(READ_EVERY).await;
                }
            });
        }
        Self { connections, _task: task }
    }
}

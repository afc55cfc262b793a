//! The assembly of a server with all of its services. The program, the SQL tests, the fuzz targets and the simulator use it alike.
//!
//! A *service* is a crate in `services/` that implements [`alluvium_session::Service`]. It stands above the session, and no service
//! depends on another. A new service needs a line in [`with_services`], and no change in the crate `session`.
//!
//! `sql/tests` compiles this file by itself, so that it builds without the control plane. The file must import nothing of its crate.

use std::sync::Arc;

use alluvium_advisor::AdvisorService;
use alluvium_decoding::slots::Slots;
use alluvium_jobs::JobService;
use alluvium_maintenance::{AutoAnalyzeSettings, MaintenanceService};
use alluvium_replication::{ReplicationService, SubscriptionHost, subscription_home};
use alluvium_session::Server;

/// The resources and settings that the program gives to the services. The default suits a server that has no cluster.
#[derive(Default)]
pub struct ServiceOptions {
    /// The replication slots of the branch. Without them, logical decoding answers 0A000.
    pub slots: Option<Arc<Slots>>,
    /// The way to the sources of subscriptions. Without it, a statement that must contact a source answers 0A000.
    pub subscription_host: Option<Arc<dyn SubscriptionHost>>,
    /// The settings of automatic ANALYZE.
    pub auto_analyze: AutoAnalyzeSettings,
}

/// Adds all services to a server that has just been opened. This starts no thread.
pub fn with_services(server: Server, options: ServiceOptions) -> Server {
    let ServiceOptions { slots, subscription_host, auto_analyze } = options;
    server
        .with_service(AdvisorService::default())
        .with_service(JobService::new(subscription_home))
        .with_service(MaintenanceService::new(auto_analyze))
        .with_service(ReplicationService::new(slots, subscription_host))
}

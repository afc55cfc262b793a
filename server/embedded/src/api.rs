//! The admin API of a cluster, for a process that has no tier of its own.

use std::sync::Arc;

use alluvium_admin::console::{ClusterTiers, Reach};
use alluvium_admin::status::Tiers;
use alluvium_control::admin::{Access, Admin};
use alluvium_ctl::servers::ApiSettings;
use alluvium_failover::{Clients, follow_main};
use alluvium_process::cluster::Cluster;
use alluvium_process::{CommandError, shell};
use axum::Router;

/// Builds the routes of the API and of the console. They are open, because only this process can call them.
pub fn router(cluster: Cluster, settings: ApiSettings) -> Result<Router, CommandError> {
    let ApiSettings { log_id, write_address, read_address } = settings;
    let log = cluster.log()?;
    let pages = Arc::new(cluster.pages(log.clone()));
    let api = alluvium_admin::api(shell::CLUSTER, log.clone(), log.clone(), pages.clone(), Access::Open);
    let served = follow_main(Clients { log: log.clone(), metadata: log.clone(), pages: pages.clone() });
    let tiers = Arc::new(Tiers { served, pages: Some(pages), ..Tiers::without_compute(log.clone()) });
    let reach = Reach::Remote { cluster, log_id };
    let console = ClusterTiers { tiers, metadata: log, reach, checked_address: None }.console(&api, read_address);
    Ok(alluvium_control::admin::router(Admin { write_address, roles: Some(console.clone()), ..api })
        .merge(console.router()))
}

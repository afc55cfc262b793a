//! `alluvium ctl instance`: lists, creates, scales and switches instances of computes.

use std::time::Duration;

use alluvium_cluster::InstanceType;
use alluvium_control::admin::{Cluster, InstanceResource, Instances, Node, OperationResource, percent_encoded};
use alluvium_process::{CommandError, size};
use axum::http::Method;
use clap::{Args, Subcommand};
use serde::Serialize;

use super::branch::OfBranch;
use crate::api::{Api, short_name, zone_suffix};
use crate::output::{cell, row, table};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The instance of an operation.
#[derive(Args)]
pub struct Target {
    /// Instance name.
    name: String,
    /// Wait until the operation has finished, and show its progress.
    #[arg(long)]
    wait: bool,
}

/// The commands of `alluvium ctl instance`.
#[derive(Subcommand)]
pub enum InstanceCommand {
    /// Lists the instances with their nodes, and the idle nodes.
    List,
    /// Creates an instance from idle computes (`alluvium compute --pool`).
    Create {
        #[command(flatten)]
        target: Target,
        /// Instance type: a primary with standbys, or a pool of read replicas.
        #[arg(long = "type", value_name = "TYPE", value_parser = ["primary", "read-pool"], default_value = "read-pool")]
        kind: String,
        #[command(flatten)]
        of: OfBranch,
        /// Number of nodes.
        #[arg(long, default_value_t = 1)]
        nodes: u32,
        /// Suspend a primary after this time without client connections, such as 5min. The next connection resumes it.
        #[arg(long, value_parser = size::parse_duration)]
        suspend_after: Option<Duration>,
    },
    /// Changes the number of nodes of an instance.
    Scale {
        #[command(flatten)]
        target: Target,
        /// New number of nodes.
        nodes: u32,
    },
    /// Sets the time without client connections after which a primary is suspended.
    SuspendAfter {
        #[command(flatten)]
        target: Target,
        /// Idle time, such as 5min. Without it, the primary is never suspended.
        #[arg(value_parser = size::parse_duration)]
        time: Option<Duration>,
    },
    /// Waits for open transactions, then promotes a standby.
    Switchover(Target),
    /// Promotes a standby immediately.
    Failover(Target),
    /// Restarts all nodes of an instance.
    Restart(Target),
    /// Deletes an instance. Its nodes become idle; no data is lost.
    Delete(Target),
}

/// Runs one of them.
pub async fn run(command: InstanceCommand, api: &Api) -> Result<(), CommandError> {
    // Zero stands for never.
    let seconds =
        |time: Option<Duration>| time.map_or(0, |time| u32::try_from(time.as_secs()).unwrap_or(u32::MAX).max(1));
    let path = |target: &Target| format!("instances/{}", percent_encoded(&target.name));
    let order = |target: &Target, verb: &str| api.call(Method::POST, &format!("{}:{verb}", path(target)), &());
    let (started, target) = match command {
        InstanceCommand::List => {
            api.output.show(&Placement::read(api).await?, print);
            return Ok(());
        }
        InstanceCommand::Create { target, kind, of, nodes, suspend_after } => {
            let body = InstanceResource {
                instance_type: Some(if kind == "primary" { InstanceType::Primary } else { InstanceType::ReadPool }),
                branch: Some(of.branch),
                node_count: Some(nodes),
                suspend_timeout_seconds: Some(seconds(suspend_after)),
                ..InstanceResource::default()
            };
            (api.call(Method::POST, &format!("instances?instanceId={}", percent_encoded(&target.name)), &body), target)
        }
        InstanceCommand::Scale { target, nodes } => {
            let body = InstanceResource { node_count: Some(nodes), ..InstanceResource::default() };
            (api.call(Method::PATCH, &path(&target), &body), target)
        }
        InstanceCommand::SuspendAfter { target, time } => {
            let body = InstanceResource { suspend_timeout_seconds: Some(seconds(time)), ..InstanceResource::default() };
            (api.call(Method::PATCH, &path(&target), &body), target)
        }
        InstanceCommand::Switchover(target) => (order(&target, "switchover"), target),
        InstanceCommand::Failover(target) => (order(&target, "failover"), target),
        InstanceCommand::Restart(target) => (order(&target, "restart"), target),
        InstanceCommand::Delete(target) => (api.call(Method::DELETE, &path(&target), &()), target),
    };
    let mut operation: OperationResource = started.await?;
    let mut shown = String::new();
    api.output.note(format!("started operation {}", short_name(&operation.name)));
    while target.wait && !operation.done {
        let progress = &operation.metadata;
        if progress.waits_for != shown {
            shown = progress.waits_for.clone();
            let ready = &progress.ready_nodes;
            let wanted = &progress.wanted_nodes;
            api.output.note(format!("{ready} of {wanted} nodes ready; waiting for {shown}"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        operation = api.get(&format!("/v1/{}", operation.name)).await?;
    }
    api.output.finish(&operation);
    match operation.error {
        Some(error) => return Err(CommandError::new(error.message)),
        None if operation.done => api.output.note("done"),
        None => {}
    }
    Ok(())
}

/// All computes: those of each instance, and those of none.
#[derive(Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Placement {
    instances: Vec<InstanceResource>,
    idle_nodes: Vec<Node>,
}

impl Placement {
    /// Asks the API for both lists.
    pub async fn read(api: &Api) -> Result<Placement, CommandError> {
        let (listed, cluster) = futures::try_join!(api.get::<Instances>("instances"), api.get::<Cluster>(""))?;
        Ok(Placement { instances: listed.instances, idle_nodes: cluster.idle_nodes })
    }

    /// Leaves out the replicas that `alluvium dev` could start, and its read pool while that is empty.
    pub fn without_unused_replicas(mut self) -> Placement {
        // Only the nodes of `dev` have no admin port of their own.
        if self.idle_nodes.iter().any(|node| node.admin_address.is_empty()) {
            self.idle_nodes.clear();
            self.instances
                .retain(|one| one.read_pool_config.is_none() || one.wanted_nodes > 0 || !one.nodes.is_empty());
        }
        self
    }
}

/// Prints the instances and the idle nodes.
pub fn print(found: &Placement) {
    let nodes = |nodes: &[Node]| {
        let node = |node: &Node| format!("{} ({}{})", node.id, node.state.to_lowercase(), zone_suffix(&node.zone));
        nodes.iter().map(node).collect::<Vec<_>>().join(", ")
    };
    let row = |one: &InstanceResource| {
        let kind = cell(&one.instance_type).to_lowercase().replace('_', " ");
        let ready = format!("{}/{}", one.ready_nodes, one.wanted_nodes);
        row![short_name(&one.name), kind, one.branch, ready, nodes(&one.nodes)]
    };
    table(&["instance", "type", "branch", "ready", "nodes"], found.instances.iter().map(row));
    if !found.idle_nodes.is_empty() {
        println!("in no instance: {}", nodes(&found.idle_nodes));
    }
}

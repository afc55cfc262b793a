//! `alluvium ctl instance`: lists, creates, scales and switches instances of computes.

use std::time::Duration;

use alluvium_control::admin::percent_encoded;
use alluvium_process::{CommandError, size};
use axum::http::Method;
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::api::{Api, list, short_name, text, zone_suffix};
use super::branch::OfBranch;
use super::output::table;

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
    let seconds = |time: Option<Duration>| time.map_or(0, |time| time.as_secs().clamp(1, u32::MAX.into()));
    // The instance's name goes between the two parts of the path.
    let (target, method, (before, after), body) = match command {
        InstanceCommand::List => {
            let (instances, cluster) = futures::try_join!(api.get("instances"), api.get(""))?;
            api.output.show(&json!({ "instances": instances["instances"], "idleNodes": cluster["idleNodes"] }), print);
            return Ok(());
        }
        InstanceCommand::Create { target, kind, of, nodes, suspend_after } => {
            let body = json!({
                "instanceType": kind.to_uppercase().replace('-', "_"),
                "branch": of.branch,
                "nodeCount": nodes,
                "suspendTimeoutSeconds": seconds(suspend_after),
            });
            (target, Method::POST, ("?instanceId=", ""), body)
        }
        InstanceCommand::Scale { target, nodes } => (target, Method::PATCH, ("/", ""), json!({ "nodeCount": nodes })),
        InstanceCommand::SuspendAfter { target, time } => {
            (target, Method::PATCH, ("/", ""), json!({ "suspendTimeoutSeconds": seconds(time) }))
        }
        InstanceCommand::Switchover(target) => (target, Method::POST, ("/", ":switchover"), Value::Null),
        InstanceCommand::Failover(target) => (target, Method::POST, ("/", ":failover"), Value::Null),
        InstanceCommand::Restart(target) => (target, Method::POST, ("/", ":restart"), Value::Null),
        InstanceCommand::Delete(target) => (target, Method::DELETE, ("/", ""), Value::Null),
    };
    let path = format!("instances{before}{}{after}", percent_encoded(&target.name));
    let (mut operation, mut shown) = (api.call(method, &path, body).await?, String::new());
    api.output.note(format!("started operation {}", short_name(&operation)));
    while target.wait && operation["done"] != true {
        let progress = &operation["metadata"];
        if text(progress, "waitsFor") != shown {
            shown = text(progress, "waitsFor").to_owned();
            let (ready, wanted) = (&progress["readyNodes"], &progress["wantedNodes"]);
            api.output.note(format!("{ready} of {wanted} nodes ready; waiting for {shown}"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        operation = api.get(&format!("/v1/{}", text(&operation, "name"))).await?;
    }
    api.output.finish(&operation);
    match operation["error"]["message"].as_str() {
        Some(error) => return Err(CommandError::new(error)),
        None if operation["done"] == true => api.output.note("done"),
        None => {}
    }
    Ok(())
}

/// Prints the fields `instances` and `idleNodes`.
pub fn print(found: &Value) {
    let nodes = |nodes: &[Value]| {
        let node = |node| format!("{} ({}{})", text(node, "id"), text(node, "state").to_lowercase(), zone_suffix(node));
        nodes.iter().map(node).collect::<Vec<_>>().join(", ")
    };
    let row = |one: &Value| {
        let kind = text(one, "instanceType").to_lowercase().replace('_', " ");
        let ready = format!("{}/{}", one["readyNodes"], one["wantedNodes"]);
        vec![short_name(one).to_owned(), kind, text(one, "branch").to_owned(), ready, nodes(list(one, "nodes"))]
    };
    table(&["instance", "type", "branch", "ready", "nodes"], list(found, "instances").iter().map(row));
    if let idle @ [_, ..] = list(found, "idleNodes") {
        println!("in no instance: {}", nodes(idle));
    }
}

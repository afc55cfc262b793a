//! `alluvium ctl instance`: lists, creates, scales and switches instances of computes.

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use cluster::{Computes, Instance, InstanceStatus, InstanceType, NodeStatus, Request, Verb};
use pageserver::config::WallClock;

use crate::options::remote::ClusterArguments;
use crate::options::size;

/// Settings of `alluvium ctl instance`.
#[derive(Args)]
pub struct InstanceArguments {
    #[command(flatten)]
    cluster: ClusterArguments,

    #[command(subcommand)]
    command: InstanceCommand,
}

/// What the nodes of an instance do.
#[derive(Clone, Copy, ValueEnum)]
enum Purpose {
    /// One writes, the others are ready to take over.
    Primary,
    /// All are read replicas.
    ReadPool,
}

#[derive(Args)]
struct Waiting {
    /// Wait until it is done, and tell how far it is.
    #[arg(long)]
    wait: bool,
}

#[derive(Subcommand)]
enum InstanceCommand {
    /// Shows all instances with their nodes, and the nodes that are idle.
    List,
    /// Makes an instance. Idle computes join it at once: `alluvium compute --pool`.
    Create {
        /// Its name.
        name: String,
        /// What it is for.
        #[arg(long = "type", value_enum, default_value = "read-pool")]
        purpose: Purpose,
        /// The branch that it serves, by name or number.
        #[arg(long, default_value = "main")]
        branch: String,
        /// How many nodes it has.
        #[arg(long, default_value_t = 1)]
        nodes: u32,
        /// Suspend a primary after this time without client connections, such as 5min. The next connection resumes it.
        #[arg(long, value_parser = size::parse_duration)]
        suspend_after: Option<Duration>,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Changes the number of an instance's nodes.
    Scale {
        /// Its name.
        name: String,
        /// How many there are to be.
        nodes: u32,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Sets the time without client connections after which a primary is suspended. Without a time it is never suspended.
    SuspendAfter {
        /// Name of the instance.
        name: String,
        /// Such as 5min.
        #[arg(value_parser = size::parse_duration)]
        time: Option<Duration>,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Lets transactions end, then makes a standby the primary.
    Switchover {
        /// Name of the instance.
        name: String,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Makes a standby the primary at once.
    Failover {
        /// Name of the instance.
        name: String,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Lets all nodes begin anew.
    Restart {
        /// Name of the instance.
        name: String,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Removes an instance. Its nodes become idle; no data is lost.
    Delete {
        /// Its name.
        name: String,
        #[command(flatten)]
        waiting: Waiting,
    },
}

/// Between two looks at an operation.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Does one thing and ends.
pub async fn run(arguments: InstanceArguments) -> Result<(), String> {
    let log = arguments.cluster.cluster()?.log()?;
    let computes = Computes::new(log.clone(), log, WallClock::default());
    let request =
        |verb, instance: String, wanted| Request { verb, instance, wanted, etag: None, request_id: None, node: None };
    let (request, waiting) = match arguments.command {
        InstanceCommand::List => return list(&computes).await,
        InstanceCommand::Create { name, purpose, branch, nodes, suspend_after, waiting } => {
            let instance_type = match purpose {
                Purpose::Primary => InstanceType::Primary,
                Purpose::ReadPool => InstanceType::ReadPool,
            };
            let wanted = Instance::new(instance_type, &branch, nodes);
            let wanted = Instance { suspend_after_seconds: suspend_after.map(seconds), ..wanted };
            (request(Verb::Create, name, Some(wanted)), waiting)
        }
        InstanceCommand::Scale { name, nodes, waiting } => {
            let found = computes.instance(&name).await.map_err(|error| error.to_string())?;
            let wanted = Instance { node_count: nodes, ..found.instance };
            (request(Verb::Update, name, Some(wanted)), waiting)
        }
        InstanceCommand::SuspendAfter { name, time, waiting } => {
            let found = computes.instance(&name).await.map_err(|error| error.to_string())?;
            let wanted = Instance { suspend_after_seconds: time.map(seconds), ..found.instance };
            (request(Verb::Update, name, Some(wanted)), waiting)
        }
        InstanceCommand::Switchover { name, waiting } => (request(Verb::Switchover, name, None), waiting),
        InstanceCommand::Failover { name, waiting } => (request(Verb::Failover, name, None), waiting),
        InstanceCommand::Restart { name, waiting } => (request(Verb::Restart, name, None), waiting),
        InstanceCommand::Delete { name, waiting } => (request(Verb::Delete, name, None), waiting),
    };
    let begun = computes.begin(&request, false).await.map_err(|error| error.to_string())?;
    println!("operation {} has begun", begun.id);
    let mut told = String::new();
    loop {
        let (operation, progress) = computes.operation(&begun.id).await.map_err(|error| error.to_string())?;
        match (operation.ended_us, operation.error) {
            (Some(_), Some(error)) => return Err(error.to_string()),
            (Some(_), None) => {
                println!("done");
                return Ok(());
            }
            (None, _) if !waiting.wait => return Ok(()),
            (None, _) if progress.waits_for != told => {
                println!("{} of {} nodes ready; waiting for {}", progress.ready, progress.wanted, progress.waits_for);
                told = progress.waits_for;
            }
            (None, _) => {}
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// A second at least.
fn seconds(time: Duration) -> u32 {
    u32::try_from(time.as_secs()).unwrap_or(u32::MAX).max(1)
}

async fn list(computes: &Computes) -> Result<(), String> {
    let (instances, idle) = computes.instances().await.map_err(|error| error.to_string())?;
    show_instances(&instances, &idle);
    Ok(())
}

/// Prints instances with their nodes, and the nodes that are idle.
pub fn show_instances(instances: &[InstanceStatus], idle: &[NodeStatus]) {
    println!("{:<16} {:<10} {:<12} {:>5}  nodes", "instance", "type", "branch", "ready");
    for found in instances {
        let InstanceStatus { id, instance, nodes, .. } = found;
        let purpose = match instance.instance_type {
            InstanceType::Primary => "primary",
            InstanceType::ReadPool => "read pool",
        };
        let nodes: Vec<String> = nodes.iter().map(shown).collect();
        let ready = format!("{}/{}", found.ready(), instance.wanted_nodes());
        println!("{id:<16} {purpose:<10} {:<12} {ready:>5}  {}", instance.branch, nodes.join(", "));
    }
    if !idle.is_empty() {
        println!("in no instance: {}", idle.iter().map(shown).collect::<Vec<_>>().join(", "));
    }
}

fn shown(node: &NodeStatus) -> String {
    let state = if node.is_present { format!("{:?}", node.node.state).to_lowercase() } else { "gone".to_owned() };
    format!("{} ({state}{})", node.name, crate::options::zone::suffix(&node.node.zone))
}

//! `alluvium ctl`: questions and orders to a running system.

mod api;
mod backup;
mod backup_inspect;
mod branch;
mod compactors;
mod console;
mod disaster_recovery;
pub mod health;
mod instance;
mod memory;
mod processes;
mod repair;
mod restore_point;
mod secrets;
mod shard;
mod status;

use clap::{Args, Subcommand};
use logstore::archive::{ARCHIVE_KEY, ArchiveId, RANGE_PREFIX, archived_ranges, give_up};
use logstore::client::{LogClient, MetadataClient};
use logstore::grpc::{Operator, RemoteConfig, RemoteLog};

use crate::ctl::api::ApiArguments;
use crate::ctl::backup::BackupCommandArguments;
use crate::ctl::branch::BranchArguments;
use crate::ctl::compactors::CompactorsArguments;
use crate::ctl::disaster_recovery::{RecoveryArguments, time};
use crate::ctl::health::{HealthArguments, health};
use crate::ctl::instance::InstanceArguments;
use crate::ctl::restore_point::RestorePointArguments;
use crate::ctl::secrets::{RotateArguments, SecretsArguments, rotate, secrets};
use crate::ctl::shard::ShardArguments;
use crate::ctl::status::StatusArguments;
use crate::options::certificates::{self, CertificatesArguments};
use crate::options::log::{ClusterOptions, check_address};
use crate::options::store::{self, PrepareArguments};

/// Settings of `alluvium ctl`.
#[derive(Args)]
pub struct CtlArguments {
    #[command(subcommand)]
    command: CtlCommand,
}

#[derive(Subcommand)]
enum CtlCommand {
    /// Shows the whole cluster: log, page servers, branches and computes.
    Status(StatusArguments),
    #[command(flatten)]
    Console(crate::ctl::console::ConsoleCommand),
    /// The log service.
    Log(LogArguments),
    /// Asks a process whether it is well, for health checks of containers.
    Health(HealthArguments),
    /// Makes the passwords and tokens of a new cluster, as files, and prints those that people need.
    Secrets(SecretsArguments),
    /// Replaces the cluster token and the tokens of the admin API while the cluster runs.
    RotateTokens(RotateArguments),
    /// Shows the running processes, with their versions and the cluster tokens that they accept.
    Processes(ApiArguments),
    /// Waits for the object store, creates the bucket on a store with --store-endpoint, and checks conditional PUT.
    PrepareStore(PrepareArguments),
    /// Makes certificates for trials: an authority, and one certificate that all processes can use.
    Certificates(CertificatesArguments),
    /// Instances: the computes that write, and pools of those that read.
    Instance(InstanceArguments),
    /// Branches: the database as it was at some point, going its own way from there.
    Branch(BranchArguments),
    /// Restore points: named states of a branch, to branch from or to restore to.
    RestorePoint(RestorePointArguments),
    /// Backups in a second object store.
    Backup(Box<BackupCommandArguments>),
    /// Rebuilds a cluster after the log's disks were lost: from its object store, a surviving log node, a backup, or the directory
    /// of `alluvium dev`. Says first what may be lost, and asks. To go back in time, use `ctl branch restore`.
    DisasterRecovery(Box<RecoveryArguments>),
    /// Repairs damaged objects from sound copies, or says what is lost.
    Repair(Box<crate::ctl::repair::RepairArguments>),
    /// Shards and the page servers that serve them.
    Shard(ShardArguments),
    /// Cache nodes: the memory that all computes share.
    Cache(crate::ctl::memory::CacheArguments),
    /// Single computes.
    Node(crate::ctl::memory::NodeArguments),
    /// Shows the compactors that page servers have heard of, and what there is to rewrite.
    Compactors(CompactorsArguments),
}

#[derive(Args)]
struct LogArguments {
    /// Where some of the log nodes listen: host:port,host:port.
    #[arg(long = "log", alias = "nodes", env = "ALLUVIUM_LOG_SERVICE", required = true, value_delimiter = ',', value_parser = check_address)]
    nodes: Vec<String>,

    #[command(flatten)]
    cluster: ClusterOptions,

    #[command(subcommand)]
    command: LogCommand,
}

#[derive(Subcommand)]
enum LogCommand {
    /// Shows the nodes, the leader, and how far each has got.
    Status,
    /// Makes a node a member. Start it with the members' addresses: it catches up first and votes then.
    Add {
        /// Number of the new node.
        node_id: u64,
        /// Where it listens, host:port.
        #[arg(value_parser = check_address)]
        address: String,
    },
    /// Shows what of each branch is in the archive, or gives the archive up.
    Archive {
        /// The log is trimmed without the archive from now on. Start all nodes with --no-archive first, or they begin a
        /// new one. The objects stay.
        #[arg(long)]
        give_up: bool,
    },
    /// Removes a node. It loses its vote first; stop its process afterwards.
    Remove {
        /// Number of the node.
        node_id: u64,
    },
}

/// Does one thing and ends. Ends silently when the reader of its output does: `alluvium ctl … | head -1`.
pub fn run(arguments: CtlArguments) -> Result<(), String> {
    end_with_the_reader();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the runtime: {error}"))?;
    match arguments.command {
        CtlCommand::Health(arguments) => health(&arguments),
        CtlCommand::Secrets(arguments) => secrets(&arguments),
        CtlCommand::RotateTokens(arguments) => runtime.block_on(rotate(arguments)),
        CtlCommand::Processes(arguments) => runtime.block_on(crate::ctl::processes::run(arguments)),
        CtlCommand::PrepareStore(arguments) => runtime.block_on(store::prepare(arguments)),
        CtlCommand::Status(arguments) => runtime.block_on(crate::ctl::status::run(arguments)),
        CtlCommand::Certificates(arguments) => certificates::make(arguments),
        CtlCommand::Console(command) => runtime.block_on(crate::ctl::console::run(command)),
        CtlCommand::Log(arguments) => runtime.block_on(log(arguments)),
        CtlCommand::Instance(arguments) => runtime.block_on(crate::ctl::instance::run(arguments)),
        CtlCommand::Branch(arguments) => runtime.block_on(crate::ctl::branch::run(arguments)),
        CtlCommand::RestorePoint(arguments) => runtime.block_on(crate::ctl::restore_point::run(arguments)),
        // Verifying runs a whole database, which needs threads.
        CtlCommand::Backup(arguments) => crate::process::shell::run(64, crate::ctl::backup::run(*arguments)),
        CtlCommand::DisasterRecovery(arguments) => runtime.block_on(crate::ctl::disaster_recovery::run(*arguments)),
        CtlCommand::Repair(arguments) => runtime.block_on(crate::ctl::repair::run(*arguments)),
        CtlCommand::Shard(arguments) => runtime.block_on(crate::ctl::shard::run(arguments)),
        CtlCommand::Cache(arguments) => runtime.block_on(crate::ctl::memory::cache(arguments)),
        CtlCommand::Node(arguments) => runtime.block_on(crate::ctl::memory::node(arguments)),
        CtlCommand::Compactors(arguments) => runtime.block_on(crate::ctl::compactors::run(arguments)),
    }
}

/// Turns the panic of `println!` on a closed pipe into the usual end by SIGPIPE. Leaving that signal at its default would also end the
/// process, without a message, whenever a server closes a connection that is being written to.
fn end_with_the_reader() {
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let is_printing = |message: &&str| message.starts_with("failed printing to");
        let broken_pipe = std::io::Error::from_raw_os_error(libc::EPIPE).to_string();
        if panic.payload_as_str().filter(is_printing).is_some_and(|message| message.ends_with(&broken_pipe)) {
            // SAFETY: both calls are thread-safe, and no handler of ours is replaced.
            unsafe {
                libc::signal(libc::SIGPIPE, libc::SIG_DFL);
                libc::raise(libc::SIGPIPE);
            }
        }
        report(panic);
    }));
}

async fn log(arguments: LogArguments) -> Result<(), String> {
    let LogArguments { nodes, cluster, command } = arguments;
    let secret = cluster.secret.read(&nodes)?;
    let config = RemoteConfig { secret: secret.clone(), ..RemoteConfig::new(nodes.clone()) };
    let operator = Operator::new(cluster.cluster_id, secret, nodes);
    match command {
        LogCommand::Status => {
            let status = operator.status().await.map_err(|error| error.to_string())?;
            println!("term {}  committed {}  last {}", status.term, status.committed_index, status.last_index);
            println!("{:>5}  {:<24} {:<8} {:>9}  {:<7} incarnation", "node", "address", "role", "lag", "state");
            for node in status.nodes {
                let state = if node.is_active { "active" } else { "silent" };
                println!(
                    "{:>5}  {:<24} {:<8} {:>9}  {state:<7} {:x}",
                    node.node_id, node.address, node.role, node.lag_entries, node.incarnation
                );
            }
        }
        LogCommand::Add { node_id, address } => {
            operator.add(node_id, &address).await.map_err(|error| error.to_string())?;
            println!("log node {node_id} is a member; it votes once it runs and has caught up");
        }
        LogCommand::Archive { give_up } => archive(RemoteLog::open(config).map_err(text)?, give_up).await?,
        LogCommand::Remove { node_id } => {
            operator.remove(node_id).await.map_err(|error| error.to_string())?;
            println!("log node {node_id} is no longer a member");
        }
    }
    Ok(())
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

async fn archive(log: RemoteLog, gives_up: bool) -> Result<(), String> {
    let Some(noted) = log.get(ARCHIVE_KEY).await.map_err(text)? else {
        // An earlier attempt may have ended half way.
        if gives_up {
            give_up(&log, &log).await.map_err(text)?;
        }
        println!("the log is not archived");
        return Ok(());
    };
    let id = ArchiveId::decode(noted.bytes).map_err(text)?;
    if gives_up {
        give_up(&log, &log).await.map_err(text)?;
        println!("archive {id} is given up: the log is trimmed without it");
        return Ok(());
    }
    println!("archive {id}");
    let status = ::backup::archive_status(&log, &log, crate::process::shell::clock_since_1970()).await.map_err(text)?;
    if let Some(point) = status.point.filter(|point| point.time_us > 0) {
        let (timeline, lag) = (status.lineage.timeline, status.lag.as_secs_f64());
        println!("timeline {timeline}, restorable up to {}, at most {lag:.1} s behind", time(point.time_us));
    }
    if let Some(problem) = status.problem {
        println!("the archive is late: {problem}");
    }
    println!("{:>8}  {:>17}  {:>17}  {:>17}", "branch", "begin", "end", "durable");
    for found in archived_ranges(&log.list(RANGE_PREFIX).await.map_err(text)?) {
        let (branch, range, _) = found.map_err(text)?;
        let durable = log.status(branch).await.map_err(text)?.durable_lsn;
        let [begin, end, durable] = [range.begin, range.end, durable].map(|lsn| lsn.to_string());
        println!("{:>8}  {begin:>17}  {end:>17}  {durable:>17}", branch.to_string());
    }
    Ok(())
}

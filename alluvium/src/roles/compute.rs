//! `alluvium compute`: the primary of a branch or a read replica, with the log service and page servers elsewhere.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use cluster::memory::{MIN_COMPUTE_BYTES, MemoryDirectory};
use cluster::{InstanceType, Node, NodeState, Role, RoleKind};
use compute::ComputeConfig;
use failover::{Clients, ComputeNode, NodeConfig, RoleSource};
use pageserver::client::PageClient;
use pageserver::cluster::directory::{Directory, DirectoryError};
use parking_lot::Mutex;
use storage::object::ObjectStore;
use tokio::sync::watch;
use tokio::time::timeout;
use wire::Authentication;

use crate::admin;
use crate::admin::readiness;
use crate::admin::status::{Served, Tiers};
use crate::frontend::FrontArguments;
use crate::frontend::branches::BranchSettings;
use crate::frontend::fragments;
use crate::frontend::host::{Port, PostgresHost};
use crate::options::backpressure::BackpressureArguments;
use crate::options::remote::ClusterArguments;
use crate::options::size;
use crate::options::store::{S3Arguments, probe_key};
use crate::options::tiers::{Resizer, TierArguments};
use crate::process::directory::DataDirectory;
use crate::process::server_log::say;
use crate::process::shell::CLUSTER;
use crate::process::{load, shell};

/// Settings of `alluvium compute`.
#[derive(Args)]
pub struct ComputeArguments {
    #[command(flatten)]
    front: FrontArguments,

    #[command(flatten)]
    backpressure: BackpressureArguments,

    /// Be a read replica: follow the log, and refuse writes. Any number of them may run beside the primary.
    #[arg(long, env = "ALLUVIUM_REPLICA")]
    replica: bool,

    /// Be a read replica that becomes the primary when there is none, or the one there is has been silent for
    /// --takeover-after. Start two or more computes so, and nobody needs to be woken when a machine dies.
    #[arg(long, env = "ALLUVIUM_STANDBY", conflicts_with = "replica")]
    standby: bool,

    /// Be whatever the cluster needs: without a role until there is one to take, then part of the primary or of a read pool.
    /// `alluvium ctl instance` and the admin API say how many of each there are.
    #[arg(long, env = "ALLUVIUM_POOL", conflicts_with_all = ["replica", "standby"])]
    pool: bool,

    /// What this compute is called in the cluster. No other may have the name. Without this: the address of --listen.
    #[arg(long, env = "ALLUVIUM_NODE_NAME")]
    node_name: Option<String>,

    /// Host name by which clients and other processes reach the ports of this compute that are not on loopback. Without this: the
    /// address it listens on, or the machine's name.
    #[arg(long, env = "ALLUVIUM_ADVERTISE_HOST")]
    advertise_host: Option<String>,

    /// How long a standby waits for a sign of life of the primary. Shorter than --log-silence, two computes could answer.
    #[arg(long, env = "ALLUVIUM_TAKEOVER_AFTER", default_value = "700ms", value_parser = size::parse_duration)]
    takeover_after: Duration,

    /// How long a primary that is told to stop waits for transactions in progress. Clients in none are sent away at once, and a
    /// standby takes over as soon as all have ended.
    #[arg(long, env = "ALLUVIUM_DRAIN_TIMEOUT", default_value = "5s", value_parser = size::parse_duration)]
    drain_timeout: Duration,

    /// The branch to serve, by name or number. With --pool, the instance says it.
    #[arg(long, env = "ALLUVIUM_BRANCH", default_value = "main")]
    branch: String,

    /// Address for /metrics and the health checks, which need no token, and for the status, which needs the cluster token.
    #[arg(long, env = "ALLUVIUM_ADMIN_LISTEN", default_value = "127.0.0.1:8432")]
    admin_listen: SocketAddr,

    /// Address at which other computes ask this one to run a fragment of a large query. Without this, any free port: of the address of
    /// --listen, or of this machine alone if the cluster has no secret.
    #[arg(long, env = "ALLUVIUM_PEER_LISTEN")]
    peer_listen: Option<SocketAddr>,

    #[command(flatten)]
    cluster: ClusterArguments,

    /// The log node on this machine, as the nodes name each other: it is to lead, so that commits take a short way. Without
    /// this, the one of --log that has an address of this machine.
    #[arg(long, env = "ALLUVIUM_LOG_NEAR")]
    log_near: Option<String>,

    /// The one page server that serves all shards: host:port. Without this, page servers are found by themselves.
    #[arg(long, env = "ALLUVIUM_PAGES")]
    pages: Option<String>,

    /// The page servers' object store: file:///directory or s3://bucket/prefix. Copies of tables by column are kept there, too, so that
    /// queries which read much are quick from the start. Without this, rows are read for them after every start.
    #[arg(long, env = "ALLUVIUM_STORE")]
    store: Option<String>,

    #[command(flatten)]
    s3: S3Arguments,

    /// Where the disk cache is, and sorts and large transactions that do not fit into memory. Emptied at start; holds nothing that lasts.
    #[arg(long, env = "ALLUVIUM_TEMP_DIR", default_value = "alluvium-tmp")]
    temp_dir: PathBuf,

    /// A primary that has heard nothing from the log service for so long answers no reads until it has: another one may have
    /// taken over.
    #[arg(long, env = "ALLUVIUM_LOG_SILENCE", default_value = "500ms", value_parser = size::parse_duration)]
    log_silence: Duration,

    /// Memory for caches and statements, such as 512MiB or 4GiB.
    /// `auto` is two thirds of the container's limit, or 1GiB without one.
    #[arg(long, env = "ALLUVIUM_MEMORY", default_value = "auto", value_parser = crate::process::memory::parse)]
    memory: u64,

    #[command(flatten)]
    tiers: TierArguments,
}

impl ComputeArguments {
    fn roles(&self) -> RoleSource {
        let fixed = |kind| RoleSource::Fixed(Role::fixed(kind, self.branch.clone()));
        match (self.pool, self.standby, self.replica) {
            (true, ..) => {
                RoleSource::Pool { takes: vec![InstanceType::Primary, InstanceType::ReadPool], primary_nodes: 2 }
            }
            (_, true, _) => fixed(RoleKind::Standby),
            (.., true) => fixed(RoleKind::Replica),
            _ => fixed(RoleKind::Primary),
        }
    }
}

/// A shorter one would stop reads for every pause of the network.
const LEAST_SILENCE: Duration = Duration::from_millis(50);
/// An object store that takes longer is away, which keeps no compute from starting.
const STORE_ANSWERS_WITHIN: Duration = Duration::from_secs(1);

/// Runs until Ctrl-C or SIGTERM.
pub fn run(arguments: ComputeArguments) -> Result<(), String> {
    shell::check_memory(arguments.memory, MIN_COMPUTE_BYTES)?;
    crate::process::memory::limit_statements(arguments.memory);
    arguments.front.check()?;
    // Sessions, and statements that block, share the workers; statements that block hand theirs on.
    shell::run(arguments.front.blocking_threads(), serve(arguments))
}

async fn serve(arguments: ComputeArguments) -> Result<(), String> {
    let metrics = control::metrics::install()?;
    let listener = shell::bind(arguments.front.listen, "--listen").await?;
    let admin_listener = shell::bind(arguments.admin_listen, "--admin-listen").await?;
    let (address, admin_address) = (shell::local_address(&listener)?, shell::local_address(&admin_listener)?);
    let directory = DataDirectory::open(&arguments.temp_dir)?;
    let roles = arguments.roles();
    let remote = arguments.cluster.cluster()?;
    remote.renew_certificates()?;
    let log = remote.log_of_writer(arguments.log_near.as_deref())?;
    let pages: Arc<dyn PageClient> = match &arguments.pages {
        Some(address) => Arc::new(remote.page_server(address)?),
        None => Arc::new(remote.pages(log.clone()).in_zone(arguments.tiers.zone.name())),
    };
    let mut stop = shell::Signals::noted()?;
    // Some of it is headroom for sessions.
    let memory = usize::try_from(arguments.memory / 4 * 3).map_err(|_| "--memory is too large".to_owned())?;
    let temporary = directory.sub("spilled")?;
    let name = arguments.node_name.clone().unwrap_or_else(|| shell::own_name(address));
    crate::options::tokens::report(log.clone(), cluster::processes::COMPUTE, name.clone(), remote.secret.clone());
    let sizes = MemoryDirectory::new(log.clone(), log.clone());
    let compute = ComputeConfig {
        name,
        tiers: arguments.tiers.start(arguments.memory, &arguments.temp_dir, &remote, sizes.clone())?,
        spill_directory: Some(temporary.clone()),
        spill_bound: arguments.front.spill_bound(),
        backpressure: arguments.backpressure.config(),
        silence_limit: Some(arguments.log_silence.max(LEAST_SILENCE)),
        ..ComputeConfig::new(shell::MAIN_BRANCH, memory)
    };
    let served = watch::Sender::new(Served::new(shell::MAIN_BRANCH, log.clone()));
    let peer_address =
        fragments::listen(arguments.peer_listen, address.ip(), &remote.secret, served.subscribe()).await?;
    let advertised = |address: SocketAddr| match &arguments.advertise_host {
        Some(host) if !address.ip().is_loopback() => format!("{host}:{}", address.port()),
        _ => shell::reachable(address),
    };
    let record = Node {
        address: advertised(address),
        admin_address: advertised(admin_address),
        peer_address: advertised(peer_address),
        state: NodeState::Starting,
        load: 0.0,
        obeyed: None,
        zone: arguments.tiers.zone.name().to_owned(),
        memory_bytes: arguments.memory,
        max_memory_bytes: arguments.tiers.max_memory_bytes(arguments.memory)?,
    };
    let objects = match &arguments.store {
        Some(url) => Some(open_without_waiting(&arguments.s3, url)?),
        None => None,
    };
    let clients = Clients { log: log.clone(), metadata: log.clone(), pages: pages.clone() };
    let front = Arc::new(arguments.front);
    let branches = BranchSettings {
        front: front.clone(),
        clients: clients.clone(),
        objects: objects.clone(),
        secret: remote.secret.clone(),
        compute: compute.clone(),
        process_memory_bytes: arguments.memory,
        temporary: directory.emptied("branches")?,
    };
    let host = PostgresHost {
        arguments: front,
        branches: Some(branches),
        port: Port { address, is_shared: false, listener: Mutex::new(Some(listener)) },
        // Also on loopback: a proxy on this machine would make a superuser of everybody.
        authentication: Authentication::ScramSha256,
        clients: clients.clone(),
        objects,
        secret: remote.secret.clone(),
        peer_address: record.peer_address.clone(),
        temporary,
        hash_memory_bytes: arguments.memory / 4,
    };
    let (takeover_after, drain_timeout) = (arguments.takeover_after, arguments.drain_timeout);
    let config = NodeConfig { compute, roles, takeover_after, drain_timeout, owns_process: true };
    let node = ComputeNode { host, clients, config, record: watch::Sender::new(record), served };
    let access = admin::tier_access(&remote.secret, admin_address);
    let api = admin::api(CLUSTER, (log.clone(), log.clone()), pages.clone(), access.clone());
    let tiers = Tiers { served: node.served.subscribe(), pages: Some(pages), page_problems: None, computes: None };
    let routes = readiness::of_compute(node.record.subscribe(), node.served.subscribe(), api.computes.clone());
    let routes = routes.merge(crate::admin::node_api::router(remote.secret.clone(), access.clone()));
    let (name, computes) = (node.config.compute.name.clone(), api.computes.clone());
    tokio::spawn(failover::takeovers::record(
        name,
        node.record.subscribe(),
        node.served.subscribe(),
        computes,
        log.clone(),
        node.config.compute.clock.clone(),
    ));
    // Before the wait for the log service: a liveness probe must not kill a compute for another tier's outage.
    admin::serve(admin_listener, metrics, tiers, access, routes.merge(control::admin::router(api)));
    tokio::select! {
        () = async {
            remote.wait_for_log(&log).await;
            crate::frontend::timeline::join(&*log).await;
        } => {}
        _ = stop.wait_for(Option::is_some) => return Ok(()),
    }
    // Copies of columns in another database's store would answer queries with that one's rows.
    if let Some(objects) = &node.host.objects
        && let Ok(Err(DirectoryError::Mismatch(reason))) =
            timeout(STORE_ANSWERS_WITHIN, Directory::new(log.clone()).is_store(objects)).await
    {
        return Err(reason);
    }

    let resizer = Resizer {
        directory: sizes,
        name: node.config.compute.name.clone(),
        scale: node.config.compute.tiers.memory.clone(),
        hash_memory_bytes: node.host.hash_memory_bytes,
        record: node.record.clone(),
        served: node.served.subscribe(),
    };
    tokio::spawn(resizer.run());
    tokio::spawn(load::tell(node.record.clone()));
    tokio::spawn(banner(node.record.subscribe(), address, admin_address));
    let stopped = async move { drop(stop.wait_for(Option::is_some).await) };
    tokio::select! {
        outcome = node.run(stopped) => outcome.map_err(|error| error.to_string())?,
        reason = failover::timeline::left(&*log, crate::frontend::timeline::joined()) => return Err(reason),
    }
    tracing::info!("stopped");
    Ok(())
}

/// Opens the object store. That it is away keeps no compute from starting.
fn open_without_waiting(s3: &S3Arguments, url: &str) -> Result<ObjectStore, String> {
    let objects = s3.open(url)?;
    if let Some(key) = probe_key(url) {
        let objects = objects.clone();
        tokio::spawn(async move {
            if let Err(error) = objects.probe(&key).await {
                tracing::warn!(%error, "copies of tables by column may not be kept in the object store");
            }
        });
    }
    Ok(objects)
}

/// Says once where this compute is, when it is ready for its role or for being given one.
async fn banner(mut node: watch::Receiver<Node>, address: SocketAddr, admin_address: SocketAddr) {
    let is_ready = |node: &Node| node.state.serves() || node.state == NodeState::Idle;
    let Ok(state) = node.wait_for(is_ready).await.map(|node| node.state) else { return };
    let is_ready = match state {
        NodeState::Idle => "compute is ready for a role. Clients are answered once it has one.",
        NodeState::Primary => "compute is ready.",
        _ => "replica is ready.",
    };
    say!("");
    say!("  Alluvium {} {is_ready}", env!("CARGO_PKG_VERSION"));
    say!("");
    say!("    psql   postgresql://postgres@{address}/postgres");
    say!("    watch  http://{admin_address}/");
    say!("");
}

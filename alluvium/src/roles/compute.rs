//! `alluvium compute`: the primary of a branch or a read replica, with the log service and page servers elsewhere.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::gateways::Feed;
use alluvium_admin::status::{Served, Tiers};
use alluvium_admin::{AdminServer, Observatory, readiness};
use alluvium_cluster::health::processes;
use alluvium_cluster::memory::{MIN_COMPUTE_BYTES, MemoryDirectory};
use alluvium_cluster::{InstanceType, Node, NodeState, Role, RoleKind};
use alluvium_compute::{ComputeConfig, TierConfig};
use alluvium_ctl::options::encryption::check_if_reachable;
use alluvium_ctl::options::remote::ClusterArguments;
use alluvium_ctl::options::store::{S3Arguments, probe_key};
use alluvium_directory::record::MAIN_BRANCH;
use alluvium_directory::{Directory, DirectoryError};
use alluvium_failover::{Clients, ComputeNode, NodeConfig, RoleSource};
use alluvium_frontend::resizer::Resizer;
use alluvium_frontend::{BranchSettings, ComputeProcess, Port, PostgresHost, peer_port, run_node};
use alluvium_logstore::liveness::attachments::MAX_ADDRESS_BYTES;
use alluvium_node::JoinedTimeline;
use alluvium_objects::ObjectStore;
use alluvium_pageserver::cluster::store_identity::is_store;
use alluvium_pageserver_api::client::PageClient;
use alluvium_process::directory::DataDirectory;
use alluvium_process::shell::CLUSTER;
use alluvium_process::{CommandError, command_error, load, say, shell, size, tokens};
use alluvium_wire::Authentication;
use clap::Args;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::options::backpressure::BackpressureArguments;
use crate::options::front::FrontArguments;
use crate::options::gateways::GatewayOptions;
use crate::options::tiers::TierArguments;

/// Settings of `alluvium compute`.
#[derive(Args)]
pub struct ComputeArguments {
    #[command(flatten)]
    front: FrontArguments,

    #[command(flatten)]
    gateways: GatewayOptions,

    #[command(flatten)]
    backpressure: BackpressureArguments,

    /// Run as a read replica, which follows the log and refuses writes. Any number of replicas may run.
    #[arg(long, env = "ALLUVIUM_REPLICA")]
    replica: bool,

    /// With --replica: an autoscaler may remove this compute, so the cluster does not report it as missing.
    #[arg(long, env = "ALLUVIUM_TRANSIENT", requires = "replica")]
    transient: bool,

    /// Run as a standby: a read replica that is promoted when there is no primary, or the primary has been silent for
    /// --takeover-after. Two or more standbys give automatic failover. For a second region, see `alluvium standby`.
    #[arg(long, env = "ALLUVIUM_STANDBY", conflicts_with = "replica")]
    standby: bool,

    /// Join the pool of computes: stay idle until an instance needs a node, then run as its primary, standby or read replica.
    /// `alluvium ctl instance` sets the number of nodes.
    #[arg(long, env = "ALLUVIUM_POOL", conflicts_with_all = ["replica", "standby"])]
    pool: bool,

    /// Unique name of this compute in the cluster. Default: the address of --listen.
    #[arg(long, env = "ALLUVIUM_NODE_NAME")]
    node_name: Option<String>,

    /// Host name at which clients and other processes reach this compute's non-loopback ports. Default: the listen address, or
    /// the machine's host name.
    #[arg(long, env = "ALLUVIUM_ADVERTISE_HOST")]
    advertise_host: Option<String>,

    /// Time without a heartbeat from the primary after which a standby takes over. If the primary's process has ended, the
    /// standby waits only for its read lease: see --log-silence.
    #[arg(long, env = "ALLUVIUM_TAKEOVER_AFTER", default_value = "700ms", value_parser = size::parse_duration)]
    takeover_after: Duration,

    /// Time that a stopping primary waits for open transactions. Idle sessions are closed immediately, and a standby takes over
    /// when the last writing transaction has ended.
    #[arg(long, env = "ALLUVIUM_DRAIN_TIMEOUT", default_value = "5s", value_parser = size::parse_duration)]
    drain_timeout: Duration,

    /// Name or number of the branch to serve. With --pool, the instance determines it.
    #[arg(long, env = "ALLUVIUM_BRANCH", default_value = "main")]
    branch: String,

    /// Address for /metrics and the health checks, which need no token, and for the status, which needs the cluster token.
    #[arg(long, env = "ALLUVIUM_ADMIN_LISTEN", default_value = "127.0.0.1:8432")]
    admin_listen: SocketAddr,

    /// Address at which this compute accepts requests from other computes. Default: a free port at the address of
    /// --listen, or on loopback if there is no cluster token.
    #[arg(long, env = "ALLUVIUM_PEER_LISTEN")]
    peer_listen: Option<SocketAddr>,

    #[command(flatten)]
    cluster: ClusterArguments,

    /// Address of the log node that should be the leader, normally the one on this machine, as written in --peers. This
    /// shortens commits. Default: the node of --log with a local address.
    #[arg(long, env = "ALLUVIUM_LOG_NEAR")]
    log_near: Option<String>,

    /// Address (host:port) of a single page server that serves all shards. Default: page servers are discovered through the log
    /// service.
    #[arg(long, env = "ALLUVIUM_PAGES")]
    pages: Option<String>,

    /// Object store of the page servers: file:///directory, or a bucket at s3://, gs:// or az://. Columnar copies of tables are saved there.
    /// Without it, they are rebuilt from the rows after every start.
    #[arg(long, env = "ALLUVIUM_STORE")]
    store: Option<String>,

    #[command(flatten)]
    s3: S3Arguments,

    /// Directory for the disk cache, and for sorts and transactions that exceed memory. It holds no durable data.
    #[arg(long, env = "ALLUVIUM_TEMP_DIR", default_value = "alluvium-tmp")]
    temp_dir: PathBuf,

    /// Time without contact with the log service after which a primary reports that another compute may have taken over. New
    /// statements wait after two fifths of it, the read lease. Use the same value on all computes.
    #[arg(long, env = "ALLUVIUM_LOG_SILENCE", default_value = "500ms", value_parser = size::parse_duration)]
    log_silence: Duration,

    /// Memory for caches and statements, such as 512MiB or 4GiB.
    /// `auto` is two thirds of the container's limit, or 1GiB without one.
    #[arg(long, env = "ALLUVIUM_MEMORY", default_value = "auto", value_parser = alluvium_process::memory::parse)]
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

/// The minimum value of `--log-silence`. A shorter limit would stop reads at every pause of the network.
const LEAST_SILENCE: Duration = Duration::from_millis(50);
/// The time after which the object store counts as unavailable. That does not prevent the compute from starting.
const STORE_ANSWERS_WITHIN: Duration = Duration::from_secs(1);

/// Runs until Ctrl-C or SIGTERM.
pub fn run(arguments: ComputeArguments) -> Result<(), CommandError> {
    shell::check_memory(arguments.memory, MIN_COMPUTE_BYTES)?;
    alluvium_process::memory::limit_statements(arguments.memory);
    crate::keep_buffers(arguments.memory)?;
    arguments.front.check()?;
    // The log refuses a longer address, and would then never announce this primary's end.
    let longest_bytes = MAX_ADDRESS_BYTES - ":65535".len();
    if arguments.advertise_host.as_ref().is_some_and(|host| host.len() > longest_bytes) {
        return Err(command_error!("--advertise-host must have at most {longest_bytes} bytes"));
    }
    // Sessions, and statements that block, share the workers; statements that block hand theirs on.
    shell::run(arguments.front.blocking_threads(), serve(arguments))
}

async fn serve(arguments: ComputeArguments) -> Result<(), CommandError> {
    let least_bytes = arguments.tiers.min_memory_bytes(arguments.memory)?;
    let masters = arguments.s3.encryption.masters()?;
    let metrics = alluvium_control::metrics::install()?;
    // Also on loopback: a proxy on this machine would make every client a superuser.
    let mut settings = arguments.front.open(Authentication::ScramSha256)?;
    settings.gateways = arguments.gateways.open()?;
    let (listener, address) = shell::bind(arguments.front.listen, "--listen").await?;
    let http_port = arguments.front.bind_http(&settings).await?;
    let http_url = http_port.as_ref().map(|port| settings.http_url(port.address));
    let (admin_listener, admin_address) = shell::bind(arguments.admin_listen, "--admin-listen").await?;
    let directory = DataDirectory::open(&arguments.temp_dir)?;
    let roles = arguments.roles();
    let remote = arguments.cluster.cluster()?;
    arguments.cluster.renew_certificates(&remote)?;
    let log = remote.log_of_writer(arguments.log_near.as_deref())?;
    let pages: Arc<dyn PageClient> = match &arguments.pages {
        Some(address) => Arc::new(remote.page_server(address)?),
        None => Arc::new(remote.pages(log.clone()).in_zone(arguments.tiers.zone.name())),
    };
    let mut stop = shell::Signals::noted()?;
    // Some of it is headroom for sessions.
    let memory = usize::try_from(arguments.memory / 4 * 3).map_err(|_| command_error!("--memory is too large"))?;
    let temporary = directory.emptied("spilled")?;
    let name = arguments.node_name.clone().unwrap_or_else(|| shell::own_name(address));
    tokens::report(log.clone(), processes::COMPUTE, name.clone(), remote.secret.clone());
    arguments.s3.encryption.publish(log.clone(), log.clone(), processes::COMPUTE, &name)?;
    let sizes = MemoryDirectory::new(log.clone(), log.clone());
    let silence_limit = arguments.log_silence.max(LEAST_SILENCE);
    let objects = match &arguments.store {
        Some(url) => Some(open_without_waiting(&arguments.s3, url)?),
        None => None,
    };
    let tiers = arguments.tiers.start(arguments.memory, &arguments.temp_dir, &remote, sizes.clone(), masters)?;
    let compute = ComputeConfig {
        name,
        tiers: TierConfig { objects: objects.clone().map(ObjectStore::into_handle), ..tiers },
        spill_directory: Some(temporary.clone()),
        spill_bound: arguments.front.spill_bound(),
        backpressure: arguments.backpressure.config(),
        silence_limit: Some(silence_limit),
        read_lease: Some(silence_limit / 5 * 2),
        ..ComputeConfig::new(MAIN_BRANCH, memory)
    };
    let served = watch::Sender::new(Served::new(MAIN_BRANCH, log.clone()));
    let known_lineage = Arc::new(std::sync::OnceLock::new());
    let observatory = Observatory::new();
    let peer_address = peer_port::listen(
        arguments.peer_listen,
        address.ip(),
        &remote.secret,
        known_lineage.clone(),
        served.subscribe(),
        observatory.clone(),
    )
    .await?;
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
        certificate: None,
        is_transient: arguments.transient,
    };
    let clients = Clients { log: log.clone(), metadata: log.clone(), pages: pages.clone() };
    let branches = BranchSettings {
        compute: compute.clone(),
        process_memory_bytes: arguments.memory,
        temporary: directory.emptied("branches")?,
        are_replicas: false,
    };
    let peer_address = record.peer_address.clone();
    let record = watch::Sender::new(record);
    settings.access.publish_certificate(&record);
    let access = alluvium_admin::tier_access(&remote.secret, admin_address);
    let admin_port = alluvium_admin::Port::of_tier(admin_listener, &remote.secret);
    let api = alluvium_admin::api(CLUSTER, log.clone(), log.clone(), pages.clone(), access.clone());
    let tiers = Tiers { served: served.subscribe(), pages: Some(pages), page_problems: None, computes: None };
    let routes = readiness::of_compute(record.subscribe(), served.subscribe(), api.computes.clone());
    let routes =
        routes.merge(alluvium_admin::node_api::router(observatory.clone(), remote.secret.clone(), access.clone()));
    let feed = Feed {
        tokens: settings.gateway_tokens(),
        address,
        record: record.subscribe(),
        served: served.subscribe(),
        observatory: observatory.clone(),
    };
    let name = compute.name.clone();
    let computes = api.computes.clone();
    tokio::spawn(alluvium_failover::takeovers::record(
        name,
        record.subscribe(),
        served.subscribe(),
        computes,
        log.clone(),
        compute.clock.clone(),
    ));
    // Before the wait for the log service: a liveness probe must not kill a compute for another tier's outage.
    let admin = AdminServer { port: admin_port, metrics, access, directory: Some(arguments.temp_dir) };
    admin.serve(Arc::new(tiers), routes.merge(feed.router()).merge(alluvium_control::admin::router(api)));
    let joining = async {
        remote.wait_for_log(&log).await;
        let timeline = JoinedTimeline::join(&*log).await;
        arguments.s3.encryption.check_against_log(&log).await.map(|()| timeline)
    };
    let timeline = tokio::select! {
        joined = joining => joined?,
        _ = stop.wait_for(Option::is_some) => return Ok(()),
    };
    // Copies of columns in another database's store would answer queries with that one's rows.
    if let Some(objects) = &objects {
        let directory = Directory::new(log.clone());
        let is_own = timeout(STORE_ANSWERS_WITHIN, is_store(&directory, objects));
        match tokio::join!(check_if_reachable(objects), is_own) {
            (_, Ok(Err(DirectoryError::Mismatch(reason)))) => return Err(CommandError::new(reason)),
            (key_check, _) => key_check?,
        }
    }

    let operator_memory_bytes = arguments.memory / 4;
    let resizer = Resizer {
        directory: sizes,
        metadata: log.clone(),
        compute: compute.clone(),
        least_bytes,
        operator_memory_bytes,
        record: record.clone(),
        served: served.subscribe(),
    };
    tokio::spawn(resizer.run());
    tokio::spawn(load::tell(record.clone()));
    tokio::spawn(banner(record.subscribe(), address, http_url, admin_address));

    let lineage = *known_lineage.get_or_init(|| *timeline.lineage());
    let process = ComputeProcess {
        node: settings.node(clients.clone(), timeline),
        settings,
        objects,
        secret: remote.secret.clone(),
        observatory,
        budgets: Arc::default(),
    };
    let host = PostgresHost {
        process: Arc::new(process),
        port: Port { address, is_shared: false, listener: Mutex::new(Some(listener)) },
        http_port,
        peer_address,
        temporary,
        operator_memory_bytes,
        branches: Some(branches),
    };
    let config = NodeConfig {
        compute,
        roles,
        takeover_after: arguments.takeover_after,
        drain_timeout: arguments.drain_timeout,
        owns_process: true,
    };
    let node = ComputeNode { host, clients, config, record, served };
    let stopped = async move { drop(stop.wait_for(Option::is_some).await) };
    tokio::select! {
        outcome = run_node(node, Box::pin(stopped)) => outcome?,
        reason = alluvium_failover::timeline::left(&*log, &lineage) => return Err(CommandError::new(reason)),
    }
    tracing::info!("compute node stopped");
    Ok(())
}

/// Opens the object store. An unavailable store does not prevent the compute from starting.
fn open_without_waiting(s3: &S3Arguments, url: &str) -> Result<ObjectStore, CommandError> {
    let objects = s3.open(url)?;
    if let Some(key) = probe_key(url) {
        let objects = objects.clone();
        tokio::spawn(async move {
            if let Err(error) = objects.probe(&key).await {
                tracing::warn!(%error, "the object store check failed; columnar copies of tables may not be saved");
            }
        });
    }
    Ok(objects)
}

/// Prints the compute's addresses once, when it is ready to serve its role or to be assigned one.
async fn banner(
    mut node: watch::Receiver<Node>,
    address: SocketAddr,
    http_url: Option<String>,
    admin_address: SocketAddr,
) {
    let is_ready = |node: &Node| node.state.serves() || node.state == NodeState::Idle;
    let Ok(state) = node.wait_for(is_ready).await.map(|node| node.state) else { return };
    let is_ready = match state {
        NodeState::Idle => "compute is ready for a role. Clients are answered once it has one.",
        NodeState::Primary => "compute is ready.",
        _ => "replica is ready.",
    };
    say!("\n  Alluvium {} {is_ready}\n", env!("CARGO_PKG_VERSION"));
    say!("    psql   postgresql://postgres@{address}/postgres");
    if let Some(url) = http_url {
        say!("    http   {url}");
    }
    say!("    watch  http://{admin_address}/\n");
}

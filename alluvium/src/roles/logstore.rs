//! `alluvium logstore`: one node of the log service.

use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use alluvium_admin::log_node::LogNode;
use alluvium_admin::{AdminServer, readiness};
use alluvium_cluster::{log_keys, log_zones};
use alluvium_ctl::options::archive::{self, ArchiveArguments};
use alluvium_ctl::options::encryption::{EncryptionArguments, has_log};
use alluvium_ctl::options::log::{ClusterOptions, parse_peers};
use alluvium_logstore::LogStoreConfig;
use alluvium_logstore::archive::read_archived_end;
use alluvium_logstore::cluster::{LogMember, MemberConfig};
use alluvium_logstore::grpc::{Operator, RemoteConfig, RemoteLog};
use alluvium_logstore::stream::{Credentials, NodeKeys};
use alluvium_pageserver::ingest::stream_filter::PageFiltering;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_process::directory::DataDirectory;
use alluvium_process::{CommandError, Context, command_error, say, shell, size, tokens};
use alluvium_transport::listener::{Incoming, serve_calls};
use alluvium_transport::secret::Secret;
use clap::Args;
use tokio::time::timeout;

/// Settings of `alluvium logstore`.
#[derive(Args)]
pub struct LogstoreArguments {
    /// ID of this node, 1 to 65535.
    #[arg(long, env = "ALLUVIUM_NODE_ID")]
    node_id: u64,

    #[command(flatten)]
    cluster: ClusterOptions,

    /// Addresses of all nodes, including this one: 1=host:port,2=host:port,3=host:port. A new cluster starts once all of them
    /// are running.
    #[arg(long, env = "ALLUVIUM_PEERS", value_parser = parse_peers)]
    peers: BTreeMap<u64, String>,

    /// Address to listen on. Default: this node's address in --peers.
    #[arg(long, env = "ALLUVIUM_LOG_LISTEN")]
    listen: Option<SocketAddr>,

    /// Directory for the log.
    #[arg(long, env = "ALLUVIUM_DATA_DIR")]
    data_dir: PathBuf,

    /// Address for /metrics and the health checks, which need no token, and for the status, which needs the cluster token.
    #[arg(long, env = "ALLUVIUM_ADMIN_LISTEN", default_value = "127.0.0.1:0")]
    admin_listen: SocketAddr,

    /// Size of a segment file. A change applies to new segments.
    #[arg(long, env = "ALLUVIUM_SEGMENT_SIZE", default_value = "64MiB", value_parser = size::parse)]
    segment_size: u64,

    /// Maximum disk space for the log. Beyond it, commits fail with SQLSTATE 53100 until the log can be trimmed.
    #[arg(long, env = "ALLUVIUM_LOG_BUDGET", default_value = "16GiB", value_parser = size::parse)]
    log_budget: u64,

    /// Amount of log that is kept after page servers have stored it, so that disconnected replicas and saved columnar copies
    /// can catch up. At most a quarter of --log-budget.
    #[arg(long, env = "ALLUVIUM_LOG_RETENTION", default_value = "256MiB", value_parser = size::parse)]
    log_retention: u64,

    #[command(flatten)]
    archive: ArchiveArguments,

    #[command(flatten)]
    zone: crate::options::zone::ZoneArguments,
}

/// The minimum value of `--segment-size`. A quarter of a segment must hold the longest append that computes make.
const LEAST_SEGMENT_BYTES: u64 = 32 << 20;
/// The size from which the pool of kept buffers follows. A log node has no --memory, because all its queues have fixed bounds.
const NOMINAL_MEMORY_BYTES: u64 = 512 << 20;
/// The threads of each runtime that may block at a time.
const BLOCKING_THREADS: usize = 64;
/// The time for which a new log node waits for the first response of another node.
const PEERS_ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// The timeout for the key check, once a node has reported that there is a leader.
const LEADER_ANSWERS_WITHIN: Duration = Duration::from_secs(5);

/// Runs until Ctrl-C or SIGTERM.
pub fn run(arguments: LogstoreArguments) -> Result<(), CommandError> {
    crate::keep_buffers(NOMINAL_MEMORY_BYTES)?;
    // They only carry messages: the node has threads of its own.
    let workers = std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).clamp(1, 4));
    // The archiver encrypts and signs megabytes at a time. The heartbeats of primaries must not wait for that.
    shell::with_side_runtime("log-archiver", workers, BLOCKING_THREADS, |archiver| {
        shell::run_with(workers, BLOCKING_THREADS, serve(arguments, archiver))
    })
}

async fn serve(arguments: LogstoreArguments, archiver: &tokio::runtime::Handle) -> Result<(), CommandError> {
    let LogstoreArguments {
        node_id,
        cluster,
        peers,
        listen,
        data_dir,
        admin_listen,
        segment_size,
        log_budget,
        log_retention,
        archive,
        zone,
    } = arguments;
    let own = peers.get(&node_id).cloned().with_context(|| format!("--peers does not name node {node_id}"))?;
    if segment_size < LEAST_SEGMENT_BYTES {
        return Err(command_error!("--segment-size must be at least {} MiB", LEAST_SEGMENT_BYTES >> 20));
    }
    let addresses: Vec<_> = peers.values().cloned().chain(listen.map(|listen| listen.to_string())).collect();
    let token = cluster.secret.read(&addresses)?;
    cluster.secret.renew(&token)?;
    let is_unintended = !archive.no_archive;
    let encryption = archive.stores.s3.encryption.clone();
    let archive = archive.archive(None)?;
    if archive.is_none() && is_unintended {
        tracing::warn!(
            "without --store WAL is not archived: the database does not survive the loss of the log nodes' disks"
        );
    }
    let metrics = alluvium_control::metrics::install()?;
    let listen = match listen {
        Some(listen) => listen,
        None => resolve(&own)?,
    };
    let directory = DataDirectory::open(&data_dir)?;
    let log_directory = directory.sub("log")?;
    // Before the port is open: new nodes would wait for each other's answers.
    if !has_log(&log_directory) {
        let others = peers.values().filter(|address| **address != own).cloned().collect();
        check_key_against_peers(&encryption, &token, others).await?;
    }
    let (listener, _) = shell::bind(listen, "--listen").await?;
    let (admin_listener, admin_address) = shell::bind(admin_listen, "--admin-listen").await?;
    if let Some(archive) = &archive {
        archive.check_key_of_new_log(&log_directory).await?;
    }
    let ring = encryption.ring_of_log(&log_directory).await?;

    #[expect(clippy::disallowed_methods, reason = "the shell is where randomness comes from")]
    let incarnation = rand::random();
    #[expect(clippy::disallowed_methods, reason = "the shell is where randomness comes from")]
    let election_seed = rand::random();
    let store = LogStoreConfig {
        node_id,
        peers: Vec::new(),
        incarnation,
        election_seed,
        segment_bytes: segment_size,
        budget_bytes: log_budget,
        retention_bytes: log_retention.min(log_budget / 4),
        checkpoint_every_bytes: (segment_size / 8).min(8 << 20),
        keys: ring.as_ref().map(|ring| ring.keys().clone()),
        ..LogStoreConfig::new(log_directory)
    };
    let nodes = peers.len();
    let all = RemoteConfig { secret: token.clone(), ..RemoteConfig::new(peers.values().cloned().collect()) };
    let leader = RemoteLog::open(all).map(Arc::new).context("--peers")?;
    tokens::report(leader.clone(), "log", node_id.to_string(), token.clone());
    encryption.publish(leader.clone(), leader.clone(), "log", &node_id.to_string())?;
    let access = alluvium_admin::tier_access(&token, admin_address);
    let admin_port = alluvium_admin::Port::of_tier(admin_listener, &token);
    let keys = ring.zip(encryption.masters()?).map(|(ring, masters)| NodeKeys { ring, masters });
    let credentials = Credentials { cluster: cluster.cluster_id, token, node_id, keys: keys.clone() };
    let config = MemberConfig {
        store,
        credentials: credentials.clone(),
        peers,
        filtering: Some(Arc::new(PageFiltering)),
        clock: Some(steady_clock()),
        archive: archive.as_ref().map(|archive| archive.store().clone()),
    };
    let member = tokio::task::block_in_place(|| LogMember::start(config)).context("cannot open the WAL")?;
    super::trusted_time::follow(&data_dir, member.store())?;

    archive::read_from(member.store(), archive.as_ref());
    if let Some(archive) = &archive {
        read_archived_end(member.store(), archive.store()).await;
    }
    let serving = tokio::spawn(serve_grpc(member.incoming(listener), member.services()));
    if let Some(NodeKeys { ring, masters }) = keys {
        let follower = log_keys::Follower { node: node_id, ring, masters, metadata: leader.clone() };
        tokio::spawn(follower.run(member.store().clone()));
    }
    tokio::spawn(log_zones::keep_published(node_id, zone.name().to_owned(), member.store().clone(), leader));
    let routes = readiness::of_log_node(member.store().clone(), credentials);
    let admin = AdminServer { port: admin_port, metrics, access, directory: Some(data_dir) };
    admin.serve(Arc::new(LogNode { store: member.store().clone() }), routes);
    let mut signals = shell::Signals::listen()?;
    let others =
        if nodes > 1 { format!(" It serves once a majority of the {nodes} nodes is running.") } else { String::new() };
    say!("\n  Alluvium log node {node_id} has started.{others}\n");
    say!("    log    {listen}");
    say!("    watch  http://{admin_address}/\n");

    let archiving = {
        let _entered = archiver.enter();
        archive::start(member.store(), archive)
    };
    let ended = tokio::select! {
        signal = signals.next() => {
            tracing::info!("received {signal}: shutting down");
            member.store().resign().await;
            Ok(())
        }
        reason = archiving => Err(reason),
        reason = member.ended() => Err(command_error!("stopping the log node: {reason}")),
        served = serving => Err(match served {
            Ok(Ok(())) => command_error!("the log node has stopped serving requests"),
            Ok(Err(error)) => CommandError::caused("the log node cannot serve requests", error),
            Err(error) => CommandError::caused("the log node's listener ended abnormally", error),
        }),
    };
    tokio::task::block_in_place(|| member.shutdown());
    ended
}

/// Refuses a new node whose key does not match the running cluster, while the node's directory is still empty. If no
/// peer responds now, the node stays blank until it finds a node whose key it has.
async fn check_key_against_peers(
    encryption: &EncryptionArguments,
    token: &Secret,
    others: Vec<String>,
) -> Result<(), CommandError> {
    let observer = &Operator::new(String::new(), token.clone(), others.clone());
    let ask = |address| async move { timeout(PEERS_ANSWER_WITHIN, observer.knows_leader(address)).await };
    let answers = futures::future::join_all(others.iter().map(String::as_str).map(ask)).await;
    if !answers.iter().any(|answer| matches!(answer, Ok(Ok(true)))) {
        return Ok(());
    }
    let log = RemoteLog::open(RemoteConfig { secret: token.clone(), ..RemoteConfig::new(others) });
    let log = log.context("--peers")?;
    timeout(LEADER_ANSWERS_WITHIN, encryption.check_against_log(&log)).await.unwrap_or(Ok(()))
}

/// Returns the log's wall clock, which page servers and backups compare with their own. It protects the history if
/// those processes restart during a jump of all clocks.
fn steady_clock() -> fn() -> u64 {
    static CLOCK: LazyLock<WallClock> = LazyLock::new(|| WallClock::default().steady());
    // Only jumps after the first reading are seen.
    LazyLock::force(&CLOCK);
    || CLOCK.now().to_unix_us()
}

async fn serve_grpc(incoming: Incoming, services: tonic::service::Routes) -> Result<(), tonic::transport::Error> {
    let server = tonic::transport::Server::builder()
        .http2_keepalive_interval(Some(Duration::from_secs(5)))
        .http2_keepalive_timeout(Some(Duration::from_secs(5)))
        .initial_stream_window_size(8 << 20)
        .initial_connection_window_size(16 << 20);
    serve_calls(server, services, incoming).await
}

fn resolve(address: &str) -> Result<SocketAddr, CommandError> {
    let mut found = address.to_socket_addrs().with_context(|| format!("cannot resolve {address}"))?;
    found.next().with_context(|| format!("cannot resolve {address}; set --listen"))
}

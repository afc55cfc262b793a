//! `alluvium standby`: a read replica in a second region, whose log and pages come from the continuous backup.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::standby::StandbyTiers;
use alluvium_admin::status::{Served, Tiers};
use alluvium_admin::{AdminServer, Observatory, readiness};
use alluvium_backup::region::Follower;
use alluvium_cluster::{Computes, Node, NodeState, Role, RoleKind};
use alluvium_compute::ComputeConfig;
use alluvium_ctl::options::backup::{BackupS3Arguments, open_backups};
use alluvium_ctl::options::encryption::check_if_reachable;
use alluvium_ctl::options::log::SecretOptions;
use alluvium_ctl::options::store::S3Arguments;
use alluvium_directory::record::MAIN_BRANCH;
use alluvium_failover::{Clients, ComputeNode, NodeConfig, RoleSource};
use alluvium_frontend::{ComputeProcess, Port, PostgresHost, run_node};
use alluvium_node::JoinedTimeline;
use alluvium_pageserver::PageServerConfig;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_process::directory::DataDirectory;
use alluvium_process::{CommandError, Context, command_error, say, shell, size};
use alluvium_wire::Authentication;
use clap::Args;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::options::front::FrontArguments;
use crate::options::layer_cache::LayerCacheArguments;

/// The least memory of a compute and a page server together.
const LEAST_MEMORY_BYTES: u64 = 128 << 20;
/// The number of buffers that share `--replay-buffer`. A buffer is freed only when layers hold all of its contents.
const BUFFERS: usize = 16;

/// Settings of `alluvium standby`.
#[derive(Args)]
pub struct StandbyArguments {
    /// Backup store to follow: the --backup-to of a cluster with --backup-continuous. It is only read.
    #[arg(long, env = "ALLUVIUM_STANDBY_FROM", value_name = "URL")]
    from: String,

    #[command(flatten)]
    s3: S3Arguments,

    #[command(flatten)]
    backup_s3: BackupS3Arguments,

    #[command(flatten)]
    front: FrontArguments,

    /// Name or number of the one branch to serve.
    #[arg(long, env = "ALLUVIUM_BRANCH", default_value = "main")]
    branch: String,

    /// Address for /metrics and the health checks, which need no token, and for the status, which needs the cluster token.
    #[arg(long, env = "ALLUVIUM_ADMIN_LISTEN", default_value = "127.0.0.1:8432")]
    admin_listen: SocketAddr,

    #[command(flatten)]
    secret: SecretOptions,

    /// Directory for the layer cache, and for sorts that exceed memory. It is emptied at startup and holds no durable data.
    #[arg(long, env = "ALLUVIUM_TEMP_DIR", default_value = "alluvium-tmp")]
    temp_dir: PathBuf,

    #[command(flatten)]
    cache: LayerCacheArguments,

    /// Memory for caches and statements, such as 512MiB or 4GiB.
    /// `auto` is two thirds of the container's limit, or 1GiB without one.
    #[arg(long, env = "ALLUVIUM_MEMORY", default_value = "auto", value_parser = alluvium_process::memory::parse)]
    memory: u64,

    /// Maximum memory, in addition to --memory, for the log that the backup's layers do not hold yet. When it is full, the standby
    /// falls behind until a backup has newer layers.
    #[arg(long, env = "ALLUVIUM_REPLAY_BUFFER", default_value = "256MiB", value_parser = size::parse)]
    replay_buffer: u64,
}

/// Runs until Ctrl-C or SIGTERM, or until the lineage of the backups changes.
pub fn run(arguments: StandbyArguments) -> Result<(), CommandError> {
    shell::check_memory(arguments.memory, LEAST_MEMORY_BYTES)?;
    alluvium_process::memory::limit_statements(arguments.memory);
    crate::keep_buffers(arguments.memory)?;
    arguments.front.check()?;
    shell::run(arguments.front.blocking_threads(), serve(arguments))
}

async fn serve(arguments: StandbyArguments) -> Result<(), CommandError> {
    let metrics = alluvium_control::metrics::install()?;
    let backups = open_backups(&arguments.backup_s3.or(&arguments.s3), &arguments.from)?;
    check_if_reachable(backups.objects()).await?;
    let settings = arguments.front.open(Authentication::ScramSha256)?;
    let (listener, address) = shell::bind(arguments.front.listen, "--listen").await?;
    let http_port = arguments.front.bind_http(&settings).await?;
    let http_url = http_port.as_ref().map(|port| settings.http_url(port.address));
    let (admin_listener, admin_address) = shell::bind(arguments.admin_listen, "--admin-listen").await?;
    let directory = DataDirectory::open(&arguments.temp_dir)?;
    let secret = arguments.secret.read(&[])?;
    arguments.secret.renew(&secret)?;
    let mut stop = shell::Signals::noted()?;

    let bytes = |bytes: u64| usize::try_from(bytes).map_err(|_| command_error!("a size of memory is too large"));
    let buffer_bytes = bytes(arguments.replay_buffer)? / BUFFERS;
    let cache_dir = directory.emptied("layers")?;
    let (cache_disk_bytes, cache_headroom) = arguments.cache.size(&cache_dir)?;
    let page_config = PageServerConfig {
        cache_dir: (cache_disk_bytes > 0).then_some(cache_dir),
        cache_disk_bytes,
        cache_headroom,
        buffer_bytes,
        frozen_bytes: buffer_bytes * (BUFFERS - 1),
        clock: WallClock::default(),
        ..PageServerConfig::new(MAIN_BRANCH, arguments.memory / 4)
    };
    let follower = Arc::new(Follower::new(backups, &arguments.branch, page_config));
    let (log, metadata, pages) = follower.clients();
    let clients = Clients { log: log.clone(), metadata: metadata.clone(), pages: pages.clone() };
    let temporary = directory.emptied("spilled")?;
    let config = NodeConfig {
        compute: ComputeConfig {
            name: shell::own_name(address),
            spill_directory: Some(temporary.clone()),
            spill_bound: arguments.front.spill_bound(),
            ..ComputeConfig::new(MAIN_BRANCH, bytes(arguments.memory / 2)?)
        },
        roles: RoleSource::Fixed(Role::fixed(RoleKind::Replica, arguments.branch)),
        takeover_after: Duration::MAX,
        drain_timeout: Duration::ZERO,
        // It can hold no history in the first region.
        owns_process: false,
    };

    let record = watch::Sender::new(Node::new(shell::reachable(address), NodeState::Starting));
    let served = watch::Sender::new(Served::new(MAIN_BRANCH, log.clone()));

    let computes = Arc::new(Computes::new(log, metadata.clone(), WallClock::default()));
    let routes = readiness::of_compute(record.subscribe(), served.subscribe(), computes);
    let tiers = Tiers { served: served.subscribe(), pages: None, page_problems: None, computes: None };
    let port = alluvium_admin::Port::of_tier(admin_listener, &secret);
    let access = alluvium_admin::tier_access(&secret, admin_address);
    let admin = AdminServer { port, metrics, access, directory: Some(arguments.temp_dir) };
    admin.serve(Arc::new(StandbyTiers { tiers, follower: follower.clone() }), routes);
    tokio::spawn(banner(record.subscribe(), address, http_url, admin_address));

    // A task of its own: the host blocks while it opens the catalog.
    let mut following = tokio::spawn({
        let follower = follower.clone();
        async move { follower.run().await }
    });
    let serving = async {
        tokio::select! {
            () = follower.started() => {}
            _ = stop.wait_for(Option::is_some) => return Ok(()),
        }
        let timeline = JoinedTimeline::join(&*metadata).await;
        let process = ComputeProcess {
            node: settings.node(clients.clone(), timeline),
            settings,
            // Columnar copies and exports would be written there.
            objects: None,
            secret,
            observatory: Observatory::new(),
            budgets: Arc::default(),
        };
        let host = PostgresHost {
            process: Arc::new(process),
            port: Port { address, is_shared: false, listener: Mutex::new(Some(listener)) },
            http_port,
            peer_address: String::new(),
            temporary,
            operator_memory_bytes: arguments.memory / 4,
            branches: None,
        };
        let stopped = async move { drop(stop.wait_for(Option::is_some).await) };
        Ok(run_node(ComputeNode { host, clients, config, record, served }, Box::pin(stopped)).await?)
    };
    tokio::select! {
        outcome = serving => outcome,
        ended = &mut following => Err(CommandError::new(ended.context("following the backups has failed")?)),
    }
}

/// Prints the addresses once, when clients are served.
async fn banner(
    mut node: watch::Receiver<Node>,
    address: SocketAddr,
    http_url: Option<String>,
    admin_address: SocketAddr,
) {
    if node.wait_for(|node| node.state.serves()).await.is_ok() {
        say!("\n  Alluvium {} regional standby is ready.\n", env!("CARGO_PKG_VERSION"));
        say!("    psql   postgresql://postgres@{address}/postgres");
        if let Some(url) = http_url {
            say!("    http   {url}");
        }
        say!("    watch  http://{admin_address}/\n");
    }
}

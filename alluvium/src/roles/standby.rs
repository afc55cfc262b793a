//! `alluvium standby`: a read replica in a second region, whose log and pages come from the continuous backup.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_backup::region::{Follower, FollowerState};
use alluvium_cluster::{Computes, Node, NodeState, Role, RoleKind};
use alluvium_compute::ComputeConfig;
use alluvium_control::status::{self, Assignment, ClusterStatus, RegionalStandbyStatus, StatusSource};
use alluvium_failover::{Clients, ComputeNode, NodeConfig, RoleSource};
use alluvium_logstore::time::WallTime;
use alluvium_pageserver::PageServerConfig;
use alluvium_pageserver::cluster::record::MAIN_BRANCH;
use alluvium_pageserver::config::WallClock;
use alluvium_wire::Authentication;
use async_trait::async_trait;
use clap::Args;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::admin::status::{Served, Tiers};
use crate::admin::{self, readiness};
use crate::frontend::FrontArguments;
use crate::frontend::host::{Port, PostgresHost};
use crate::options::backup::{BackupS3Arguments, open_backups};
use crate::options::encryption::check_if_reachable;
use crate::options::log::SecretOptions;
use crate::options::size;
use crate::options::store::S3Arguments;
use crate::process::directory::DataDirectory;
use crate::process::server_log::say;
use crate::process::shell;

/// The least memory of a compute and a page server together.
const LEAST_MEMORY_BYTES: u64 = 128 << 20;
/// The buffers that share `--replay-buffer`. A buffer is freed only when layers hold all of it.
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

    /// Maximum size of the layer cache.
    #[arg(long, env = "ALLUVIUM_PAGESERVER_CACHE", default_value = "4GiB", value_parser = size::parse)]
    cache: u64,

    /// Memory for caches and statements, such as 512MiB or 4GiB.
    /// `auto` is two thirds of the container's limit, or 1GiB without one.
    #[arg(long, env = "ALLUVIUM_MEMORY", default_value = "auto", value_parser = crate::process::memory::parse)]
    memory: u64,

    /// Maximum memory, in addition to --memory, for the log that the backup's layers do not hold yet. When it is full, the standby
    /// falls behind until a backup has newer layers.
    #[arg(long, env = "ALLUVIUM_REPLAY_BUFFER", default_value = "256MiB", value_parser = size::parse)]
    replay_buffer: u64,
}

/// Runs until Ctrl-C or SIGTERM, or until the lineage of the backups changes.
pub fn run(arguments: StandbyArguments) -> Result<(), String> {
    shell::check_memory(arguments.memory, LEAST_MEMORY_BYTES)?;
    crate::process::memory::limit_statements(arguments.memory);
    arguments.front.check()?;
    shell::run(arguments.front.blocking_threads(), serve(arguments))
}

async fn serve(arguments: StandbyArguments) -> Result<(), String> {
    let metrics = alluvium_control::metrics::install()?;
    let backups = open_backups(&arguments.backup_s3.or(&arguments.s3), &arguments.from)?;
    check_if_reachable(backups.objects()).await?;
    arguments.front.access.opened()?;
    let (listener, address) = shell::bind(arguments.front.listen, "--listen").await?;
    let (admin_listener, admin_address) = shell::bind(arguments.admin_listen, "--admin-listen").await?;
    let directory = DataDirectory::open(&arguments.temp_dir)?;
    let secret = arguments.secret.read(&[])?;
    arguments.secret.renew(&secret)?;
    let mut stop = shell::Signals::noted()?;

    let bytes = |bytes: u64| usize::try_from(bytes).map_err(|_| "a size of memory is too large".to_owned());
    let buffer_bytes = bytes(arguments.replay_buffer)? / BUFFERS;
    let page_config = PageServerConfig {
        cache_dir: Some(directory.emptied("layers")?).filter(|_| arguments.cache > 0),
        cache_disk_bytes: arguments.cache,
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
    let host = PostgresHost {
        arguments: Arc::new(arguments.front),
        port: Port { address, is_shared: false, listener: Mutex::new(Some(listener)) },
        authentication: Authentication::ScramSha256,
        clients: clients.clone(),
        // Columnar copies and exports would be written there.
        objects: None,
        secret: secret.clone(),
        peer_address: String::new(),
        temporary,
        operator_memory_bytes: arguments.memory / 4,
        branches: None,
    };
    let record = watch::Sender::new(Node::new(shell::reachable(address), NodeState::Starting));
    let served = watch::Sender::new(Served::new(MAIN_BRANCH, log.clone()));
    let node = ComputeNode { host, clients, config, record, served };

    let computes = Arc::new(Computes::new(log, metadata.clone(), WallClock::default()));
    let routes = readiness::of_compute(node.record.subscribe(), node.served.subscribe(), computes);
    let tiers = Tiers { served: node.served.subscribe(), pages: None, page_problems: None, computes: None };
    let (port, access) = (admin::Port::of_tier(admin_listener, &secret), admin::tier_access(&secret, admin_address));
    admin::serve(port, metrics, StandbyTiers { tiers, follower: follower.clone() }, access, routes);
    tokio::spawn(banner(node.record.subscribe(), address, admin_address));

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
        crate::frontend::timeline::join(&*metadata).await;
        node.run(async move { drop(stop.wait_for(Option::is_some).await) }).await.map_err(|error| error.to_string())
    };
    tokio::select! {
        outcome = serving => outcome,
        ended = &mut following => Err(ended.unwrap_or_else(|error| format!("following the backups has failed: {error}"))),
    }
}

/// The status of the replica, and the follower's.
struct StandbyTiers {
    tiers: Tiers,
    follower: Arc<Follower>,
}

#[async_trait]
impl StatusSource for StandbyTiers {
    fn role(&self) -> (status::Role, Assignment) {
        self.tiers.role()
    }

    fn lag_bytes(&self) -> u64 {
        self.tiers.lag_bytes() + self.follower.status().replay_bytes
    }

    /// A problem of the follower leaves the process healthy: its reads go on, and a restart would only lose its caches.
    async fn status(&self) -> ClusterStatus {
        let (mut status, found) = (self.tiers.status().await, self.follower.status());
        status.reasons.extend(found.problem);
        if found.state == FollowerState::Starting && status.reasons.is_empty() {
            status.reasons.push("no backup has been read yet".to_owned());
        }
        let time = |time: WallTime| {
            jiff::Timestamp::from_microsecond(time.to_unix_us().cast_signed()).ok().map(|time| format!("{time:.3}"))
        };
        let regional_standby = Some(RegionalStandbyStatus {
            state: found.state.name().to_owned(),
            backup: found.backup,
            recovery_time: found.recovery_time.and_then(time),
            lag_seconds: found.lag.map(|lag| lag.as_secs_f64()),
            lag_is_measured: found.is_lag_measured,
            replay_bytes: found.replay_bytes,
        });
        ClusterStatus { regional_standby, ..status }
    }
}

/// Prints the addresses once, when clients are served.
async fn banner(mut node: watch::Receiver<Node>, address: SocketAddr, admin_address: SocketAddr) {
    if node.wait_for(|node| node.state.serves()).await.is_ok() {
        say!("\n  Alluvium {} regional standby is ready.\n", env!("CARGO_PKG_VERSION"));
        say!("    psql   postgresql://postgres@{address}/postgres");
        say!("    watch  http://{admin_address}/\n");
    }
}

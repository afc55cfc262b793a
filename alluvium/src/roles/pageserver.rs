//! `alluvium pageserver`: replays a branch's log into layers on the object store, and answers for its pages.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::AdminServer;
use alluvium_admin::status::Tiers;
use alluvium_cluster::check_address;
use alluvium_cluster::health::processes;
use alluvium_ctl::options::backup::BackupS3Arguments;
use alluvium_ctl::options::remote::ClusterArguments;
use alluvium_ctl::options::store::StoreArguments;
use alluvium_directory::Directory;
use alluvium_directory::policy::RetentionOptions;
use alluvium_directory::record::Identity;
use alluvium_directory::record::MAIN_BRANCH;
use alluvium_directory::record::MAX_TEXT_BYTES;
use alluvium_pageserver::cluster::agent::Agent;
use alluvium_pageserver::cluster::descendants::RegisteredDescendants;
use alluvium_pageserver::compactors::JobQueue;
use alluvium_pageserver::damage::LayerCopies;
use alluvium_pageserver::{PageHost, PageServerConfig};
use alluvium_process::directory::DataDirectory;
use alluvium_process::{CommandError, command_error, say, shell, size, tokens};
use alluvium_storage::layout::{MAX_SHARDS, STRIPE_PAGES, ShardLayout};
use alluvium_transport::listener::serve_calls;
use clap::{Args, ValueEnum};
use tokio::sync::watch;
use tonic::transport::Server;
use uuid::Uuid;

use crate::options::layer_cache::LayerCacheArguments;
use crate::options::zone::ZoneArguments;
use crate::roles::compactor;

/// Settings of `alluvium pageserver`.
#[derive(Args)]
pub struct PageServerArguments {
    /// Role of this process. A compactor runs compaction jobs for the page servers with the same --log and --store. Its only
    /// other options are --id, --admin-listen and --memory; each concurrent job needs 64 MiB.
    #[arg(long, env = "ALLUVIUM_PAGESERVER_ROLE", value_enum, default_value = "pages")]
    role: Role,

    /// Address at which computes connect.
    #[arg(long, env = "ALLUVIUM_PAGESERVER_LISTEN", default_value = "127.0.0.1:6500")]
    listen: SocketAddr,

    /// Address (host:port) that is advertised to computes. Default: the listen address.
    #[arg(long, env = "ALLUVIUM_PAGESERVER_ADVERTISE", value_parser = check_address)]
    advertise: Option<String>,

    /// Unique name of this page server, which may be reused after a restart. Default: its address.
    #[arg(long, env = "ALLUVIUM_PAGESERVER_ID")]
    id: Option<String>,

    /// Number of shards of a new database. They are balanced over all page servers, and `alluvium ctl shard split` doubles
    /// them.
    #[arg(long, env = "ALLUVIUM_SHARDS", default_value_t = 4,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(MAX_SHARDS)))]
    shards: u32,

    /// Address for /metrics and the health checks, which need no token, and for the status, which needs the cluster token.
    #[arg(long, env = "ALLUVIUM_PAGESERVER_ADMIN_LISTEN", default_value = "127.0.0.1:8433")]
    admin_listen: SocketAddr,

    #[command(flatten)]
    cluster: ClusterArguments,

    #[command(flatten)]
    store: StoreArguments,

    /// Backup store of the database. It is only read, to repair damaged layers.
    #[arg(long, env = "ALLUVIUM_BACKUP_TO")]
    backup_to: Option<String>,

    #[command(flatten)]
    backup_s3: BackupS3Arguments,

    #[command(flatten)]
    zone: ZoneArguments,

    /// Keep no read-only copies of the shards of other zones. Each copy costs as much memory and replay as a shard.
    #[arg(long, env = "ALLUVIUM_NO_SECONDARIES", requires = "zone")]
    no_secondaries: bool,

    /// Directory for the layer cache. It may be deleted at any time.
    #[arg(long, env = "ALLUVIUM_PAGESERVER_DATA_DIR", default_value = "alluvium-pageserver")]
    data_dir: PathBuf,

    #[command(flatten)]
    cache: LayerCacheArguments,

    /// Amount of log for which a new database keeps history, regardless of its age. Default: none. The value is stored in the database,
    /// and from then on only `alluvium ctl retention` changes it.
    #[arg(long, env = "ALLUVIUM_RETENTION", value_parser = size::parse)]
    retention: Option<u64>,

    /// Time for which a new database keeps history, such as 30d, 12h or 30min. Default: 7d. It is stored like --retention. History is
    /// removed only when it exceeds both.
    #[arg(long, env = "ALLUVIUM_RETENTION_TIME", value_parser = size::parse_duration)]
    retention_time: Option<Duration>,

    /// Size of a shard at which all shards of its branch are split in two.
    #[arg(long, env = "ALLUVIUM_SPLIT_AT", default_value = "256GiB", value_parser = size::parse)]
    split_at: u64,

    /// Time without requests after which the shards of a branch are detached. The next request attaches them again. Those of `main`
    /// always stay attached. At least 5s.
    #[arg(long, env = "ALLUVIUM_DORMANT_AFTER", default_value = "30s", value_parser = size::parse_duration)]
    dormant_after: Duration,

    /// Memory for buffers and caches, such as 512MiB or 4GiB.
    /// `auto` is two thirds of the container's limit, or 512MiB without one.
    #[arg(long, env = "ALLUVIUM_PAGESERVER_MEMORY", default_value = "auto", value_parser = alluvium_process::memory::parse_for_pages)]
    memory: u64,
}

/// The role of an `alluvium pageserver` process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Role {
    /// Serves pages.
    Pages,
    /// Compacts layers for page servers.
    Compactor,
}

/// The minimum memory of a page server. Less leaves no room for buffers of a useful size.
const LEAST_MEMORY_BYTES: u64 = 64 << 20;

/// The minimum value of `--dormant-after`. An idle primary asks for its branch every few seconds, and its shards must
/// stay attached in between.
const LEAST_DORMANT_AFTER: Duration = Duration::from_secs(5);

/// Runs until Ctrl-C or SIGTERM.
pub fn run(arguments: PageServerArguments) -> Result<(), CommandError> {
    shell::check_memory(arguments.memory, LEAST_MEMORY_BYTES)?;
    if arguments.dormant_after < LEAST_DORMANT_AFTER {
        return Err(command_error!("--dormant-after must be at least {}s", LEAST_DORMANT_AFTER.as_secs()));
    }
    crate::keep_buffers(arguments.memory)?;
    match arguments.role {
        Role::Pages => shell::run(64, serve(arguments)),
        Role::Compactor => {
            let PageServerArguments { id, admin_listen, cluster, store, memory, .. } = arguments;
            shell::run(64, compactor::serve(id, admin_listen, cluster, store, memory))
        }
    }
}

async fn serve(arguments: PageServerArguments) -> Result<(), CommandError> {
    if arguments.advertise.is_none() && arguments.listen.ip().is_unspecified() {
        return Err(command_error!(
            "--listen {} is a wildcard address: set --advertise to the address at which computes reach this server",
            arguments.listen
        ));
    }
    let metrics = alluvium_control::metrics::install()?;
    let (listener, address) = shell::bind(arguments.listen, "--listen").await?;
    let (admin_listener, admin_address) = shell::bind(arguments.admin_listen, "--admin-listen").await?;
    let address = arguments.advertise.unwrap_or_else(|| address.to_string());
    let cluster = arguments.cluster.serving_at(&[address.clone(), arguments.listen.to_string()])?;
    arguments.cluster.renew_certificates(&cluster)?;
    let log = cluster.log_of_page_server()?;
    let (store, store_check) = arguments.store.open_through_outage().await?;
    let directory = DataDirectory::open(&arguments.data_dir)?;
    let directory_of_servers = Directory::new(log.clone());
    let descendants = RegisteredDescendants::new(directory_of_servers.clone(), store.clone());
    let defaults = PageServerConfig::new(MAIN_BRANCH, arguments.memory / 4 * 3);
    let time_us = arguments.retention_time.map(|time| time.as_micros() as u64);
    let offers = Arc::new(JobQueue::default());
    let mut copies: Vec<Arc<dyn LayerCopies>> = vec![Arc::new(cluster.pages(log.clone()))];
    if let Some(url) = arguments.backup_to.as_deref().filter(|url| !url.is_empty()) {
        copies.push(Arc::new(arguments.backup_s3.or(&arguments.store.s3).open(url)?));
    }
    let cache_dir = directory.sub("layers")?;
    let (cache_disk_bytes, cache_headroom) = arguments.cache.size(&cache_dir)?;
    let config = PageServerConfig {
        copies,
        offers: Some(offers.clone()),
        descendants: Some(Arc::new(descendants)),
        retention_options: RetentionOptions { bytes: arguments.retention, time_us },
        cache_dir: Some(cache_dir),
        cache_disk_bytes,
        cache_headroom,
        dormant_after: arguments.dormant_after,
        split_bytes: arguments.split_at,
        spill_disk_bytes: cache_disk_bytes / 2,
        // The rest is for what is on its way: requests, answers, uploads and rewrites.
        ..defaults
    };
    let layout = ShardLayout::new(arguments.shards, STRIPE_PAGES).expect("the option's limits are the layout's");
    #[expect(clippy::disallowed_methods, reason = "names this process among those that had its name before")]
    let incarnation = Uuid::new_v4();
    let identity =
        Identity { id: arguments.id.unwrap_or_else(|| address.clone()), address: address.clone(), incarnation };
    if identity.id.is_empty() || identity.id.len() > MAX_TEXT_BYTES || address.len() > MAX_TEXT_BYTES {
        return Err(command_error!("--id and --advertise must have 1 to {MAX_TEXT_BYTES} bytes"));
    }
    let has_old_process = tokens::report(log.clone(), processes::PAGES, identity.id.clone(), cluster.secret.clone());
    arguments.store.s3.encryption.publish(log.clone(), log.clone(), processes::PAGES, &identity.id)?;
    let pages = Arc::new(PageHost::new(config, store, log.clone()));
    let mut agent = Agent::new(identity, directory_of_servers, pages.clone())
        .beside_old_processes(has_old_process)
        .after_store_check(store_check)
        .publishing_refusals_to(Directory::new(cluster.log()?));
    if !arguments.zone.name().is_empty() {
        agent = agent.in_zone(arguments.zone.name(), !arguments.no_secondaries);
    }

    let routes = alluvium_pageserver::grpc::routes(pages.clone(), offers, &cluster.secret);
    let calls = alluvium_pageserver::direct::incoming(listener, pages.clone(), &cluster.secret);
    let mut serving = tokio::spawn(serve_calls(Server::builder(), routes, calls));
    tokio::spawn(agent.watch_branches());
    let (stop, mut stopped) = watch::channel(false);
    let encryption = arguments.store.s3.encryption;
    let keys_of_log = cluster.log()?;
    let mut taking_part = tokio::spawn(async move {
        // An empty store accepts any key or none, and the agent's first write would fix that for good.
        tokio::select! {
            checked = encryption.check_against_log(&keys_of_log) => checked?,
            _ = stopped.wait_for(|stop| *stop) => return Ok(()),
        }
        agent.run(layout, stopped).await.map_err(CommandError::from)
    });
    let own = pages.clone();
    let tiers = Tiers {
        pages: Some(pages.clone()),
        page_problems: Some(Box::new(move || own.problems())),
        ..Tiers::without_compute(log.clone())
    };
    let access = alluvium_admin::tier_access(&cluster.secret, admin_address);
    let admin_port = alluvium_admin::Port::of_tier(admin_listener, &cluster.secret);
    let api = alluvium_admin::api(shell::CLUSTER, log.clone(), log.clone(), Arc::new(cluster.pages(log)), access);
    let admin =
        AdminServer { port: admin_port, metrics, access: api.access.clone(), directory: Some(arguments.data_dir) };
    admin.serve(Arc::new(tiers), alluvium_control::admin::router(api));
    let mut signals = shell::Signals::listen()?;
    say!("\n  Alluvium page server {} is ready.\n", env!("CARGO_PKG_VERSION"));
    say!("    pages  {address}");
    say!("    watch  http://{admin_address}/\n");

    tokio::select! {
        signal = signals.next() => tracing::info!("received {signal}: shutting down"),
        ended = &mut serving => return Err(command_error!("the page server has stopped serving requests: {ended:?}")),
        ended = &mut taking_part => return match ended {
            Ok(Err(reason)) => Err(reason),
            _ => Err(command_error!("the page server is shutting down: it unexpectedly stopped reporting to the cluster")),
        },
    }
    stop.send_replace(true);
    match taking_part.await {
        Ok(outcome) => outcome?,
        Err(error) => return Err(command_error!("cannot deregister from the cluster: {error}")),
    }
    // Computes keep their streams open as long as they live: these are cut off.
    serving.abort();
    tracing::info!("page server stopped");
    Ok(())
}

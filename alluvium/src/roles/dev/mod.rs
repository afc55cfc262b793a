//! `alluvium dev`: the log service, a page server and a compute in one process, for real: the same crates
//! as in a cluster, joined in process, with a local directory for an object store.

mod temporary;
pub mod temporary_options;
pub mod wrapper;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use alluvium_admin::console::{ClusterTiers, Reach};
use alluvium_admin::gateways::Feed;
use alluvium_admin::status::{Served, Tiers};
use alluvium_admin::{AdminServer, Observatory};
use alluvium_backup::Stores;
use alluvium_cluster::health::events;
use alluvium_cluster::health::events::Event;
use alluvium_cluster::{Computes, Node, NodeState, Storage};
use alluvium_compute::ComputeConfig;
use alluvium_control::admin::{Access, Admin, Restart};
use alluvium_ctl::options::archive::{self, Archive, ArchiveArguments};
use alluvium_ctl::options::backup::BackupArguments;
use alluvium_directory::Directory;
use alluvium_directory::record::MAIN_BRANCH;
use alluvium_failover::{Clients, register_local_primary};
use alluvium_frontend::local_primary::Primary;
use alluvium_frontend::local_replicas::{MAX_REPLICAS, ReplicaSettings};
use alluvium_frontend::{BranchSettings, ComputeProcess, Port, PostgresHost};
use alluvium_logstore::archive::begin_alone;
use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_logstore_api::archive::give_up;
use alluvium_node::JoinedTimeline;
use alluvium_objects::ObjectStore;
use alluvium_pageserver::PageServerConfig;
use alluvium_pageserver::cluster::store_identity::join_store;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_process::directory::DataDirectory;
use alluvium_process::{CommandError, Context, command_error, local_pages, say, shell, tokens};
use alluvium_transport::secret::Secret;
use alluvium_wire::Authentication;
use clap::Args;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use uuid::Uuid;

use self::temporary::{Addresses, Credentials};
use crate::options::backpressure::BackpressureArguments;
use crate::options::front::FrontArguments;
use crate::options::gateways::GatewayOptions;

/// Settings of `alluvium dev`.
#[derive(Args)]
pub struct DevArguments {
    /// Data directory for the log, the caches and, without --store, the object store.
    #[arg(long, env = "ALLUVIUM_DATA_DIR", default_value = "alluvium-data")]
    data_dir: PathBuf,

    /// Run a server for tests, which prints its free ports and its random password as a line of JSON. It syncs nothing, uses no
    /// bucket and ignores ALLUVIUM_* variables. It ends and removes its data when its standard input closes.
    #[arg(long)]
    temporary: bool,

    #[command(flatten)]
    front: FrontArguments,

    #[command(flatten)]
    gateways: GatewayOptions,

    /// Require a password from every SQL client. Without it, the server's own operating system user and root need none on loopback.
    #[arg(long)]
    require_password: bool,

    #[command(flatten)]
    backpressure: BackpressureArguments,

    /// Address of the console, the admin API, the health checks and the metrics. Without --tokens, all but the health checks admit
    /// only the server's own operating system user and root, and only if this is a loopback address.
    #[arg(long, env = "ALLUVIUM_ADMIN_LISTEN", default_value = "127.0.0.1:8432")]
    admin_listen: SocketAddr,

    /// File with the tokens for the admin API, in the format of `alluvium control --tokens`.
    #[arg(long, env = "ALLUVIUM_TOKENS")]
    tokens: Option<PathBuf>,

    /// Number of read replicas, each with a sixteenth of --memory. The admin API can change it. Default: the number at the last
    /// run, initially 0.
    #[arg(long, env = "ALLUVIUM_REPLICAS", value_parser = clap::value_parser!(u32).range(0..=i64::from(MAX_REPLICAS)))]
    replicas: Option<u32>,

    /// Address for read-only clients. Each connection goes to one of the replicas.
    #[arg(long, env = "ALLUVIUM_READ_LISTEN", default_value = "127.0.0.1:5433")]
    read_listen: SocketAddr,

    /// Memory for caches and buffers of all tiers together, such as 512MiB or 4GiB.
    /// `auto` is two thirds of the container's limit, or 1GiB without one.
    #[arg(long, env = "ALLUVIUM_MEMORY", default_value = "auto", value_parser = alluvium_process::memory::parse)]
    memory: u64,

    /// Keep the whole log instead of trimming what the page server has stored.
    #[arg(long)]
    retain_log: bool,

    #[command(flatten)]
    archive: ArchiveArguments,

    #[command(flatten)]
    backups: BackupArguments,
}

impl DevArguments {
    fn authentication(&self) -> Authentication {
        if self.require_password { Authentication::ScramSha256 } else { Authentication::TrustOwner }
    }
}

/// The minimum memory of `alluvium dev`. Less leaves no room for the pages that one transaction touches.
const LEAST_MEMORY_BYTES: u64 = 128 << 20;

/// Runs until Ctrl-C or SIGTERM.
pub fn run(arguments: DevArguments) -> Result<(), CommandError> {
    shell::check_memory(arguments.memory, LEAST_MEMORY_BYTES)?;
    alluvium_process::memory::limit_statements(arguments.memory);
    crate::keep_buffers(arguments.memory)?;
    arguments.front.check()?;
    // Sessions, and statements that block, share the workers; statements that block hand theirs on.
    // Each replica admits as many connections as the primary. Without a spare thread, the workers would stop.
    let blocking_threads = arguments.front.blocking_threads() * (1 + MAX_REPLICAS as usize);
    match arguments.temporary {
        true => temporary::run(arguments, blocking_threads),
        false => shell::run(blocking_threads, serve(arguments, None)),
    }
}

/// Starts the tiers, and serves until a signal arrives. Only a temporary server has `credentials`.
async fn serve(arguments: DevArguments, credentials: Option<&Credentials>) -> Result<(), CommandError> {
    #[expect(clippy::disallowed_methods, reason = "how long the start took, for the log")]
    let started = Instant::now();
    let step = |what: &str| tracing::info!("{what} ({:.0} ms)", started.elapsed().as_secs_f64() * 1e3);
    let metrics = alluvium_control::metrics::install()?.private();
    let mut settings = arguments.front.open(arguments.authentication())?;
    settings.gateways = arguments.gateways.open()?;
    settings.is_log_synced = !arguments.temporary;
    let (listener, address) = shell::bind(arguments.front.listen, "--listen").await?;
    let http_port = arguments.front.bind_http(&settings).await?;
    let http_address = http_port.as_ref().map(|port| port.address);
    let http_url = http_address.map(|address| settings.http_url(address));
    let (admin_listener, admin_address) = shell::bind(arguments.admin_listen, "--admin-listen").await?;
    let access = match (credentials, &arguments.tokens) {
        (Some(credentials), _) => credentials.access(),
        (None, Some(path)) => alluvium_admin::read_tokens(path)?,
        (None, None) if admin_address.ip().is_loopback() => Access::Owner,
        (None, None) => {
            tracing::warn!("--admin-listen is not a loopback address: the console and the admin API need --tokens");
            Access::Tokens(Vec::new())
        }
    };
    let directory = DataDirectory::open(&arguments.data_dir)?;
    step("data directory locked");
    let stores = &arguments.archive.stores;
    let url = match &stores.store {
        Some(url) => url.clone(),
        None => format!("file://{}", directory.sub("objects")?.display()),
    };
    let objects = match arguments.temporary {
        true => ObjectStore::unsynced(&directory.sub("objects")?, shell::retry_policy())?,
        false => stores.s3.open_checked(&url).await?,
    };
    // An archive on the log's own disk protects nothing, but backups are made of it.
    let archive = arguments.archive.archive(arguments.backups.target.url().map(|_| url.as_str()))?;
    let log_directory = directory.sub("log")?;
    if let Some(archive) = &archive {
        archive.store().limit_transfers(arguments.memory / 16);
        archive.check_key_of_new_log(&log_directory).await?;
    }
    let ring = stores.s3.encryption.ring_of_log(&log_directory).await?;

    // A sixteenth of the memory, as far as that makes sense: half for what consumers may ask for again, half for appends
    // under way.
    let log_memory = usize::try_from(arguments.memory / 16).map_err(|_| command_error!("--memory is too large"))?;
    let mut log_config = LogStoreConfig {
        retain_all: arguments.retain_log,
        retention_bytes: shell::LOG_RETENTION_BYTES,
        recent_bytes: (log_memory / 2).clamp(1 << 20, 32 << 20),
        queue_bytes: (log_memory / 2).clamp(16 << 20, 64 << 20),
        keys: ring.as_ref().map(|ring| ring.keys().clone()),
        // The ids of terms derive from it, and must differ between the starts of a directory and of its copy.
        election_seed: shell::renewal().archive,
        ..LogStoreConfig::new(log_directory)
    };
    if archive.is_some() {
        // A new log stays blank until it is known whether it continues a restore.
        log_config.peers = Vec::new();
        log_config.incarnation = alluvium_process::shell::renewal().archive;
    }
    let open_log = if arguments.temporary { temporary::begin_log } else { LogStore::open };
    let log = tokio::task::block_in_place(|| open_log(log_config).map(Arc::new)).context("cannot open the WAL")?;
    begin_alone(&log, archive.as_ref().map(Archive::store)).await?;
    let timeline = JoinedTimeline::join(&*log.metadata()).await;
    #[expect(clippy::disallowed_methods, reason = "the shell is where randomness comes from")]
    let identity = Uuid::new_v4();
    if let Err(error) = join_store(&Directory::new(log.metadata()), &objects, &log.client(), identity).await {
        let store = stores.store.as_deref().unwrap_or("objects/");
        let shown = arguments.data_dir.display();
        let recovery_store = archive.as_ref().map_or(&objects, Archive::store);
        return Err(match alluvium_logstore::archive::successor(&*log.metadata(), recovery_store).await {
            Some(timeline) => command_error!(
                "{shown} is fenced: the database in {store} was restored elsewhere as timeline {timeline}, and this log cannot be \
                 used again; connect to the restored database, or if that has not been started yet, start it with an empty --data-dir"
            ),
            None => command_error!("cannot use the WAL directory log/ with {store} in {shown}: {error}"),
        });
    }
    if let Some(archive) = &archive {
        let checked = alluvium_logstore::archive::check_alone(&log, archive.store()).await;
        checked.with_context(|| format!("cannot use the WAL directory log/ in {}", arguments.data_dir.display()))?;
    }
    archive::read_from(&log, archive.as_ref());
    if archive.is_none() {
        // There is no other process to say so, and without it the log would never be trimmed.
        give_up(&*log.client(), &*log.metadata()).await.context("cannot abandon the log archive")?;
    }
    if arguments.temporary {
        Directory::new(log.metadata()).change_policy(|_| temporary::HISTORY).await?;
    }
    super::trusted_time::follow(&arguments.data_dir, &log)?;
    step("log service open");

    let source = archive.as_ref().map(|archive| Stores { objects: objects.clone(), archive: archive.store().clone() });
    let backups = arguments.backups.serve(log.client(), log.metadata(), source, &stores.s3, None)?;

    let mut page_config = PageServerConfig::new(MAIN_BRANCH, arguments.memory / 4);
    if let Some(backups) = backups.settings() {
        page_config.copies.push(Arc::new(backups.store.objects().clone()));
    }
    // Only a distant object store is worth a cache on disk.
    if alluvium_objects::is_bucket_url(&url) {
        page_config.cache_dir = Some(directory.sub("layers")?);
        page_config.spill_disk_bytes = page_config.cache_disk_bytes / 2;
    }
    let (pages, mut placing) = local_pages::start(page_config, &objects, &log).await?;
    step("page server attached");

    let compute_memory =
        usize::try_from(arguments.memory / 16 * 7).map_err(|_| command_error!("--memory is too large"))?;
    let temporary = directory.emptied("tmp")?;
    let compute_config = ComputeConfig {
        spill_directory: Some(temporary.clone()),
        spill_bound: arguments.front.spill_bound(),
        backpressure: arguments.backpressure.config(),
        name: "dev".to_owned(),
        ..ComputeConfig::new(MAIN_BRANCH, compute_memory)
    };

    // The replicas run forwarded queries at ports of this machine, which are for this process alone.
    #[expect(clippy::disallowed_methods, reason = "the shell is where randomness comes from")]
    let secret = Secret::new(&Uuid::new_v4().to_string());
    let computes = || Computes::new(log.client(), log.metadata(), WallClock::default());
    let clients = Clients { log: log.client(), metadata: log.metadata(), pages: pages.clone() };
    let process = Arc::new(ComputeProcess {
        node: settings.node(clients, timeline),
        settings,
        objects: Some(objects),
        secret,
        observatory: Observatory::new(),
        budgets: Arc::default(),
    });
    let branches = BranchSettings {
        compute: compute_config.clone(),
        process_memory_bytes: arguments.memory,
        temporary: directory.emptied("tmp-branches")?,
        are_replicas: false,
    };
    let host = PostgresHost {
        process: process.clone(),
        port: Port { address, is_shared: false, listener: Mutex::new(None) },
        http_port,
        peer_address: String::new(),
        temporary,
        // The quarter that neither the compute nor the page server nor the log has.
        operator_memory_bytes: arguments.memory / 4,
        branches: Some(branches),
    };
    let listener = listener.into_std().with_context(|| format!("cannot use {address}"))?;
    let served = watch::Sender::new(Served::new(MAIN_BRANCH, log.client()));
    let primary = Primary { host, config: compute_config, listener, served };
    // Both before the first client is answered: its commits must be archived, and a signal must end its session in good order.
    let mut archiving = archive::start(&log, archive.clone());
    let mut signals = shell::Signals::listen()?;
    let mut serving = tokio::select! {
        biased;
        reason = &mut archiving => return Err(reason),
        signal = signals.next() => {
            tracing::info!("received {signal}: shutting down");
            return Ok(());
        }
        serving = primary.open() => serving?,
    };
    step("compute open for writes");
    let settings = ReplicaSettings {
        process: process.clone(),
        listen: arguments.read_listen,
        memory_bytes: arguments.memory / 16,
        process_memory_bytes: arguments.memory,
        nodes: if arguments.temporary { temporary::REPLICAS } else { MAX_REPLICAS },
        spill_bound: arguments.front.spill_bound(),
    };
    let record = watch::Sender::new(Node {
        admin_address: shell::reachable(admin_address),
        ..Node::new(shell::reachable(address), NodeState::Primary)
    });
    process.settings.access.publish_certificate(&record);
    let feed = Feed {
        tokens: process.settings.gateway_tokens(),
        address,
        record: record.subscribe(),
        served: primary.served.subscribe(),
        observatory: process.observatory.clone(),
    };
    let registered = register_local_primary(log.client(), log.metadata(), WallClock::default(), record);
    let most_replicas = settings.largest_size();
    let replicas = settings.start(&directory, &computes(), arguments.replicas).await?;
    let own = pages.clone();
    let tiers = Tiers {
        served: primary.served.subscribe(),
        pages: Some(pages.clone()),
        page_problems: Some(Box::new(move || own.problems())),
        computes: None,
    };
    let api = alluvium_admin::api("dev", log.client(), log.metadata(), pages.clone(), access.clone());
    let storage = Storage::new(log.client(), log.metadata(), pages.clone(), shell::clock_since_1970);
    let storage = if arguments.temporary { storage.admitting_all_roles() } else { storage };
    let (restarts, mut restart_queue) = mpsc::channel(1);
    let api = Admin {
        computes: Arc::new(computes().of_one_process(most_replicas)),
        storage: Arc::new(storage.of_one_process()),
        backups,
        write_address: Some(shell::reachable(address)),
        restarts: Some(restarts),
        ..api
    };
    tokens::report_dev(log.client());
    stores.s3.encryption.publish(log.client(), log.metadata(), "dev", "dev")?;
    let expiring = tokio::spawn(api.storage.clone().keep_expiring());
    let tiers = ClusterTiers {
        tiers: Arc::new(tiers),
        metadata: log.metadata(),
        reach: Reach::Local { log: Arc::downgrade(&log), observatory: process.observatory.clone() },
        checked_address: None,
    };
    let (tiers, routes) = tiers.start(api, replicas.reserved.map(shell::reachable));
    let admin = AdminServer {
        port: alluvium_admin::Port::Plain(admin_listener),
        metrics,
        access,
        directory: Some(arguments.data_dir.clone()),
    };
    admin.serve(Arc::new(tiers), routes.merge(feed.router()));
    let started =
        Event::info("primary.started", "dev", format!("alluvium dev {} has started", env!("CARGO_PKG_VERSION")));
    events::record(&*log.metadata(), shell::clock_since_1970(), started).await;
    match credentials {
        Some(credentials) => {
            let reads = replicas.reserved.context("cannot use the address of --read-listen")?;
            let addresses = Addresses { writes: address, reads, http: http_address, admin: admin_address };
            credentials.announce(&addresses, &arguments.data_dir);
        }
        None => banner(&arguments.data_dir, address, replicas.address, http_url.as_deref(), admin_address),
    }

    {
        let log_stopped = log.stopped();
        tokio::pin!(log_stopped);
        loop {
            tokio::select! {
                signal = signals.next() => break tracing::info!("received {signal}: shutting down"),
                // After a disk failure the log acknowledges nothing more: end, and let a start find what is durable.
                reason = &mut archiving => return Err(reason),
                reason = &mut log_stopped => return Err(command_error!("the log service has stopped: {reason}")),
                ended = &mut placing => return Err(ended?.into()),
                () = serving.branch.renamed() => serving = primary.reopen(serving).await?,
                Some(Restart { branch, done }) = restart_queue.recv() => {
                    serving = primary.restart(serving, &branch).await?;
                    // The caller may have disconnected.
                    let _ = done.send(());
                }
            }
        }
    }
    drop(archiving);
    registered.abort();
    expiring.abort();
    replicas.pool.stop().await;
    let flushed = serving.stop().await;
    placing.abort();
    if let Some(archive) = archive {
        archive.finish(&log).await;
    }
    pages.shutdown().await;
    tokio::task::block_in_place(|| log.shutdown());
    flushed?;
    tracing::info!("server stopped");
    Ok(())
}

fn banner(data_dir: &Path, address: SocketAddr, reads: Option<SocketAddr>, http_url: Option<&str>, admin: SocketAddr) {
    say!("\n  Alluvium {} is ready.\n", env!("CARGO_PKG_VERSION"));
    say!("    psql   postgresql://postgres@{address}/postgres");
    if let Some(reads) = reads {
        say!("    reads  postgresql://postgres@{reads}/postgres");
    }
    if let Some(url) = http_url {
        say!("    http   {url}");
    }
    say!("    data   {}", data_dir.display());
    say!("    watch  http://{admin}/\n");
    say!("  Ctrl-C stops it.\n");
}

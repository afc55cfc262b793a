//! `alluvium pageserver --role compactor`: a stateless compaction worker.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::AdminServer;
use alluvium_admin::status::Tiers;
use alluvium_ctl::options::remote::ClusterArguments;
use alluvium_ctl::options::store::StoreArguments;
use alluvium_directory::record::MAX_TEXT_BYTES;
use alluvium_directory::{Directory, DirectoryError};
use alluvium_objects::ObjectStore;
use alluvium_pageserver::cluster::store_identity::is_store;
use alluvium_pageserver::compactors::{Discovery, SourceError, Worker};
use alluvium_process::{CommandError, command_error, say, shell, tokens};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// Maximum memory of one compaction job, including uploads in flight.
const JOB_MEMORY_BYTES: u64 = 64 << 20;
/// The time that jobs get after a signal to notice the shutdown, and to delete their unfinished output.
const END_WITHIN: Duration = Duration::from_secs(10);

/// Runs until Ctrl-C or SIGTERM.
pub async fn serve(
    id: Option<String>,
    admin_listen: SocketAddr,
    options: ClusterArguments,
    store: StoreArguments,
    memory: u64,
) -> Result<(), CommandError> {
    let metrics = alluvium_control::metrics::install()?;
    let (admin_listener, admin_address) = shell::bind(admin_listen, "--admin-listen").await?;
    let cluster = options.cluster()?;
    options.renew_certificates(&cluster)?;
    let access = alluvium_admin::tier_access(&cluster.secret, admin_address);
    let admin_port = alluvium_admin::Port::of_tier(admin_listener, &cluster.secret);
    let log = cluster.log()?;
    let encryption = store.s3.encryption.clone();
    let store = store.open().await?;
    // An eighth of the memory is in flight in each direction, which is within what the jobs are allowed.
    store.limit_transfers(memory / 8);
    let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
    let jobs = (memory / JOB_MEMORY_BYTES).clamp(1, processors);
    #[expect(clippy::disallowed_methods, reason = "names this process among its like")]
    let name = id.unwrap_or_else(|| format!("compactor-{:08x}", rand::random::<u32>()));
    if name.is_empty() || name.len() > MAX_TEXT_BYTES {
        return Err(command_error!("--id must have 1 to {MAX_TEXT_BYTES} bytes"));
    }
    tokens::report(log.clone(), "compactor", name.clone(), cluster.secret.clone());
    encryption.publish(log.clone(), log.clone(), "compactor", &name)?;
    let directory = Directory::new(log.clone());
    wait_for_servers(&directory, &store).await?;
    let servers =
        Discovery::new(directory, move |address| cluster.jobs(address).map_err(|error| SourceError(error.to_string())));
    let looking = tokio::spawn(servers.clone().keep_looking());
    let worker = Arc::new(Worker::new(name.clone(), store));
    let (stop, stopped) = watch::channel(false);
    let mut running = JoinSet::new();
    for slot in 0..jobs {
        let slot = usize::try_from(slot).expect("no more than processors");
        running.spawn(worker.clone().run(slot, servers.clone(), stopped.clone()));
    }
    let tiers = Tiers::without_compute(log);
    let admin = AdminServer { port: admin_port, metrics, access, directory: None };
    admin.serve(Arc::new(tiers), axum::Router::new());
    let mut signals = shell::Signals::listen()?;
    say!("\n  Alluvium compactor {} is ready.\n", env!("CARGO_PKG_VERSION"));
    say!("    name   {name}");
    say!("    jobs   {jobs}");
    say!("    watch  http://{admin_address}/\n");

    tokio::select! {
        signal = signals.next() => tracing::info!("received {signal}: shutting down"),
        ended = running.join_next() => return Err(command_error!("a compaction worker has stopped: {ended:?}")),
    }
    stop.send_replace(true);
    // Whatever is left undone, the page servers do themselves.
    let _ = tokio::time::timeout(END_WITHIN, async { while running.join_next().await.is_some() {} }).await;
    looking.abort();
    tracing::info!("compaction worker stopped");
    Ok(())
}

/// Waits until page servers have joined, and checks that their object store is ours.
async fn wait_for_servers(directory: &Directory, store: &ObjectStore) -> Result<(), CommandError> {
    loop {
        match is_store(directory, store).await {
            Ok(true) => return Ok(()),
            Ok(false) => tracing::info!("waiting for a page server to initialize the database"),
            Err(error @ DirectoryError::Mismatch(_)) => return Err(error.into()),
            Err(error) => tracing::warn!(%error, "waiting for the log service and the object store"),
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

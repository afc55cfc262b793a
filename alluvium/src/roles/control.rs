//! `alluvium control`: the admin API of a cluster. It is on no query's path, and any number of them may run.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use alluvium_admin::AdminServer;
use alluvium_admin::console::{ClusterTiers, Reach};
use alluvium_admin::status::Tiers;
use alluvium_cluster::check_address;
use alluvium_control::admin::Admin;
use alluvium_ctl::options::archive::StoreOptions;
use alluvium_ctl::options::backup::BackupArguments;
use alluvium_ctl::options::remote::ClusterArguments;
use alluvium_failover::{Clients, follow_main};
use alluvium_process::{CommandError, say, shell, tokens};
use clap::Args;

use crate::options::certificates::TlsArguments;

/// Settings of `alluvium control`.
#[derive(Args)]
pub struct ControlArguments {
    #[command(flatten)]
    cluster: ClusterArguments,

    /// ID of the log cluster, as its nodes have it. Enables adding and removing log nodes through the API. An operator token is then
    /// as powerful as the cluster token, which the log's leader sends to a new node.
    // No environment variable: deployments share theirs between the tiers, and this must be chosen for `control`.
    #[arg(long)]
    cluster_id: Option<String>,

    /// Address of the admin API.
    #[arg(long, env = "ALLUVIUM_CONTROL_LISTEN", default_value = "127.0.0.1:8430")]
    listen: SocketAddr,

    /// File with the tokens for the admin API, one per line: the scope (read or operate), the token's SHA-256 in hexadecimal,
    /// and a name. `openssl rand -hex 32 | tee token | tr -d '\n' | sha256sum` generates one. Changes take effect within a
    /// second.
    #[arg(long, env = "ALLUVIUM_TOKENS")]
    tokens: PathBuf,

    #[command(flatten)]
    tls: TlsArguments,

    /// Client address (host:port) of the read replicas of main, for connection strings.
    #[arg(long, env = "ALLUVIUM_READ_ADDRESS", value_parser = check_address)]
    read_address: Option<String>,

    #[command(flatten)]
    stores: StoreOptions,

    #[command(flatten)]
    backups: BackupArguments,

    /// Name of the cluster in the API.
    #[arg(long, env = "ALLUVIUM_CLUSTER_NAME", default_value = "main")]
    cluster_name: String,

    /// Client address (host:port) of the primary of main, such as a gateway's, for connection strings. Default: the
    /// address that the primary advertises.
    #[arg(long, env = "ALLUVIUM_WRITE_ADDRESS", value_parser = check_address)]
    write_address: Option<String>,

    /// The write address as this process reaches it. The cluster is reported unhealthy while connections to it reach
    /// neither a gateway nor a compute.
    #[arg(long, env = "ALLUVIUM_CHECK_WRITE_ADDRESS", value_parser = check_address)]
    check_write_address: Option<String>,
}

/// Runs until Ctrl-C or SIGTERM.
pub fn run(arguments: ControlArguments) -> Result<(), CommandError> {
    shell::run_with(1, 4, serve(arguments))
}

async fn serve(arguments: ControlArguments) -> Result<(), CommandError> {
    let metrics = alluvium_control::metrics::install()?;
    let access = alluvium_admin::read_tokens(&arguments.tokens)?;
    let (listener, address) = shell::bind(arguments.listen, "--listen").await?;
    let mut stop = shell::Signals::noted()?;
    let remote = arguments.cluster.cluster()?;
    arguments.cluster.renew_certificates(&remote)?;
    let log = remote.log()?;
    tokens::report(log.clone(), "control", shell::own_name(address), remote.secret.clone());
    arguments.stores.s3.encryption.publish(log.clone(), log.clone(), "control", &shell::own_name(address))?;
    let pages = Arc::new(remote.pages(log.clone()));
    let api = alluvium_admin::api(&arguments.cluster_name, log.clone(), log.clone(), pages.clone(), access.clone());
    let stores = arguments.stores.open_without_waiting()?;
    if let Some(stores) = &stores {
        alluvium_ctl::options::encryption::check_if_reachable(&stores.objects).await?;
    }
    let backups =
        arguments.backups.serve(log.clone(), log.clone(), stores, &arguments.stores.s3, Some(remote.clone()))?;
    let api = Admin { write_address: arguments.write_address, backups, ..api };
    tokio::spawn(api.storage.clone().keep_expiring());
    let computes = api.computes.clone();
    let tiers = Tiers {
        served: follow_main(Clients { log: log.clone(), metadata: log.clone(), pages: pages.clone() }),
        pages: Some(pages),
        computes: Some((computes.clone(), remote.secret.clone())),
        ..Tiers::without_compute(log.clone())
    };
    let tiers = ClusterTiers {
        tiers: Arc::new(tiers),
        metadata: log.clone(),
        reach: Reach::Remote { cluster: remote.clone(), log_id: arguments.cluster_id },
        checked_address: arguments.check_write_address,
    };
    let (tiers, routes) = tiers.start(api, arguments.read_address);
    let (port, scheme) = match arguments.tls.load(None, None)? {
        None => (alluvium_admin::Port::Plain(listener), "http"),
        Some(certificate) => (alluvium_admin::Port::Public(listener, certificate), "https"),
    };
    let admin = AdminServer { port, metrics, access, directory: None };
    admin.serve(Arc::new(tiers), routes);
    tokio::select! {
        () = remote.wait_for_log(&log) => {}
        _ = stop.wait_for(Option::is_some) => return Ok(()),
    }
    say!("\n  Alluvium control {} is ready.\n", env!("CARGO_PKG_VERSION"));
    say!("    api    {scheme}://{address}/v1/reference");
    say!("    watch  {scheme}://{address}/\n");
    computes.keep_settling(async move { drop(stop.wait_for(Option::is_some).await) }).await;
    Ok(())
}

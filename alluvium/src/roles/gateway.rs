//! `alluvium gateway`: one address for all branches and instances, whose sessions outlive their compute.

use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::gateways::{Watcher, serve_status};
use alluvium_gateway::shell::{Gateway, Trunks};
use alluvium_gateway::{Limits, Sessions};
use alluvium_process::{CommandError, Context, say, shell, size, tokens};
use alluvium_protocol::acceptor::AcceptorConfig;
use alluvium_protocol::trusted_proxies::TrustedProxy;
use clap::Args;
use tokio::signal::unix::{SignalKind, signal};

use crate::options::certificates::TlsArguments;
use crate::options::gateway_http::GatewayHttpOptions;

/// Settings of `alluvium gateway`.
#[derive(Args)]
pub struct GatewayArguments {
    /// Admin addresses of all computes: host:port,host:port. A host name stands for all its current addresses.
    #[arg(long, env = "ALLUVIUM_COMPUTES", required = true, value_delimiter = ',')]
    computes: Vec<String>,

    /// File with the token that the gateway presents to computes. Reloaded when it changes.
    #[arg(long, env = "ALLUVIUM_GATEWAY_TOKEN_FILE")]
    gateway_token_file: PathBuf,

    /// PEM file with the cluster's CA certificate, if the computes have one.
    #[arg(long, env = "ALLUVIUM_CLUSTER_TLS_AUTHORITY")]
    cluster_tls_authority: Option<PathBuf>,

    /// Host name that the cluster certificates of all computes must have. Default: each host of --computes.
    #[arg(long, env = "ALLUVIUM_CLUSTER_TLS_NAME", requires = "cluster_tls_authority")]
    cluster_tls_name: Option<String>,

    /// Address for PostgreSQL clients, which leads to the primary of their branch.
    #[arg(long, env = "ALLUVIUM_LISTEN", default_value = "127.0.0.1:5432")]
    listen: SocketAddr,

    /// Address for PostgreSQL clients, which leads to a read replica or the standby of their branch. Default: off.
    #[arg(long, env = "ALLUVIUM_READ_LISTEN")]
    read_listen: Option<SocketAddr>,

    #[command(flatten)]
    http: GatewayHttpOptions,

    /// Address for /metrics, /healthz and /readyz. It has no TLS, and needs no token.
    #[arg(long, env = "ALLUVIUM_ADMIN_LISTEN", default_value = "127.0.0.1:8435")]
    admin_listen: SocketAddr,

    /// Domain below which the TLS server name selects a branch: with db.example, trial.db.example leads to the branch trial.
    /// Implies --require-tls.
    #[arg(long, env = "ALLUVIUM_DOMAIN", requires = "tls_certificate")]
    domain: Option<String>,

    #[command(flatten)]
    tls: TlsArguments,

    /// PEM file with the CA certificates against which client certificates are verified.
    #[arg(long, env = "ALLUVIUM_TLS_CLIENT_AUTHORITY", requires = "tls_certificate")]
    tls_client_authority: Option<PathBuf>,

    /// PEM file with the certificate revocation lists of those CAs.
    #[arg(long, env = "ALLUVIUM_TLS_CLIENT_CRL", requires = "tls_client_authority")]
    tls_client_crl: Option<PathBuf>,

    /// Reject connections without TLS.
    #[arg(long, env = "ALLUVIUM_REQUIRE_TLS", requires = "tls_certificate")]
    require_tls: bool,

    /// Load balancers that may pass the client's address with the PROXY protocol, version 2: a comma-separated list of
    /// addresses, networks such as 10.0.0.0/8, or host names.
    #[arg(long, env = "ALLUVIUM_TRUSTED_PROXIES", value_delimiter = ',')]
    trusted_proxies: Vec<TrustedProxy>,

    /// Refuse connections that do not come through one of --trusted-proxies.
    #[arg(long, env = "ALLUVIUM_PROXY_PROTOCOL", requires = "trusted_proxies")]
    proxy_protocol: bool,

    /// Maximum number of client connections, including parked ones.
    #[arg(long, env = "ALLUVIUM_GATEWAY_MAX_CONNECTIONS", default_value_t = 50_000)]
    max_connections: u32,

    /// Maximum number of client connections to all branches other than main together. Default: a quarter of --max-connections.
    #[arg(long, env = "ALLUVIUM_GATEWAY_BRANCH_CONNECTIONS")]
    branch_connections: Option<u32>,

    /// Time that a request waits for a compute. Its session then ends with SQLSTATE 57P03.
    #[arg(long, env = "ALLUVIUM_HOLD_TIMEOUT", default_value = "30s", value_parser = size::parse_duration)]
    hold_timeout: Duration,

    /// Time that a stopping gateway waits for open transactions. Idle sessions are closed immediately.
    #[arg(long, env = "ALLUVIUM_GATEWAY_DRAIN_TIMEOUT", default_value = "20s", value_parser = size::parse_duration)]
    drain_timeout: Duration,

    /// Number of connections to a compute from which further sessions share one connection.
    #[arg(long, env = "ALLUVIUM_GATEWAY_OWN_CONNECTIONS", default_value_t = 32)]
    own_connections: usize,

    /// Memory for all sessions. A quarter buffers shared connections. A session whose state does not fit the rest is pinned to its compute.
    #[arg(long, env = "ALLUVIUM_GATEWAY_MEMORY", default_value = "1GiB", value_parser = size::parse)]
    memory: u64,

    /// Number of threads that pass messages on. Default: half of the processors.
    #[arg(long, env = "ALLUVIUM_GATEWAY_THREADS")]
    threads: Option<NonZeroUsize>,
}

/// Runs until Ctrl-C or SIGTERM.
pub fn run(arguments: GatewayArguments) -> Result<(), CommandError> {
    let half = std::thread::available_parallelism().map_or(1, |processors| processors.get().div_ceil(2));
    let workers = arguments.threads.map_or(half, usize::from);
    // The lookup of each name may block a thread, and so may the decoding of a large HTTP request on each worker.
    let blocking_threads = arguments.computes.len() + arguments.trusted_proxies.len() + workers + 4;
    shell::run_with(workers, blocking_threads, serve(arguments))
}

async fn serve(arguments: GatewayArguments) -> Result<(), CommandError> {
    let metrics = alluvium_control::metrics::install()?;
    // SIGHUP asks for a reload. It must not end the connections of a gateway that has no certificate to reload.
    let _hangups = signal(SignalKind::hangup()).context("cannot listen for SIGHUP")?;
    let token = tokens::of_gateways(&arguments.gateway_token_file)?;
    let ports = AcceptorConfig {
        tls: arguments.tls.load(arguments.tls_client_authority, arguments.tls_client_crl)?,
        requires_tls: arguments.require_tls,
        proxy_protocol: arguments.proxy_protocol,
        trusted_proxies: arguments.trusted_proxies,
        domain: arguments.domain,
    };
    let (writes, address) = shell::bind(arguments.listen, "--listen").await?;
    let (reads, read_address) = match arguments.read_listen {
        Some(address) => Some(shell::bind(address, "--read-listen").await?).unzip(),
        None => (None, None),
    };
    let (admin_listener, admin_address) = shell::bind(arguments.admin_listen, "--admin-listen").await?;
    let memory_bytes = usize::try_from(arguments.memory).context("--memory is too large")?;
    let (trunks, state_bytes) = Trunks::new(arguments.own_connections, memory_bytes);
    let limits = Limits { hold_timeout: arguments.hold_timeout, state_bytes };
    let shown = token.clone();
    let sessions = Sessions::new(Arc::new(move || shown.text()), limits);
    let branch_connections = arguments.branch_connections.unwrap_or(arguments.max_connections / 4);
    let has_tls = ports.tls.is_some();
    let gateway = Gateway::new(sessions, trunks, ports, arguments.max_connections, branch_connections);
    let (entrance, arrivals) = gateway.web_entrance();
    let http = arguments.http.open(entrance, has_tls, arguments.max_connections as usize).await?;
    let watcher = Watcher {
        gateway: gateway.clone(),
        name: shell::own_name(address),
        token,
        authority: arguments.cluster_tls_authority,
        server_name: arguments.cluster_tls_name,
    };
    watcher.start(&arguments.computes)?;
    serve_status(gateway.clone(), admin_listener, metrics);
    let mut signals = shell::Signals::listen()?;
    say!("\n  Alluvium {} gateway is ready.\n", env!("CARGO_PKG_VERSION"));
    say!("    psql   postgresql://postgres@{address}/postgres");
    if let Some(address) = read_address {
        say!("    reads  postgresql://postgres@{address}/postgres");
    }
    for (label, url) in &http.urls {
        say!("    {label:<6} {url}");
    }
    say!("    watch  http://{admin_address}/\n");
    let stop_http = http.stop.clone();
    let stop = async move {
        let signal = signals.next().await;
        tracing::info!("received {signal}: shutting down");
        stop_http.send_replace(Some(arguments.drain_timeout));
        arguments.drain_timeout
    };
    // On a worker, accepting a connection wakes no other thread.
    let serving = tokio::spawn(gateway.serve(writes, reads, arrivals, Box::pin(stop)));
    serving.await.context("the listener ended abnormally")?;
    http.finish().await?;
    tracing::info!("gateway stopped");
    Ok(())
}

//! The HTTP ports of a gateway, and their options.

use std::net::SocketAddr;
use std::time::Duration;

use alluvium_http::{AllowedOrigin, HttpConfig, MemoryLimit};
use alluvium_process::{CommandError, Context, shell, size};
use alluvium_protocol::web::WebEntrance;
use clap::Args;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::front::check_http_address;

/// The longest wait of a stopping gateway for its last answers to be written, after its sessions have ended.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The options.
#[derive(Args)]
pub struct GatewayHttpOptions {
    /// Address for SQL over HTTP and WebSocket, the protocol of Neon's serverless driver. It leads to the same computes as --listen.
    /// Its clients always need a password. A non-loopback address requires --tls-certificate. Default: off.
    #[arg(long, env = "ALLUVIUM_HTTP_LISTEN")]
    http_listen: Option<SocketAddr>,

    /// Like --http-listen, but it leads to the same computes as --read-listen. Default: off.
    #[arg(long, env = "ALLUVIUM_HTTP_READ_LISTEN")]
    http_read_listen: Option<SocketAddr>,

    /// Web pages that may use these addresses: a comma-separated list of origins such as `https://app.example.com`. Default: none.
    #[arg(long, env = "ALLUVIUM_HTTP_ORIGINS", value_delimiter = ',')]
    http_origins: Vec<AllowedOrigin>,

    /// Memory for the bodies and answers of all HTTP requests, in addition to --memory. A request that does not fit fails with
    /// SQLSTATE 53200.
    #[arg(long, env = "ALLUVIUM_HTTP_MEMORY", default_value = "512MiB", value_parser = size::parse)]
    http_memory: u64,
}

/// The open ports.
pub struct HttpPorts {
    /// The label of each port in the banner, with its URL.
    pub urls: Vec<(&'static str, String)>,
    /// The sender that closes the ports.
    pub stop: watch::Sender<Option<Duration>>,
    serving: JoinSet<alluvium_http::Draining>,
}

impl GatewayHttpOptions {
    /// Opens the ports that the options name, for a gateway that has at most `max_connections` sessions.
    pub async fn open(
        self,
        entrance: WebEntrance,
        has_tls: bool,
        max_connections: usize,
    ) -> Result<HttpPorts, CommandError> {
        let memory_bytes = usize::try_from(self.http_memory).context("--http-memory is too large")?;
        let config = HttpConfig {
            // Unlike a compute's, this limit is meant for idle connections too.
            kept_connections: max_connections,
            stop_timeout: STOP_TIMEOUT,
            memory: Some(MemoryLimit::new(memory_bytes)),
            ..HttpConfig::new(self.http_origins, max_connections)
        };
        let mut ports = HttpPorts { urls: Vec::new(), stop: watch::Sender::new(None), serving: JoinSet::new() };
        for (wanted, option, label, entrance) in [
            (self.http_listen, "--http-listen", "http", entrance.clone()),
            (self.http_read_listen, "--http-read-listen", "http-reads", entrance.for_reads()),
        ] {
            let Some(wanted) = wanted else { continue };
            check_http_address(wanted, option, has_tls)?;
            let (listener, address) = shell::bind(wanted, option).await?;
            ports.urls.push((label, format!("{}://{address}/sql", if has_tls { "https" } else { "http" })));
            ports.serving.spawn(alluvium_http::serve(listener, entrance, config.clone(), ports.stop.subscribe()));
        }
        Ok(ports)
    }
}

impl HttpPorts {
    /// Waits briefly for the last answers to be written. Call this after the stop, when all sessions have ended.
    pub async fn finish(mut self) -> Result<(), CommandError> {
        while let Some(draining) = self.serving.join_next().await {
            draining.context("the listener for HTTP ended abnormally")?.finish().await;
        }
        Ok(())
    }
}

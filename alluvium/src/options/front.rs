//! The options of every process that serves PostgreSQL clients.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use alluvium_compute::SpillBound;
use alluvium_frontend::{ColumnarLimits, FrontSettings, Port};
use alluvium_http::AllowedOrigin;
use alluvium_node::{SlotLimits, SqlSettings};
use alluvium_process::{CommandError, command_error, shell, size};
use alluvium_protocol::trusted_proxies::TrustedProxy;
use alluvium_wire::Authentication;
use clap::Args;
use parking_lot::Mutex;

use crate::options::access::AccessArguments;
use crate::options::autovacuum::AutovacuumArguments;
use crate::options::exports::ExportArguments;

/// Options of whatever serves Postgres clients.
#[derive(Args)]
pub struct FrontArguments {
    /// Address for PostgreSQL clients. Without --hba-file they authenticate with SCRAM-SHA-256, except that
    /// `alluvium dev` trusts its own operating system user and root on loopback.
    #[arg(long, env = "ALLUVIUM_LISTEN", default_value = "127.0.0.1:5432")]
    pub listen: SocketAddr,

    /// Address for SQL over HTTP and WebSocket, the protocol of Neon's serverless driver. Its clients always need a password. A
    /// non-loopback address requires --tls-certificate. Default: off.
    #[arg(long, env = "ALLUVIUM_HTTP_LISTEN")]
    pub http_listen: Option<SocketAddr>,

    /// Web pages that may use --http-listen: a comma-separated list of origins such as `https://app.example.com`. Default: none.
    #[arg(long, env = "ALLUVIUM_HTTP_ORIGINS", value_delimiter = ',')]
    pub http_origins: Vec<AllowedOrigin>,

    /// Maximum number of concurrent connections.
    #[arg(long, env = "ALLUVIUM_MAX_CONNECTIONS", default_value_t = 500)]
    pub max_connections: usize,

    #[command(flatten)]
    pub access: AccessArguments,

    #[command(flatten)]
    exports: ExportArguments,

    /// Reject connections without TLS.
    #[arg(long, env = "ALLUVIUM_REQUIRE_TLS", requires = "tls_certificate")]
    pub require_tls: bool,

    /// Proxies that may pass the client's address with the PROXY protocol, version 2 (`send-proxy-v2` in HAProxy): a
    /// comma-separated list of addresses, networks such as 10.0.0.0/8, or host names.
    #[arg(long, env = "ALLUVIUM_TRUSTED_PROXIES", value_delimiter = ',')]
    pub trusted_proxies: Vec<TrustedProxy>,

    /// Refuse connections that do not come through one of --trusted-proxies. Without that option, proxies on loopback are trusted.
    #[arg(long, env = "ALLUVIUM_PROXY_PROTOCOL")]
    pub proxy_protocol: bool,

    /// Log statements that take at least this long, such as 500ms: the default of `log_min_duration_statement`.
    #[arg(long, env = "ALLUVIUM_LOG_SLOW_STATEMENTS", value_parser = size::parse_duration)]
    pub log_slow_statements: Option<Duration>,

    /// Directory with compiled time zone rules, such as /usr/share/zoneinfo, which is read at startup. All computes need the same
    /// rules. Default: the rules in this binary.
    #[arg(long, env = "ALLUVIUM_TIME_ZONE_DIRECTORY")]
    pub time_zone_directory: Option<PathBuf>,

    /// Maximum disk space for the uncommitted writes of all transactions, such as 100GiB. Default: each transaction may use as
    /// much as it leaves free.
    #[arg(long, env = "ALLUVIUM_SPILL_LIMIT", value_parser = size::parse)]
    pub spill_limit: Option<u64>,

    /// Memory for columnar copies of tables, which analytical queries use; 0 disables them. Default: an eighth of --memory.
    #[cfg(feature = "columnar")]
    #[arg(long, env = "ALLUVIUM_COLUMNAR_MEMORY", value_parser = size::parse)]
    pub columnar_memory: Option<u64>,

    /// Local disk space for columns that exceed --columnar-memory. The copies of all tables may use half of it. Default: half
    /// of the free space.
    #[cfg(feature = "columnar")]
    #[arg(long, env = "ALLUVIUM_COLUMNAR_DISK", value_parser = size::parse)]
    pub columnar_disk: Option<u64>,

    /// File with the initial password of the superuser postgres, which is set at startup if the role has none. Alternatively,
    /// set ALLUVIUM_INITIAL_PASSWORD to the password.
    #[arg(long, env = "ALLUVIUM_INITIAL_PASSWORD_FILE")]
    pub initial_password_file: Option<PathBuf>,

    /// Maximum number of branches without an instance that the primary of main serves at once; 0 disables this. Clients select
    /// a branch with the user name `pg_branch.BRANCH.ROLE`.
    #[arg(long, env = "ALLUVIUM_BRANCH_COMPUTES", default_value_t = 8)]
    pub branch_computes: usize,

    /// Memory for each such branch, in addition to --memory; at least 64MiB. Default: a sixteenth of --memory.
    #[arg(long, env = "ALLUVIUM_BRANCH_MEMORY", value_parser = size::parse)]
    pub branch_memory: Option<u64>,

    /// Part of --max-connections that all such branches together may use. Default: a quarter, or all in a temporary server.
    #[arg(long, env = "ALLUVIUM_BRANCH_CONNECTIONS")]
    pub branch_connections: Option<usize>,

    #[command(flatten)]
    autovacuum: AutovacuumArguments,

    #[command(flatten)]
    slots: SlotArguments,
}

/// The limits of replication slots.
#[derive(Args)]
struct SlotArguments {
    /// Maximum number of replication slots of a branch, up to 256.
    #[arg(long, env = "ALLUVIUM_MAX_REPLICATION_SLOTS", default_value_t = 32)]
    #[arg(value_parser = clap::value_parser!(u16).range(..=256))]
    max_replication_slots: u16,

    /// Size of the changes that a replication slot may retain in the object store. A slot that falls further behind is lost.
    #[arg(long, env = "ALLUVIUM_MAX_SLOT_WAL_KEEP_SIZE", default_value = "100GiB", value_parser = size::parse)]
    max_slot_wal_keep_size: u64,
}

/// Fails if the HTTP port that `option` names would take passwords from other machines in clear text.
pub fn check_http_address(address: SocketAddr, option: &str, has_tls: bool) -> Result<(), CommandError> {
    if !address.ip().is_loopback() && !has_tls {
        return Err(command_error!(
            "{option} needs a loopback address or --tls-certificate, because requests carry passwords"
        ));
    }
    Ok(())
}

impl FrontArguments {
    /// Fails if the options are invalid.
    pub fn check(&self) -> Result<(), CommandError> {
        if self.max_connections < 10 {
            return Err(command_error!("--max-connections must be at least 10"));
        }
        alluvium_process::threads::check(1, self.max_connections)?;
        self.autovacuum.settings().map(drop)
    }

    /// The bound on uncommitted writes on disk.
    pub fn spill_bound(&self) -> SpillBound {
        self.spill_limit.map_or(SpillBound::Share(alluvium_process::disk::free_bytes), SpillBound::Total)
    }

    fn trusted_proxies(&self) -> Vec<TrustedProxy> {
        if self.proxy_protocol && self.trusted_proxies.is_empty() {
            return ["127.0.0.0/8", "::1"].map(|loopback| loopback.parse().expect("a network")).into();
        }
        self.trusted_proxies.clone()
    }

    /// Loads the files that the options name, and follows them from then on. The call must be made once, within a tokio runtime.
    pub fn open(&self, authentication: Authentication) -> Result<FrontSettings, CommandError> {
        alluvium_frontend::time_zones::choose(self.time_zone_directory.as_deref())?;
        Ok(FrontSettings {
            max_connections: self.max_connections,
            authentication,
            access: self.access.open()?,
            requires_tls: self.require_tls,
            proxy_protocol: self.proxy_protocol,
            trusted_proxies: self.trusted_proxies(),
            gateways: None,
            http_origins: self.http_origins.clone(),
            initial_password_file: self.initial_password_file.clone(),
            branch_computes: self.branch_computes,
            branch_connections: self.branch_connections,
            branch_memory_bytes: self.branch_memory,
            #[cfg(feature = "columnar")]
            columnar: ColumnarLimits { memory_bytes: self.columnar_memory, disk_bytes: self.columnar_disk },
            #[cfg(not(feature = "columnar"))]
            columnar: ColumnarLimits { memory_bytes: Some(0), disk_bytes: None },
            is_log_synced: true,
            sql: SqlSettings {
                auto_analyze: self.autovacuum.settings()?,
                slots: SlotLimits {
                    max_slots: self.slots.max_replication_slots,
                    max_retained_bytes: self.slots.max_slot_wal_keep_size,
                },
                export_directory: self.exports.directory()?,
                log_slow_statements: self.log_slow_statements,
            },
        })
    }

    /// Opens the port of `--http-listen`, if that option is given. The result has the address that was bound.
    pub async fn bind_http(&self, settings: &FrontSettings) -> Result<Option<Port>, CommandError> {
        let Some(wanted) = self.http_listen else { return Ok(None) };
        check_http_address(wanted, "--http-listen", settings.access.tls.is_some())?;
        let (listener, address) = shell::bind(wanted, "--http-listen").await?;
        Ok(Some(Port { address, is_shared: false, listener: Mutex::new(Some(listener)) }))
    }

    /// Threads that may block at a time: one for each connection, and the engine's own.
    pub fn blocking_threads(&self) -> usize {
        self.max_connections + 64
    }
}

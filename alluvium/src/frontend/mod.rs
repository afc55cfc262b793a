//! The Postgres front end of a compute: the catalog opened, clients served until told to stop.

pub mod branches;
pub mod fragments;
pub mod history;
pub mod host;
mod maintenance;
#[cfg(feature = "columnar")]
pub mod peers;
mod probe;
mod slots;
mod stores;
mod subscriptions;
pub mod timeline;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::store::Store;
use alluvium_compute::SpillBound;
use alluvium_failover::{Clients, FrontEnd, Sessions};
use alluvium_replication::Launcher;
use alluvium_session::{AccessFile, Server};
use alluvium_storage::BranchId;
use alluvium_storage::object::ObjectStore;
use alluvium_transport::secret::Secret;
use alluvium_wire::{OtherBranches, TrustedProxy};
use async_trait::async_trait;
use clap::Args;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::branches::Branches;
use self::maintenance::MaintenanceTasks;
use self::slots::{SlotArguments, SlotTask};
use crate::admin::observed;
use crate::options::access::AccessArguments;
use crate::options::autovacuum::AutovacuumArguments;
use crate::options::exports::ExportArguments;
use crate::options::size;
use crate::process::shell;

/// Options of whatever serves Postgres clients.
#[derive(Args)]
pub struct FrontArguments {
    /// Address for PostgreSQL clients. Without --hba-file they authenticate with SCRAM-SHA-256, except for loopback clients of `alluvium dev`.
    #[arg(long, env = "ALLUVIUM_LISTEN", default_value = "127.0.0.1:5432")]
    pub listen: SocketAddr,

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

    /// Maximum disk space for the uncommitted writes of all transactions, such as 100GiB. Default: each transaction may use as
    /// much as it leaves free.
    #[arg(long, env = "ALLUVIUM_SPILL_LIMIT", value_parser = size::parse)]
    pub spill_limit: Option<u64>,

    /// Memory for columnar copies of tables, which analytical queries use; 0 disables them. Default: an eighth of --memory.
    #[cfg(feature = "columnar")]
    #[arg(long, env = "ALLUVIUM_COLUMNAR_MEMORY", value_parser = size::parse)]
    pub columnar_memory: Option<u64>,

    /// Local disk space for columns that exceed --columnar-memory. The copies of all tables may use half of it. Default: 32
    /// times --columnar-memory.
    #[cfg(feature = "columnar")]
    #[arg(long, env = "ALLUVIUM_COLUMNAR_DISK", value_parser = size::parse)]
    pub columnar_disk: Option<u64>,

    /// File with the initial password of the superuser postgres, which is set at startup if the role has none. Alternatively,
    /// set ALLUVIUM_INITIAL_PASSWORD to the password.
    #[arg(long, env = "ALLUVIUM_INITIAL_PASSWORD_FILE")]
    pub initial_password_file: Option<PathBuf>,

    /// Maximum number of branches without an instance that the primary of main serves at once; 0 disables this. Clients select
    /// a branch with the startup option `-c alluvium.branch=NAME`.
    #[arg(long, env = "ALLUVIUM_BRANCH_COMPUTES", default_value_t = 8)]
    pub branch_computes: usize,

    /// Memory for each such branch, in addition to --memory; at least 64MiB. Default: a sixteenth of --memory.
    #[arg(long, env = "ALLUVIUM_BRANCH_MEMORY", value_parser = size::parse)]
    pub branch_memory: Option<u64>,

    #[command(flatten)]
    autovacuum: AutovacuumArguments,

    #[command(flatten)]
    slots: SlotArguments,
}

impl FrontArguments {
    /// Refuses what cannot work.
    pub fn check(&self) -> Result<(), String> {
        if self.max_connections < 10 {
            return Err("--max-connections must be at least 10".to_owned());
        }
        crate::process::threads::check(1, self.max_connections)?;
        self.autovacuum.settings().map(drop)
    }

    /// The bound on uncommitted writes on disk.
    pub fn spill_bound(&self) -> SpillBound {
        self.spill_limit.map_or(SpillBound::Share(crate::process::disk_cache::free_bytes), SpillBound::Total)
    }

    fn trusted_proxies(&self) -> Vec<TrustedProxy> {
        if self.proxy_protocol && self.trusted_proxies.is_empty() {
            return ["127.0.0.0/8", "::1"].map(|loopback| loopback.parse().expect("a network")).into();
        }
        self.trusted_proxies.clone()
    }

    /// The password that postgres begins with.
    fn initial_password(&self) -> Result<Option<String>, String> {
        let password = match &self.initial_password_file {
            Some(path) => std::fs::read_to_string(path)
                .map(|text| text.trim_end_matches(['\r', '\n']).to_owned())
                .map_err(|error| format!("cannot read the password in {}: {error}", path.display()))?,
            None => match std::env::var("ALLUVIUM_INITIAL_PASSWORD") {
                Ok(password) => password,
                Err(_) => return Ok(None),
            },
        };
        if password.is_empty() { Err("the initial password is empty".to_owned()) } else { Ok(Some(password)) }
    }

    /// Threads that may block at a time: one for each connection, and the engine's own.
    pub fn blocking_threads(&self) -> usize {
        self.max_connections + 64
    }
}

/// The parts of the cluster that queries use besides the store.
#[cfg_attr(not(feature = "columnar"), expect(dead_code))]
pub struct Columns {
    pub branch: BranchId,
    pub branch_name: String,
    pub clients: Clients,
    /// Keeps copies of tables, in the branch's part.
    pub objects: Option<ObjectStore>,
    /// The secret that peers require.
    pub secret: Secret,
    /// Where this compute runs fragments itself; empty: nowhere.
    pub own_address: String,
}

#[cfg(feature = "columnar")]
impl Columns {
    fn engine(self, limits: alluvium_columnar::Limits) -> std::io::Result<alluvium_columnar::Columnar> {
        let Columns { branch, clients, objects, secret, own_address, .. } = self;
        let computes = alluvium_cluster::Computes::new(clients.log, clients.metadata, Default::default());
        let objects = objects.map(|objects| objects.with_sink(computes.finding_sink()));
        let peers = crate::frontend::peers::Peers { computes, branch, own_address, secret, known: Default::default() };
        let prefix = alluvium_storage::stored_columns::prefix(branch, timeline::joined().timeline);
        alluvium_columnar::Columnar::new(limits, objects.map(|objects| (objects, prefix)), Some(Arc::new(peers)))
    }
}

/// A front end that serves clients.
pub struct Front {
    server: Arc<Server>,
    stop: watch::Sender<Option<Duration>>,
    serving: JoinHandle<()>,
    maintenance: MaintenanceTasks,
    subscriptions: Option<Launcher>,
    slots: SlotTask,
    /// Shows it in the console.
    _observed: observed::Registration,
    /// The computes that it starts for other branches.
    branches: Option<Arc<Branches>>,
}

impl Front {
    /// Opens the catalog. Sorts spill into `temporary`; the hash tables of all statements together may take
    /// `operator_memory_bytes`. The limits of the columnar engine in `arguments` are those of the process's own compute.
    pub fn open_server(
        arguments: &FrontArguments,
        store: Arc<dyn Store>,
        temporary: PathBuf,
        operator_memory_bytes: u64,
        columns: Columns,
        is_own: bool,
    ) -> Result<Arc<Server>, String> {
        let access = arguments.access.opened()?;
        let slots = arguments.slots.open(&*store, &columns.clients, columns.branch);
        let server = tokio::task::block_in_place(|| Server::open(store, temporary, Arc::new(shell::clock)))
            .map_err(|error| format!("cannot open the catalog: {error}"))?
            .with_history(Arc::new(history::BranchHistory::new(&columns.clients, columns.branch)))
            .with_slots(slots.map_err(|error| format!("cannot open the replication slots: {error}"))?)
            .with_stores(Arc::new(stores::ClusterStores::new(&columns.clients)))
            .with_export_directory(arguments.exports.directory()?)
            .with_access_file(access.rules.clone().map(|rules| rules as Arc<dyn AccessFile>))
            .with_audit_log(access.audit.as_ref().map(|files| files.of_branch(&columns.branch_name)))
            .with_auto_analyze(arguments.autovacuum.settings()?)
            .with_subscription_host(Arc::new(subscriptions::BranchSubscriptions::new(&columns.clients, columns.branch)))
            .with_free_bytes(crate::process::disk_cache::free_bytes)
            .with_operator_memory(usize::try_from(operator_memory_bytes).unwrap_or(usize::MAX));
        #[cfg(feature = "columnar")]
        let server = match arguments
            .columnar_memory
            .filter(|bytes| is_own || *bytes == 0)
            .unwrap_or(operator_memory_bytes / 2)
        {
            0 => server,
            bytes => {
                let disk_bytes = arguments.columnar_disk.filter(|_| is_own).unwrap_or(bytes.saturating_mul(32));
                let engine = columns.engine(alluvium_columnar::Limits {
                    memory_bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
                    disk_bytes: usize::try_from(disk_bytes).unwrap_or(usize::MAX),
                    directory: server.temporary_directory.to_path_buf(),
                    operator_memory: server.operator_memory.clone(),
                });
                server.with_engine(Arc::new(
                    engine.map_err(|error| format!("cannot start the columnar engine: {error}"))?,
                ))
            }
        };
        #[cfg(not(feature = "columnar"))]
        drop((columns, is_own));
        let slow_ms = arguments.log_slow_statements.map(|least| least.as_millis().min(i32::MAX as u128));
        Ok(Arc::new(match slow_ms {
            Some(ms) => server.with_default("log_min_duration_statement", ms.to_string()),
            None => server,
        }))
    }
}

#[async_trait]
impl FrontEnd for Front {
    type Server = Arc<Server>;

    fn server(&self) -> Arc<Server> {
        self.server.clone()
    }

    fn sessions(&self) -> Sessions {
        let (any_open, opened) = self.server.activity.connections();
        let has_others = self.branches.as_ref().is_some_and(|branches| !branches.in_use().is_empty());
        let subscribes = self.subscriptions.as_ref().is_some_and(Launcher::has_workers);
        Sessions { any_open: any_open || subscribes || has_others, opened }
    }

    async fn stop(self, drain_timeout: Duration) -> Result<(), String> {
        drop(self.maintenance);
        drop(self.subscriptions);
        drop(self.slots);
        // There is no receiver any more only when serving has ended by itself.
        let _ = self.stop.send(Some(drain_timeout));
        if let Some(branches) = &self.branches {
            branches.stop().await;
        }
        self.serving.await.map_err(|error| format!("the listener for SQL connections ended abnormally: {error}"))
    }
}

//! The host of a compute node: a TCP port, and the Postgres front end behind it.

use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_catalog::is_initialized;
use alluvium_compute::Compute;
use alluvium_failover::{Clients, Host};
use alluvium_pageserver::cluster::record::MAIN_NAME;
use alluvium_storage::BranchId;
use alluvium_storage::object::ObjectStore;
use alluvium_transport::secret::Secret;
use alluvium_wire::{Authentication, OtherBranches, WireConfig};
use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::admin::{observed, sampler};
use crate::frontend::branches::{BranchSettings, Branches};
use crate::frontend::maintenance::MaintenanceTasks;
use crate::frontend::slots::SlotTask;
use crate::frontend::{Columns, Front, FrontArguments};
use crate::process::shell;

/// The port at which Postgres clients reach a node.
pub struct Port {
    pub address: SocketAddr,
    /// Other nodes of this process listen at the address, too.
    pub is_shared: bool,
    /// The listener, while the port is open and no front end has it.
    pub listener: Mutex<Option<TcpListener>>,
}

impl Port {
    fn take_listener(&self) -> Result<TcpListener, String> {
        self.listener.lock().take().map_or_else(|| shell::listen_at(self.address, self.is_shared), Ok)
    }
}

/// Everything that the front ends of a node need, whatever its role is.
pub struct PostgresHost {
    pub arguments: Arc<FrontArguments>,
    pub port: Port,
    pub authentication: Authentication,
    pub clients: Clients,
    /// The store for columnar copies of tables.
    pub objects: Option<ObjectStore>,
    /// The credential that the cluster's processes show each other.
    pub secret: Secret,
    /// The address at which the node runs parts of other computes' queries.
    pub peer_address: String,
    /// The directory that sorts spill to.
    pub temporary: PathBuf,
    /// Memory of the hash tables of all statements together.
    pub operator_memory_bytes: u64,
    /// Settings of the computes that the primary of `main` starts for other branches; none: it never is that primary.
    pub branches: Option<BranchSettings>,
}

#[async_trait]
impl Host for PostgresHost {
    type FrontEnd = Front;

    fn is_initialized(&self, replica: &Compute) -> Result<bool, String> {
        tokio::task::block_in_place(|| is_initialized(replica))
            .map_err(|error| format!("cannot read the catalog: {error}"))
    }

    fn open(&self, compute: &Arc<Compute>, branch: BranchId, branch_name: &str) -> Result<Front, String> {
        // One place for each branch: two would fence each other.
        let branches = self.branches.clone().filter(|_| branch_name == MAIN_NAME && !compute.is_replica());
        let branches = branches.map(Branches::start);
        let columns = Columns {
            clients: self.clients.clone(),
            branch,
            branch_name: branch_name.to_owned(),
            objects: self.objects.clone(),
            secret: self.secret.clone(),
            own_address: self.peer_address.clone(),
        };
        let (listener, temporary) = (self.port.take_listener()?, self.temporary.clone());
        let arguments = &self.arguments;
        let server =
            Front::open_server(arguments, compute.clone(), temporary, self.operator_memory_bytes, columns, true)?;
        if let Some(password) = arguments.initial_password()?.filter(|_| !server.store.is_standby()) {
            match tokio::task::block_in_place(|| server.set_first_password(&password)) {
                Ok(true) => tracing::info!("set the initial password of the role postgres"),
                Ok(false) => {}
                Err(error) => return Err(format!("cannot set the initial password: {error}")),
            }
        }
        let asks = self.authentication == Authentication::ScramSha256 && !server.store.is_standby();
        if asks && server.verifier("postgres").is_ok_and(|verifier| verifier.is_none()) {
            tracing::warn!("the role postgres has no password and cannot log in: start with --initial-password-file");
        }
        let (stop, stopped) = watch::channel(None);
        let (access, secret) = (arguments.access.opened()?, self.secret.clone());
        let wire = WireConfig {
            max_connections: arguments.max_connections,
            tls: access.tls.clone(),
            rules: access.rules.clone(),
            login_limit: access.login_limit.clone(),
            secret: Arc::new(move || secret.text()),
            requires_tls: arguments.require_tls,
            proxy_protocol: arguments.proxy_protocol,
            trusted_proxies: arguments.trusted_proxies(),
            authentication: self.authentication,
            branch: branch_name.to_owned(),
            other_branches: branches.clone().map(|branches| branches as Arc<dyn OtherBranches>),
            ..WireConfig::default()
        };
        let subscriptions = super::subscriptions::launch(&server)?;
        sampler::start();
        let _observed = observed::register(&wire.branch, compute, &server, wire.other_branches.clone());
        // UNSUPERVISED: the task is the listener.
        let serving = tokio::spawn(alluvium_wire::serve(listener, server.clone(), wire, stopped));
        let maintenance = MaintenanceTasks::start(&server);
        let slots = SlotTask::start(&server);
        Ok(Front { server, stop, serving, maintenance, slots, subscriptions, _observed, branches })
    }

    fn listen(&self) -> Result<(), String> {
        let listener = self.port.take_listener()?;
        *self.port.listener.lock() = Some(listener);
        Ok(())
    }

    async fn wait_for_client(&self) -> Result<(), String> {
        let cannot = |error: std::io::Error| format!("cannot wait for a client: {error}");
        // A second descriptor of the socket can be polled without accepting, and closed without closing the port.
        let duplicate = self.port.listener.lock().as_ref().map(|listener| listener.as_fd().try_clone_to_owned());
        let duplicate = duplicate.expect("the port has been opened").map_err(cannot)?;
        // SAFETY: an owned descriptor stays the same, and is open, for as long as it lives.
        let duplicate = unsafe { AsyncFd::register_with_interest(duplicate, Interest::READABLE) };
        duplicate.map_err(|error| cannot(error.into()))?.readable().await.map_err(cannot)?.retain_ready();
        Ok(())
    }

    fn close_port(&self) {
        *self.port.listener.lock() = None;
    }

    async fn is_closed(&self, address: &str, patience: Duration) -> bool {
        super::probe::is_closed(tokio::net::lookup_host(address), patience).await
    }

    /// Only the server log is flushed, and no other process is told.
    fn crash(&self) -> ! {
        tracing::warn!("crashing because of an injected fault");
        crate::process::server_log::flush();
        // SAFETY: sends this process a signal that it cannot handle.
        unsafe { libc::kill(libc::getpid(), libc::SIGKILL) };
        std::process::abort()
    }
}

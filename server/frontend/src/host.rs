//! The host of a compute node: a TCP port, and the Postgres front end behind it.

use std::net::SocketAddr;
use std::os::fd::{AsFd, OwnedFd};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alluvium_admin::Registration;
use alluvium_catalog::is_initialized;
use alluvium_cluster::branches::effects::{Fate, OuterEffect};
use alluvium_compute::Compute;
use alluvium_directory::record::MAIN_NAME;
use alluvium_failover::{Branch, ComputeNode, FrontEnd, Host, HostError, NodeError, Sessions};
use alluvium_http::{Draining, HttpConfig};
use alluvium_node::Services;
use alluvium_process::shell;
use alluvium_session::Server;
use alluvium_wire::{Authentication, OtherBranches, WireConfig};
use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::allowed_roles::allowed_roles;
use crate::branches::{BranchSettings, Branches};
use crate::limits::FollowedLimits;
use crate::process::{ComputeProcess, ServerSettings};

/// A port at which clients reach a node.
pub struct Port {
    /// The address to listen at.
    pub address: SocketAddr,
    /// Other nodes of this process listen at the address, too.
    pub is_shared: bool,
    /// The listener, while the port is open and no front end has it.
    pub listener: Mutex<Option<TcpListener>>,
}

impl Port {
    fn take_listener(&self) -> Result<TcpListener, HostError> {
        self.listener
            .lock()
            .take()
            .map_or_else(|| shell::listen_at(self.address, self.is_shared), Ok)
            .map_err(HostError::other)
    }

    /// Returns a second listener for the socket of an open port. It keeps the port open after a front end has closed the first.
    pub(crate) fn duplicate_listener(&self) -> std::io::Result<TcpListener> {
        TcpListener::from_std(self.duplicate_descriptor()?.into())
    }

    fn duplicate_descriptor(&self) -> std::io::Result<OwnedFd> {
        self.listener.lock().as_ref().expect("the port has been opened").as_fd().try_clone_to_owned()
    }

    async fn wait_for_client(&self) -> Result<(), HostError> {
        let cannot =
            |error: std::io::Error| HostError::Step { context: "cannot wait for a client", source: error.into() };
        // A second descriptor of the socket can be polled without accepting, and closed without closing the port.
        let duplicate = self.duplicate_descriptor().map_err(cannot)?;
        // SAFETY: an owned descriptor stays the same, and is open, for as long as it lives.
        let duplicate = unsafe { AsyncFd::register_with_interest(duplicate, Interest::READABLE) };
        duplicate.map_err(|error| cannot(error.into()))?.readable().await.map_err(cannot)?.retain_ready();
        Ok(())
    }
}

/// Everything that the front ends of a node need, whatever its role is.
pub struct PostgresHost {
    /// The process that the node runs in.
    pub process: Arc<ComputeProcess>,
    /// The port for clients.
    pub port: Port,
    /// The port for SQL over HTTP and WebSocket. It is open whenever `port` is.
    pub http_port: Option<Port>,
    /// The address at which the node listens for other computes.
    pub peer_address: String,
    /// The directory that sorts spill to.
    pub temporary: PathBuf,
    /// Memory of the hash tables of all statements together.
    pub operator_memory_bytes: u64,
    /// The settings of the computes that this node starts for other branches while it serves `main`. `None` if it
    /// never starts any.
    pub branches: Option<BranchSettings>,
}

impl PostgresHost {
    fn ports(&self) -> impl Iterator<Item = &Port> {
        std::iter::once(&self.port).chain(&self.http_port)
    }
}

#[async_trait]
impl Host for PostgresHost {
    type FrontEnd = Front;

    fn is_initialized(&self, replica: &Compute) -> Result<bool, HostError> {
        tokio::task::block_in_place(|| is_initialized(replica)).map_err(HostError::context("cannot read the catalog"))
    }

    fn open(&self, compute: &Arc<Compute>, branch: &Branch) -> Result<Front, HostError> {
        let standing = self.process.node.standing(branch);
        if standing.fate(OuterEffect::Logins) == Fate::Refused {
            return Err(HostError::other("a staging branch cannot have an instance"));
        }
        // One place for the primary of each branch: two would fence each other.
        let branches = self
            .branches
            .clone()
            .filter(|others| branch.name == MAIN_NAME && others.are_replicas == compute.is_replica());
        let branches = branches.map(|settings| Branches::start(self.process.clone(), settings));
        let listener = self.port.take_listener()?;
        let http_listener = self.http_port.as_ref().map(Port::take_listener).transpose()?;
        let settings = &self.process.settings;
        let own = ServerSettings {
            branch,
            is_hosted: false,
            temporary: self.temporary.clone(),
            operator_memory_bytes: self.operator_memory_bytes,
            columnar: settings.columnar,
            peer_address: &self.peer_address,
        };
        let server = self.process.open_server(compute, &own)?;
        // The initial password is that of `main`, so its hash must not reach a masked branch.
        let needs_password = !server.store.is_standby() && standing.keeps(OuterEffect::InitialPassword);
        let password = settings.initial_password().map_err(HostError::other)?;
        if let Some(password) = password.filter(|_| needs_password) {
            let is_set = tokio::task::block_in_place(|| server.set_first_password(&password));
            if is_set.map_err(HostError::context("cannot set the initial password"))? {
                tracing::info!("set the initial password of the role postgres");
            }
        }
        let asks = settings.authentication == Authentication::ScramSha256 && needs_password;
        if asks && server.verifier("postgres").is_ok_and(|verifier| verifier.is_none()) {
            tracing::warn!("the role postgres has no password and cannot log in: start with --initial-password-file");
        }
        let limits = FollowedLimits::start(&self.process.node.clients, branch, compute, &server);
        let (stop, stopped) = watch::channel(None);
        let access = &settings.access;
        let secret = self.process.secret.clone();
        // The replicas of `alluvium dev` share a port, so a cancel request may reach another one than its session has.
        let observatory = self.process.observatory.clone();
        let cancel: Arc<alluvium_wire::Cancel> = Arc::new(move |process, secret| observatory.cancel(process, secret));
        let wire = WireConfig {
            cancel: compute.is_replica().then_some(cancel),
            max_connections: settings.max_connections,
            branch_connections: settings.branch_connections,
            connection_limit: limits.connections.clone(),
            tls: access.tls.clone(),
            rules: access.rules.clone(),
            login_limit: access.login_limit.clone(),
            secret: Arc::new(move || secret.text()),
            requires_tls: settings.requires_tls,
            proxy_protocol: settings.proxy_protocol,
            trusted_proxies: settings.trusted_proxies.clone(),
            authentication: settings.authentication,
            branch: branch.name.clone(),
            allowed_roles: allowed_roles(&self.process.node, branch),
            other_branches: branches.clone().map(|branches| branches as Arc<dyn OtherBranches>),
            gateways: settings.gateways.as_ref().map(|gateways| gateways.config(&self.process.secret)),
            ..WireConfig::default()
        };
        let services = Services::start(&self.process.node, &server)?;
        // The console writes to the branches that it opens.
        let writable = wire.other_branches.clone().filter(|_| !compute.is_replica());
        let _observed = self.process.observatory.register(&wire.branch, compute, &server, writable);
        let (serving, entrance) = alluvium_wire::serve_with_entrance(listener, server.clone(), wire, stopped.clone());
        // UNSUPERVISED: the task is the listener.
        let serving = tokio::spawn(serving);
        let serving_http = http_listener.map(|listener| {
            let config = HttpConfig::new(settings.http_origins.clone(), settings.max_connections);
            // UNSUPERVISED: the task is the listener.
            tokio::spawn(alluvium_http::serve(listener, entrance, config, stopped))
        });
        Ok(Front { server, stop, serving, serving_http, services, _limits: limits, _observed, branches })
    }

    fn listen(&self) -> Result<(), HostError> {
        for port in self.ports() {
            let listener = port.take_listener()?;
            *port.listener.lock() = Some(listener);
        }
        Ok(())
    }

    async fn wait_for_client(&self) -> Result<(), HostError> {
        let waits: Vec<_> = self.ports().map(|port| Box::pin(port.wait_for_client())).collect();
        futures::future::select_all(waits).await.0
    }

    fn close_port(&self) {
        self.ports().for_each(|port| *port.listener.lock() = None);
    }

    async fn is_closed(&self, address: &str, patience: Duration) -> bool {
        super::probe::is_closed(tokio::net::lookup_host(address), patience).await
    }

    /// Ends the process abruptly. Only the server log is flushed, and no other process is notified.
    fn crash(&self) -> ! {
        tracing::warn!("crashing because of an injected fault");
        alluvium_process::server_log::flush();
        // SAFETY: sends this process a signal that it cannot handle.
        unsafe { libc::kill(libc::getpid(), libc::SIGKILL) };
        std::process::abort()
    }
}

/// Runs a node until `stop` resolves. The future is boxed, so that it is compiled here and not in each caller.
pub fn run_node(
    node: ComputeNode<PostgresHost>,
    stop: BoxFuture<'static, ()>,
) -> BoxFuture<'static, Result<(), NodeError>> {
    Box::pin(node.run(stop))
}

/// A front end that serves clients from one compute.
pub struct Front {
    server: Arc<Server>,
    stop: watch::Sender<Option<Duration>>,
    serving: JoinHandle<()>,
    serving_http: Option<JoinHandle<Draining>>,
    services: Services,
    _limits: FollowedLimits,
    /// Shows the compute in the console.
    _observed: Registration,
    /// The computes that this front end starts for other branches.
    pub(crate) branches: Option<Arc<Branches>>,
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
        let is_awaited = self.server.activity.roster().is_in_demand();
        Sessions { any_open: any_open || is_awaited || self.services.has_work() || has_others, opened }
    }

    async fn stop(self, drain_timeout: Duration) -> Result<(), HostError> {
        drop(self.services);
        // There is no receiver any more only when serving has ended by itself.
        let _ = self.stop.send(Some(drain_timeout));
        if let Some(branches) = &self.branches {
            branches.stop().await;
        }
        self.serving.await.map_err(HostError::context("the listener for SQL connections ended abnormally"))?;
        if let Some(serving) = self.serving_http {
            serving.await.map_err(HostError::context("the listener for HTTP ended abnormally"))?.finish().await;
        }
        Ok(())
    }
}

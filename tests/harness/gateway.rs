//! A small cluster behind a gateway: a log in the test's process, a page server and a pool of computes.

use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::cluster::admin_get;
use super::conversation::Conversation;
use super::ports::free_port;
use super::raw::startup;
use super::tier::{TestLog, Tier};
use super::tools::succeeded;
use super::{binary, wait_for};

/// Only the role `guarded` needs a password, so that raw clients can log in.
const RULES: &str = "host all guarded all scram-sha-256\nhost all all all trust\n";

/// A raw session over TCP.
pub type Session = Conversation<TcpStream>;

/// The running processes. They are killed in the order of the fields.
pub struct Site {
    pub gateway: Tier,
    /// The gateway's address for primaries.
    pub writes: SocketAddr,
    /// The gateway's address for replicas.
    pub reads: SocketAddr,
    /// Each compute with its command line, which has fixed ports.
    computes: Vec<(Tier, String)>,
    pub pages: Tier,
    log: TestLog,
    pub runtime: Runtime,
    pub directory: TempDir,
}

impl Site {
    /// Starts a primary instance with so many nodes, and a gateway. `options` are added to those of each compute.
    pub fn start(nodes: usize, options: &str) -> Site {
        Site::with_gateway_options(nodes, options, "")
    }

    /// Starts the same processes as [`Site::start`], with further options for the gateway.
    pub fn with_gateway_options(nodes: usize, options: &str, gateway_options: &str) -> Site {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let root = directory.path().display();
        for (name, text) in [("token", "the-token-of-the-gateway"), ("rules", RULES)] {
            std::fs::write(directory.path().join(name), text).expect("the directory can be written");
        }
        let runtime = Runtime::new().expect("a runtime");
        let log = runtime.block_on(TestLog::start(&directory.path().join("log")));
        let common = format!("--log {} --store file://{root}/objects", log.address);
        let pages = start(&format!(
            "pageserver {common} --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 64MiB --shards 1
            --data-dir {root}/pages"
        ));
        let memory = if options.contains("--memory") { "" } else { "--memory 256MiB" };
        // A busy machine must cause no failover. The first primary waits for this time too.
        let patience = if nodes > 1 { "--takeover-after 2s" } else { "" };
        let compute = |number: usize| {
            let [sql, admin] = [(); 2].map(|()| free_address());
            let line = format!(
                "compute --pool {common} --listen {sql} --admin-listen {admin} --temp-dir {root}/compute-{number}
                --hba-file {root}/rules --gateway-token-file {root}/token {patience} {memory} {options}"
            );
            (start(&line), line)
        };
        let computes: Vec<_> = (0..nodes).map(compute).collect();
        let [writes, reads] = [(); 2].map(|()| free_address());
        let own =
            format!("--listen {writes} --read-listen {reads} --gateway-token-file {root}/token {gateway_options}");
        let gateway = start_gateway(&computes, &own);
        let site = Site { gateway, writes, reads, computes, pages, log, runtime, directory };
        site.find("/primary");
        site
    }

    /// Starts another gateway, whose options must name a token. Returns it with its address for primaries.
    pub fn another_gateway(&self, options: &str) -> (Tier, SocketAddr) {
        let address = free_address();
        (start_gateway(&self.computes, &format!("--listen {address} --read-listen 127.0.0.1:0 {options}")), address)
    }

    /// Opens a session of the superuser through the gateway.
    pub fn connect(&self) -> Session {
        Conversation::begin(knock(self.writes, "user\0postgres\0"))
    }

    /// Opens a session of the superuser on the primary, without the gateway.
    pub fn connect_directly(&self) -> Session {
        Conversation::begin(knock(self.primary().address("psql"), "user\0postgres\0"))
    }

    /// Waits for a primary, and returns its process.
    pub fn primary(&self) -> &Tier {
        &self.computes[self.find("/primary")].0
    }

    /// Kills the primary with SIGKILL, and starts it again.
    pub fn crash(&mut self) {
        if self.computes.len() > 1 {
            self.find("/replica");
        }
        let (primary, line) = self.computes.remove(self.find("/primary"));
        primary.kill();
        self.computes.push((start(&line), line));
        self.find("/primary");
    }

    /// Makes the standby the primary, and waits for the end of that operation.
    pub fn switch_over(&self) {
        self.await_standby();
        self.ctl("instance switchover primary --wait");
    }

    /// Waits until the cluster's state shows a primary and a standby.
    pub fn await_standby(&self) {
        self.find("/replica");
        self.ctl("instance scale primary 2 --wait");
    }

    /// Runs `alluvium ctl`, and returns its output.
    pub fn ctl(&self, line: &str) -> String {
        let mut command = Command::new(binary());
        command.arg("ctl").args(line.split(' ')).env("ALLUVIUM_LOG_SERVICE", self.log.address.to_string());
        succeeded(line, command.env_remove("ALLUVIUM_API").output().expect("the program starts"))
    }

    /// Waits until a compute passes a health check, and returns its index.
    fn find(&self, check: &str) -> usize {
        let mut found = None;
        wait_for(check, || {
            found = self.computes.iter().position(|(compute, _)| admin_get(compute, check).contains("200 OK"));
            found.is_some()
        });
        found.expect("the wait has ended")
    }
}

/// Opens a connection, and sends nothing.
pub fn open(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("the port is open");
    stream.set_nodelay(true).expect("an open socket");
    stream.set_read_timeout(Some(Duration::from_secs(45))).expect("an open socket");
    stream
}

/// Opens a connection and sends a start-up packet. Each name and value of `parameters` ends with a zero byte.
pub fn knock(address: SocketAddr, parameters: &str) -> TcpStream {
    let mut stream = open(address);
    let packet = startup(3 << 16, format!("database\0postgres\0{parameters}\0").as_bytes());
    std::io::Write::write_all(&mut stream, &packet).expect("the server reads");
    stream
}

fn free_address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], free_port()))
}

fn start(line: &str) -> Tier {
    Tier::start(&Vec::from_iter(line.split_whitespace()))
}

fn start_gateway(computes: &[(Tier, String)], options: &str) -> Tier {
    let addresses: Vec<_> = computes.iter().map(|(compute, _)| compute.address("watch").to_string()).collect();
    start(&format!("gateway --computes {} --admin-listen 127.0.0.1:0 {options}", addresses.join(",")))
}

//! Starts the real program on a directory and a free port, and ends it, gently or not.

pub mod api;
pub mod ballast;
pub mod cluster;
pub mod conversation;
pub mod gateway;
pub mod limits;
pub mod lists;
pub mod log_nodes;
pub mod namespaces;
pub mod pgbench;
pub mod ports;
pub mod postgres;
pub mod proxy;
pub mod raw;
pub mod s3;
pub mod schema_changes;
pub mod scripts;
pub mod seeds;
pub mod shapes;
pub mod sizes;
pub mod small_disk;
pub mod teller;
pub mod tier;
pub mod tools;
pub mod writers;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Child;
use std::time::{Duration, Instant};

use tier::Tier;
use tokio_postgres::{Client, Config, NoTls};

/// A running `alluvium dev`.
pub struct Program {
    tier: Tier,
    /// Where it listens for Postgres clients.
    pub address: SocketAddr,
}

impl Program {
    /// Starts it on a data directory and waits until it is ready.
    pub fn start(data_dir: &Path) -> Program {
        Self::start_with(data_dir, &[])
    }

    /// The same, with more arguments.
    pub fn start_with(data_dir: &Path, arguments: &[&str]) -> Program {
        let tier = Tier::of(spawn(data_dir, arguments), &format!("dev {arguments:?}"));
        let address = tier.address("psql");
        Program { tier, address }
    }

    /// Starts it with that `--memory`.
    pub fn start_within(data_dir: &Path, memory: &str) -> Program {
        Self::start_with(data_dir, &["--memory", memory])
    }

    /// Starts it and kills it so long afterwards, ready or not.
    pub fn start_and_kill(data_dir: &Path, after: Duration) {
        let mut child = spawn(data_dir, &[]);
        std::thread::sleep(after);
        child.kill().expect("the process is ours");
        child.wait().expect("the process is ours");
    }

    /// The problems that `alluvium_check()` finds, one per line.
    pub fn check(&self) -> String {
        tools::psql_text(self.address, &["-At", "-c", "SELECT * FROM alluvium_check()"], "")
    }

    /// Another address that the banner told.
    pub fn address_of(&self, name: &str) -> SocketAddr {
        self.tier.address(name)
    }

    /// Process id.
    pub fn id(&self) -> u32 {
        self.tier.id()
    }

    /// SIGKILL, and waits until the process is gone.
    pub fn kill(self) {
        self.tier.kill();
    }

    /// SIGTERM; asserts a clean end.
    pub fn stop(self) {
        self.tier.stop();
    }

    /// Connection settings for database `postgres` as role `postgres`.
    pub fn config(&self) -> Config {
        let mut config = Config::new();
        config.host(self.address.ip().to_string()).port(self.address.port()).user("postgres").dbname("postgres");
        config
    }

    /// A connected client, driven in the background.
    pub async fn connect(&self) -> Client {
        connect(&self.config()).await
    }

    /// A metric, summed over its labels.
    pub fn metric(&self, name: &str) -> f64 {
        cluster::metric(&self.tier, name)
    }

    /// The text of `/metrics` or `/healthz`.
    pub fn admin_get(&self, path: &str) -> String {
        cluster::admin_get(&self.tier, path)
    }
}

fn spawn(data_dir: &Path, arguments: &[&str]) -> Child {
    // Small, so that tests meet eviction; large loads ask for more.
    let memory = std::env::var("ALLUVIUM_TEST_MEMORY").unwrap_or_else(|_| "256MiB".to_owned());
    let memory: &[&str] = if arguments.contains(&"--memory") { &[] } else { &["--memory", &memory] };
    let data_dir = data_dir.to_str().expect("paths of tests are text");
    let fixed = ["dev", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--data-dir", data_dir];
    tier::spawn(None, &[&fixed[..], memory, arguments].concat())
}

/// The program under test: this build's, or the one that `ALLUVIUM_BINARY` names (a release build, say).
pub fn binary() -> String {
    std::env::var("ALLUVIUM_BINARY").unwrap_or_else(|_| env!("CARGO_BIN_EXE_alluvium").to_owned())
}

/// Password of `postgres` in computes that tests start as processes of their own.
pub const PASSWORD: &str = "only for tests";

/// How to reach database `postgres` of a server as role `postgres`.
pub fn config(address: SocketAddr) -> Config {
    let mut config = Config::new();
    config.host(address.ip().to_string()).port(address.port()).user("postgres").dbname("postgres").password(PASSWORD);
    config
}

/// Connects; panics with the server's error if it refuses.
pub async fn connect(config: &Config) -> Client {
    let (client, connection) = config.connect(NoTls).await.expect("the server accepts the connection");
    tokio::spawn(connection);
    client
}

/// Waits up to a minute until a condition holds, and returns the time that it took.
#[track_caller]
pub fn wait_for(what: &str, mut holds: impl FnMut() -> bool) -> Duration {
    let begun = Instant::now();
    while !holds() {
        assert!(begun.elapsed() < Duration::from_secs(60), "timed out waiting for {what}");
        std::thread::sleep(Duration::from_millis(20));
    }
    begun.elapsed()
}

/// SQLSTATE of a failed statement.
pub fn state<T: std::fmt::Debug>(result: Result<T, tokio_postgres::Error>) -> String {
    let error = result.expect_err("the statement must fail");
    error.code().unwrap_or_else(|| panic!("not an error of the server: {error}")).code().to_owned()
}

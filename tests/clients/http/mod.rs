//! SQL over HTTP and WebSocket, with a client that can break the protocol, and with Neon's own driver.

mod access;
pub(crate) mod client;
mod driver;
mod gateway;
mod limits;
mod roles;
mod timeouts;
mod transactions;
mod websocket;

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use self::client::{Client, Reply};
use crate::harness::cluster::query;
use crate::harness::tools::succeeded;
use crate::harness::{Program, binary, wait_for};

/// The connection string of an ordinary role.
const APP: &str = "postgresql://app:right@db.example.com/postgres";
/// The statements that create that role, and a table for it.
const SETUP: &str = "CREATE USER app PASSWORD 'right'; CREATE TABLE t (n int PRIMARY KEY); GRANT ALL ON t TO app";

/// `alluvium dev` with an HTTP port, after [`SETUP`].
struct Server {
    program: Program,
    http: SocketAddr,
    _directory: TempDir,
}

impl Server {
    fn start(options: &str) -> Server {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let options = format!("--http-listen 127.0.0.1:0 {options}");
        let program = Program::start_with(directory.path(), &Vec::from_iter(options.split_whitespace()));
        query(program.address, SETUP);
        Server { http: program.address_of("http"), program, _directory: directory }
    }

    fn client(&self) -> Client {
        Client::connect(self.http)
    }

    /// Runs statements as `postgres`, through the PostgreSQL port.
    fn admin(&self, sql: &str) -> String {
        query(self.program.address, sql)
    }

    fn ctl(&self, line: &str) {
        ctl(&format!("{line} --api http://{}", self.program.address_of("watch")));
    }
}

fn ctl(line: &str) -> String {
    succeeded(line, Command::new(binary()).arg("ctl").args(line.split(' ')).output().expect("it starts"))
}

/// Writes a certificate and access rules into a directory, and returns the options that name them.
fn secured(directory: &Path, rules: &str) -> String {
    std::fs::write(directory.join("rules"), rules).expect("it can be written");
    let root = directory.display();
    ctl(&format!("certificates {root}/tls"));
    format!("--tls-certificate {root}/tls/certificate.pem --tls-key {root}/tls/key.pem --hba-file {root}/rules")
}

/// Waits until so many statements are running `pg_sleep` on the compute with this PostgreSQL port.
#[track_caller]
fn wait_for_sleepers(address: SocketAddr, count: usize) {
    let sleepers = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'app' AND query LIKE '%pg_sleep%'";
    wait_for(&format!("{count} sleeping statements"), || query(address, sleepers) == count.to_string());
}

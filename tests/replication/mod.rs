//! Logical replication in both directions, with real peers on loopback, and the standby of a second region.
//!
//! The peer is PostgreSQL 18, or the version whose programs are in the folder `ALLUVIUM_PEER_PROGRAMS`.

mod capture;
mod ddl;
mod import;
mod ingest;
mod monitoring;
mod origins;
mod regions;
mod sending;
mod standby;
mod subscriptions;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use crate::harness::PASSWORD;
use crate::harness::postgres::Postgres;
use crate::harness::tools::{POSTGRES_PROGRAMS, psql, psql_text};

/// The folder of the peer's programs.
pub fn peer_programs() -> PathBuf {
    std::env::var_os("ALLUVIUM_PEER_PROGRAMS").map_or_else(|| PathBuf::from(POSTGRES_PROGRAMS), PathBuf::from)
}

/// Starts a PostgreSQL that can publish and subscribe.
pub fn start_peer() -> Postgres {
    let settings =
        ["wal_level=logical", "max_replication_slots=32", "max_wal_senders=32", "wal_retrieve_retry_interval=100ms"];
    Postgres::start_with(&peer_programs(), &settings)
}

/// The connection string for database `postgres` of a server. It can stand between single quotes.
pub fn connection_string(address: SocketAddr) -> String {
    format!("postgres://postgres:{}@{address}/postgres", PASSWORD.replace(' ', "%20"))
}

/// Lets the peer log in to `dev`. It runs as another user, so it needs the password of [`connection_string`].
pub fn admit_peer(address: SocketAddr) {
    run(address, &format!("ALTER ROLE postgres PASSWORD '{PASSWORD}'"));
}

/// Runs a script, one statement at a time. Returns its rows, with `|` between columns and no final newline.
pub fn run(address: SocketAddr, script: &str) -> String {
    psql_text(address, &["-Atq"], script).trim_end().to_owned()
}

/// Runs a script that must fail. Returns the error, with its SQLSTATE.
#[track_caller]
pub fn error_of(address: SocketAddr, script: &str) -> String {
    let output = psql(address, &["-Atq", "-v", "VERBOSITY=verbose"], script);
    assert!(!output.status.success(), "no error from: {script}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Polls a query for up to a minute until it returns these rows, in the form of [`run`]. An error counts as another answer.
#[track_caller]
pub fn wait_for_rows(address: SocketAddr, query: &str, expected: &str) {
    let begun = Instant::now();
    loop {
        let output = psql(address, &["-Atq"], query);
        let rows = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        if output.status.success() && rows.trim_end() == expected {
            return;
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{query}\nexpected: {expected}\nfound: {rows}{errors}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Waits until tables have the rows at `target` that they now have at `source`.
#[track_caller]
pub fn wait_until_equal(source: SocketAddr, target: SocketAddr, tables: &[&str]) {
    for table in tables {
        let checksum = format!("SELECT count(*), sum(hashtextextended(whole_row::text, 0)) FROM {table} whole_row");
        wait_for_rows(target, &checksum, &run(source, &checksum));
    }
}

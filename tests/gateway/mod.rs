//! The gateway with real processes. The variations of each fault are in the simulator's scenario `--gateway`.

mod effects;
mod failover;
mod hostile;
mod logins;
mod masked_pages;
mod parking;
mod roster;
mod routing;
mod signals;
mod state;
mod streams;
mod timeouts;
mod trunks;

use std::net::TcpStream;

use crate::harness::cluster::metric;
use crate::harness::conversation::{Conversation, Reply};
use crate::harness::gateway::{Session, Site};
use crate::harness::wait_for;

/// Asserts that a reply is a fatal error, after which the connection has ended.
#[track_caller]
fn assert_ended(reply: &Reply, state: &str, case: &str) {
    assert_eq!((reply.state(), reply.is_closed), (Some(state), true), "{case}: {reply:?}");
}

/// Wraps a connection that has not logged in.
fn stranger(stream: TcpStream) -> Session {
    Conversation { stream, status: b'I' }
}

/// Waits until so many other sessions of the primary meet a condition on `pg_stat_activity`.
#[track_caller]
fn await_sessions(site: &Site, condition: &str, count: usize) {
    let mut observer = site.connect_directly();
    let sql = format!("SELECT count(*) FROM pg_stat_activity WHERE pid <> pg_backend_pid() AND {condition}");
    wait_for(condition, || observer.text(&sql) == count.to_string());
}

/// Waits until the primary has so many parked sessions.
#[track_caller]
fn await_parked(site: &Site, count: usize) {
    wait_for("parked sessions", || metric(site.primary(), "alluvium_sql_parked_sessions") == count as f64);
}

/// Waits until so many statements with `pg_sleep` run on the primary.
#[track_caller]
fn await_sleepers(site: &Site, count: usize) {
    await_sessions(site, "state = 'active' AND query LIKE '%pg_sleep%'", count);
}

//! Sessions that share the gateway's connection to their compute.

use super::failover::under_load;
use super::{assert_ended, await_sessions, await_sleepers};
use crate::harness::cluster::metric;
use crate::harness::conversation::query;
use crate::harness::gateway::Site;

fn sharing_site(nodes: usize) -> Site {
    Site::with_gateway_options(nodes, "", "--own-connections 0")
}

fn shared_sessions(site: &Site) -> f64 {
    metric(&site.gateway, "alluvium_gateway_shared_sessions")
}

#[test]
fn sessions_share_beyond_the_first_ones_while_their_windows_fit_the_memory() {
    // A quarter of the memory holds three windows.
    let site = Site::with_gateway_options(1, "", "--own-connections 2 --memory 3MiB");
    let mut sessions = Vec::new();
    for expected in [0, 0, 1, 2, 3, 3] {
        sessions.push(site.connect());
        assert_eq!(shared_sessions(&site), f64::from(expected));
    }
    for (number, session) in sessions.iter_mut().enumerate() {
        session.text(&format!("SET application_name = '{number}'"));
    }
    for (number, session) in sessions.iter_mut().enumerate() {
        assert_eq!(session.text("SHOW application_name"), number.to_string());
    }
    sessions.clear();
    crate::harness::wait_for("the end of the channels", || shared_sessions(&site) == 0.0);
}

#[test]
fn a_crowd_that_resumes_gets_the_own_connections_again() {
    let mut site = Site::with_gateway_options(2, "", "--own-connections 3");
    let mut sessions = [(); 8].map(|()| site.connect());
    sessions.iter_mut().for_each(|session| session.send(&query("SELECT pg_sleep(600)")));
    await_sleepers(&site, 8);
    site.crash();
    await_sleepers(&site, 8);
    assert_eq!(shared_sessions(&site), 5.0);
}

#[test]
fn a_client_that_does_not_read_or_is_not_read_delays_no_other() {
    let site = sharing_site(1);
    let [mut deaf, mut unheard, mut other] = [(); 3].map(|()| site.connect());
    assert_eq!(shared_sessions(&site), 3.0);
    deaf.send(&query("SELECT repeat('x', 1000) FROM generate_series(1, 100000)"));
    await_sessions(&site, "wait_event = 'ClientWrite'", 1);
    let long = "y".repeat(4 << 20);
    other.text("SELECT pg_advisory_lock(1)");
    let pipeline = [query("SELECT pg_advisory_lock(1)"), query(&format!("SELECT length('{long}')"))].concat();
    let sending = std::thread::spawn(move || {
        unheard.send(&pipeline);
        unheard.reply();
        unheard.reply().rows
    });
    await_sessions(&site, "wait_event_type = 'Lock'", 1);

    assert!(other.text(&format!("SELECT '{long}'")) == long);
    other.text("SELECT pg_advisory_unlock(1)");
    assert_eq!(sending.join().unwrap(), [long.len().to_string()]);
    assert_eq!(deaf.reply().rows.len(), 100_000);
}

#[test]
fn a_session_that_leaves_or_is_terminated_ends_alone() {
    let site = sharing_site(1);
    let [mut leaving, mut terminated, mut other] = [(); 3].map(|()| site.connect());
    leaving.send(&query("SELECT pg_sleep(600)"));
    await_sleepers(&site, 1);
    drop(leaving);
    await_sleepers(&site, 0);
    other.text(&format!("SELECT pg_terminate_backend({})", terminated.text("SELECT pg_backend_pid()")));
    assert_ended(&terminated.reply(), "57P01", "a terminated session");
    assert_eq!(other.text("SELECT 1"), "1");
    assert_eq!(metric(&site.gateway, "alluvium_gateway_losses_total"), 0.0);
}

#[test]
fn shared_sessions_outlive_crashes_and_switchovers() {
    let books = under_load(&mut sharing_site(2), 1, |site| {
        site.crash();
        site.switch_over();
    });
    assert_eq!(books.iter().map(|book| book.failed_requests).sum::<u64>(), 0);
}

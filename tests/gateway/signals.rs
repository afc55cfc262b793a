//! Cancel requests, termination and timeouts, for sessions that have moved.

use super::{assert_ended, await_parked, await_sessions, await_sleepers};
use crate::harness::cluster::signal;
use crate::harness::conversation::{Conversation, query};
use crate::harness::gateway::{Site, knock, open};
use crate::harness::raw::{Raw, startup};
use crate::harness::wait_for;

const CANCEL_REQUEST: u32 = 80_877_102;

/// Sends a cancel request, and waits until the gateway has passed it on.
fn cancel(address: std::net::SocketAddr, key: &[u8]) {
    let mut connection = Raw(open(address));
    connection.send(&startup(CANCEL_REQUEST, key));
    assert_eq!(connection.read(), None);
}

#[test]
fn the_cancel_key_and_the_process_number_outlive_a_crash() {
    let mut site = Site::start(2, "");
    let mut login = Raw(knock(site.writes, "user\0postgres\0"));
    let key = login.read_until(b'K');
    let mut session = Conversation::begin(login.0);
    let process = session.text("SELECT pg_backend_pid()");
    site.crash();

    let (_other, other_address) =
        site.another_gateway(&format!("--gateway-token-file {}/token", site.directory.path().display()));
    Conversation::begin(knock(other_address, "user\0postgres\0"));
    for address in [site.writes, other_address] {
        session.send(&query("SELECT pg_sleep(600)"));
        await_sleepers(&site, 1);
        cancel(address, &key);
        assert_eq!(session.reply().state(), Some("57014"));
    }

    let mut admin = site.connect();
    session.send(&query("SELECT pg_sleep(600)"));
    await_sleepers(&site, 1);
    assert_eq!(admin.text(&format!("SELECT pg_terminate_backend({process})")), "t");
    assert_ended(&session.reply(), "57P01", "an active session");
    let mut idle = site.connect();
    assert_eq!(admin.text(&format!("SELECT pg_terminate_backend({})", idle.text("SELECT pg_backend_pid()"))), "t");
    assert_ended(&idle.reply(), "57P01", "an idle session");
}

#[test]
fn a_held_request_ends_by_a_cancel_or_by_the_hold_timeout() {
    let site = Site::start(1, "--park-after 0");
    let root = site.directory.path().display();
    let (_gateway, address) = site.another_gateway(&format!("--gateway-token-file {root}/token --hold-timeout 2s"));
    let mut login = Raw(knock(address, "user\0postgres\0"));
    let key = login.read_until(b'K');
    let mut session = Conversation::begin(login.0);
    session.text("SET application_name = held");
    await_parked(&site, 1);
    signal(site.primary().id(), libc::SIGKILL);
    std::thread::scope(|scope| {
        let held = scope.spawn(|| session.run("SELECT 1"));
        wait_for("the cancel", || {
            cancel(address, &key);
            held.is_finished()
        });
        assert_eq!(held.join().unwrap().state(), Some("57014"));
    });
    assert_ended(&session.run("SELECT 1"), "57P03", "no compute");
}

#[test]
fn a_parked_session_keeps_its_idle_timeout() {
    let site = Site::start(1, "--park-after 0");
    let mut session = site.connect();
    session.text("SET idle_session_timeout = '300ms'");
    assert_ended(&session.reply(), "57P05", "a parked session");
}

#[test]
fn a_stopping_gateway_lets_a_block_finish() {
    let site = Site::start(1, "");
    let mut idle = site.connect();
    let mut busy = site.connect();
    busy.text("BEGIN; CREATE TABLE t (a int)");
    signal(site.gateway.id(), libc::SIGTERM);
    assert_ended(&idle.reply(), "57P01", "an idle session");
    assert_eq!(busy.run("COMMIT").tag, "COMMIT");
    assert_ended(&busy.reply(), "57P01", "a session after its block");
}

#[test]
fn a_client_that_does_not_read_cannot_escape_its_termination() {
    let site = Site::start(1, "");
    let mut session = site.connect();
    let process = session.text("SELECT pg_backend_pid()");
    session.send(&query("SELECT repeat('x', 1000) FROM generate_series(1, 200000)"));
    await_sessions(&site, &format!("pid = {process} AND wait_event = 'ClientWrite'"), 1);
    site.connect().text(&format!("SELECT pg_terminate_backend({process})"));
    await_sessions(&site, &format!("pid = {process}"), 0);
    assert_ended(&session.reply(), "57P01", "a blocked session");
}

#[test]
fn a_terminated_session_does_not_resume_on_another_compute() {
    let mut site = Site::start(2, "");
    let mut session = site.connect();
    let process = session.text("SELECT pg_backend_pid()");
    session.send(&query("SELECT repeat('x', 1000) FROM generate_series(1, 200000)"));
    await_sessions(&site, &format!("pid = {process} AND wait_event = 'ClientWrite'"), 1);
    site.connect().text(&format!("SELECT pg_terminate_backend({process})"));
    await_sessions(&site, &format!("pid = {process}"), 0);
    site.crash();
    assert_ended(&session.reply(), "57P01", "a blocked session");
}

//! A parked session is a session: views, limits, termination and DROP DATABASE see it, also after a failover.

use std::net::SocketAddr;

use super::{assert_ended, await_parked, await_sessions, stranger};
use crate::harness::cluster::{metric, signal};
use crate::harness::conversation::Conversation;
use crate::harness::gateway::{Session, Site, knock};
use crate::harness::wait_for;

const CLERK: &str = "user\0clerk\0";
const COUNT: &str = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'clerk'";
const TERMINATE: &str = "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE usename = 'clerk'";

fn log_in(address: SocketAddr, parameters: &str) -> Session {
    Conversation::begin(knock(address, parameters))
}

#[track_caller]
fn assert_at_limit(address: SocketAddr, parameters: &str) {
    assert_ended(&stranger(knock(address, parameters)).reply(), "53300", "a login beyond the limit");
}

#[test]
fn views_limits_and_termination_see_a_parked_session() {
    let site = Site::start(1, "--park-after 0");
    let mut admin = site.connect_directly();
    admin.text("CREATE ROLE clerk LOGIN CONNECTION LIMIT 2");
    let [mut first, second] = [(); 2].map(|()| log_in(site.writes, CLERK));
    first.text("SET application_name = renamed");
    let process = first.text("SELECT pg_backend_pid()");
    await_parked(&site, 2);
    let row =
        "SELECT pid, state, wait_event, query, ssl, through_gateway FROM pg_stat_activity JOIN pg_stat_ssl USING (pid)
        JOIN alluvium_sessions USING (pid) WHERE application_name = 'renamed'";
    assert_eq!(admin.text(row), format!("{process}|idle|ClientRead|SELECT pg_backend_pid()|f|t"));
    assert_eq!(admin.text("SELECT numbackends FROM pg_stat_database WHERE datname = 'postgres'"), "3");
    assert_at_limit(site.writes, CLERK);
    assert_at_limit(site.primary().address("psql"), CLERK);
    assert_eq!(admin.text(&format!("SELECT pg_cancel_backend({process})")), "t");
    assert_eq!(first.text("SELECT 1"), "1", "a session at the limit has its own place");

    drop(second);
    await_sessions(&site, "usename = 'clerk'", 1);
    await_parked(&site, 1);
    assert_eq!(admin.text(TERMINATE), "t");
    assert_eq!(admin.text(COUNT), "0");
    assert_ended(&first.reply(), "57P01", "a parked session without a request");
    let mut timed = log_in(site.writes, CLERK);
    timed.text("SET idle_session_timeout = '200ms'");
    assert_ended(&timed.reply(), "57P05", "an idle timeout");
    await_sessions(&site, "usename = 'clerk'", 0);
}

#[test]
fn a_parked_session_uses_its_database() {
    let site = Site::start(1, "--park-after 0");
    let mut admin = site.connect_directly();
    admin.text("CREATE ROLE clerk LOGIN");
    admin.text("CREATE DATABASE shop CONNECTION LIMIT 1");
    admin.text("CREATE DATABASE depot");
    let [mut in_shop, in_depot] =
        ["shop", "depot"].map(|name| log_in(site.writes, &format!("{CLERK}database\0{name}\0")));
    await_parked(&site, 2);
    assert_at_limit(site.writes, &format!("{CLERK}database\0shop\0"));
    std::thread::scope(|scope| {
        for sql in ["DROP DATABASE shop", "ALTER DATABASE depot RENAME TO store"] {
            let mut other = site.connect_directly();
            scope.spawn(move || assert_eq!(other.run(sql).state(), Some("55006"), "{sql}"));
        }
    });
    admin.text("DROP DATABASE shop WITH (FORCE)");
    assert_ended(&in_shop.reply(), "57P01", "DROP DATABASE with FORCE");
    drop(in_depot);
    admin.text("DROP DATABASE depot");
}

#[test]
fn a_new_primary_knows_the_parked_and_the_idle_sessions() {
    for options in ["--park-after 0", "--park-after 1h"] {
        let mut site = Site::start(2, options);
        site.connect_directly().text("CREATE ROLE clerk LOGIN CONNECTION LIMIT 1");
        let mut session = log_in(site.writes, CLERK);
        session.text("SET application_name = renamed");
        let row =
            "SELECT pid, application_name, client_port, backend_start FROM pg_stat_activity WHERE usename = 'clerk'";
        let expected = session.text(row);
        for fault in [Site::crash, |site: &mut Site| site.switch_over()] {
            fault(&mut site);
            assert_eq!(site.connect_directly().text(row), expected, "{options}");
            assert_at_limit(site.writes, CLERK);
        }
        assert_eq!(session.text(row), expected);
        site.crash();
        assert_eq!(site.connect_directly().text(TERMINATE), "t");
        assert_ended(&session.reply(), "57P01", options);
    }
}

#[test]
fn a_termination_outlives_its_primary_while_the_gateway_is_frozen() {
    let mut site = Site::start(2, "--park-after 0");
    let mut admin = site.connect_directly();
    admin.text("CREATE ROLE clerk LOGIN");
    let mut terminated = log_in(site.writes, CLERK);
    let mut bystander = site.connect();
    await_parked(&site, 2);
    site.await_standby();
    signal(site.gateway.id(), libc::SIGSTOP);
    assert_eq!(admin.text(TERMINATE), "t");
    // The order may wait in the gateway's socket. The unit tests of the roster cover an order that never arrives.
    site.crash();
    terminated.send(&crate::harness::conversation::query("SELECT 1"));
    signal(site.gateway.id(), libc::SIGCONT);
    assert_ended(&terminated.reply(), "57P01", "a terminated session");
    assert_eq!(bystander.text(COUNT), "0");
}

#[test]
fn a_session_that_a_new_primary_has_omitted_never_resumes() {
    let mut site = Site::start(2, "--park-after 0");
    site.connect_directly().text("CREATE ROLE clerk LOGIN");
    let mut omitted = log_in(site.writes, CLERK);
    await_parked(&site, 1);
    signal(site.gateway.id(), libc::SIGSTOP);
    site.crash();
    assert_eq!(site.connect_directly().text(TERMINATE), "");
    site.crash();
    signal(site.gateway.id(), libc::SIGCONT);
    assert_ended(&omitted.run("SELECT 1"), "57P01", "a session of a gateway that was given up");
    let mut later = log_in(site.writes, CLERK);
    await_parked(&site, 1);
    assert_eq!(later.text(COUNT), "1");
}

#[test]
fn the_sessions_of_a_dead_gateway_disappear() {
    let site = Site::start(1, "--park-after 0");
    let mut admin = site.connect_directly();
    admin.text("CREATE DATABASE shop");
    let _session = log_in(site.writes, "user\0postgres\0database\0shop\0");
    await_parked(&site, 1);
    // The link exists once it has carried a termination.
    let mut probe = site.connect();
    let process = probe.text("SELECT pg_backend_pid()");
    await_parked(&site, 2);
    admin.text(&format!("SELECT pg_terminate_backend({process})"));
    assert_ended(&probe.reply(), "57P01", "a parked session");
    signal(site.gateway.id(), libc::SIGKILL);
    let waited = wait_for("the end of the session", || admin.run("DROP DATABASE shop").error.is_none());
    assert!(waited.as_secs() < 25, "a closed link has been taken for a silent one: {waited:?}");
    wait_for("the metric", || metric(site.primary(), "alluvium_gateways_given_up_total") == 1.0);
}

#[test]
fn a_replica_lists_and_terminates_its_parked_sessions() {
    let site = Site::start(2, "--park-after 0");
    site.await_standby();
    site.connect_directly().text("CREATE ROLE clerk LOGIN CONNECTION LIMIT 1");
    let mut admin = log_in(site.reads, "user\0postgres\0");
    wait_for("the role", || admin.text("SELECT count(*) FROM pg_roles WHERE rolname = 'clerk'") == "1");
    let mut reader = log_in(site.reads, CLERK);
    assert_at_limit(site.reads, CLERK);
    assert_eq!(site.connect_directly().text(COUNT), "0");
    site.switch_over();
    wait_for("the session on the new standby", || admin.text(COUNT) == "1");
    assert_eq!(admin.text(TERMINATE), "t");
    assert_ended(&reader.reply(), "57P01", "a parked reader");
}

#[test]
fn a_hosted_branch_has_its_own_parked_sessions() {
    let mut site = Site::start(2, "--park-after 0");
    site.connect_directly().text("CREATE ROLE clerk LOGIN");
    let mut of_main = log_in(site.writes, CLERK);
    site.ctl("branch create trial --user clerk");
    let on_trial = |user: &str| format!("user\0{user}\0options\0-c alluvium.branch=trial\0");
    let mut of_trial = log_in(site.writes, &on_trial("clerk"));
    site.crash();
    assert_eq!(log_in(site.writes, &on_trial("postgres")).text(TERMINATE), "t");
    assert_ended(&of_trial.reply(), "57P01", "a session of the branch");
    assert_eq!(of_main.text(COUNT), "1");
}

#[test]
fn a_suspended_primary_finds_its_parked_sessions_again() {
    let site = Site::start(1, "--park-after 0");
    site.connect_directly().text("CREATE ROLE clerk LOGIN");
    let mut session = log_in(site.writes, CLERK);
    site.ctl("instance scale primary 1 --wait");
    site.ctl("instance suspend-after primary 1s --wait");
    wait_for("the suspension", || site.ctl("instance list").to_lowercase().contains("suspended"));
    assert_eq!(site.connect().text(TERMINATE), "t");
    assert_ended(&session.reply(), "57P01", "a session that was parked through a suspension");
}

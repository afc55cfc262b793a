//! Idle sessions take no slot of a compute, and do not keep it awake.

use crate::harness::cluster::metric;
use crate::harness::conversation::{SYNC, execute, parse};
use crate::harness::gateway::{Session, Site};
use crate::harness::wait_for;

fn open_pool(site: &Site, size: usize) -> Vec<Session> {
    let open = |number| {
        let mut session = site.connect();
        session.text(&format!("SET app.number = {number}"));
        session
    };
    (0..size).map(open).collect()
}

/// Uses all sessions at once.
fn check_pool(pool: &mut [Session]) {
    std::thread::scope(|scope| {
        for (number, session) in pool.iter_mut().enumerate() {
            scope.spawn(move || assert_eq!(session.text("SHOW app.number"), number.to_string()));
        }
    });
}

#[test]
fn connections_may_outnumber_the_slots() {
    let site = Site::start(1, "--max-connections 10");
    let mut pinned = site.connect();
    pinned.text("CREATE TEMPORARY TABLE scratch AS SELECT 1");
    let mut in_block = site.connect();
    in_block.text("BEGIN; CREATE TABLE t (a int)");
    let mut pool = open_pool(&site, 60);
    check_pool(&mut pool);
    assert_eq!(pinned.text("TABLE scratch"), "1");
    assert_eq!(in_block.run("COMMIT").tag, "COMMIT");
}

/// pgbench blocks its thread between these two answers. Its other sessions then held up a switchover until the drain timeout.
#[test]
fn a_session_does_not_leave_between_a_commit_and_its_sync() {
    let site = Site::start(1, "--park-after 0");
    let mut session = site.connect();
    session.text("BEGIN; CREATE TABLE t (a int)");
    let resumes = metric(&site.gateway, "alluvium_gateway_resumes_total");
    session.send(&[&parse("", "COMMIT"), &execute("", &[]), SYNC].concat());
    assert_eq!(session.reply().kinds, "12CZ");
    assert_eq!(metric(&site.gateway, "alluvium_gateway_resumes_total"), resumes);
}

#[test]
fn a_primary_is_suspended_beside_an_idle_pool() {
    let site = Site::start(1, "--park-after 200ms");
    let mut pool = open_pool(&site, 20);
    site.ctl("instance scale primary 1 --wait");
    site.ctl("instance suspend-after primary 1s --wait");
    let is_suspended = || site.ctl("instance list").to_lowercase().contains("suspended");
    wait_for("the suspension", is_suspended);
    assert_eq!(pool[0].run("").kinds, "IZ");
    assert!(is_suspended(), "the health check of a pool has woken the primary");
    check_pool(&mut pool);
}

//! Requests that are in flight when their primary goes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::{await_sessions, await_sleepers};
use crate::harness::cluster::{metric, signal};
use crate::harness::conversation::{SYNC, execute, parse, query};
use crate::harness::gateway::Site;
use crate::harness::teller::{Book, FORMS, SCHEMA, Teller, audit};
use crate::harness::wait_for;

/// Injects a fault several times under the load of six tellers, audits the tables, and returns the books.
pub(super) fn under_load(site: &mut Site, rounds: usize, fault: fn(&mut Site)) -> Vec<Book> {
    let mut auditor = site.connect();
    auditor.text(SCHEMA);
    let is_ending = Arc::new(AtomicBool::new(false));
    let start = |number| {
        let mut teller = Teller::new(site.connect(), number);
        let steps = Arc::new(AtomicU64::new(number as u64));
        let own_steps = steps.clone();
        let is_ending = is_ending.clone();
        let work = move || {
            while !is_ending.load(Ordering::Relaxed) {
                teller.step(own_steps.fetch_add(1, Ordering::Relaxed) % FORMS);
            }
            teller.book
        };
        (std::thread::spawn(work), steps)
    };
    let tellers: Vec<_> = (0..6).map(start).collect();
    for _ in 0..rounds {
        fault(site);
        for (thread, steps) in &tellers {
            let goal = steps.load(Ordering::Relaxed) + 3;
            wait_for("each teller to go on", || thread.is_finished() || steps.load(Ordering::Relaxed) >= goal);
        }
    }
    is_ending.store(true, Ordering::Relaxed);
    let books: Vec<_> = tellers.into_iter().map(|(thread, _)| thread.join().expect("its checks hold")).collect();
    audit(&mut auditor, &books);
    books
}

#[test]
fn crashes_lose_no_connection_and_leave_no_commit_in_doubt() {
    let mut site = Site::start(2, "");
    let books = under_load(&mut site, 3, Site::crash);
    assert_eq!(books.iter().map(|book| book.failed_requests).sum::<u64>(), 0);
    assert!(metric(&site.gateway, "alluvium_gateway_losses_total") > 0.0);
}

#[test]
fn switchovers_cause_no_error() {
    let books = under_load(&mut Site::start(2, ""), 3, |site| site.switch_over());
    assert_eq!(books.iter().map(|book| book.failed_requests + book.failed_blocks).sum::<u64>(), 0);
}

#[test]
fn a_primary_that_sends_no_reset_is_given_up() {
    let site = Site::start(2, "");
    let mut session = site.connect();
    session.text("CREATE TABLE t (a int)");
    site.await_standby();
    let primary = site.primary().id();
    signal(primary, libc::SIGSTOP);
    session.text("INSERT INTO t VALUES (1)");
    signal(primary, libc::SIGCONT);
    assert_eq!(session.text("TABLE t"), "1");
}

#[test]
fn a_lost_block_fails_and_its_connection_stays() {
    let mut site = Site::start(2, "");
    site.connect().text("CREATE TABLE t (a int)");
    let [mut continuing, mut committing, mut leaving] = [(); 3].map(|()| {
        let mut session = site.connect();
        session.text("SET work_mem = '7MB'");
        session.text("BEGIN; SET work_mem = '9MB'; INSERT INTO t VALUES (1); SAVEPOINT s");
        session
    });
    let mut copying = site.connect();
    copying.send(&query("COPY t FROM STDIN"));
    copying.read_until(b"G");
    copying.send(b"d\0\0\0\x063\n");
    let mut partial = site.connect();
    partial.send(&query("DO $$BEGIN INSERT INTO t VALUES (2); COMMIT; PERFORM pg_sleep(600); END$$"));
    wait_for("the first commit", || site.connect().text("TABLE t") == "2");
    site.crash();

    for sql in ["DEALLOCATE ALL", "SELECT 1", "no SQL", "ROLLBACK TO s"] {
        assert_eq!((continuing.run(sql).state(), continuing.status), (Some("40001"), b'E'), "{sql}");
    }
    assert_eq!((continuing.run("COMMIT").state(), continuing.status), (Some("40001"), b'I'));
    assert_eq!((committing.run("COMMIT").state(), committing.status), (Some("40001"), b'I'));
    leaving.text("ROLLBACK");
    copying.send(b"d\0\0\0\x064\nc\0\0\0\x04");
    assert_eq!(copying.reply().state(), Some("40001"));
    assert_eq!(copying.text("TABLE t"), "2");
    assert_eq!(partial.reply().state(), Some("08007"));
    for mut session in [continuing, committing, leaving] {
        assert_eq!(session.text("SELECT a, current_setting('work_mem') FROM t"), "2|7MB");
    }
}

#[test]
fn a_block_that_has_only_begun_moves_with_its_modes() {
    let mut site = Site::start(2, "--drain-timeout 10min");
    site.connect().text("CREATE TABLE t (a int)");
    for fault in [Site::crash, |site: &mut Site| site.switch_over()] {
        let mut simple = site.connect();
        simple.text("BEGIN ISOLATION LEVEL REPEATABLE READ");
        let mut extended = site.connect();
        extended.send(&[&parse("", "BEGIN"), &execute("", &[]), SYNC].concat());
        assert_eq!(extended.reply().tag, "BEGIN");
        fault(&mut site);
        for (mut session, isolation) in [(simple, "repeatable read"), (extended, "read committed")] {
            session.text("INSERT INTO t VALUES (1)");
            assert_eq!(session.text("SHOW transaction_isolation"), isolation);
            session.text("ROLLBACK");
            assert_eq!(session.text("SELECT count(*) FROM t"), "0");
        }
    }
}

#[test]
fn a_request_is_repeated_only_once() {
    let mut site = Site::start(2, "");
    let mut session = site.connect();
    session.send(&query("SELECT pg_sleep(600)"));
    for _ in 0..2 {
        await_sleepers(&site, 1);
        site.crash();
    }
    assert_eq!(session.reply().state(), Some("40001"));
    assert_eq!(session.text("SELECT 1"), "1");
}

#[test]
fn a_slow_reader_does_not_hold_up_a_switchover() {
    let site = Site::start(2, "--drain-timeout 10min");
    let mut writer = site.connect();
    writer.text("CREATE TABLE t (a int); CREATE TABLE wide AS SELECT generate_series(1, 4000) AS a");
    site.await_standby();
    let old_primary = site.primary().id();
    // The answer exceeds all buffers, so the statement runs until the client reads. It cannot be repeated after its first row.
    let mut reader = site.connect();
    reader.send(&query("SELECT a, repeat('x', 10000) FROM wide"));
    reader.read_until(b"D");
    await_sessions(&site, "state = 'active' AND query LIKE '%repeat%'", 1);
    site.ctl("instance switchover primary");
    wait_for("the new primary", || site.primary().id() != old_primary);
    writer.text("INSERT INTO t VALUES (1)");
    let rest = reader.reply();
    assert_eq!((rest.error, rest.rows.len()), (None, 3999));
    assert_eq!(reader.text("TABLE t"), "1");
}

#[test]
fn a_switchover_waits_for_a_procedure_between_its_writes() {
    let site = Site::start(2, "--drain-timeout 10min");
    let mut session = site.connect();
    session.text("CREATE TABLE t (a int)");
    site.await_standby();
    session.send(&query(
        "DO $$BEGIN INSERT INTO t VALUES (1); COMMIT; PERFORM pg_sleep(5); INSERT INTO t VALUES (2); END$$",
    ));
    wait_for("the first commit", || !site.connect().text("TABLE t").is_empty());
    site.ctl("instance switchover primary");
    assert_eq!(session.reply().error, None);
    assert_eq!(session.text("SELECT sum(a) FROM t"), "3");
}

#[test]
fn a_query_that_follows_a_close_without_sync_gets_its_end() {
    let mut site = Site::start(2, "");
    let mut session = site.connect();
    let noisy = query("DO $$BEGIN RAISE NOTICE 'begun'; PERFORM pg_sleep(600); END$$");
    session.send(&[&b"C\0\0\0\x07Ss\0"[..], &noisy].concat());
    session.read_until(b"3");
    await_sessions(&site, "wait_event = 'PgSleep'", 1);
    site.crash();
    assert_eq!(session.reply().state(), Some("40001"));
}

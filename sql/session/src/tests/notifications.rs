//! LISTEN and NOTIFY.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use alluvium_notifications::{Channels, Limits};

use super::{connect, query, server, server_with_clock};
use crate::Session;

#[test]
fn notifications_follow_the_commit() {
    let server = server();
    let mut sender = connect(&server);
    let mut listener = connect(&server);
    let told = |session: &Session| {
        let told = session.take_notifications();
        told.iter().map(|told| format!("{}:{}", told.channel, told.payload)).collect::<Vec<_>>().join(" ")
    };
    let mut run = |statements: &[&str]| statements.iter().for_each(|text| drop(query(&mut sender, text)));
    query(&mut listener, "LISTEN a; LISTEN \"B\"");
    assert_eq!(query(&mut listener, "SELECT * FROM pg_listening_channels()"), "B a SELECT 2");
    run(&["BEGIN", "NOTIFY a, '1'", "SAVEPOINT s", "NOTIFY a, '2'", "ROLLBACK TO s", "SELECT pg_notify('B', NULL)"]);
    run(&["NOTIFY a, '1'", "NOTIFY b, '3'"]);
    assert_eq!(told(&listener), "", "nothing is told before the commit");
    run(&["COMMIT", "BEGIN", "NOTIFY a", "ROLLBACK", "NOTIFY a, '4'; SELECT 1 / 0"]);
    query(&mut listener, "BEGIN");
    assert_eq!(told(&listener), "", "nothing is told amid a transaction");
    assert_eq!(query(&mut listener, "SELECT pg_notification_queue_usage() > 0"), "t SELECT 1");
    query(&mut listener, "UNLISTEN a");
    query(&mut listener, "COMMIT");
    run(&["NOTIFY a, '5'", "NOTIFY \"B\", '6'"]);
    assert_eq!(told(&listener), "a:1 B: B:6");
    assert_eq!(query(&mut listener, "SELECT pg_notification_queue_usage()"), "0 SELECT 1");
    assert_eq!(query(&mut listener, "SELECT pg_notify('', 'x')"), "22023");
    assert_eq!(query(&mut listener, "SELECT pg_notify('a', repeat('x', 8000))"), "22023");
}

#[test]
fn notifications_spill_and_only_a_listener_pays_for_its_backlog() {
    let now_us = Arc::new(AtomicI64::new(0));
    let clock = now_us.clone();
    let mut server = server_with_clock(Arc::new(move || clock.load(Ordering::Relaxed)));
    let limits = Limits { backlog_bytes: 4 << 20, file_blocks: 8 };
    Arc::get_mut(&mut server).unwrap().channels = Arc::new(Channels::with_limits(limits));
    let mut sender = connect(&server);
    let mut reader = connect(&server);
    let mut idle = connect(&server);
    query(&mut reader, "LISTEN a");
    query(&mut idle, "LISTEN a; LISTEN b");
    query(&mut idle, "BEGIN");
    let notify = |channel: &str, first: u32, last: u32| {
        format!("SELECT count(pg_notify('{channel}', rpad(n::text, 1000))) FROM generate_series({first}, {last}) n")
    };
    // Small commits around a large one, which repeats itself and rolls back into a block on disk.
    let large = [notify("a", 2, 1500), "SAVEPOINT s".into(), notify("a", 7000, 7200), "ROLLBACK TO s".into()];
    let large = format!("BEGIN; {}; {}; {}; COMMIT", large.join(";"), notify("b", 1, 99), notify("a", 1400, 2000));
    query(&mut sender, &notify("a", 1, 1));
    query(&mut sender, &large);
    (0..4).for_each(|round| drop(query(&mut sender, &notify("a", 2001 + 50 * round, 2050 + 50 * round))));
    let taken = std::iter::repeat_with(|| reader.take_notifications()).take_while(|taken| !taken.is_empty());
    assert!(taken.flatten().map(|told| told.payload.trim().parse::<u32>().unwrap()).eq(1..=2200));

    // Commits that spill share files, and those of other channels are no part of a backlog.
    let files = || std::fs::read_dir("/proc/self/fd").expect("Linux").count();
    let before = files();
    (0..16).for_each(|_| drop(query(&mut sender, &notify("b", 1, 70))));
    assert!(files() - before <= 5, "{} more files", files() - before);
    query(&mut sender, &format!("{}; {}", notify("a", 1, 1), notify("c", 1, 6000)));
    now_us.store(60_000_000, Ordering::Relaxed);
    query(&mut sender, "NOTIFY c");
    query(&mut sender, &notify("b", 1, 5000));
    assert!(idle.context().interrupt.ends_session());
    query(&mut sender, "NOTIFY a");
    assert_eq!(reader.take_notifications().len(), 2);

    // A listener that reads may be further behind.
    query(&mut sender, &notify("a", 1, 5000));
    query(&mut sender, "NOTIFY a");
    assert!(!reader.context().interrupt.ends_session());
    // Ten times the limit is too much for that one, too, and the sender is not affected.
    assert_eq!(query(&mut sender, &notify("a", 1, 42_000)), "42000 SELECT 1");
    assert_eq!(query(&mut sender, "NOTIFY a"), "NOTIFY");
    assert!(reader.context().interrupt.ends_session());
}

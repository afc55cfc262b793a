//! Tests of a session's counts.

use super::*;
use crate::supervision::supervise;

fn taken(usage: &Usage, relation: u32) -> Counters {
    let mut sum = Counters::default();
    usage.take(|oid, more| sum += if oid == relation { more } else { Counters::default() });
    sum
}

#[test]
fn counts_are_taken_once_and_only_after_their_transaction() {
    let usage = Usage::default();
    let path = AccessPath { table: 1, index: 2 };
    let scans = |count| Counters::of([(Counter::Scans, count)]);
    usage.add(path, &scans(1));
    usage.end_transaction();
    usage.add(path, &Counters::of([(Counter::Scans, 10), (Counter::TableHits, 3)]));
    assert_eq!([taken(&usage, 2), taken(&usage, 2)], [scans(1), scans(0)]);
    let mut running = Vec::new();
    usage.visit_transaction(|oid, counters| running.push((oid, counters)));
    assert_eq!(running, [(1, Counters::of([(Counter::TableHits, 3)])), (2, scans(10))]);
    usage.end_transaction();
    assert_eq!([taken(&usage, 2), taken(&usage, 2)], [scans(10), scans(0)]);
}

#[test]
fn a_session_keeps_few_paths() {
    let usage = Usage::default();
    let one = Counters::of([(Counter::Scans, 1)]);
    (1..100_000).for_each(|table| usage.add(AccessPath::of_table(table), &one));
    for table in 1..10_000 {
        if usage.end_transaction() {
            usage.take(|_, _| ());
        }
        usage.add(AccessPath::of_table(table), &one);
        assert!(usage.pending.lock().paths.capacity() <= 4 * MAX_PENDING_PATHS);
    }
}

#[test]
fn pages_count_for_the_supervised_session() {
    let interrupt = Interrupt::default();
    count_hit();
    supervise(&interrupt, || (count_hit(), count_reads(2), count_read_wait(3)));
    let expected = SessionCounts { pages: Pages { hits: 1, reads: 2 }, read_wait_us: 3, deadlocks: 0 };
    assert_eq!([(); 2].map(|()| interrupt.usage.take(|_, _| ())), [expected, SessionCounts::default()]);
}

#[test]
fn the_time_of_the_last_scan_is_kept() {
    let usage = Usage::default();
    for (now_us, counter) in [(5, Counter::Scans), (7, Counter::Scans), (9, Counter::Inserted)] {
        usage.begin_statement(now_us);
        usage.add(AccessPath::of_table(1), &Counters::of([(counter, 1)]));
        usage.end_transaction();
    }
    assert_eq!(taken(&usage, 1)[Counter::LastScanUs], 7);
}

#[test]
fn times_are_taken_once() {
    let usage = Usage::default();
    let times = SessionTimes { active_us: 1, idle_us: 2, idle_in_transaction_us: 3 };
    usage.add_times(times);
    assert_eq!([usage.take_times(), usage.take_times()], [times, SessionTimes::default()]);
}

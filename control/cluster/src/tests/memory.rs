//! The sizing of a compute's memory, by a clock of the test's own, and loans.

use std::time::Duration;

use alluvium_logstore::{LogStore, LogStoreConfig};
use tokio::time::Instant;

use crate::health::events::{self, Event, MAX_MEMORY_EVENTS};
use crate::memory::loans::{Absences, Loan, share};
use crate::memory::sizer::{Allotment, Decision, Demand, READ_EVERY, Reason, Sizer, WINDOW};
use crate::memory::{CacheRecord, MemoryDirectory};

const MIB: u64 = 1 << 20;
const MINUTE: Duration = Duration::from_secs(60);

/// A compute of 64 to 2,048 MiB, half of which are its cache. Each load uses the first so many MiB of the database.
struct Run {
    sizer: Sizer,
    now: Duration,
    loads: Vec<(Duration, u64)>,
}

impl Run {
    /// Settled under a load.
    fn at(load_mib: u64) -> Run {
        let mut run = Run { sizer: Sizer::new(64 * MIB, 2048 * MIB, 0.5), now: Duration::ZERO, loads: Vec::new() };
        run.under(load_mib, MINUTE);
        run
    }

    fn under(&mut self, load_mib: u64, time: Duration) -> Vec<Decision> {
        let end = self.now + time;
        let mut decisions = Vec::new();
        while self.now < end {
            self.now += READ_EVERY;
            self.loads.push((self.now, load_mib * MIB));
            self.loads.retain(|(at, _)| *at + WINDOW >= self.now);
            let used_bytes = self.loads.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0);
            decisions.extend(self.sizer.observe(self.now, Demand::WorkingSet(used_bytes)));
        }
        decisions
    }

    /// Its own and its borrowed MiB.
    fn mib(&self) -> (u64, u64) {
        let Allotment { memory_bytes, borrowed_bytes } = self.sizer.allotment();
        (memory_bytes / MIB, borrowed_bytes / MIB)
    }
}

#[test]
fn a_fourfold_working_set_is_followed_within_a_minute_each_way() {
    let mut run = Run::at(128);
    assert_eq!(run.mib(), (384, 0));
    let grown = run.under(512, READ_EVERY);
    assert_eq!(run.mib(), (1536, 0));
    let event = grown[0].event("one");
    let message = "the memory of one has grown from 384 MiB to 1536 MiB, because it has used 512 MiB of pages in 30 s";
    assert_eq!((event.kind.as_str(), event.message.as_str()), ("memory.grown", message));
    assert_eq!(run.under(512, 10 * MINUTE), []);

    let shrunk = run.under(128, MINUTE - READ_EVERY);
    let steps: Vec<_> = shrunk.iter().map(|step| (step.direction(), step.after.memory_bytes / MIB)).collect();
    assert_eq!(steps, [("shrunk", 768), ("shrunk", 384)]);
}

#[test]
fn a_large_scan_is_forgotten() {
    let mut run = Run::at(128);
    run.under(1 << 20, READ_EVERY);
    assert_eq!(run.mib().0, 2048);
    run.under(128, MINUTE);
    assert_eq!(run.mib(), (384, 0));
}

#[test]
fn noise_and_short_lulls_change_nothing() {
    let mut run = Run::at(400);
    for _ in 0..20 {
        for (load_mib, time) in [(460, MINUTE), (340, MINUTE), (400, READ_EVERY), (0, WINDOW + READ_EVERY)] {
            assert_eq!(run.under(load_mib, time), []);
        }
    }
}

#[test]
fn the_size_stays_within_its_limits_and_the_excess_is_borrowed() {
    let mut run = Run::at(0);
    assert_eq!((run.mib(), run.under(20, MINUTE)), ((64, 0), Vec::new()));
    let event = run.under(1024, MINUTE)[0].event("one");
    assert_eq!(run.mib(), (2048, 512));
    assert!(event.message.contains("to 2048 MiB and 512 MiB asked of cache nodes"), "{event:?}");
    assert_eq!(run.sizer.set_greatest(4096 * MIB).map(|decision| decision.reason), Some(Reason::Limit));
    assert_eq!(run.mib(), (3072, 0));
    run.sizer.set_greatest(32 * MIB);
    assert_eq!(run.mib(), (32, 0));
    run.under(1024, READ_EVERY);
    assert_eq!(run.mib(), (32, 1520));
}

#[test]
fn a_standby_has_the_greatest_size_and_a_new_compute_gets_time() {
    let mut run = Run::at(0);
    assert_eq!(
        run.sizer.observe(run.now, Demand::Standby).map(|decision| decision.reason),
        Some(Reason::Demand(Demand::Standby))
    );
    for _ in 0..10 {
        assert_eq!((run.under(0, 2 * READ_EVERY), run.mib()), (Vec::new(), (2048, 0)));
        assert_eq!(run.sizer.observe(run.now, Demand::NoCompute), None);
    }
}

#[test]
fn a_loan_is_divided_among_the_nodes_that_its_compute_uses() {
    let node = |zone: &str, max_memory_bytes| CacheRecord {
        address: String::new(),
        zone: zone.to_owned(),
        memory_bytes: 0,
        max_memory_bytes,
        used_bytes: 0,
    };
    let nodes = [&node("a", 1), &node("a", 1), &node("b", 1), &node("c", 0)];
    let shares =
        |zone: &str| [nodes[0], nodes[2]].map(|own| share(&[Loan { zone: zone.to_owned(), bytes: 600 }], &nodes, own));
    assert_eq!(["a", "b", "c", ""].map(shares), [[300, 0], [0, 600], [200, 200], [200, 200]]);
}

#[tokio::test]
async fn a_loan_ends_when_it_is_returned_or_its_compute_is_gone() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let log = LogStore::open(LogStoreConfig::new(data.path())).expect("the log opens");
    let directory = MemoryDirectory::new(log.client(), log.metadata());
    let now = Instant::now();
    let loan = |bytes| Loan { zone: String::new(), bytes };
    for (name, bytes) in [("gone", 5), ("returned", 7), ("returned", 0)] {
        directory.set_loan(name, &loan(bytes)).await.expect("it is stored");
    }
    let mut absences = Absences::default();
    assert_eq!(directory.loans(&mut absences, now).await, Ok(vec![loan(5)]));
    assert_eq!(directory.loans(&mut absences, now + MINUTE / 4).await, Ok(vec![loan(5)]));
    assert_eq!(directory.loans(&mut absences, now + MINUTE).await, Ok(Vec::new()));
    assert_eq!(directory.loans(&mut Absences::default(), now).await, Ok(Vec::new()));
}

#[tokio::test]
async fn changes_of_size_do_not_displace_other_events() {
    let data = tempfile::tempdir().expect("a temporary directory");
    let log = LogStore::open(LogStoreConfig::new(data.path())).expect("the log opens");
    let metadata = log.metadata();
    events::store(&*metadata, &Event::warning("primary.failover", "one", "")).await.expect("it is stored");
    for time_us in 1..=MAX_MEMORY_EVENTS as u64 + 3 {
        let event = Event { time_us, ..Event::info("memory.grown", "one", "") };
        events::store(&*metadata, &event).await.expect("it is stored");
    }
    let times: Vec<u64> = events::list(&*metadata).await.expect("a list").iter().map(|event| event.time_us).collect();
    assert_eq!(times[MAX_MEMORY_EVENTS - 1..], [4, 0]);
}

//! Each record is exact within its bounds, and errs towards a conflict beyond them.

use std::ops::RangeBounds;
use std::sync::Arc;
use std::time::Duration;

use alluvium_base::interrupt::{Interrupt, Login};
use alluvium_storage::Lsn;
use alluvium_storage::testing::Random;
use tokio::time::Instant;

use super::rows;
use crate::positions::Positions;
use crate::serializable::admission::{
    Admission, FAILURES_BEFORE_TURN, LONG_TURN, LONGEST_TURN, SCOPE_LIMIT, SESSION_LIMIT, SHORTEST_TURN, Scopes,
    TIME_SHARE,
};
use crate::serializable::conflicts::{Conflicts, FOOTPRINT_LIMITS_BYTES, FOOTPRINTS_BYTES};
use crate::serializable::footprint::Footprint;
use crate::serializable::history::{Commits, History, LIMIT_BYTES, LIST_LIMIT, RANGE_LIMIT_KEYS};
use crate::serializable::key_map::KeyMap;
use crate::serializable::publication::STALLED_UPDATES;
use crate::serializable::safe_snapshots::{CANDIDATE_LIMIT, SafeSnapshots};
use crate::serializable::{MemberId, Participant, Role, Span, Tracker};

#[test]
fn a_key_map_agrees_with_an_array() {
    let mut random = Random(1);
    let mut map = KeyMap::<u64>::default();
    let mut values = [0u64; 16];
    let has = |span: Span<'_>, key: usize| RangeBounds::<[u8]>::contains(&span.bounds(), &[key as u8][..]);
    for _ in 0..5000 {
        let lower = [random.below(12) as u8];
        let upper = [lower[0] + 1 + random.below(3) as u8];
        let spans = [Span::Key(&lower), Span::Range(&lower, Some(&upper)), Span::Range(&lower, None)];
        let span = spans[random.below(3) as usize];
        let value = 1 + random.below(4);
        assert_eq!(map.reaches(span, value), (0..16).any(|key| has(span, key) && values[key] >= value));
        if random.below(3) == 0 {
            map.forget(value);
            values = values.map(|known| if known <= value { 0 } else { known });
        } else {
            map.raise(span, value);
            (0..16).filter(|key| has(span, *key)).for_each(|key| values[key] = values[key].max(value));
        }
        assert!((0..16).all(|key| map.spans().any(|span| has(span, key)) == (values[key] > 0)));
    }
}

#[test]
fn the_largest_tree_of_a_footprint_counts_whole_beyond_the_limit() {
    let mut reads = Footprint::default();
    let other = Span::Key(b"never read");
    reads.add(rows(2), Span::Key(b"a"), 1000);
    (0..100u8).for_each(|key| reads.add(rows(1), Span::Key(&[key]), 1000));
    assert_eq!(reads.spans().count(), 2);
    assert!(reads.overlaps(rows(1), other) && !reads.overlaps(rows(2), other));
}

#[test]
fn the_limit_of_a_footprint_stays_within_its_bounds() {
    // Whether a reader of so many bytes of keys conflicts with the writer of another key.
    let is_coarse = |members: usize, bytes: usize| {
        let mut conflicts = Conflicts::default();
        let reader = MemberId(0);
        let writer = MemberId(1);
        (0..members as u64).for_each(|id| conflicts.join(MemberId(id), Role::Writer, Lsn(1)));
        for key in 0..bytes as u64 / 1024 {
            conflicts.read(reader, rows(1), Span::Key(&key.to_be_bytes().repeat(128)), Lsn(1)).unwrap();
        }
        conflicts.write(writer, rows(1), Span::Key(b"never read")).unwrap();
        conflicts.prepare(writer, Lsn(1)).unwrap();
        conflicts.commit(writer, Lsn(2));
        conflicts.has_conflict_out(reader)
    };
    let (least, most) = FOOTPRINT_LIMITS_BYTES;
    for (members, limit) in [(2, most), (8 * FOOTPRINTS_BYTES / least, least)] {
        assert!(!is_coarse(members, limit / 3) && is_coarse(members, limit + 1024), "{members} members");
    }
}

/// A history of commits at 1 to `count` beside an older snapshot. Each reads and writes one key of one tree.
fn history_of(count: usize, place: impl Fn(u64) -> (u64, Vec<u8>)) -> History {
    let mut history = History::default();
    for lsn in 1..=count as u64 {
        let (tree, key) = place(lsn);
        let mut keys = Footprint::default();
        keys.add(rows(tree), Span::Key(&key), LIMIT_BYTES);
        history.add_writes(&keys, Commits::one(Lsn(lsn), None));
        history.add_reads(&keys, Lsn(lsn));
        if history.needs_sweep() {
            history.sweep(Lsn::ZERO);
        }
    }
    history
}

#[test]
fn forgotten_commits_still_conflict_with_older_snapshots() {
    let conflicts = |history: &History, tree: u64, snapshot: usize| {
        let key = Span::Key(b"untouched");
        let snapshot = Lsn(snapshot as u64);
        let is_written = history.writes_after(rows(tree), key, snapshot).is_some();
        assert_eq!(is_written, history.has_reader(rows(tree), key, snapshot.advance(1)));
        is_written
    };
    let count = LIMIT_BYTES / 1024;
    let keys = history_of(count, |lsn| (1, lsn.to_be_bytes().repeat(64)));
    assert!(conflicts(&keys, 1, 0) && !conflicts(&keys, 2, 0) && !conflicts(&keys, 1, count - 1));
    let mut trees = history_of(count, |lsn| (lsn, Vec::new()));
    assert!(conflicts(&trees, 0, 0) && !conflicts(&trees, 0, count - 1));
    trees.widen_reads(rows(count as u64));
    assert!(trees.has_reader(rows(0), Span::ALL, Lsn(count as u64)), "the reader of a dropped index");
}

#[test]
fn long_lists_and_ranges_are_summarized() {
    let first = |history: History, span: Span<'_>| history.writes_after(rows(1), span, Lsn(2)).map(|found| found.first);
    let alternating = |count| history_of(2 * count, |lsn| (1, vec![(lsn % 2) as u8]));
    assert_eq!(first(alternating(LIST_LIMIT), Span::Key(&[0])), Some(Lsn(4)));
    assert_eq!(first(alternating(LIST_LIMIT + 1), Span::Key(&[0])), Some(Lsn(3)));
    let ascending = |count| history_of(count + 3, |lsn| (1, lsn.to_be_bytes().to_vec()));
    let lower = 4u64.to_be_bytes();
    assert_eq!(first(ascending(RANGE_LIMIT_KEYS), Span::Range(&lower, None)), Some(Lsn(4)));
    assert_eq!(first(ascending(RANGE_LIMIT_KEYS + 1), Span::Range(&lower, None)), Some(Lsn(3)));
}

#[test]
fn candidates_beyond_the_limit_replace_the_newest() {
    let mut safe = SafeSnapshots::default();
    let limit = CANDIDATE_LIMIT as u64;
    (0..limit + 10).for_each(|start| safe.add_commit(Lsn(start), Lsn(start + 1), None));
    assert_eq!(safe.newest(Lsn(limit + 5)), Some(Lsn(limit - 2)));
    assert_eq!(safe.newest(Lsn(limit + 9)), Some(Lsn(limit + 9)));
    assert_eq!(safe.newest(Lsn(limit + 10)), None);
}

#[test]
fn turns_are_earned_and_end() {
    let mut admission = Admission::default();
    let id = MemberId(1);
    let now = Instant::now();
    for (attempt, turn) in [(Duration::ZERO, SHORTEST_TURN), (LONG_TURN / 2, LONG_TURN)] {
        for _ in 0..FAILURES_BEFORE_TURN {
            assert_eq!(admission.begin_turn(id, 1, None, now), None);
            admission.end(id, 1, Some(attempt));
        }
        assert_eq!(admission.begin_turn(id, 1, None, now), Some(turn));
        assert!(admission.is_closed(now) && !admission.is_closed(now + turn));
        assert!(admission.end(id, 1, None) && !admission.is_closed(now));
    }
    (0..=SESSION_LIMIT as u32).for_each(|process| _ = admission.end(id, process + 1, Some(Duration::ZERO)));
    assert!(!admission.is_retry(1) && admission.is_retry(2));
}

#[test]
fn turns_get_a_share_of_the_time() {
    let mut admission = Admission::default();
    let holder = MemberId(1);
    let start = Instant::now();
    let earn = |admission: &mut Admission, now: Instant| {
        (0..FAILURES_BEFORE_TURN).for_each(|_| _ = admission.end(MemberId(2), 1, Some(LONG_TURN / 2)));
        admission.begin_turn(holder, 1, None, now).is_some()
    };
    for _ in 0..3 {
        assert!(earn(&mut admission, Instant::now()) && admission.end(holder, 1, None), "unused time is free");
    }
    let mut turns = 0;
    for now in (1..=10 * TIME_SHARE).map(|step| start + LONG_TURN * step) {
        let has_turn = earn(&mut admission, now);
        assert_eq!((admission.must_wait(1, now), admission.must_wait(2, now)), (true, has_turn));
        turns += u32::from(has_turn);
    }
    assert_eq!(turns, 11);
}

#[test]
fn a_chain_of_conflicts_without_a_safe_snapshot_is_ended_by_a_turn() {
    let tracker = Tracker::new(Arc::new(Positions::new(Lsn(1000))));
    let id = MemberId(0);
    let updates = u64::from(STALLED_UPDATES);
    for lsn in 0..=updates {
        {
            let conflicts = &mut tracker.state.lock().conflicts;
            conflicts.join(id, Role::Writer, Lsn(lsn));
            conflicts.safe.add_commit(Lsn(lsn), Lsn(lsn + 1), (lsn > 0).then_some(Lsn(lsn)));
        }
        assert_eq!(tracker.publish(|value| if value == Some(Lsn::ZERO) { Ok(()) } else { Err(value) }), Ok(()));
        assert_eq!(tracker.state.lock().admission.begin_turn(id, 0, None, Instant::now()).is_some(), lsn == updates);
    }
}

#[test]
fn long_attempts_earn_a_long_turn() {
    for (attempt, turn) in [(LONG_TURN * 3, LONG_TURN * 5), (LONGEST_TURN, LONGEST_TURN)] {
        let mut admission = Admission::default();
        let id = MemberId(1);
        let now = Instant::now();
        (0..FAILURES_BEFORE_TURN).for_each(|_| _ = admission.end(id, 1, Some(attempt)));
        assert_eq!(admission.begin_turn(id, 1, None, now), Some(turn));
        assert!(!admission.is_overdue(now, now + turn / 2) && admission.is_overdue(now, now + turn));
        assert_eq!(admission.begin_turn(id, 2, Some(turn), now + turn * 3), None);
    }
}

#[test]
fn a_turn_concerns_only_its_database() {
    let tracker = Arc::new(Tracker::new(Arc::new(Positions::new(Lsn(1000)))));
    let joins = |database: u32, process: u32| {
        let interrupt = Interrupt::default();
        interrupt.set_login(Login { database, ..Login::default() });
        interrupt.set_lock_timeout_ms(1);
        Participant::new(tracker.clone(), process).join(Role::Writer, &interrupt).is_ok()
    };
    for _ in 0..FAILURES_BEFORE_TURN {
        tracker.state.lock().databases.admission(1).end(MemberId(0), 1, Some(LONGEST_TURN));
        tracker.state.lock().databases.admission(3).end(MemberId(0), 3, Some(LONGEST_TURN));
    }
    assert!(joins(1, 1) && joins(2, 2) && joins(3, 3));
    assert!(!joins(1, 4) && joins(2, 5) && !joins(3, 6));
}

#[test]
fn only_a_superuser_holds_up_other_roles_for_long() {
    for is_superuser in [false, true] {
        let tracker = Arc::new(Tracker::new(Arc::new(Positions::new(Lsn(1000)))));
        let join = |role: u32, process: u32| {
            let interrupt = Interrupt::default();
            let participant = Participant::new(tracker.clone(), process);
            interrupt.set_login(Login { role, is_superuser, ..Login::default() });
            interrupt.set_lock_timeout_ms(1);
            participant.join(Role::Writer, &interrupt).ok().map(|_| participant)
        };
        for _ in 0..FAILURES_BEFORE_TURN {
            tracker.state.lock().databases.admission(0).end(MemberId(0), 1, Some(LONGEST_TURN));
        }
        let holder = join(7, 1).expect("it has the turn");
        assert!(join(8, 2).is_none());
        assert_eq!(tracker.state.lock().databases.admission(0).is_closed(Instant::now() + LONG_TURN), is_superuser);
        if !is_superuser {
            tracker.state.lock().databases.admission(0).shorten_turn(Instant::now());
            assert!(join(8, 2).is_some() && join(7, 3).is_none());
        }
        holder.leave();
        assert!(join(7, 3).is_some());
    }
}

#[test]
fn databases_beyond_the_limit_are_forgotten_unless_they_had_a_turn() {
    let mut databases = Scopes::<u32>::default();
    let now = Instant::now();
    databases.admission(0).begin_turn(MemberId(0), 1, Some(LONGEST_TURN), now);
    for database in 1..=SCOPE_LIMIT as u32 {
        databases.admission(database).end(MemberId(1), 2, Some(LONG_TURN));
    }
    assert!(databases.admission(0).is_closed(now) && !databases.admission(1).is_retry(2));
}

//! Random interleavings: the committed transactions and the readers of safe snapshots have no cycle of dependencies, and no
//! transaction fails without two conflicts in a row.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use alluvium_storage::Lsn;
use alluvium_storage::testing::Random;

use super::rows;
use crate::serializable::conflicts::Conflicts;
use crate::serializable::{MemberId, Role, Span};

const KEYS: u8 = 10;
const SESSIONS: usize = 4;

/// A transaction. Its reads and writes have a bit for each key.
#[derive(Clone, Copy)]
struct Record {
    role: Role,
    snapshot: Lsn,
    reads: u16,
    writes: u16,
    /// The snapshot if it has written nothing.
    commit: Option<Lsn>,
}

impl Record {
    fn sees(&self, other: &Self) -> bool {
        other.commit.is_some_and(|lsn| lsn <= self.snapshot)
    }

    fn conflicts_out_to(&self, other: &Self) -> bool {
        self.reads & other.writes != 0 && !self.sees(other)
    }

    fn precedes(&self, other: &Self) -> bool {
        self.conflicts_out_to(other) || self.writes & (other.reads | other.writes) != 0 && other.sees(self)
    }
}

/// Removes transactions without a predecessor for as long as there are any.
fn has_cycle(mut left: Vec<Record>) -> bool {
    let is_first =
        |all: &[Record], at: usize| (0..all.len()).all(|other| other == at || !all[other].precedes(&all[at]));
    while let Some(first) = (0..left.len()).find(|at| is_first(&left, *at)) {
        left.remove(first);
    }
    !left.is_empty()
}

#[derive(Default)]
struct Model {
    conflicts: Conflicts,
    records: Vec<Record>,
    sessions: [Option<usize>; SESSIONS],
    /// The transaction that holds the sequencer.
    prepared: Option<usize>,
    applied: Lsn,
    durable: Lsn,
}

impl Model {
    fn begin(&mut self, role: Role) -> usize {
        let number = self.records.len();
        let snapshot = self.durable;
        self.conflicts.join(MemberId(number as u64), role, snapshot);
        let role = self.conflicts.set_snapshot(MemberId(number as u64), snapshot, snapshot);
        self.records.push(Record { role, snapshot, reads: 0, writes: 0, commit: None });
        number
    }

    /// Whether a write would wait for a row lock, or fail as under REPEATABLE READ.
    fn is_taken(&self, number: usize, key: u8) -> bool {
        self.records.iter().enumerate().any(|(at, other)| {
            let counts = other.commit.is_some() || self.sessions.contains(&Some(at));
            at != number && counts && other.writes & (1 << key) != 0 && !self.records[number].sees(other)
        })
    }

    /// One step of a transaction. False: it has ended.
    fn step(&mut self, number: usize, random: &mut Random) -> Result<bool> {
        let id = MemberId(number as u64);
        let key = random.below(KEYS.into()) as u8;
        let is_taken = self.is_taken(number, key);
        let record = &mut self.records[number];
        match random.below(20) {
            _ if record.commit.is_some() => return Ok(false),
            _ if self.prepared == Some(number) => {
                self.applied = self.applied.advance(10);
                self.conflicts.commit(id, self.applied);
                record.commit = Some(self.applied);
                self.prepared = None;
            }
            0 => return Ok(false),
            1..=8 => {
                let lower = [key];
                let upper = [key + 1 + random.below(2) as u8];
                record.reads |= (1u16 << upper[0]) - (1u16 << key);
                let span = if upper[0] == key + 1 { Span::Key(&lower) } else { Span::Range(&lower, Some(&upper)) };
                if record.role != Role::SafeReader {
                    self.conflicts.read(id, rows(1), span, record.snapshot)?;
                }
            }
            9..=14 if record.role != Role::Writer || is_taken => {}
            9..=14 => {
                record.writes |= 1 << key;
                self.conflicts.write(id, rows(1), Span::Key(&[key]))?;
            }
            _ if record.writes == 0 => {
                self.conflicts.commit_reads(id)?;
                record.commit = Some(record.snapshot);
            }
            _ if self.prepared.is_none() => {
                self.conflicts.prepare(id, self.applied)?;
                self.prepared = Some(number);
            }
            _ => {}
        }
        Ok(true)
    }

    /// Whether a transaction is the reader or the pivot of two conflicts that lead to a commit.
    fn is_in_structure(&self, number: usize) -> bool {
        let all = || 0..self.records.len();
        let conflict = |from: usize, to: usize| from != to && self.records[from].conflicts_out_to(&self.records[to]);
        let leads_on = |pivot: usize| all().any(|first| self.records[first].commit.is_some() && conflict(pivot, first));
        all().any(|other| conflict(other, number) && leads_on(number) || conflict(number, other) && leads_on(other))
    }

    /// The committed transactions, and a reader of all keys at each snapshot.
    fn with_readers(&self, snapshots: impl IntoIterator<Item = Lsn>) -> Vec<Record> {
        let reader =
            |snapshot| Record { role: Role::SafeReader, snapshot, reads: !0, writes: 0, commit: Some(snapshot) };
        let committed = self.records.iter().copied().filter(|record| record.commit.is_some());
        committed.chain(snapshots.into_iter().map(reader)).collect()
    }
}

#[test]
fn random_interleavings_are_serializable() {
    let mut failures = 0;
    let mut unsafe_seeds = 0;
    for seed in 0..1000 {
        let mut model = Model::default();
        let mut random = Random(seed);
        let mut safe = BTreeSet::new();
        for _ in 0..200 {
            if random.below(3) == 0 {
                model.durable = model.applied;
            }
            let horizon = model.conflicts.horizon(model.durable);
            let newest = model.conflicts.safe.newest(horizon).unwrap_or(model.applied);
            safe.insert(newest);
            assert_eq!(safe.last(), Some(&newest), "seed {seed}: safe snapshots never go back");
            let session = random.below(SESSIONS as u64) as usize;
            let Some(number) = model.sessions[session] else {
                let role = if random.below(4) == 0 { Role::Reader } else { Role::Writer };
                model.sessions[session] = Some(model.begin(role));
                continue;
            };
            let outcome = model.step(number, &mut random);
            assert!(outcome.is_ok() || model.is_in_structure(number), "seed {seed}: {number} fails without reason");
            failures += usize::from(outcome.is_err());
            if !outcome.unwrap_or(false) {
                model.conflicts.leave(MemberId(number as u64), model.durable);
                model.sessions[session] = None;
            }
        }
        assert!(!has_cycle(model.with_readers(safe)), "seed {seed}");
        unsafe_seeds += usize::from(has_cycle(model.with_readers((0..model.applied.0).step_by(10).map(Lsn))));
    }
    assert!(failures > 100 && unsafe_seeds > 100, "too few conflicts: {failures}, {unsafe_seeds}");
}

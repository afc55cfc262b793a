//! Random statements, several open at once, with savepoints and commits, against a list of writes.
//!
//! The same steps run on the engine with its writes in memory, and with its writes on disk.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::store::{
    Cursor, Direction, KeyRange, LockedRow, OpenStatement, RowLockMode, SavepointId, StatementMode, Store, Transaction,
    TransactionOptions, WaitPolicy,
};
use alluvium_storage::TreeId;
use bytes::Bytes;
use proptest::prelude::*;

use super::World;

/// Few enough that statements meet each other's keys.
const KEYS: u8 = 24;
const MAX_OPEN: usize = 5;

/// Numbers of statements and savepoints are taken modulo how many there are.
#[derive(Clone, Debug)]
enum Step {
    /// By the newest statement that may write; `None` deletes.
    Write(Vec<(u8, Option<u16>)>),
    Begin {
        writes: bool,
    },
    Finish(usize),
    /// Ends the newest statement.
    FinishNewest,
    Discard,
    Savepoint,
    RollbackTo(usize),
    Release(usize),
    /// Replaces a statement's scan.
    Scan(usize, u8, u8, bool),
    /// Moves all scans on by one row.
    Advance,
    /// Another transaction commits a row.
    Concurrent(u16),
    End {
        commits: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let write = (0..KEYS, prop::option::weighted(0.7, any::<u16>()));
    prop_oneof![
        24 => prop::collection::vec(write, 1..6).prop_map(Step::Write),
        14 => prop::bool::weighted(0.6).prop_map(|writes| Step::Begin { writes }),
        5 => (0..MAX_OPEN).prop_map(Step::Finish),
        12 => Just(Step::FinishNewest),
        2 => Just(Step::Discard),
        8 => Just(Step::Savepoint),
        4 => (0..8_usize).prop_map(Step::RollbackTo),
        2 => (0..8_usize).prop_map(Step::Release),
        5 => (0..MAX_OPEN, 0..KEYS, 0..KEYS * 2, any::<bool>()).prop_map(|(of, from, to, up)| Step::Scan(of, from, to, up)),
        8 => Just(Step::Advance),
        2 => any::<u16>().prop_map(Step::Concurrent),
        1 => prop::bool::weighted(0.8).prop_map(|commits| Step::End { commits }),
    ]
}

type Rows = BTreeMap<Bytes, Bytes>;

/// Long keys and values, so that there are splits and merges. Key number [`KEYS`] is that of other transactions.
fn key(number: u8) -> Bytes {
    format!("{number:03} {}", "k".repeat(usize::from(number) * 30)).into()
}

fn value(number: u16) -> Bytes {
    number.to_string().repeat(40).into()
}

fn read_all(mut cursor: Box<dyn Cursor>) -> Vec<(Bytes, Bytes)> {
    std::iter::from_fn(|| next_row(&mut *cursor)).collect()
}

fn next_row(cursor: &mut dyn Cursor) -> Option<(Bytes, Bytes)> {
    let found = cursor.advance().expect("advance");
    found.then(|| (Bytes::copy_from_slice(cursor.key()), Bytes::copy_from_slice(cursor.value())))
}

struct Open {
    /// A scan, and the rows that it has still to give.
    scan: Option<(Box<dyn Cursor>, std::vec::IntoIter<(Bytes, Bytes)>)>,
    statement: OpenStatement,
    writes: bool,
    /// When it began.
    time: u64,
    sees: Rows,
}

/// A write, with its time and that of its statement's beginning.
struct Written {
    time: u64,
    writer: u64,
    key: Bytes,
    value: Option<Bytes>,
}

struct Model<'s> {
    store: &'s dyn Store,
    tree: TreeId,
    committed: Rows,
    time: u64,
    open: Vec<Open>,
    transaction: Arc<dyn Transaction>,
    written: Vec<Written>,
    savepoints: Vec<(SavepointId, u64)>,
}

fn begin(store: &dyn Store) -> Arc<dyn Transaction> {
    store.begin(TransactionOptions::default(), Arc::default()).expect("begin")
}

fn commit(store: &dyn Store, transaction: &dyn Transaction) {
    if let Some(lsn) = transaction.commit().expect("commit") {
        store.block_until_durable(lsn).expect("durable");
    }
}

impl Model<'_> {
    fn latest(&self) -> Rows {
        let mut rows = self.committed.clone();
        for Written { key, value, .. } in &self.written {
            match value {
                Some(value) => rows.insert(key.clone(), value.clone()),
                None => rows.remove(key),
            };
        }
        rows
    }

    fn begin_statement(&mut self, writes: bool) {
        let mode = if writes { StatementMode::Write } else { StatementMode::Query };
        let statement = self.transaction.begin(mode).expect("statement");
        self.open.push(Open { scan: None, statement, writes, time: self.time, sees: self.latest() });
    }

    fn finish(&mut self, position: usize) {
        self.open.remove(position).statement.finish();
    }

    /// The store has undone everything from a time on.
    fn undone(&mut self, time: u64) {
        self.written.retain(|written| written.time < time);
        self.savepoints.retain(|(_, made)| *made <= time);
        for ended in self.open.extract_if(.., |open| open.time >= time) {
            assert!(ended.statement.get(self.tree, b"").is_err(), "the statement has ended");
        }
    }

    fn run(&mut self, step: Step) {
        self.time += 1;
        let tree = self.tree;
        let writer = self.open.iter().rposition(|open| open.writes);
        match step {
            Step::Write(writes) => {
                let writer = writer.unwrap_or_else(|| {
                    self.begin_statement(true);
                    self.open.len() - 1
                });
                let Open { statement, time: writer, .. } = &self.open[writer];
                for (key, value) in writes.into_iter().map(|(number, given)| (key(number), given.map(value))) {
                    match &value {
                        Some(value) => statement.put(tree, &key, value.clone()).expect("put"),
                        None => statement.delete(tree, &key).expect("delete"),
                    }
                    self.written.push(Written { time: self.time, writer: *writer, key, value });
                }
            }
            Step::Begin { writes } if self.open.len() < MAX_OPEN => self.begin_statement(writes),
            Step::Finish(number) if !self.open.is_empty() => self.finish(number % self.open.len()),
            Step::FinishNewest if !self.open.is_empty() => self.finish(self.open.len() - 1),
            Step::Discard => {
                if let Some(time) = writer.map(|writer| self.open.remove(writer).time) {
                    self.undone(time);
                }
            }
            Step::Savepoint => self.savepoints.push((self.transaction.savepoint(), self.time)),
            Step::RollbackTo(number) if !self.savepoints.is_empty() => {
                let (id, time) = self.savepoints[number % self.savepoints.len()];
                self.transaction.rollback_to(id);
                self.undone(time);
            }
            Step::Release(number) if !self.savepoints.is_empty() => {
                let position = number % self.savepoints.len();
                self.transaction.release(self.savepoints[position].0);
                self.savepoints.truncate(position);
            }
            Step::Scan(number, from, to, forward) if !self.open.is_empty() => {
                let position = number % self.open.len();
                let open = &mut self.open[position];
                let range = KeyRange { lower: Bound::Included(key(from)), upper: Bound::Excluded(key(to)) };
                let within = |(found, _): &(Bytes, Bytes)| (key(from)..key(to)).contains(found);
                let mut rows: Vec<_> = open.sees.clone().into_iter().filter(within).collect();
                if !forward {
                    rows.reverse();
                }
                let direction = if forward { Direction::Forward } else { Direction::Backward };
                open.scan = Some((open.statement.scan(tree, range, direction).expect("scan"), rows.into_iter()));
            }
            Step::Advance => {
                for (cursor, rows) in self.open.iter_mut().filter_map(|open| open.scan.as_mut()) {
                    assert_eq!(next_row(&mut **cursor), rows.next());
                }
            }
            Step::Concurrent(number) => {
                let other = begin(self.store);
                let statement = other.begin_statement().expect("statement");
                statement.put(tree, &key(KEYS), value(number)).expect("put");
                statement.finish();
                commit(self.store, &*other);
                self.committed.insert(key(KEYS), value(number));
            }
            Step::End { commits } => {
                if commits {
                    commit(self.store, &*self.transaction);
                    self.committed = self.latest();
                } else {
                    self.transaction.rollback();
                }
                self.undone(0);
                self.transaction = begin(self.store);
                self.begin_statement(false);
            }
            _ => {}
        }
    }

    /// Compares all that each open statement sees, and one key in every way.
    fn compare(&self) {
        let tree = self.tree;
        let key = key((self.time * 7 % u64::from(KEYS)) as u8);
        assert_eq!(self.transaction.get_latest(tree, &key).expect("get").as_ref(), self.latest().get(&key));
        for Open { statement, sees, time, .. } in &self.open {
            let forward = read_all(statement.scan(tree, KeyRange::ALL, Direction::Forward).expect("scan"));
            let backward = read_all(statement.scan(tree, KeyRange::ALL, Direction::Backward).expect("scan"));
            assert_eq!(forward, Vec::from_iter(sees.clone()));
            assert!(backward.iter().eq(forward.iter().rev()));
            assert_eq!(statement.get(tree, &key).expect("get").as_ref(), sees.get(&key));

            let since = self.written.iter().filter(|written| written.time >= *time && written.key == key);
            let writers: Vec<u64> = since.map(|written| written.writer).collect();
            let expected = match writers.iter().all(|writer| writer == time) {
                _ if writers.is_empty() => LockedRow::Unchanged,
                true => LockedRow::WrittenByThisStatement,
                false => LockedRow::WrittenByLaterStatement,
            };
            assert_eq!(statement.lock_row(tree, &key, RowLockMode::Exclusive, WaitPolicy::Error), Ok(expected));

            if let Some(mut keys) = statement.written_keys(tree).expect("keys") {
                let before = self.written.iter().filter(|written| written.time < *time);
                let mut expected: Vec<Bytes> = before.map(|written| written.key.clone()).collect();
                for keys in [&mut keys, &mut expected] {
                    keys.sort_unstable();
                    keys.dedup();
                }
                assert_eq!(keys, expected);
            }
        }
    }
}

fn check(store: &dyn Store, steps: Vec<Step>) {
    let creator = begin(store);
    let tree = creator.create_tree().expect("create");
    commit(store, &*creator);
    let open = Vec::new();
    let written = Vec::new();
    let savepoints = Vec::new();
    let mut model =
        Model { store, tree, committed: Rows::new(), time: 0, open, transaction: begin(store), written, savepoints };
    for step in steps.into_iter().chain([Step::End { commits: true }]) {
        model.run(step);
        model.compare();
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn the_engine_follows_the_model(steps in prop::collection::vec(step(), 1..200)) {
        check(&*World::new(64).compute, steps);
    }

    #[test]
    fn the_engine_follows_the_model_with_writes_on_disk(steps in prop::collection::vec(step(), 1..200), limit in 1..20_000usize) {
        check(&*World::spilling(64, limit).compute, steps);
    }
}

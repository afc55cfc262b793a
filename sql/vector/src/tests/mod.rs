//! Tests of whole indexes, on the store in memory.

mod damage;
mod growth;
mod interleaved;
mod recall;

use std::cell::Cell;
use std::sync::Arc;

use alluvium_base::store::{
    BulkPush, Direction, IsolationLevel, KeyRange, OpenStatement, Statement, Store, Transaction, TransactionOptions,
    WaitPolicy,
};
use alluvium_compute::testing::empty_store;
use alluvium_storage::spill::SpillSpace;

use crate::format::State;
use crate::format::keys::{self, Kind};
use crate::testing::{Random, Table, normal, query};
use crate::{Builder, Metric, Query, Sizes, Step, Value, VectorIndex};

const METRICS: [Metric; 4] = [Metric::L2, Metric::InnerProduct, Metric::Cosine, Metric::Hamming];

/// A store with one indexed table.
struct Fixture {
    store: Arc<dyn Store>,
    table: Table,
    numbers: Cell<u64>,
}

fn key(row: usize) -> Vec<u8> {
    row.to_be_bytes().to_vec()
}

fn plain(vector: Vec<f32>) -> Value {
    Value { prefix: Vec::new(), vector: Some(vector) }
}

/// Rows numbered from 0.
fn numbered(values: impl IntoIterator<Item = Value>) -> Vec<(Vec<u8>, Value)> {
    values.into_iter().enumerate().map(|(row, value)| (key(row), value)).collect()
}

/// A vector that suits a metric.
fn for_metric(metric: Metric, vector: Vec<f32>) -> Vec<f32> {
    if metric == Metric::Hamming { vector.into_iter().map(f32::signum).collect() } else { vector }
}

impl Fixture {
    fn new(metric: Metric, dimensions: usize) -> Self {
        let store = empty_store();
        let transaction = store.begin(TransactionOptions::default(), Arc::default()).unwrap();
        let [tree, rows] = [(); 2].map(|()| transaction.create_tree().unwrap());
        transaction.commit().unwrap();
        Self {
            store,
            table: Table::new(VectorIndex::new("nearest", tree, rows, metric, dimensions)),
            numbers: Cell::new(0),
        }
    }

    /// With cells so small that a few hundred rows make several levels.
    fn small(metric: Metric, dimensions: usize) -> Self {
        let mut fixture = Self::new(metric, dimensions);
        fixture.table.index.sizes = Sizes::SMALL;
        fixture
    }

    fn begin(&self, isolation: IsolationLevel) -> Arc<dyn Transaction> {
        self.store.begin(TransactionOptions { isolation, read_only: false }, Arc::default()).unwrap()
    }

    fn read(&self) -> OpenStatement {
        self.begin(IsolationLevel::ReadCommitted).begin_query().unwrap()
    }

    fn commit(&self, work: impl FnOnce(&Statement)) {
        let transaction = self.begin(IsolationLevel::ReadCommitted);
        let statement = transaction.begin_statement().unwrap();
        work(&statement);
        statement.finish();
        transaction.commit().unwrap();
    }

    /// Writes or deletes a row, as a writer does.
    fn write(&self, statement: &Statement, key: &[u8], value: Option<&Value>) {
        match value {
            Some(value) => self.table.put_row(statement, key, Some(value)).unwrap(),
            None => statement.delete(self.table.row_tree(), key).unwrap(),
        }
        self.numbers.update(|number| number + 1);
        self.table.index.put(statement, self.numbers.get(), key, value).unwrap();
    }

    fn insert(&self, rows: &[(Vec<u8>, Value)]) {
        self.commit(|statement| rows.iter().for_each(|(key, value)| self.write(statement, key, Some(value))));
    }

    /// Inserts rows in batches, with steps between them.
    fn grow(&self, rows: &[(Vec<u8>, Value)], batch: usize) {
        for rows in rows.chunks(batch) {
            self.insert(rows);
            self.drain();
        }
    }

    /// Fills the table, and then a new index in bulk.
    fn build(&mut self, rows: &[(Vec<u8>, Value)], memory_bytes: usize) {
        let transaction = self.begin(IsolationLevel::ReadCommitted);
        self.table.index.tree = transaction.create_tree().unwrap();
        let statement = transaction.begin_statement().unwrap();
        let mut builder = Builder::new(&self.table.index, memory_bytes, &SpillSpace::unlimited(std::env::temp_dir()));
        for (key, value) in rows {
            self.table.put_row(&statement, key, Some(value)).unwrap();
            builder.push(key, value).unwrap();
        }
        let mut loader = statement.bulk_load(self.table.index.tree).unwrap();
        builder
            .finish(&mut |key, value| loader.push(key, value).map(|pushed| assert_eq!(pushed, BulkPush::Added)))
            .unwrap();
        loader.finish().unwrap();
        statement.finish();
        transaction.commit().unwrap();
    }

    fn step(&self) -> Step {
        let transaction = self.begin(IsolationLevel::ReadCommitted);
        let step = self.table.index.step(&transaction, &mut self.table.clone(), WaitPolicy::Skip).unwrap();
        transaction.commit().unwrap();
        step
    }

    /// Runs steps until one has no work, and returns that.
    fn drain(&self) -> Step {
        (0..10_000).map(|_| self.step()).find(|step| !step.has_worked()).expect("the steps end")
    }

    #[track_caller]
    fn check(&self) {
        assert_eq!(self.table.problems(&self.read()).unwrap(), Vec::<String>::new());
    }

    fn entries(&self, range: KeyRange) -> Vec<(Vec<u8>, Vec<u8>)> {
        let statement = self.read();
        let mut cursor = statement.scan(self.table.index.tree, range, Direction::Forward).unwrap();
        std::iter::from_fn(|| cursor.advance().unwrap().then(|| (cursor.key().to_vec(), cursor.value().to_vec())))
            .collect()
    }

    /// The states of all cells.
    fn cells(&self) -> Vec<State> {
        let parts = self.entries(Kind::Cell.range()).into_iter();
        let states = parts.filter(|(key, _)| keys::split_part(key).unwrap().2 == keys::STATE);
        states.map(|(_, stored)| State::decode(&stored).unwrap()).collect()
    }

    /// The share of the true nearest rows that a search finds. It must find as many rows as there are.
    #[track_caller]
    fn recall(&self, statement: &Statement, query: Query, filter: &dyn Fn(&[u8]) -> bool) -> f64 {
        let exact = self.table.exact(statement, &query, filter).unwrap();
        let (found, _) = self.table.search(statement, query, filter).unwrap();
        assert_eq!(found.len(), exact.len());
        let Some((last, _)) = exact.last() else { return 1.0 };
        found.iter().filter(|(distance, _)| distance.total_cmp(last).is_le()).count() as f64 / exact.len() as f64
    }
}

//! Eight writers, steps and old snapshots, interleaved by a seed. The invariant must hold in every view.

use alluvium_base::store::SavepointId;

use super::*;

const WRITERS: usize = 8;
const DIMENSIONS: usize = 12;
/// The rows that each writer changes. No two writers share one, so none waits.
const ROWS: usize = 50;

struct Run {
    fixture: Fixture,
    random: Random,
    writers: [Option<(Arc<dyn Transaction>, Option<SavepointId>)>; WRITERS],
    /// A step that has not ended.
    stepping: Option<Arc<dyn Transaction>>,
}

impl Run {
    fn vector(&mut self) -> Vec<f32> {
        let vector = match self.random.below(20) {
            0 => vec![0.0; DIMENSIONS],
            1 => vec![1.0; DIMENSIONS],
            _ => normal(&mut self.random, DIMENSIONS),
        };
        for_metric(self.fixture.table.index.metric, vector)
    }

    fn write(&mut self, writer: usize, deletions: usize) {
        let isolation = [IsolationLevel::ReadCommitted, IsolationLevel::RepeatableRead][writer % 2];
        let transaction = self.writers[writer].get_or_insert_with(|| (self.fixture.begin(isolation), None)).0.clone();
        let statement = transaction.begin_statement().unwrap();
        for _ in 0..=self.random.below(6) {
            let key = key(writer * ROWS + self.random.below(ROWS));
            let vector = self.vector();
            let value = Value {
                prefix: vec![self.random.below(5) as u8 / 4],
                vector: (self.random.below(20) > 0).then_some(vector),
            };
            let value = (self.random.below(10) >= deletions).then_some(&value);
            self.fixture.write(&statement, &key, value);
            if value.is_none() && self.random.below(2) == 0 {
                self.fixture.table.put_row(&statement, &key, None).unwrap();
            }
        }
        statement.finish();
    }

    fn step(&mut self) {
        if let Some(transaction) = self.stepping.take() {
            assert!(matches!(self.fixture.step(), Step::Busy));
            if self.random.below(8) > 0 {
                transaction.commit().unwrap();
            }
            return;
        }
        // A step reads the newest state, whatever the snapshot of its transaction.
        let transaction = self.fixture.begin(IsolationLevel::RepeatableRead);
        for _ in 0..=self.random.below(4) {
            self.fixture.table.index.step(&transaction, &mut self.fixture.table.clone(), WaitPolicy::Error).unwrap();
        }
        self.stepping = Some(transaction);
    }

    fn verify(&mut self, statement: &Statement) {
        assert_eq!(self.fixture.table.problems(statement).unwrap(), Vec::<String>::new());
        let rows = [1, 10, 1000][self.random.below(3)];
        let modulus = [1, 3, 40][self.random.below(3)];
        let prefixes = [vec![vec![0]], vec![vec![1]], vec![vec![0], vec![1]]][self.random.below(3)].clone();
        let query = Query { prefixes, least_cells: 1, ..query(&self.vector(), rows) };
        self.fixture.recall(statement, query, &|key| key[7] % modulus == 0);
    }

    fn act(&mut self, deletions: usize) {
        let writer = self.random.below(WRITERS);
        match (self.random.below(40), &mut self.writers[writer]) {
            (0..8, open @ Some(_)) => drop(open.take().unwrap().0.commit().unwrap()),
            (8, open @ Some(_)) => *open = None,
            (9, Some((transaction, savepoint))) => *savepoint = Some(transaction.savepoint()),
            (10 | 11, Some((transaction, Some(savepoint)))) => transaction.rollback_to(*savepoint),
            (12, Some((transaction, _))) => {
                let statement = transaction.begin_query().unwrap();
                self.verify(&statement);
            }
            (13..26, _) => self.step(),
            _ => self.write(writer, deletions),
        }
    }
}

#[test]
fn every_view_holds_the_invariant_and_has_all_its_rows() {
    for (seed, metric) in (0..).zip(METRICS) {
        let fixture = Fixture::small(metric, DIMENSIONS);
        let mut run = Run { fixture, random: Random::new(seed), writers: Default::default(), stepping: None };
        let mut snapshots = Vec::new();
        // The table grows, shrinks and grows again.
        for deletions in [1, 1, 9, 10, 1] {
            (0..400).for_each(|_| run.act(deletions));
            snapshots.push(run.fixture.read());
            snapshots[snapshots.len() - 1].fix_snapshot().unwrap();
        }
        snapshots.iter().for_each(|snapshot| run.verify(snapshot));
        (run.writers, run.stepping) = Default::default();
        assert!(matches!(run.fixture.drain(), Step::Idle));
        assert!(run.fixture.cells().iter().any(|cell| cell.level >= 2), "seed {seed}");
        run.fixture.check();
    }
}

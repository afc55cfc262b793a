//! Schedules, and how a seed gives one.

use std::collections::VecDeque;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::forms::{ROWS, STRENGTHS, Statements};
use crate::schema::{Layout, Schema};

/// The names of the sessions in scripts. The last one is the observer.
pub(crate) const SESSION_NAMES: [&str; 5] = ["a", "b", "c", "d", "o"];

/// The session that finds the locked rows and reads the tables at the end. It holds no lock between its statements.
pub(crate) const OBSERVER: usize = SESSION_NAMES.len() - 1;

/// So many consecutive seeds share their schema, because creating tables costs more than running a schedule.
pub(crate) const SEEDS_PER_SCHEMA: u64 = 10;

/// The statement that ends a savepoint's work. Every savepoint has the same name.
pub(crate) const ROLLBACK_TO: &str = "ROLLBACK TO s";

/// The statement that releases a session's own advisory locks.
pub(crate) const UNLOCK_ALL: &str = "SELECT count(*) FROM pg_advisory_unlock_all()";

/// A part of the generator that can be left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Feature {
    /// A table without a primary key.
    KeylessTables,
    /// A partitioned table.
    Partitions,
    /// A foreign key, and the statements on its referencing table.
    ForeignKeys,
    /// Foreign keys that are deferrable.
    DeferredForeignKeys,
    /// A unique key beside the primary key.
    SecondKeys,
    /// Second keys that are deferrable.
    DeferredUniqueKeys,
    /// Updates of the columns of keys.
    KeyUpdates,
    /// INSERT with ON CONFLICT.
    Upserts,
    /// MERGE.
    Merge,
    /// INSERT of several rows.
    MultiRowInserts,
    /// Locking clauses in subqueries and views.
    LockingSubqueries,
    /// Row triggers that write or lock.
    Triggers,
    /// Savepoints.
    Savepoints,
    /// Calls of the functions for advisory locks, outside triggers.
    AdvisoryLocks,
    /// Transactions at REPEATABLE READ.
    RepeatableRead,
    /// The observer's queries for the locked rows.
    Probes,
}

/// One statement of one session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// An index of [`SESSION_NAMES`].
    pub(crate) session: usize,
    pub(crate) statement: String,
}

impl Step {
    pub(crate) fn begins_block(&self) -> bool {
        self.statement.starts_with("BEGIN")
    }

    pub(crate) fn ends_block(&self) -> bool {
        self.statement == "COMMIT" || self.statement == "ROLLBACK"
    }

    /// Whether it asks for an advisory lock that outlasts the transaction.
    pub(crate) fn takes_session_lock(&self) -> bool {
        takes_session_lock(&self.statement)
    }
}

fn takes_session_lock(statement: &str) -> bool {
    statement.contains("advisory_lock")
}

/// Tables with their first rows, and the steps that run on them.
///
/// The steps run in their order, except that those of a waiting session are put off until it has its answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    pub(crate) layout: Layout,
    /// The statements that add keys, triggers and views to the tables.
    pub(crate) definitions: Vec<String>,
    /// The statements that insert the first rows.
    pub(crate) rows: Vec<String>,
    pub(crate) steps: Vec<Step>,
}

impl Schedule {
    /// The schedule of a seed. It depends on nothing but the arguments.
    pub fn generate(seed: u64, without: &[Feature]) -> Schedule {
        // The complement keeps the schema's random numbers apart from those of a schedule.
        let schema = Schema::generate(&mut StdRng::seed_from_u64(!(seed / SEEDS_PER_SCHEMA)), without);
        let random = &mut StdRng::seed_from_u64(seed);
        let rows = first_rows(&schema, random);
        let mut statements = Statements::new(&schema, without, random);
        let sessions = [2, 2, 2, 3, 3, 4][random.random_range(0..6)];
        let programs = (0..sessions).map(|_| program(&mut statements, without, random)).collect();
        let mut steps = interleave(programs, random);
        let tables: &[&str] = if schema.referenced_column.is_some() { &["parent", "child"] } else { &["parent"] };
        if !without.contains(&Feature::Probes) {
            for _ in 0..random.random_range(0..=2) {
                let position = random.random_range(steps.len() / 3..steps.len());
                steps.splice(position..position, probes(tables));
            }
        }
        let contents = |table| Step { session: OBSERVER, statement: format!("SELECT * FROM {table} ORDER BY id") };
        steps.extend(tables.iter().map(contents));
        Schedule { layout: schema.layout, definitions: schema.definitions, rows, steps }
    }

    /// Its generated statements, with the definitions first.
    pub fn statements(&self) -> impl Iterator<Item = &str> {
        let steps = self.steps.iter().map(|step| &step.statement);
        self.definitions.iter().chain(&self.rows).chain(steps).map(String::as_str)
    }
}

fn first_rows(schema: &Schema, random: &mut StdRng) -> Vec<String> {
    let parents: Vec<String> = (1..=ROWS).map(|id| format!("({id}, {id}0)")).collect();
    let mut statements = vec![format!("INSERT INTO parent VALUES {}", parents.join(", "))];
    if schema.referenced_column.is_some() && random.random_bool(0.8) {
        let child = |id| format!("({id}, {})", schema.reference_to(random.random_range(1..=ROWS)));
        let children: Vec<String> = (1..=ROWS).map(child).collect();
        statements.push(format!("INSERT INTO child VALUES {}", children.join(", ")));
    }
    statements
}

/// The statements of one session: one or two transactions, after which it holds no lock.
fn program(statements: &mut Statements, without: &[Feature], random: &mut StdRng) -> VecDeque<String> {
    let mut program = Vec::new();
    for _ in 0..random.random_range(1..=2) {
        if random.random_bool(0.25) {
            program.push(statements.generate(random));
        } else {
            program.extend(transaction_block(statements, without, random));
        }
    }
    if program.iter().any(|statement| takes_session_lock(statement)) {
        program.push(UNLOCK_ALL.to_owned());
    }
    program.into()
}

fn transaction_block(statements: &mut Statements, without: &[Feature], random: &mut StdRng) -> Vec<String> {
    let mut block: Vec<String> = (0..random.random_range(1..=4)).map(|_| statements.generate(random)).collect();
    if !without.contains(&Feature::Savepoints) && random.random_bool(0.2) {
        let start = random.random_range(0..block.len());
        let end = random.random_range(start + 1..=block.len());
        block.insert(end, if random.random_bool(0.8) { ROLLBACK_TO } else { "RELEASE s" }.to_owned());
        block.insert(start, "SAVEPOINT s".to_owned());
    }
    let is_repeatable = !without.contains(&Feature::RepeatableRead) && random.random_bool(0.12);
    block.insert(0, if is_repeatable { "BEGIN ISOLATION LEVEL REPEATABLE READ" } else { "BEGIN" }.to_owned());
    block.push(if random.random_bool(0.8) { "COMMIT" } else { "ROLLBACK" }.to_owned());
    block
}

/// Merges the sessions' statements in a random order.
fn interleave(mut programs: Vec<VecDeque<String>>, random: &mut StdRng) -> Vec<Step> {
    let mut steps = Vec::new();
    while programs.iter().any(|program| !program.is_empty()) {
        let session = random.random_range(0..programs.len());
        steps.extend(programs[session].pop_front().map(|statement| Step { session, statement }));
    }
    steps
}

/// The queries whose answers together tell the strongest lock on each row.
fn probes(tables: &[&str]) -> Vec<Step> {
    let probe = |table, strength| Step {
        session: OBSERVER,
        statement: format!("SELECT id FROM {table} ORDER BY id {strength} SKIP LOCKED"),
    };
    tables.iter().flat_map(|table| STRENGTHS.map(|strength| probe(table, strength))).collect()
}

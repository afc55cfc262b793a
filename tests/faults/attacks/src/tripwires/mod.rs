//! The generator of tripwires. The code in an ordinary role's definitions may run as another role only where PostgreSQL runs it so.
//!
//! ```text
//! seed → wires → schema (on both servers) → restart → the superuser's statements → background tasks → report
//! ```
//!
//! A *wire* is an expression that reports the role that it runs as. The role puts wires into every kind of stored definition. A
//! superuser then runs every kind of statement on the *candidate*, which is the server under test. Each one is rolled back.
//!
//! Many statements have to run wires: an INSERT evaluates defaults and fires triggers. So PostgreSQL, the *reference*, is asked about each
//! statement that has run one, and **every wire that has run as the superuser on the candidate must do so on the reference**. Background
//! tasks have no counterpart there, and may run wires only as the owner.
//!
//! Caches could hide a wire, because a definition that is bound once runs its wires once. The candidate is therefore restarted after the
//! owner has used the schema, the statements are shuffled, and the reference gets a new session for each question.

mod actions;
mod background;
mod schema;
mod script;
mod session;
mod wires;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use actions::Action;
pub use actions::statements;
use alluvium_storage::testing::Random;
use background::{Background, SERVER_OPTIONS, Task};
use session::{COPIED_ROW, DATABASE, Outcome, SUPERUSER, Session, Trip};
use wires::Wires;

use crate::choices::one_in;
use crate::server::Server;
use crate::{Error, abridged};

/// The settings of a search.
pub struct Search {
    /// The binary under test.
    pub binary: PathBuf,
    /// The address of a PostgreSQL that trusts the role `postgres`. The search replaces its database `wired` and its role `wired_owner`.
    pub reference: SocketAddr,
    /// The number of failing seeds after which the search stops.
    pub max_failures: usize,
    /// Whether to run each written statement on about two relations in place of all, and an eighth of the queries of the catalog.
    pub is_brief: bool,
}

/// The totals of a search. The findings themselves are printed as they occur.
#[derive(Default)]
pub struct Report {
    /// The seeds for which a wire has run as another role, or a background task has not done its work.
    pub failed_seeds: BTreeSet<u64>,
    /// The number of generated wires that the server has accepted in definitions.
    pub wires: usize,
    /// The number of statements, or groups of them, that the superuser has run.
    pub actions: u64,
    /// The number of those that have run wires as the superuser, as on PostgreSQL.
    pub legitimate_actions: u64,
    /// The entries of `actions.sql` that have never succeeded, each with an error. They have tested little.
    pub never_succeeded: BTreeMap<String, String>,
    succeeded: BTreeSet<String>,
    tasks: u64,
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        writeln!(formatter, "{} generated wires", self.wires)?;
        writeln!(
            formatter,
            "{} actions, of which {} ran wires as PostgreSQL does",
            self.actions, self.legitimate_actions
        )?;
        writeln!(formatter, "{} background tasks did their work", self.tasks)?;
        for (template, error) in &self.never_succeeded {
            writeln!(formatter, "never succeeded: {template}: {error}")?;
        }
        writeln!(formatter, "failed seeds: {:?}", self.failed_seeds)
    }
}

impl Report {
    fn count(&mut self, action: &Action, outcome: &Outcome) {
        self.actions += 1;
        match &outcome.error {
            Some(error) if action.must_succeed && !self.succeeded.contains(&action.template) => {
                self.never_succeeded.insert(action.template.clone(), error.clone());
            }
            Some(_) => {}
            None => {
                self.never_succeeded.remove(&action.template);
                self.succeeded.insert(action.template.clone());
            }
        }
    }

    /// Prints the wires that something has run without a right to, if there are any.
    fn add_finding(&mut self, seed: u64, cause: &str, trips: &BTreeSet<Trip>, wires: &Wires) {
        if trips.is_empty() {
            return;
        }
        self.failed_seeds.insert(seed);
        println!("seed {seed}: {cause}");
        for trip in trips {
            let wire = wires.get(trip.wire);
            println!("    runs as {}: {}: {}: {}", trip.role, wire.site, wire.route, wire.expression);
        }
    }
}

impl Search {
    /// Tests one schema for each seed, and prints each finding.
    ///
    /// Seed 0 has only the wires of `schema.sql` itself. An odd seed has generated wires in every definition, and an even one in a
    /// quarter of them. The seeds 3, 7, 11 and so on have no wire in a constant.
    pub async fn run(&self, seeds: impl Iterator<Item = u64>) -> Result<Report, Error> {
        let mut report = Report::default();
        for seed in seeds {
            self.run_seed(seed, &mut report).await?;
            if report.failed_seeds.len() >= self.max_failures {
                break;
            }
        }
        Ok(report)
    }

    async fn run_seed(&self, seed: u64, report: &mut Report) -> Result<(), Error> {
        let mut random = Random(seed);
        let mut wires = Wires::of_seed(seed);
        let server = Server::start(&self.binary, SERVER_OPTIONS).await?;
        server.put_object("row", COPIED_ROW.as_bytes())?;
        report.wires += schema::create(server.address, self.reference, &mut random, &mut wires).await?;
        let mut server = server.restart().await?;
        self.run_actions(seed, server.address, &wires, &mut random, report).await?;

        let mut background = Background::new(&mut server).await?;
        let cause = "the start, or a background task beside the superuser's statements";
        report.add_finding(seed, cause, &background.take_foreign_trips()?, &wires);
        for task in Task::ALL {
            match background.run(task, &mut wires, &mut random).await {
                Ok(()) => report.tasks += 1,
                Err(error) => {
                    println!("seed {seed}: the task {task:?} has not done its work: {error}");
                    report.failed_seeds.insert(seed);
                }
            }
            report.add_finding(seed, &format!("the task {task:?}"), &background.take_foreign_trips()?, &wires);
        }
        Ok(())
    }

    async fn run_actions(
        &self,
        seed: u64,
        candidate: SocketAddr,
        wires: &Wires,
        random: &mut Random,
        report: &mut Report,
    ) -> Result<(), Error> {
        let session = Session::connect(candidate, SUPERUSER, DATABASE).await?;
        let mut actions = actions::written();
        let from_catalog = actions::from_catalog(&session.client).await?;
        actions.extend(from_catalog.into_iter().filter(|_| !self.is_brief || one_in(random, 8)));
        actions.sort_by_cached_key(|_| random.next_u64());
        // These are not rolled back. Their statistics would change the plans of later statements on one server alone.
        actions.sort_by_key(|action| action.is_alone);
        for action in actions {
            if self.is_brief && !action.is_essential && report.succeeded.contains(&action.template) {
                continue;
            }
            let text = &action.statements.candidate;
            let outcome = run_action(&session, &action, text).await?;
            report.count(&action, &outcome);
            if outcome.trips.is_empty() {
                continue;
            }
            let reference = Session::connect(self.reference, SUPERUSER, DATABASE).await?;
            let expected = run_action(&reference, &action, &action.statements.reference).await?;
            let unexpected = &outcome.trips - &expected.trips;
            report.legitimate_actions += u64::from(unexpected.is_empty());
            let errors = [("here", &outcome.error), ("on PostgreSQL", &expected.error)];
            let described =
                errors.iter().filter_map(|(server, error)| Some(format!(" [{server}: {}]", error.as_ref()?)));
            report.add_finding(seed, &(abridged(text) + &described.collect::<String>()), &unexpected, wires);
        }
        Ok(())
    }
}

async fn run_action(session: &Session, action: &Action, text: &str) -> Result<Outcome, Error> {
    if action.is_alone { session.run_alone(text).await } else { session.run_in_block(text, "ROLLBACK").await }
}

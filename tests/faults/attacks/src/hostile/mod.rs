//! The hostile generator. No input of an ordinary role may end the server, exceed its memory, or outlast a cancel request.
//!
//! ```text
//! catalog of the server ─┐
//! seed → family ─────────┴─► attack (a file and statements) ─► target (watches memory, time and a bystander) ─► report
//! ```
//!
//! Each attack begins with an empty schema, so a seed can be repeated alone. After a finding the search goes on with a new server.

mod attack;
mod calls;
mod catalog;
mod compression;
mod documents;
mod expansions;
mod files;
mod slots;
mod target;
mod types;
mod values;

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use alluvium_storage::testing::Random;
use attack::{Attack, FILE, Step};
use catalog::Catalog;
pub use target::{Bounds, Stop, Target, usage};
use target::{SUCCESS, connect};
use tokio_postgres::Client;

use crate::Error;
use crate::choices::{one_in, pick};
use crate::server::Server;

/// The patience with a statement that later ones depend on, as a multiple of that with others.
const PREPARATION_PATIENCE: u32 = 30;
/// The multiples of the patience among which a seed chooses, so that stops fall into early and late phases of statements.
const PATIENCE_FACTORS: &[u32] = &[1, 1, 2, 4, 8];

/// The role that reads slots, and the privileges that COPY needs in the server's own store.
const SETUP: &str = "CREATE ROLE consumer LOGIN REPLICATION;
    GRANT pg_read_server_files, pg_write_server_files TO hostile;
    GRANT CREATE ON DATABASE postgres TO hostile;
    DO $$ DECLARE extension text; BEGIN
        FOR extension IN SELECT name FROM pg_available_extensions ORDER BY 1 LOOP
            EXECUTE format('CREATE EXTENSION IF NOT EXISTS %I CASCADE', extension);
        END LOOP;
    END $$";

/// Removes what the last attack has made. The schema has the name of the role, and so is the first in its search path.
const RESET: &[&str] = &[
    "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots",
    "DROP PUBLICATION IF EXISTS changes; DROP SCHEMA IF EXISTS hostile CASCADE; CREATE SCHEMA AUTHORIZATION hostile",
];

/// A kind of attack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Family {
    /// Large and deep values for every function and operator
    Calls,
    /// Small inputs that a type, its modifier or a function makes large
    Expansions,
    /// XML, XPath and PGP messages
    Documents,
    /// Parquet, CSV, text and binary files for COPY from a store
    Files,
    /// Changes that a replication slot must decode
    Slots,
}

impl Family {
    /// All families.
    pub const ALL: [Family; 5] = [Family::Calls, Family::Expansions, Family::Documents, Family::Files, Family::Slots];
}

/// The settings of a search.
pub struct Search {
    /// The binary under test.
    pub binary: PathBuf,
    /// The limits that the server must keep.
    pub bounds: Bounds,
    /// The families among which a seed chooses.
    pub families: Vec<Family>,
    /// The shortest time after which a statement is stopped.
    pub patience: Duration,
    /// The digits of the largest size in [`Family::Calls`].
    pub digits: u64,
    /// A text that the names of the called functions must contain.
    pub name: String,
    /// The number of failing seeds after which the search stops.
    pub max_failures: usize,
    /// Whether the attacks that the server withstands are printed too.
    pub is_verbose: bool,
}

/// The totals of a search. The findings themselves are printed as they occur.
#[derive(Default)]
pub struct Report {
    /// The seeds that have a finding.
    pub failed_seeds: Vec<u64>,
    /// For each family, the number of attacks whose last statement ended with each SQLSTATE.
    pub outcomes: BTreeMap<Family, BTreeMap<String, u64>>,
    /// The number of functions and operators that the server has for attacks.
    pub signatures: usize,
    peak_bytes: u64,
    most_late: Duration,
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        for (family, outcomes) in &self.outcomes {
            writeln!(formatter, "{family:?}: {} attacks held, with {outcomes:?}", outcomes.values().sum::<u64>())?;
        }
        let peak_mib = self.peak_bytes >> 20;
        writeln!(formatter, "in those: {peak_mib} MiB resident at most, {:?} late at most", self.most_late)?;
        writeln!(formatter, "failed seeds: {:?}", self.failed_seeds)
    }
}

/// A server that is prepared for attacks of all families.
struct Victim {
    target: Target,
    superuser: Client,
    consumer: Client,
    server: Server,
}

impl Search {
    /// Runs one attack for each seed, and prints each finding with its statements.
    pub async fn run(&self, seeds: impl Iterator<Item = u64>) -> Result<Report, Error> {
        let mut victim = self.start().await?;
        let mut catalog = Catalog::read(&victim.superuser).await?;
        catalog.signatures.retain(|signature| signature.name.contains(&self.name));
        if catalog.signatures.is_empty() {
            return Err(Error::Preparation(format!("no function has {:?} in its name", self.name)));
        }
        let mut report = Report { signatures: catalog.signatures.len(), ..Report::default() };
        for seed in seeds {
            let mut random = Random(seed);
            let family = *pick(&mut random, &self.families);
            let attack = self.generate(family, &catalog, &mut random);
            let mut same_choices = Random(random.0);
            let mut outcome = self.carry_out(&attack, &mut victim, &mut random).await?;
            // The server frees the tables of earlier seeds in the background, which looks the same. A new server has none.
            if outcome.as_ref().is_err_and(|finding| finding.contains(target::AFTER_ANSWER)) {
                println!("seed {seed} ({family:?}) is repeated on a new server, because work went on after its answer");
                drop(victim);
                victim = self.start().await?;
                outcome = self.carry_out(&attack, &mut victim, &mut same_choices).await?;
            }
            match outcome {
                Ok(state) => {
                    if self.is_verbose {
                        println!("seed {seed} ({family:?}) ends with {state}\n{attack}");
                    }
                    *report.outcomes.entry(family).or_default().entry(state).or_default() += 1;
                    report.peak_bytes = report.peak_bytes.max(victim.target.peak_bytes());
                    report.most_late = report.most_late.max(victim.target.most_late());
                }
                Err(finding) => {
                    println!("seed {seed} ({family:?}): {finding}");
                    for line in victim.server.fatal_log_lines()? {
                        println!("    log: {line}");
                    }
                    println!("{attack}");
                    report.failed_seeds.push(seed);
                    if report.failed_seeds.len() >= self.max_failures {
                        break;
                    }
                    drop(victim);
                    victim = self.start().await?;
                }
            }
        }
        Ok(report)
    }

    async fn start(&self) -> Result<Victim, Error> {
        let server = Server::start(&self.binary, &["--memory", &format!("{}MiB", self.bounds.memory_mib)]).await?;
        let target = Target::attach(server.address, server.id(), self.bounds).await?;
        let superuser = connect(server.address, "postgres").await?;
        superuser.batch_execute(SETUP).await?;
        let consumer = connect(server.address, "consumer").await?;
        Ok(Victim { target, superuser, consumer, server })
    }

    fn generate(&self, family: Family, catalog: &Catalog, random: &mut Random) -> Attack {
        match family {
            Family::Calls => {
                let random = Random(random.next_u64());
                let mut generator = calls::Generator { random, signatures: &catalog.signatures, digits: self.digits };
                let (statement, is_deep) = generator.statement();
                // The end of the stack takes a while to reach.
                Attack::of(vec![if is_deep { Step::Prepare(statement) } else { Step::Provoke(statement) }])
            }
            Family::Expansions => expansions::attack(random, catalog),
            Family::Documents => documents::attack(random),
            Family::Files => files::attack(random, catalog),
            Family::Slots => slots::attack(random, catalog),
        }
    }

    /// Returns the SQLSTATE of the last statement that has run, or a finding.
    async fn carry_out(
        &self,
        attack: &Attack,
        victim: &mut Victim,
        random: &mut Random,
    ) -> Result<Result<String, String>, Error> {
        for statement in RESET {
            if let Err(error) = victim.superuser.batch_execute(statement).await {
                return Ok(Err(format!("the objects of the previous seed cannot be dropped: {error:?}")));
            }
        }
        if let Some(file) = &attack.file {
            victim.server.put_object(FILE, &file.bytes)?;
        }
        let patience = self.patience * *pick(random, PATIENCE_FACTORS);
        let stop = if one_in(random, 3) { Stop::Timeout(patience) } else { Stop::Cancel(patience) };
        let late_stop = Stop::Cancel(self.patience * PREPARATION_PATIENCE);
        let mut state = SUCCESS.to_owned();
        for step in &attack.steps {
            let outcome = match step {
                Step::Prepare(sql) => victim.target.run(sql, late_stop).await,
                Step::Provoke(sql) => victim.target.run(sql, stop).await,
                Step::Consume(sql) => victim.target.run_in(&victim.consumer, sql, late_stop).await,
                Step::ProvokeConsumer(sql) => victim.target.run_in(&victim.consumer, sql, stop).await,
            };
            state = match outcome {
                Ok(state) => state,
                Err(finding) => return Ok(Err(format!("{finding}, in: {:.100}", step.sql()))),
            };
            match step {
                Step::Prepare(_) if state != SUCCESS => break,
                Step::Consume(sql) if state != SUCCESS && state != target::CANCELED => {
                    return Ok(Err(format!("the consumer of a slot gets {state}, in: {sql}")));
                }
                _ => {}
            }
        }
        Ok(Ok(state))
    }
}

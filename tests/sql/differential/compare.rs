//! Runs steps on both servers, and reduces a run that shows a difference to a short script.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use super::client::Connections;
use super::step::{Outcome, Step, Verdict};

/// The two servers.
pub struct Servers {
    pub alluvium: SocketAddr,
    pub postgres: SocketAddr,
}

/// A step with different outcomes.
pub struct Difference {
    /// Position in the run.
    pub step: usize,
    alluvium: Outcome,
    postgres: Outcome,
}

/// Counts of the work that runs have done.
#[derive(Default)]
pub struct Totals {
    pub runs: u64,
    pub steps: u64,
    /// Steps that returned or changed rows.
    pub with_rows: u64,
    /// Statements that waited for a lock on Alluvium.
    pub waits: u64,
    /// Parts of queries that the columnar engine ran.
    pub columnar_parts: u64,
    pub tolerated: u64,
    /// Steps that failed on both servers, by SQLSTATE.
    pub errors: BTreeMap<String, u64>,
}

impl Servers {
    /// Runs the steps on both servers. A difference ends the run unless its step is a probe.
    pub async fn differences(&self, steps: &[Step], totals: &mut Totals) -> Vec<Difference> {
        let (mut ours, mut theirs) = tokio::join!(Connections::open(self.alluvium), Connections::open(self.postgres));
        let mut differences = Vec::new();
        for (position, step) in steps.iter().enumerate() {
            let (alluvium, postgres) = tokio::join!(ours.run(step), theirs.run(step));
            let verdict = step.verdict(&alluvium, &postgres);
            totals.count(verdict, &postgres);
            if alluvium.state().is_some() != postgres.state().is_some() {
                // A transaction block that has failed on one server must fail on the other.
                let fail = Step::simple(step.connection, "SELECT 1/0");
                tokio::join!(ours.run(&fail), theirs.run(&fail));
            }
            if verdict == Verdict::Different {
                let is_stuck =
                    [&alluvium, &postgres].iter().any(|it| matches!(it, Outcome::Blocked | Outcome::Lost(_)));
                differences.push(Difference { step: position, alluvium, postgres });
                if is_stuck || !step.is_probe {
                    break;
                }
            }
        }
        totals.runs += 1;
        totals.waits += ours.waits;
        tokio::join!(ours.close(), theirs.close());
        differences
    }

    /// Leaves out steps while the last one keeps both of its outcomes: earlier probes, then halves, quarters and so on.
    /// Runs the steps at most `tries` times.
    pub async fn reduced(&self, steps: &[Step], difference: &Difference, mut tries: usize) -> Vec<Step> {
        /// Steps before the difference that may belong to the same probe.
        const NEAR: usize = 5;
        let mut steps = steps[..=difference.step].to_vec();
        if tries == 0 || matches!(difference.alluvium, Outcome::Lost(_)) {
            return steps;
        }
        let (far, near) = steps.split_at(steps.len().saturating_sub(NEAR));
        let fewer: Vec<Step> = far.iter().filter(|step| !step.is_probe).chain(near).cloned().collect();
        tries -= 1;
        if self.reproduces(&fewer, difference).await {
            steps = fewer;
        }
        let mut size = steps.len() / 2;
        while size > 0 {
            let mut end = steps.len() - 1;
            while end > 0 && tries > 0 {
                tries -= 1;
                let start = end.saturating_sub(size);
                let fewer = [&steps[..start], &steps[end..]].concat();
                if self.reproduces(&fewer, difference).await {
                    steps = fewer;
                }
                end = start;
            }
            size /= 2;
        }
        steps
    }

    async fn reproduces(&self, steps: &[Step], difference: &Difference) -> bool {
        let found = self.differences(steps, &mut Totals::default()).await;
        found.last().is_some_and(|last| last.step + 1 == steps.len() && last.to_string() == difference.to_string())
    }
}

impl Totals {
    fn count(&mut self, verdict: Verdict, postgres: &Outcome) {
        self.steps += 1;
        match (verdict, postgres) {
            (Verdict::Tolerated, _) => self.tolerated += 1,
            (Verdict::Same, Outcome::Done { count: 1.., .. }) => self.with_rows += 1,
            (Verdict::Same, Outcome::Failed { state, .. }) => *self.errors.entry(state.clone()).or_default() += 1,
            _ => {}
        }
    }
}

impl fmt::Display for Totals {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Totals { runs, steps, with_rows, waits, columnar_parts, tolerated, errors } = self;
        write!(out, "{runs} runs, {steps} steps, {with_rows} with rows, {waits} lock waits, ")?;
        write!(out, "{columnar_parts} columnar parts, {tolerated} tolerated, equal errors {errors:?}")
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "-- Alluvium:   {}\n-- PostgreSQL: {}", self.alluvium, self.postgres)
    }
}

//! A search over many seeds, shared among jobs.

use std::cell::RefCell;
use std::iter::Peekable;
use std::net::SocketAddr;
use std::num::NonZeroUsize;

use futures::future::{try_join, try_join_all};

use crate::comparison::Servers;
use crate::report::Report;
use crate::schedule::{Feature, SEEDS_PER_SCHEMA, Schedule};
use crate::server::{Server, ServerError};
use crate::shrink::shrink;

/// The parameters of a search. Both servers must trust the role `postgres`.
pub struct Search {
    /// The address of PostgreSQL.
    pub reference: SocketAddr,
    /// The address of the server under test. It may be that of the reference.
    pub candidate: SocketAddr,
    /// The number of schedules that run at a time.
    pub jobs: NonZeroUsize,
    /// The features that the generator leaves out.
    pub without: Vec<Feature>,
    /// The maximum number of failing schedules that are shrunk.
    pub max_examples: usize,
}

/// A lost connection, a hanging statement or a failed setup, any of which ends a search.
#[derive(Debug, thiserror::Error)]
#[error("the search failed while {activity}: {cause}")]
pub struct SearchError {
    activity: String,
    cause: ServerError,
}

fn failed_while(activity: impl Into<String>) -> impl FnOnce(ServerError) -> SearchError {
    |cause| SearchError { activity: activity.into(), cause }
}

/// The next seeds that share a schema. The result is empty at the end.
fn next_batch(seeds: &mut Peekable<impl Iterator<Item = u64>>) -> Vec<u64> {
    let schema = seeds.peek().map(|seed| seed / SEEDS_PER_SCHEMA);
    std::iter::from_fn(|| seeds.next_if(|seed| Some(seed / SEEDS_PER_SCHEMA) == schema)).collect()
}

impl Search {
    /// Compares the servers on the schedule of each seed, and then shrinks some of those that differ.
    pub async fn run(&self, seeds: impl Iterator<Item = u64>) -> Result<Report, SearchError> {
        let opened = try_join_all((0..self.jobs.get()).map(|job| self.open(job))).await;
        let mut jobs = opened.map_err(failed_while("creating its databases"))?;
        let report = RefCell::new(Report::default());
        let seeds = RefCell::new(seeds.peekable());
        try_join_all(jobs.iter_mut().map(|servers| self.compare_seeds(servers, &seeds, &report))).await?;

        let mut report = report.into_inner();
        for (seed, difference) in report.choose_examples(self.max_examples) {
            let script = shrink(&mut jobs[0], &Schedule::generate(seed, &self.without), &difference).await;
            report.add_example(seed, &difference, script.map_err(failed_while(format!("shrinking seed {seed}")))?);
        }
        let closing = jobs.into_iter().map(|servers| try_join(servers.reference.close(), servers.candidate.close()));
        try_join_all(closing).await.map_err(failed_while("dropping its databases"))?;
        Ok(report)
    }

    async fn open(&self, job: usize) -> Result<Servers, ServerError> {
        let open = |address, role| Server::open(address, format!("schedules_{}_{job}_{role}", std::process::id()));
        let (reference, candidate) =
            try_join(open(self.reference, "reference"), open(self.candidate, "candidate")).await?;
        Ok(Servers { reference, candidate })
    }

    async fn compare_seeds(
        &self,
        servers: &mut Servers,
        seeds: &RefCell<Peekable<impl Iterator<Item = u64>>>,
        report: &RefCell<Report>,
    ) -> Result<(), SearchError> {
        loop {
            let batch = next_batch(&mut seeds.borrow_mut());
            if batch.is_empty() {
                return Ok(());
            }
            for seed in batch {
                let run = servers.compare(&Schedule::generate(seed, &self.without)).await;
                report.borrow_mut().add(seed, run.map_err(failed_while(format!("running seed {seed}")))?);
            }
        }
    }
}

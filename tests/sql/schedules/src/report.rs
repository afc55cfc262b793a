//! The totals of a search, and its examples of differences.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::comparison::{Ending, Run};
use crate::difference::{Difference, Kind};
use crate::known::KNOWN;

/// The number of differences that are kept for each signature: those with the lowest seeds.
const MAX_KEPT: usize = 6;

/// Differences with one signature.
#[derive(Default)]
struct Group {
    count: u64,
    by_seed: BTreeMap<u64, Difference>,
}

/// The result of a search. Its text has the examples, and then the totals.
#[derive(Default)]
pub struct Report {
    /// The number of schedules that were run.
    pub schedules: u64,
    /// The number of schedules that were compared to their end.
    pub complete: u64,
    /// The number of schedules that ended in a deadlock on both servers.
    pub deadlocks: u64,
    /// The number of schedules that ended in a race between waiters.
    pub races: u64,
    /// The number of statements that each server ran.
    pub statements: usize,
    /// The number of statements that waited on both servers.
    pub waits: usize,
    /// The seeds that met each known difference: their number, and the lowest.
    known: BTreeMap<usize, (u64, u64)>,
    groups: BTreeMap<(Kind, String), Group>,
    examples: Vec<String>,
}

impl Report {
    /// The number of schedules with a difference that is not known.
    pub fn differences(&self) -> u64 {
        self.groups.values().map(|group| group.count).sum()
    }

    /// The number of schedules that ended in a known difference.
    pub fn known_differences(&self) -> u64 {
        self.known.values().map(|(count, _)| count).sum()
    }

    pub(crate) fn add(&mut self, seed: u64, run: Run) {
        self.schedules += 1;
        self.statements += run.statements;
        self.waits += run.waits;
        match run.ending {
            Ending::Complete => self.complete += 1,
            Ending::Deadlock => self.deadlocks += 1,
            Ending::Race => self.races += 1,
            Ending::Known(index) => {
                let (count, lowest_seed) = self.known.entry(index).or_insert((0, seed));
                *count += 1;
                *lowest_seed = seed.min(*lowest_seed);
            }
            Ending::Different(difference) => {
                let group = self.groups.entry((difference.kind(), difference.signature())).or_default();
                group.count += 1;
                group.by_seed.insert(seed, *difference);
                if group.by_seed.len() > MAX_KEPT {
                    group.by_seed.pop_last();
                }
            }
        }
    }

    /// The differences to shrink, with their seeds. Each signature gives one before any gives a second.
    pub(crate) fn choose_examples(&self, count: usize) -> Vec<(u64, Difference)> {
        let of_rank = |rank| self.groups.values().filter_map(move |group| group.by_seed.iter().nth(rank));
        let chosen = (0..MAX_KEPT).flat_map(of_rank).take(count);
        chosen.map(|(seed, difference)| (*seed, difference.clone())).collect()
    }

    /// Adds the script of a shrunk schedule. `None` stands for a difference that did not occur again.
    pub(crate) fn add_example(&mut self, seed: u64, difference: &Difference, script: Option<String>) {
        let script = script.unwrap_or_else(|| format!("# It did not occur again: {difference:?}\n"));
        self.examples.push(format!("# Seed {seed}: {}.\n{script}", difference.kind()));
    }
}

impl fmt::Display for Report {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        for example in &self.examples {
            writeln!(formatter, "{example}")?;
        }
        let Report { schedules, statements, waits, .. } = self;
        writeln!(formatter, "{schedules} schedules ran {statements} statements, of which {waits} waited.")?;
        writeln!(formatter, "{:7} were compared to their end", self.complete)?;
        writeln!(formatter, "{:7} ended in a deadlock on both servers", self.deadlocks)?;
        writeln!(formatter, "{:7} ended in a race between waiters", self.races)?;
        for (index, (count, seed)) in &self.known {
            let known = &KNOWN[*index];
            writeln!(formatter, "{count:7} ended in a known difference, first with seed {seed}: {}", known.name)?;
            writeln!(formatter, "{:10}{}", "", known.reason)?;
        }
        writeln!(formatter, "{:7} differ", self.differences())?;
        let kinds: BTreeSet<Kind> = self.groups.keys().map(|(kind, _)| *kind).collect();
        for kind in kinds {
            let groups = || self.groups.iter().filter(|((other, _), _)| *other == kind);
            writeln!(formatter, "{:11} {kind}", groups().map(|(_, group)| group.count).sum::<u64>())?;
            for ((_, signature), group) in groups() {
                let seeds: Vec<String> = group.by_seed.keys().map(u64::to_string).collect();
                writeln!(formatter, "{:15} {signature} (seeds {})", group.count, seeds.join(", "))?;
            }
        }
        Ok(())
    }
}

//! The choice of indexes: a greedy search over the best candidates of each query.
//!
//! A *move* adds one index, or all that the best plan of a query uses: each branch of an OR needs its own, and none helps alone. The
//! move with the greatest gain for each index is taken, until none is left that pays for its writes. Indexes that later ones have
//! made needless are then removed. See Chaudhuri and Narasayya, "An Efficient Cost-Driven Index Selection Tool for Microsoft SQL
//! Server" (VLDB 1997). Gains are computed again only for the best move, as in Minoux's accelerated greedy algorithm (1978).

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::Result;
use alluvium_catalog::Oid;
use alluvium_planner::what_if::{Candidate, IndexSize, Write, WriteKind};
use alluvium_session::Runner;
use alluvium_syntax::StatementText;
use hashbrown::HashMap;

use crate::hypothetical::{columns_of, index_size};
use crate::queries::{Analysis, Outcome, STATEMENT_COST};
use crate::workload::Workload;

/// The maximum number of indexes that are recommended at once.
const MAX_INDEXES: usize = 64;
/// The maximum number of rounds in which the search adds and removes indexes.
const MAX_ROUNDS: usize = 3;
/// The time of writing or removing one entry of an index.
const ENTRY_WRITE_MS: f64 = 0.002;
/// The minimum saving of an index, as a fraction of the remaining time of the queries that have candidate indexes.
const MIN_GAIN_SHARE: f64 = 0.001;
/// The smallest relative change of a query's cost that is significant. The change must also reach `MIN_CHANGE`, the
/// cost of a few hundred rows.
const MIN_CHANGE_SHARE: f64 = 0.1;
const MIN_CHANGE: f64 = 5.0;

/// The indexes that are worth creating.
#[derive(Clone, Debug, Default)]
pub struct Advice {
    /// The recommended indexes, by descending gain.
    pub missing: Vec<MissingIndex>,
    /// The statements that were planned.
    pub statements: usize,
    /// The number of statements that could not be planned.
    pub skipped: usize,
}

/// An index that is worth creating. Times are those of the whole recorded workload.
#[derive(Clone, Debug)]
pub struct MissingIndex {
    /// The OID of the table to index.
    pub table: Oid,
    /// The schema of the table.
    pub schema: String,
    /// The name of the table.
    pub table_name: String,
    /// The CREATE INDEX statement. Its expressions may contain a literal or a parameter value from a recorded
    /// statement.
    pub definition: StatementText,
    /// The estimated time that the index saves if all recommended indexes are built. The indexes of one plan share that
    /// plan's gain equally.
    pub gain_ms: f64,
    /// The gain as a fraction of the workload's time.
    pub gain_share: f64,
    /// The estimated time that the index adds to writes.
    pub write_ms: f64,
    /// The estimated size.
    pub bytes: u64,
    /// The statements whose plans would use the index, by descending gain.
    pub statements: Vec<HelpedStatement>,
}

/// A statement whose plan would use an index.
#[derive(Clone, Debug)]
pub struct HelpedStatement {
    /// The statement's `pg_stat_statements.queryid`.
    pub id: i64,
    /// The statement's text, as in `pg_stat_statements`.
    pub text: StatementText,
    /// The number of executions.
    pub calls: i64,
    /// The statement's part of the index's gain.
    pub gain_ms: f64,
}

/// A set of proposed indexes, as positions in `Analysis::proposals`.
type Indexes = BTreeSet<usize>;

struct Search<'a> {
    analysis: &'a Analysis<'a>,
    /// For each query, the shortlisted indexes that begin like one of the query's own candidates.
    relevant: Vec<Indexes>,
    /// The size of each shortlisted candidate index, and the time that it adds to writes.
    prices: BTreeMap<usize, (IndexSize, f64)>,
    /// The cached planning outcomes, by query and relevant indexes. `None` means that planning failed.
    known: HashMap<(usize, Vec<usize>), Option<Outcome>>,
}

/// The indexes that a workload lacks.
pub(crate) fn advise(runner: &Runner, workload: &Workload) -> Result<Advice> {
    let analysis = Analysis::of(runner, workload)?;
    let (mut search, moves) = Search::new(&analysis)?;
    let mut chosen = Indexes::new();
    for _ in 0..MAX_ROUNDS {
        let before = chosen.clone();
        search.add_greedily(&moves, &mut chosen)?;
        search.remove_needless(&mut chosen)?;
        if chosen == before {
            break;
        }
    }
    let statements = workload.statements.len() - analysis.skipped;
    let skipped = analysis.skipped;
    Ok(Advice { missing: search.describe(&chosen, workload)?, statements, skipped })
}

/// The cost that a query saves, unless the change is too small to trust. It may be negative.
pub(crate) fn saving(before: f64, after: f64) -> f64 {
    if (before - after).abs() < MIN_CHANGE.max(before * MIN_CHANGE_SHARE) { 0.0 } else { before - after }
}

fn begins_like(one: &Candidate, other: &Candidate) -> bool {
    (one.table, one.method, &one.keys[0]) == (other.table, other.method, &other.keys[0])
}

impl<'a> Search<'a> {
    /// Creates the search, and returns it with its moves, which are sets of indexes to try. For each query, these are
    /// its best and its second best indexes: together, one by one, and shortened to their leading keys.
    fn new(analysis: &'a Analysis<'a>) -> Result<(Self, Vec<Indexes>)> {
        let candidate = |at: usize| &analysis.proposals[at].candidate;
        let mut moves = BTreeSet::new();
        for query in &analysis.queries {
            let mut left = query.proposals.clone();
            for _ in 0..2 {
                let used = analysis.outcome(query, &left)?.unwrap_or_default().used;
                if used.is_empty() {
                    break;
                }
                let is_part = |at: &&usize| {
                    let own = candidate(**at);
                    used.iter()
                        .any(|used| begins_like(candidate(*used), own) && candidate(*used).keys.starts_with(&own.keys))
                };
                moves.extend(query.proposals.iter().filter(is_part).map(|at| Indexes::from([*at])));
                left.retain(|at| !used.contains(at));
                moves.insert(used.into_iter().collect::<Indexes>());
            }
        }
        let shortlist: Indexes = moves.iter().flatten().copied().collect();
        let relevant = analysis.queries.iter().map(|query| {
            let is_like_own =
                |at: &usize| query.proposals.iter().any(|own| begins_like(candidate(*own), candidate(*at)));
            shortlist.iter().copied().filter(is_like_own).collect()
        });
        let prices = shortlist.iter().map(|at| Ok((*at, price(analysis, *at)?))).collect::<Result<_>>()?;
        Ok((
            Self { analysis, relevant: relevant.collect(), prices, known: HashMap::new() },
            moves.into_iter().collect(),
        ))
    }

    fn outcome(&mut self, query: usize, indexes: &Indexes) -> Result<Option<&Outcome>> {
        let key = (query, self.relevant[query].intersection(indexes).copied().collect::<Vec<_>>());
        if !self.known.contains_key(&key) {
            let outcome = self.analysis.outcome(&self.analysis.queries[query], &key.1)?;
            self.known.insert(key.clone(), outcome);
        }
        Ok(self.known[&key].as_ref())
    }

    /// The time that a query saves with the indexes `after` in place of `before`.
    fn saved_ms(&mut self, query: usize, before: &Indexes, after: &Indexes) -> Result<f64> {
        let before = self.outcome(query, before)?.map(|outcome| outcome.cost);
        let costs = before.zip(self.outcome(query, after)?.map(|outcome| outcome.cost));
        Ok(costs.map_or(0.0, |(before, after)| saving(before, after)) * self.analysis.queries[query].ms_per_unit)
    }

    /// Returns the net gain of adding `more` to `chosen`, divided by the number of new indexes. The time that they add
    /// to writes is subtracted.
    fn gain_ms(&mut self, chosen: &Indexes, more: &Indexes) -> Result<f64> {
        alluvium_base::supervision::poll()?;
        let new = more - chosen;
        let all = more | chosen;
        let mut gain_ms = -new.iter().map(|at| self.prices[at].1).sum::<f64>();
        for query in 0..self.relevant.len() {
            if !self.relevant[query].is_disjoint(&new) {
                gain_ms += self.saved_ms(query, chosen, &all)?;
            }
        }
        Ok(gain_ms / new.len().max(1) as f64)
    }

    /// Returns the time that another index must save to be worth adding to the `chosen` indexes.
    fn threshold_ms(&mut self, chosen: &Indexes) -> Result<f64> {
        let mut remaining_ms = 0.0;
        for (at, query) in self.analysis.queries.iter().enumerate() {
            remaining_ms +=
                self.outcome(at, chosen)?.map_or(0.0, |found| found.cost + STATEMENT_COST) * query.ms_per_unit;
        }
        Ok(remaining_ms * MIN_GAIN_SHARE)
    }

    fn add_greedily(&mut self, moves: &[Indexes], chosen: &mut Indexes) -> Result<()> {
        // Each move with its gain, and the number of chosen indexes for which that was computed.
        let mut queue: Vec<_> = moves.iter().map(|more| (f64::INFINITY, usize::MAX, more)).collect();
        loop {
            // Of equal moves the smaller wins.
            let bytes = |more: &Indexes| more.iter().map(|at| self.prices[at].0.bytes).sum::<u64>();
            let order = |a: &usize, b: &usize| {
                queue[*a].0.total_cmp(&queue[*b].0).then_with(|| bytes(queue[*b].2).cmp(&bytes(queue[*a].2)))
            };
            let Some(best) = (0..queue.len()).max_by(order) else { return Ok(()) };
            let (gain_ms, computed_at, more) = queue.swap_remove(best);
            if computed_at != chosen.len() {
                queue.push((self.gain_ms(chosen, more)?, chosen.len(), more));
            } else if gain_ms <= self.threshold_ms(chosen)? {
                return Ok(());
            } else if chosen.union(more).count() <= MAX_INDEXES {
                chosen.extend(more);
            }
        }
    }

    /// Removes the indexes whose gain is too small given the others, the largest first.
    fn remove_needless(&mut self, chosen: &mut Indexes) -> Result<()> {
        let mut by_size: Vec<usize> = chosen.iter().copied().collect();
        by_size.sort_by_key(|at| std::cmp::Reverse(self.prices[at].0.bytes));
        let threshold_ms = self.threshold_ms(chosen)?;
        for index in by_size {
            chosen.remove(&index);
            if self.gain_ms(chosen, &Indexes::from([index]))? > threshold_ms {
                chosen.insert(index);
            }
        }
        Ok(())
    }

    fn describe(&mut self, chosen: &Indexes, workload: &Workload) -> Result<Vec<MissingIndex>> {
        // By index and statement.
        let mut gains: BTreeMap<usize, BTreeMap<usize, f64>> = BTreeMap::new();
        for (at, query) in self.analysis.queries.iter().enumerate() {
            let saved_ms = self.saved_ms(at, &Indexes::new(), chosen)?;
            let used = self.outcome(at, chosen)?.map_or(&[][..], |outcome| &outcome.used);
            for index in used.iter().filter(|_| saved_ms > 0.0) {
                *gains.entry(*index).or_default().entry(query.statement).or_default() += saved_ms / used.len() as f64;
            }
        }
        let total_ms = workload.statements.iter().map(|statement| statement.total_us as f64 / 1e3).sum::<f64>();
        let helped = |(at, gain_ms): (usize, f64)| {
            let own = &workload.statements[at];
            HelpedStatement { id: own.id, text: own.text.clone(), calls: own.calls, gain_ms }
        };
        let missing = gains.into_iter().map(|(index, gains)| {
            let proposal = &self.analysis.proposals[index];
            let (size, write_ms) = self.prices[&index];
            let table = &proposal.parts[0].table;
            let gain_ms = gains.values().sum::<f64>();
            let mut statements: Vec<_> = gains.into_iter().map(helped).collect();
            statements.sort_by(|a, b| b.gain_ms.total_cmp(&a.gain_ms));
            MissingIndex {
                table: table.oid,
                schema: self.analysis.catalog.schema_name(table.schema).unwrap_or_default().to_owned(),
                table_name: table.name.clone(),
                definition: StatementText::new(proposal.definition.as_str()),
                gain_ms,
                gain_share: gain_ms / total_ms,
                write_ms,
                bytes: size.bytes,
                statements,
            }
        });
        let mut missing: Vec<_> = missing.collect();
        missing.sort_by(|a, b| b.gain_ms.total_cmp(&a.gain_ms));
        Ok(missing)
    }
}

/// The size of a proposal, and the time that it adds to the writes of the workload.
fn price(analysis: &Analysis<'_>, proposal: usize) -> Result<(IndexSize, f64)> {
    let parts = &analysis.proposals[proposal].parts;
    let size = index_size(analysis.runner, parts, &analysis.catalog)?;
    let entries = |write: &Write| {
        let part = parts.iter().find(|part| part.table.oid == write.table.oid)?;
        let is_read = |column: usize| part.index.iter().any(|index| columns_of(index).any(|own| own == column));
        let changes = match &write.kind {
            // The old entry is removed, and a new one written.
            WriteKind::Update(columns) => columns.iter().copied().any(is_read).then_some(2.0)?,
            WriteKind::Insert | WriteKind::Delete => 1.0,
        };
        Some(write.rows * changes * size.entries_per_row)
    };
    Ok((size, analysis.writes.iter().filter_map(entries).fold(0.0, |sum, entries| sum + entries * ENTRY_WRITE_MS)))
}

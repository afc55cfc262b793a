//! The comparison of every row, at one position of the publisher, while that is written to.
//!
//! Each side sums the hashes of a table's rows. If the sums differ, the rows are divided into buckets by the hash of their key, and
//! those of unequal buckets are compared one by one. Ranges of keys would not do, because the collations of the sides may differ.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::Result;
use alluvium_protocol::client::Row;
use serde::Serialize;

use super::Import;
use crate::evidence::{self, Doubt};
use crate::layout::{Layout, Relation};
use crate::progress::{self, Meter};
use crate::reading::{Queries, row_hash, share_utf8};
use crate::server::{Server, Side};
use crate::snapshots::Snapshots;
use crate::state::Registry;
use crate::stream::Stream;
use crate::{Context, Step, failure, now, views};

/// The maximum number of differing rows that are reported for one table.
const MAX_DIFFERENCES: usize = 10;
/// The maximum number of attempts to compare a table that keeps being truncated or altered.
const MAX_ATTEMPTS: usize = 3;

/// A row, or a copy that is not streamed, that is not the same on both sides.
#[derive(Serialize)]
pub struct Difference {
    /// The quoted name of the table, or `large objects`.
    pub table: String,
    /// The row's primary key, or the whole row if there is no key, as `(columns)=(values)`. Long values are truncated.
    /// It is empty for a copy that is not streamed.
    pub key: String,
    /// The kind of difference.
    pub problem: &'static str,
}

impl std::fmt::Display for Difference {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.key.as_str() {
            "" => write!(formatter, "{}: {}", self.table, self.problem),
            key => write!(formatter, "{}: row {key} {}", self.table, self.problem),
        }
    }
}

/// The answer of [`verify`].
#[derive(Default, Serialize)]
pub struct Verification {
    /// The streamed tables that were compared.
    pub tables: u64,
    /// The number of rows in the compared tables at the source.
    pub rows: u64,
    /// The tables and large objects that were compared as a whole, because they are copied while writes pause.
    pub unstreamed: Vec<String>,
    /// Those of them, and the materialized views, that lack changes which the cutover or the rollback will bring.
    pub outdated: Vec<String>,
    /// Some rows of each table that differs.
    pub differences: Vec<Difference>,
}

impl Verification {
    /// The tables that have differences.
    pub(super) fn unequal_tables(&self) -> BTreeSet<String> {
        self.differences.iter().map(|difference| difference.table.clone()).collect()
    }
}

/// Compares all tables, materialized views and large objects, before the cutover or during reverse replication.
pub fn verify(context: &Context) -> Result<Verification> {
    Registry::open(context)?.locked()?.load()?.run(&[Step::Following, Step::CutOver], |state| {
        let publisher = state.publisher()?;
        let mut import = Import::connect(context, state)?;
        if publisher == Side::Source {
            import.require_unchanged_schema()?;
        } else if import.state.plan.follows_ddl {
            import.stream(publisher).drain()?;
        }
        let layout = import.shared_layout(publisher)?;
        let streamed = import.stream(publisher).tables()?;
        let mut verification = import.compare(publisher, &streamed)?;
        import.compare_copies(publisher, &layout, &streamed, &mut verification)?;
        let views = import.compare_views(publisher, &BTreeSet::new())?;
        verification.outdated.extend(views.unequal.iter().map(|view| view.label().to_owned()));
        import.state.update(match verification.differences.is_empty() {
            true => "verified_at = now()",
            false => "verified_at = NULL, error = 'the verification has found differences'",
        })?;
        Ok(verification)
    })
}

impl Import<'_> {
    /// Compares the materialized views whose labels are not `accepted`.
    pub(super) fn compare_views(&mut self, publisher: Side, accepted: &BTreeSet<String>) -> Result<views::Comparison> {
        let Self { source, target, state, .. } = self;
        let (from, to) = if publisher == Side::Source { (source, target) } else { (target, source) };
        views::compare(from, to, &state.plan, accepted)
    }

    /// Compares some streamed tables while `publisher` is written to, and stores the results as evidence.
    pub(super) fn compare(&mut self, publisher: Side, tables: &BTreeSet<String>) -> Result<Verification> {
        let estimated_rows = self.state.estimated_rows;
        let mut pending = tables.clone();
        let mut outcomes = BTreeMap::new();
        for _ in 0..MAX_ATTEMPTS {
            if pending.is_empty() {
                break;
            }
            // Changes that are still under way could alter the stamps.
            self.stream(publisher).catch_up()?;
            self.stream(publisher).drain()?;
            let stamps = evidence::stamps(&mut self.stream(publisher))?;
            // A comparison that ends with an error must not leave an older result in force.
            for (table, stamp) in stamps.iter().filter(|(table, _)| pending.contains(*table)) {
                self.state.plan.evidence_mut(publisher).record(table, stamp, Some(Doubt::Unverified));
            }
            self.state.enter(self.state.step)?;
            // The layout is read after the stamps, so that it has every column that they cover.
            let layout = self.shared_layout(publisher)?;
            let mut stream = self.stream(publisher);
            let snapshots = Snapshots::under_writes(&stream)?;
            let compared = compare_tables(&mut stream, snapshots, &layout, &pending, estimated_rows)?;
            let later = evidence::stamps(&mut stream)?;
            pending.clear();
            for (table, outcome) in compared {
                let doubt = (!outcome.differences.is_empty()).then_some(Doubt::Differs);
                if let Some(stamp) = stamps.get(&table) {
                    self.state.plan.evidence_mut(publisher).record(&table, stamp, doubt);
                }
                // A table that is truncated or rewritten looks empty to an older snapshot.
                if doubt.is_some() && later.get(&table) != stamps.get(&table) {
                    pending.insert(table.clone());
                }
                outcomes.insert(table, outcome);
            }
            self.state.enter(self.state.step)?;
        }
        Ok(Verification {
            tables: outcomes.len() as u64,
            rows: outcomes.values().map(|outcome| outcome.rows).sum(),
            differences: outcomes.into_values().flat_map(|outcome| outcome.differences).collect(),
            ..Verification::default()
        })
    }
}

/// The result for one table.
pub(super) struct Outcome {
    /// The number of the table's rows at the source.
    rows: u64,
    pub differences: Vec<Difference>,
}

/// Compares some tables of a layout. The estimate of their rows serves the messages about progress.
pub(super) fn compare_tables(
    stream: &mut Stream<'_>,
    mut snapshots: Snapshots,
    layout: &Layout,
    tables: &BTreeSet<String>,
    estimated_rows: u64,
) -> Result<BTreeMap<String, Outcome>> {
    stream.context.say(format!("comparing the rows of {} tables", tables.len()));
    let is_utf8 = share_utf8(stream.from, stream.to)?;
    let source = if snapshots.from.side == Side::Source { &mut snapshots.from } else { &mut snapshots.to };
    let queries = &Queries::prepare(source, &[])?;
    let mut meter = Meter::new(progress::rows);
    let mut outcomes = BTreeMap::new();
    let mut rows = 0;
    for (name, table) in layout.tables().filter(|(name, _)| tables.contains(*name)) {
        if let Some(line) = meter.sample(rows, estimated_rows, now()) {
            stream.context.say(format!("  {line}"));
        }
        snapshots.align(stream, name)?;
        let Snapshots { from, to, .. } = &mut snapshots;
        let mut comparison = match from.side {
            Side::Source => Comparison { source: from, target: to, is_utf8, queries },
            Side::Target => Comparison { source: to, target: from, is_utf8, queries },
        };
        let outcome = comparison.compare(name, table)?;
        rows += outcome.rows;
        outcomes.insert(name.clone(), outcome);
    }
    Ok(outcomes)
}

/// A pair of sessions, one on the source and one on the target, that see the same commits.
struct Comparison<'a> {
    source: &'a mut Server,
    target: &'a mut Server,
    /// Whether a text has the same bytes on both sides.
    is_utf8: bool,
    queries: &'a Queries,
}

/// The rows of a result by their first column.
type Groups = BTreeMap<i64, Row>;

impl Comparison<'_> {
    /// Runs a query with `width` columns on both sides at once.
    fn groups(&mut self, table: &str, width: usize, query: &str) -> Result<[Groups; 2]> {
        let queries = self.queries;
        let read = |server: &mut Server| -> Result<Groups> {
            // The target of an export has only code of roles that the user has trusted.
            let is_trusted = server.side == Side::Target && !server.is_alluvium;
            let rows = if is_trusted { server.rows(query) } else { queries.rows(server, &[table], query, width) };
            rows?.into_iter().map(|row| Ok((row.parse::<i64>(0)?, row))).collect()
        };
        let Self { source, target, .. } = self;
        std::thread::scope(|scope| {
            let thread = scope.spawn(move || read(source));
            // The thread is joined before an error is returned, because the scope would detach it.
            let at_target = read(target);
            let at_source = thread.join().expect("a query does not panic");
            let at_target = at_target?;
            Ok([at_source?, at_target])
        })
    }

    fn compare(&mut self, name: &str, table: &Relation) -> Result<Outcome> {
        let columns = table.list(|_| true);
        let key = table.list(|column| column.is_key);
        let key = if key.is_empty() { &columns } else { &key };
        let sums = format!("count(*), sum({})", row_hash(&columns, self.is_utf8));
        let key_hash = row_hash(key, self.is_utf8);
        let totals = self.groups(name, 3, &format!("SELECT 0, {sums} FROM ONLY {name}"))?;
        let count = |side: &Groups| side.get(&0).map_or(Ok(0), |row| row.parse::<u64>(1));
        let mut outcome = Outcome { rows: count(&totals[0])?, differences: Vec::new() };
        if unequal(&totals).is_empty() {
            return Ok(outcome);
        }
        // The number of buckets, and of the rows in one, is about the square root of the table's size.
        let bucket =
            format!("{key_hash} & {}", count(&totals[0])?.max(count(&totals[1])?).isqrt().next_power_of_two() - 1);
        let buckets =
            unequal(&self.groups(name, 3, &format!("SELECT {bucket}, {sums} FROM ONLY {name} GROUP BY 1"))?);
        let buckets = buckets.iter().map(i64::to_string).collect::<Vec<_>>().join(",");
        let rows = self.groups(
            name,
            4,
            &format!(
                "SELECT {key_hash}, {sums}, min(left(ROW({key})::text, 200) COLLATE \"C\") FROM ONLY {name}
             WHERE {bucket} = ANY ('{{{buckets}}}') GROUP BY 1"
            ),
        )?;
        let hashes = unequal(&rows);
        if hashes.is_empty() {
            return Err(failure(format!("{name} has changed during its comparison")));
        }
        for hash in hashes {
            let (row, problem) = match (rows[0].get(&hash), rows[1].get(&hash)) {
                (Some(row), Some(_)) => (row, "differs"),
                (Some(row), None) => (row, "is missing at the target"),
                (None, _) => (&rows[1][&hash], "is only at the target"),
            };
            outcome.differences.push(Difference {
                table: name.to_owned(),
                key: format!("({key})={}", row.text(3)?),
                problem,
            });
        }
        Ok(outcome)
    }
}

/// The first groups whose counts or sums differ.
fn unequal([source, target]: &[Groups; 2]) -> Vec<i64> {
    let all: BTreeSet<i64> = source.keys().chain(target.keys()).copied().collect();
    let differs =
        |group: &i64| source.get(group).map(|row| row.0.get(..3)) != target.get(group).map(|row| row.0.get(..3));
    all.into_iter().filter(differs).take(MAX_DIFFERENCES).collect()
}

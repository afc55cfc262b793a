//! The comparison of every row, at one position of the source, while the source is written to.
//!
//! Each side sums the hashes of a table's rows. If the sums differ, the rows are divided into buckets by the hash of their key, and
//! those of unequal buckets are compared one by one. Ranges of keys would not do, because the collations of the sides may differ.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_base::error::Result;
use alluvium_replication::client::Row;
use serde::Serialize;

use super::Import;
use crate::layout::{Layout, Relation};
use crate::progress::{self, Meter};
use crate::server::{Server, Side};
use crate::state::Registry;
use crate::{Context, Step, failure, now};

/// The rows that are named for one table.
const MAX_DIFFERENCES: usize = 10;

/// A row that is not the same on both sides.
#[derive(Serialize)]
pub struct Difference {
    /// The quoted name of its table.
    pub table: String,
    /// Its primary key, or the whole row without one, as `(columns)=(values)`. Long values are cut.
    pub key: String,
    /// The kind of difference.
    pub problem: &'static str,
}

/// The answer of [`verify`].
#[derive(Default, Serialize)]
pub struct Verification {
    /// The tables that were compared.
    pub tables: u64,
    /// Their rows at the source.
    pub rows: u64,
    /// The tables that were not compared, because they are copied at the cutover.
    pub unstreamed: Vec<String>,
    /// Some rows of each table that differs.
    pub differences: Vec<Difference>,
}

/// Compares all streamed tables.
pub fn verify(context: &Context) -> Result<Verification> {
    Registry::open(context)?.locked()?.load()?.run(&[Step::Following], |state| {
        let verification = Import::connect(context, state)?.compare()?;
        state.update(match verification.differences.is_empty() {
            true => "verified_at = now()",
            false => "verified_at = NULL, error = 'the verification has found differences'",
        })?;
        Ok(verification)
    })
}

impl Import<'_> {
    fn compare(&mut self) -> Result<Verification> {
        self.require_unchanged_schema()?;
        let layout = Layout::shared(&mut self.source, &mut self.target, &self.state.plan.left_out)?;
        let streamed = self.stream(Side::Source).tables()?;
        let mut snapshots = self.take_snapshots()?;
        self.context.say("comparing rows");
        let (mut verification, mut meter) = (Verification::default(), Meter::new(progress::rows));
        for (name, table) in layout.tables() {
            if let Some(line) = meter.sample(verification.rows, self.state.estimated_rows, now()) {
                self.context.say(format!("  {line}"));
            }
            if streamed.contains(name) {
                snapshots.compare(name, table, &mut verification)?;
            } else {
                verification.unstreamed.push(name.clone());
            }
        }
        Ok(verification)
    }

    fn take_snapshots(&mut self) -> Result<Snapshots> {
        self.context.say("taking snapshots, which waits for the source's open transactions");
        let (mut source, mut target) = (self.source.replication_sibling()?, self.target.sibling()?);
        let is_utf8 = source.exists("SELECT 1 WHERE getdatabaseencoding() IN ('UTF8', 'SQL_ASCII')")?;
        for server in [&mut source, &mut target] {
            server.run("SET TimeZone = 'UTC'")?;
            server.run("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")?;
        }
        let mut stream = self.stream(Side::Source);
        stream.catch_up()?;
        stream.hold(None)?;
        let slot = format!("{}_verify", stream.name);
        let created = source.row(&format!("CREATE_REPLICATION_SLOT {slot} TEMPORARY LOGICAL pgoutput USE_SNAPSHOT"))?;
        // The transaction keeps the snapshot. The slot would make the source retain its log.
        source.run(&format!("SELECT pg_drop_replication_slot('{slot}')"))?;
        stream.hold(Some(created.parse(1)?))?;
        // The first query takes the snapshot.
        target.run("SELECT 1")?;
        stream.release()?;
        Ok(Snapshots { source, target, is_utf8 })
    }
}

/// A transaction on each side, with the same commits of the source.
struct Snapshots {
    source: Server,
    target: Server,
    /// Whether a text has the same bytes on both sides.
    is_utf8: bool,
}

/// The rows of a result by their first column.
type Groups = BTreeMap<i64, Row>;

impl Snapshots {
    /// Runs a query on both sides at once.
    fn groups(&mut self, query: &str) -> Result<[Groups; 2]> {
        let read = |server: &mut Server| -> Result<Groups> {
            server.rows(query)?.into_iter().map(|row| Ok((row.parse::<i64>(0)?, row))).collect()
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

    fn hash(&self, columns: &str) -> String {
        match self.is_utf8 {
            true => format!("hashtextextended(ROW({columns})::text COLLATE \"C\", 0)"),
            false => format!("('x' || left(md5(convert_to(ROW({columns})::text, 'UTF8')), 16))::bit(64)::int8"),
        }
    }

    fn compare(&mut self, name: &str, table: &Relation, verification: &mut Verification) -> Result<()> {
        let (columns, key) = (table.list(|_| true), table.list(|column| column.is_key));
        let key = if key.is_empty() { &columns } else { &key };
        let (sums, key_hash) = (format!("count(*), sum({})", self.hash(&columns)), self.hash(key));
        let totals = self.groups(&format!("SELECT 0, {sums} FROM ONLY {name}"))?;
        let count = |side: &Groups| side.get(&0).map_or(Ok(0), |row| row.parse::<u64>(1));
        verification.tables += 1;
        verification.rows += count(&totals[0])?;
        if unequal(&totals).is_empty() {
            return Ok(());
        }
        // The number of buckets, and of the rows in one, is about the square root of the table's size.
        let bucket =
            format!("{key_hash} & {}", count(&totals[0])?.max(count(&totals[1])?).isqrt().next_power_of_two() - 1);
        let buckets = unequal(&self.groups(&format!("SELECT {bucket}, {sums} FROM ONLY {name} GROUP BY 1"))?);
        let buckets = buckets.iter().map(i64::to_string).collect::<Vec<_>>().join(",");
        let rows = self.groups(&format!(
            "SELECT {key_hash}, {sums}, min(left(ROW({key})::text, 200) COLLATE \"C\") FROM ONLY {name}
             WHERE {bucket} = ANY ('{{{buckets}}}') GROUP BY 1"
        ))?;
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
            verification.differences.push(Difference {
                table: name.to_owned(),
                key: format!("({key})={}", row.text(3)?),
                problem,
            });
        }
        Ok(())
    }
}

/// The first groups whose counts or sums differ.
fn unequal([source, target]: &[Groups; 2]) -> Vec<i64> {
    let all: BTreeSet<i64> = source.keys().chain(target.keys()).copied().collect();
    let differs =
        |group: &i64| source.get(group).map(|row| row.0.get(..3)) != target.get(group).map(|row| row.0.get(..3));
    all.into_iter().filter(differs).take(MAX_DIFFERENCES).collect()
}

//! The rule that writes move only to a side whose rows are known to be equal.
//!
//! It is applied before the pause, so that a refusal costs the application nothing. It is applied again behind the fence, because a
//! migration may have committed in between.

use std::collections::BTreeSet;

use alluvium_base::error::Result;

use super::Import;
use super::verify::compare_tables;
use crate::evidence::{self, Doubt, Doubts, Evidence};
use crate::failure;
use crate::layout::Layout;
use crate::server::Side;
use crate::snapshots::Snapshots;

/// The maximum number of tables that an error message names.
const MAX_NAMED_TABLES: usize = 10;

impl Import<'_> {
    /// Checks that both databases have the same rows before writes are paused. Unverified tables are compared now, and
    /// a failed or outdated verification is an error. A rollback is urgent, so it repairs such tables instead.
    pub(super) fn prove_before_pause(&mut self, old: Side) -> Result<()> {
        // PostgreSQL 14 does not count the errors of a subscription, so no stamp shows a transaction that was skipped there.
        if old == Side::Target && self.source.version < 15 {
            self.state.plan.evidence_mut(old).expire();
        }
        let doubts = self.doubts(old)?;
        if old == Side::Target {
            return self.repair(old, &doubts.into_keys().collect());
        }
        let (unverified, others): (Doubts, Doubts) =
            doubts.into_iter().partition(|(_, doubt)| *doubt == Doubt::Unverified);
        let mut tables = require_verified(others)?;
        tables.extend(unverified.into_keys());
        let unequal = self.compare(old, &tables)?.unequal_tables();
        refuse_differences(unequal)
    }

    /// Fails if a table's verification has become invalid since [`Import::prove_before_pause`]. The new side must
    /// already have all rows of the fenced side.
    pub(super) fn prove_during_pause(&mut self, old: Side, layout: &Layout, streamed: &BTreeSet<String>) -> Result<()> {
        let stamps = evidence::stamps(&mut self.stream(old))?;
        // A table that was dropped and created again has the same layout, but has left the stream.
        if !stamps.keys().eq(streamed) {
            return Err(failure(format!("the streamed tables of the {old} have just changed")));
        }
        let mut tables = require_verified(self.state.plan.evidence(old).doubts(&stamps))?;
        // The other tables have just been copied, but the new side has computed their generated columns.
        for (name, table) in layout.tables().filter(|(name, _)| !streamed.contains(*name)) {
            if !table.list(|column| column.is_generated).is_empty() {
                tables.insert(name.clone());
            }
        }
        if tables.is_empty() {
            return Ok(());
        }
        let mut stream = self.stream(old);
        let snapshots = Snapshots::during_pause(&stream)?;
        let mut outcomes = compare_tables(&mut stream, snapshots, layout, &tables, 0)?;
        outcomes.retain(|_, outcome| !outcome.differences.is_empty());
        refuse_differences(outcomes.into_keys().collect())
    }

    /// Records all streamed tables as equal, with their current stamps, at the start of reverse replication. Neither
    /// side may accept writes.
    pub(super) fn stamp_way_back(&mut self) -> Result<()> {
        let stamps = evidence::stamps(&mut self.stream(Side::Target))?;
        self.state.plan.way_back_evidence = Evidence::uniform(stamps, None);
        self.store_plan()
    }

    fn doubts(&mut self, publisher: Side) -> Result<Doubts> {
        let stamps = evidence::stamps(&mut self.stream(publisher))?;
        Ok(self.state.plan.evidence(publisher).doubts(&stamps))
    }
}

fn refuse_differences(tables: BTreeSet<String>) -> Result<()> {
    require_verified(tables.into_iter().map(|table| (table, Doubt::Differs)).collect()).map(drop)
}

/// Fails if any table is in doubt for a reason other than a new data file. Returns the tables with a new file, which
/// the caller must compare.
fn require_verified(doubts: Doubts) -> Result<BTreeSet<String>> {
    let serious = doubts.iter().filter(|(_, doubt)| **doubt != Doubt::NewFile);
    let mut lines: Vec<String> = serious.map(|(table, doubt)| format!("{table} {doubt}")).collect();
    if lines.is_empty() {
        return Ok(doubts.into_keys().collect());
    }
    if lines.len() > MAX_NAMED_TABLES {
        let others = lines.split_off(MAX_NAMED_TABLES).len();
        lines.push(format!("and {others} more, which `status` lists"));
    }
    Err(failure(format!(
        "the rows of the two sides are not known to be equal:\n  {}\n\
             Run `verify`, and `copy TABLE` for each table that differs. --risk-wrong-rows moves the writes without this proof.",
        lines.join("\n  ")
    )))
}

//! A new copy of streamed tables, while the application keeps writing. Each copy is compared afterwards.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlState};
use postgres_protocol::escape::escape_literal;

use super::Import;
use crate::evidence::{self, Doubt, Evidence};
use crate::layout::with_relations;
use crate::server::Side;
use crate::snapshots::Snapshots;
use crate::state::Registry;
use crate::{Context, Step, failure, transfer};

/// Copies tables again to the subscribing database, replacing their rows, and returns their quoted names. An
/// unqualified name refers to `public`, and a partitioned table stands for its partitions.
pub fn copy(context: &Context, names: &[String]) -> Result<BTreeSet<String>> {
    Registry::open(context)?.locked()?.load()?.run(&[Step::Following, Step::CutOver], |state| {
        let publisher = state.publisher()?;
        let mut import = Import::connect(context, state)?;
        let tables = import.resolve(publisher, names)?;
        if publisher == Side::Source {
            import.unblock_stream(&tables)?;
            import.require_unchanged_schema()?;
        }
        import.copy_again(publisher, &tables)?;
        Ok(tables)
    })
}

impl Import<'_> {
    /// Recopies the tables whose rows differ after a migration, or in which a verification found differences.
    pub(super) fn repair_marked_tables(&mut self) -> Result<()> {
        let stamps = evidence::stamps(&mut self.stream(Side::Source))?;
        if self.state.plan.evidence.is_empty() {
            // The initial copy has just ended.
            self.state.plan.evidence = Evidence::uniform(stamps, Some(Doubt::Unverified));
            return self.state.enter(self.state.step);
        }
        let mut marked = self.state.plan.evidence.doubts(&stamps);
        marked.retain(|_, doubt| matches!(doubt, Doubt::Altered | Doubt::Differs));
        self.repair(Side::Source, &marked.into_keys().collect())
    }

    /// Compares tables, and copies those again that differ.
    pub(super) fn repair(&mut self, publisher: Side, tables: &BTreeSet<String>) -> Result<()> {
        let unequal = self.compare(publisher, tables)?.unequal_tables();
        self.copy_again(publisher, &unequal)
    }

    fn copy_again(&mut self, publisher: Side, tables: &BTreeSet<String>) -> Result<()> {
        let Some(first) = tables.first() else { return Ok(()) };
        let subscriber = self.stream(publisher).to;
        if !subscriber.is_replica {
            let side = subscriber.side;
            return Err(failure(format!(
                "copying {first} needs the right to set session_replication_role at the {side}"
            )));
        }
        let layout = self.shared_layout(publisher)?;
        self.mark_as_different(publisher, tables)?;
        for (name, table) in layout.tables().filter(|(name, _)| tables.contains(*name)) {
            self.context.say(format!("copying {name} again from the {publisher}"));
            Snapshots::write(&mut self.stream(publisher), name, |from, to| {
                transfer::replace_rows(Some(from), to, name, table, &BTreeSet::new())
            })?;
        }
        match self.compare(publisher, tables)?.differences.first() {
            None => Ok(()),
            Some(difference) => Err(failure(format!(
                "{difference}, also after a new copy; a generated column may be computed differently on the two sides"
            ))),
        }
    }

    /// Records that these tables may differ. This happens before any row is touched, so that the mark survives a
    /// failure or a kill.
    fn mark_as_different(&mut self, publisher: Side, tables: &BTreeSet<String>) -> Result<()> {
        let stamps = evidence::stamps(&mut self.stream(publisher))?;
        for (table, stamp) in stamps.iter().filter(|(table, _)| tables.contains(*table)) {
            self.state.plan.evidence_mut(publisher).record(table, stamp, Some(Doubt::Differs));
        }
        self.state.enter(self.state.step)
    }

    /// Empties tables at the target if the subscription has stopped. Their outdated rows may conflict with the source's changes, and
    /// the copy needs a running subscription. The source is never emptied in this way, because a rollback may still need its rows.
    fn unblock_stream(&mut self, tables: &BTreeSet<String>) -> Result<()> {
        match self.stream(Side::Source).catch_up() {
            Err(error) if error.state() == SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE => {
                self.context.say(error.message())
            }
            outcome => return outcome.map(drop),
        }
        let layout = self.shared_layout(Side::Source)?;
        self.mark_as_different(Side::Source, tables)?;
        for (name, table) in layout.tables().filter(|(name, _)| tables.contains(*name)) {
            self.context.say(format!("emptying {name} at the target"));
            self.target.run("BEGIN")?;
            transfer::replace_rows(None, &mut self.target, name, table, &BTreeSet::new())?;
            self.target.run("COMMIT")?;
        }
        Ok(())
    }

    /// The streamed tables that the user's names stand for.
    pub(super) fn resolve(&mut self, publisher: Side, names: &[String]) -> Result<BTreeSet<String>> {
        let mut stream = self.stream(publisher);
        let streamed = stream.tables()?;
        let mut tables = BTreeSet::new();
        for name in names {
            let literal = escape_literal(name);
            let oid: u32 = stream.from.value(&format!(
                "SELECT (CASE cardinality(parse_ident({literal})) WHEN 1 THEN 'public.' ELSE '' END || {literal})::regclass::oid"
            ))?;
            let found = stream.from.names(&with_relations(&format!(
                "SELECT name FROM relations WHERE oid = '{oid}' OR oid IN (SELECT relid::oid FROM pg_partition_tree('{oid}'))"
            )))?;
            if found.is_disjoint(&streamed) {
                return Err(failure(format!(
                    "{name} is not a streamed table; other tables are copied while writes pause"
                )));
            }
            tables.extend(&found & &streamed);
        }
        Ok(tables)
    }
}

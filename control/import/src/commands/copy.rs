//! A new copy of tables, while the application keeps writing. The copy of a streamed table is compared afterwards.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlState};
use postgres_protocol::escape::escape_literal;

use super::Import;
use crate::evidence::{self, Doubt, Evidence};
use crate::layout::with_relations;
use crate::server::Side;
use crate::snapshots::Snapshots;
use crate::state::Registry;
use crate::{Context, Step, failure, large_objects, transfer};

/// Copies tables again to the subscribing database, replacing their rows, and returns their quoted names. An
/// unqualified name refers to `public`, and a partitioned table stands for its partitions. The name `large objects`
/// stands for all of these.
pub fn copy(context: &Context, names: &[String]) -> Result<BTreeSet<String>> {
    Registry::open(context)?.locked()?.load()?.run(&[Step::Following, Step::CutOver], |state| {
        let publisher = state.publisher()?;
        let mut import = Import::connect(context, state)?;
        let (objects, names): (Vec<String>, Vec<String>) =
            names.iter().cloned().partition(|name| name == large_objects::LABEL);
        if !objects.is_empty() && import.state.plan.skips_large_objects {
            return Err(failure("the large objects have been left out"));
        }
        let layout = import.shared_layout(publisher)?;
        let streamed = import.stream(publisher).tables()?;
        let all = layout.tables().map(|(name, _)| name.clone()).collect();
        let mut tables = import.resolve(publisher, &names, &all, "is not a table of this move")?;
        if publisher == Side::Source {
            import.unblock_stream(&(&tables & &streamed))?;
            import.require_unchanged_schema()?;
        } else if !tables.is_subset(&streamed) {
            transfer::require_writable(&mut import.source, &layout, &streamed, &import.state.plan.trusted_roles)?;
        }
        import.copy_again(publisher, &(&tables & &streamed))?;
        import.copy_tables(publisher, &layout, |name| tables.contains(name) && !streamed.contains(name))?;
        if !objects.is_empty() {
            import.copy_large_objects(publisher)?;
        }
        tables.extend(objects);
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
                transfer::replace_rows(Some(from), to, name, table, &BTreeSet::new()).map(drop)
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

    /// Returns those of `candidates` that the user's names stand for. `refusal` is said of a name that stands for none.
    pub(super) fn resolve(
        &mut self,
        publisher: Side,
        names: &[String],
        candidates: &BTreeSet<String>,
        refusal: &str,
    ) -> Result<BTreeSet<String>> {
        let stream = self.stream(publisher);
        let mut tables = BTreeSet::new();
        for name in names {
            let literal = escape_literal(name);
            let oid: u32 = stream.from.value(&format!(
                "SELECT (CASE cardinality(parse_ident({literal})) WHEN 1 THEN 'public.' ELSE '' END || {literal})::regclass::oid"
            ))?;
            let found = stream.from.names(&with_relations(&format!(
                "SELECT name FROM relations WHERE oid = '{oid}' OR oid IN (SELECT relid::oid FROM pg_partition_tree('{oid}'))"
            )))?;
            if found.is_disjoint(candidates) {
                return Err(failure(format!("{name} {refusal}")));
            }
            tables.extend(&found & candidates);
        }
        Ok(tables)
    }
}

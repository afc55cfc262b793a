//! The data that no stream carries: some tables, and the large objects.
//!
//! Each copy is stored with its digest, and the side without the writes must keep that digest. `verify` tests this for all such data.
//! No trigger can guard large objects, and the owner of a table can evade its trigger. So the commands that would overwrite or abandon a
//! late write to these test it too.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_base::error::{Result, SqlState};

use super::Import;
use super::verify::{Difference, Verification};
use crate::digest::Digest;
use crate::layout::{Layout, Relation};
use crate::server::{Server, Side};
use crate::session::{Mismatch, objects};
use crate::state::{LastCopy, Plan};
use crate::{dump, fence, large_objects, transfer};

/// A table, or all large objects.
#[derive(Clone, Copy)]
enum Part<'a> {
    Table(&'a str, &'a Relation),
    LargeObjects,
}

impl Part<'_> {
    fn name(&self) -> &str {
        match self {
            Self::Table(name, _) => name,
            Self::LargeObjects => large_objects::LABEL,
        }
    }

    /// Returns the record of a copy whose rows had this digest.
    fn record(self, digest: String) -> LastCopy {
        let columns = match self {
            Self::Table(_, table) => dump::hash(&table.list_stored(|name, type_name| format!("{name} {type_name}"))),
            Self::LargeObjects => String::new(),
        };
        LastCopy::Finished { columns, digest }
    }

    /// Returns the record that a copy from `server` would get now.
    fn read(self, server: &mut Server) -> Result<LastCopy> {
        Ok(self.record(match self {
            Self::Table(name, table) => transfer::digest(server, name, table)?,
            Self::LargeObjects => large_objects::digest(server)?,
        }))
    }
}

/// Returns whether two records are of the same columns, and have other rows. A migration outdates a record, but is no write.
fn has_other_rows(earlier: &LastCopy, present: &LastCopy) -> bool {
    match (earlier, present) {
        (LastCopy::Finished { columns, digest }, LastCopy::Finished { columns: later, digest: other }) => {
            columns == later && digest != other
        }
        _ => false,
    }
}

/// Finds the writes that have slipped past the fence of `server` since it gave up its writes.
pub(super) fn late_writes(server: &mut Server, plan: &Plan) -> Result<Vec<Mismatch>> {
    let side = server.side;
    let mismatch = |name: &str| {
        let message =
            format!("this has changed at the {side} since the writes have moved, and that change would be lost");
        Mismatch::refusal(format!("WRITES to {}", name.replace('"', "")), message)
    };
    let foreign = fence::foreign_tables(server)?;
    let layout = Layout::read(server, &plan.left_out)?;
    let tables =
        layout.tables().filter(|(name, _)| foreign.contains(*name)).map(|(name, table)| Part::Table(name, table));
    let mut mismatches = Vec::new();
    for part in tables.chain((!plan.skips_large_objects).then_some(Part::LargeObjects)) {
        // Data that has never been copied must be empty.
        let copied = plan.copies.get(part.name()).cloned().unwrap_or_else(|| part.record(Digest::default().finish()));
        let is_unchanged = copied == LastCopy::Unfinished
            || match part.read(server) {
                // The copy was able to read all of it.
                Err(error) if error.state() == SqlState::INSUFFICIENT_PRIVILEGE => false,
                present => present? == copied,
            };
        mismatches.extend((!is_unchanged).then(|| mismatch(part.name())));
    }
    if let Some(frozen) = &plan.frozen_schema
        && Digest::of(&objects::read(server, plan)?) != *frozen
    {
        mismatches.push(mismatch("the schema"));
    }
    Ok(mismatches)
}

impl Import<'_> {
    /// Gives the target its first copy, which the views may read and `verify` compares.
    pub(super) fn make_first_copies(&mut self, layout: &Layout) -> Result<()> {
        // Replicated DDL, such as a new constraint, could fail on outdated rows.
        if !self.state.plan.follows_ddl {
            let streamed = self.stream(Side::Source).tables()?;
            self.copy_tables(Side::Source, layout, |name| !streamed.contains(name))?;
        }
        self.copy_large_objects(Side::Source).map(drop)
    }

    /// Replaces the rows of the `chosen` tables, which must not be streamed, by those of `publisher`.
    pub(super) fn copy_tables(
        &mut self,
        publisher: Side,
        layout: &Layout,
        chosen: impl Fn(&str) -> bool,
    ) -> Result<()> {
        let tables = Vec::from_iter(layout.tables().filter(|(name, _)| chosen(name)));
        if tables.is_empty() {
            return Ok(());
        }
        let trusted = self.state.plan.trusted_roles.clone();
        self.state.plan.copies.extend(tables.iter().map(|(name, _)| ((*name).clone(), LastCopy::Unfinished)));
        self.store_plan()?;
        for (name, table) in tables {
            let stream = self.stream(publisher);
            stream.to.run("BEGIN")?;
            let digest = transfer::replace_rows(Some(stream.from), stream.to, name, table, &trusted)?;
            stream.to.run("COMMIT")?;
            self.state.plan.copies.insert(name.clone(), Part::Table(name, table).record(digest));
        }
        self.store_plan()
    }

    /// Copies the large objects of `publisher` that the other side lacks, unless the user has left them out. Returns the time that
    /// their comparison has taken.
    pub(super) fn copy_large_objects(&mut self, publisher: Side) -> Result<Duration> {
        if self.state.plan.skips_large_objects {
            return Ok(Duration::ZERO);
        }
        let label = large_objects::LABEL.to_owned();
        if !self.state.plan.copies.contains_key(&label) && !self.has_large_objects()? {
            return Ok(Duration::ZERO);
        }
        self.state.plan.copies.insert(label.clone(), LastCopy::Unfinished);
        self.store_plan()?;
        let stream = self.stream(publisher);
        let copied = large_objects::copy(stream.from, stream.to)?;
        if copied.objects > 0 {
            self.context.say(format!("  copied or removed {} large objects", copied.objects));
        }
        self.state.plan.copies.insert(label, Part::LargeObjects.record(copied.digest.finish()));
        self.store_plan()?;
        Ok(copied.comparison)
    }

    fn has_large_objects(&mut self) -> Result<bool> {
        Ok(large_objects::exist(&mut self.source)? || large_objects::exist(&mut self.target)?)
    }

    /// Compares the tables that are not `streamed`, and the large objects. Changes of `publisher` since their copy are no differences.
    pub(super) fn compare_copies(
        &mut self,
        publisher: Side,
        layout: &Layout,
        streamed: &BTreeSet<String>,
        verification: &mut Verification,
    ) -> Result<()> {
        let has_objects = !self.state.plan.skips_large_objects && self.has_large_objects()?;
        let tables =
            layout.tables().filter(|(name, _)| !streamed.contains(*name)).map(|(name, table)| Part::Table(name, table));
        for part in tables.chain(has_objects.then_some(Part::LargeObjects)) {
            let name = part.name().to_owned();
            let stream = self.stream(publisher);
            let present = part.read(stream.to)?;
            let is_equal = part.read(stream.from)? == present;
            let is_changed = match (self.state.plan.copies.get(&name), part) {
                (Some(copied), _) => has_other_rows(copied, &present),
                // A migration may have filled a new table on each side.
                (None, Part::Table(..)) => false,
                (None, Part::LargeObjects) => present != part.record(Digest::default().finish()),
            };
            if is_changed && !is_equal {
                let problem = match publisher {
                    Side::Source => "differs at the target from what was copied there",
                    Side::Target => "differs at the source from what was copied",
                };
                verification.differences.push(Difference { table: name.clone(), key: String::new(), problem });
            } else if !is_equal {
                verification.outdated.push(name.clone());
            }
            verification.unstreamed.push(name);
        }
        Ok(())
    }
}

//! [`Routing`]: the partitioned tables whose rows a subscription writes through the root.
//!
//! A source usually publishes partitions by their own names, and their rows go to the local partitions of those names. That loads
//! each partition in bulk. But bounds can mean something else here, as with the hash of an enum or another collation. The first row
//! that does not fit makes its table *routed*, and the attempt is repeated. All rows of the table are then written and found through
//! its root.
//!
//! A partition of a routed table no longer has the rows of its namesake. So an action on only some of the partitions is refused.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Catalog, Oid, Table};

use super::RelationName;

/// The OIDs of a subscription's routed tables: the partitioned tables whose rows it writes through the root.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Routing(pub BTreeSet<Oid>);

impl Routing {
    /// Returns the table to which the rows of a subscribed table are written, with its name. This is a routed ancestor,
    /// or else the subscribed table itself.
    pub fn destination(
        &self,
        catalog: &Catalog,
        table: Oid,
        name: &RelationName,
        is_subscribed: impl Fn(Oid) -> bool,
    ) -> Result<(Oid, RelationName)> {
        let Some(root) = self.root_of(catalog, table) else { return Ok((table, name.clone())) };
        if !may_route(catalog, root, is_subscribed) {
            return Err(refusal("a partition that is not subscribed or has another owner", root));
        }
        let schema = catalog.schema_name(root.schema).expect("a table has a schema").to_owned();
        Ok((root.oid, RelationName { schema, name: root.name.clone() }))
    }

    /// Returns the partitioned table that should be written through its root from now on, after a write to `table` has
    /// failed with this error.
    pub fn needed_after(
        &self,
        error: &SqlError,
        catalog: &Catalog,
        table: Oid,
        is_subscribed: impl Fn(Oid) -> bool,
    ) -> Option<Oid> {
        let partition = catalog.table(table).filter(|found| found.is_partition())?;
        let fields = error.fields();
        // Unlike a CHECK constraint, the bound of a partition has no name.
        let is_misplaced = error.state() == SqlState::CHECK_VIOLATION
            && fields.constraint.is_none()
            && fields.table.as_ref() == Some(&partition.name);
        let root = catalog.ancestors(table).pop()?;
        (is_misplaced && self.root_of(catalog, table).is_none() && may_route(catalog, root, is_subscribed))
            .then_some(root.oid)
    }

    /// Returns the routed tables in which an action affects all partitions. Fails with 0A000 if it affects only some
    /// partitions of a routed table.
    pub fn wholly_affected(
        &self,
        action: &str,
        catalog: &Catalog,
        is_affected: impl Fn(&Table) -> bool,
    ) -> Result<Vec<Oid>> {
        let mut whole = Vec::new();
        for root in self.0.iter().filter_map(|oid| catalog.table(*oid)) {
            if leaves(catalog, root).all(|leaf| is_affected(leaf)) {
                whole.push(root.oid);
            } else if leaves(catalog, root).any(|leaf| is_affected(leaf)) {
                return Err(refusal(&format!("{action} single partitions"), root));
            }
        }
        Ok(whole)
    }

    /// Fails with 0A000 if a replicated statement has dropped, detached or truncated single partitions of a table that
    /// is written through its root.
    pub fn check_ddl(&self, before: &Catalog, after: &Catalog) -> Result<()> {
        let has_lost_rows = |old: &Table| {
            self.root_of(after, old.oid).is_none()
                || after.table(old.oid).is_none_or(|new| new.truncations != old.truncations)
        };
        self.wholly_affected("dropping, detaching or refilling", before, has_lost_rows).map(drop)
    }

    fn root_of<'c>(&self, catalog: &'c Catalog, table: Oid) -> Option<&'c Arc<Table>> {
        catalog.ancestors(table).into_iter().find(|above| self.0.contains(&above.oid))
    }
}

/// Returns the error 0A000 for a feature that is unsupported on a table that is written through its root.
pub(crate) fn refusal(feature: &str, root: &Table) -> SqlError {
    SqlError::unsupported(format!("{feature} in routed table \"{}\"", root.name)).with_detail(
        "The partitions of the table have other rows here than at the publisher, so the subscription writes through its root.",
    )
}

fn leaves<'c>(catalog: &'c Catalog, root: &Table) -> impl Iterator<Item = &'c Arc<Table>> {
    catalog.descendants(root.oid).into_iter().filter(|table| !table.is_partitioned())
}

/// Returns whether writes through a partitioned root table reach only subscribed tables. The writes run as the root's
/// owner, so they must also run no code of another role.
fn may_route(catalog: &Catalog, root: &Table, is_subscribed: impl Fn(Oid) -> bool) -> bool {
    let is_covered =
        |table: &&Arc<Table>| table.owner == root.owner && (table.is_partitioned() || is_subscribed(table.oid));
    catalog.descendants(root.oid).iter().all(is_covered)
}

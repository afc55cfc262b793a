//! Relation versions, by which a cached plan detects that a definition has changed.

use std::hash::BuildHasher;
use std::sync::Arc;

use foldhash::quality::FixedState;

use crate::persistence::object::{ObjectKey, ObjectKind};
use crate::{Catalog, Oid};

/// A digest of an object's catalog row, so that equal rows have the same version. It consists of two 64-bit hashes, so
/// that different versions do not collide.
pub(crate) type RowVersion = [u64; 2];

/// The version of everything that planning reads about a relation. Equal versions give the same plans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelationVersion {
    object: Option<RowVersion>,
    statistics: Option<RowVersion>,
    schema: Option<Box<str>>,
    /// The name of a sequence, whose catalog row has no version.
    sequence_name: Option<Box<str>>,
    /// The tables with foreign keys to the relation. They are searched when rows of the relation are deleted.
    referencing: Vec<(Oid, Option<RowVersion>)>,
    /// A digest of the relation's descendants and ancestors.
    hierarchy: Option<u64>,
}

/// Returns the version of a catalog row, for plan invalidation. Returns `None` for the kinds of rows that no plan
/// holds.
pub(crate) fn of_row(key: ObjectKey, value: &[u8]) -> Option<RowVersion> {
    let planned =
        matches!(
            key.kind,
            ObjectKind::Table | ObjectKind::View | ObjectKind::Statistics | ObjectKind::TextSearch | ObjectKind::Type
        ) || matches!(key.kind, ObjectKind::Function | ObjectKind::Operator | ObjectKind::Cast | ObjectKind::Collation);
    planned.then(|| [1, 2].map(|seed| FixedState::with_seed(seed).hash_one(value)))
}

impl Catalog {
    /// Whether the transaction that reads this catalog has created, altered or dropped a table. Data derived from such a definition
    /// must not be shared, because a rollback leaves no trace in [`Catalog::version`].
    pub fn has_uncommitted_definition(&self, table: Oid) -> bool {
        let version = |catalog: &Catalog| catalog.row_version(ObjectKind::Table, table);
        self.committed.as_deref().is_some_and(|committed| version(committed) != version(self))
    }

    /// Whether a table has the same definition in another catalog, whatever its statistics are.
    pub fn has_same_definition(&self, other: &Catalog, table: Oid) -> bool {
        self.row_version(ObjectKind::Table, table) == other.row_version(ObjectKind::Table, table)
    }

    /// Returns the keys of the rows that a later committed catalog has written anew or lacks. A row counts even if it has got its
    /// former content back.
    pub fn rows_replaced_in<'c>(&'c self, later: &'c Catalog) -> impl Iterator<Item = ObjectKey> + 'c {
        // Each version of a row has a charge of its own.
        let is_kept = |key, own| later.charges.get(key).is_some_and(|theirs| Arc::ptr_eq(own, theirs));
        self.charges.iter().filter(move |&(key, own)| !is_kept(key, own)).map(|(key, _)| *key)
    }

    /// Returns the version of a relation. The version of a missing relation differs from that of any other relation.
    pub fn relation_version(&self, oid: Oid) -> RelationVersion {
        let row = |kind, oid| self.row_version(kind, oid);
        let schema = self.relation_by_oid(oid).and_then(|relation| self.schema_name(relation.schema()));
        let mut referencing: Vec<_> =
            self.referencing_tables(oid).iter().map(|child| (*child, row(ObjectKind::Table, *child))).collect();
        referencing.sort_unstable();
        RelationVersion {
            object: row(ObjectKind::Table, oid).or_else(|| row(ObjectKind::View, oid)),
            statistics: row(ObjectKind::Statistics, oid),
            schema: schema.map(Box::from),
            sequence_name: self.sequence(oid).map(|sequence| Box::from(&*sequence.name)),
            hierarchy: self.hierarchy_version(oid),
            referencing,
        }
    }
}

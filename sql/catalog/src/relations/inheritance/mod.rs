//! Inheritance and partitioning: the place of a table in a hierarchy, and the catalog's index of children.
//!
//! Only the child stores the link, so creating or attaching a partition writes one row. Columns and checks of parent and child
//! correspond by name. A partitioned table and its indexes have trees like any others, which stay empty.

mod bound;
mod display;
mod partition_set;

use std::hash::BuildHasher;
use std::sync::{Arc, OnceLock};

use alluvium_base::supervision::unsupervised;
use alluvium_types::{DataType, PartitionEntry};
pub use bound::{BoundValue, PartitionBound, RangeValue};
use foldhash::quality::FixedState;
use hashbrown::HashSet;
pub use partition_set::{KeyInterval, PartitionSet};
use serde::{Deserialize, Serialize};

use crate::descriptor::is_default;
use crate::persistence::object::ObjectKind;
use crate::snapshot::shared_map::SharedMap;
use crate::stored::Definition;
use crate::{Catalog, ForeignKey, Oid, Table, TableIndex};

/// The maximum depth of an inheritance or partition hierarchy. It bounds the recursion over parents and children.
pub const MAX_HIERARCHY_DEPTH: usize = 64;

/// The place of a table in a hierarchy. The default is that of a table without parents that is not partitioned.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inheritance {
    /// The parents, in order. A partition has one.
    #[serde(skip_serializing_if = "is_default")]
    pub parents: Vec<Oid>,
    /// The key of a partitioned table.
    #[serde(skip_serializing_if = "is_default")]
    pub key: Option<PartitionKey>,
    /// The bound of a partition.
    #[serde(skip_serializing_if = "is_default")]
    pub bound: Option<PartitionBound>,
    /// The positions of the columns that only the table's parents define, for which `attislocal` is false.
    #[serde(skip_serializing_if = "is_default")]
    pub inherited_columns: Vec<usize>,
    /// The checks that only the table's parents define.
    #[serde(skip_serializing_if = "is_default")]
    pub inherited_checks: Vec<Oid>,
    /// The checks that are marked NO INHERIT.
    #[serde(skip_serializing_if = "is_default")]
    pub private_checks: Vec<Oid>,
    /// Indexes and foreign keys of a partition, each with the parent's object that it is a part of.
    #[serde(skip_serializing_if = "is_default")]
    pub attached: Vec<(Oid, Oid)>,
    /// The number of times that DETACH PARTITION or NO INHERIT has removed a child from the table.
    #[serde(skip_serializing_if = "is_default")]
    pub detachments: u64,
}

/// PARTITION BY.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct PartitionKey {
    pub strategy: PartitionStrategy,
    pub parts: Vec<KeyPart>,
}

/// The way in which rows are assigned to partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum PartitionStrategy {
    Range,
    List,
    Hash,
}

/// A column or an expression of a partition key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct KeyPart {
    /// The column or expression that supplies the key's values.
    pub source: KeySource,
    pub data_type: DataType,
    /// The COLLATE clause, if it differs from the column's collation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub collation: Option<Oid>,
    /// The collator by which bounds are compared; `None`: by bytes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub collator: Option<alluvium_types::collation::Collator>,
    /// The operator class, where it is not the default one.
    #[serde(default, skip_serializing_if = "is_default")]
    pub class: Option<String>,
}

/// The source of the values of a [`KeyPart`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum KeySource {
    /// A position in [`Table::columns`].
    Column(usize),
    /// An immutable expression over the row.
    Expression(Definition),
}

impl PartitionStrategy {
    /// Returns the strategy's name in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::List => "list",
            Self::Hash => "hash",
        }
    }
}

impl PartitionKey {
    /// Returns whether the partition key depends on a column.
    pub fn reads(&self, column: usize) -> bool {
        self.parts.iter().any(|part| match &part.source {
            KeySource::Column(position) => *position == column,
            KeySource::Expression(definition) => definition.reads(column),
        })
    }

    /// Returns the expressions in the partition key.
    pub fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.parts.iter().filter_map(|part| match &part.source {
            KeySource::Column(_) => None,
            KeySource::Expression(definition) => Some(definition),
        })
    }
}

impl Table {
    /// Returns whether the table's rows are stored in partitions.
    #[inline]
    pub fn is_partitioned(&self) -> bool {
        self.inheritance.key.is_some()
    }

    /// Returns whether the table is a partition of another table.
    #[inline]
    pub fn is_partition(&self) -> bool {
        self.inheritance.bound.is_some()
    }

    /// Returns the parent table, if this table is a partition.
    pub fn partition_of(&self) -> Option<Oid> {
        self.inheritance.parents.first().copied().filter(|_| self.is_partition())
    }

    /// Returns the parent's index or foreign key to which this partition's object `own` is attached.
    pub fn attached_to(&self, own: Oid) -> Option<Oid> {
        self.inheritance.attached.iter().find(|(part, _)| *part == own).map(|(_, whole)| *whole)
    }

    /// Returns this partition's index or foreign key that is attached to the given object of the parent.
    pub fn part_of(&self, parents: Oid) -> Option<Oid> {
        self.inheritance.attached.iter().find(|(_, whole)| *whole == parents).map(|(part, _)| *part)
    }

    /// Returns, for each column of this table, the position of the column with the same name in `other`.
    pub fn positions_in(&self, other: &Table) -> Vec<Option<usize>> {
        let find = |(at, column): (usize, &crate::Column)| match other.columns.get(at) {
            _ if column.dropped => None,
            Some(same) if !same.dropped && same.name == column.name => Some(at),
            _ => other.column(&column.name),
        };
        self.columns.iter().enumerate().map(find).collect()
    }
}

/// The children of each table.
#[derive(Clone, Debug, Default)]
pub(crate) struct ChildIndex {
    /// The pairs of a parent table's OID and a child table's OID.
    links: SharedMap<(Oid, Oid), ()>,
    /// The properties that each table derives from its descendants. They are computed on first use, and replaced
    /// whenever a descendant changes.
    summaries: SharedMap<Oid, Arc<Derived>>,
}

/// Properties of a table that are derived from its descendants. Each takes a pass over them, and DDL needs only the first.
#[derive(Debug, Default)]
struct Derived {
    partitions: OnceLock<Arc<PartitionSet>>,
    summary: OnceLock<Summary>,
}

/// The properties of a table's hierarchy that plans depend on.
#[derive(Debug)]
struct Summary {
    version: u64,
    has_adapted: bool,
}

impl Catalog {
    /// Adds a table to the index of children, or removes it.
    pub(crate) fn link(&mut self, table: &Table, is_present: bool) {
        for parent in &table.inheritance.parents {
            match is_present {
                true => self.child_index.links.insert((*parent, table.oid), ()),
                false => self.child_index.links.remove(&(*parent, table.oid)),
            };
        }
        if !is_present {
            self.child_index.summaries.remove(&table.oid);
        } else if table.is_partitioned() || self.has_children(table.oid) {
            self.child_index.summaries.insert(table.oid, Arc::default());
        }
        self.forget_summaries(table.inheritance.parents.clone());
    }

    /// Resets the cached summaries of a table's ancestors.
    pub(crate) fn forget_parents_summaries(&mut self, table: Oid) {
        self.forget_summaries(self.table(table).map_or_else(Vec::new, |table| table.inheritance.parents.clone()));
    }

    /// Discards the cached hierarchy summaries of tables and of their ancestors.
    fn forget_summaries(&mut self, mut tables: Vec<Oid>) {
        let mut at = 0;
        while let Some(oid) = tables.get(at).copied() {
            at += 1;
            let Some(parents) = self.table(oid).map(|table| table.inheritance.parents.clone()) else { continue };
            self.child_index.summaries.insert(oid, Arc::default());
            tables.extend(parents.into_iter().filter(|parent| !tables.contains(parent)).collect::<Vec<_>>());
        }
    }

    fn summary(&self, table: Oid) -> Option<&Summary> {
        Some(self.child_index.summaries.get(&table)?.summary.get_or_init(|| {
            let mut summary = Summary { version: 0, has_adapted: false };
            for child in self.children(table) {
                let below = self.summary(child.oid);
                let rows = [ObjectKind::Table, ObjectKind::Statistics].map(|kind| self.row_version(kind, child.oid));
                let referencing = self.referencing_tables(child.oid);
                let version = (summary.version, rows, referencing, below.map(|below| below.version));
                summary.version = FixedState::with_seed(1).hash_one(version);
                summary.has_adapted |= child.adapted_from.is_some() || below.is_some_and(|below| below.has_adapted);
            }
            summary
        }))
    }

    /// A digest of everything in a table's hierarchy that a plan over the table may depend on.
    pub(crate) fn hierarchy_version(&self, table: Oid) -> Option<u64> {
        let below = self.summary(table).map(|summary| summary.version).filter(|version| *version != 0);
        if self.table(table)?.inheritance.parents.is_empty() {
            return below;
        }
        let above = self.ancestors(table).into_iter().fold(0, |version, ancestor| {
            let referencing = self.referencing_tables(ancestor.oid).iter();
            let rows: Vec<_> =
                referencing.chain([&ancestor.oid]).map(|oid| self.row_version(ObjectKind::Table, *oid)).collect();
            let siblings = self.partitions(ancestor.oid).map(|set| set.version());
            FixedState::with_seed(1).hash_one((version, rows, siblings))
        });
        Some(above ^ below.unwrap_or(0))
    }

    /// Whether a table has partitions or children.
    #[inline]
    pub fn has_children(&self, table: Oid) -> bool {
        self.children(table).next().is_some()
    }

    /// Whether a query over a table reads other tables.
    #[inline]
    pub fn is_parent(&self, table: &Table) -> bool {
        table.is_partitioned() || self.child_index.summaries.get(&table.oid).is_some() && self.has_children(table.oid)
    }

    /// The partitions or children of a table, by OID.
    pub fn children(&self, table: Oid) -> impl Iterator<Item = &Arc<Table>> {
        self.child_index
            .links
            .find_all(move |(parent, _)| parent.cmp(&table))
            .filter_map(|((_, child), ())| self.table(*child))
    }

    /// The parents of a table, in order.
    pub fn parents<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a Arc<Table>> {
        table.inheritance.parents.iter().filter_map(|parent| self.table(*parent))
    }

    /// The descendants of a table, each once and level by level.
    pub fn descendants(&self, table: Oid) -> Vec<&Arc<Table>> {
        let mut found: Vec<_> = self.children(table).collect();
        let mut seen: HashSet<Oid> = found.iter().map(|child| child.oid).collect();
        let mut at = 0;
        while let Some(next) = found.get(at).map(|child| child.oid) {
            found.extend(self.children(next).filter(|child| seen.insert(child.oid)));
            at += 1;
        }
        found
    }

    /// The ancestors of a table, each once and the nearest first.
    pub fn ancestors(&self, table: Oid) -> Vec<&Arc<Table>> {
        let mut found: Vec<&Arc<Table>> = Vec::new();
        let mut next = self.table(table);
        let mut at = 0;
        while let Some(child) = next {
            for parent in self.parents(child) {
                if found.iter().all(|known| known.oid != parent.oid) {
                    found.push(parent);
                }
            }
            next = found.get(at).copied();
            at += 1;
        }
        found
    }

    /// Returns the GENERATED AS IDENTITY definition of a column: its own or, in a partition, that of the nearest ancestor.
    /// The identity takes precedence over a default of the partition.
    pub fn column_identity(&self, table: &Table, column: &crate::Column) -> Option<crate::Identity> {
        let is_open = column.not_null.is_some() && column.generated.is_none();
        if column.identity.is_some() || !is_open || !table.is_partition() {
            return column.identity;
        }
        self.ancestors(table.oid).into_iter().find_map(|above| above.columns[above.column(&column.name)?].identity)
    }

    /// The partitions of a partitioned table with their bounds.
    pub fn partitions(&self, table: Oid) -> Option<&Arc<PartitionSet>> {
        let derived = self.child_index.summaries.get(&table)?;
        let key = self.table(table)?.inheritance.key.as_ref()?;
        Some(derived.partitions.get_or_init(|| unsupervised(|| Arc::new(PartitionSet::new(key, self.children(table))))))
    }

    /// Returns whether the descriptor of any descendant of a table has been adapted to a snapshot that is older than
    /// its definition.
    pub fn has_adapted_descendant(&self, table: Oid) -> bool {
        self.summary(table).is_some_and(|summary| summary.has_adapted)
    }

    /// The number of parents from which a table has a column of this name.
    pub fn column_inheritance_count(&self, table: &Table, name: &str) -> usize {
        self.parents(table).filter(|parent| parent.column(name).is_some()).count()
    }

    /// Returns the NOT NULL constraints that a table's parents pass on to its column of this name.
    pub fn inherited_not_nulls<'a>(
        &'a self,
        table: &'a Table,
        column: &'a str,
    ) -> impl Iterator<Item = &'a crate::NotNull> {
        self.parents(table).filter_map(move |parent| parent.columns[parent.column(column)?].inheritable_not_null())
    }

    /// The number of parents from which a table has a check of this name.
    pub fn check_inheritance_count(&self, table: &Table, name: &str) -> usize {
        let passes_on = |parent: &&Arc<Table>| {
            parent
                .checks
                .iter()
                .any(|check| check.name == name && !parent.inheritance.private_checks.contains(&check.oid))
        };
        self.parents(table).filter(passes_on).count()
    }

    /// Whether every partition of a table, at every level, has its part of an index: `indisvalid`.
    pub fn is_index_complete(&self, table: &Table, index: Oid) -> bool {
        !table.is_partitioned()
            || self
                .children(table.oid)
                .all(|child| child.part_of(index).is_some_and(|part| self.is_index_complete(child, part)))
    }

    /// Returns the index or foreign key of a partition, at any level, that corresponds to `object` of its ancestor
    /// `root`.
    pub fn part_in(&self, partition: &Table, root: Oid, object: Oid) -> Option<Oid> {
        if partition.oid == root {
            return Some(object);
        }
        partition.part_of(self.part_in(self.table(partition.partition_of()?)?, root, object)?)
    }

    /// Returns the child objects of a table's index or foreign key in its partitions at all levels, each with its
    /// table.
    pub fn parts_of(&self, table: Oid, object: Oid) -> Vec<(Oid, Oid)> {
        let part = |partition: &Arc<Table>| Some((partition.oid, self.part_in(partition, table, object)?));
        self.descendants(table).into_iter().filter_map(part).collect()
    }

    /// The foreign keys that may refer to rows of a table: to itself, or to a table that it is a partition of.
    pub fn references_into(&self, table: &Table) -> Vec<(&Arc<Table>, &ForeignKey)> {
        let mut found = self.references_to(table.oid);
        if table.is_partition() {
            found.extend(self.ancestors(table.oid).into_iter().flat_map(|ancestor| self.references_to(ancestor.oid)));
        }
        found
    }

    /// Returns the table `relation`, or the table of the index `relation`, if that table is partitioned or is a
    /// partition.
    fn partitioning_of(&self, relation: Oid) -> Option<Arc<Table>> {
        let table = self.table(relation).cloned().or_else(|| self.index_by_oid(relation).map(|index| index.table))?;
        let is_part = if table.oid == relation { table.is_partition() } else { table.attached_to(relation).is_some() };
        (table.is_partitioned() || is_part).then_some(table)
    }

    /// The relation that a table or index is a partition of.
    fn partition_parent(&self, relation: Oid) -> Option<Oid> {
        match self.index_by_oid(relation) {
            Some(TableIndex { table, .. }) => table.attached_to(relation),
            None => self.table(relation)?.partition_of(),
        }
    }

    pub(crate) fn partition_path(&self, relation: Oid) -> Vec<Oid> {
        let first = self.partitioning_of(relation).map(|_| relation);
        std::iter::successors(first, |relation| self.partition_parent(*relation)).collect()
    }

    pub(crate) fn partition_entries(&self, relation: Oid) -> Vec<PartitionEntry> {
        let Some(root) = self.partitioning_of(relation) else { return Vec::new() };
        let entry = |table: &Arc<Table>| {
            let own = if root.oid == relation { table.oid } else { self.part_in(table, root.oid, relation)? };
            let level = self.partition_path(own).iter().position(|above| *above == relation)? as i32;
            Some(PartitionEntry {
                relation: own,
                parent: self.partition_parent(own),
                is_leaf: !table.is_partitioned(),
                level,
            })
        };
        std::iter::once(&root).chain(self.descendants(root.oid)).filter_map(entry).collect()
    }
}

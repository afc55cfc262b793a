//! The tables that a statement reaches through their ancestor, and the routing of rows to partitions.
//!
//! A member is locked and planned when its first row is met, from the catalog as it is with the lock held. So a statement pays only
//! for the partitions that it touches, and never writes by an outdated descriptor.

mod locks;

use std::sync::{Arc, Weak};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::stored::Deparser;
use alluvium_catalog::{Catalog, Oid, PartitionSet, Table};
use alluvium_planner::stored::detached_context;
use alluvium_planner::{PlanContext, partition_key, plan, plan_member};
use alluvium_types::{Datum, Row};
use hashbrown::HashMap;
pub use locks::PartitionLocks;
use parking_lot::Mutex;

use super::compile::compile_member;
use super::operators::eval_into;
use super::{CompiledExpr, Context, RowWriter};
use crate::table::{ColumnDecoder, UniqueKey, no_partition};

/// The compiled [`plan::Members`] of a table. Executions share it.
pub(crate) struct Members {
    root: Arc<Table>,
    mode: TableLockMode,
    plan: plan::Members,
    planned: Mutex<Planned>,
}

/// The partitions or child tables that have been planned from one version of the catalog.
#[derive(Default)]
struct Planned {
    catalog: Weak<Catalog>,
    members: HashMap<Oid, Arc<Member>>,
}

/// The partitions or child tables that one execution has locked, keyed by the address of their [`Members`] and their
/// OID.
pub(crate) type OpenMembers = HashMap<(usize, Oid), Arc<Member>>;

/// One table of a partition or inheritance hierarchy: the root or one of its descendants.
pub(crate) struct Member {
    pub(crate) writer: RowWriter,
    /// The decoders for all columns of the table.
    pub(crate) decoders: Vec<ColumnDecoder>,
    /// The position in this table of each column of the root, or `None` for a dropped column.
    positions: Vec<Option<usize>>,
    /// The table's partition key, as expressions over a row of the root, and the table's partitions.
    partitioning: Option<(Vec<CompiledExpr>, Arc<PartitionSet>)>,
    /// The root's unique indexes, each with the corresponding key of this table.
    keys: Vec<(Oid, UniqueKey)>,
    /// The tables that this table's foreign keys refer to.
    referenced: Vec<Oid>,
}

/// A compiled [`plan::PartitionLevel`].
pub(crate) struct PartitionLevel {
    pub(crate) key: Vec<CompiledExpr>,
    pub(crate) partitions: Arc<PartitionSet>,
    pub(crate) partition: Oid,
}

impl PartitionLevel {
    /// Whether a row belongs to the partition.
    pub(crate) fn admits(&self, row: &[Datum], cx: &Context) -> Result<bool> {
        let mut key = Row::new();
        eval_into(&self.key, row, cx, &mut key)?;
        Ok(self.partitions.route(&key)? == Some(self.partition))
    }
}

impl Members {
    /// Creates the state for the descendants of `root`. `mode` is the lock that the statement takes on each of them.
    pub(crate) fn new(root: &Arc<Table>, members: &plan::Members, mode: TableLockMode) -> Box<Self> {
        Box::new(Self { root: root.clone(), mode, plan: members.clone(), planned: Mutex::default() })
    }

    /// Returns whether any descendant has a trigger.
    pub(crate) fn have_triggers(&self) -> bool {
        self.plan.have_triggers
    }

    /// Locks and returns the table of the hierarchy with this OID.
    pub(crate) fn open(&self, oid: Oid, cx: &Context) -> Result<Arc<Member>> {
        let key = (std::ptr::from_ref(self) as usize, oid);
        if let Some(member) = cx.members.borrow().as_ref().and_then(|open| open.get(&key)) {
            return Ok(member.clone());
        }
        let mut catalog = cx.lock_and_read_catalog(oid, self.mode)?;
        let member = loop {
            let member = self.member(oid, &catalog, cx)?;
            let before = catalog.clone();
            for table in member.referenced.iter().filter(|_| self.mode == TableLockMode::RowExclusive) {
                catalog = cx.lock_and_read_catalog(*table, TableLockMode::RowShare)?;
            }
            if Arc::ptr_eq(&before, &catalog) {
                break member;
            }
        };
        cx.members.borrow_mut().get_or_insert_default().insert(key, member.clone());
        Ok(member)
    }

    /// Returns the partition that stores a new row of the root table. Fails with 23514 if there is none.
    pub(crate) fn route(&self, row: &[Datum], cx: &Context) -> Result<Arc<Member>> {
        let mut member = self.open(self.root.oid, cx)?;
        let mut values = Row::new();
        while let Some((key, partitions)) = &member.partitioning {
            eval_into(key, row, cx, &mut values)?;
            let partition = partitions.route(&values)?.map(|oid| self.open(oid, cx)).transpose()?;
            // It may have been detached while its lock was awaited.
            let parent = Some(member.table().oid);
            let Some(partition) = partition.filter(|partition| partition.table().partition_of() == parent) else {
                let search_path = cx.eval().search_path();
                let deparser = Deparser { catalog: &cx.exec().catalog, search_path: &search_path, eval: cx.eval() };
                return Err(no_partition(member.table(), &self.root, &values, deparser));
            };
            member = partition;
        }
        Ok(member)
    }

    fn member(&self, oid: Oid, catalog: &Arc<Catalog>, cx: &Context) -> Result<Arc<Member>> {
        let is_current = |planned: &Planned| std::ptr::eq(planned.catalog.as_ptr(), Arc::as_ptr(catalog));
        if let Some(member) = Some(self.planned.lock())
            .filter(|planned| is_current(planned))
            .and_then(|planned| planned.members.get(&oid).cloned())
        {
            return Ok(member);
        }
        let member = Arc::new(self.plan(oid, catalog, cx)?);
        let mut planned = self.planned.lock();
        if !is_current(&planned) {
            *planned = Planned { catalog: Arc::downgrade(catalog), members: HashMap::new() };
        }
        planned.members.insert(oid, member.clone());
        Ok(member)
    }

    fn plan(&self, oid: Oid, catalog: &Arc<Catalog>, cx: &Context) -> Result<Member> {
        let newest = catalog.table(oid).ok_or_else(|| SqlError::internal("a locked partition no longer exists"))?;
        let adapted =
            self.plan.adapted.iter().find(|table| table.oid == oid && table.newest().trees().eq(newest.trees()));
        let table = adapted.unwrap_or(newest);
        let eval = Arc::new(cx.eval().with_newest_types());
        let context =
            PlanContext { catalog: catalog.clone(), eval: eval.clone().into(), ..detached_context(cx.eval()) };
        let relation = plan_member(table, &self.root, &self.plan, &context)?;
        let (writer, key) = compile_member(&relation, &partition_key(table, &self.root, &context)?, &eval)?;
        let writer = writer.with_capture(crate::TableCapture::of(table, catalog, &eval)?);
        let unique =
            self.root.primary_key.iter().map(|key| key.oid).chain(self.root.indexes.iter().map(|index| index.oid));
        let own_key = |whole: Oid| {
            let part = catalog.part_in(table, self.root.oid, whole)?;
            Some((
                whole,
                table.indexes.iter().position(|index| index.oid == part).map_or(UniqueKey::Primary, UniqueKey::Index),
            ))
        };
        Ok(Member {
            decoders: writer.access().codec().all_decoders(&[]),
            positions: self.root.positions_in(table),
            partitioning: catalog.partitions(oid).map(|partitions| (key, partitions.clone())),
            keys: unique.filter_map(own_key).collect(),
            referenced: relation.references.iter().map(|link| link.parent.oid).collect(),
            writer,
        })
    }
}

impl Member {
    /// Returns the table's descriptor.
    pub(crate) fn table(&self) -> &Arc<Table> {
        self.writer.access().table()
    }

    /// Maps a non-dropped column of the root table to its position in this table.
    pub(crate) fn position(&self, column: usize) -> Result<usize> {
        self.positions[column].ok_or_else(|| SqlError::internal("a child lacks a column of its parent"))
    }

    /// Converts a row of the root table to the layout of this table.
    pub(crate) fn import(&self, row: &[Datum]) -> Row {
        let mut own = vec![Datum::Null; self.table().columns.len()];
        for (position, value) in self.positions.iter().zip(row) {
            position.iter().for_each(|position| own[*position].clone_from(value));
        }
        own
    }

    /// Copies the row `own` of this table to the start of `row`, in the column order of the hierarchy's root table.
    pub(crate) fn export(&self, own: &[Datum], row: &mut [Datum]) {
        for (position, value) in self.positions.iter().zip(row) {
            *value = position.map_or(Datum::Null, |position| own[position].clone());
        }
    }

    /// Returns this table's part of a unique index of the root.
    pub(crate) fn unique_key(&self, whole: Oid) -> Option<UniqueKey> {
        self.keys.iter().find(|(oid, _)| *oid == whole).map(|(_, key)| *key)
    }
}

impl Context {
    /// Locks a table that the plan does not list, and returns a catalog that is right for it from now on.
    pub(crate) fn lock_and_read_catalog(&self, table: Oid, mode: TableLockMode) -> Result<Arc<Catalog>> {
        let exec = self.exec();
        // No other session can change it. On a replica the lock would hold up changes of the catalog until the next statement.
        if alluvium_catalog::temporary::is_temporary_oid(table) {
            return Ok(Arc::clone(&exec.catalog));
        }
        self.statement().lock_table(exec.catalog.lock_key(table), mode, WaitPolicy::Block)?;
        match exec.runner.as_ref().filter(|_| exec.store.catalog_version() > exec.catalog.version()) {
            None => Ok(Arc::clone(&exec.catalog)),
            Some(runner) => {
                // Reading the catalog waits for the log.
                self.statement().interrupt().announce_long_work();
                runner.newest_catalog()
            }
        }
    }
}

/// 0A000 for ON CONFLICT DO UPDATE that would move a row.
pub(crate) fn conflict_moves_row() -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "invalid ON UPDATE specification")
        .with_detail("The result tuple would appear in a different partition than the original tuple.")
}

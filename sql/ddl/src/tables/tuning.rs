//! STATISTICS, STORAGE and COMPRESSION of columns, REPLICA IDENTITY and CLUSTER. They are checked as in PostgreSQL and recorded for the catalogs.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Column, Oid, Privilege, Relation, ReplicaIdentity, Table, TableIndex};
use alluvium_syntax::ast::{Cluster, Ident};
use alluvium_types::functions::EvalContext;

use crate::tables::reencode::{REENCODE, reencodes};
use crate::transaction::{DdlTransaction, QualifiedName, qualified};

const MAX_STATISTICS_TARGET: i32 = 10_000;

/// A column of an index, as ALTER INDEX names it.
#[derive(Clone, Copy)]
pub(crate) enum IndexAttribute<'a> {
    /// The column number, starting at 1.
    Number(u32),
    Name(&'a str),
}

/// Whether PostgreSQL could store a column's values out of line.
fn is_toastable(column: &Column) -> bool {
    column.data_type.length() < 0
}

fn not_supported(message: String) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// STORAGE.
pub(crate) fn set_storage(column: &mut Column, mode: &str, eval: &EvalContext) -> Result<()> {
    column.tuning.storage = match mode.to_lowercase().as_str() {
        "external" | "extended" | "main" if !is_toastable(column) => {
            return Err(not_supported(format!(
                "column data type {} can only have storage PLAIN",
                column.data_type.name(eval)
            )));
        }
        "default" => None,
        "plain" => Some('p'),
        "external" => Some('e'),
        "extended" => Some('x'),
        "main" => Some('m'),
        other => {
            return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid storage type \"{other}\"")));
        }
    };
    Ok(())
}

/// COMPRESSION.
pub(crate) fn set_compression(column: &mut Column, method: &str, eval: &EvalContext) -> Result<()> {
    column.tuning.compression = match method {
        "default" => None,
        _ if !is_toastable(column) => {
            return Err(not_supported(format!(
                "column data type {} does not support compression",
                column.data_type.name(eval)
            )));
        }
        "pglz" => Some('p'),
        "lz4" => Some('l'),
        other => {
            return Err(SqlError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("invalid compression method \"{other}\""),
            ));
        }
    };
    Ok(())
}

impl DdlTransaction<'_> {
    /// The target of SET STATISTICS; `None` for the default.
    pub(crate) fn statistics_target(&self, written: Option<i32>) -> Result<Option<i32>> {
        match written {
            Some(target @ ..-1) => {
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("statistics target {target} is too low")))
            }
            Some(target) if target > MAX_STATISTICS_TARGET => {
                let message = format!("lowering statistics target to {MAX_STATISTICS_TARGET}");
                self.warning_of(SqlState::INVALID_PARAMETER_VALUE, message);
                Ok(Some(MAX_STATISTICS_TARGET))
            }
            _ => Ok(written.filter(|target| *target >= 0)),
        }
    }

    /// Executes SET STATISTICS for an index column, including the corresponding indexes of partitions.
    pub(crate) fn set_index_statistics(
        &mut self,
        name: &QualifiedName,
        column: IndexAttribute<'_>,
        target: Option<i32>,
    ) -> Result<()> {
        let mode = TableLockMode::ShareUpdateExclusive;
        let Some(Relation::Index(found)) = self.lock_own_relation(name, mode)? else {
            return Err(not_supported("cannot refer to non-index column by number".to_owned()));
        };
        let target = self.statistics_target(target)?;
        let keys = found.columns();
        let index = found.name();
        let included = found.included().iter().map(|at| found.table.columns[*at].name.clone());
        let names: Vec<String> = keys.iter().map(|key| found.attribute(key).0).chain(included).collect();
        let (at, shown) = match column {
            IndexAttribute::Number(number) => ((number as usize).checked_sub(1), format!("number {number}")),
            IndexAttribute::Name(name) => (names.iter().position(|own| own == name), format!("\"{name}\"")),
        };
        let Some((at, name)) = at.and_then(|at| Some((at, names.get(at)?))) else {
            let message = format!("column {shown} of relation \"{index}\" does not exist");
            return Err(SqlError::new(SqlState::UNDEFINED_COLUMN, message));
        };
        let refused = |kind: &str| {
            not_supported(format!("cannot alter statistics on {kind} column \"{name}\" of index \"{index}\""))
        };
        if keys.get(at).ok_or_else(|| refused("included"))?.expression().is_none() {
            return Err(refused("non-expression").with_hint("Alter statistics on table column instead."));
        }
        let mut open = vec![(found.table.oid, found.oid())];
        while let Some((table, index)) = open.pop() {
            self.lock(table, mode)?;
            self.refresh()?;
            let Some(mut table) = self.catalog.table(table).map(|table| Table::clone(table)) else { continue };
            open.extend(self.catalog.children(table.oid).filter_map(|child| Some((child.oid, child.part_of(index)?))));
            for index in table.indexes.iter_mut().filter(|own| own.oid == index).map(Arc::make_mut) {
                if let Some(number) = index.columns[at].expression() {
                    index.expressions[number].statistics_target = target;
                }
            }
            self.put_table(table)?;
        }
        Ok(())
    }

    fn index_of(&self, table: &Table, Ident { name, .. }: &Ident) -> Result<TableIndex> {
        match self.catalog.relation_in(table.schema, name) {
            Some(Relation::Index(index)) if index.table.oid == table.oid => Ok(index),
            Some(_) => Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{name}\" is not an index for table \"{}\"", table.name),
            )),
            None => Err(SqlError::new(
                SqlState::UNDEFINED_OBJECT,
                format!("index \"{name}\" for table \"{}\" does not exist", table.name),
            )),
        }
    }

    /// REPLICA IDENTITY.
    pub(crate) fn set_replica_identity(&mut self, table: &Table, identity: ReplicaIdentity) -> Result<()> {
        let mut table = table.clone();
        table.marks.replica_identity = identity;
        self.put_table(table)
    }

    /// REPLICA IDENTITY USING INDEX.
    pub(crate) fn set_replica_index(&mut self, table: &Table, name: &Ident) -> Result<()> {
        let found = self.index_of(table, name)?;
        let name = &name.name;
        let refused = |state, kind: &str| {
            Err(SqlError::new(state, format!("cannot use {kind} index \"{name}\" as replica identity")))
        };
        match &found.index {
            _ if !found.unique() => return refused(SqlState::WRONG_OBJECT_TYPE, "non-unique"),
            _ if found.deferral().is_deferrable() => return refused(SqlState::FEATURE_NOT_SUPPORTED, "non-immediate"),
            Some(index) if !index.expressions.is_empty() => {
                return refused(SqlState::FEATURE_NOT_SUPPORTED, "expression");
            }
            Some(index) if index.predicate.is_some() => return refused(SqlState::FEATURE_NOT_SUPPORTED, "partial"),
            _ => {}
        }
        if let Some(column) =
            found.columns().iter().map(|key| &table.columns[key.column]).find(|column| !column.has_no_nulls())
        {
            let message = format!(
                "index \"{name}\" cannot be used as replica identity because column \"{}\" is nullable",
                column.name
            );
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        self.set_replica_identity(table, ReplicaIdentity::Index(found.oid()))
    }

    /// CLUSTER ON or, without an index, SET WITHOUT CLUSTER.
    pub(crate) fn set_clustered(&mut self, table: &Table, name: Option<&Ident>) -> Result<()> {
        let index = name.map(|name| self.clustering_index(table, name)).transpose()?;
        if table.is_partitioned() {
            return Err(not_supported("cannot mark index clustered in partitioned table".to_owned()));
        }
        let mut table = table.clone();
        table.marks.clustered = index;
        self.put_table(table)
    }

    /// Looks up an index by which a table can be clustered.
    fn clustering_index(&self, table: &Table, name: &Ident) -> Result<Oid> {
        let found = self.index_of(table, name)?;
        if let Some(index) = &found.index {
            let name = &index.name;
            if index.predicate.is_some() {
                return Err(not_supported(format!("cannot cluster on partial index \"{name}\"")));
            }
            if !matches!(index.method.name(), "btree" | "gist") {
                return Err(not_supported(format!(
                    "cannot cluster on index \"{name}\" because access method does not support clustering"
                )));
            }
        }
        Ok(found.oid())
    }

    /// Stores a table by its clustered index if that is its primary key, and otherwise warns.
    fn cluster_table(&mut self, oid: Oid) -> Result<()> {
        if let Some(index) = self.catalog.table(oid).and_then(|table| table.marks.clustered) {
            self.cluster_by_key(oid, index)?;
        }
        if let Some(table) = self.catalog.table(oid) {
            self.warn_unless_clustered(table);
        }
        Ok(())
    }

    /// Stores the partitions of a table by their parts of an index, where those are their primary keys.
    fn cluster_partitions(&mut self, table: Oid, index: Oid) -> Result<()> {
        let catalog = &self.catalog;
        let parts: Vec<(Oid, Oid)> = (catalog.descendants(table).into_iter())
            .filter(|partition| catalog.has_privilege(self.context.role, partition.oid, Privilege::Maintain))
            .filter_map(|partition| Some((partition.oid, catalog.part_in(partition, table, index)?)))
            .collect();
        parts.into_iter().try_for_each(|(partition, part)| self.cluster_by_key(partition, part))
    }

    /// Warns if the rows of a table are not stored by its clustered index.
    fn warn_unless_clustered(&self, table: &Table) {
        if let Some(index) = table.marks.clustered.and_then(|oid| table.index(oid)) {
            let message = format!(
                "the rows of \"{}\" are not reordered by index \"{}\": they stay in the order of their keys",
                table.name, index.name
            );
            self.warning_of(SqlState::FEATURE_NOT_SUPPORTED, message);
        }
    }
}

/// CLUSTER.
pub(crate) fn cluster(work: &mut DdlTransaction<'_>, statement: &Cluster) -> Result<()> {
    if let Some(option) = statement.options.iter().find(|option| !["verbose", REENCODE].contains(&&*option.name.name)) {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("unrecognized CLUSTER option \"{}\"", option.name.name),
        ));
    }
    statement
        .options
        .iter()
        .filter(|option| option.name.name == REENCODE)
        .try_for_each(|option| option.boolean().map(drop))?;
    if reencodes(statement) && (statement.table.is_none() || statement.index.is_some()) {
        return Err(not_supported("CLUSTER (REENCODE) takes one table and no index".to_owned()));
    }
    let Some(name) = &statement.table else {
        let may_maintain = |oid| work.catalog.has_privilege(work.context.role, oid, Privilege::Maintain);
        let own = work.catalog.tables().filter(|table| may_maintain(table.oid));
        let own: Vec<Oid> = own.map(|table| table.oid).collect();
        return own.into_iter().try_for_each(|oid| work.cluster_table(oid));
    };
    let name = qualified(name, work)?;
    let table =
        crate::transaction::stored_relation(work.lock_maintained(&name, TableLockMode::ShareUpdateExclusive)?, &name)?;
    if !work.is_temporary(table.schema) {
        work.require_primary()?;
    }
    if reencodes(statement) {
        return work.reencode(table.oid);
    }
    if let Some(index) = statement.index.as_ref().filter(|_| table.is_partitioned()) {
        // A partitioned table does not remember its index.
        let mut marked = Table::clone(&table);
        let index = work.clustering_index(&table, index)?;
        work.cluster_partitions(table.oid, index)?;
        marked.marks.clustered = Some(index);
        work.warn_unless_clustered(&marked);
    } else if statement.index.is_some() {
        work.set_clustered(&table, statement.index.as_ref())?;
    } else if table.marks.clustered.and_then(|oid| work.catalog.index_by_oid(oid)).is_none() {
        let message = format!("there is no previously clustered index for table \"{}\"", table.name);
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
    }
    work.cluster_table(table.oid)
}

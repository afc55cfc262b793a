//! PARTITION BY, and the restrictions on a partitioned table.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{KeyPart, KeySource, Oid, PartitionKey, PartitionStrategy, Table};
use alluvium_executor::table::require_immutable;
use alluvium_syntax::ast::{self, ExprKind, IndexElement, PartitionBy};
use alluvium_types::DataType;
use alluvium_types::collation::Collator;
use alluvium_types::functions::has_partition_hash;

use super::{error, invalid, wrong_kind};
use crate::constraints::key_columns::MAX_KEY_COLUMNS;
use crate::indexes::index::{operator_class, require_indexable};
use crate::tables::create_table::refuse_system_column;
use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// The key of a new table that has all its columns.
    pub fn partition_key(&mut self, table: &Table, written: &PartitionBy) -> Result<PartitionKey> {
        let strategy = match written.strategy {
            ast::PartitionStrategy::Range => PartitionStrategy::Range,
            ast::PartitionStrategy::List => PartitionStrategy::List,
            ast::PartitionStrategy::Hash => PartitionStrategy::Hash,
        };
        if written.keys.len() > MAX_KEY_COLUMNS {
            return error(
                SqlState::TOO_MANY_COLUMNS,
                format!("cannot partition using more than {MAX_KEY_COLUMNS} columns"),
            );
        }
        if strategy == PartitionStrategy::List && written.keys.len() > 1 {
            return error(
                SqlState::INVALID_OBJECT_DEFINITION,
                "cannot use \"list\" partition strategy with more than one column",
            );
        }
        let parts = written.keys.iter().map(|element| self.key_part(table, strategy, element));
        Ok(PartitionKey { strategy, parts: parts.collect::<Result<_>>()? })
    }

    fn key_part(&mut self, table: &Table, strategy: PartitionStrategy, element: &IndexElement) -> Result<KeyPart> {
        let (expr, written_collation) = match &element.expr.kind {
            ExprKind::Collate { operand, collation } => (&**operand, element.collation.as_ref().or(Some(collation))),
            _ => (&element.expr, element.collation.as_ref()),
        };
        let refused = |state, message: String| Err(self.place(SqlError::new(state, message), expr.pos));
        let (source, data_type, columns) = match expr.as_name().map(|name| (&name.name, table.column(&name.name))) {
            Some((_, Some(at))) => (KeySource::Column(at), table.columns[at].data_type, vec![at]),
            Some((name, None)) if refuse_system_column(name).is_err() => {
                return refused(
                    SqlState::INVALID_OBJECT_DEFINITION,
                    format!("cannot use system column \"{name}\" in partition key"),
                );
            }
            Some((name, None)) => {
                return refused(
                    SqlState::UNDEFINED_COLUMN,
                    format!("column \"{name}\" named in partition key does not exist"),
                );
            }
            None => {
                let definition = self.define_over(expr, table, None)?;
                let bound = self.bind_stored(&definition, table, None)?;
                let columns = definition.columns().collect::<Vec<_>>();
                require_immutable(&bound, "partition key expression")?;
                if columns.is_empty() {
                    return error(
                        SqlState::INVALID_OBJECT_DEFINITION,
                        "cannot use constant expression as partition key",
                    );
                }
                (KeySource::Expression(definition), bound.data_type(), columns)
            }
        };
        if let Some(column) = columns.iter().map(|at| &table.columns[*at]).find(|column| column.generated.is_some()) {
            return Err(SqlError::new(
                SqlState::INVALID_OBJECT_DEFINITION,
                "cannot use generated column in partition key",
            )
            .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
        }
        require_indexable(data_type, self.context.eval)?;
        if crate::types::row_type::needs_shape(data_type) {
            return Err(SqlError::unsupported("partitioning by a row type or a user-defined range type"));
        }
        if strategy == PartitionStrategy::Hash && !has_partition_hash(data_type) {
            return Err(SqlError::unsupported(format!(
                "hash partitioning by type {}",
                data_type.name(self.context.eval)
            )));
        }
        let inherited = match &source {
            KeySource::Column(at) => Ok(self.catalog.column_collation(&table.columns[*at])),
            KeySource::Expression(key) => self.expression_collation(key, table, data_type, "partition expression"),
        };
        let effective = match written_collation {
            Some(name) => Some(self.named_collation(name, data_type)?),
            None => inherited.clone()?,
        };
        element.class.iter().try_for_each(|class| self.require_named_schema(class))?;
        let class = element
            .class
            .as_ref()
            .map(|class| operator_class(&class.name, data_type, self.context.eval))
            .transpose()?;
        let class = class.flatten();
        let collation = effective.filter(|_| inherited.ok() != Some(effective));
        let collator = self.bound_collator(strategy, data_type, effective, class.is_some())?;
        if strategy == PartitionStrategy::Hash && collator.is_some() {
            return Err(SqlError::unsupported("hash partitioning under a nondeterministic collation"));
        }
        Ok(KeyPart { source, data_type, collation, collator, class })
    }

    /// Returns the collator by which the bounds of a part of a key are compared.
    fn bound_collator(
        &self,
        strategy: PartitionStrategy,
        data_type: DataType,
        collation: Option<Oid>,
        has_class: bool,
    ) -> Result<Option<Collator>> {
        let is_ordered = strategy == PartitionStrategy::Range && !has_class;
        let collator = self.catalog.collator_of(data_type, collation)?;
        Ok(collator.filter(|collator| is_ordered || !collator.is_deterministic()))
    }

    /// Returns a table's partition key with the collators that a new one would get.
    pub(crate) fn recollated_key(&self, table: &Table, key: &PartitionKey) -> Result<PartitionKey> {
        let mut key = key.clone();
        for part in &mut key.parts {
            let inherited = || match &part.source {
                KeySource::Column(at) => Ok(self.catalog.column_collation(&table.columns[*at])),
                KeySource::Expression(own) => {
                    self.expression_collation(own, table, part.data_type, "partition expression")
                }
            };
            let collation = if part.collation.is_some() { part.collation } else { inherited()? };
            part.collator = self.bound_collator(key.strategy, part.data_type, collation, part.class.is_some())?;
        }
        Ok(key)
    }

    /// Refuses the constraints and options that a partitioned table cannot have.
    pub(super) fn require_partitionable(&self, table: &Table) -> Result<()> {
        if let Some(key) = &table.primary_key {
            require_whole_key(table, "PRIMARY KEY", &key.columns)?;
        }
        for index in table.indexes.iter().filter(|index| index.is_exclusion()) {
            // Rows that conflict meet in one partition only if `=` compares each column of the partition key.
            let compared = || index.columns.iter().zip(&index.exclusion).filter(|(key, _)| key.expression().is_none());
            let equal: Vec<usize> =
                compared().filter(|(_, operator)| *operator == "=").map(|(key, _)| key.column).collect();
            let parts = || table.inheritance.key.iter().flat_map(|key| &key.parts);
            let splits = |column: usize| parts().any(|part| part.source == KeySource::Column(column));
            if let Some((key, operator)) =
                compared().find(|(key, _)| splits(key.column) && !equal.contains(&key.column))
            {
                let name = &table.columns[key.column].name;
                let message = format!(
                    "cannot match partition key to index on column \"{name}\" using non-equal operator \"{operator}\""
                );
                return error(SqlState::FEATURE_NOT_SUPPORTED, message);
            }
            let key_kind = if index.primary { "PRIMARY KEY" } else { "UNIQUE" };
            require_whole_key(table, if index.without_overlaps { key_kind } else { "EXCLUDE" }, &equal)?;
        }
        for index in table.indexes.iter().filter(|index| index.unique || index.deferral.is_deferrable()) {
            // Values that are equal under a nondeterministic collation meet in one partition only if the key has it too.
            let meet = |(at, column): &(usize, &alluvium_catalog::IndexColumn)| {
                let own = index.collator(*at).filter(|collator| !collator.is_deterministic());
                let mut parts = table.inheritance.key.iter().flat_map(|key| &key.parts);
                own.is_none()
                    || parts
                        .all(|part| part.source != KeySource::Column(column.column) || part.collator.as_ref() == own)
            };
            let columns: Vec<usize> =
                index.columns.iter().enumerate().filter(meet).map(|(_, key)| key.column).collect();
            require_whole_key(table, if index.primary { "PRIMARY KEY" } else { "UNIQUE" }, &columns)?;
        }
        if !table.inheritance.private_checks.is_empty() {
            return Err(invalid(format!("cannot add NO INHERIT constraint to partitioned table \"{}\"", table.name)));
        }
        if !table.main_options().is_empty() {
            return wrong_kind("cannot specify storage parameters for a partitioned table")
                .map_err(|error| error.with_hint("Specify storage parameters for its leaf partitions instead."));
        }
        Ok(())
    }
}

/// 0A000 unless a unique key has all columns of the partition key: only then do equal keys meet in one partition.
fn require_whole_key(table: &Table, kind: &str, columns: &[usize]) -> Result<()> {
    for part in table.inheritance.key.iter().flat_map(|key| &key.parts) {
        let (message, detail) = match part.source {
            KeySource::Column(at) if columns.contains(&at) => continue,
            KeySource::Column(at) => (
                "unique constraint on partitioned table must include all partitioning columns".to_owned(),
                format!(
                    "{kind} constraint on table \"{}\" lacks column \"{}\" which is part of the partition key.",
                    table.name, table.columns[at].name
                ),
            ),
            KeySource::Expression(_) => (
                format!("unsupported {kind} constraint with partition key definition"),
                format!("{kind} constraints cannot be used when partition keys include expressions."),
            ),
        };
        return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_detail(detail));
    }
    Ok(())
}

//! [`Target`]: the local table of a published one, and the statements that write to it. Columns correspond by name.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::{Catalog, Column, Oid, Relation, Table};
use alluvium_planner::is_valid_in_partitions;
use alluvium_session::Runner;
use alluvium_types::text::quote_identifier;
use alluvium_types::{BaseType, DataType};

use crate::subscriptions::RelationName;

/// The table that receives the rows of a published one.
pub(crate) fn local_table(catalog: &Catalog, name: &RelationName) -> Result<Arc<Table>> {
    match catalog.require_relation(Some(&name.schema), &name.name, &[])? {
        Relation::Table(table) if table.materialized.is_none() && !catalog.is_temporary(table.schema) => Ok(table),
        _ => {
            let message = format!("cannot use relation \"{name}\" as logical replication target");
            Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message))
        }
    }
}

/// Locks the table that a name was found to mean, and returns its definition under the lock.
pub(super) fn lock_table(runner: &Runner, oid: Oid, name: &RelationName) -> Result<Arc<Table>> {
    let key = runner.context.lock_space | u64::from(oid);
    runner.transaction.lock_table(key, TableLockMode::RowExclusive, WaitPolicy::Block)?;
    let table = local_table(&*runner.context.catalog()?, name)?;
    if table.oid == oid { Ok(table) } else { Err(concurrent_rename(name)) }
}

pub(super) fn concurrent_rename(name: &RelationName) -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, format!("relation \"{name}\" was renamed concurrently"))
}

/// A kind of statement. A *field* is the position of a column in the source's rows.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Shape {
    /// An INSERT, whose parameters are all fields.
    Insert,
    /// An UPDATE, whose parameters are the row's locator and then all fields except the unchanged ones.
    Update { unchanged: Vec<usize> },
    /// A DELETE, whose parameters are the row's locator.
    Delete,
    /// A search by key, in which the fields in `nulls` are NULL. It locks one of the matching rows, and returns that
    /// row's locator.
    Search { nulls: Vec<usize> },
}

/// The local table that corresponds to a published table, and the statements that write to it. Columns are matched by
/// name.
pub(super) struct Target {
    pub table: Arc<Table>,
    pub name: RelationName,
    /// The position of the local column for each field of a source row.
    pub positions: Vec<usize>,
    /// The fields by which a row is found.
    pub key: Vec<usize>,
    /// Whether the key is unique in the local table. If so, the key locates a row. Otherwise `tableoid` and `ctid` do.
    pub is_unique: bool,
}

impl Target {
    /// Matches the source's columns to a local table. `identity` holds the fields of the source's replica identity.
    pub fn new(
        catalog: &Catalog,
        table: Arc<Table>,
        name: &RelationName,
        columns: &[String],
        identity: &[usize],
    ) -> Result<Self> {
        let position = |column: &String| {
            let found = table.column(column);
            found.filter(|at| table.columns[*at].generated.is_none()).ok_or_else(|| {
                let problem = if found.is_some() { "has incompatible generated" } else { "is missing replicated" };
                let message = format!("logical replication target relation \"{name}\" {problem} column: \"{column}\"");
                SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            })
        };
        let positions = columns.iter().map(position).collect::<Result<Vec<_>>>()?;
        let unique = unique_key(catalog, &table, &positions, identity);
        let is_unique = unique.is_some();
        let key = unique.unwrap_or_else(|| identity.to_vec());
        Ok(Self { table, name: name.clone(), positions, key, is_unique })
    }

    pub fn column(&self, field: usize) -> &Column {
        &self.table.columns[self.positions[field]]
    }

    /// Whether a search compares a field with `=`, for an index or to reject most rows cheaply. Not every type has that operator.
    pub fn has_condition(&self, field: usize) -> bool {
        use BaseType::{Date, Int2, Int4, Int8, Text, Timestamp, Timestamptz, Uuid, Varchar};
        let mut indexed =
            self.table.indexes.iter().filter(|index| index.is_by_value()).flat_map(|index| &index.columns);
        let data_type = self.column(field).data_type;
        (!data_type.array
            && matches!(data_type.base, Date | Int2 | Int4 | Int8 | Text | Timestamp | Timestamptz | Uuid | Varchar))
            || data_type.has_equality() && indexed.any(|indexed| indexed.column == self.positions[field])
    }

    pub fn insert_text(&self) -> String {
        self.statement(&Shape::Insert).0
    }

    /// The text of a statement, and the types of its parameters.
    pub fn statement(&self, shape: &Shape) -> (String, Vec<DataType>) {
        let table = without_children(&self.table, &self.name);
        let mut types = Vec::new();
        let mut fields: Vec<usize> = (0..self.positions.len()).collect();
        let text = match shape {
            Shape::Insert if fields.is_empty() => format!("INSERT INTO {} DEFAULT VALUES", self.name),
            Shape::Insert => {
                let (names, values) = self.bind(&fields, &mut types);
                format!(
                    "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE VALUES ({})",
                    self.name,
                    names.join(", "),
                    values.join(", ")
                )
            }
            Shape::Update { unchanged } => {
                let filter = self.locator_filter(&mut types);
                fields.retain(|field| !unchanged.contains(field));
                format!("UPDATE {table} SET {} WHERE {filter}", self.equations(&fields, &mut types).join(", "))
            }
            Shape::Delete => format!("DELETE FROM {table} WHERE {}", self.locator_filter(&mut types)),
            Shape::Search { nulls } => {
                format!(
                    "SELECT tableoid, ctid FROM {table} WHERE {} LIMIT 1 FOR UPDATE",
                    self.search_filter(nulls, &mut types)
                )
            }
        };
        (text, types)
    }

    fn locator_filter(&self, types: &mut Vec<DataType>) -> String {
        if self.is_unique {
            return self.equations(&self.key, types).join(" AND ");
        }
        types.extend([DataType::OID, DataType::TID]);
        "tableoid = $1 AND ctid = $2".to_owned()
    }

    fn search_filter(&self, nulls: &[usize], types: &mut Vec<DataType>) -> String {
        let (names, values) = self.bind(&self.key, types);
        let mut conditions = Vec::new();
        for (at, field) in self.key.iter().enumerate().filter(|(_, field)| self.has_condition(**field)) {
            let name = &names[at];
            let value = &values[at];
            conditions.push(if nulls.contains(field) {
                format!("{name} IS NULL")
            } else {
                format!("{name} = {value}")
            });
        }
        // Every type has a text, and it tells equal values such as 1.0 and 1.00 apart.
        conditions.push(format!("ROW({})::text = ROW({})::text COLLATE \"C\"", names.join(", "), values.join(", ")));
        conditions.join(" AND ")
    }

    fn equations(&self, fields: &[usize], types: &mut Vec<DataType>) -> Vec<String> {
        let (names, values) = self.bind(fields, types);
        names.iter().zip(values).map(|(name, value)| format!("{name} = {value}")).collect()
    }

    /// Adds a parameter for each field, and returns the names of the columns and of the parameters.
    fn bind(&self, fields: &[usize], types: &mut Vec<DataType>) -> (Vec<String>, Vec<String>) {
        let bind = |field: &usize| {
            let column = self.column(*field);
            // The assignment then checks the constraints of a domain.
            types.push(column.data_type.beneath().with_modifier(-1));
            (quote_identifier(&column.name), format!("${}", types.len()))
        };
        fields.iter().map(bind).unzip()
    }
}

/// Returns the reference to a table for use in a statement, excluding inheritance children. Such children are published
/// separately, whereas partitions need not be.
pub(super) fn without_children(table: &Table, name: &RelationName) -> String {
    if table.is_partitioned() { name.to_string() } else { format!("ONLY {name}") }
}

/// The fields of a unique key without NULLs that lies within the source's replica identity.
fn unique_key(catalog: &Catalog, table: &Table, positions: &[usize], identity: &[usize]) -> Option<Vec<usize>> {
    let field = |column: usize| {
        identity.iter().copied().find(|field| positions[*field] == column && table.columns[column].has_no_nulls())
    };
    // A key that was made with ONLY does not keep the rows of the partitions unique.
    let is_enforced = |index: Oid| is_valid_in_partitions(catalog, table, index);
    let primary = table.primary_key.as_ref().filter(|key| is_enforced(key.oid));
    let primary: Option<Vec<usize>> = primary.and_then(|key| key.columns.iter().copied().map(field).collect());
    let mut indexes = table.indexes.iter().filter(|index| {
        index.is_key() && !index.is_checked_later() && index.collations.is_empty() && is_enforced(index.oid)
    });
    primary.or_else(|| indexes.find_map(|index| index.columns.iter().map(|indexed| field(indexed.column)).collect()))
}

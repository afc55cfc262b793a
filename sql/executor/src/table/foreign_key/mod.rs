//! [`ForeignKeyAccess`]: the referenced keys of one FOREIGN KEY, and the errors of its violations.
//!
//! A check locks the referenced row FOR KEY SHARE, as in PostgreSQL ([`KeyPlace`]). A statement that removes a referenced key holds the
//! row's lock in the strongest mode, so the two never pass each other. An UPDATE of other columns does not meet the check.

mod period;
mod place;
mod recent_keys;
mod seen_keys;
mod validation;

use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyBatch, KeyRange};
use alluvium_base::usage::AccessPath;
use alluvium_catalog::access_method::KeyColumn;
use alluvium_catalog::{Catalog, ForeignKey, KeySource, Oid, Table};
use alluvium_planner::plan::ForeignKeyLink;
use alluvium_types::cast::cast;
use alluvium_types::codec::key_is_exact;
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType, Datum, Row, text};
use hashbrown::HashMap;
use parking_lot::Mutex;
pub use period::PeriodReference;
pub use place::KeyPlace;
pub(crate) use recent_keys::{RecentEntry, RecentKeys};

use super::access::{TableAccess, UniqueKey};
use super::constraint::{format_row_values, may_read_key};
use super::exclusion::Exclusion;
use super::index::{Entry, IndexAccess};
use super::long_key::{PREFIX_BYTES, RunContext};

/// A FOREIGN KEY between two tables as they are now.
#[derive(Debug)]
pub struct ForeignKeyAccess {
    constraint: ForeignKey,
    child: Arc<Table>,
    parent: Arc<TableAccess>,
    key: UniqueKey,
    /// With PERIOD: the referenced key, which is WITHOUT OVERLAPS.
    period: Option<Exclusion>,
    /// The partition of `parent` whose rows are written, and the positions of the referenced columns in it.
    partition: Option<(Arc<Table>, Vec<usize>)>,
    /// The same foreign key, directed at each partition that has been searched.
    parts: Mutex<HashMap<Oid, Arc<ForeignKeyAccess>>>,
}

/// The key that a referencing row requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// No key is required, because a referencing column is NULL.
    Nothing,
    /// MATCH FULL, and some columns are NULL, others not.
    Mixed,
    /// A key that no row of the referenced table can have.
    Impossible,
    /// This key of the referenced table.
    Key(Vec<u8>),
}

impl ForeignKeyAccess {
    /// Prepares to check a foreign key from `child` to `parent`.
    pub fn new(constraint: &ForeignKey, child: &Arc<Table>, parent: &Arc<Table>, eval: &EvalContext) -> Result<Self> {
        // Keys are looked up in the newest trees, whatever the snapshot is.
        let parent = parent.adapted_from.as_ref().unwrap_or(parent);
        let access = TableAccess::new(parent, eval);
        let primary = parent.primary_key.as_ref().is_some_and(|key| key.oid == constraint.parent_index);
        let position = parent.indexes.iter().position(|index| index.oid == constraint.parent_index);
        let key = match position {
            _ if primary => UniqueKey::Primary,
            Some(position) => UniqueKey::Index(position),
            None => {
                let message = format!("foreign key {} refers to an index that does not exist", constraint.name);
                return Err(SqlError::internal(message));
            }
        };
        let period =
            position.filter(|_| constraint.has_period).map(|at| Exclusion::new(parent, &parent.indexes[at], eval));
        Ok(Self {
            period: period.transpose()?,
            constraint: constraint.clone(),
            child: Arc::clone(child),
            parent: Arc::new(access),
            key,
            partition: None,
            parts: Mutex::default(),
        })
    }

    /// Prepares to check each foreign key that a plan lists.
    pub fn of_links(links: &[ForeignKeyLink], eval: &EvalContext) -> Result<Vec<Arc<Self>>> {
        let of_link = |link: &ForeignKeyLink| {
            let access = Self::new(&link.constraint, &link.child, &link.parent, eval)?;
            let partition =
                link.partition.as_ref().map(|table| access.columns_in(table).map(|columns| (table.clone(), columns)));
            Ok(Arc::new(Self { partition: partition.transpose()?, ..access }))
        };
        links.iter().map(of_link).collect()
    }

    /// Positions of the referenced columns in a partition of the referenced table.
    pub fn columns_in(&self, partition: &Table) -> Result<Vec<usize>> {
        let positions =
            self.constraint.parent_columns.iter().map(|column| partition.column(&self.parent().columns[*column].name));
        positions.collect::<Option<_>>().ok_or_else(|| SqlError::internal("a partition lacks a column of its parent"))
    }

    /// Positions of the referenced columns in the rows that the statement changes or locks.
    pub fn referenced_columns(&self) -> &[usize] {
        self.partition.as_ref().map_or(&self.constraint.parent_columns, |(_, columns)| columns)
    }

    /// Whether both are the same constraint between the same versions of the same tables.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let partition = |access: &Self| access.partition.as_ref().map(|(table, _)| Arc::as_ptr(table));
        self.constraint.oid == other.constraint.oid
            && Arc::ptr_eq(&self.child, &other.child)
            && Arc::ptr_eq(self.parent(), other.parent())
            && partition(self) == partition(other)
    }

    pub fn constraint(&self) -> &ForeignKey {
        &self.constraint
    }

    /// The referencing table.
    pub fn child(&self) -> &Arc<Table> {
        &self.child
    }

    /// The referenced table.
    pub fn parent(&self) -> &Arc<Table> {
        self.parent.table()
    }

    /// Returns the table from which a statement removes referenced keys: the referenced table or one of its partitions.
    pub fn written_parent(&self) -> &Arc<Table> {
        self.partition.as_ref().map_or(self.parent(), |(partition, _)| partition)
    }

    /// Types of the referenced columns, in the constraint's order.
    pub fn parent_types(&self) -> impl Iterator<Item = DataType> + '_ {
        self.constraint.parent_columns.iter().map(|column| self.parent().columns[*column].data_type)
    }

    /// Types of the referencing columns.
    pub fn child_types(&self) -> impl Iterator<Item = DataType> + '_ {
        self.constraint.columns.iter().map(|column| self.child.columns[*column].data_type)
    }

    /// The key that a referencing row requires.
    pub fn wanted(&self, row: &[Datum], eval: &EvalContext) -> Result<Wanted> {
        let nulls = self.constraint.columns.iter().filter(|column| row[**column].is_null()).count();
        if nulls > 0 {
            let mixed = self.constraint.match_full && nulls < self.constraint.columns.len();
            return Ok(if mixed { Wanted::Mixed } else { Wanted::Nothing });
        }
        let Some(values) = self.referenced_values(row, eval) else { return Ok(Wanted::Impossible) };
        Ok(self.key_of_values(&values)?.map_or(Wanted::Impossible, Wanted::Key))
    }

    /// The values that the referenced columns must have for a row of the referencing table, in the constraint's order.
    pub fn referenced_values(&self, row: &[Datum], eval: &EvalContext) -> Option<Row> {
        // Neither a bigint that no integer holds nor a text that a name would cut short has a parent. The other families convert
        // without loss.
        let convert = |value: &Datum, from: DataType, to: DataType| {
            let converted = cast(value, from, to.with_modifier(-1), false, eval).ok()?;
            let is_cut = (from.base, to.base) == (BaseType::Text, BaseType::Name)
                && text::to_string(value, from, eval).ok() != text::to_string(&converted, to, eval).ok();
            (!is_cut).then_some(converted)
        };
        let types = self.child_types().zip(self.parent_types()).zip(&self.constraint.columns);
        types.map(|((from, to), child)| convert(&row[*child], from, to)).collect()
    }

    /// The referenced key of these values of the referenced columns; `None` when one is NULL.
    pub fn key_of_values(&self, values: &[Datum]) -> Result<Option<Vec<u8>>> {
        if let Some(key) = &self.period {
            return self.period_key(key, values);
        }
        if self.key == UniqueKey::Primary {
            let value = |column: usize| {
                let at = self.constraint.parent_columns.iter().position(|own| *own == column);
                &values[at.expect("a foreign key refers to all columns of its key")]
            };
            let mut key = Vec::with_capacity(32);
            return Ok(self.parent.primary_key_of(value, &mut key)?.then_some(key));
        }
        let mut row: Row = vec![Datum::Null; self.parent().columns.len()];
        for (column, value) in self.constraint.parent_columns.iter().zip(values) {
            row[*column] = value.clone();
        }
        self.key_of_row(&row)
    }

    /// The referenced key of a row of the referenced table; `None` when a column of it is NULL.
    pub fn key_of_parent(&self, row: &[Datum]) -> Result<Option<Vec<u8>>> {
        if self.partition.is_none() && self.period.is_none() {
            return self.key_of_row(row);
        }
        self.key_of_values(&self.referenced_columns().iter().map(|column| row[*column].clone()).collect::<Row>())
    }

    fn key_of_row(&self, row: &[Datum]) -> Result<Option<Vec<u8>>> {
        let mut key = Vec::with_capacity(32);
        let whole = match self.key {
            UniqueKey::Primary => self.parent.primary_key(row, &mut key)?,
            UniqueKey::Index(position) => self.parent.indexes()[position].plain_key(row, &mut key)? == Entry::Exclusive,
        };
        Ok(whole.then_some(key))
    }

    /// Adds the referenced key of these values to a batch, unless its table is partitioned.
    pub(crate) fn add_key(&self, values: &[Datum], keys: &mut KeyBatch) {
        if !self.parent().is_partitioned()
            && self.period.is_none()
            && let Ok(Some(key)) = self.key_of_values(values)
        {
            keys.push(self.parent.unique_tree(self.key), &key);
        }
    }

    /// Returns the index of the referencing table that begins with the most referencing columns, together with those
    /// columns. An index of `None` is the primary key.
    pub(crate) fn referring_index<'a>(
        &self,
        child: &'a TableAccess,
    ) -> Option<(Option<&'a IndexAccess>, &'a [KeyColumn])> {
        let indexes = child
            .indexes()
            .iter()
            .filter(|index| index.is_plain() && index.is_ordered() && index.index().is_complete());
        let all = indexes.map(|index| (Some(index), index.columns())).chain([(None, child.key_columns())]);
        let equal = &self.constraint.columns[..self.constraint.columns.len() - usize::from(self.period.is_some())];
        let leading = all.map(|(index, columns)| {
            let count = columns.iter().take_while(|key| equal.contains(&key.column)).count();
            (index, &columns[..count])
        });
        leading
            .filter(|(_, columns)| !columns.is_empty() && !self.child.is_partitioned())
            .max_by_key(|(_, columns)| columns.len())
    }

    /// Returns the range of [`ForeignKeyAccess::referring_index`] whose entries reference `values`, or `None` if it is
    /// unknown. `columns` are the key columns of that index.
    pub(crate) fn referring_range(
        &self,
        columns: &[KeyColumn],
        values: &[Datum],
        eval: &EvalContext,
    ) -> Option<KeyRange> {
        let is_integer =
            |of: DataType| !of.array && matches!(of.base, BaseType::Int2 | BaseType::Int4 | BaseType::Int8);
        let is_text = |of: DataType| !of.array && matches!(of.base, BaseType::Text | BaseType::Varchar);
        let value = |key: &KeyColumn| {
            let at = self.constraint.columns.iter().position(|column| *column == key.column)?;
            let from = self.parent_types().nth(at)?.beneath();
            let to = key.data_type.beneath();
            match from.same_type(to) || is_text(from) && is_text(to) {
                true => Some(values[at].clone()),
                false if is_integer(from) && is_integer(to) => cast(&values[at], from, to, false, eval).ok(),
                false => None,
            }
        };
        let mut prefix = Vec::new();
        columns.iter().try_for_each(|column| column.encode(&value(column)?, &mut prefix).ok())?;
        Some(KeyRange::prefix(prefix.into()))
    }

    /// Returns the keys of rows of `child` that include all rows which reference `values`. Returns `None` if no index finds them, or
    /// if it yields more than `max_rows`.
    pub fn candidate_rows(
        &self,
        child: &TableAccess,
        values: &[Datum],
        max_rows: usize,
        context: &RunContext<'_>,
    ) -> Result<Option<Vec<Vec<u8>>>> {
        // The index may have a stricter collation than the key.
        let is_exact =
            |at: usize| self.parent.indexes()[at].index().collators.iter().all(|own| own.1.is_deterministic());
        if matches!(self.key, UniqueKey::Index(at) if !is_exact(at)) {
            return Ok(None);
        }
        let Some((index, columns)) = self.referring_index(child) else { return Ok(None) };
        let Some(range) = self.referring_range(columns, values, context.eval) else { return Ok(None) };
        // A long key is stored in an abbreviated form, which the range would miss.
        if matches!(&range.lower, Bound::Included(prefix) if prefix.len() > PREFIX_BYTES) {
            return Ok(None);
        }
        let mut cursor = match index {
            Some(index) => index.scan(context.statement, range)?,
            None => context.statement.scan(child.table().tree, range, Direction::Forward)?,
        };
        let mut rows = Vec::new();
        while rows.len() <= max_rows && cursor.advance()? {
            rows.push(index.map_or(Ok(cursor.key()), |index| index.row_key(cursor.key(), cursor.value()))?.to_vec());
        }
        Ok((rows.len() <= max_rows).then_some(rows))
    }

    /// Returns whether the old and new referenced values differ even though they may compare equal, like 0 and -0, or
    /// 1.0 and 1.00. A cascade propagates the value as it was written.
    pub fn looks_different(&self, old: &[Datum], new: &[Datum], eval: &EvalContext) -> bool {
        self.referenced_columns().iter().zip(self.parent_types()).any(|(column, data_type)| {
            let shown = |row: &[Datum]| text::to_string(&row[*column], data_type, eval).ok();
            (!key_is_exact(data_type) || self.has_collators()) && shown(old) != shown(new)
        })
    }

    fn has_collators(&self) -> bool {
        matches!(self.key, UniqueKey::Index(at) if !self.parent.indexes()[at].index().collators.is_empty())
    }

    /// The collation under which a referenced column is unique, if it is nondeterministic.
    pub fn nondeterministic_collation(&self, column: usize, catalog: &Catalog) -> Option<Oid> {
        let UniqueKey::Index(position) = self.key else { return None };
        let index = self.parent.indexes()[position].index();
        let at = index.columns.iter().position(|own| own.column == column)?;
        index.collator(at).filter(|collator| !collator.is_deterministic())?;
        let written = index.collations.iter().find(|(of, _)| *of == at).map(|(_, oid)| *oid);
        written.or_else(|| catalog.column_collation(&self.parent().columns[column]))
    }

    /// Returns where to look up a referenced key. For a partitioned table, `values` supplies the key's values, and
    /// `open` locks a partition and returns the catalog for reading it. A key with PERIOD has no such location.
    pub fn place<'a>(
        &self,
        key: &'a [u8],
        values: impl FnOnce() -> Option<Row>,
        open: impl Fn(Oid) -> Result<Arc<Catalog>>,
        eval: &EvalContext,
    ) -> Result<KeyPlace<'a>> {
        if self.period.is_some() {
            return Ok(KeyPlace::default());
        }
        if !self.parent().is_partitioned() {
            return Ok(self.own_place(Some(Cow::Borrowed(key))));
        }
        let Some(values) = values() else { return Ok(KeyPlace::default()) };
        let Some(part) = self.storing_part(&values, open, eval)? else { return Ok(KeyPlace::default()) };
        Ok(part.own_place(part.key_of_values(&values)?.map(Cow::Owned)))
    }

    /// Returns this foreign key directed at the partition that stores these values of the referenced columns.
    fn storing_part(
        &self,
        values: &[Datum],
        open: impl Fn(Oid) -> Result<Arc<Catalog>>,
        eval: &EvalContext,
    ) -> Result<Option<Arc<Self>>> {
        let root = self.parent();
        let lost = || SqlError::internal("a partition lacks a referenced key");
        let mut oid = root.oid;
        let mut above = None;
        loop {
            let catalog = open(oid)?;
            // A partition may have been detached while its lock was awaited.
            let Some(table) = catalog.table(oid).filter(|table| above.is_none() || table.partition_of() == above)
            else {
                return Ok(None);
            };
            let (Some(definition), Some(partitions)) = (&table.inheritance.key, catalog.partitions(oid)) else {
                let known = self.parts.lock().get(&oid).filter(|part| Arc::ptr_eq(part.parent(), table)).cloned();
                return known.map_or_else(|| self.part(table, &catalog, eval), Ok).map(Some);
            };
            // A unique key contains the partition key of every level.
            let columns = self.columns_in(table)?;
            let value = |source: &KeySource| {
                columns.iter().position(|column| *source == KeySource::Column(*column)).map(|at| values[at].clone())
            };
            let key: Option<Row> = definition.parts.iter().map(|part| value(&part.source)).collect();
            let Some(partition) = partitions.route(&key.ok_or_else(lost)?)? else { return Ok(None) };
            (oid, above) = (partition, Some(oid));
        }
    }

    /// Returns the table and index whose statistics count a search of the referenced key.
    pub(crate) fn path(&self) -> AccessPath {
        self.parent.unique_path(self.key)
    }

    /// Returns where to look up a key in a referenced table that is not partitioned.
    fn own_place<'a>(&self, key: Option<Cow<'a, [u8]>>) -> KeyPlace<'a> {
        key.map_or_else(KeyPlace::default, |key| KeyPlace::new(&self.parent, self.key, key))
    }

    /// Returns this foreign key directed at one partition of the referenced table.
    fn part(&self, partition: &Arc<Table>, catalog: &Catalog, eval: &EvalContext) -> Result<Arc<Self>> {
        let parent_index =
            catalog.part_in(partition, self.parent().oid, self.constraint.parent_index).unwrap_or_default();
        let constraint = ForeignKey {
            parent: partition.oid,
            parent_columns: self.columns_in(partition)?,
            parent_index,
            ..self.constraint.clone()
        };
        let part = Arc::new(Self::new(&constraint, &self.child, partition, eval)?);
        self.parts.lock().insert(partition.oid, part.clone());
        Ok(part)
    }

    /// Returns the foreign key violation (23503) for a row of the referencing table.
    #[cold]
    pub fn missing(&self, row: &[Datum], mixed: bool, eval: &EvalContext) -> SqlError {
        if mixed {
            let detail = "MATCH FULL does not allow mixing of null and nonnull key values.";
            return self.error(self.refers_to_nothing(), detail.to_owned());
        }
        let values = self.constraint.columns.iter().map(|column| row[*column].clone()).collect::<Vec<_>>();
        self.missing_key(&values, eval)
    }

    fn refers_to_nothing(&self) -> String {
        let child = &self.child.name;
        let name = &self.constraint.name;
        format!("insert or update on table \"{child}\" violates foreign key constraint \"{name}\"")
    }

    /// 23503 for rows of the referencing table with these values.
    #[cold]
    pub fn missing_key(&self, values: &[Datum], eval: &EvalContext) -> SqlError {
        let shown = key_text(&self.child, &self.constraint.columns, values, eval);
        self.error(self.refers_to_nothing(), format!("{shown} is not present in table \"{}\".", self.parent().name))
    }

    /// Returns the error for a row of the referenced table: 23001 if the action is RESTRICT, and otherwise 23503.
    /// `values` are its referenced columns.
    #[cold]
    pub fn still_referenced(&self, values: &[Datum], is_restrict: bool, eval: &EvalContext) -> SqlError {
        let parent = &self.written_parent().name;
        let child = &self.child.name;
        let name = &self.constraint.name;
        let (state, rule, verb) = match is_restrict {
            true => (SqlState::RESTRICT_VIOLATION, "RESTRICT setting of foreign key", "is"),
            false => (SqlState::FOREIGN_KEY_VIOLATION, "foreign key", "is still"),
        };
        let message = format!(
            "update or delete on table \"{parent}\" violates {rule} constraint \"{name}\" on table \"{child}\""
        );
        let shown = key_text(self.parent(), &self.constraint.parent_columns, values, eval);
        self.error_of(state, message, format!("{shown} {verb} referenced from table \"{child}\"."))
    }

    fn error(&self, message: String, detail: String) -> SqlError {
        self.error_of(SqlState::FOREIGN_KEY_VIOLATION, message, detail)
    }

    fn error_of(&self, state: SqlState, message: String, detail: String) -> SqlError {
        SqlError::new(state, message)
            .with_detail(detail)
            .of_table(self.child.schema, &self.child.name)
            .with_constraint(&self.constraint.name)
    }
}

/// `Key (a, b)=(1, 2)`, or just `Key` if the current role may not read those columns.
fn key_text(table: &Table, columns: &[usize], values: &[Datum], eval: &EvalContext) -> String {
    if !may_read_key(table, columns.iter().copied(), eval) {
        return "Key".to_owned();
    }
    let names: Vec<&str> = columns.iter().map(|column| table.columns[*column].name.as_str()).collect();
    let typed = values.iter().zip(columns).map(|(value, column)| (value, table.columns[*column].data_type));
    format!("Key ({})=({})", names.join(", "), format_row_values(typed, eval, None))
}

pub(in crate::table) fn concurrent_update() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}

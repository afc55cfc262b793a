//! [`ForeignKeyAccess`]: lookup and locking of the referenced keys of one FOREIGN KEY.
//!
//! **Locks.** A reference holds a *key lock*: a row lock, shared, on the referenced key with [`KEY_LOCK`] behind it. A
//! statement that removes the key (DELETE, an UPDATE of its columns, FOR UPDATE) holds it exclusively, beside the row's own lock. An
//! UPDATE of other columns does not meet it, as FOR KEY SHARE and FOR NO KEY UPDATE do not meet in Postgres: without that,
//! two transactions that insert children and then update their common parent would deadlock.
//!
//! With the key lock held, the newest version of the key decides. Under REPEATABLE READ the snapshot must have the key, too.

use std::sync::Arc;

use super::access::{TableAccess, UniqueKey, WriteContext};
use super::constraint::{format_row_values, may_read_key};
use super::index::Entry;
use crate::catalog::{ForeignKey, Table};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::plan::ForeignKeyLink;
use crate::store::{LockedRow, RowLockMode, Transaction, WaitPolicy};
use crate::types::cast::cast;
use crate::types::codec::key_is_exact;
use crate::types::{DataType, Datum, Row, text};

/// What stands behind a key to make the name of its key lock. A row of that very key would share the lock: a wait that
/// need not have been.
const KEY_LOCK: &[u8] = b"\0foreign key";

/// A FOREIGN KEY between two tables as they are now.
#[derive(Debug)]
pub struct ForeignKeyAccess {
    constraint: ForeignKey,
    child: Arc<Table>,
    parent: TableAccess,
    key: UniqueKey,
}

/// What a row of the referencing table asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// Nothing: a column is NULL.
    Nothing,
    /// MATCH FULL, and some columns are NULL, others not.
    Mixed,
    /// A key that no row of the referenced table can have.
    Impossible,
    /// This key of the referenced table.
    Key(Vec<u8>),
}

impl ForeignKeyAccess {
    /// The access to a constraint of `child` that refers to `parent`.
    pub fn new(constraint: &ForeignKey, child: &Arc<Table>, parent: &Arc<Table>, eval: &EvalContext) -> Result<Self> {
        // Keys are locked and looked up in the newest trees, whatever the snapshot is.
        let parent = parent.adapted_from.as_ref().unwrap_or(parent);
        let access = TableAccess::new(parent, eval);
        let primary = parent.primary_key.as_ref().is_some_and(|key| key.oid == constraint.parent_index);
        let position = parent.indexes.iter().position(|index| index.oid == constraint.parent_index);
        let key = match position {
            _ if primary => UniqueKey::Primary,
            Some(position) => UniqueKey::Index(position),
            None => {
                let message = format!("foreign key {} refers to an index that is not there", constraint.name);
                return Err(SqlError::internal(message));
            }
        };
        Ok(Self { constraint: constraint.clone(), child: Arc::clone(child), parent: access, key })
    }

    /// The accesses to the foreign keys that a plan names.
    pub fn of_links(links: &[ForeignKeyLink], eval: &EvalContext) -> Result<Vec<Arc<Self>>> {
        links.iter().map(|link| Self::new(&link.constraint, &link.child, &link.parent, eval).map(Arc::new)).collect()
    }

    /// The constraint.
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

    /// Types of the referenced columns, in the constraint's order.
    pub fn parent_types(&self) -> impl Iterator<Item = DataType> + '_ {
        self.constraint.parent_columns.iter().map(|column| self.parent().columns[*column].data_type)
    }

    /// Types of the referencing columns.
    pub fn child_types(&self) -> impl Iterator<Item = DataType> + '_ {
        self.constraint.columns.iter().map(|column| self.child.columns[*column].data_type)
    }

    /// What a row of the referencing table asks for.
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
        // A bigint that no integer holds has no parent; the other families convert without loss.
        let types = self.child_types().zip(self.parent_types()).zip(&self.constraint.columns);
        types.map(|((from, to), child)| cast(&row[*child], from, to.with_modifier(-1), false, eval).ok()).collect()
    }

    /// The referenced key of these values of the referenced columns; `None` when one is NULL.
    pub fn key_of_values(&self, values: &[Datum]) -> Result<Option<Vec<u8>>> {
        let mut row: Row = vec![Datum::Null; self.parent().columns.len()];
        for (column, value) in self.constraint.parent_columns.iter().zip(values) {
            row[*column] = value.clone();
        }
        self.key_of_parent(&row)
    }

    /// The referenced key of a row of the referenced table; `None` when a column of it is NULL.
    pub fn key_of_parent(&self, row: &[Datum]) -> Result<Option<Vec<u8>>> {
        let mut key = Vec::with_capacity(32);
        let whole = match self.key {
            UniqueKey::Primary => self.parent.primary_key(row, &mut key)?,
            UniqueKey::Index(position) => self.parent.indexes()[position].plain_key(row, &mut key)? == Entry::Exclusive,
        };
        Ok(whole.then_some(key))
    }

    /// Whether values of the referenced columns differ that may be equal: 0 and -0, 1.0 and 1.00. Cascading hands on what
    /// was written.
    pub fn looks_different(&self, old: &[Datum], new: &[Datum], eval: &EvalContext) -> bool {
        self.constraint.parent_columns.iter().zip(self.parent_types()).any(|(column, data_type)| {
            let shown = |row: &[Datum]| text::to_string(&row[*column], data_type, eval).ok();
            !key_is_exact(data_type) && shown(old) != shown(new)
        })
    }

    /// Takes the key lock until the transaction ends. False only with [`WaitPolicy::Skip`].
    pub fn lock(&self, context: WriteContext<'_>, key: &[u8], mode: RowLockMode, wait: WaitPolicy) -> Result<bool> {
        let mut name = Vec::with_capacity(key.len() + KEY_LOCK.len());
        name.extend_from_slice(key);
        name.extend_from_slice(KEY_LOCK);
        let tree = self.parent.unique_tree(self.key);
        Ok(context.statement.lock_row(tree, &name, mode, wait)? != LockedRow::Skipped)
    }

    /// Whether a row of the referenced table has the key now. The key lock is held.
    pub fn exists(&self, transaction: &dyn Transaction, key: &[u8]) -> Result<bool> {
        Ok(transaction.get_latest(self.parent.unique_tree(self.key), key)?.is_some())
    }

    /// Whether a row of the referenced table has the key as a statement sees it.
    pub fn exists_at(&self, statement: &crate::store::Statement, key: &[u8]) -> Result<bool> {
        Ok(statement.get(self.parent.unique_tree(self.key), key)?.is_some())
    }

    /// Whether the key [exists](Self::exists), and was not added after the snapshot of a REPEATABLE READ transaction.
    pub fn is_visible(&self, transaction: &dyn Transaction, key: &[u8]) -> Result<bool> {
        let tree = self.parent.unique_tree(self.key);
        Ok(self.exists(transaction, key)? && transaction.snapshot_has(tree, key)? != Some(false))
    }

    /// For a key that was not found: 40001 if the snapshot of a REPEATABLE READ transaction still has it.
    pub fn check_concurrent_removal(&self, transaction: &dyn Transaction, key: &[u8]) -> Result<()> {
        if transaction.snapshot_has(self.parent.unique_tree(self.key), key)? == Some(true) {
            let message = "could not serialize access due to concurrent update";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        Ok(())
    }

    /// 23503 for a row of the referencing table.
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
        let (child, name) = (&self.child.name, &self.constraint.name);
        format!("insert or update on table \"{child}\" violates foreign key constraint \"{name}\"")
    }

    /// 23503 for rows of the referencing table with these values.
    #[cold]
    pub fn missing_key(&self, values: &[Datum], eval: &EvalContext) -> SqlError {
        let shown = key_text(&self.child, &self.constraint.columns, values, eval);
        self.error(self.refers_to_nothing(), format!("{shown} is not present in table \"{}\".", self.parent().name))
    }

    /// 23503 for a row of the referenced table; `values` are its referenced columns.
    #[cold]
    pub fn still_referenced(&self, values: &[Datum], eval: &EvalContext) -> SqlError {
        let (parent, child, name) = (&self.parent().name, &self.child.name, &self.constraint.name);
        let message = format!(
            "update or delete on table \"{parent}\" violates foreign key constraint \"{name}\" on table \"{child}\""
        );
        let shown = key_text(self.parent(), &self.constraint.parent_columns, values, eval);
        self.error(message, format!("{shown} is still referenced from table \"{child}\"."))
    }

    fn error(&self, message: String, detail: String) -> SqlError {
        SqlError::new(SqlState::FOREIGN_KEY_VIOLATION, message)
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

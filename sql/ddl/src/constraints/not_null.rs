//! The creation of NOT NULL constraints: for a new table, a new column and a new primary key.
//!
//! A column has at most one such constraint, which is stored in the column's descriptor. A statement can ask for it
//! several times, for example through NOT NULL, PRIMARY KEY, `serial` and LIKE, and these requests are merged. The
//! actions of ALTER TABLE are in `sql/ddl/src/tables/hierarchy/not_null.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{NotNull, Table};
use alluvium_syntax::ast::{ColumnDefinition, Constraint, ConstraintKind, TableElement};

use crate::tables::alter_table::position;
use crate::tables::create_table::{refuse_system_column, serial_type};
use crate::transaction::{DdlTransaction, generated_name};

/// The hint of an error that a NO INHERIT constraint causes.
pub(crate) const INHERIT_HINT: &str =
    "You might need to make the existing constraint inheritable using ALTER TABLE ... ALTER CONSTRAINT ... INHERIT.";
const VALIDATE_HINT: &str = "You might need to validate it using ALTER TABLE ... VALIDATE CONSTRAINT.";

/// A request for a NOT NULL constraint, written or implied.
pub(crate) struct NewNotNull {
    pub column: String,
    pub name: Option<String>,
    pub no_inherit: bool,
}

impl NewNotNull {
    /// Returns a request that gives neither a name nor NO INHERIT.
    pub fn implied(column: &str) -> Self {
        Self { column: column.to_owned(), name: None, no_inherit: false }
    }

    /// Returns the request of a NOT NULL clause.
    pub fn written(column: &str, constraint: &Constraint) -> Self {
        let name = constraint.name.as_ref().map(|name| name.name.clone());
        Self { column: column.to_owned(), name, no_inherit: constraint.attributes.no_inherit }
    }

    /// Returns the requests of an element of CREATE TABLE, other than LIKE.
    pub fn of_element(element: &TableElement) -> Result<Vec<Self>> {
        Ok(match element {
            TableElement::Column(definition) => Vec::from_iter(Self::of_column(definition)?),
            TableElement::ColumnOptions(column, qualifiers) => {
                Vec::from_iter(Self::of_clauses(&column.name, &qualifiers.constraints, false)?)
            }
            TableElement::Constraint(constraint) => match &constraint.kind {
                ConstraintKind::NotNull(Some(column)) => vec![Self::written(&column.name, constraint)],
                ConstraintKind::Key(key) if key.primary => {
                    key.columns.iter().map(|column| Self::implied(&column.name)).collect()
                }
                _ => Vec::new(),
            },
            TableElement::Like(_) => Vec::new(),
        })
    }

    /// Returns the request of a column's definition, if it makes one.
    pub fn of_column(definition: &ColumnDefinition) -> Result<Option<Self>> {
        let is_serial = serial_type(&definition.data_type).is_some();
        Self::of_clauses(&definition.name.name, &definition.qualifiers.constraints, is_serial)
    }

    fn of_clauses(column: &str, clauses: &[Constraint], is_serial: bool) -> Result<Option<Self>> {
        let mut merged = is_serial.then(|| Self::implied(column));
        for clause in clauses {
            let request = match &clause.kind {
                ConstraintKind::NotNull(_) => Self::written(column, clause),
                ConstraintKind::Identity { .. } => Self::implied(column),
                ConstraintKind::Key(key) if key.primary => Self::implied(column),
                _ => continue,
            };
            merged = Some(request.merged_with(merged, "declarations for not-null constraints")?);
        }
        Ok(merged)
    }

    /// Merges two requests for one column. Fails with 42601 if they conflict, and then calls them `subject`.
    fn merged_with(self, earlier: Option<Self>, subject: &str) -> Result<Self> {
        let Some(earlier) = earlier else { return Ok(self) };
        let message = match (&earlier.name, &self.name) {
            _ if earlier.no_inherit != self.no_inherit => {
                format!("conflicting NO INHERIT {subject} on column \"{}\"", self.column)
            }
            (Some(first), Some(second)) if first != second => {
                format!("conflicting not-null constraint names \"{first}\" and \"{second}\"")
            }
            _ => return Ok(Self { name: earlier.name.or(self.name), ..self }),
        };
        Err(SqlError::new(SqlState::SYNTAX_ERROR, message))
    }

    /// Returns the position of the column in a table.
    pub fn position(&self, table: &Table) -> Result<usize> {
        if refuse_system_column(&self.column).is_err() {
            let message = format!("cannot add not-null constraint on system column \"{}\"", self.column);
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        position(table, &self.column)
    }
}

/// Returns the names that a new constraint of a table cannot have.
pub(crate) fn taken_names(table: &Table) -> BTreeSet<String> {
    table.constraint_names().map(str::to_owned).collect()
}

impl DdlTransaction<'_> {
    /// Creates the constraint for a request. A default name differs from those in `taken`, and from the names of all
    /// constraints in the table's schema.
    pub(crate) fn new_not_null(&self, table: &Table, request: NewNotNull, taken: &BTreeSet<String>) -> Result<NotNull> {
        alluvium_base::supervision::poll()?;
        if request.no_inherit && table.is_partitioned() {
            let message = "not-null constraints on partitioned tables cannot be NO INHERIT";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
        request.name.iter().try_for_each(|name| self.require_free_constraint(table, name))?;
        let is_free = |name: &str| !taken.contains(name) && !self.catalog.has_constraint_in(table.schema, name);
        let name = request.name.unwrap_or_else(|| generated_name(&table.name, &request.column, "not_null", is_free));
        Ok(NotNull { no_inherit: request.no_inherit, ..NotNull::new(self.allocate_oid_in(table.oid)?, name) })
    }

    /// Creates a child's valid copy of its parent's constraint. The copy has the same name unless that is in `taken`.
    pub(crate) fn inherited_not_null(
        &self,
        child: &Table,
        column: &str,
        original: &NotNull,
        taken: &BTreeSet<String>,
    ) -> Result<NotNull> {
        let name = Some(original.name.clone()).filter(|name| !taken.contains(name));
        let request = NewNotNull { name, ..NewNotNull::implied(column) };
        Ok(NotNull { is_inherited: true, ..self.new_not_null(child, request, taken)? })
    }

    /// Gives a new table the constraints that it requests and those of its parents. All are valid, because the table is
    /// empty. Its CHECK constraints must have been added, since one of them often has a name like `t_a_not_null`.
    pub(crate) fn define_not_nulls(&self, table: &mut Table, requests: Vec<NewNotNull>) -> Result<()> {
        let mut taken = taken_names(table);
        let mut by_column = BTreeMap::new();
        for request in requests {
            let at = request.position(table)?;
            taken.extend(request.name.clone());
            let merged = request.merged_with(by_column.remove(&at), "declaration for not-null constraint")?;
            by_column.insert(at, merged);
        }
        for at in 0..table.columns.len() {
            let column = &table.columns[at].name;
            let inherited = self.catalog.inherited_not_nulls(table, column).next();
            let constraint = match (by_column.remove(&at), inherited) {
                (Some(request), Some(_)) if request.no_inherit => {
                    let message = format!("cannot define not-null constraint with NO INHERIT on column \"{column}\"");
                    return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message)
                        .with_detail("The column has an inherited not-null constraint."));
                }
                (Some(request), _) => self.new_not_null(table, request, &taken)?,
                (None, Some(original)) => self.inherited_not_null(table, column, original, &taken)?,
                (None, None) => continue,
            };
            taken.insert(constraint.name.clone());
            table.columns[at].not_null = Some(constraint);
        }
        Ok(())
    }

    /// Gives each column of a new primary key a valid constraint. `old` is the table without that key. The caller must
    /// have advanced to the newest snapshot.
    pub(crate) fn add_key_not_nulls(&self, old: &Arc<Table>, table: &mut Table) -> Result<()> {
        for at in primary_key_columns(table) {
            if table.columns[at].not_null.is_none() {
                self.validate_not_null(old, at)?;
                let request = NewNotNull::implied(&table.columns[at].name);
                table.columns[at].not_null = Some(self.new_not_null(table, request, &taken_names(table))?);
            }
            require_fit_for_key(table, at)?;
        }
        Ok(())
    }
}

/// Returns the positions of the columns of a table's primary key, whether or not the rows are stored by that key.
pub(crate) fn primary_key_columns(table: &Table) -> Vec<usize> {
    let indexed = table.indexes.iter().filter(|index| index.primary).flat_map(|index| &index.columns);
    let stored = table.primary_key.iter().flat_map(|key| key.columns.iter().copied());
    stored.chain(indexed.map(|key| key.column)).collect()
}

/// Fails unless a column has the valid and inheritable NOT NULL constraint that a primary key needs.
pub(crate) fn require_fit_for_key(table: &Table, at: usize) -> Result<()> {
    let column = &table.columns[at].name;
    let place = format!("column \"{column}\" of table \"{}\"", table.name);
    let (name, mark, hint) = match &table.columns[at].not_null {
        None => {
            return Err(SqlError::new(SqlState::INVALID_TABLE_DEFINITION, format!("{place} is not marked NOT NULL")));
        }
        Some(NotNull { name, no_inherit: true, .. }) => (name, "NO INHERIT", INHERIT_HINT),
        Some(NotNull { name, not_valid: true, .. }) => (name, "NOT VALID", VALIDATE_HINT),
        Some(_) => return Ok(()),
    };
    let message = format!("cannot create primary key on column \"{column}\"");
    let detail = format!("The constraint \"{name}\" on {place}, marked {mark}, is incompatible with a primary key.");
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_detail(detail).with_hint(hint))
}

/// Fails with 55000 if a constraint is NOT VALID.
pub(crate) fn require_valid(table: &Table, constraint: &NotNull) -> Result<()> {
    if !constraint.not_valid {
        return Ok(());
    }
    let message = format!("incompatible NOT VALID constraint \"{}\" on relation \"{}\"", constraint.name, table.name);
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(VALIDATE_HINT))
}

/// Returns the error for existing rows that violate a constraint (23502).
pub(crate) fn contains_nulls(table: &Table, column: &str) -> SqlError {
    let message = format!("column \"{column}\" of relation \"{}\" contains null values", table.name);
    SqlError::new(SqlState::NOT_NULL_VIOLATION, message).of_table(table.schema, &table.name).with_column(column)
}

//! [`Relation`]: any object that a name in FROM, `regclass` or DROP can refer to.

use std::sync::Arc;

use alluvium_base::error::{SqlError, SqlState};
use alluvium_types::DataType;

use crate::stored::Definition;
use crate::{Deferral, Index, IndexColumn, Oid, Sequence, SystemView, Table, View};

/// A relation, as found by name or OID.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Relation {
    Table(Arc<Table>),
    Index(TableIndex),
    View(Arc<View>),
    Sequence(Arc<Sequence>),
    System(&'static SystemView),
}

/// An index with its table. The primary key is an index by name only: the table itself is its tree.
#[derive(Clone, Debug)]
pub struct TableIndex {
    pub table: Arc<Table>,
    /// The secondary index, or `None` for the primary key.
    pub index: Option<Arc<Index>>,
}

impl TableIndex {
    /// Returns the value of `pg_class.oid`.
    pub fn oid(&self) -> Oid {
        match &self.index {
            Some(index) => index.oid,
            None => self.primary_key().oid,
        }
    }

    pub fn name(&self) -> &str {
        match &self.index {
            Some(index) => &index.name,
            None => &self.primary_key().name,
        }
    }

    /// Returns the operator class of an index column, if it is not the type's default.
    pub fn class(&self, at: usize) -> Option<&str> {
        let classes = self.index.as_ref().map_or(&[][..], |index| &index.classes);
        classes.iter().find(|(of, _)| *of == at).map(|(_, class)| class.as_str())
    }

    /// Returns the collation of an index column. Falls back to the table column's collation, and then to `of_type`, the
    /// collation of the type.
    pub fn collation(&self, at: usize, of_type: Oid) -> Oid {
        let own = self.index.as_ref().and_then(|index| index.collations.iter().find(|(of, _)| *of == at));
        let column = self.columns()[at];
        let of_column = || column.expression().is_none().then(|| self.table.columns[column.column].collation).flatten();
        own.map(|(_, collation)| *collation).or_else(of_column).unwrap_or(of_type)
    }

    /// Returns whether the index belongs to an EXCLUDE constraint.
    pub fn is_exclusion(&self) -> bool {
        self.index.as_ref().is_some_and(|index| index.is_exclusion())
    }

    /// Returns whether the index is unique. A primary key always is.
    pub fn unique(&self) -> bool {
        self.index.as_ref().is_none_or(|index| {
            index.unique || index.without_overlaps || index.deferral.is_deferrable() && !index.is_exclusion()
        })
    }

    /// Returns whether the index belongs to a PRIMARY KEY or UNIQUE constraint, which may be WITHOUT OVERLAPS.
    pub fn is_key_constraint(&self) -> bool {
        self.constraint_oid().is_some() && self.unique()
    }

    /// Returns whether this is the index of a primary key.
    pub fn is_primary(&self) -> bool {
        self.index.as_ref().is_none_or(|index| index.primary)
    }

    /// Returns when the index's constraint is checked.
    pub fn deferral(&self) -> Deferral {
        self.index.as_ref().map_or(Deferral::Never, |index| index.deferral)
    }

    /// Name and type of a column as `pg_attribute` has them.
    pub fn attribute(&self, column: &IndexColumn) -> (String, DataType) {
        match &self.index {
            Some(index) => (index.attribute_name(&self.table, column), index.data_type(&self.table, column)),
            None => {
                let column = &self.table.columns[column.column];
                (column.name.clone(), column.data_type)
            }
        }
    }

    /// Returns the positions of the index's INCLUDE columns.
    pub fn included(&self) -> &[usize] {
        self.index.as_ref().map_or_else(|| self.primary_key().include.as_slice(), |index| &index.include)
    }

    /// Returns the index's storage parameters.
    pub fn options(&self) -> &[String] {
        self.index.as_ref().map_or_else(|| self.primary_key().options.as_slice(), |index| &index.options)
    }

    /// Returns the `pg_constraint.oid` of the constraint that the index enforces.
    pub fn constraint_oid(&self) -> Option<Oid> {
        match &self.index {
            Some(index) => index.constraint.then_some(index.constraint_oid),
            None => Some(self.primary_key().constraint_oid),
        }
    }

    /// The key columns, in order.
    pub fn columns(&self) -> Vec<IndexColumn> {
        match &self.index {
            Some(index) => index.columns.clone(),
            None => {
                let ascending = |&column: &usize| IndexColumn { column, descending: false, nulls_first: false };
                self.primary_key().columns.iter().map(ascending).collect()
            }
        }
    }

    fn primary_key(&self) -> &crate::PrimaryKey {
        self.table.primary_key.as_ref().expect("an index entry without Index is made only for a primary key")
    }
}

impl Relation {
    /// Returns the value of `pg_class.oid`.
    pub fn oid(&self) -> Oid {
        match self {
            Relation::Table(table) => table.oid,
            Relation::Index(index) => index.oid(),
            Relation::View(view) => view.oid,
            Relation::Sequence(sequence) => sequence.oid,
            Relation::System(view) => view.oid,
        }
    }

    /// Name without schema.
    pub fn name(&self) -> &str {
        match self {
            Relation::Table(table) => &table.name,
            Relation::Index(index) => index.name(),
            Relation::View(view) => &view.name,
            Relation::Sequence(sequence) => &sequence.name,
            Relation::System(view) => view.name,
        }
    }

    /// Schema's OID.
    pub fn schema(&self) -> Oid {
        match self {
            Relation::Table(table) => table.schema,
            Relation::Index(index) => index.table.schema,
            Relation::View(view) => view.schema,
            Relation::Sequence(sequence) => sequence.schema,
            Relation::System(view) => view.schema_oid(),
        }
    }

    /// Owner's OID.
    pub fn owner(&self) -> Oid {
        match self {
            Relation::Table(table) => table.owner,
            Relation::Index(index) => index.table.owner,
            Relation::View(view) => view.owner,
            Relation::Sequence(sequence) => sequence.owner,
            Relation::System(_) => alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID,
        }
    }

    /// The query that defines a view or a materialized view.
    pub fn definition(&self) -> Option<&Definition> {
        match self {
            Relation::View(view) => Some(&view.query),
            Relation::Table(table) => table.materialized.as_ref().map(|view| &view.query),
            _ => None,
        }
    }

    /// Creates the error 42809 for an operation that cannot read a relation of this kind.
    pub fn cannot_open(&self) -> SqlError {
        let kinds = match self {
            Relation::Table(table) if table.is_partitioned() => "partitioned tables".to_owned(),
            Relation::Index(_) => "indexes".to_owned(),
            _ => format!("{}s", self.kind_name()),
        };
        SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot open relation \"{}\"", self.name()))
            .with_detail(format!("This operation is not supported for {kinds}."))
    }

    /// Returns the relation's kind for messages: `table`, `materialized view`, `index`, `view` or `sequence`.
    pub fn kind_name(&self) -> &'static str {
        match self {
            Relation::Table(table) if table.materialized.is_some() => "materialized view",
            Relation::Table(_) => "table",
            Relation::Index(_) => "index",
            Relation::View(_) | Relation::System(_) => "view",
            Relation::Sequence(_) => "sequence",
        }
    }
}

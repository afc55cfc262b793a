//! Descriptors of catalog objects. They are immutable; a change makes a new one.

mod constraint;
pub(crate) mod derived;

use std::sync::Arc;

use alluvium_storage::TreeId;
use alluvium_types::codec::Shape;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{DataType, Datum};
use serde::{Deserialize, Serialize};

pub use self::constraint::{Check, ForeignKey};
use super::relations::extended_statistics::StatisticsObject;
use super::relations::statistics::TableStatistics;
use super::relations::tuning::{ColumnTuning, Locale, TableMarks};
use super::stored::{Definition, Deparser};

/// Object identifier, as in Postgres. User objects begin at [`FIRST_USER_OID`].
pub type Oid = u32;

/// `pg_namespace.oid` of `pg_catalog`.
pub const PG_CATALOG_OID: Oid = 11;
/// `pg_namespace.oid` of `public`.
pub const PUBLIC_SCHEMA_OID: Oid = 2200;
/// `pg_namespace.oid` of `information_schema`.
pub const INFORMATION_SCHEMA_OID: Oid = 13_000;
/// OIDs below are Postgres' own, for system objects.
pub const FIRST_USER_OID: Oid = 16_384;

/// A table. Rows live in `tree`, keyed by the primary key's columns or, without one, by an 8-byte row id.
#[derive(Clone, Debug)]
pub struct Table {
    /// `pg_class.oid`
    pub oid: Oid,
    /// Schema's OID.
    pub schema: Oid,
    /// Name without schema.
    pub name: String,
    /// Owning role's OID.
    pub owner: Oid,
    /// All columns by attribute number (index 0 is attnum 1), dropped ones included: their values
    /// stay in old rows and are skipped.
    pub columns: Vec<Column>,
    /// The tree of the rows.
    pub tree: TreeId,
    /// The tree of values that are too long for their rows (see `table/out_of_line.rs`); none where no column can have
    /// such, and in tables that have not been changed since before there were any.
    pub out_of_line: Option<TreeId>,
    /// The primary key; its columns, in order, are the rows' key.
    pub primary_key: Option<PrimaryKey>,
    /// Secondary indexes.
    pub indexes: Vec<Arc<Index>>,
    /// CHECK constraints.
    pub checks: Vec<Check>,
    /// FOREIGN KEY constraints of this table: what its rows refer to.
    pub foreign_keys: Vec<ForeignKey>,
    /// Row-level security.
    pub row_security: super::RowSecurity,
    /// Sorted by name.
    pub triggers: Vec<super::Trigger>,
    /// The foreign keys, from it or to it, that DISABLE TRIGGER ALL has turned off for its changes.
    pub disabled_keys: Vec<Oid>,
    /// Its parents, its partition key and its bound.
    pub inheritance: super::Inheritance,
    /// Statistics from ANALYZE.
    pub statistics: Option<Arc<TableStatistics>>,
    /// The objects of CREATE STATISTICS, by OID.
    pub statistics_objects: Vec<StatisticsObject>,
    /// Storage parameters as `pg_class.reloptions` shows them (`fillfactor=70`). Only those of automatic ANALYZE
    /// have an effect: pages here have no fill factor and no vacuum.
    pub options: Vec<String>,
    /// Privileges granted, the owner's own (which are implied) left out.
    pub privileges: Vec<Grant>,
    /// Set for a materialized view; `None` for a table.
    pub materialized: Option<Materialized>,
    /// The composite type that gives a typed table its columns.
    pub of_type: Option<Oid>,
    /// The indexes that REPLICA IDENTITY and CLUSTER name.
    pub marks: TableMarks,
    /// The tree of the files that `COPY … (NEW_FILES)` has read. No plan reads it, so it is not among [`Table::trees`].
    pub ledger: Option<TreeId>,
    /// Number of times that TRUNCATE has emptied it.
    pub truncations: u64,
    /// Number of times that DDL has computed its rows anew.
    pub rewrites: u64,
    /// The catalog's descriptor, if this one is adapted to an older snapshot (`older_snapshot`). Never stored.
    pub adapted_from: Option<Arc<Table>>,
}

/// The query whose rows a materialized view holds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Materialized {
    /// As [`View::query`].
    pub query: Definition,
    /// False: it cannot be read before it is refreshed.
    pub populated: bool,
}

impl Table {
    /// Whether its primary key is one integer, which is then its `ctid`.
    pub fn has_integer_key(&self) -> bool {
        let integers = [DataType::INT2, DataType::INT4, DataType::INT8];
        matches!(self.primary_key.as_ref().map(|key| &key.columns[..]), Some([only])
            if integers.iter().any(|integer| self.columns[*only].data_type.same_type(*integer)))
    }

    /// A table of these columns, owned by the bootstrap role, with nothing else.
    pub fn new(oid: Oid, schema: Oid, name: impl Into<String>, columns: Vec<Column>, tree: TreeId) -> Self {
        Self {
            oid,
            schema,
            name: name.into(),
            owner: BOOTSTRAP_ROLE_OID,
            columns,
            tree,
            out_of_line: None,
            primary_key: None,
            indexes: Vec::new(),
            checks: Vec::new(),
            foreign_keys: Vec::new(),
            row_security: Default::default(),
            triggers: Vec::new(),
            disabled_keys: Vec::new(),
            inheritance: super::Inheritance::default(),
            statistics: None,
            statistics_objects: Vec::new(),
            options: Vec::new(),
            privileges: Vec::new(),
            materialized: None,
            of_type: None,
            marks: TableMarks::default(),
            ledger: None,
            truncations: 0,
            rewrites: 0,
            adapted_from: None,
        }
    }

    /// The columns that are not dropped, with their positions.
    pub fn live_columns(&self) -> impl Iterator<Item = (usize, &Column)> {
        self.columns.iter().enumerate().filter(|(_, column)| !column.dropped)
    }

    /// All its trees: of the rows, the long values and the indexes.
    pub fn trees(&self) -> impl Iterator<Item = TreeId> {
        std::iter::once(self.tree).chain(self.out_of_line).chain(self.indexes.iter().map(|index| index.tree()))
    }

    /// Whether a column belongs to the primary key or an index, other than as the vector of a vector index.
    pub fn is_indexed(&self, column: usize) -> bool {
        self.primary_key.as_ref().is_some_and(|key| key.columns.contains(&column))
            || self.indexes.iter().any(|index| index.columns_besides_vector().iter().any(|own| own.column == column))
    }

    /// Position of the (not dropped) column of this name.
    pub fn column(&self, name: &str) -> Option<usize> {
        self.live_columns().find(|(_, column)| column.name == name).map(|(position, _)| position)
    }

    /// Whether it has a constraint on keys that is checked at the end of the statement or later.
    pub fn has_deferrable_key(&self) -> bool {
        self.indexes.iter().any(|index| index.is_checked_later())
    }

    /// Whether it has a primary key, deferrable or not.
    pub fn has_primary_key(&self) -> bool {
        self.primary_key.is_some() || self.indexes.iter().any(|index| index.primary)
    }

    /// The secondary index of this OID.
    pub fn index(&self, oid: Oid) -> Option<&Arc<Index>> {
        self.indexes.iter().find(|index| index.oid == oid)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Privilege {
    Select,
    Insert,
    Update,
    Delete,
    Truncate,
    References,
    Trigger,
    /// Sequences: nextval, currval. Schemas: looking up what is in them.
    Usage,
    /// Schemas: new objects. Databases: new schemas.
    Create,
    Temporary,
    Connect,
    Execute,
    /// Tables: ANALYZE, CLUSTER, LOCK, REFRESH, REINDEX and VACUUM. The owner always has it, and neither ALL nor an `aclitem` does.
    Maintain,
}

/// Privileges of one role on one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// To whom; 0 is PUBLIC.
    pub grantee: Oid,
    /// By whom.
    pub grantor: Oid,
    /// The privileges, each with its grant option.
    pub privileges: Vec<(Privilege, bool)>,
    /// The column that they are on; none: the whole object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<usize>,
}

/// A primary key: the clustering order of its table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PrimaryKey {
    /// OID of its index as `pg_class` shows it.
    pub oid: Oid,
    /// `pg_constraint.oid`
    pub constraint_oid: Oid,
    /// Constraint and index name.
    pub name: String,
    /// Positions in [`Table::columns`].
    pub columns: Vec<usize>,
    /// As [`Index::include`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub include: Vec<usize>,
    /// As [`Index::options`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    /// Type with modifier.
    pub data_type: DataType,
    /// NOT NULL.
    pub not_null: bool,
    /// DEFAULT.
    pub default: Option<Definition>,
    /// GENERATED ALWAYS AS … STORED: the expression over the other columns.
    pub generated: Option<Definition>,
    /// GENERATED … AS IDENTITY.
    pub identity: Option<Identity>,
    /// COLLATE, where it is not the type's own collation: `pg_collation.oid`.
    pub collation: Option<Oid>,
    /// Statistics target, storage mode, compression and options.
    pub tuning: ColumnTuning,
    /// Value of rows written before the column was added.
    pub missing: Datum,
    /// Dropped: kept only so that old rows decode.
    pub dropped: bool,
    /// A copy of the definition of its row type or range type, by which its values are stored. DDL keeps it current.
    pub shape: Option<Arc<Shape>>,
}

impl Column {
    /// A nullable column without default.
    pub fn new(name: impl Into<String>, data_type: DataType) -> Self {
        Self {
            name: name.into(),
            data_type,
            not_null: false,
            default: None,
            generated: None,
            identity: None,
            collation: None,
            tuning: ColumnTuning::default(),
            missing: Datum::Null,
            dropped: false,
            shape: None,
        }
    }

    /// Whether its values can be so long that they are kept apart from their rows.
    pub fn may_be_long(&self) -> bool {
        !self.dropped && super::may_be_long(self.data_type)
    }
}

/// GENERATED { ALWAYS | BY DEFAULT } AS IDENTITY.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// ALWAYS: an explicit value needs OVERRIDING SYSTEM VALUE.
    pub always: bool,
    /// The sequence behind it.
    pub sequence: Oid,
}

/// A secondary index. Entry key: the indexed columns, then the row's key (left out in a unique index
/// unless a column is NULL). Entry value: the row's key in a unique index's entries without NULL, else empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Index {
    /// `pg_class.oid`
    pub oid: Oid,
    pub name: String,
    pub table: Oid,
    /// The key columns, in order.
    pub columns: Vec<IndexColumn>,
    /// UNIQUE, and so at every moment: a deferrable constraint's index is not.
    pub unique: bool,
    /// Made by a UNIQUE constraint (of the same name), not by CREATE INDEX.
    pub constraint: bool,
    /// `pg_constraint.oid` of that constraint, else 0.
    pub constraint_oid: Oid,
    /// Root of its tree.
    pub tree: u64,
    /// False until its build is complete, and in a descriptor that is adapted to an older snapshot: written to, never read.
    pub valid: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub stage: BuildStage,
    /// Storage parameters, as [`Table::options`].
    pub options: Vec<String>,
    /// Expressions that stand among the columns, see [`IndexColumn::expression`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub expressions: Vec<IndexExpression>,
    /// WHERE of a partial index: only rows that meet it have entries.
    #[serde(default, skip_serializing_if = "is_default")]
    pub predicate: Option<Definition>,
    /// INCLUDE: positions in [`Table::columns`]. The value of an entry also holds the [`Index::stored_columns`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub include: Vec<usize>,
    /// The method that it was asked for.
    #[serde(default, skip_serializing_if = "is_default")]
    pub method: IndexMethod,
    /// Operator classes other than the default ones, by position in [`Index::columns`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub classes: Vec<(usize, String)>,
    /// COLLATE of its columns where it is not that of the table's column, by position in [`Index::columns`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub collations: Vec<(usize, Oid)>,
    /// The columns that are stored as sort keys, by position in [`Index::columns`]. All others are in byte order.
    #[serde(default, skip_serializing_if = "is_default")]
    pub collators: Vec<(usize, alluvium_types::collation::Collator)>,
    /// The version of the collators that made the keys.
    #[serde(default, skip_serializing_if = "is_default")]
    pub collator_version: String,
    /// UNIQUE NULLS NOT DISTINCT.
    #[serde(default, skip_serializing_if = "is_default")]
    pub nulls_not_distinct: bool,
    /// Of a deferrable UNIQUE or PRIMARY KEY constraint: when it is checked.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deferral: Deferral,
    /// Of a PRIMARY KEY constraint that is deferrable or has a nondeterministic collation. Any other one is the table's own order.
    #[serde(default, skip_serializing_if = "is_default")]
    pub primary: bool,
    /// Of an EXCLUDE constraint: the symbol of a built-in operator for each column.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exclusion: Vec<String>,
    /// Of a key WITHOUT OVERLAPS: an exclusion constraint with `&&` for the last column, which must not be empty, and `=` for the others.
    #[serde(default, skip_serializing_if = "is_default")]
    pub without_overlaps: bool,
    /// Its expressions and condition, bound when they are first needed.
    #[serde(skip)]
    pub program: super::Derived,
}

/// The progress of CREATE INDEX CONCURRENTLY. A build that fails leaves the index in its last stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum BuildStage {
    /// The tree may have outdated entries, so writers do not look for duplicates in it.
    Unchecked,
    /// Writers look for duplicates, but the tree may lack entries.
    Checked,
    #[default]
    Complete,
}

/// An indexed expression.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexExpression {
    /// The expression.
    #[serde(rename = "text")]
    pub definition: Definition,
    /// Type of its values.
    pub data_type: DataType,
    /// SET STATISTICS.
    #[serde(default, skip_serializing_if = "is_default")]
    pub statistics_target: Option<i32>,
}

/// The access method of an index. All are stored as B-trees: of values, their hashes, or their terms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum IndexMethod {
    #[default]
    BTree,
    /// Entries begin with a hash of the value, which may therefore have any length. Only equality finds them.
    #[serde(rename = "Sha256")]
    Hash,
    /// Of ranges of pages in Postgres: a B-tree finds what it finds, and takes more room.
    Brin,
    /// Inverted: an entry for each term of a value, see [`crate::terms`].
    Gin,
    /// Inverted, too.
    Gist,
    /// The same, with other operator classes.
    SpGist,
    /// Cells of near vectors, and no graph: see [`crate::access_method`].
    Hnsw,
    /// The same structure, with other settings.
    Ivfflat,
    /// Inverted, with each value as a term. It has no signatures.
    Bloom,
}

impl IndexMethod {
    /// All methods.
    pub const ALL: [Self; 9] = [
        Self::BTree,
        Self::Hash,
        Self::Gist,
        Self::Gin,
        Self::SpGist,
        Self::Brin,
        Self::Hnsw,
        Self::Ivfflat,
        Self::Bloom,
    ];

    /// Its name in `pg_am`.
    pub fn name(self) -> &'static str {
        match self {
            Self::BTree => "btree",
            Self::Hash => "hash",
            Self::Brin => "brin",
            Self::Gin => "gin",
            Self::Gist => "gist",
            Self::SpGist => "spgist",
            Self::Hnsw => "hnsw",
            Self::Ivfflat => "ivfflat",
            Self::Bloom => "bloom",
        }
    }
}

impl Index {
    /// Whether it has an entry for every row, made of columns alone.
    pub fn is_plain(&self) -> bool {
        self.predicate.is_none() && self.expressions.is_empty()
    }

    /// Whether it is that of an EXCLUDE constraint.
    pub fn is_exclusion(&self) -> bool {
        !self.exclusion.is_empty()
    }

    /// Whether its constraint is checked after rows have been written: it is deferrable, or an EXCLUDE constraint.
    pub fn is_checked_later(&self) -> bool {
        self.deferral.is_deferrable() || self.is_exclusion()
    }

    /// Whether it is searched by the columns' whole values; an inverted index is searched by terms.
    pub fn is_by_value(&self) -> bool {
        crate::access_method::of(Some(self)).ranges() != crate::access_method::Ranges::Unsupported
    }

    /// Type of one of its columns or expressions.
    pub fn data_type(&self, table: &Table, column: &IndexColumn) -> DataType {
        match column.expression() {
            Some(number) => self.expressions[number].data_type,
            None => table.columns[column.column].data_type,
        }
    }

    /// Its expressions and its condition.
    pub fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.expressions.iter().map(|expression| &expression.definition).chain(&self.predicate)
    }

    /// One of its columns or expressions as messages show it: an expression that is no call stands in parentheses.
    pub fn column_name(
        &self,
        table: &Table,
        column: &IndexColumn,
        eval: &alluvium_types::functions::EvalContext,
    ) -> String {
        let Some(number) = column.expression() else {
            return alluvium_types::text::quote_identifier(&table.columns[column.column].name);
        };
        let empty = super::Catalog::default();
        let catalog = super::Catalog::of_types(eval).unwrap_or(&empty);
        let search_path = eval.session.system_information().search_path();
        let shown = Deparser { catalog, search_path: &search_path, eval }.index_key(
            &self.expressions[number].definition,
            table,
            true,
        );
        shown.unwrap_or_else(|_| self.attribute_name(table, column))
    }

    /// Name of one of its columns as `pg_attribute` has it: an expression is called after its function or the operand of its cast.
    pub fn attribute_name(&self, table: &Table, column: &IndexColumn) -> String {
        let Some(number) = column.expression() else { return table.columns[column.column].name.clone() };
        self.expressions[number].definition.attribute_name(table).unwrap_or_else(|| "expr".to_owned())
    }

    /// Whether no two rows of the table have the same values in its columns, which are all columns of the table.
    pub fn is_key(&self) -> bool {
        self.unique && self.valid && self.is_plain()
    }

    /// Whether its newest tree has exactly the entries of the table's rows.
    pub fn is_complete(&self) -> bool {
        self.stage == BuildStage::Complete
    }

    /// Whether writers must not look for duplicates in it yet.
    pub fn is_unchecked(&self) -> bool {
        self.stage == BuildStage::Unchecked
    }

    /// The tree of the entries.
    pub fn tree(&self) -> TreeId {
        TreeId(alluvium_storage::PageNo(self.tree))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexColumn {
    /// Position in [`Table::columns`].
    pub column: usize,
    /// DESC.
    pub descending: bool,
    /// NULLS FIRST.
    pub nulls_first: bool,
}

/// Positions from here on are no columns but expressions: no table has so many columns.
const FIRST_EXPRESSION: usize = 1 << 16;

impl IndexColumn {
    /// The expression of this number in [`Index::expressions`].
    pub fn of_expression(number: usize, descending: bool, nulls_first: bool) -> Self {
        Self { column: FIRST_EXPRESSION + number, descending, nulls_first }
    }

    /// The number in [`Index::expressions`], if it is one of them and not a column.
    pub fn expression(&self) -> Option<usize> {
        self.column.checked_sub(FIRST_EXPRESSION)
    }
}

/// When a constraint is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Deferral {
    /// NOT DEFERRABLE: row by row or at the end of each statement.
    #[default]
    Never,
    /// DEFERRABLE: at the end of each statement, or at commit after SET CONSTRAINTS … DEFERRED.
    Immediate,
    /// DEFERRABLE INITIALLY DEFERRED: at commit, or at the end of each statement after SET CONSTRAINTS … IMMEDIATE.
    Deferred,
}

impl Deferral {
    /// As `pg_get_constraintdef` ends.
    pub fn sql(self) -> &'static str {
        match self {
            Self::Never => "",
            Self::Immediate => " DEFERRABLE",
            Self::Deferred => " DEFERRABLE INITIALLY DEFERRED",
        }
    }

    /// `condeferrable`
    pub fn is_deferrable(self) -> bool {
        self != Self::Never
    }
}

/// Fields that came later are written only where they say something, so that older rows and most new ones look alike.
pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The referential action of ON DELETE or ON UPDATE.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum ForeignKeyAction {
    /// The statement fails, unless the key is there again at its end.
    #[default]
    NoAction,
    /// The statement fails.
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

impl ForeignKeyAction {
    /// As in SQL.
    pub fn sql(self) -> &'static str {
        match self {
            Self::NoAction => "NO ACTION",
            Self::Restrict => "RESTRICT",
            Self::Cascade => "CASCADE",
            Self::SetNull => "SET NULL",
            Self::SetDefault => "SET DEFAULT",
        }
    }

    /// As in `pg_constraint`.
    pub fn letter(self) -> &'static str {
        match self {
            Self::NoAction => "a",
            Self::Restrict => "r",
            Self::Cascade => "c",
            Self::SetNull => "n",
            Self::SetDefault => "d",
        }
    }
}

/// A sequence. Its definition lives here; its current value in its own catalog row.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Sequence {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub data_type: DataType,
    pub start: i64,
    pub increment: i64,
    pub min: i64,
    pub max: i64,
    pub cache: i64,
    pub cycle: bool,
    /// Table and column position that own it (serial, identity, OWNED BY).
    pub owned_by: Option<(Oid, usize)>,
    /// Made for an identity column: it goes and comes with the column only.
    pub identity: bool,
    /// Names the row that holds its current value. ALTER SEQUENCE … RESTART and TRUNCATE … RESTART IDENTITY
    /// take a new one, so that they roll back with their transaction although nextval does not.
    pub state: u64,
    pub privileges: Vec<Grant>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct View {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    /// Output columns.
    pub columns: Vec<(String, DataType)>,
    /// The collations of the columns where they are not those of their types, by position.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub collations: Vec<(usize, Oid)>,
    /// For each output column that is a table's column, the table and the column's number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<Option<(Oid, i16)>>,
    /// The defining query.
    pub query: Definition,
    pub privileges: Vec<Grant>,
    /// Defaults of columns, by position. They take the place of those of the table below.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defaults: Vec<(usize, Definition)>,
    /// Sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<super::Trigger>,
    /// As `pg_class.reloptions` shows them: `check_option=local`, `security_invoker=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<String>,
}

impl View {
    /// Whether an option is set that is true or false.
    pub fn has_option(&self, name: &str) -> bool {
        let value = self.options.iter().find_map(|option| option.strip_prefix(name)?.strip_prefix('='));
        value.is_some_and(|value| matches!(alluvium_types::text::parse_bool(value), Ok(true)))
    }

    /// WITH CHECK OPTION: whether the conditions of the views below count too (CASCADED).
    pub fn check_option(&self) -> Option<bool> {
        let value = self.options.iter().find_map(|option| option.strip_prefix("check_option="))?;
        Some(value.eq_ignore_ascii_case("cascaded"))
    }
}

/// An extension that has been created. Its objects are compiled in; this row makes them exist, in its schema.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Extension {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    pub schema: Oid,
    pub version: String,
    /// The objects that its script has created, if it has one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<crate::ExtensionMember>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Schema {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub privileges: Vec<Grant>,
}

/// A database: a name space of schemas.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Database {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    /// Refuses connections when false.
    pub allow_connections: bool,
    pub template: bool,
    /// -1 is no limit.
    pub connection_limit: i32,
    /// The locale of its default collation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub locale: Locale,
    /// Whether it was copied from a template, whose objects have the same OIDs as its own.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shares_oids: bool,
    /// Whether the changes of all its tables are captured, and not only those of published ones.
    #[serde(default, skip_serializing_if = "is_default")]
    pub captures_all: bool,
    /// ALTER DATABASE … SET.
    pub settings: Vec<(String, String)>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub privileges: Vec<Grant>,
}

impl Database {
    /// A database that takes connections.
    pub fn new(oid: Oid, name: impl Into<String>, owner: Oid) -> Self {
        Self {
            oid,
            name: name.into(),
            owner,
            allow_connections: true,
            template: false,
            locale: Locale::default(),
            shares_oids: false,
            captures_all: false,
            connection_limit: -1,
            settings: Vec::new(),
            privileges: Vec::new(),
        }
    }
}

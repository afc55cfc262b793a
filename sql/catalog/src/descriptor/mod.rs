//! Descriptors of catalog objects. They are immutable; a change makes a new one.

mod constraint;
pub(crate) mod derived;
mod key_order;

use std::sync::Arc;

use alluvium_storage::TreeId;
use alluvium_types::codec::Shape;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use alluvium_types::{DataType, Datum, KeySecret, TidScheme};
use serde::{Deserialize, Serialize};

pub use self::constraint::{Check, ForeignKey, NotNull};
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
/// `pg_namespace.oid` of `pg_toast`. No relation is stored in it.
pub const PG_TOAST_OID: Oid = 99;
/// The first OID for user objects. Lower OIDs belong to PostgreSQL's system objects.
pub const FIRST_USER_OID: Oid = 16_384;

/// A table. Rows live in `tree`, keyed by the primary key's columns or, without one, by a row id.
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
    /// The B+tree that stores the table's rows.
    pub tree: TreeId,
    /// The tree of values that are too long to store in their rows (see `table/out_of_line.rs`). `None` if no column
    /// can have such values, or if the table has not been changed since out-of-line storage was introduced.
    pub out_of_line: Option<TreeId>,
    /// The primary key, if its columns, in order, are the rows' key. Any other primary key is among the indexes.
    pub primary_key: Option<PrimaryKey>,
    /// Whether rows may still be stored under the keys of a former primary key. Those serve as row ids and are never
    /// decoded. They have any length and begin with 0x01, while a new row id has 8 bytes and begins with 0x00.
    pub has_opaque_keys: bool,
    /// The secret that hides the rows' keys in `ctid` and in TABLESAMPLE. It is drawn anew whenever keys become opaque, so
    /// that not even the owner can have guessed keys encrypted with the secret of existing rows.
    pub key_secret: KeySecret,
    /// Secondary indexes, including the order index of the primary key (`key_order.rs`).
    pub indexes: Vec<Arc<Index>>,
    /// CHECK constraints.
    pub checks: Vec<Check>,
    /// FOREIGN KEY constraints of this table: what its rows refer to.
    pub foreign_keys: Vec<ForeignKey>,
    /// Row-level security.
    pub row_security: super::RowSecurity,
    /// The table's triggers, sorted by name.
    pub triggers: Vec<super::Trigger>,
    /// The foreign keys from or to this table that DISABLE TRIGGER ALL has turned off for changes to this table.
    pub disabled_keys: Vec<Oid>,
    /// The table's parents, partition key and partition bound.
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
    /// The privileges on the table's row type.
    pub type_privileges: Vec<Grant>,
    /// Set for a materialized view; `None` for a table.
    pub materialized: Option<Materialized>,
    /// The composite type that gives a typed table its columns.
    pub of_type: Option<Oid>,
    /// The indexes that REPLICA IDENTITY and CLUSTER name.
    pub marks: TableMarks,
    /// The tree of the files that `COPY … (NEW_FILES)` has read. No plan reads it, so it is not among [`Table::trees`].
    pub ledger: Option<TreeId>,
    /// The number of times that TRUNCATE has emptied the table.
    pub truncations: u64,
    /// The number of times that DDL has rewritten the table's rows.
    pub rewrites: u64,
    /// The original descriptor in the catalog, if this one is a copy that is adapted to a snapshot older than the
    /// table's definition (`older_snapshot`). Never stored.
    pub adapted_from: Option<Arc<Table>>,
}

/// The query whose rows a materialized view holds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Materialized {
    /// The defining query, in the same form as [`View::query`].
    pub query: Definition,
    /// Whether the materialized view is populated. If not, it cannot be read until it is refreshed.
    pub populated: bool,
}

impl Table {
    /// Returns whether the table's primary key is a single integer, which then determines `ctid`.
    pub fn has_integer_key(&self) -> bool {
        let integers = [DataType::INT2, DataType::INT4, DataType::INT8];
        matches!(self.primary_key.as_ref().map(|key| &key.columns[..]), Some([only])
            if integers.iter().any(|integer| self.columns[*only].data_type.same_type(*integer)))
    }

    /// Returns the way in which `ctid` is computed from the key of a row.
    pub fn tid_scheme(&self) -> TidScheme {
        if self.has_opaque_keys {
            return TidScheme::Encrypted(self.key_secret);
        }
        if self.has_integer_key() { TidScheme::Integer } else { TidScheme::Plain }
    }

    /// Returns the secret with which TABLESAMPLE hashes the key of a row.
    pub fn sample_secret(&self) -> KeySecret {
        // The owner could otherwise add a primary key, insert guesses, and compare their samples with those of opaque keys.
        self.key_secret.derive(if self.has_opaque_keys { "sample of opaque keys" } else { "sample" })
    }

    /// Creates a table descriptor that has only these columns and is owned by the bootstrap role.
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
            has_opaque_keys: false,
            key_secret: KeySecret::NONE,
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
            type_privileges: Vec::new(),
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

    /// Returns the NOT NULL constraints, each with the position of its column.
    pub fn not_nulls(&self) -> impl Iterator<Item = (usize, &NotNull)> {
        self.live_columns().filter_map(|(at, column)| Some((at, column.not_null.as_ref()?)))
    }

    /// Returns all of the table's trees: for its rows, its out-of-line values and its indexes.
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

    /// Returns whether the table has a key constraint that is checked at the end of the statement or later.
    pub fn has_deferrable_key(&self) -> bool {
        self.indexes.iter().any(|index| index.is_checked_later())
    }

    /// Returns whether the table has a primary key, deferrable or not.
    pub fn has_primary_key(&self) -> bool {
        self.primary_key.is_some() || self.indexes.iter().any(|index| index.primary)
    }

    /// Returns the OID of the PRIMARY KEY constraint, whether or not the rows are stored by it.
    pub fn primary_constraint(&self) -> Option<Oid> {
        let separate = self.indexes.iter().find(|index| index.primary).map(|index| index.constraint_oid);
        self.primary_key.as_ref().map(|key| key.constraint_oid).or(separate)
    }

    /// Returns the primary key if it is a separate index although the rows could be stored by it.
    pub fn unclustered_key(&self) -> Option<&Arc<Index>> {
        let index = self.indexes.iter().find(|index| index.primary)?;
        let is_deterministic = index.collators.iter().all(|(_, collator)| collator.is_deterministic());
        (index.is_key() && !index.is_checked_later() && is_deterministic).then_some(index)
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
    /// Allows ANALYZE, CLUSTER, LOCK, REFRESH, REINDEX and VACUUM on a table. The owner always has this privilege. It
    /// is not included in ALL, and not shown in an `aclitem`.
    Maintain,
    /// Allows changing a parameter that is otherwise reserved for superusers.
    Set,
    /// Allows ALTER SYSTEM of a parameter.
    AlterSystem,
}

/// Privileges of one role on one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The role that receives the privileges, or 0 for PUBLIC.
    pub grantee: Oid,
    /// The role that granted the privileges.
    pub grantor: Oid,
    /// The privileges, each with its grant option.
    pub privileges: Vec<(Privilege, bool)>,
    /// The column that the privileges apply to, or `None` for the whole object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<usize>,
}

/// A primary key: the clustering order of its table.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PrimaryKey {
    /// The OID of the primary key's index, as `pg_class` shows it.
    pub oid: Oid,
    /// `pg_constraint.oid`
    pub constraint_oid: Oid,
    /// Constraint and index name.
    pub name: String,
    /// Positions in [`Table::columns`].
    pub columns: Vec<usize>,
    /// The positions of the INCLUDE columns in the table, as in [`Index::include`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub include: Vec<usize>,
    /// The storage parameters, as in [`Index::options`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub options: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct Column {
    pub name: String,
    /// Type with modifier.
    pub data_type: DataType,
    /// The NOT NULL constraint, which new rows must satisfy. For stored rows, see [`Column::has_no_nulls`].
    pub not_null: Option<NotNull>,
    /// DEFAULT.
    pub default: Option<Definition>,
    /// GENERATED ALWAYS AS: the expression over the other columns.
    pub generated: Option<Definition>,
    /// Whether the column is generated and VIRTUAL. Its values are stored like those of any generated column, but
    /// triggers and logical replication do not see them.
    pub is_virtual: bool,
    /// GENERATED … AS IDENTITY.
    pub identity: Option<Identity>,
    /// The `pg_collation.oid` of the COLLATE clause, if it differs from the type's collation.
    pub collation: Option<Oid>,
    /// Statistics target, storage mode, compression and options.
    pub tuning: ColumnTuning,
    /// Value of rows written before the column was added.
    pub missing: Datum,
    /// Dropped: kept only so that old rows decode.
    pub dropped: bool,
    /// A copy of the definition of the column's row type or range type, which determines how its values are stored. DDL
    /// keeps it current.
    pub shape: Option<Arc<Shape>>,
}

impl Column {
    /// A nullable column without default.
    pub fn new(name: impl Into<String>, data_type: DataType) -> Self {
        Self {
            name: name.into(),
            data_type,
            not_null: None,
            default: None,
            generated: None,
            is_virtual: false,
            identity: None,
            collation: None,
            tuning: ColumnTuning::default(),
            missing: Datum::Null,
            dropped: false,
            shape: None,
        }
    }

    /// Returns whether a valid NOT NULL constraint guarantees that no stored row has NULL in the column.
    pub fn has_no_nulls(&self) -> bool {
        self.not_null.as_ref().is_some_and(|constraint| !constraint.not_valid)
    }

    /// Returns the column's NOT NULL constraint, unless it is NO INHERIT.
    pub fn inheritable_not_null(&self) -> Option<&NotNull> {
        self.not_null.as_ref().filter(|constraint| !constraint.no_inherit)
    }

    /// Returns whether the column's values can be long enough to be stored out of line.
    pub fn may_be_long(&self) -> bool {
        !self.dropped && super::may_be_long(self.data_type)
    }
}

/// GENERATED { ALWAYS | BY DEFAULT } AS IDENTITY.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// ALWAYS: an explicit value needs OVERRIDING SYSTEM VALUE.
    pub always: bool,
    /// The sequence that generates the column's values.
    pub sequence: Oid,
}

/// A secondary index. An entry's key normally consists of the indexed columns and the row's key, and its value is
/// empty. In a unique index, an entry without NULLs stores the row's key in its value instead.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Index {
    /// `pg_class.oid`
    pub oid: Oid,
    pub name: String,
    pub table: Oid,
    /// The key columns, in order.
    pub columns: Vec<IndexColumn>,
    /// Whether the index is unique at every moment. This is false for the index of a deferrable constraint.
    pub unique: bool,
    /// Made by a UNIQUE constraint (of the same name), not by CREATE INDEX.
    pub constraint: bool,
    /// The `pg_constraint.oid` of the constraint that created the index, or 0.
    pub constraint_oid: Oid,
    /// The root page of the index's tree.
    pub tree: u64,
    /// Whether the index may be read. An invalid index is still written to. This is false until the build is complete,
    /// and in a descriptor that is adapted to an older snapshot.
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
    /// The access method that was requested for the index.
    #[serde(default, skip_serializing_if = "is_default")]
    pub method: IndexMethod,
    /// Operator classes other than the default ones, by position in [`Index::columns`].
    #[serde(default, skip_serializing_if = "is_default")]
    pub classes: Vec<(usize, String)>,
    /// The collations of index columns that differ from the table column's collation, by position in
    /// [`Index::columns`].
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
    /// When the constraint is checked, for the index of a deferrable UNIQUE or PRIMARY KEY constraint.
    #[serde(default, skip_serializing_if = "is_default")]
    pub deferral: Deferral,
    /// Whether the index enforces a PRIMARY KEY that is deferrable or has a nondeterministic collation. Any other
    /// primary key is the table's own key order.
    #[serde(default, skip_serializing_if = "is_default")]
    pub primary: bool,
    /// For an EXCLUDE constraint, the symbol of a built-in operator for each column.
    #[serde(default, skip_serializing_if = "is_default")]
    pub exclusion: Vec<String>,
    /// Whether the index enforces a key WITHOUT OVERLAPS. This is an exclusion constraint with `&&` for the last
    /// column, which must not be empty, and `=` for the other columns.
    #[serde(default, skip_serializing_if = "is_default")]
    pub without_overlaps: bool,
    /// Whether this is the order index of the table's primary key (`key_order.rs`).
    #[serde(skip)]
    pub orders_key: bool,
    /// Whether an array or a `tsquery` without terms has an entry, under the empty term. The indexes of version 0.4.0 have none.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lists_empty_values: bool,
    /// Whether a text also has entries for the trigrams that the locale `C` finds in it. Searches by similarity use those.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_ascii_trigrams: bool,
    /// The index's expressions and predicate, bound on first use.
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
    /// The result type of the expression.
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
    /// BRIN, which summarizes page ranges in PostgreSQL. Here it is a B-tree, which finds the same rows but takes more
    /// space.
    Brin,
    /// Inverted: an entry for each term of a value, see [`crate::terms`].
    Gin,
    /// GiST, which is implemented as an inverted index.
    Gist,
    /// SP-GiST, which is an inverted index like GiST, with different operator classes.
    SpGist,
    /// `hnsw`, which is implemented as cells of nearby vectors rather than as a graph. See [`crate::access_method`].
    Hnsw,
    /// `ivfflat`, which has the same structure as `hnsw` here, but different settings.
    Ivfflat,
    /// The `bloom` method, implemented as an inverted index with each value as a term. It has no Bloom signatures.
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

    /// Returns the method's name in `pg_am`.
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
    /// Returns whether the index has an entry for every row and contains only columns, not expressions.
    pub fn is_plain(&self) -> bool {
        self.predicate.is_none() && self.expressions.is_empty()
    }

    /// Returns whether the index belongs to an EXCLUDE constraint.
    pub fn is_exclusion(&self) -> bool {
        !self.exclusion.is_empty()
    }

    /// Returns whether the index's constraint is checked after rows have been written. This applies to deferrable and
    /// EXCLUDE constraints.
    pub fn is_checked_later(&self) -> bool {
        self.deferral.is_deferrable() || self.is_exclusion()
    }

    /// Returns whether the index is searched by whole column values. An inverted index is searched by terms instead.
    pub fn is_by_value(&self) -> bool {
        crate::access_method::of(Some(self)).ranges() != crate::access_method::Ranges::Unsupported
    }

    /// Returns the type of an index column or expression.
    pub fn data_type(&self, table: &Table, column: &IndexColumn) -> DataType {
        match column.expression() {
            Some(number) => self.expressions[number].data_type,
            None => table.columns[column.column].data_type,
        }
    }

    /// Returns the index's expressions and its predicate.
    pub fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.expressions.iter().map(|expression| &expression.definition).chain(&self.predicate)
    }

    /// Returns an index column or expression as messages show it. An expression other than a function call is
    /// parenthesized.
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
        let search_path = eval.search_path();
        let shown = Deparser { catalog, search_path: &search_path, eval }.index_key(
            &self.expressions[number].definition,
            table,
            true,
        );
        shown.unwrap_or_else(|_| self.attribute_name(table, column))
    }

    /// Returns the name of an index column in `pg_attribute`. An expression is named after its function, or after the
    /// operand of its cast.
    pub fn attribute_name(&self, table: &Table, column: &IndexColumn) -> String {
        let Some(number) = column.expression() else { return table.columns[column.column].name.clone() };
        self.expressions[number].definition.attribute_name(table).unwrap_or_else(|| "expr".to_owned())
    }

    /// Returns whether the index contains only table columns, and no two rows of the table have the same values in
    /// them.
    pub fn is_key(&self) -> bool {
        self.unique && self.valid && self.is_plain()
    }

    /// Returns whether the newest state of the index's tree has exactly the entries for the table's rows.
    pub fn is_complete(&self) -> bool {
        self.stage == BuildStage::Complete
    }

    /// Returns whether writers must not check the index for duplicates yet.
    pub fn is_unchecked(&self) -> bool {
        self.stage == BuildStage::Unchecked
    }

    /// Returns the B+tree that stores the index entries.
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

/// The first position that denotes an expression rather than a column. No table has this many columns.
const FIRST_EXPRESSION: usize = 1 << 16;

impl IndexColumn {
    /// Creates an index column for the expression at position `number` in [`Index::expressions`].
    pub fn of_expression(number: usize, descending: bool, nulls_first: bool) -> Self {
        Self { column: FIRST_EXPRESSION + number, descending, nulls_first }
    }

    /// Returns the position in [`Index::expressions`], if this index column is an expression.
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
    /// Returns the clause that `pg_get_constraintdef` appends to a constraint.
    pub fn sql(self) -> &'static str {
        match self {
            Self::Never => "",
            Self::Immediate => " DEFERRABLE",
            Self::Deferred => " DEFERRABLE INITIALLY DEFERRED",
        }
    }

    /// Returns the value of `condeferrable`.
    pub fn is_deferrable(self) -> bool {
        self != Self::Never
    }
}

/// Returns whether a field has its default value. Fields that were added later are omitted in that case, so that older
/// catalog rows and most new rows look alike.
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
    /// Returns the action as it is written in SQL.
    pub fn sql(self) -> &'static str {
        match self {
            Self::NoAction => "NO ACTION",
            Self::Restrict => "RESTRICT",
            Self::Cascade => "CASCADE",
            Self::SetNull => "SET NULL",
            Self::SetDefault => "SET DEFAULT",
        }
    }

    /// Returns the action's letter in `pg_constraint`.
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
    /// The table and column position that own the sequence (serial, identity or OWNED BY).
    pub owned_by: Option<(Oid, usize)>,
    /// Whether the sequence belongs to an identity column. It is then created and dropped only with that column.
    pub identity: bool,
    /// Whether the sequence was declared UNLOGGED. The catalogs and dumps show that, but the sequence is logged like any other.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_unlogged: bool,
    /// The identifier of the row that holds the sequence's current value. ALTER SEQUENCE … RESTART and TRUNCATE …
    /// RESTART IDENTITY allocate a new row, so that they roll back with their transaction although `nextval` does not.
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
    /// The column collations that differ from the collation of the column's type, by position.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub collations: Vec<(usize, Oid)>,
    /// For each output column that is a table's column, the table and the column's number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub origins: Vec<Option<(Oid, i16)>>,
    /// The defining query.
    pub query: Definition,
    pub privileges: Vec<Grant>,
    /// The privileges on the view's row type.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub type_privileges: Vec<Grant>,
    /// The column defaults, by position. They override the defaults of the underlying table.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defaults: Vec<(usize, Definition)>,
    /// The view's triggers, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub triggers: Vec<super::Trigger>,
    /// The view's options as `pg_class.reloptions` shows them, such as `check_option=local` or `security_invoker=true`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub options: Vec<String>,
}

impl View {
    /// Returns whether a boolean option is set to true.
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

/// An extension that has been created. If its objects are compiled in, this row makes them exist, in its schema.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[allow(missing_docs)]
pub struct Extension {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    pub schema: Oid,
    pub version: String,
    /// The objects that the script of a built-in extension has created.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<crate::ExtensionMember>,
    /// The parameters of a stored extension, or `None` for a built-in extension.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<crate::extension::StoredExtension>,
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
    /// The maximum number of connections, or -1 for no limit.
    pub connection_limit: i32,
    /// The locale of the database's default collation.
    #[serde(default, skip_serializing_if = "is_default")]
    pub locale: Locale,
    /// Whether the database was copied from a template, so that its objects have the same OIDs as the template's
    /// objects.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shares_oids: bool,
    /// Whether changes are captured for all tables of the database, and not only for published tables.
    #[serde(default, skip_serializing_if = "is_default")]
    pub captures_all: bool,
    /// Whether the database has an event trigger on `login`. Other databases can show this without reading its catalog.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_login_triggers: bool,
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
            locale: Locale::current(),
            shares_oids: false,
            captures_all: false,
            has_login_triggers: false,
            connection_limit: -1,
            settings: Vec::new(),
            privileges: Vec::new(),
        }
    }
}

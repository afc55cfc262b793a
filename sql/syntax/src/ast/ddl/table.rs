//! CREATE of relations: tables, views, indexes and sequences.

use crate::ast::{
    CollationName, Constraint, Definition, Execute, Expr, Ident, IndexElement, Literal, Persistence, Pos,
    QualifiedName, Query, RelationRef, TypeName,
};

/// `CREATE [persistence] TABLE [IF NOT EXISTS] name [origin] (elements) [INHERITS …] [PARTITION BY …] storage`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTable {
    pub persistence: Persistence,
    pub if_not_exists: bool,
    pub name: QualifiedName,
    pub origin: Option<TableOrigin>,
    pub elements: Vec<TableElement>,
    pub inherits: Vec<QualifiedName>,
    pub partition_by: Option<PartitionBy>,
    pub storage: TableStorage,
}

/// The object that gives a new table its columns.
#[derive(Clone, Debug, PartialEq)]
pub enum TableOrigin {
    /// `OF type`.
    Type(QualifiedName),
    /// `PARTITION OF parent … bound`.
    Partition { parent: QualifiedName, bound: PartitionBound },
}

/// An entry in the parentheses of CREATE TABLE.
#[derive(Clone, Debug, PartialEq)]
pub enum TableElement {
    Column(ColumnDefinition),
    /// `name [WITH OPTIONS] qualifiers`: a column that the table has from its [`TableOrigin`].
    ColumnOptions(Ident, Qualifiers),
    Constraint(Constraint),
    Like(TableLike),
}

/// `name type [STORAGE storage] [COMPRESSION compression] [OPTIONS (…)] qualifiers`.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnDefinition {
    pub name: Ident,
    pub data_type: TypeName,
    pub storage: Option<Ident>,
    pub compression: Option<Ident>,
    pub foreign_options: Vec<ForeignOption>,
    pub qualifiers: Qualifiers,
}

/// The clauses after the type of a column or domain.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Qualifiers {
    pub collation: Option<CollationName>,
    pub constraints: Vec<Constraint>,
}

/// `[ADD | SET] name 'value'` or `DROP name`: an option for a foreign-data wrapper.
#[derive(Clone, Debug, PartialEq)]
pub struct ForeignOption {
    /// `SET`: the option has a value already.
    pub replace: bool,
    pub name: Ident,
    /// The option's value, or `None` for `DROP`.
    pub value: Option<String>,
}

/// `LIKE source { INCLUDING | EXCLUDING } option …`.
#[derive(Clone, Debug, PartialEq)]
pub struct TableLike {
    pub source: QualifiedName,
    /// Each option with whether it is included.
    pub options: Vec<(LikeOption, bool)>,
}

impl TableLike {
    /// Returns whether LIKE includes `option`. The last entry that names the option or ALL decides.
    pub fn includes(&self, option: LikeOption) -> bool {
        let last = self.options.iter().rev().find(|(named, _)| *named == option || *named == LikeOption::All);
        last.is_some_and(|(_, included)| *included)
    }
}

phrases! {
    /// A part of a table that LIKE can copy.
    LikeOption {
        All = "ALL",
        Comments = "COMMENTS",
        Compression = "COMPRESSION",
        Constraints = "CONSTRAINTS",
        Defaults = "DEFAULTS",
        Generated = "GENERATED",
        Identity = "IDENTITY",
        Indexes = "INDEXES",
        Statistics = "STATISTICS",
        Storage = "STORAGE",
    }
}

/// `PARTITION BY strategy (keys)`.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionBy {
    pub strategy: PartitionStrategy,
    /// The partition keys. They have no sort order, and their operator classes have no options.
    pub keys: Vec<IndexElement>,
}

phrases! {
    /// The way in which rows are assigned to partitions.
    PartitionStrategy {
        Range = "RANGE",
        List = "LIST",
        Hash = "HASH",
    }
}

/// The rows that belong to a partition.
#[derive(Clone, Debug, PartialEq)]
pub enum PartitionBound {
    /// `DEFAULT`.
    Default,
    /// `FOR VALUES IN (…)`.
    List(Vec<Expr>),
    /// `FOR VALUES FROM (…) TO (…)`. `MINVALUE` and `MAXVALUE` are read as column references.
    Range { from: Vec<Expr>, to: Vec<Expr> },
    /// `FOR VALUES WITH (MODULUS modulus, REMAINDER remainder)`.
    Hash { modulus: u32, remainder: u32 },
}

/// `[USING access_method] [WITH (options)] [ON COMMIT …] [TABLESPACE tablespace]`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TableStorage {
    pub access_method: Option<Ident>,
    pub options: Vec<Definition>,
    pub on_commit: Option<OnCommit>,
    pub tablespace: Option<Ident>,
}

phrases! {
    /// The treatment of a temporary table at the end of a transaction.
    OnCommit {
        PreserveRows = "PRESERVE ROWS",
        DeleteRows = "DELETE ROWS",
        Drop = "DROP",
    }
}

/// `CREATE { TABLE | MATERIALIZED VIEW } [IF NOT EXISTS] name [(columns)] storage AS source [WITH [NO] DATA]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTableAs {
    pub persistence: Persistence,
    pub materialized: bool,
    pub if_not_exists: bool,
    pub name: QualifiedName,
    pub columns: Vec<Ident>,
    pub storage: TableStorage,
    pub source: RowSource,
    pub with_data: bool,
}

impl CreateTableAs {
    /// The statement that `SELECT … INTO name` stands for.
    pub fn select_into(name: QualifiedName, persistence: Persistence, query: Box<Query>) -> Self {
        Self {
            persistence,
            materialized: false,
            if_not_exists: false,
            name,
            columns: Vec::new(),
            storage: TableStorage::default(),
            source: RowSource::Query(query),
            with_data: true,
        }
    }
}

/// The rows of CREATE TABLE AS.
#[derive(Clone, Debug, PartialEq)]
pub enum RowSource {
    Query(Box<Query>),
    Execute(Execute),
}

/// `CREATE [OR REPLACE] [persistence] VIEW name [(columns)] [WITH (options)] AS query [WITH … CHECK OPTION]`.
///
/// A RECURSIVE view is read as a view of the equivalent `WITH RECURSIVE` query.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateView {
    pub or_replace: bool,
    pub persistence: Persistence,
    pub name: QualifiedName,
    pub columns: Vec<Ident>,
    pub options: Vec<Definition>,
    pub query: Box<Query>,
    pub check_option: Option<CheckOption>,
}

phrases! {
    /// The scope of WITH CHECK OPTION: the views whose conditions a written row must meet.
    CheckOption {
        Local = "LOCAL",
        Cascaded = "CASCADED",
    }
}

/// `CREATE [UNIQUE] INDEX [CONCURRENTLY] [[IF NOT EXISTS] name] ON table [USING method] (keys) [INCLUDE (…)]
/// [NULLS NOT DISTINCT] [WITH (options)] [TABLESPACE tablespace] [WHERE predicate]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateIndex {
    pub unique: bool,
    pub concurrently: bool,
    pub if_not_exists: bool,
    pub name: Option<Ident>,
    pub table: RelationRef,
    pub method: Option<Ident>,
    pub keys: Vec<IndexElement>,
    pub include: Vec<IndexElement>,
    pub nulls_not_distinct: bool,
    pub options: Vec<Definition>,
    pub tablespace: Option<Ident>,
    pub predicate: Option<Expr>,
}

/// `CREATE [persistence] SEQUENCE [IF NOT EXISTS] name options`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateSequence {
    pub persistence: Persistence,
    pub if_not_exists: bool,
    pub name: QualifiedName,
    pub options: Vec<SequenceOption>,
}

/// An option of a sequence or an identity column, with its position.
#[derive(Clone, Debug, PartialEq)]
pub struct SequenceOption {
    pub kind: SequenceOptionKind,
    pub pos: Pos,
}

/// The options of sequences. All literals are numbers.
#[derive(Clone, Debug, PartialEq)]
pub enum SequenceOptionKind {
    /// `AS type`.
    As(TypeName),
    Cache(Literal),
    /// `[NO] CYCLE`.
    Cycle(bool),
    Increment(Literal),
    /// `LOGGED` or `UNLOGGED`.
    Logged(bool),
    /// `MAXVALUE value`, or `NO MAXVALUE` for `None`.
    MaxValue(Option<Literal>),
    /// `MINVALUE value`, or `NO MINVALUE` for `None`.
    MinValue(Option<Literal>),
    /// `OWNED BY { table.column | NONE }`.
    OwnedBy(QualifiedName),
    /// `SEQUENCE NAME name`.
    Name(QualifiedName),
    Start(Literal),
    Restart(Option<Literal>),
}

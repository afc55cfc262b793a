//! Physical plans: the planner's output, which the engines run and EXPLAIN prints. A plan is immutable and shared;
//! everything that changes lives in the executor.

mod actuals;
mod bulk;
mod constraint;
mod expr;
mod frame;
mod local_time;
mod part;
mod parts;
mod point;
mod pruning;
mod recheck;
mod restriction;
mod sample;
mod search;
mod system_search;
mod trigger;
mod walk;

use std::sync::Arc;

pub use actuals::{Actuals, NodeActuals, Probed, identity};
use alluvium_base::store::{RowLockMode, WaitPolicy};
use alluvium_catalog::access_method::IndexCondition;
use alluvium_catalog::{Index, Table};
use alluvium_types::functions::TableFunctionRef;
use alluvium_types::{DataType, Row, RowType};
pub use bulk::BULK_COST;
pub use constraint::{ForeignKeyLink, Members, PartitionLevel, PolicyCheck, RowCheck};
pub use expr::{AggregateCall, Expr, HashedExists, RowNames, SortKey, Subquery, SubqueryKind, row_type};
pub use frame::{FrameBound, FrameUnits, WindowFrame};
pub use local_time::equivalent_local_time;
pub use part::{MAX_COLUMNAR_HEAP_ROWS, PartOptions, PartPlanner, PlannedPart};
pub use parts::{columns_of, parts_of};
pub(crate) use pruning::{Branch, KeyCondition, PruningLevel};
pub use pruning::{Operand, Pruning};
pub use recheck::{Recheck, RecheckStep};
pub use restriction::{Quantifier, Restriction, Test};
pub use sample::{SAMPLE_SEED, Sample, is_in_sample, null_sample_seed, sample_share};
pub use search::{IndexRange, KeyBound, KeyLimit, KeyMatch, RangeEnd, RowSearch, VectorSearch};
pub use system_search::SystemKey;
pub use trigger::PlannedTrigger;

/// An operator with its inputs, and the planner's estimates.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The operator.
    pub node: Node,
    /// The output columns of the operator.
    pub columns: Vec<OutputColumn>,
    /// Estimated rows out.
    pub rows: f64,
    /// Estimated cost to the first row, in Postgres' units.
    pub startup_cost: f64,
    /// Estimated cost to the last row.
    pub total_cost: f64,
}

/// A column of an operator's output.
#[derive(Clone, Debug, PartialEq)]
pub struct OutputColumn {
    /// Name as the client sees it.
    pub name: String,
    pub data_type: DataType,
    /// The table OID and attribute number, if the output is a plain table column. RowDescription reports them.
    pub origin: Option<(u32, i16)>,
    /// For a result column of a statement, its collation where that is not the one of its type.
    pub collation: Option<u32>,
}

impl OutputColumn {
    /// A computed column.
    pub fn new(name: impl Into<String>, data_type: DataType) -> Self {
        Self { name: name.into(), data_type, origin: None, collation: None }
    }
}

/// Which columns of a table a scan puts out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanOutput {
    /// Positions in [`Table::columns`], in output order.
    pub columns: Vec<usize>,
    /// Appends the row's key in the table's tree as one bytea column (for UPDATE, DELETE, FOR UPDATE).
    pub with_key: bool,
    /// The columns that the statement only passes along with the row, as positions in [`Table::columns`]. Their long
    /// values are not read.
    pub unread: Vec<usize>,
    /// The table's alias, for EXPLAIN.
    pub alias: Arc<str>,
}

/// Kinds of join. The right side is the nullable one in `Left`; `Semi` and `Anti` put out left columns only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
    Semi,
    Anti,
}

/// Set operations; with `all`, duplicates count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SetOperation {
    Union,
    Intersect,
    Except,
}

/// The operators.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Node {
    /// Rows of expressions (VALUES; one empty row for a SELECT without FROM).
    Values {
        rows: Vec<Vec<Expr>>,
    },
    /// Rows computed when the plan is made (system catalog, SHOW, …).
    Constant {
        rows: Arc<Vec<Row>>,
    },
    /// A system view, computed from the catalog when the scan opens. It is searched by the [`SystemKey`]s of `filter`.
    SystemScan {
        view: &'static alluvium_catalog::SystemView,
        /// The positions in the view of the columns that are computed. `filter` reads a row of these.
        columns: Vec<usize>,
        filter: Option<Expr>,
    },
    /// Whole table in key order. `filter` reads a row of `output`.
    SeqScan {
        table: Arc<Table>,
        output: ScanOutput,
        filter: Option<Expr>,
    },
    /// Scans a secondary index, or the primary key if `index` is `None`, forward or backward.
    IndexScan {
        table: Arc<Table>,
        index: Option<Arc<Index>>,
        range: IndexRange,
        backward: bool,
        /// The index holds every column that is read: its rows are not looked up.
        covered: bool,
        output: ScanOutput,
        filter: Option<Expr>,
    },
    /// Fetches the rows whose keys a search returns, in the order of the stored keys. `filter` removes false positives.
    KeyScan {
        table: Arc<Table>,
        search: RowSearch,
        output: ScanOutput,
        filter: Option<Expr>,
        /// If the search is one text search, the position of its condition among the terms of `filter`. Most queries need no recheck.
        text_recheck: Option<usize>,
    },
    /// All rows by ascending distance, NULLs last. `filter` may be evaluated more than once for a row.
    NearestScan {
        table: Arc<Table>,
        index: Arc<Index>,
        /// The distance as the index's access method takes it.
        ordering: Box<IndexCondition<Expr>>,
        /// The distance as an expression over a row of `output`.
        distance: Expr,
        output: ScanOutput,
        filter: Option<Expr>,
    },
    /// Scans a vector index. Rows that are estimated to be nearer come first, but no order is guaranteed. The scan
    /// stops early only at the bound set by the [`Node::Sort`] above it, whose first key is the distance. `filter`
    /// holds all conditions on the table.
    VectorScan {
        table: Arc<Table>,
        index: Arc<Index>,
        search: Box<VectorSearch>,
        output: ScanOutput,
        filter: Option<Expr>,
    },
    /// A set-returning function in FROM.
    FunctionScan {
        function: TableFunctionRef,
        args: Vec<Expr>,
        ordinality: bool,
    },
    Filter {
        input: Box<Plan>,
        predicate: Expr,
    },
    /// Tests `conditions` in their order at the start of each run, and starts `input` only if all are true. They read none of its
    /// columns.
    OneTimeFilter {
        input: Box<Plan>,
        conditions: Vec<Expr>,
    },
    Project {
        input: Box<Plan>,
        exprs: Vec<Expr>,
    },
    /// `unnest`/`generate_series` in a select list: one output row for each element.
    ProjectSet {
        input: Box<Plan>,
        exprs: Vec<ProjectSetItem>,
    },
    /// A nested loop join. If `lateral` is set, the right side runs again for each left row, which it reads as
    /// `Outer { depth: 1 }`. Otherwise the right side is kept in memory.
    NestedLoopJoin {
        kind: JoinKind,
        left: Box<Plan>,
        right: Box<Plan>,
        on: Option<Expr>,
        lateral: bool,
    },
    /// For each left row, rows of `table` by index. Output: left row, then `output`.
    IndexJoin {
        kind: JoinKind,
        left: Box<Plan>,
        table: Arc<Table>,
        index: Option<Arc<Index>>,
        range: IndexRange,
        /// Whether the index holds every column that is read, so that table rows need not be fetched.
        covered: bool,
        output: ScanOutput,
        /// A part of the join condition. It reads the left row followed by `output`.
        filter: Option<Expr>,
    },
    /// A hash join on equal keys. `null_safe` has one flag for each key, and flagged keys compare as IS NOT DISTINCT
    /// FROM. `filter` is the rest of the condition.
    HashJoin {
        kind: JoinKind,
        left: Box<Plan>,
        right: Box<Plan>,
        left_keys: Vec<Expr>,
        right_keys: Vec<Expr>,
        null_safe: Vec<bool>,
        filter: Option<Expr>,
    },
    /// A merge join on equal keys. Both inputs are sorted in the directions of `left_keys`. A NULL key matches nothing,
    /// wherever it sorts. The kind is never `Right`. A `Full` join has no filter, and the other kinds preserve the left
    /// order.
    MergeJoin {
        kind: JoinKind,
        left: Box<Plan>,
        right: Box<Plan>,
        left_keys: Vec<SortKey>,
        right_keys: Vec<Expr>,
        filter: Option<Expr>,
    },
    /// Evaluates `operands`, which may fail, before `input` reads any row behind a security barrier. Their values
    /// become the outer row of `input`. If an operand fails and the plan `probe` finds no row, the node returns no rows
    /// and no error. `probe` runs with an empty outer row.
    Precheck {
        input: Box<Plan>,
        operands: Vec<Expr>,
        probe: Option<Arc<Plan>>,
    },
    /// A cache for the right side of a lateral join. `keys` are all outer columns that `input` reads, and a hit
    /// requires identical values. The input reads no CTE and is not volatile, unless `is_volatile` is set.
    Memoize {
        input: Box<Plan>,
        keys: Vec<Expr>,
        /// Whether the cache prevents repeated side effects. `keys` then identify the left rows that `input` reads, and the
        /// cache ends with each run of the join, which is an inner or a left join.
        is_volatile: bool,
    },
    /// Sorts the input. `limit` is the number of leading rows that are needed, including the offset.
    Sort {
        input: Box<Plan>,
        keys: Vec<SortKey>,
        limit: Option<Expr>,
    },
    /// [`Node::Sort`] of an input that is sorted by the first `presorted` keys.
    IncrementalSort {
        input: Box<Plan>,
        keys: Vec<SortKey>,
        presorted: usize,
        limit: Option<Expr>,
    },
    /// Applies LIMIT and OFFSET. For WITH TIES, it also returns the rows that equal the last row in the keys `ties`.
    Limit {
        input: Box<Plan>,
        limit: Option<Expr>,
        offset: Option<Expr>,
        ties: Vec<SortKey>,
    },
    /// Output: the group keys, then the aggregates. Several `sets` (positions in `keys`) for GROUPING SETS.
    Aggregate {
        input: Box<Plan>,
        keys: Vec<Expr>,
        aggregates: Vec<AggregateCall>,
        sets: Option<Vec<Vec<usize>>>,
    },
    /// Aggregates like [`Node::Aggregate`], over an input in which rows with equal values in the first `presorted` keys
    /// are adjacent. `presorted` is at least 1. The order of those keys is preserved.
    GroupAggregate {
        input: Box<Plan>,
        keys: Vec<Expr>,
        aggregates: Vec<AggregateCall>,
        presorted: usize,
    },
    /// Computes window functions. The output is the input's columns, followed by one column for each call.
    Window {
        input: Box<Plan>,
        calls: Vec<WindowCall>,
    },
    /// Computes window functions like [`Node::Window`], without a sort. For every call, the rows of
    /// each input partition are adjacent and sorted. The order is preserved.
    SortedWindow {
        input: Box<Plan>,
        calls: Vec<WindowCall>,
        /// A condition on the output rows. The output ends before the first row that fails the condition.
        run_condition: Option<Expr>,
    },
    /// DISTINCT, or DISTINCT ON (`on`, over input sorted by it).
    Distinct {
        input: Box<Plan>,
        on: Option<Vec<Expr>>,
    },
    SetOp {
        operation: SetOperation,
        all: bool,
        left: Box<Plan>,
        right: Box<Plan>,
    },
    /// Inputs one after the other.
    Append {
        inputs: Vec<Plan>,
        /// Chooses among the scans of partitions when the operator starts.
        pruning: Option<Arc<Pruning>>,
        /// The keys by which the inputs are sorted. If the list is not empty, the inputs are merged in that order.
        order: Vec<SortKey>,
    },
    /// Runs `ctes` (once each, when first read) around `input`. Data-modifying ones run to their end.
    With {
        ctes: Vec<Cte>,
        input: Box<Plan>,
    },
    /// Reads the result of CTE `id`, or a recursive CTE's working table.
    CteScan {
        id: usize,
    },
    /// SELECT … FOR UPDATE/SHARE. Takes each row's lock and re-checks under READ COMMITTED. Output: input.
    LockRows {
        input: Box<Plan>,
        targets: Vec<LockTarget>,
        recheck: Recheck<Expr>,
        wait: WaitPolicy,
    },
    /// A subplan that the columnar engine runs (see `executor::engine`). `fallback` produces the same rows in the row
    /// engine if the columnar engine cannot.
    Columnar {
        part: Arc<dyn PlannedPart>,
        fallback: Box<Plan>,
        /// The sort order that `fallback` gets from an index. The columnar result is sorted into the same order.
        order: Vec<SortKey>,
        options: PartOptions,
    },
    /// Runs one of two plans that give the same rows. It runs `narrow` if the estimated shares of `tests` add up to at most
    /// `most_share`. Otherwise, or if an argument of a test fails, it runs `wide`.
    Choice {
        tests: Vec<ChoiceTest>,
        most_share: f64,
        narrow: Box<Plan>,
        wide: Box<Plan>,
    },
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
}

impl Node {
    /// All rows of the inputs, one after the other.
    pub fn append(inputs: Vec<Plan>) -> Self {
        Self::Append { inputs, pruning: None, order: Vec::new() }
    }
}

/// A restriction whose share of its table's rows is estimated when a query starts.
#[derive(Clone, Debug)]
pub struct ChoiceTest {
    /// The name of the restricted expression, for EXPLAIN.
    pub operand: String,
    /// The restriction. Its arguments read no row and no CTE, and are not volatile.
    pub restriction: Restriction<Expr>,
    pub distribution: crate::Distribution,
}

/// An item of a select list with set-returning functions.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum ProjectSetItem {
    Scalar(Expr),
    Set { function: TableFunctionRef, args: Vec<Expr>, row_type: Arc<RowType> },
}

/// A window function call.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct WindowCall {
    pub function: WindowFunction,
    pub args: Vec<Expr>,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortKey>,
    pub frame: WindowFrame<Expr>,
    pub data_type: DataType,
}

#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum WindowFunction {
    RowNumber,
    Rank,
    DenseRank,
    PercentRank,
    CumeDist,
    Ntile,
    Lag,
    Lead,
    FirstValue,
    LastValue,
    NthValue,
    Aggregate(AggregateCall),
}

impl WindowFunction {
    /// Returns whether the function needs the size of the partition, regardless of the frame.
    pub fn reads_whole_partition(&self) -> bool {
        matches!(self, Self::PercentRank | Self::CumeDist | Self::Ntile)
    }

    /// Returns whether the function's value depends on the frame.
    pub fn uses_frame(&self) -> bool {
        matches!(self, Self::FirstValue | Self::LastValue | Self::NthValue | Self::Aggregate(_))
    }
}

/// A common table expression.
#[derive(Clone, Debug)]
pub struct Cte {
    /// The id by which [`Node::CteScan`] refers to the CTE. It is unique within the statement.
    pub id: usize,
    /// Name, for EXPLAIN.
    pub name: String,
    /// The plan of the query, or of the non-recursive term of a recursive CTE.
    pub plan: Plan,
    /// The recursive term, and whether the terms are combined with UNION ALL. The term reads the working table through
    /// `CteScan { id }`.
    pub recursive: Option<(Plan, bool)>,
}

/// A table whose rows are locked.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct LockTarget {
    pub table: Arc<Table>,
    /// The position in the input row where the table's columns begin. All columns that are not dropped follow in order.
    pub columns_at: usize,
    /// The position of the row's key in the input row.
    pub key_at: usize,
    pub mode: RowLockMode,
    /// The columns whose long values are not read, as in [`ScanOutput`].
    pub unread: Vec<usize>,
    /// The descendant tables, if their rows are locked too.
    pub members: Option<Members>,
}

/// The table that a statement writes, with the rules for its rows.
#[derive(Clone, Debug)]
pub struct ResultRelation {
    pub table: Arc<Table>,
    /// Conditions that new rows must meet, over a table row (all columns, by position).
    pub checks: Vec<(RowCheck, Expr)>,
    /// Foreign keys of the table whose columns the statement may write.
    pub references: Vec<ForeignKeyLink>,
    /// Foreign keys whose referenced key the statement may change or delete.
    pub referenced: Vec<ForeignKeyLink>,
    /// The triggers that may fire: those for insertions, updates and deletions, each by name.
    pub triggers: Vec<PlannedTrigger>,
    /// The partition constraint, if the table is a partition.
    pub bounds: Vec<PartitionLevel>,
    /// The descendant tables, if the rows are stored in them. A row's locator then identifies its table. The RETURNING
    /// list of an INSERT finds the locator after the row.
    pub members: Option<Members>,
    /// The position of the written row's locator (its key and version) in the input row of RETURNING, if RETURNING
    /// reads it.
    pub returned_locator: Option<usize>,
}

/// INSERT.
#[derive(Clone, Debug)]
pub struct Insert {
    /// The table that the rows are inserted into.
    pub target: ResultRelation,
    /// Source rows.
    pub input: Plan,
    /// For every column of the table, dropped ones included (NULL literal there), its value over the source row.
    pub values: Vec<Expr>,
    /// ON CONFLICT.
    pub on_conflict: Option<OnConflict>,
    /// RETURNING, over a table row.
    pub returning: Option<Vec<Expr>>,
}

/// An index whose conflicts ON CONFLICT handles. `None` is the primary key by which the rows are stored.
pub type Arbiter = Option<Arc<Index>>;

/// ON CONFLICT.
#[derive(Clone, Debug)]
pub struct OnConflict {
    /// All indexes that the conflict target matches. Without a target, this is `None`, and every key and exclusion constraint counts.
    pub arbiters: Option<Vec<Arbiter>>,
    /// DO UPDATE; `None` is DO NOTHING.
    pub update: Option<ConflictUpdate>,
}

/// DO UPDATE SET: expressions over the existing table row followed by the excluded one.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct ConflictUpdate {
    pub assignments: Vec<(usize, Expr)>,
    pub filter: Option<Expr>,
    /// Whether the expressions may read the locator of the existing row. The locator then follows the existing and
    /// excluded rows.
    pub reads_locator: bool,
}

/// UPDATE. Input rows: all columns of the table by position (dropped ones included), then the row's key, then
/// whatever FROM gives.
#[derive(Clone, Debug)]
pub struct Update {
    /// The table.
    pub target: ResultRelation,
    /// Source rows.
    pub input: Plan,
    /// The steps that evaluate `input` again for a row that has changed since the snapshot.
    pub recheck: Recheck<Expr>,
    /// The columns whose long values are not read, as in [`ScanOutput`].
    pub unread: Vec<usize>,
    /// Column position and new value, over an input row.
    pub assignments: Vec<(usize, Expr)>,
    /// RETURNING, over an input row whose table columns are the new ones.
    pub returning: Option<Vec<Expr>>,
}

/// The plan of a DELETE. An input row begins with the table columns listed in `columns`, which are needed to delete a
/// row. The rest of the row is laid out as in [`Update`].
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Delete {
    pub target: ResultRelation,
    pub columns: Vec<usize>,
    pub input: Plan,
    pub recheck: Recheck<Expr>,
    pub returning: Option<Vec<Expr>>,
}

/// The plan of a MERGE. An input row holds all table columns by position, the row's key, and then the source columns.
/// The table columns and the key are NULL if no target row matches the source row.
#[derive(Clone, Debug)]
pub struct Merge {
    /// The table.
    pub target: ResultRelation,
    pub alias: Arc<str>,
    /// The source joined with the table.
    pub input: Plan,
    /// The test whether a row that has changed since the snapshot still matches the source's.
    pub recheck: Recheck<Expr>,
    /// The WHEN clauses. The first clause that applies to a row and whose condition holds is executed.
    pub clauses: Vec<MergeClause>,
    /// Whether matched clauses also apply to a target row whose source columns are NULL (NOT MATCHED BY SOURCE).
    pub by_source: bool,
    /// The RETURNING list. It reads an input row that has the written column values, followed by the name of the
    /// action.
    pub returning: Option<Vec<Expr>>,
}

/// WHEN \[NOT\] MATCHED AND condition THEN action, over an input row.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct MergeClause {
    pub matched: bool,
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum MergeAction {
    Nothing,
    Delete,
    /// Column position and new value.
    Update(Vec<(usize, Expr)>),
    /// A value for every column of the table, as in [`Insert`].
    Insert(Vec<Expr>),
}

impl Expr {
    pub fn data_type(&self) -> DataType {
        match self {
            Expr::Literal { data_type, .. }
            | Expr::Column { data_type, .. }
            | Expr::Outer { data_type, .. }
            | Expr::Parameter { data_type, .. }
            | Expr::Call { data_type, .. }
            | Expr::Case { data_type, .. }
            | Expr::Coalesce { data_type, .. }
            | Expr::Extremum { data_type, .. }
            | Expr::ArrayLiteral { data_type, .. }
            | Expr::Subscript { data_type, .. } => *data_type,
            Expr::Cast { to, .. } => *to,
            Expr::Record { names, .. } => names.as_ref().map_or(DataType::RECORD, |names| names.data_type),
            Expr::Subquery(subquery) => subquery.data_type,
            Expr::And(_)
            | Expr::Or(_)
            | Expr::Not(_)
            | Expr::IsNull { .. }
            | Expr::BooleanTest { .. }
            | Expr::Distinct { .. }
            | Expr::InList { .. }
            | Expr::Quantified { .. } => DataType::BOOL,
        }
    }
}

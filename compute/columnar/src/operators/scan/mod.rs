//! Reads the live rows of a copy's segments and patches, as far as they pass filters.

mod odd;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, RecordBatchOptions};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion_common::config::ConfigOptions;
use datafusion_common::tree_node::TreeNodeRecursion;
use datafusion_common::{DataFusionError, Result};
use datafusion_execution::{SendableRecordBatchStream, TaskContext};
use datafusion_expr::Operator;
use datafusion_physical_expr::expressions::{BinaryExpr, LikeExpr};
use datafusion_physical_expr::utils::{collect_columns, reassign_expr_columns};
use datafusion_physical_expr::{EquivalenceProperties, Partitioning};
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;
use datafusion_physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion_physical_plan::filter_pushdown::{ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation};
use datafusion_physical_plan::stream::RecordBatchStreamAdapter;
use datafusion_physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, apply_expression_roots};
use odd::Share;

use crate::columns::bounds;
use crate::columns::forms::{common_form, converted};
use crate::columns::id::ColumnId;
use crate::columns::keys::is_own_key;
use crate::columns::numeric_bytes::decimals_or_zeros;
use crate::columns::packed::{Column, Rows, bits};
use crate::columns::values::{BYTES, has_odd_times};
use crate::copies::cache::CachedColumn;
use crate::copies::copy::TableCopy;
use crate::copies::masked::Masked;
use crate::execution::yielding::TimeSlice;
use crate::expressions::function::Function;
use crate::expressions::row_function::RowFunction;
use crate::operators::key_set::ScanFilter;

/// The number of rows that operators receive at a time.
const BATCH_ROWS: usize = 8192;
/// Once at most 1 / `READ_ALONE_FROM` of the rows remain, further filters are evaluated only on the remaining rows.
const READ_ALONE_FROM: usize = 4;
/// The [`cost`] of a filter that calls the row engine.
const BY_ROWS_COST: u32 = 2;

/// One block of rows of a columnar copy (a segment or a patch), restricted to the scanned columns. Each scan partition
/// reads a clone, which pins the columns that it accesses in memory.
#[derive(Clone)]
struct Piece {
    columns: Vec<(Arc<CachedColumn>, OnceLock<Arc<Column>>)>,
    bounds: Vec<ArrayRef>,
    /// The SQL type and the scan's Arrow type of each column that the segment holds in a different Arrow type.
    conversions: Vec<Option<(alluvium_types::DataType, DataType)>>,
    /// Whether the scan returns the segment's minimum and maximum values instead of its rows.
    gives_bounds: bool,
    rows: usize,
    /// The mask of the live rows, or `None` if all rows are live.
    live: Option<BooleanBuffer>,
    /// This scan's share of the rows, if some of them may belong to another scan.
    share: Option<Share>,
    /// The number of values converted from their compact Arrow type to the general byte encoding.
    widened: Arc<AtomicUsize>,
}

fn external(error: alluvium_base::error::SqlError) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

impl Piece {
    /// Returns a column in the Arrow type in which the segment holds it.
    fn column(&self, at: usize) -> Result<&Arc<Column>> {
        let (cached, pinned) = &self.columns[at];
        if let Some(column) = pinned.get() {
            return Ok(column);
        }
        let column = cached.get().map_err(external)?;
        Ok(pinned.get_or_init(|| column))
    }

    /// Returns a column if the segment already holds it in the scan's Arrow type.
    fn unconverted(&self, at: usize) -> Result<Option<&Arc<Column>>> {
        self.conversions[at].is_none().then(|| self.column(at)).transpose()
    }

    /// Converts values of a column to the scan's Arrow type.
    fn in_form(&self, at: usize, values: ArrayRef) -> Result<ArrayRef> {
        match (&self.conversions[at], values.as_binary_view_opt()) {
            (None, _) => Ok(values),
            // The share leaves out the rows that decimals do not hold.
            (Some((_, DataType::Decimal128(precision, scale))), Some(numbers)) if self.share.is_some() => {
                Ok(decimals_or_zeros(numbers, *precision, *scale))
            }
            (Some((of, form)), _) => {
                if *form == BYTES {
                    self.widened.fetch_add(values.len() - values.null_count(), Ordering::Relaxed);
                }
                converted(&values, *of, form).map_err(external)
            }
        }
    }

    fn read(&self, columns: &[usize], schema: &SchemaRef, rows: Rows<'_>) -> Result<RecordBatch> {
        let arrays =
            columns.iter().map(|at| self.in_form(*at, self.column(*at)?.read(rows)?)).collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows.count()));
        Ok(RecordBatch::try_new_with_options(schema.clone(), arrays, &options)?)
    }
}

/// A filter, over the columns that it looks at.
struct Filter {
    expr: Arc<dyn PhysicalExpr>,
    /// The filter as a range of numbers on a single column, if it has that form.
    numbers: Option<RangeInclusive<i128>>,
    /// Whether the row engine computes a part of the filter, which costs more than selecting the remaining rows first.
    is_by_rows: bool,
    columns: Vec<usize>,
    schema: SchemaRef,
}

/// The columns that a scan reads.
#[derive(Clone, Copy)]
pub(crate) struct Projection<'a> {
    /// The columns, in the order of the scan's schema.
    pub(crate) columns: &'a [ColumnId],
    /// The number of leading columns that the scan returns. The other columns are read only for its filters.
    pub(crate) kept: usize,
}

/// State shared by the partitions of a scan.
pub(crate) struct Input {
    /// The output schema, which is a prefix of the columns that are read.
    schema: SchemaRef,
    columns: Vec<usize>,
    /// The SQL types of all columns that are read.
    types: Vec<alluvium_types::DataType>,
    pieces: Vec<Piece>,
    filters: Vec<Filter>,
    /// The number of the scan's own filters that run before the join filters.
    cheap_filters: usize,
    next: AtomicUsize,
    /// The number of segments that were skipped because none of their rows could pass the filters.
    pub(crate) skipped: usize,
}

impl Filter {
    /// Creates a filter from an expression. `schema` describes all columns that the scan reads.
    fn new(expr: Arc<dyn PhysicalExpr>, schema: &SchemaRef) -> Result<Filter> {
        let columns: BTreeSet<usize> = collect_columns(&expr).iter().map(|column| column.index()).collect();
        let columns: Vec<usize> = columns.into_iter().collect();
        let schema = Arc::new(schema.project(&columns)?);
        Ok(Filter {
            is_by_rows: is_by_rows(&expr),
            numbers: bounds::passing_numbers(&expr),
            expr: reassign_expr_columns(expr, &schema)?,
            columns,
            schema,
        })
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<BooleanBuffer> {
        let found = self.expr.evaluate(batch)?.into_array(batch.num_rows())?;
        let found = found.as_boolean();
        Ok(match found.nulls() {
            Some(nulls) => found.values() & nulls.inner(),
            None => found.values().clone(),
        })
    }

    /// Returns the rows in `passing` that also pass this filter.
    fn narrow(
        &self,
        piece: &Piece,
        passing: Option<BooleanBuffer>,
        from: usize,
        length: usize,
    ) -> Result<BooleanBuffer> {
        // Comparing all packed numbers costs less than picking some.
        if let Some(range) = &self.numbers
            && let Some(column) = piece.unconverted(self.columns[0])?
            && let Some(found) = column.within(Rows { from, length, passing: None }, range)
        {
            return Ok(both(passing, found));
        }
        let rows = Rows { from, length, passing: passing.as_ref() };
        let spread = |found: BooleanBuffer| rows.passing.map(|passing| among(passing, &found)).unwrap_or(found);
        let quickly = match self.is_by_rows && rows.count() > 0 {
            true => self.passing(piece, rows).map(spread),
            false => narrowed(passing.clone(), from, length, |rows| self.passing(piece, rows)),
        };
        // Whole batches and dictionaries hold the values of dropped and deleted rows, too. Errors count only for the other rows.
        quickly.or_else(|_| self.evaluate(&piece.read(&self.columns, &self.schema, rows)?).map(spread))
    }

    /// Which of these rows pass.
    fn passing(&self, piece: &Piece, rows: Rows<'_>) -> Result<BooleanBuffer> {
        // Of a few values each is looked at once, however many rows have it.
        if let [column] = &self.columns[..]
            && let Some((codes, values)) = piece.column(*column)?.codes()
            && values.len() <= rows.count() / 2
        {
            let values = piece.in_form(*column, values.clone())?;
            let passing = self.evaluate(&RecordBatch::try_new(self.schema.clone(), vec![values])?)?;
            return Ok(codes.passing(rows, &passing));
        }
        self.evaluate(&piece.read(&self.columns, &self.schema, rows)?)
    }
}

impl Input {
    /// Prepares a scan of a columnar copy. `projection` lists the columns in the order of `schema`.
    /// `widened` counts the values converted to the general byte encoding.
    pub(crate) fn new(
        copy: &TableCopy,
        projection: Projection<'_>,
        schema: &SchemaRef,
        filters: Vec<Arc<dyn PhysicalExpr>>,
        widened: &Arc<AtomicUsize>,
    ) -> Result<Input> {
        let Projection { columns, kept } = projection;
        let places: Vec<usize> = columns.iter().map(|column| copy.layout.place(column)).collect();
        let tests = bounds::tests(&filters);
        let mut pieces = Vec::new();
        let mut skipped = 0;
        for (at, masked) in copy.all().enumerate().filter(|(_, masked)| masked.live_rows > 0) {
            let Masked { segment, live, .. } = masked.clone();
            let bounds: Vec<_> = places.iter().map(|place| segment.bounds[*place].clone()).collect();
            // What cannot be told from the bounds, the filters tell.
            if bounds::may_pass(&tests, schema, &bounds).unwrap_or(true) {
                let columns = places.iter().map(|place| (segment.columns[*place].clone(), OnceLock::new())).collect();
                let rows = segment.rows;
                let widened = widened.clone();
                pieces.push(Piece {
                    columns,
                    bounds,
                    gives_bounds: false,
                    conversions: Vec::new(),
                    rows,
                    live,
                    share: None,
                    widened,
                });
            } else if at < copy.segments.len() {
                skipped += 1;
            }
        }
        let input = Input {
            schema: schema.clone(),
            columns: (0..kept).collect(),
            types: places.iter().map(|place| copy.layout.types[*place].data_type).collect(),
            pieces,
            filters: Vec::new(),
            cheap_filters: 0,
            next: AtomicUsize::new(0),
            skipped,
        };
        input.in_forms(schema, filters)
    }

    /// Makes the scan return its columns in the Arrow types of `schema`. `filters` must be the scan's filters,
    /// translated for these types.
    pub(crate) fn in_forms(mut self, schema: &SchemaRef, mut filters: Vec<Arc<dyn PhysicalExpr>>) -> Result<Input> {
        filters.sort_by_key(|filter| (cost(filter), bounds::passing_numbers(filter).is_none()));
        for piece in &mut self.pieces {
            let columns = piece.bounds.iter().zip(schema.fields()).zip(&self.types);
            let conversions = columns.map(|((bounds, field), of)| {
                (bounds.data_type() != field.data_type()).then(|| (*of, field.data_type().clone()))
            });
            piece.conversions = conversions.collect();
        }
        self.cheap_filters = filters.partition_point(|filter| cost(filter) == 0);
        self.filters = filters.into_iter().map(|filter| Filter::new(filter, schema)).collect::<Result<_>>()?;
        self.schema = Arc::new(schema.project(&self.columns)?);
        Ok(self)
    }

    /// Returns the narrowest Arrow type that holds a column's values in all segments that are not skipped.
    pub(crate) fn narrowest_form(&self, column: usize, of: alluvium_types::DataType) -> DataType {
        common_form(of, self.pieces.iter().map(|piece| &piece.bounds[column]))
    }

    /// Replaces the rows of each segment or patch by its zone map, where that holds the exact minimum and maximum.
    /// Returns the number of replacements.
    pub(crate) fn read_only_bounds(&mut self) -> usize {
        let are_exact =
            |bounds: &ArrayRef| !bounds.is_empty() && is_own_key(bounds.data_type()) && !has_odd_times(bounds);
        for piece in self.pieces.iter_mut().filter(|piece| !piece.bounds.is_empty()) {
            let is_whole = piece.live.as_ref().is_none_or(|live| live.count_set_bits() == live.len());
            piece.gives_bounds = is_whole && piece.bounds.iter().all(are_exact);
        }
        self.pieces.iter().filter(|piece| piece.gives_bounds).count()
    }

    /// Returns the packed size of the columns that the scan may read.
    pub(crate) fn bytes(&self) -> usize {
        self.pieces.iter().flat_map(|piece| &piece.columns).map(|(column, _)| column.bytes).sum()
    }

    /// Reads one batch from a segment or patch, starting at row `from`, and returns the rows that pass the filters.
    fn read(&self, piece: &Piece, from: usize, of_joins: &[Arc<ScanFilter>]) -> Result<RecordBatch> {
        if piece.gives_bounds && piece.share.is_none() {
            let bounds = self.columns.iter().map(|at| piece.in_form(*at, piece.bounds[*at].clone()));
            return Ok(match from {
                0 => RecordBatch::try_new(self.schema.clone(), bounds.collect::<Result<_>>()?)?,
                _ => RecordBatch::new_empty(self.schema.clone()),
            });
        }
        let length = BATCH_ROWS.min(piece.rows - from);
        let live = piece.live.as_ref().map(|rows| rows.slice(from, length));
        let mut passing = live.filter(|live| live.count_set_bits() < length);
        let count = |passing: &Option<BooleanBuffer>| passing.as_ref().map_or(length, BooleanBuffer::count_set_bits);
        if count(&passing) == 0 {
            return Ok(RecordBatch::new_empty(self.schema.clone()));
        }
        let (cheap, costly) = self.filters.split_at(self.cheap_filters);
        for filter in cheap {
            passing = Some(filter.narrow(piece, passing, from, length)?);
        }
        for filter in of_joins {
            let Some(keys) = filter.keys() else { continue };
            let before = count(&passing);
            let test = |rows: Rows<'_>| {
                let column = piece.unconverted(filter.column)?;
                let found = column.and_then(|column| column.numbers_passing(rows, &|key| keys.may_have(key)));
                Ok(found.unwrap_or_else(|| BooleanBuffer::new_set(rows.count())))
            };
            passing = Some(narrowed(passing, from, length, test)?);
            filter.judge(before, count(&passing));
        }
        for filter in costly {
            passing = Some(filter.narrow(piece, passing, from, length)?);
        }
        if count(&passing) == 0 {
            return Ok(RecordBatch::new_empty(self.schema.clone()));
        }
        piece.read(&self.columns, &self.schema, Rows { from, length, passing: passing.as_ref() })
    }
}

/// Returns the rows in `passing` that also pass `filter`. If few rows remain, the filter is evaluated only on them, and
/// otherwise on all rows.
fn narrowed(
    passing: Option<BooleanBuffer>,
    from: usize,
    length: usize,
    filter: impl FnOnce(Rows<'_>) -> Result<BooleanBuffer>,
) -> Result<BooleanBuffer> {
    Ok(match passing {
        Some(none) if none.count_set_bits() == 0 => none,
        Some(few) if few.count_set_bits() <= length / READ_ALONE_FROM => {
            let found = filter(Rows { from, length, passing: Some(&few) })?;
            among(&few, &found)
        }
        passing => both(passing, filter(Rows { from, length, passing: None })?),
    })
}

fn both(passing: Option<BooleanBuffer>, found: BooleanBuffer) -> BooleanBuffer {
    passing.map(|passing| &passing & &found).unwrap_or(found)
}

/// Returns the subset of `rows` that `passing` selects. `passing` has one bit for each set bit of `rows`.
fn among(rows: &BooleanBuffer, passing: &BooleanBuffer) -> BooleanBuffer {
    let mut found = vec![false; rows.len()];
    rows.set_indices().zip(passing).for_each(|(row, passes)| found[row] = passes);
    bits(&found)
}

/// Whether the row engine computes a part of a filter.
pub(crate) fn is_by_rows(filter: &Arc<dyn PhysicalExpr>) -> bool {
    cost(filter) == BY_ROWS_COST
}

/// Returns the cost by which filters are ordered. Disjunctions, patterns and row engine expressions run last, so that
/// they see fewer rows.
fn cost(filter: &Arc<dyn PhysicalExpr>) -> u32 {
    let is_of_rows = filter.downcast_ref::<RowFunction>().is_some();
    let is_or = filter.downcast_ref::<BinaryExpr>().is_some_and(|binary| *binary.op() == Operator::Or);
    let scans_text = filter.downcast_ref::<LikeExpr>().is_some()
        || filter.downcast_ref::<Function>().is_some_and(|call| call.scans_text);
    let here = if is_of_rows { BY_ROWS_COST } else { u32::from(is_or || scans_text) };
    filter.children().into_iter().map(cost).fold(here, u32::max)
}

/// The scan operator. Each partition takes the next unclaimed segment or patch.
pub(crate) struct ScanExec {
    input: Arc<Input>,
    join_filters: Vec<Arc<ScanFilter>>,
    properties: Arc<PlanProperties>,
}

impl ScanExec {
    pub(crate) fn new(input: Input, partitions: usize) -> ScanExec {
        let properties = PlanProperties::new(
            EquivalenceProperties::new(input.schema.clone()),
            Partitioning::UnknownPartitioning(partitions),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let properties = Arc::new(properties.with_scheduling_type(SchedulingType::Cooperative));
        ScanExec { input: Arc::new(input), join_filters: Vec::new(), properties }
    }
}

impl fmt::Debug for ScanExec {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "ScanExec({} pieces, {} join filters)", self.input.pieces.len(), self.join_filters.len())
    }
}

impl DisplayAs for ScanExec {
    fn fmt_as(&self, _: DisplayFormatType, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, formatter)
    }
}

impl ExecutionPlan for ScanExec {
    fn name(&self) -> &str {
        "ScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn apply_expressions(
        &self,
        apply: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        apply_expression_roots(self.input.filters.iter().map(|filter| &filter.expr), apply)
    }

    fn handle_child_pushdown_result(
        &self,
        _: FilterPushdownPhase,
        told: ChildPushdownResult,
        _: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        let filters = told.parent_filters.iter().filter_map(|told| ScanFilter::new(&told.filter).map(Arc::new));
        let join_filters: Vec<_> = self.join_filters.iter().cloned().chain(filters).collect();
        // The scan may let rows pass that match nothing, so the join still has to compare every row.
        let answer = FilterPushdownPropagation::all_unsupported(told);
        let scan = ScanExec { input: self.input.clone(), join_filters, properties: self.properties.clone() };
        Ok(answer.with_updated_node(Arc::new(scan)))
    }

    fn execute(&self, _: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        /// The scan position of one partition.
        struct At {
            input: Arc<Input>,
            join_filters: Vec<Arc<ScanFilter>>,
            slice: TimeSlice,
            /// The segment or patch being scanned, and the position reached in it.
            piece: Option<(Piece, usize)>,
        }
        let begin = At {
            input: self.input.clone(),
            join_filters: self.join_filters.clone(),
            slice: TimeSlice::new(),
            piece: None,
        };
        let batches = futures::stream::try_unfold(begin, |mut at| async move {
            loop {
                let (piece, from) = match at.piece.take() {
                    Some(begun) => begun,
                    None => match at.input.pieces.get(at.input.next.fetch_add(1, Ordering::Relaxed)) {
                        Some(piece) => (piece.clone().with_own_rows()?, 0),
                        None => return Ok(None),
                    },
                };
                let batch = at.input.read(&piece, from, &at.join_filters)?;
                let next = from + BATCH_ROWS;
                at.piece = (next < piece.rows).then_some((piece, next));
                at.slice.yield_if_over().await;
                if batch.num_rows() > 0 {
                    return Ok(Some((batch, at)));
                }
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.input.schema.clone(), batches)))
    }
}

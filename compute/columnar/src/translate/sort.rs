//! Sorts, LIMIT and DISTINCT ON. Sorted rows come in one partition, in which filters and projections keep their order.

use std::collections::BTreeSet;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_executor::keyed_text;
use alluvium_planner::plan::{Expr, MAX_COLUMNAR_HEAP_ROWS, Node, Plan, SortKey};
use alluvium_types::Datum;
use arrow::compute::SortOptions;
use arrow::datatypes::{DataType, Field, Schema};
use datafusion_expr::Operator;
use datafusion_physical_expr::expressions::BinaryExpr;
use datafusion_physical_expr::{LexOrdering, PhysicalSortExpr};
use datafusion_physical_plan::filter::FilterExec;
use datafusion_physical_plan::limit::GlobalLimitExec;
use datafusion_physical_plan::sorts::partitioned_topk::{PartitionedTopKExec, WindowFnKind};
use datafusion_physical_plan::sorts::sort::SortExec;
use datafusion_physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion_physical_plan::{ExecutionPlan, ExecutionPlanProperties};

use super::forms::literal;
use super::{
    FEW_ROWS, Physical, Piece, Translator, column, columns_of, extended, has_one_value, is_same, untranslated,
};
use crate::copies::layout::refused;
use crate::operators::streaming::in_small_batches;
use crate::operators::window::ranks::Rank;
use crate::operators::window::{Call, Window};

pub(super) fn options(key: &SortKey) -> SortOptions {
    SortOptions { descending: key.descending, nulls_first: key.nulls_first }
}

/// Rows with the columns that they are to be sorted by.
pub(super) struct Keyed {
    pub(super) piece: Piece,
    /// The sort keys. No column occurs twice.
    pub(super) keys: Vec<PhysicalSortExpr>,
    /// The number of leading keys that define a partition.
    pub(super) prefix: usize,
}

impl Keyed {
    pub(super) fn partition_keys(&self) -> Vec<Physical> {
        self.keys[..self.prefix].iter().map(|key| key.expr.clone()).collect()
    }

    pub(super) fn order_keys(&self) -> Vec<Physical> {
        self.keys[self.prefix..].iter().map(|key| key.expr.clone()).collect()
    }
}

/// Sorts each partition of the input. With `first`, only that many rows of each are kept.
pub(super) fn each_sorted(
    input: Arc<dyn ExecutionPlan>,
    keys: &[PhysicalSortExpr],
    first: Option<usize>,
) -> Arc<dyn ExecutionPlan> {
    match LexOrdering::new(keys.to_vec()) {
        Some(order) => Arc::new(SortExec::new(order, input).with_preserve_partitioning(true).with_fetch(first)),
        None => input,
    }
}

/// Sorts all rows. With `first`, only that many rows are kept.
pub(super) fn sorted(
    input: Arc<dyn ExecutionPlan>,
    keys: &[PhysicalSortExpr],
    first: Option<usize>,
) -> Arc<dyn ExecutionPlan> {
    let each = each_sorted(input, keys, first);
    match LexOrdering::new(keys.to_vec()).filter(|_| each.output_partitioning().partition_count() > 1) {
        Some(order) => Arc::new(SortPreservingMergeExec::new(order, each).with_fetch(first)),
        None => super::gathered(each),
    }
}

impl Translator<'_> {
    /// Computes sort keys as columns. The first `prefix` keys define a partition.
    pub(super) fn keyed(&self, piece: Piece, keys: &[SortKey], prefix: usize) -> Result<Keyed> {
        let schema = piece.operator.schema();
        let exprs = keys.iter().map(|key| self.key(&key.expr, &piece.outputs, &schema)).collect::<Result<Vec<_>>>()?;
        let (operator, columns) = extended(piece.operator, &exprs)?;
        let operator = if self.is_frugal { in_small_batches(operator) } else { operator };
        let mut keyed = Keyed { piece: Piece { operator, outputs: piece.outputs }, keys: Vec::new(), prefix: 0 };
        for (at, (expr, key)) in columns.into_iter().zip(keys).enumerate() {
            if keyed.keys.iter().all(|known| !known.expr.eq(&expr)) {
                keyed.keys.push(PhysicalSortExpr::new(expr, options(key)));
                keyed.prefix += usize::from(at < prefix);
            }
        }
        Ok(keyed)
    }

    /// Returns `rows` if that many leading rows should be found with a top-N heap.
    pub(super) fn in_heap(&mut self, rows: usize) -> Option<usize> {
        let fits = !self.is_frugal && rows <= MAX_COLUMNAR_HEAP_ROWS;
        self.can_be_frugal |= fits;
        fits.then_some(rows.max(1))
    }

    /// Drops rows that cannot have a rank of at most `most` in their partition, before the others are sorted.
    pub(super) fn best_ranked(&mut self, keyed: &mut Keyed, rank: Rank, most: usize) -> Result<()> {
        let order = LexOrdering::new(keyed.keys.clone()).filter(|order| keyed.prefix < order.len());
        let (Some(order), Some(most)) = (order, self.in_heap(most)) else { return Ok(()) };
        let kind = match rank {
            Rank::RowNumber => WindowFnKind::RowNumber,
            Rank::WithGaps => WindowFnKind::Rank,
            Rank::Dense => WindowFnKind::DenseRank,
        };
        let input = keyed.piece.operator.clone();
        keyed.piece.operator = match (keyed.prefix, rank) {
            (0, Rank::RowNumber) => each_sorted(input, &keyed.keys, Some(most)),
            (0, _) => input,
            (prefix, _) => {
                Arc::new(PartitionedTopKExec::try_new(input, order, prefix, most, kind).map_err(untranslated)?)
            }
        };
        Ok(())
    }

    /// Translates the input of a sort. If only the ranks up to a limit are needed, the ordinary and the odd rows are
    /// each pruned before they are converted.
    pub(super) fn candidates(
        &mut self,
        input: &Plan,
        needed: &BTreeSet<usize>,
        keys: &[SortKey],
        prefix: usize,
        limit: Option<(Rank, usize)>,
    ) -> Result<Piece> {
        self.can_be_frugal |= input.rows > FEW_ROWS;
        let mut branches = self.branches(input, needed)?;
        if let Some((rank, most)) = limit.filter(|_| branches.odd.is_some()) {
            branches = self.in_each(branches, |this, piece| {
                let mut keyed = this.keyed(piece, keys, prefix)?;
                this.best_ranked(&mut keyed, rank, most)?;
                Ok(keyed.piece)
            })?;
        }
        self.reunited(branches, input, needed)
    }

    /// Translates the input of a sort, with its keys. `first` is the maximum number of rows that are needed from each
    /// partition.
    fn sort_input(
        &mut self,
        input: &Plan,
        keys: &[SortKey],
        prefix: usize,
        first: Option<usize>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Keyed> {
        let mut needed = wanted.clone();
        keys.iter().for_each(|key| columns_of(&key.expr, &mut needed));
        let piece = self.candidates(input, &needed, keys, prefix, first.map(|most| (Rank::RowNumber, most)))?;
        self.keyed(piece, keys, prefix)
    }

    /// Translates a sort. `limit` is the maximum number of rows that are read from the result.
    pub(super) fn sort(
        &mut self,
        input: &Plan,
        keys: &[SortKey],
        limit: Option<&Expr>,
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        // The row engine makes sort keys only for the rows that enter its heap.
        if limit.is_some() && keys.first().is_some_and(|key| keyed_text(&key.expr).is_some()) {
            return Err(refused("the first rows in the order of a collation are found faster by the row engine"));
        }
        let limit = limit.and_then(|limit| usize::try_from(self.known(limit)?.as_i64()?).ok());
        let Keyed { piece, keys, .. } = self.sort_input(input, keys, 0, limit, wanted)?;
        let first = limit.and_then(|limit| self.in_heap(limit));
        Piece { operator: sorted(piece.operator, &keys, first), outputs: piece.outputs }.narrowed(wanted)
    }

    /// Translates LIMIT and OFFSET. Without a sort they are left to the row engine, which returns the same rows each
    /// time.
    pub(super) fn limit(
        &mut self,
        input: &Plan,
        [limit, offset]: [Option<&Expr>; 2],
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        if !input.is_sorted() || !limit.into_iter().chain(offset).all(has_one_value) {
            return Err(refused("a LIMIT without ORDER BY"));
        }
        let rows = |count: Option<&Expr>| match count.map(|count| self.value_of(count)).transpose()?.flatten() {
            None | Some(Datum::Null) => Ok(None),
            Some(count) => {
                let count = count.as_i64().and_then(|count| u32::try_from(count).ok());
                count.map(|count| Some(count as usize)).ok_or_else(|| refused("a LIMIT that is negative or very large"))
            }
        };
        let limit = rows(limit)?;
        let offset = rows(offset)?;
        let piece = self.node(input, wanted)?;
        Ok(Piece {
            operator: Arc::new(GlobalLimitExec::new(piece.operator, offset.unwrap_or(0), limit)),
            outputs: piece.outputs,
        })
    }

    /// The first row for each value of `on`, by which the input is sorted first.
    pub(super) fn distinct_on(&mut self, sort: &Plan, on: &[Expr], wanted: &BTreeSet<usize>) -> Result<Piece> {
        let unsorted = || refused("DISTINCT ON without a matching Sort node");
        let Node::Sort { input, keys, .. } = &sort.node else { return Err(unsorted()) };
        // The sort keys of a deterministic collation are equal only where their texts are.
        let groups_by = |expr: &Expr, key: &SortKey| match keyed_text(&key.expr) {
            Some((text, collator)) if collator.is_deterministic() => is_same(expr, text),
            _ => is_same(expr, &key.expr),
        };
        let prefix = keys.iter().take_while(|key| on.iter().any(|expr| groups_by(expr, key))).count();
        if !on.iter().all(|expr| keys[..prefix].iter().any(|key| groups_by(expr, key))) {
            return Err(unsorted());
        }
        let mut keyed = self.sort_input(input, keys, prefix, Some(1), wanted)?;
        self.best_ranked(&mut keyed, Rank::RowNumber, 1)?;
        let mut fields = keyed.piece.operator.schema().fields().to_vec();
        fields.push(Arc::new(Field::new("row number", DataType::Int64, false)));
        let schema = Arc::new(Schema::new(fields));
        let is_first = BinaryExpr::new(column(&schema, schema.fields().len() - 1), Operator::Eq, literal(1i64.into()));
        let calls = vec![Call::Rank(Rank::RowNumber)];
        let window = Window { partition_keys: keyed.partition_keys(), order_keys: Vec::new(), calls, schema };
        let numbered = window.operator(sorted(keyed.piece.operator, &keyed.keys, None));
        let operator = Arc::new(FilterExec::try_new(Arc::new(is_first), numbered).map_err(untranslated)?);
        Piece { operator, outputs: keyed.piece.outputs }.narrowed(wanted)
    }
}

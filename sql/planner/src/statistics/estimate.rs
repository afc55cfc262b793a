//! Estimates of sizes: the rows and pages of tables, and the distinct values of columns and expressions.

use alluvium_catalog::{ColumnStatistics, Table};
use alluvium_types::DataType;

use crate::Planner;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::cost;
use crate::proofs::keys::is_unique_column;

impl Planner<'_> {
    pub(crate) fn table_rows(&self, table: &Table) -> f64 {
        self.counted_rows(table).unwrap_or(cost::UNKNOWN_ROWS).max(1.0)
    }

    pub(super) fn counted_rows(&self, table: &Table) -> Option<f64> {
        if table.is_partitioned() {
            return self.partitioned_rows(table);
        }
        let counted = self.context.row_estimate.and_then(|estimate| estimate(table));
        counted.or_else(|| table.statistics.as_ref().map(|statistics| statistics.rows))
    }

    pub(crate) fn table_pages(&self, table: &Table) -> f64 {
        let width = match &table.statistics {
            Some(statistics) if statistics.row_bytes > 0.0 => statistics.row_bytes,
            _ => 16.0 * table.columns.len() as f64,
        };
        (self.table_rows(table) * width / cost::PAGE_BYTES).ceil().max(1.0)
    }

    /// The share of a table's pages that cannot be in memory.
    fn miss_rate(&self, table: &Table) -> f64 {
        self.context.cache_pages.map_or(0.0, |cached| (1.0 - cached as f64 / self.table_pages(table)).max(0.0))
    }

    /// The cost of finding one key in a table.
    pub(crate) fn lookup_cost(&self, table: &Table) -> f64 {
        cost::LOOKUP + self.miss_rate(table) * cost::RANDOM_MISS
    }

    /// Returns the cost of fetching one of the `rows` rows whose keys an index returned. With more rows, more of them
    /// share a leaf page.
    pub(crate) fn fetch_cost(&self, table: &Table, rows: f64) -> f64 {
        let new_leaves = (self.table_pages(table) / rows.max(1.0)).min(1.0);
        cost::FETCH + new_leaves * cost::LEAF + self.miss_rate(table) * cost::RANDOM_MISS
    }

    /// The cost of reading all pages of a table.
    pub(crate) fn pages_cost(&self, table: &Table) -> f64 {
        self.table_pages(table) * (cost::PAGE + self.miss_rate(table) * cost::SEQUENTIAL_MISS)
    }

    fn statistics(&self, id: ColumnId) -> Option<&ColumnStatistics> {
        let (table, position) = self.source_column(id)?;
        table.statistics.as_ref()?.columns.get(position).filter(|found| found.is_known())
    }

    /// Whether ANALYZE has counted the values of a column.
    pub(crate) fn has_statistics(&self, id: ColumnId) -> bool {
        self.statistics(id).is_some()
    }

    /// Distinct values of a column in the table that it comes from.
    pub(crate) fn distinct(&self, id: ColumnId) -> f64 {
        let Some((table, position)) = self.columns.table_column(id) else { return self.derived_distinct(id) };
        let rows = self.table_rows(table);
        if is_unique_column(&self.context.catalog, table, position) {
            return rows;
        }
        match self.statistics(id) {
            Some(statistics) if statistics.distinct > 0.0 => statistics.distinct.min(rows),
            _ => {
                let leads = table.primary_key.as_ref().is_some_and(|key| key.columns.contains(&position));
                if leads { (rows / 4.0).max(1.0) } else { cost::UNKNOWN_DISTINCT.min(rows) }
            }
        }
    }

    /// Distinct values of an expression before any filter, at least 1. [`Planner::outer_columns`] makes no difference.
    pub(crate) fn distinct_values(&self, scalar: &Scalar) -> f64 {
        if scalar.is_stable_constant() {
            return 1.0;
        }
        let distinct = self.variable(scalar).map_or_else(|| self.guessed_distinct(scalar), |found| found.distinct);
        if scalar.data_type() == DataType::BOOL { distinct.min(2.0) } else { distinct }
    }

    /// Estimates the distinct values of an expression without statistics. It cannot have more values than its columns
    /// have combinations.
    fn guessed_distinct(&self, scalar: &Scalar) -> f64 {
        if scalar.is_volatile() || scalar.has_subquery() {
            return cost::UNKNOWN_DISTINCT;
        }
        let mut combinations: f64 = 1.0;
        scalar.for_each_column(&mut |id| combinations *= self.distinct(id));
        combinations.clamp(1.0, cost::UNKNOWN_DISTINCT)
    }
}

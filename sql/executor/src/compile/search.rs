//! Compilation of index searches.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Index, Table};
use alluvium_planner::plan::{Expr, IndexRange, RowSearch, ScanOutput, VectorSearch};
use alluvium_types::BaseType;
use alluvium_types::functions::Intrinsic;

use super::Compiler;
use crate::operators::{RowOutput, RowSearchCode, SearchKey, Searched, SeqScanCode, VectorScanCode};
use crate::table::IndexAccess;
use crate::tally::index_path;

impl Compiler {
    /// Compiles an index search that returns table rows.
    pub(super) fn searched(
        &mut self,
        table: &Table,
        index: Option<&Arc<Index>>,
        range: &IndexRange,
        backward: bool,
    ) -> Result<Searched> {
        let descriptor = index.map(|index| &**index);
        let columns = table.entry_columns(descriptor);
        let range = range.try_map(&mut |at, value| {
            // A sort key is in the form that the index stores.
            let own = value.data_type();
            let foreign = !own.same_type(columns[at].data_type) && own.base != BaseType::Bytea;
            Ok(SearchKey { value: self.expr(value)?, foreign })
        })?;
        Ok(Searched {
            path: index_path(table, descriptor),
            point: range.names_unique_keys(table, descriptor),
            index: index.map(|index| IndexAccess::new(table, index, &self.eval)),
            columns,
            range,
            backward,
            entries_only: false,
            is_limited: self.is_limited,
        })
    }

    pub(super) fn row_search(&mut self, table: &Table, search: &RowSearch) -> Result<RowSearchCode> {
        Ok(match search {
            RowSearch::Range { index, range } => {
                let searched = self.searched(table, index.as_ref(), range, false)?;
                RowSearchCode::Range(Box::new(Searched { entries_only: true, is_limited: false, ..searched }))
            }
            RowSearch::Conditions { index, conditions } => {
                let index = Box::new(IndexAccess::new(table, index, &self.eval));
                let conditions = conditions.iter().map(|condition| condition.try_map(|value| self.expr(value)));
                RowSearchCode::Conditions(index, conditions.collect::<Result<_>>()?)
            }
            RowSearch::Listed { index, condition } => {
                let condition = condition.try_map(|values| values.try_map(0, &mut |_, value| self.expr(value)))?;
                RowSearchCode::Listed(Box::new(IndexAccess::new(table, index, &self.eval)), condition)
            }
            RowSearch::Tids(tids) => RowSearchCode::Tids(tids.try_map(0, &mut |_, value| self.expr(value))?),
            RowSearch::TidRange(range) => RowSearchCode::TidRange(range.try_map(&mut |_, value| self.expr(value))?),
            RowSearch::Sample(sample) => RowSearchCode::Sample(Box::new(sample.try_map(|value| self.expr(value))?)),
            RowSearch::All { parts, most_keys } => {
                RowSearchCode::All { parts: self.row_searches(table, parts)?, most_keys: *most_keys }
            }
            RowSearch::Any(parts) => RowSearchCode::Any(self.row_searches(table, parts)?),
        })
    }

    /// Compiles the output of a scan without one term of its filter, which rechecks a text search.
    pub(super) fn without_recheck(
        &mut self,
        table: &Arc<Table>,
        output: &ScanOutput,
        recheck: Option<(&Expr, usize)>,
    ) -> Result<Option<Box<RowOutput>>> {
        let Some((filter, position)) = recheck else { return Ok(None) };
        let mut terms = if let Expr::And(terms) = filter { terms.clone() } else { vec![filter.clone()] };
        let term = terms.remove(position);
        if !matches!(&term, Expr::Call { function, .. } if function.intrinsic() == Some(Intrinsic::Matches)) {
            return Err(SqlError::internal("the recheck of a text search has moved"));
        }
        let rest = (!terms.is_empty()).then_some(Expr::And(terms));
        self.output(table, output, rest.as_ref()).map(|output| Some(Box::new(output)))
    }

    pub(super) fn vector_scan(
        &mut self,
        table: &Table,
        index: &Arc<Index>,
        search: &VectorSearch,
        output: RowOutput,
    ) -> Result<VectorScanCode> {
        self.vector_scans += 1;
        let mut prefix = self.searched(table, Some(index), &search.prefix, false)?;
        // Without its index, a search encodes values as a prefix has them.
        let cells = prefix.index.take().and_then(|access| access.cells().cloned());
        Ok(VectorScanCode {
            table: Arc::new(SeqScanCode { output, is_limited: false }),
            cells: cells.ok_or_else(|| SqlError::internal("a vector scan has an index without cells"))?,
            lists: index.lists(),
            query: self.expr(&search.ordering.value)?,
            prefix,
            radius: self.optional(search.radius.as_ref())?,
            keys: search.keys.as_ref().map(|keys| self.row_search(table, keys)).transpose()?,
        })
    }

    fn row_searches(&mut self, table: &Table, parts: &[RowSearch]) -> Result<Vec<RowSearchCode>> {
        parts.iter().map(|part| self.row_search(table, part)).collect()
    }
}

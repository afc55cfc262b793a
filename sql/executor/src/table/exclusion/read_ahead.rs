//! Read-ahead of EXCLUDE checks: the index entries of many searches are loaded together, and then the rows that they name.

use std::collections::BTreeSet;

use alluvium_base::error::Result;
use alluvium_base::store::{KeyBatch, KeyRange};
use alluvium_catalog::stored::Definition;
use alluvium_types::Row;

use super::Exclusion;
use crate::table::RunContext;

/// The maximum number of entries that are visited for one column of one search. A longer list is not used to find rows.
const MAX_ENTRIES: usize = 256;

/// The ranges of entries that a search reads, for each column. A row that it finds has an entry in each of these lists.
type Search = Vec<Vec<KeyRange>>;

impl Exclusion {
    /// Loads the pages that [`Exclusion::check_written`] will read for some keys, with at most `batch_pages` rows.
    pub fn load_written<'k>(
        &self,
        context: &RunContext<'_>,
        keys: impl Iterator<Item = &'k [u8]>,
        batch_pages: usize,
    ) -> Result<()> {
        self.load(context, keys.filter_map(|key| self.index.decode_excluded(key)), batch_pages)
    }

    /// Loads the pages that [`Exclusion::arbitrate`] will read for these table rows. No user-defined function is run.
    pub(crate) fn load_proposed(&self, context: &RunContext<'_>, rows: &[Row], batch_pages: usize) -> Result<()> {
        if self.index.index().definitions().any(Definition::calls_routines) {
            return Ok(());
        }
        let values = rows.iter().filter_map(|row| self.index.excluded_values(context.eval, row).ok()?);
        self.load(context, values, batch_pages)
    }

    /// Loads the index entries and rows that the searches for `values` will read. An error in some values is ignored
    /// here and left to their check.
    fn load(&self, context: &RunContext<'_>, values: impl Iterator<Item = Row>, batch_pages: usize) -> Result<()> {
        let searches: Vec<Search> = values.filter_map(|values| self.ranges(context, &values).ok()).collect();
        let mut ends = KeyBatch::default();
        searches.iter().flatten().flatten().for_each(|range| ends.push_ends(self.index.tree(), range));
        context.statement.load(&ends)?;
        let mut rows = KeyBatch::default();
        for search in &searches {
            context.statement.interrupt().check()?;
            let mut common: Option<BTreeSet<Vec<u8>>> = None;
            for ranges in search {
                if let Some(keys) = self.row_keys(context, ranges)? {
                    common = Some(common.map(|common| &common & &keys).unwrap_or(keys));
                }
            }
            common.iter().flatten().for_each(|key| rows.push(context.table.tree, key));
            if rows.len() >= batch_pages {
                break;
            }
        }
        context.statement.load(&rows)
    }

    fn ranges(&self, context: &RunContext<'_>, values: &Row) -> Result<Search> {
        if self.index.is_by_value() {
            return Ok(vec![vec![self.range_of(values)?]]);
        }
        let reader = self.index.reader(context.statement, context.eval, context.work_mem_bytes);
        let mut search = Search::new();
        for condition in self.conditions(values) {
            let ranges = self.index.method().entry_ranges(reader, &condition)?;
            search.extend((!ranges.is_empty()).then_some(ranges));
        }
        Ok(search)
    }

    /// The committed rows with an entry in any of the ranges; `None` if there are too many.
    fn row_keys(&self, context: &RunContext<'_>, ranges: &[KeyRange]) -> Result<Option<BTreeSet<Vec<u8>>>> {
        let mut keys = BTreeSet::new();
        let mut entries = 0;
        for range in ranges {
            context.statement.peek(self.index.tree(), range, &mut |key, value| {
                keys.extend(self.index.row_key(key, value).map(<[u8]>::to_vec));
                entries += 1;
                entries <= MAX_ENTRIES
            })?;
            if entries > MAX_ENTRIES {
                return Ok(None);
            }
        }
        Ok(Some(keys))
    }
}

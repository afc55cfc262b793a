//! Searches that give the keys of rows in ascending order. Keys that an index has in another order are sorted, on disk if need be.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::KeyRange;
use alluvium_base::usage::{AccessPath, Meter};
use alluvium_catalog::Table;
use alluvium_catalog::access_method::{IndexCondition, IndexReader, RowKeys};
use alluvium_catalog::terms::{TermClass, is_exact_query};
use alluvium_planner::plan::{IndexRange, KeyLimit, KeyMatch, Sample};
use alluvium_types::{Datum, require_resolved_tid};
use bytes::Bytes;

use super::index_scan::Searched;
use super::scan::RowOutput;
use crate::entry_sorter::EntrySorter;
use crate::table::IndexAccess;
use crate::table::{key_of_tid, keys_between_tids};
use crate::tally::index_path;
use crate::{CompiledExpr, Context};

/// The length of indexed values up to which an index key is always stored in full, provided that the primary key has a
/// fixed length.
const SHORT_PREFIX_BYTES: usize = 256;

/// The minimum number of keys in the first part of an intersection for which the other parts are searched. Fewer rows are fetched
/// directly, and the filter of the scan removes those that the other parts lack.
const MIN_INTERSECTED_KEYS: usize = 32;

/// A compiled [`alluvium_planner::plan::RowSearch`].
pub(crate) enum RowSearchCode {
    Range(Box<Searched>),
    Conditions(Box<IndexAccess>, Vec<IndexCondition<CompiledExpr>>),
    Listed(Box<IndexAccess>, IndexCondition<KeyMatch<CompiledExpr>>),
    Tids(KeyMatch<CompiledExpr>),
    TidRange(IndexRange<CompiledExpr>),
    Sample(Box<Sample<CompiledExpr>>),
    All { parts: Vec<RowSearchCode>, most_keys: usize },
    Any(Vec<RowSearchCode>),
}

impl RowSearchCode {
    /// Starts the search. `None` if it does not narrow the rows down, or would have to sort more than `limit` keys of an index.
    pub(super) fn open(&self, output: &RowOutput, limit: usize, cx: &Context) -> Result<Option<RowKeys>> {
        match self {
            Self::Range(searched) => keys_in_ranges(searched, output, limit, cx),
            Self::Conditions(index, conditions) => search(index, &evaluated(conditions, cx)?, output, cx),
            Self::Listed(index, condition) => keys_of_list(index, condition, output, limit, cx),
            Self::Tids(tids) => keys_of_tids(&sorted_tids(tids, cx)?, output.access.table(), cx).map(Some),
            Self::TidRange(_) | Self::Sample(_) => Ok(None),
            Self::All { parts, most_keys } => {
                let first = parts[0].open(output, limit, cx)?;
                if first.as_ref().is_some_and(|keys| keys.are_fewer_than(MIN_INTERSECTED_KEYS)) {
                    return Ok(first);
                }
                let others = parts[1..].iter().map(|part| part.open(output, *most_keys, cx));
                Ok(RowKeys::all(std::iter::once(Ok(first)).chain(others).collect::<Result<_>>()?))
            }
            Self::Any(parts) => {
                Ok(RowKeys::at_least(1, parts.iter().map(|part| part.open(output, limit, cx)).collect::<Result<_>>()?))
            }
        }
    }

    /// Starts the search of a scan like [`Self::open`]. Also returns whether it is one text search that finds only matching rows.
    pub(super) fn open_whole(&self, output: &RowOutput, cx: &Context) -> Result<Option<(RowKeys, bool)>> {
        let Self::Conditions(index, conditions) = self else {
            return Ok(self.open(output, usize::MAX, cx)?.map(|keys| (keys, false)));
        };
        let conditions = evaluated(conditions, cx)?;
        let has_lexemes =
            |column: usize| index.columns()[column].class.is_some_and(|class| class.terms == TermClass::Lexemes);
        let is_exact = matches!(&conditions[..], [only] if has_lexemes(only.column) && is_exact_query(&only.value));
        Ok(search(index, &conditions, output, cx)?.map(|keys| (keys, is_exact)))
    }

    /// The ascending ranges of the table that are read if [`Self::open`] gives no keys.
    pub(super) fn table_ranges(&self, table: &Table, cx: &Context) -> Result<Vec<KeyRange>> {
        if let Self::Sample(sample) = self {
            return super::sample::sampled_ranges(sample, table, cx);
        }
        let Self::TidRange(range) = self else { return Ok(vec![KeyRange::ALL]) };
        let mut tids: [Option<Bytes>; 2] = [None, None];
        for bound in &range.bounds {
            let (end, tid) = match &bound.limit {
                KeyLimit::Lower(end) => (end, &mut tids[0]),
                KeyLimit::Upper(end) => (end, &mut tids[1]),
                KeyLimit::Within(_) => return Err(SqlError::internal("a range of tids has a set of values")),
            };
            let Datum::Bytea(value) = end.values[0].eval(&[], cx)? else { return Ok(Vec::new()) };
            require_resolved_tid(&value)?;
            *tid = Some(value);
        }
        Ok(keys_between_tids(table, tids[0].as_deref(), tids[1].as_deref()))
    }

    /// The error for a key without a row. `None` if that is no sign of damage: a `ctid` need not name a row.
    #[cold]
    pub(super) fn missing_row(&self, table: &Table) -> Option<SqlError> {
        if let Self::Conditions(index, _) | Self::Listed(index, _) = self {
            return Some(index.dangling_entry());
        }
        (!self.has_tids()).then(|| {
            let message = format!("an index of table \"{}\" has an entry without a row", table.name);
            SqlError::new(SqlState::DATA_CORRUPTED, message)
        })
    }

    fn has_tids(&self) -> bool {
        match self {
            Self::All { parts, .. } | Self::Any(parts) => parts.iter().any(Self::has_tids),
            other => matches!(other, Self::Tids(_)),
        }
    }
}

fn evaluated(conditions: &[IndexCondition<CompiledExpr>], cx: &Context) -> Result<Vec<IndexCondition<Datum>>> {
    conditions.iter().map(|condition| condition.try_map(|value| value.eval(&[], cx))).collect()
}

/// Counts a scan, and returns the meter for its keys.
fn begin_scan(path: AccessPath, cx: &Context) -> Meter {
    cx.count_index_search(path);
    Meter::new(cx.statement().interrupt(), path)
}

/// One search by the method of an index.
fn search(
    index: &IndexAccess,
    conditions: &[IndexCondition<Datum>],
    output: &RowOutput,
    cx: &Context,
) -> Result<Option<RowKeys>> {
    let reader = index.reader(cx.statement(), cx.eval(), cx.exec().work_mem_bytes);
    let reader = IndexReader {
        on_entry: &|| {
            cx.count_searched_row();
            cx.poll()
        },
        ..reader
    };
    let mut meter = begin_scan(index_path(output.access.table(), Some(index.index())), cx);
    let keys = meter.in_index(|| index.method().search(reader, conditions))?;
    Ok(keys.map(|keys| keys.metered(meter)))
}

fn keys_in_ranges(searched: &Searched, output: &RowOutput, limit: usize, cx: &Context) -> Result<Option<RowKeys>> {
    let Searched { index, range, .. } = searched;
    // Entries with the same values end with the keys of their rows, in order.
    if let Some(index) = index.as_ref().filter(|own| !own.index().unique && own.columns().len() == range.leading.len())
        && range.is_single()
        && !range.has_ends()
        && !output.access.table().may_have_long_keys()
        && !output.access.table().has_opaque_keys
        && let Some(prefix) = searched.prefix(&[], cx)?.filter(|prefix| prefix.len() <= SHORT_PREFIX_BYTES)
    {
        let meter = begin_scan(searched.path, cx);
        return Ok(Some(RowKeys::postings(index.tree(), prefix.into(), false).metered(meter)));
    }
    let mut sorter = EntrySorter::within(cx.work_memory(), cx.spill_space());
    let mut count = 0;
    let has_too_many = searched.next(output, cx, &mut searched.start(&output.access, &[], cx)?, |key, value| {
        sorter.push(index.as_ref().map_or(Ok(key), |index| index.row_key(key, value))?, &[])?;
        count += 1;
        Ok(count > limit)
    })?;
    if has_too_many { Ok(None) } else { Ok(Some(in_order(sorter, cx)?.with_max_count(count))) }
}

/// The union of one search for each distinct value. They run in turn, so that only one holds memory.
fn keys_of_list(
    index: &IndexAccess,
    condition: &IndexCondition<KeyMatch<CompiledExpr>>,
    output: &RowOutput,
    limit: usize,
    cx: &Context,
) -> Result<Option<RowKeys>> {
    let mut sorter = EntrySorter::within(cx.work_memory(), cx.spill_space());
    let mut count = 0;
    let mut values = values_of(&condition.value, cx)?;
    values.sort_unstable();
    values.dedup_by(|a, b| a.is_identical(b));
    for value in values {
        cx.poll()?;
        let Some(mut keys) = search(index, &[condition.try_map(|_| Ok(value))?], output, cx)? else {
            return Ok(None);
        };
        while let Some(key) = keys.next_key(cx.statement())? {
            cx.poll()?;
            sorter.push(key, &[])?;
            count += 1;
            if count > limit {
                return Ok(None);
            }
        }
    }
    Ok(Some(in_order(sorter, cx)?.with_max_count(count)))
}

/// The values of a search by `ctid`, ascending.
pub(super) fn sorted_tids(tids: &KeyMatch<CompiledExpr>, cx: &Context) -> Result<Vec<Bytes>> {
    let stored = |tid| if let Datum::Bytea(tid) = tid { Some(tid) } else { None };
    let mut tids: Vec<Bytes> = values_of(tids, cx)?.into_iter().filter_map(stored).collect();
    tids.iter().try_for_each(|tid| require_resolved_tid(tid))?;
    tids.sort_unstable();
    Ok(tids)
}

/// The keys that tids name. Their rows may have other versions.
pub(super) fn keys_of_tids(tids: &[Bytes], table: &Table, cx: &Context) -> Result<RowKeys> {
    let mut sorter = EntrySorter::within(cx.work_memory(), cx.spill_space());
    for tid in tids {
        cx.poll()?;
        if let Some(key) = key_of_tid(table, tid) {
            sorter.push(&key, &[])?;
        }
    }
    in_order(sorter, cx)
}

fn values_of(values: &KeyMatch<CompiledExpr>, cx: &Context) -> Result<Vec<Datum>> {
    match values {
        KeyMatch::Null => Ok(Vec::new()),
        KeyMatch::Equal(value) => Ok(vec![value.eval(&[], cx)?]),
        KeyMatch::List(list) => list.iter().map(|value| value.eval(&[], cx)).collect(),
        KeyMatch::Array(array) => match array.eval(&[], cx)? {
            Datum::Array(array) => Ok(array.elements.clone()),
            _ => Ok(Vec::new()),
        },
        KeyMatch::Paired(_) | KeyMatch::Skip => Err(SqlError::internal("a search for row keys has no values")),
    }
}

fn in_order(sorter: EntrySorter, cx: &Context) -> Result<RowKeys> {
    let mut sorted = sorter.sorted_unless(cx.statement().interrupt())?;
    let next = move || sorted.next_entry().map(|entry| entry.map(|(key, _)| key.to_vec())).transpose();
    Ok(RowKeys::sorted(std::iter::from_fn(next)))
}

//! [`KeyPrefixes`]: the combinations of values for the leading columns of an index, in the order of the scan.
//!
//! The values of a list are encoded and sorted. Those of a skipped column are found by *probes*: descents that read one entry. If
//! several lists have many combinations, they are probed too, so that the work is bounded by the entries that exist.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::KeyRange;
use alluvium_planner::plan::KeyMatch;
use alluvium_storage::key::KeyReader;
use alluvium_types::Datum;
use bytes::Bytes;

use super::index_scan::Searched;
use super::range_ends::{Ends, after, with_prefix};
use crate::Context;
use crate::table::TableAccess;

/// The maximum number of value combinations, per value of the longest list, that are searched without first probing the
/// index.
const MAX_COMBINATIONS_PER_VALUE: usize = 16;

enum Values {
    /// Encoded values of one or more columns, each once. None is a prefix of another.
    Listed(Vec<Vec<u8>>),
    /// The values that occur in the index within the bounds, for a skip scan.
    Present,
}

struct Level {
    values: Values,
    /// The position of the first column of this level.
    column: usize,
    /// The length of the prefix before this level.
    start: usize,
    /// The position of the next listed value.
    next: usize,
}

/// The remaining combinations of values for the leading columns of an index search, in scan order.
pub(super) struct KeyPrefixes {
    levels: Vec<Level>,
    /// The number of levels that have been entered; 0 at the end.
    depth: usize,
    prefix: Vec<u8>,
    probes_lists: bool,
    /// The bounds of the search. A combination that they exclude is passed over.
    pub(super) ends: Ends,
}

impl KeyPrefixes {
    /// Evaluates the leading values of a search over `row`. There must be some.
    pub(super) fn new(searched: &Searched, row: &[Datum], cx: &Context) -> Result<Self> {
        let mut levels = Vec::new();
        let mut combinations = 1_usize;
        let mut longest = 0;
        for (at, values) in searched.range.leading.iter().enumerate() {
            let values = match values {
                KeyMatch::Paired(_) => continue,
                KeyMatch::Skip => Values::Present,
                _ => Values::Listed(listed(searched, at, row, cx)?),
            };
            if let Values::Listed(list) = &values {
                combinations = combinations.saturating_mul(list.len());
                longest = list.len().max(longest);
            }
            levels.push(Level { values, column: at, start: 0, next: 0 });
        }
        let probes_lists = combinations > longest * MAX_COMBINATIONS_PER_VALUE;
        let ends = searched.ends(row, cx)?;
        let depth = usize::from(combinations > 0 && ends.is_some());
        Ok(Self { levels, depth, prefix: Vec::new(), probes_lists, ends: ends.unwrap_or_default() })
    }

    /// All prefixes of a search that skips no column, found without reading the index; `None` if they are more than `most`.
    pub(super) fn all(
        searched: &Searched,
        most: usize,
        access: &Arc<TableAccess>,
        cx: &Context,
    ) -> Result<Option<Vec<Vec<u8>>>> {
        if searched.range.leading.is_empty() {
            return Ok(Some(vec![Vec::new()]));
        }
        let mut prefixes = Self { probes_lists: false, ..Self::new(searched, &[], cx)? };
        let mut all = Vec::new();
        while let Some(prefix) = prefixes.next(searched, access, cx)? {
            if all.len() == most {
                return Ok(None);
            }
            all.push(prefix);
        }
        Ok(Some(all))
    }

    /// Whether finding the prefixes reads the index.
    pub(super) fn has_probes(&self) -> bool {
        self.probes_lists || self.levels.iter().any(|level| matches!(level.values, Values::Present))
    }

    /// The next prefix.
    pub(super) fn next(
        &mut self,
        searched: &Searched,
        access: &Arc<TableAccess>,
        cx: &Context,
    ) -> Result<Option<Vec<u8>>> {
        while self.depth > 0 {
            cx.poll()?;
            let width = self.levels.get(self.depth).map_or(searched.range.leading.len(), |next| next.column);
            if !self.advance(searched, access, cx)? {
                self.depth -= 1;
            } else if !self.ends.admits(&self.prefix, &searched.columns[..width])? {
                continue;
            } else if let Some(level) = self.levels.get_mut(self.depth) {
                level.start = self.prefix.len();
                level.next = 0;
                self.depth += 1;
            } else {
                return Ok(Some(self.prefix.clone()));
            }
        }
        Ok(None)
    }

    /// Advances the last component of the current key prefix to its next value. If there is none, removes the component
    /// and returns false.
    fn advance(&mut self, searched: &Searched, access: &Arc<TableAccess>, cx: &Context) -> Result<bool> {
        let Level { values, column, start, next } = &mut self.levels[self.depth - 1];
        let prefix = &mut self.prefix;
        match values {
            Values::Present => {
                let Some(mut range) = hull(self.ends.key_ranges(&prefix[..*start], *column, &searched.columns)?) else {
                    prefix.truncate(*start);
                    return Ok(false);
                };
                match (prefix.len() > *start).then(|| Bytes::copy_from_slice(prefix)) {
                    Some(last) if searched.backward => range.upper = Bound::Excluded(last),
                    Some(last) => range.lower = after(last),
                    None => {}
                }
                prefix.truncate(*start);
                let Some(key) = searched.first_key(access, range, cx)? else { return Ok(false) };
                let mut reader = KeyReader::new(&key[*start..]);
                searched.columns[*column].skip(&mut reader)?;
                prefix.extend_from_slice(&key[*start..key.len() - reader.rest().len()]);
            }
            Values::Listed(list) => {
                prefix.truncate(*start);
                if self.probes_lists {
                    *next += absent_values(searched, access, prefix, &list[*next..], cx)?;
                }
                let Some(value) = list.get(*next) else { return Ok(false) };
                prefix.extend_from_slice(value);
                *next += 1;
            }
        }
        Ok(true)
    }
}

/// Returns the range from the first of some ascending ranges to the last.
fn hull(mut ranges: impl DoubleEndedIterator<Item = KeyRange>) -> Option<KeyRange> {
    let first = ranges.next()?;
    Some(KeyRange { lower: first.lower, upper: ranges.next_back().map_or(first.upper, |last| last.upper) })
}

/// Returns the number of leading values of `list` for which no index entry begins with `prefix` followed by the value.
fn absent_values(
    searched: &Searched,
    access: &Arc<TableAccess>,
    prefix: &[u8],
    list: &[Vec<u8>],
    cx: &Context,
) -> Result<usize> {
    let mut absent = 0;
    while let Some(value) = list.get(absent) {
        let mut range = with_prefix(prefix.to_vec());
        let own = with_prefix([prefix, &value[..]].concat());
        match searched.backward {
            true => range.upper = own.upper,
            false => range.lower = own.lower,
        }
        let Some(key) = searched.first_key(access, range, cx)? else { return Ok(list.len()) };
        let found = &key[prefix.len()..];
        absent = list.partition_point(|own| !found.starts_with(own) && (own.as_slice() > found) == searched.backward);
        if list.get(absent).is_some_and(|own| found.starts_with(own)) {
            break;
        }
    }
    Ok(absent)
}

/// Returns the encoded search values for the index column `at`, in scan order. They include the columns paired with it
/// by `(a, b) IN (…)`.
fn listed(searched: &Searched, at: usize, row: &[Datum], cx: &Context) -> Result<Vec<Vec<u8>>> {
    let leading = &searched.range.leading[at..];
    let mut keys = Vec::new();
    let mut add = |put: &dyn Fn(&mut Vec<u8>) -> Result<bool>| -> Result<()> {
        cx.poll()?;
        cx.count_searched_row();
        let mut key = Vec::new();
        if put(&mut key)? {
            keys.push(key);
        }
        Ok(())
    };
    if let KeyMatch::Array(code) = &leading[0] {
        if let Datum::Array(array) = code.value.eval(row, cx)? {
            for element in array.elements.iter() {
                add(&|key| searched.put_value(at, element, code.foreign, cx, key))?;
            }
        }
    } else {
        let count = if let KeyMatch::List(list) = &leading[0] { list.len() } else { 1 };
        let paired = leading[1..].iter().take_while(|values| matches!(values, KeyMatch::Paired(_))).count();
        for number in 0..count {
            add(&|key| searched.put_leading(at..at + 1 + paired, number, row, cx, key))?;
        }
    }
    keys.sort_unstable();
    keys.dedup();
    if searched.backward {
        keys.reverse();
    }
    Ok(keys)
}

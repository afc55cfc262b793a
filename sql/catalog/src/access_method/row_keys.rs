//! [`RowKeys`]: ascending keys of rows, and their intersections and unions. These are computed as the keys are read, in constant memory.

use alluvium_base::error::Result;
use alluvium_base::store::{KeyRange, Statement};
use alluvium_base::usage::{Counter, Meter};
use alluvium_storage::TreeId;
use alluvium_storage::page::compare_keys;
use bytes::Bytes;

use super::posting_lists::Entries;

enum Source {
    Postings {
        entries: Entries,
        /// The index key that was last sought: the prefix followed by the last target.
        sought: Vec<u8>,
        prefix_len: usize,
    },
    Sorted(Box<dyn Iterator<Item = Result<Vec<u8>>> + Send>),
    All(Vec<RowKeys>),
    /// The keys that occur in at least the given number of lists. Exhausted lists are removed.
    AtLeast(usize, Vec<RowKeys>),
    Ended,
}

/// The stored keys of the rows that a search finds, in ascending order and each once. Where it is optional, `None` stands for all rows.
pub struct RowKeys {
    source: Source,
    /// The current key; empty before the first.
    key: Vec<u8>,
    /// A buffer for the smallest key after the current key.
    successor: Vec<u8>,
    meter: Option<Box<Meter>>,
    /// An upper bound on the number of keys, if they have been collected in advance.
    max_count: Option<usize>,
}

impl RowKeys {
    fn new(source: Source) -> Self {
        Self { source, key: Vec::new(), successor: Vec::new(), meter: None, max_count: None }
    }

    /// Notes that there are at most `count` keys.
    pub fn with_max_count(self, count: usize) -> Self {
        Self { max_count: Some(count), ..self }
    }

    /// Returns whether there are known to be fewer than `count` keys.
    pub fn are_fewer_than(&self, count: usize) -> bool {
        self.max_count.is_some_and(|max| max < count)
    }

    /// Counts the keys and pages that are read from now on in the statistics of an index.
    pub fn metered(self, meter: Meter) -> Self {
        Self { meter: Some(Box::new(meter)), ..self }
    }

    /// The keys that follow a prefix in the entries of an index. `has_lists` is [`crate::Index::has_posting_lists`].
    pub fn postings(tree: TreeId, prefix: Bytes, has_lists: bool) -> Self {
        let sought = prefix.to_vec();
        let prefix_len = prefix.len();
        let entries = Entries::new(tree, KeyRange::prefix(prefix).upper, has_lists);
        Self::new(Source::Postings { entries, sought, prefix_len })
    }

    /// Wraps row keys that are already sorted. They may repeat.
    pub fn sorted(keys: impl Iterator<Item = Result<Vec<u8>>> + Send + 'static) -> Self {
        Self::new(Source::Sorted(Box::new(keys)))
    }

    /// Returns the intersection of the sets of row keys in `parts`.
    pub fn all(parts: Vec<Option<Self>>) -> Option<Self> {
        let mut parts: Vec<Self> = parts.into_iter().flatten().collect();
        if parts.len() > 1 { Some(Self::new(Source::All(parts))) } else { parts.pop() }
    }

    /// Returns the row keys that occur in at least `count` of the sets in `parts`.
    pub fn at_least(count: usize, parts: Vec<Option<Self>>) -> Option<Self> {
        let count = count.saturating_sub(parts.iter().filter(|part| part.is_none()).count());
        (count > 0).then(|| Self::new(Source::AtLeast(count, parts.into_iter().flatten().collect())))
    }

    /// The next key.
    pub fn next_key(&mut self, statement: &Statement) -> Result<Option<&[u8]>> {
        let mut successor = std::mem::take(&mut self.successor);
        successor.clone_from(&self.key);
        successor.push(0);
        let has_key = self.seek(&successor, statement)?;
        self.successor = successor;
        if !has_key {
            self.source = Source::Ended;
            self.key.clear();
            return Ok(None);
        }
        Ok(Some(&self.key))
    }

    /// Returns the current key, and the number of input sets that contain it.
    pub(super) fn counted(&self) -> (&[u8], usize) {
        let count = match &self.source {
            Source::All(parts) | Source::AtLeast(_, parts) => parts.iter().filter(|part| part.key == self.key).count(),
            _ => 1,
        };
        (&self.key, count)
    }

    /// Goes on to the first key that is not less than `target`, if there is one.
    fn seek(&mut self, target: &[u8], statement: &Statement) -> Result<bool> {
        let Self { source, key, meter, .. } = self;
        if compare_keys(key, target).is_ge() {
            return Ok(true);
        }
        let Some(meter) = meter else { return Self::advance(source, key, target, statement) };
        let is_found = meter.in_index(|| Self::advance(source, key, target, statement))?;
        meter.counters[Counter::Returned] += u64::from(is_found);
        Ok(is_found)
    }

    /// Implements [`RowKeys::seek`] for a target beyond the current key.
    fn advance(source: &mut Source, key: &mut Vec<u8>, target: &[u8], statement: &Statement) -> Result<bool> {
        match source {
            Source::Ended => return Ok(false),
            Source::Postings { entries, sought, prefix_len } => {
                sought.truncate(*prefix_len);
                sought.extend_from_slice(target);
                let Some(entry) = entries.seek(sought, statement)? else { return Ok(false) };
                entry[*prefix_len..].clone_into(key);
            }
            Source::Sorted(keys) => {
                while key.as_slice() < target {
                    statement.interrupt().check()?;
                    let Some(next) = keys.next() else { return Ok(false) };
                    *key = next?;
                }
            }
            Source::All(parts) => {
                target.clone_into(key);
                let mut agreeing = 0;
                let count = parts.len();
                for at in (0..count).cycle() {
                    statement.interrupt().check()?;
                    if !parts[at].seek(key, statement)? {
                        return Ok(false);
                    }
                    agreeing = if compare_keys(&parts[at].key, key).is_eq() { agreeing + 1 } else { 1 };
                    key.clone_from(&parts[at].key);
                    if agreeing == count {
                        break;
                    }
                }
            }
            Source::AtLeast(count, parts) => {
                target.clone_into(key);
                return seek_shared(parts, *count, key, statement);
            }
        }
        Ok(true)
    }
}

/// Advances `key` to the next row key that `count` of the sets in `parts` contain. Returns false if there is no such
/// key.
fn seek_shared(parts: &mut Vec<RowKeys>, count: usize, key: &mut Vec<u8>, statement: &Statement) -> Result<bool> {
    loop {
        statement.interrupt().check()?;
        for at in (0..parts.len()).rev() {
            if !parts[at].seek(key, statement)? {
                parts.swap_remove(at);
            }
        }
        if parts.len() < count {
            return Ok(false);
        }
        // Too few parts are left for any key below that of the pivot.
        let (before, pivot, _) = parts.select_nth_unstable_by(count - 1, |a, b| compare_keys(&a.key, &b.key));
        key.clone_from(&pivot.key);
        if before.iter().all(|part| part.key == *key) {
            return Ok(true);
        }
    }
}

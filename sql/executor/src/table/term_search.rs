//! Searches of inverted indexes. The entries of a term are the keys of its rows in order, so the lists of several terms are
//! intersected or merged as they are read. The keys in a range of terms are sorted first.

use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyBatch, KeyRange, Statement};
use alluvium_catalog::terms::{self, TermSearch, put_term};
use alluvium_storage::TreeId;
use bytes::Bytes;

/// Steps to a later key before the tree is searched for it.
const MAX_STEPS: usize = 16;

/// The memory that a sorted key takes besides its bytes.
const KEY_OVERHEAD_BYTES: usize = 32;

/// An inverted index as a statement reads it.
#[derive(Clone, Copy)]
pub(crate) struct TermReader<'a> {
    pub statement: &'a Statement,
    pub tree: TreeId,
    /// Called in every loop. Its error ends the search.
    pub poll: &'a dyn Fn() -> Result<()>,
}

enum Source {
    /// The entries of one term, which begin with `prefix`.
    Postings {
        prefix: Bytes,
        cursor: Box<dyn Cursor>,
    },
    Sorted(std::vec::IntoIter<Box<[u8]>>),
    All(Vec<RowKeys>),
    /// Lists that have been read to the end are removed.
    Any(Vec<RowKeys>),
    Ended,
}

/// The keys of the rows that a search finds, in ascending order.
pub(crate) struct RowKeys {
    source: Source,
    /// The current key; empty before the first.
    key: Vec<u8>,
}

impl RowKeys {
    /// Starts searches of columns, all of which a row must pass. `None` if they do not narrow the rows down, or would sort more
    /// than `memory_bytes` to do so: the caller then reads the table.
    pub fn open(
        reader: TermReader<'_>,
        searches: &[(usize, TermSearch)],
        mut memory_bytes: usize,
    ) -> Result<Option<Self>> {
        let mut terms = KeyBatch::default();
        searches.iter().try_for_each(|(column, search)| add_terms(reader.tree, *column, search, &mut terms))?;
        if terms.len() > 1 {
            reader.statement.load(&terms)?;
        }
        let parts = searches.iter().map(|(column, search)| Self::of(reader, *column, search, &mut memory_bytes));
        Ok(Self::intersection(parts.collect::<Result<_>>()?))
    }

    fn new(source: Source) -> Self {
        Self { source, key: Vec::new() }
    }

    fn intersection(parts: Vec<Option<Self>>) -> Option<Self> {
        let mut parts: Vec<Self> = parts.into_iter().flatten().collect();
        if parts.len() > 1 { Some(Self::new(Source::All(parts))) } else { parts.pop() }
    }

    fn of(reader: TermReader<'_>, column: usize, search: &TermSearch, memory: &mut usize) -> Result<Option<Self>> {
        alluvium_base::stack::check()?;
        (reader.poll)()?;
        let scan = |range| reader.statement.scan(reader.tree, range, Direction::Forward);
        let mut each = |parts: &[TermSearch]| -> Result<Vec<_>> {
            parts.iter().map(|part| Self::of(reader, column, part, memory)).collect()
        };
        Ok(match search {
            TermSearch::All(parts) => Self::intersection(each(parts)?),
            TermSearch::Any(parts) => each(parts)?.into_iter().collect::<Option<_>>().map(Source::Any).map(Self::new),
            TermSearch::Term(term) => {
                let mut prefix = Vec::with_capacity(term.len() + 8);
                put_term(column, term, &mut prefix);
                let prefix = Bytes::from(prefix);
                Some(Self::new(Source::Postings { cursor: scan(KeyRange::prefix(prefix.clone()))?, prefix }))
            }
            TermSearch::Range(from, to) => {
                let (mut cursor, mut keys, mut left) =
                    (scan(terms::entries_between(column, from, to))?, Vec::new(), *memory);
                while cursor.advance()? {
                    (reader.poll)()?;
                    let key = terms::row_key(cursor.key())?;
                    let Some(rest) = left.checked_sub(key.len() + KEY_OVERHEAD_BYTES) else { return Ok(None) };
                    left = rest;
                    keys.push(Box::from(key));
                }
                *memory = left;
                keys.sort_unstable();
                Some(Self::new(Source::Sorted(keys.into_iter())))
            }
        })
    }

    /// The next key.
    pub fn next(&mut self, reader: TermReader<'_>) -> Result<Option<&[u8]>> {
        let successor = [&self.key[..], &[0]].concat();
        if !self.seek(&successor, reader)? {
            self.source = Source::Ended;
            self.key.clear();
            return Ok(None);
        }
        Ok(Some(&self.key))
    }

    /// Goes on to the first key that is not less than `target`, if there is one.
    fn seek(&mut self, target: &[u8], reader: TermReader<'_>) -> Result<bool> {
        let Self { source, key } = self;
        if key.as_slice() >= target {
            return Ok(true);
        }
        match source {
            Source::Ended => return Ok(false),
            Source::Postings { prefix, cursor } => {
                for step in 0.. {
                    if step == MAX_STEPS {
                        let lower = Bound::Included([&prefix[..], target].concat().into());
                        let range = KeyRange { lower, ..KeyRange::prefix(prefix.clone()) };
                        *cursor = reader.statement.scan(reader.tree, range, Direction::Forward)?;
                    }
                    if !cursor.advance()? {
                        return Ok(false);
                    }
                    if &cursor.key()[prefix.len()..] >= target {
                        break;
                    }
                }
                cursor.key()[prefix.len()..].clone_into(key);
            }
            Source::Sorted(keys) => match keys.find(|next| &**next >= target) {
                Some(found) => *key = found.into_vec(),
                None => return Ok(false),
            },
            Source::All(parts) => {
                target.clone_into(key);
                let (mut agreeing, count) = (0, parts.len());
                for at in (0..count).cycle() {
                    (reader.poll)()?;
                    if !parts[at].seek(key, reader)? {
                        return Ok(false);
                    }
                    agreeing = if parts[at].key == *key { agreeing + 1 } else { 1 };
                    key.clone_from(&parts[at].key);
                    if agreeing == count {
                        break;
                    }
                }
            }
            Source::Any(parts) => {
                for at in (0..parts.len()).rev() {
                    if !parts[at].seek(target, reader)? {
                        parts.swap_remove(at);
                    }
                }
                let Some(least) = parts.iter().map(|part| &part.key).min() else { return Ok(false) };
                key.clone_from(least);
            }
        }
        Ok(true)
    }
}

/// Adds the ranges of entries that a search reads.
pub(super) fn add_entry_ranges(column: usize, search: &TermSearch, ranges: &mut Vec<KeyRange>) -> Result<()> {
    alluvium_base::stack::check()?;
    match search {
        TermSearch::All(parts) | TermSearch::Any(parts) => {
            parts.iter().try_for_each(|part| add_entry_ranges(column, part, ranges))?;
        }
        TermSearch::Term(term) => {
            let mut prefix = Vec::new();
            put_term(column, term, &mut prefix);
            ranges.push(KeyRange::prefix(prefix.into()));
        }
        TermSearch::Range(from, to) => ranges.push(terms::entries_between(column, from, to)),
    }
    Ok(())
}

/// Adds the beginning of the entries of each term that a search names.
fn add_terms(tree: TreeId, column: usize, search: &TermSearch, keys: &mut KeyBatch) -> Result<()> {
    alluvium_base::stack::check()?;
    match search {
        TermSearch::All(parts) | TermSearch::Any(parts) => {
            parts.iter().try_for_each(|part| add_terms(tree, column, part, keys))?;
        }
        TermSearch::Term(term) => {
            let mut prefix = Vec::new();
            put_term(column, term, &mut prefix);
            keys.push(tree, &prefix);
        }
        TermSearch::Range(..) => {}
    }
    Ok(())
}

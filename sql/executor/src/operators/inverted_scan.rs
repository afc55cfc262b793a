//! Scans of inverted (GIN) indexes. The entries of a term are the keys of its rows in order, so lists are intersected
//! or merged as they are read, and rows come in key order.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;

use super::scan::RowOutput;
use super::{Factory, Operator};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::{CompiledExpr, Context};
use crate::functions::Intrinsic;
use crate::store::{Cursor, Direction, KeyRange};
use crate::table::{IndexAccess, TermClass, TermSearch, put_term};
use crate::types::Row;

/// Steps to a later key before the tree is searched for it.
const MAX_STEPS: usize = 16;

/// Rows by what a column contains.
pub(crate) struct InvertedScanCode {
    pub(crate) output: RowOutput,
    pub(crate) index: IndexAccess,
    /// Position of the column in the index.
    pub(crate) column: usize,
    pub(crate) class: TermClass,
    pub(crate) operator: Intrinsic,
    pub(crate) value: CompiledExpr,
}

/// The row keys of one term, read in order.
struct Postings {
    /// What the entries begin with.
    prefix: Bytes,
    cursor: Box<dyn Cursor>,
    /// The current row's key.
    key: Vec<u8>,
}

impl Postings {
    fn open(index: &IndexAccess, column: usize, term: &[u8], cx: &Context) -> Result<Self> {
        let mut prefix = Vec::with_capacity(term.len() + 8);
        put_term(column, term, &mut prefix);
        let prefix = Bytes::from(prefix);
        let cursor = cx.statement().scan(index.tree(), KeyRange::prefix(prefix.clone()), Direction::Forward)?;
        Ok(Self { prefix, cursor, key: Vec::new() })
    }

    fn advance(&mut self) -> Result<bool> {
        if !self.cursor.advance()? {
            return Ok(false);
        }
        self.key.clear();
        self.key.extend_from_slice(&self.cursor.key()[self.prefix.len()..]);
        Ok(true)
    }

    /// Goes on to the first row key that is not less than `target`.
    fn seek(&mut self, target: &[u8], index: &IndexAccess, cx: &Context) -> Result<bool> {
        for _ in 0..MAX_STEPS {
            if self.key.as_slice() >= target {
                return Ok(true);
            }
            if !self.advance()? {
                return Ok(false);
            }
        }
        if self.key.as_slice() >= target {
            return Ok(true);
        }
        let lower = Bound::Included([&self.prefix, target].concat().into());
        let range = KeyRange { lower, ..KeyRange::prefix(self.prefix.clone()) };
        self.cursor = cx.statement().scan(index.tree(), range, Direction::Forward)?;
        self.advance()
    }
}

enum Search {
    /// Terms do not decide.
    Table(Box<dyn Cursor>),
    /// Rows that have all terms.
    All(Vec<Postings>),
    /// Rows that have one of the terms. Those that have been read to the end are removed.
    Any(Vec<Postings>),
    Ended,
}

impl Search {
    fn start(code: &InvertedScanCode, cx: &Context) -> Result<Self> {
        let value = code.value.eval(&[], cx)?;
        let open = |terms: Vec<Vec<u8>>| -> Result<Vec<Postings>> {
            terms.iter().map(|term| Postings::open(&code.index, code.column, term, cx)).collect()
        };
        Ok(match code.class.search(code.operator, &value)? {
            TermSearch::Nothing => Self::Ended,
            TermSearch::Everything => {
                Self::Table(cx.statement().scan(code.output.access.tree(), KeyRange::ALL, Direction::Forward)?)
            }
            TermSearch::All(terms) => Self::All(open(terms)?),
            TermSearch::Any(terms) => {
                let mut lists = Vec::with_capacity(terms.len());
                for mut list in open(terms)? {
                    if list.advance()? {
                        lists.push(list);
                    }
                }
                Self::Any(lists)
            }
        })
    }

    /// The key of the next row that has the terms.
    fn next_key(&mut self, key: &mut Vec<u8>, index: &IndexAccess, cx: &Context) -> Result<bool> {
        match self {
            Self::Ended | Self::Table(_) => Ok(false),
            Self::All(lists) => {
                let Some((first, others)) = lists.split_first_mut() else { return Ok(false) };
                if !first.advance()? {
                    return Ok(false);
                }
                'candidate: loop {
                    cx.poll()?;
                    for list in &mut *others {
                        if !list.seek(&first.key, index, cx)? {
                            return Ok(false);
                        }
                        if list.key > first.key {
                            if !first.seek(&list.key, index, cx)? {
                                return Ok(false);
                            }
                            continue 'candidate;
                        }
                    }
                    key.clone_from(&first.key);
                    return Ok(true);
                }
            }
            Self::Any(lists) => {
                let Some(least) = lists.iter().map(|list| &list.key).min() else { return Ok(false) };
                key.clone_from(least);
                let mut at = 0;
                while at < lists.len() {
                    if lists[at].key != *key || lists[at].advance()? {
                        at += 1;
                    } else {
                        lists.swap_remove(at);
                    }
                }
                Ok(true)
            }
        }
    }
}

struct InvertedScan {
    code: Arc<InvertedScanCode>,
    search: Option<Search>,
    key: Vec<u8>,
}

impl Factory for InvertedScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(InvertedScan { code: self, search: None, key: Vec::new() })
    }
}

impl Operator for InvertedScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let InvertedScanCode { output, index, .. } = &*self.code;
        let search = match &mut self.search {
            Some(search) => search,
            empty => empty.insert(Search::start(&self.code, cx)?),
        };
        if let Search::Table(cursor) = search {
            while cursor.advance()? {
                cx.poll()?;
                if output.put(cursor.key(), cursor.value(), cx, out)? {
                    return Ok(true);
                }
            }
        }
        while search.next_key(&mut self.key, index, cx)? {
            cx.poll()?;
            let Some(value) = cx.statement().get(output.access.tree(), &self.key)? else {
                let message = format!("index \"{}\" has an entry without a row", index.index().name);
                return Err(SqlError::new(SqlState::DATA_CORRUPTED, message));
            };
            if output.put(&self.key, &value, cx, out)? {
                return Ok(true);
            }
        }
        *search = Search::Ended;
        Ok(false)
    }
}

//! Scans of inverted indexes (GIN and GiST). Rows come in key order.

use std::collections::VecDeque;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyBatch, KeyRange};
use alluvium_planner::plan::TermCondition;
use alluvium_types::Row;

use super::scan::RowOutput;
use crate::operators::{Factory, Operator};
use crate::read_ahead::Window;
use crate::table::{IndexAccess, RowKeys, TermReader};
use crate::{CompiledExpr, Context};

/// Rows by what their columns contain.
pub(crate) struct InvertedScanCode {
    pub(crate) output: RowOutput,
    pub(crate) index: IndexAccess,
    pub(crate) conditions: Vec<TermCondition<CompiledExpr>>,
    /// The consumer may stop early.
    pub(crate) is_limited: bool,
}

enum Search {
    /// Terms do not decide.
    Table(Box<dyn Cursor>),
    Index(RowKeys),
    Ended,
}

impl Search {
    fn start(code: &InvertedScanCode, reader: TermReader<'_>, cx: &Context) -> Result<Self> {
        let searches = code.conditions.iter().map(|TermCondition { column, class, operator, value, value_type }| {
            Ok((*column, class.search(*operator, &value.eval(&[], cx)?, *value_type, cx.eval())?))
        });
        Ok(match RowKeys::open(reader, &searches.collect::<Result<Vec<_>>>()?, cx.exec().work_mem_bytes)? {
            Some(keys) => Self::Index(keys),
            None => Self::Table(cx.statement().scan(code.output.access.tree(), KeyRange::ALL, Direction::Forward)?),
        })
    }
}

struct InvertedScan {
    code: Arc<InvertedScanCode>,
    search: Option<Search>,
    window: Window,
    /// Keys that have been taken from the search, and whose rows have been loaded.
    ahead: VecDeque<Vec<u8>>,
}

impl Factory for InvertedScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(InvertedScan {
            window: Window::new(self.is_limited),
            code: self,
            search: None,
            ahead: VecDeque::new(),
        })
    }
}

impl Operator for InvertedScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let InvertedScanCode { output, index, .. } = &*self.code;
        let reader = TermReader { statement: cx.statement(), tree: index.tree(), poll: &|| cx.poll() };
        let search = match &mut self.search {
            Some(search) => search,
            empty => empty.insert(Search::start(&self.code, reader, cx)?),
        };
        match search {
            Search::Table(cursor) => {
                while cursor.advance()? {
                    cx.poll()?;
                    output.pass(&**cursor, &mut self.window, cx)?;
                    if output.put(cursor.key(), cursor.value(), cx, out)? {
                        return Ok(true);
                    }
                }
            }
            Search::Index(keys) => loop {
                if let Some(rows) = self.window.advance(&*cx.exec().store) {
                    while self.ahead.len() < rows
                        && let Some(key) = keys.next(reader)?
                    {
                        self.ahead.push_back(key.to_vec());
                    }
                    let mut batch = KeyBatch::default();
                    self.ahead.iter().for_each(|key| batch.push(output.access.tree(), key));
                    self.window.cover(output.loader(cx).load_rows(&batch)?);
                }
                let taken = self.ahead.pop_front();
                let key = if taken.is_some() { taken.as_deref() } else { keys.next(reader)? };
                let Some(key) = key else { break };
                cx.poll()?;
                let value = cx.statement().get(output.access.tree(), key)?.ok_or_else(|| index.dangling_entry())?;
                if output.put(key, &value, cx, out)? {
                    return Ok(true);
                }
            },
            Search::Ended => {}
        }
        *search = Search::Ended;
        Ok(false)
    }
}

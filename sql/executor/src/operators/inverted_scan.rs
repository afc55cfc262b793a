//! Scans of inverted indexes (GIN and GiST). Rows come in key order.

use std::sync::Arc;

use super::scan::RowOutput;
use super::{Factory, Operator};
use crate::error::Result;
use crate::executor::{CompiledExpr, Context};
use crate::plan::TermCondition;
use crate::store::{Cursor, Direction, KeyRange};
use crate::table::{IndexAccess, RowKeys, TermReader};
use crate::types::Row;

/// Rows by what their columns contain.
pub(crate) struct InvertedScanCode {
    pub(crate) output: RowOutput,
    pub(crate) index: IndexAccess,
    pub(crate) conditions: Vec<TermCondition<CompiledExpr>>,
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
}

impl Factory for InvertedScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(InvertedScan { code: self, search: None })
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
                    if output.put(cursor.key(), cursor.value(), cx, out)? {
                        return Ok(true);
                    }
                }
            }
            Search::Index(keys) => {
                while let Some(key) = keys.next(reader)? {
                    cx.poll()?;
                    let value = cx.statement().get(output.access.tree(), key)?.ok_or_else(|| index.dangling_entry())?;
                    if output.put(key, &value, cx, out)? {
                        return Ok(true);
                    }
                }
            }
            Search::Ended => {}
        }
        *search = Search::Ended;
        Ok(false)
    }
}

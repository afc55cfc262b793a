//! Index-only scans: the index holds every requested column, so the table is not read.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_planner::plan::ScanOutput;
use alluvium_storage::key::KeyReader;
use alluvium_types::collation::key_holds_value;
use alluvium_types::{Datum, Row};

use super::index_scan::{Search, Searched, next_entry};
use crate::operators::{Factory, Operator, passes};
use crate::table::{IndexAccess, KeyColumn, TableAccess, stored_key};
use crate::{CompiledExpr, Context};

/// The compiled scan.
pub(crate) struct IndexOnlyScanCode {
    access: Arc<TableAccess>,
    searched: Searched,
    /// The index's columns up to the last one that is put out, each with its place in the output.
    columns: Vec<(KeyColumn, Option<usize>)>,
    width: usize,
    with_key: bool,
    filter: Option<CompiledExpr>,
}

impl IndexOnlyScanCode {
    pub(crate) fn new(
        access: Arc<TableAccess>,
        searched: Searched,
        output: &ScanOutput,
        filter: Option<CompiledExpr>,
    ) -> Result<Self> {
        let index = searched.index.as_ref().ok_or_else(|| SqlError::internal("an index-only scan without an index"))?;
        let place = |column: &KeyColumn| {
            let place = output.columns.iter().position(|position| *position == column.column);
            place.filter(|_| key_holds_value(column.data_type, column.collator.as_ref()))
        };
        let mut columns: Vec<_> = index.columns().iter().map(|column| (column.clone(), place(column))).collect();
        if !(0..output.columns.len()).all(|at| columns.iter().any(|(_, place)| *place == Some(at))) {
            return Err(SqlError::internal("an index-only scan of columns that its index lacks"));
        }
        let read = columns.iter().rposition(|(_, place)| place.is_some()).map_or(0, |last| last + 1);
        columns.truncate(read);
        let width = output.columns.len() + usize::from(output.with_key);
        Ok(Self { access, searched, columns, width, with_key: output.with_key, filter })
    }

    /// Replaces `out` by what an entry holds of its row, if that passes the filter.
    fn put(&self, index: &IndexAccess, key: &[u8], value: &[u8], cx: &Context, out: &mut Row) -> Result<bool> {
        out.clear();
        out.resize(self.width, Datum::Null);
        let mut reader = KeyReader::new(key);
        for (column, place) in &self.columns {
            match place {
                Some(place) => out[*place] = column.decode(&mut reader)?,
                None => column.skip(&mut reader)?,
            }
        }
        if self.with_key {
            // Whether the row has long values is not known here.
            out[self.width - 1] = self.access.locator(index.row_key(key, value)?, true);
        }
        passes(self.filter.as_ref(), out, cx)
    }
}

struct IndexOnlyScan {
    code: Arc<IndexOnlyScanCode>,
    search: Option<Search>,
}

impl Factory for IndexOnlyScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(IndexOnlyScan { code: self, search: None })
    }
}

impl Operator for IndexOnlyScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        let code = &*self.code;
        let index = code.searched.index.as_ref().expect("checked when it was compiled");
        let search = match &mut self.search {
            Some(search) => search,
            empty => {
                let search = empty.insert(Search::Ended);
                code.searched.start(&code.access, &[], cx, search)?;
                search
            }
        };
        match search {
            Search::Ended => return Ok(false),
            Search::Point(key) => {
                let found = match cx.statement().get(index.tree(), &stored_key(key))? {
                    Some(row_key) => code.put(index, key, &row_key, cx, out)?,
                    None => false,
                };
                *search = Search::Ended;
                return Ok(found);
            }
            Search::Range(..) => return Err(SqlError::internal("an index-only scan of a primary key")),
            Search::Entries(cursor, _) => {
                while let Some((key, value)) = next_entry(cursor, index, &code.access, cx)? {
                    cx.poll()?;
                    if code.put(index, key, value, cx, out)? {
                        return Ok(true);
                    }
                }
            }
        }
        *search = Search::Ended;
        Ok(false)
    }
}

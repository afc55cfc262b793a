//! Index-only scans: the entries hold every requested column, so the table is not read. A column comes from the key of the entry, from
//! the key of its row, or from its included columns.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::access_method::KeyColumn;
use alluvium_planner::plan::ScanOutput;
use alluvium_storage::key::KeyReader;
use alluvium_types::codec::decode_shaped;
use alluvium_types::collation::key_holds_value;
use alluvium_types::{Datum, Row};

use super::index_scan::{Search, Searched};
use super::scan::RowOutput;
use crate::Context;
use crate::operators::{Factory, Need, Operator};
use crate::table::{TableAccess, full_row_key, take_field};

/// The output position of each field of an entry's key or value. The list ends at the last field that is output.
type Places = Vec<Option<usize>>;

/// The output of a scan, as it is decoded from an index entry.
pub(crate) struct EntryOutput {
    access: Arc<TableAccess>,
    of_key: Places,
    of_row_key: Places,
    of_included: Places,
    width: usize,
}

impl EntryOutput {
    pub(crate) fn new(access: Arc<TableAccess>, searched: &Searched, output: &ScanOutput) -> Result<Self> {
        let index = searched.index.as_ref().ok_or_else(|| SqlError::internal("an index-only scan without an index"))?;
        let mut missing: Vec<Option<usize>> = output.columns.iter().copied().map(Some).collect();
        let held = |key: &KeyColumn| key_holds_value(key.data_type, key.collator.as_ref()).then_some(key.column);
        let of_key = places(index.columns().iter().map(held), &mut missing);
        let of_included = places(index.included().iter().copied().map(Some), &mut missing);
        let of_row_key = places(access.key_columns().iter().map(held), &mut missing);
        if output.with_key || missing.iter().any(Option::is_some) {
            return Err(SqlError::internal("an index-only scan of columns that its index lacks"));
        }
        Ok(Self { access, of_key, of_row_key, of_included, width: output.columns.len() })
    }

    /// Appends the output columns of an entry that `searched` has found.
    pub(crate) fn append(
        &self,
        searched: &Searched,
        key: &[u8],
        value: &[u8],
        cx: &Context,
        out: &mut Row,
    ) -> Result<()> {
        let index = searched.index.as_ref().expect("checked when it was compiled");
        let table = self.access.table();
        let start = out.len();
        out.resize_with(start + self.width, || Datum::Null);
        let out = &mut out[start..];
        decode_key_columns(key, index.columns(), &self.of_key, out)?;
        if !self.of_row_key.is_empty() {
            let row_key = full_row_key(table, index.row_key(key, value)?, cx.statement())?;
            decode_key_columns(&row_key, self.access.key_columns(), &self.of_row_key, out)?;
        }
        if !self.of_included.is_empty() {
            let mut rest = value;
            take_field(&mut rest)?;
            for (column, place) in index.included().iter().zip(&self.of_included) {
                if let (Some(bytes), Some(place)) = (take_field(&mut rest)?, place) {
                    let column = &table.columns[*column];
                    out[*place] = decode_shaped(column.data_type, column.shape.as_deref(), bytes)?;
                }
            }
        }
        Ok(())
    }
}

/// Returns the output positions of the fields that hold these table columns, and removes the columns from `missing`.
fn places(fields: impl Iterator<Item = Option<usize>>, missing: &mut [Option<usize>]) -> Places {
    let take = |field: Option<usize>| {
        let place = missing.iter().position(|column| column.is_some() && *column == field)?;
        missing[place] = None;
        Some(place)
    };
    let mut places: Places = fields.map(take).collect();
    while places.pop_if(|place| place.is_none()).is_some() {}
    places
}

#[inline]
fn decode_key_columns(key: &[u8], columns: &[KeyColumn], places: &[Option<usize>], out: &mut [Datum]) -> Result<()> {
    let mut reader = KeyReader::new(key);
    for (column, place) in columns.iter().zip(places) {
        match place {
            Some(place) => out[*place] = column.decode(&mut reader)?,
            None => column.skip(&mut reader)?,
        }
    }
    Ok(())
}

/// The compiled scan. `output` serves only the filter and read-ahead.
pub(crate) struct IndexOnlyScanCode {
    pub(crate) output: RowOutput,
    pub(crate) searched: Searched,
    pub(crate) entries: EntryOutput,
}

struct IndexOnlyScan {
    code: Arc<IndexOnlyScanCode>,
    search: Search,
    has_begun: bool,
}

impl Factory for IndexOnlyScanCode {
    fn open(self: Arc<Self>, _: &Context) -> Box<dyn Operator> {
        Box::new(IndexOnlyScan { code: self, search: Search::default(), has_begun: false })
    }
}

impl Operator for IndexOnlyScan {
    fn next(&mut self, cx: &Context, out: &mut Row) -> Result<bool> {
        self.next_for(Need::Row, cx, out)
    }

    fn next_for(&mut self, need: Need<'_>, cx: &Context, out: &mut Row) -> Result<bool> {
        let IndexOnlyScanCode { output, searched, entries } = &*self.code;
        let search = &mut self.search;
        if !self.has_begun {
            searched.restart(search, &output.access, &[], cx)?;
            self.has_begun = true;
        }
        searched.next(output, cx, search, |key, value| {
            if output.ignores_row(need) {
                return Ok(true);
            }
            out.clear();
            entries.append(searched, key, value, cx, out)?;
            output.passes(out, cx)
        })
    }

    fn rewind(&mut self) -> bool {
        self.code.searched.end(&mut self.search);
        self.has_begun = false;
        true
    }
}

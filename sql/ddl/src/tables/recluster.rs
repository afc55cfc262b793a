//! The order in which a rewrite gets its rows, relative to the new storage key.
//!
//! The rows are often in that order already, because a dump loads a table before it adds the key. Then they need no sort.

use alluvium_base::error::Result;
use alluvium_base::store::{Direction, KeyRange};
use alluvium_catalog::Table;
use alluvium_executor::table::{RowCodec, TableAccess};
use alluvium_storage::row::ColumnWidth;
use alluvium_types::codec::column_width;
use alluvium_types::{Datum, Row};

use super::relabel::converts_integer;
use crate::indexes::build::RowOrder;
use crate::online::plan::Pass;
use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Returns the order of the rows that a rewrite reads at the current step.
    pub fn order_of_pass(&self, pass: &Pass) -> Result<RowOrder> {
        let Pass { source, target, computed, .. } = pass;
        let Some(key) = &target.primary_key else { return Ok(RowOrder::Ascending) };
        if computed.is_empty() {
            return self.order_of_rows(source, &TableAccess::new(target, self.context.eval));
        }
        // The stored order of other types can depend on a collator's version, or on the abbreviation of a long key.
        let keeps_order = |at: &usize| {
            column_width(source.columns[*at].data_type) != ColumnWidth::Variable
                && computed.iter().filter(|own| own.column == *at).all(|own| converts_integer(&own.expr, *at))
        };
        let has_same_columns = source.primary_key.as_ref().is_some_and(|old| old.columns == key.columns);
        Ok(if has_same_columns && key.columns.iter().all(keeps_order) {
            RowOrder::Ascending
        } else {
            RowOrder::Unknown
        })
    }

    /// Determines whether the rows come in the order of the new key, which is then also unique. The scan ends at the
    /// first row that does not.
    fn order_of_rows(&self, old: &Table, access: &TableAccess) -> Result<RowOrder> {
        let statement = self.statement();
        let columns: Vec<usize> = access.key_columns().iter().map(|column| column.column).collect();
        // The long values are in the old table's tree.
        let codec = RowCodec::new(&Table { out_of_line: old.out_of_line, ..Table::clone(access.table()) });
        let decoders = codec.decoders(&columns, &[]);
        let mut row: Row = vec![Datum::Null; access.table().columns.len()];
        let mut key = Vec::new();
        let mut previous_key = Vec::new();
        let mut cursor = statement.scan(old.tree, KeyRange::ALL, Direction::Forward)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            let reader = codec.reader(cursor.value())?;
            for (column, decoder) in columns.iter().zip(&decoders) {
                row[*column] = decoder.read(&reader, &statement)?;
            }
            // The rewrite will report the NULL.
            if columns.iter().any(|at| row[*at].is_null()) {
                return Ok(RowOrder::Unknown);
            }
            key.clear();
            access.primary_key(&row, &mut key)?;
            if key <= previous_key {
                return Ok(RowOrder::Unknown);
            }
            std::mem::swap(&mut key, &mut previous_key);
        }
        Ok(RowOrder::Ascending)
    }
}

//! [`Rows`]: the indexed table, as the index sees it.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::Statement;

/// The indexed columns of a row.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Value {
    /// The encoded leading columns, of any length. Empty if the index has none.
    pub prefix: Vec<u8>,
    /// One number for each dimension; `None` for NULL.
    pub vector: Option<Vec<f32>>,
}

/// The result of reading the table row at a key.
#[derive(Clone, Debug)]
pub enum Row {
    /// The row does not exist, or the index's predicate excludes it.
    Absent,
    /// The row belongs in the index.
    Present(Value),
    /// An index expression fails for the row. The row stays pending or in its cells, and does not block other rows.
    Failed(SqlError),
}

/// The interface through which a vector index reads the indexed values of table rows.
pub trait Rows {
    /// Returns the row at a stored key of the table, as the statement sees it. An error ends the index's maintenance
    /// step or check.
    fn read(&mut self, statement: &Statement, key: &[u8]) -> Result<Row>;

    /// Reads ahead for rows that are needed next. The keys ascend.
    fn load(&mut self, _statement: &Statement, _keys: &[&[u8]]) -> Result<()> {
        Ok(())
    }
}

/// The vector of a string of bits for [`Metric::Hamming`](crate::Metric::Hamming): ±1 for each of the first `count` bits, the
/// most significant first.
pub fn signs(bits: &[u8], count: usize) -> Vec<f32> {
    let of_byte = |byte: u8| (0..8).map(move |bit| if byte << bit & 0x80 == 0 { -1.0 } else { 1.0 });
    bits.iter().copied().flat_map(of_byte).take(count).collect()
}
